//! Replaces the tasks that a failover has left behind on a host without a daemon.
//!
//! That host cannot learn where the moved services run, so its other tasks on their networks would call the old ones until
//! the absence limit. They are replaced as those of a lost host are. Their own callers on that host are then stale too. A new
//! leader does not know of this, and leaves them to the absence limit.

use super::failover::give_up;
use super::{Coordinator, is_down};
use crate::recovery::dismiss;
use model::node::Away;
use model::volume::storage::{Declared, Storage};
use model::{Change, NetworkId, NodeId, NodeState, Task, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// How long after a failover its old primary may turn out to have no daemon. A new leader needs some seconds for that.
const VERDICT_LIMIT: Duration = Duration::from_secs(30);

/// What a node has missed, unless it reports again.
#[derive(Debug, Default)]
pub(super) struct Missed {
    /// When a standby has last taken over from it.
    at: Duration,
    /// The networks of the tasks that have moved.
    networks: BTreeSet<NetworkId>,
}

/// The networks on which a task can call services.
fn networks<'a>(view: &'a Store, task: &'a Task) -> impl Iterator<Item = &'a NetworkId> {
    let all = task.attachments.iter().map(|it| &it.network);
    all.filter(|id| view.network(id).is_some_and(|it| !it.spec.ingress))
}

/// Whether a lost host's task would start again elsewhere at once, and leave no data behind. It keeps running beside its
/// successor, so it must not write to a share either.
fn may_leave(view: &Store, task: &Task) -> bool {
    view.service(&task.service).is_some_and(|service| {
        let (spec, declared) = (&service.spec, Declared::of(&service.spec.labels));
        let mut written = task.spec.container.mounts.iter().filter(|it| !it.read_only);
        !spec.mode.is_job()
            && !spec.mode.is_global()
            && spec.host_wait.is_none()
            && view.claims_held_by(task).is_empty()
            && written.all(|it| matches!(declared.storage(it, false), Storage::Nothing))
    })
}

fn stale<'a>(view: &'a Store, node: &NodeId, mut changed: BTreeSet<NetworkId>) -> Vec<&'a Task> {
    let tasks = view.tasks_on_node(node).map(AsRef::as_ref);
    let mut rest = Vec::from_iter(
        tasks.filter(|it: &&Task| it.is_wanted() && it.may_run() && may_leave(view, it)),
    );
    let mut all = Vec::new();
    loop {
        let is_stale = |task: &mut &Task| networks(view, task).any(|it| changed.contains(it));
        let found = Vec::from_iter(rest.extract_if(.., is_stale));
        if found.is_empty() {
            return all;
        }
        changed.extend(found.iter().flat_map(|it| networks(view, it)).cloned());
        all.extend(found);
    }
}

impl Coordinator {
    pub(super) fn note_moved<'a>(
        &mut self,
        view: &Store,
        (node, now): (&NodeId, Duration),
        tasks: impl Iterator<Item = &'a Task>,
    ) {
        let missed = self.missed.entry(node.clone()).or_default();
        missed.at = now;
        for task in tasks {
            missed.networks.extend(networks(view, task).cloned());
        }
    }

    /// One proposal for each node that is known to have no daemon.
    pub(super) fn replace_stale(
        &mut self,
        view: &Store,
        now: Duration,
        wall: Timestamp,
    ) -> Vec<Vec<Change>> {
        (self.missed).retain(|node, it| !is_down(view, node) && now < it.at + VERDICT_LIMIT);
        let has_no_daemon = |id: &NodeId, _: &mut Missed| {
            view.node(id).is_some_and(|it| {
                (it.status.state, it.status.away) == (NodeState::Disconnected, Away::Daemon)
            })
        };
        let why = "its host has no daemon, and cannot reach the services that have failed over";
        let replace = |(node, missed): (NodeId, Missed)| {
            let tasks = stale(view, &node, missed.networks).into_iter();
            Vec::from_iter(tasks.flat_map(|it| [dismiss(it), give_up(it, wall, why)]))
        };
        Vec::from_iter(self.missed.extract_if(.., has_no_daemon).map(replace))
    }
}
