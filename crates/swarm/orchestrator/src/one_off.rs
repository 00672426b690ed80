//! Removes the job of a [one-off task](model::one_off), whether or not its client is still there.

use crate::Decision;
use model::{Change, Service, Timestamp};
use std::time::Duration;
use store::Store;

/// How long a task that failed before its process began is kept, so that its client can read why.
const REASON_KEPT: Duration = Duration::from_secs(10);
/// How long the task may wait for a node. This is longer than an election.
const PLACEMENT_LIMIT: Duration = Duration::from_secs(20);
/// How long the task may take to start. Most pulls of large images take less.
const START_LIMIT: Duration = Duration::from_secs(600);

/// Whether the job still needs its task. Otherwise it is removed, now or at its next wake-up.
pub(crate) fn goes_on(
    now: Timestamp,
    view: &Store,
    job: &Service,
    decision: &mut Decision,
) -> bool {
    let task = view
        .tasks_of_service(&job.id)
        .min_by_key(|it| it.is_wanted());
    let (goes_on, until) = match task {
        // Its client belongs to the swarm from before the restore.
        _ if view.is_frozen(&job.id) => (false, now),
        Some(task) if !task.may_run() && !task.status.had_process() => {
            (false, task.status.applied_at + REASON_KEPT)
        }
        Some(task) if !task.may_run() || !task.is_wanted() => (false, now),
        Some(task) if task.running_at.is_some() => return true,
        Some(task) if task.placed_on().is_some() => (true, job.meta.created_at + START_LIMIT),
        _ => (true, job.meta.created_at + PLACEMENT_LIMIT),
    };
    if now < until {
        decision.wake_at(&job.id, until);
        return goes_on;
    }
    decision.begins.push(decision.changes.len());
    decision
        .changes
        .push(Change::RemoveService { id: job.id.clone() });
    false
}
