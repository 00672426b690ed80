//! Counts a service's tasks, as swarmkit's `ListServiceStatuses` does.

use crate::{NodeId, NodeState, Service, Task, TaskState};
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The counts of a service's tasks. For a job, they cover its current run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// The requested number, or the existing tasks of a global service.
    pub desired: u64,
    /// Tasks that run on nodes that are not down.
    pub running: u64,
    /// Running tasks that report no error, such as a failed health check, and whose node is in contact.
    pub healthy: u64,
    /// A job's finished tasks.
    pub completed: u64,
}

impl Replicas {
    /// Counts `tasks`, which are all tasks of `service`.
    pub fn of(
        service: &Service,
        tasks: &[Arc<Task>],
        node_state: impl Fn(&NodeId) -> Option<NodeState>,
    ) -> Replicas {
        let (spec, mut count) = (&service.spec, Replicas::default());
        count.desired = spec.completions().map_or(spec.replicas(), |(most, _)| most);
        if service.is_skipped() {
            count.completed = spec.completions().map_or(0, |(_, total)| total);
        }
        let wanted = LazyCell::new(|| {
            let wanted = tasks.iter().filter(|task| task.is_wanted());
            wanted.map(|task| &task.id).collect::<BTreeSet<_>>()
        });
        for task in tasks {
            // A task that is prepared while its predecessor runs is not an additional replica.
            let is_next = task
                .predecessor
                .as_ref()
                .is_some_and(|id| wanted.contains(id));
            if is_next || task.job_iteration != service.job.map(|job| job.iteration) {
                continue;
            }
            let (state, node) = (task.status.state, task.node.as_ref().and_then(&node_state));
            if state == TaskState::Running && task.is_wanted() && node != Some(NodeState::Down) {
                count.running += 1;
                let is_healthy = task.status.error.is_empty() && node == Some(NodeState::Ready);
                count.healthy += u64::from(is_healthy);
            }
            let is_complete = spec.mode.is_job() && state == TaskState::Complete;
            // Clients add the desired and completed counts to get the total of a global job.
            count.desired += u64::from(spec.mode.is_global() && task.is_wanted() && !is_complete);
            count.completed += u64::from(is_complete);
        }
        count
    }
}
