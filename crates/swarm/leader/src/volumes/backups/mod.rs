//! Backups of volumes: the loop that records policies, begins runs, stops tasks for them, and ends those that are stuck.
//!
//! All progress is in the claims, so a new leader resumes every run. Every phase that pauses a claim has a time limit,
//! so stopped tasks always start again. A move waits for the runs of its volumes, and no run begins during a move.

pub mod images;
mod orders;
mod places;
mod policies;
mod runs;
mod starts;
mod waits;

pub use orders::PROGRESS_PAUSE;
pub(crate) use orders::{NotOrdered, orders, report};
pub use places::RUNS_PER_USER;
pub use runs::{DOWN_LIMIT, STALL_LIMIT};
pub use starts::{check_obstacle, obstacle};
pub use waits::waits;

pub(crate) use policies::failed_over_at;
pub(crate) use starts::refusal;

use model::volume::backup::{Destination, VolumeBackupChange};
use model::{Change, Claim, IdSource, Task, Timestamp};
use std::sync::Arc;
use store::{Changed, Event, Store};

/// What the loop remembers between passes. These are only hints, which keep it idle in a swarm without backups.
#[derive(Default)]
pub(crate) struct Backups {
    /// Whether some service had a label for backups, or some claim a policy, when labels and policies were last compared.
    has_policies: bool,
    /// Whether labels and policies must be compared again.
    policies_are_dirty: bool,
    /// Whether some claim has a run, a request or a schedule, or may have one.
    has_work: bool,
    /// When to decide again without an event.
    pub(crate) due: Option<Timestamp>,
}

/// The result of one pass.
#[derive(Default)]
struct Decided {
    /// Each is applied or refused on its own.
    proposals: Vec<Vec<VolumeBackupChange>>,
    wake: Option<Timestamp>,
}

impl Decided {
    /// Whether `at` has come. If not, the loop wakes up then.
    fn has_come(&mut self, at: Timestamp, now: Timestamp) -> bool {
        if at > now {
            self.wake = Some(self.wake.map_or(at, |it| it.min(at)));
        }
        at <= now
    }
}

impl Backups {
    /// Notes what an event may have changed.
    pub(crate) fn note(&mut self, view: &Store, event: &Event) {
        self.policies_are_dirty |= match event {
            Event::Service(Changed { old, new, .. }) => {
                let [old, new] = [old, new].map(|service| service.as_ref().map(|it| &it.spec));
                old != new
                    && (self.has_policies
                        || new.is_some_and(|it| it.labels.volumes().concern_backups()))
            }
            Event::Claim(Changed { old, new, .. }) => {
                self.has_work |= new.as_ref().is_some_and(|it| it.backups.is_some());
                let key = |it: &Arc<Claim>| it.meta.version;
                self.has_policies && old.as_ref().map(key) != new.as_ref().map(key)
            }
            Event::Cluster(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) => old.users.disposable != new.users.disposable,
            // A node's report tells which stack owns a volume.
            Event::Node(Changed { old, new, .. }) if self.has_policies => {
                old.as_ref().map(|it| &it.copies) != new.as_ref().map(|it| &it.copies)
            }
            // A task may be the last one that has a volume of a former slot or spec.
            Event::Task(Changed {
                old: Some(old),
                new,
                ..
            }) if self.has_policies => {
                let counts = |task: &Task| task.is_wanted() && task.may_run();
                let service = view.service(&old.service);
                new.as_ref().is_none_or(|new| counts(old) && !counts(new))
                    && service.is_some_and(|it| it.spec.labels.volumes().concern_backups())
            }
            _ => false,
        };
    }

    /// Whether a pass is needed although no event has marked anything: a time has come, or the policies are still to be recorded.
    pub(crate) fn is_due(&self, now: Timestamp) -> bool {
        self.due.is_some_and(|at| at <= now) || self.policies_are_dirty
    }

    /// Returns the proposals of one pass. With `everything`, it ignores the hints and examines all claims.
    pub(crate) fn decide(
        &mut self,
        view: &Store,
        now: Timestamp,
        ids: &mut dyn IdSource,
        everything: bool,
    ) -> Vec<Vec<Change>> {
        self.policies_are_dirty |= everything;
        self.has_work |= everything;
        let mut decided = Decided::default();
        if std::mem::take(&mut self.policies_are_dirty) {
            self.has_policies = policies::record(view, &mut decided);
        }
        // A run must begin with the new policies. Their commit causes the next pass.
        let may_begin = decided.proposals.is_empty();
        if self.has_work {
            let claims = view.claims().map(AsRef::as_ref);
            let claims: Vec<&Claim> = claims.filter(|it| has_work(it)).collect();
            self.has_work = !claims.is_empty();
            runs::advance(view, &claims, now, &mut decided);
            if may_begin {
                starts::begin(view, &claims, now, ids, &mut decided);
            }
        }
        self.due = decided.wake;
        let changes = |it: Vec<_>| it.into_iter().map(Change::VolumeBackups).collect();
        decided.proposals.into_iter().map(changes).collect()
    }
}

/// The destination, if it may be written to.
pub fn active_destination(view: &Store) -> Option<&Destination> {
    view.cluster()?.volume_backups.active_destination()
}

fn has_work(claim: &Claim) -> bool {
    (claim.backups.as_ref()).is_some_and(|backups| {
        backups.run.is_some()
            || backups.requested.is_some()
            || backups.policy.every.is_some()
            || backups.checks.since.is_some()
            || backups.checks.is_requested
    })
}
