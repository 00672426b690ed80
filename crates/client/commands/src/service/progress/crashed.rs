//! Explains why tasks do not start, using the failures of their predecessors.

use super::{RUNNING, Snapshot, step};
use api_types::task::Task;
use notation::reason::released::without_task_prefix;

/// Returns why the previous task in this slot exited, if this task is not running yet.
pub(super) fn before<'a>(snapshot: &'a Snapshot, task: &Task) -> Option<&'a str> {
    if step(&task.status.state).is_none_or(|step| step >= RUNNING) {
        return None;
    }
    let mode = &snapshot.service.spec.mode;
    let is_global = mode.global.is_some() || mode.global_job.is_some();
    let slot_key = |task: &Task| (task.slot, is_global.then(|| task.node_id.clone()));
    let older = snapshot.tasks.iter().filter(|other| {
        other.id != task.id
            && other.created_at <= task.created_at
            && other.job_iteration == task.job_iteration
            && slot_key(other) == slot_key(task)
    });
    reason(older.max_by_key(|other| other.created_at)?)
}

/// Returns why a task exited unexpectedly.
fn reason(task: &Task) -> Option<&str> {
    let err = task.status.err.as_str();
    match task.status.state.as_str() {
        "failed" | "rejected" if !err.is_empty() => Some(without_task_prefix(err)),
        "failed" | "rejected" => Some("failed"),
        "complete" => Some("exited by itself with code 0"),
        _ => None,
    }
}

/// Returns the most recent failure, for output that does not list individual tasks.
pub(super) fn newest(snapshot: &Snapshot) -> Option<&str> {
    let ended = snapshot.tasks.iter().filter(|task| reason(task).is_some());
    reason(ended.max_by_key(|task| task.created_at)?)
}

/// Describes a task that is starting: the previous failure, and its current state or wait.
pub(super) fn words(why: &str, task: &Task) -> String {
    let now = match task.status.err.as_str() {
        "" => &task.status.state,
        // "restart in 5s (restart 1 of this replica)"
        waits => waits.split(" (").next().unwrap_or(waits),
    };
    format!("{why}, {now}")
}
