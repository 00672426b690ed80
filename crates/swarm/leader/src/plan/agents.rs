//! Simulated agents that reach the desired state immediately. Nodes that are not ready report nothing.

use model::{
    Change, DesiredState, NodeState, Task, TaskId, TaskState, TaskStatus, Timestamp,
    secret_or_config,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;

/// The status reports that agents would now send for the changed tasks.
pub(super) fn reports(state: &Store, now: Timestamp, changed: &BTreeSet<TaskId>) -> Vec<Change> {
    let is_there = |task: &&Arc<Task>| {
        let node = task.placed_on().and_then(|id| state.node(id));
        node.is_some_and(|node| node.status.state == NodeState::Ready)
    };
    let tasks = changed.iter().filter_map(|id| state.task(id));
    let tasks = tasks.filter(is_there);
    let reports = tasks.filter_map(|task| {
        let next = next_state(task).filter(|_| !awaits_secret_or_config(state, task))?;
        let mut status = TaskStatus::new(next, now, next.name());
        status.container.clone_from(&task.status.container);
        Some(Change::SetTaskStatus {
            id: task.id.clone(),
            status,
        })
    });
    reports.collect()
}

/// A rollback may bring back a reference to one that was removed. The agent then waits for it without end.
pub(crate) fn awaits_secret_or_config(state: &Store, task: &Task) -> bool {
    let mut used = secret_or_config::used_by(&task.spec.container).into_iter();
    task.is_wanted()
        && task.status.state < TaskState::Preparing
        && used.any(|id| state.secret_or_config(&id).is_none())
}

/// The task's next state, if it changes.
fn next_state(task: &Task) -> Option<TaskState> {
    let state = task.status.state;
    if state.is_terminal() {
        return None;
    }
    let next = match task.desired {
        DesiredState::Ready => TaskState::Ready,
        DesiredState::Running => TaskState::Running,
        // A running job completes successfully.
        DesiredState::Complete if state == TaskState::Running => TaskState::Complete,
        DesiredState::Complete => TaskState::Running,
        DesiredState::Shutdown | DesiredState::Remove => TaskState::Shutdown,
    };
    (next > state).then_some(next)
}
