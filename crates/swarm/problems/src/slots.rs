//! Why the slots of a service are not served.

use model::reason::released::without_task_prefix;
use model::{Availability, NodeId, NodeState, Service, SlotKey, Task, TaskState};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::Store;

/// A node is unknown for a moment after each election, which says nothing about its tasks.
pub(crate) fn node_state(view: &Store, id: &NodeId) -> Option<NodeState> {
    view.node(id).map(|it| match it.status.state {
        NodeState::Unknown => NodeState::Ready,
        state => state,
    })
}

/// The tasks of a slot that has no healthy one. For a job, they are of its current run, and none has completed.
#[derive(Default)]
pub(crate) struct OpenSlot<'a> {
    /// The task that should run.
    pub(crate) wanted: Option<&'a Task>,
    /// The newest task that has ended.
    pub(crate) ended: Option<&'a Task>,
}

pub(crate) fn open<'a>(
    view: &Store,
    service: &Service,
    tasks: &'a [Arc<Task>],
) -> Vec<OpenSlot<'a>> {
    let run = service.job.map(|it| it.iteration);
    let tasks = tasks.iter().filter(|it| it.job_iteration == run);
    let serves = |task: &Task| match task.status.state {
        TaskState::Complete => run.is_some(),
        TaskState::Running => task.is_wanted() && obstacle(view, task).is_none(),
        _ => false,
    };
    let mut slots: BTreeMap<SlotKey, OpenSlot<'a>> = BTreeMap::new();
    for task in tasks.clone().filter(|it| !serves(it)) {
        let slot = slots.entry(task.slot_key()).or_default();
        if task.may_run() {
            slot.wanted = slot.wanted.or(task.is_wanted().then_some(&**task));
        } else if slot
            .ended
            .is_none_or(|it| it.meta.created_at <= task.meta.created_at)
        {
            slot.ended = Some(&**task);
        }
    }
    for task in tasks.filter(|it| serves(it)) {
        slots.remove(&task.slot_key());
    }
    slots.into_values().collect()
}

fn obstacle(view: &Store, task: &Task) -> Option<String> {
    if !task.status.error.is_empty() {
        return Some(task.status.error.clone());
    }
    let node = view.node(task.placed_on()?)?;
    let state = node_state(view, &node.id).filter(|it| *it != NodeState::Ready)?;
    Some(format!("host {} is {}", node.hostname(), state.name()))
}

impl OpenSlot<'_> {
    /// What its task waits for, or else how the last one ended. An ordinary start has no cause.
    pub(crate) fn cause(&self, view: &Store) -> Option<String> {
        self.wanted.and_then(|it| obstacle(view, it)).or_else(|| {
            let status = &self.ended?.status;
            match status.state {
                TaskState::Complete => Some("a task exited with status 0".into()),
                TaskState::Failed | TaskState::Rejected => Some(format!(
                    "a task failed: {}",
                    without_task_prefix(&status.error)
                )),
                _ => None,
            }
        })
    }

    /// Whether its task has failed with the current spec on a node that takes tasks, and has no successor.
    pub(crate) fn has_given_up(&self, view: &Store, service: &Service) -> bool {
        let Some(task) = self
            .ended
            .filter(|it| self.wanted.is_none() && !it.is_wanted())
        else {
            return false;
        };
        let node = task.node.as_ref().and_then(|id| view.node(id));
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            && task.spec == service.spec.task
            && node.is_some_and(|it| {
                it.status.state != NodeState::Down && it.spec.availability == Availability::Active
            })
    }
}

/// The remedy for whatever tasks do.
pub(crate) fn see_tasks(name: &str) -> String {
    format!("see 'starling service ps --no-trunc {name}' and 'starling service logs {name}'")
}
