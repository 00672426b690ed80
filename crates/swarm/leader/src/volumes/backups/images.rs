//! The order to store the pinned images, which no registry has.
//!
//! Only its result is in the log, because its node is chosen by the [`Directory`], which is not. A new leader makes a
//! new attempt, and the node skips what the repository already has.
//!
//! The destination may lose images, for example when its bucket is emptied or a file is damaged. So attempts are repeated even if none is missing.

use super::{NotOrdered, STALL_LIMIT, active_destination};
use crate::images::Directory;
use crate::volumes::moves::reason;
use model::volume::backup::{
    ClaimBackups, Destination, News, Order, Progress, Report, VolumeBackupChange,
};
use model::{BackupRunId, Change, IdSource, Node, NodeId, NodeState, Role, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// The longest time between two attempts, which bounds how long a loss stays unnoticed. Each reads the indexes and a share
/// of the data, in some dozens of requests.
pub const CHECK_PERIOD: Duration = Duration::from_secs(12 * 3600);
/// The time between two attempts while volumes get frequent backups, which a restore could not use without their images.
pub const BUSY_CHECK_PERIOD: Duration = Duration::from_secs(3600);
/// The shortest time between two attempts. It applies after a less frequent backup, and after a repository's first one.
pub const MIN_CHECK_PAUSE: Duration = Duration::from_secs(60);

/// What one leader remembers.
#[derive(Debug, Default)]
pub(crate) struct ImageBackups {
    /// The attempt in progress.
    attempt: Option<Attempt>,
    /// When the last attempt began, or else when this leader first decided.
    checked_at: Option<Timestamp>,
    /// Whether a volume's backup has found its repository empty since then.
    pub(crate) is_in_doubt: bool,
}

#[derive(Debug)]
struct Attempt {
    id: BackupRunId,
    node: NodeId,
    destination: Destination,
    /// All images that were pinned when it began.
    images: BTreeSet<String>,
    /// The images that the repository had or the node has. The attempt cannot store the others, so their absence is
    /// not a failure.
    expected: BTreeSet<String>,
    progress: Progress,
    since: Timestamp,
}

/// What the caller of `Planner::decide_images` does next.
#[derive(Debug, PartialEq)]
pub enum Next {
    /// It decides again when the state or the directory changes, or at this time.
    Wait(Option<Timestamp>),
    /// It commits this change, and then calls `Planner::end_images`.
    Fail(BackupRunId, Box<Change>),
}

/// The IDs of the images that services pin, also for a rollback.
pub fn pinned(view: &Store) -> BTreeSet<String> {
    let specs = view.specs_with_history();
    let ids = specs.filter_map(|spec| spec.task.pinned_id());
    ids.map(str::to_owned).collect()
}

pub(crate) fn result(images: BTreeSet<String>, error: Option<String>) -> Change {
    Change::VolumeBackups(VolumeBackupChange::ImagesSaved { images, error })
}

impl ImageBackups {
    /// Begins an attempt if a ready node has a pinned image that the destination lacks or may have lost, or gives up one that
    /// is stuck.
    pub(crate) fn decide(
        &mut self,
        view: &Store,
        directory: &Directory,
        own: &NodeId,
        now: Timestamp,
        ids: &mut dyn IdSource,
    ) -> Next {
        let state = view.cluster().map(|it| &it.volume_backups);
        let destination = state.and_then(|it| it.active_destination());
        self.attempt.take_if(|attempt| {
            destination
                .is_none_or(|destination| !destination.has_repositories_of(&attempt.destination))
        });
        let (Some(state), Some(destination)) = (state, destination) else {
            return Next::Wait(None);
        };
        if let Some(attempt) = &mut self.attempt {
            attempt.since.clamp_to(now);
            let deadline = attempt.since + STALL_LIMIT;
            let error = match view.node(&attempt.node) {
                None => "the node that stored them was removed".to_owned(),
                Some(node) if node.status.state == NodeState::Down => {
                    format!("node {} is down", node.hostname())
                }
                Some(_) if now < deadline => return Next::Wait(Some(deadline)),
                Some(node) => format!("node {} reported no progress", node.hostname()),
            };
            // The attempt may have pruned the images that are no longer pinned.
            let kept = &state.images & &attempt.images;
            return Next::Fail(attempt.id.clone(), Box::new(result(kept, Some(error))));
        }
        let images = pinned(view);
        let missing = &images - &state.images;
        if images.is_empty() {
            return Next::Wait(None);
        }
        let failure = state.images_failure.as_ref();
        let check_at = self.next_check(view, now);
        let is_check = check_at <= now || (missing.is_empty() && failure.is_some());
        let wanted = if is_check { &images } else { &missing };
        let failures = failure.map_or(0, |it| it.count);
        let retry_at = failure.and_then(|it| it.retry_at(Duration::MAX, now));
        if let Some(at) = retry_at.filter(|at| *at > now) {
            return Next::Wait(Some(at));
        }
        let mut holders: Vec<&Node> = view.nodes().map(AsRef::as_ref).collect();
        holders.retain(|node| {
            node.status.state == NodeState::Ready
                && wanted.iter().any(|id| directory.has(&node.id, id))
        });
        // The leader and managers come first, because the node gets the repository's key. After a failure, the next
        // holder is tried.
        holders.sort_by_key(|node| (node.id != *own, node.role != Role::Manager));
        let Some(node) = holders.get(failures as usize % holders.len().max(1)) else {
            return Next::Wait(Some(check_at).filter(|at| *at > now));
        };
        let is_expected = |id: &&String| !missing.contains(*id) || directory.has(&node.id, id);
        (self.checked_at, self.is_in_doubt) = (Some(now), false);
        self.attempt = Some(Attempt {
            id: BackupRunId::generate(ids),
            node: node.id.clone(),
            destination: destination.clone(),
            expected: images.iter().filter(is_expected).cloned().collect(),
            images,
            progress: Progress::default(),
            since: now,
        });
        Next::Wait(Some(now + STALL_LIMIT))
    }

    /// When to check that the destination still has its images.
    fn next_check(&mut self, view: &Store, now: Timestamp) -> Timestamp {
        let last = self.checked_at.get_or_insert(now);
        last.clamp_to(now);
        let pause = |backups: &ClaimBackups| {
            let saved = backups
                .last_good
                .as_ref()
                .filter(|it| it.at > *last && !it.at.is_future(now))?;
            match backups.policy.is_auto || backups.every().is_some_and(|it| it < BUSY_CHECK_PERIOD)
            {
                true => (saved.added > 0).then_some(BUSY_CHECK_PERIOD),
                false => Some(MIN_CHECK_PAUSE),
            }
        };
        let pauses = view.claims().filter_map(|it| pause(it.backups.as_ref()?));
        *last
            + pauses
                .chain(self.is_in_doubt.then_some(MIN_CHECK_PAUSE))
                .fold(CHECK_PERIOD, Ord::min)
    }

    /// The order of the attempt and its node, unless it began for another destination.
    pub(crate) fn order(&self, destination: &Destination) -> Option<(NodeId, Order)> {
        let attempt = (self.attempt.as_ref())
            .filter(|it| destination.has_repositories_of(&it.destination))?;
        let (id, images) = (attempt.id.clone(), attempt.images.clone());
        Some((attempt.node.clone(), Order::Images { id, images }))
    }

    /// Takes a report of `node`. If that yields a change, the caller commits it and then calls [`ImageBackups::end`].
    ///
    /// # Errors
    /// If the attempt is not the node's.
    pub(crate) fn report(
        &mut self,
        view: &Store,
        now: Timestamp,
        node: &NodeId,
        report: Report,
    ) -> Result<Option<Change>, NotOrdered> {
        let destination = active_destination(view).ok_or(NotOrdered)?;
        let is_ordered = |attempt: &&mut Attempt| {
            attempt.id == report.id
                && attempt.node == *node
                && destination.has_repositories_of(&attempt.destination)
        };
        let attempt = self.attempt.as_mut().filter(is_ordered).ok_or(NotOrdered)?;
        let (images, error) = match report.news {
            News::Progress(_, progress) => {
                if progress != attempt.progress {
                    (attempt.progress, attempt.since) = (progress, now);
                }
                return Ok(None);
            }
            News::Images { images, error } => {
                (&images & &attempt.images, error.as_deref().map(reason))
            }
            News::Ended { .. } | News::Checked(_) => return Err(NotOrdered),
        };
        // A missing image counts as a failure, which is followed by a pause. Otherwise attempts could repeat at once
        // and forever.
        let lacked = attempt.expected.difference(&images).next();
        let error = error.or_else(|| lacked.map(|id| format!("the repository lacks image {id}")));
        Ok(Some(result(images, error)))
    }

    /// Ends this attempt, unless another has replaced it.
    pub(crate) fn end(&mut self, id: &BackupRunId) {
        self.attempt.take_if(|it| it.id == *id);
    }
}
