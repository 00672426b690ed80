//! Restart delays: the policy's delay at first, then exponential backoff.

use super::{CheckResult, Step};
use model::{SlotKey, Task, TaskState};
use std::time::Duration;
use store::{Changed, Event};

/// The number of restarts that wait only for the policy's delay.
const RESTARTS_WITHOUT_BACKOFF: usize = 3;
/// The maximum backoff, unless the policy's delay is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(300);

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        if let Event::Task(Changed {
            old: None,
            new: Some(new),
            ..
        }) = event
        {
            waits(step, new)?;
        }
    }
    Ok(())
}

/// Checks that the successor of a failed task waits for the correct delay.
fn waits(step: &Step<'_>, task: &Task) -> CheckResult {
    let slot = task.slot_key();
    let tasks = step.view.tasks_in_slot(&task.service, &slot);
    let Some(last) = tasks.iter().rfind(|t| t.id != task.id) else {
        return Ok(());
    };
    let failed = matches!(last.status.state, TaskState::Failed | TaskState::Rejected);
    // The backoff resets on a node that left a global service and came back.
    let rejoined = matches!(slot, SlotKey::Node(_)) && task.start_after.is_none();
    // A task of an older template has exited since, or is being stopped now.
    let is_other = |t: &Task| {
        t.service == task.service && t.slot_key() == slot && t.id != last.id && t.id != task.id
    };
    let mut events = step.events.iter();
    let goes =
        events.any(|e| matches!(e, Event::Task(Changed { old: Some(old), .. }) if is_other(old)));
    let ended_since = |t: &Task| is_other(t) && t.status.applied_at > last.status.applied_at;
    let other = goes || tasks.iter().any(|t| ended_since(t));
    // The last task had to leave its node, and failed while the leader was deciding that.
    let left = task.restarts == last.restarts && step.is_fresh(last.meta.changed);
    if !failed
        || rejoined
        || other
        || left
        || last.replace.is_some()
        || last.spec_version != task.spec_version
        || last.job_iteration != task.job_iteration
        || step.is_fresh(last.meta.version)
    {
        return Ok(());
    }
    let ended_at = last.status.applied_at;
    let since = last.start_after.map_or(ended_at, |turn| turn.max(ended_at));
    if since > step.at {
        // It could not be prepared ahead of its start time and had to move. The start time is kept.
        return match task.start_after {
            Some(turn) if turn >= since => Ok(()),
            turn => Err(format!(
                "task {} starts at {turn:?} before {since:?}",
                task.id
            )),
        };
    }
    let delay = task.spec.restart_policy().delay();
    let doublings = (last.restarts.len() + 1).saturating_sub(RESTARTS_WITHOUT_BACKOFF);
    let least = match doublings {
        0 => delay,
        doublings => {
            let factor = 1 << doublings.min(20);
            (delay.max(Duration::from_secs(1)) * factor).min(MAX_BACKOFF.max(delay))
        }
    };
    let starts = task.start_after.unwrap_or(step.at);
    let id = &task.id;
    if starts < since + least {
        let waits = starts.since(since);
        let restarts = last.restarts.len();
        return Err(format!(
            "task {id} waits {waits:?} instead of {least:?} after {restarts} restarts"
        ));
    }
    if starts > step.at.max(since) + MAX_BACKOFF.max(delay) {
        return Err(format!(
            "task {id} waits too long: {:?}",
            starts.since(since)
        ));
    }
    Ok(())
}
