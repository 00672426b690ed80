//! Derives from the state why a task waits, so that the log need not store it.

use model::reason::Reason;
use model::{DesiredState, NodeState, Task, TaskState, Timestamp};
use store::Store;

/// Why the task does not run yet, or is not replaced.
pub fn waits_for(view: &Store, task: &Task, now: Timestamp) -> Option<Reason> {
    let node = task.placed_on().and_then(|id| view.node(id));
    if node.is_some_and(|node| node.status.state == NodeState::Down) && task.may_run() {
        return (!view.claims_held_by(task).is_empty()).then_some(Reason::Volume);
    }
    if task.is_out_of_reach() {
        return Some(Reason::OutOfReach);
    }
    if task.status.error.is_empty() {
        let is_delayed = task.desired == DesiredState::Ready
            && !task.status.state.is_terminal()
            && task.start_after.is_some_and(|until| until > now);
        return (is_delayed && !task.restarts.is_empty()).then_some(Reason::RestartDelay);
    }
    // The error of a pending task is the scheduler's, whose checks come in this order.
    if task.status.state != TaskState::Pending || task.spec.held_back().is_some() {
        return None;
    }
    let volumes = view.local_volumes(task);
    if volumes.iter().any(|it| view.doubt(&it.name).is_some()) {
        None
    } else if volumes.iter().any(|it| view.claim(&it.name).is_some()) {
        Some(Reason::Volume)
    } else {
        // A task that is bound to a node has another error, unless it takes the place of a predecessor.
        let is_searched = task.node.is_none() || view.predecessor(task).is_some();
        is_searched.then_some(Reason::NoSuitableNode)
    }
}
