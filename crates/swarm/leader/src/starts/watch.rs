//! Tells when a task that a planned step has sent to another host will not run there.

use model::container::Healthcheck;
use model::{Task, TaskState, Timestamp};
use std::time::Duration;
use store::Store;

/// How long a task has to run, beside its health check. Until then it may crash because it waits for another service.
const START_LIMIT: Duration = Duration::from_secs(60);
/// The longest wait, however patient a health check is.
pub(crate) const LONGEST_LIMIT: Duration = Duration::from_secs(30 * 60);
/// The rejections that end the wait sooner. One may be due to a port that was just being freed.
const MAX_REJECTIONS: usize = 2;

/// How long a node lets the first attempt of a task with data fail its health check (`agent::worker::patience`), and a
/// minute for its stop.
const SPARED_LIMIT: Duration =
    model::service::RECOVERY_LIMIT.saturating_add(Duration::from_secs(60));

/// Whether the task can write to a volume or a bind mount.
pub(crate) fn has_data(task: &Task) -> bool {
    let container = task.status.container.as_ref();
    let details = container.and_then(|it| it.details.as_ref());
    details.is_some_and(|it| it.has_writable_volume) || task.spec.written_data().next().is_some()
}

/// When a starting task with data has become healthy or failed at the latest, unless it initializes that data or is a
/// later attempt. Its last report comes after its start, and few follow it.
pub(crate) fn spared_until(task: &Task) -> Timestamp {
    let check = task.spec.container.healthcheck.as_ref();
    let start_period = check.map_or(Duration::ZERO, |it| it.start_period);
    task.status.applied_at + start_period.max(SPARED_LIMIT)
}

/// How long the task may take to run.
pub(crate) fn limit(task: &Task) -> Duration {
    let check = task.spec.container.healthcheck.as_ref();
    let allowance = check.filter(|it| it.test != ["NONE"]).map(|check| {
        let interval = Some(check.interval).filter(|it| !it.is_zero());
        (check.start_period).saturating_add(interval.unwrap_or(Healthcheck::DEFAULT_INTERVAL))
    });
    START_LIMIT
        .saturating_add(allowance.unwrap_or_default())
        .min(LONGEST_LIMIT)
}

/// Whether the task should run, but does not.
pub(crate) fn is_awaited(task: &Task) -> bool {
    task.is_wanted() && !matches!(task.status.state, TaskState::Running | TaskState::Complete)
}

/// Why an awaited task has failed to run, whose slot has been free to start `since` that time, and which has `limit` for
/// that. One that is only slow has not failed.
pub(crate) fn failure(
    view: &Store,
    task: &Task,
    (since, limit): (Timestamp, Duration),
    now: Timestamp,
) -> Option<String> {
    let times = view
        .failures_of(&task.service, task.spec_version)
        .flat_map(|(_, times)| times);
    let failures = times.filter(|at| **at >= since).count();
    let slot = view.tasks_in_slot(&task.service, &task.slot_key());
    let last = slot.iter().rfind(|it| {
        matches!(it.status.state, TaskState::Failed | TaskState::Rejected)
            && it.status.applied_at >= since
    });
    let is_rejected = failures >= MAX_REJECTIONS && last.is_some_and(|it| !it.status.had_process());
    let is_late = failures > 0 && now >= since + limit;
    let error = last
        .map(|it| it.status.error.as_str())
        .filter(|it| !it.is_empty());
    (task.job_iteration.is_none() && (is_rejected || is_late)).then(|| {
        let error = crate::volumes::moves::reason(error.unwrap_or("its tasks fail"));
        format!("service {} does not start: {error}", task.service_name)
    })
}

/// The same for a step that goes on after its tasks have run. A task that outlived its limit gives its successor a new one.
pub(crate) fn failure_since_run(
    view: &Store,
    task: &Task,
    since: Timestamp,
    now: Timestamp,
) -> Option<String> {
    let (limit, slot) = (
        limit(task),
        view.tasks_in_slot(&task.service, &task.slot_key()),
    );
    let crashed = slot.iter().filter(|it| {
        it.status.state == TaskState::Failed
            && it.meta.created_at.max(since) + limit <= it.status.applied_at
    });
    let last = crashed.map(|it| it.status.applied_at).max();
    failure(view, task, (last.unwrap_or(since), limit), now)
}
