//! The trial of a changed spec. Until one of its tasks has lasted, no further slot gets it, no task that runs beside one
//! is stopped, and the update is not complete.

use crate::plan::{Member, PlacementState, ServicePlan};
use crate::updater;
use model::service::{FailureAction, RevisionCause, UpdateConfig, UpdateState};
use model::{Service, Task, TaskSpec, TaskState, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// The longest trial without a written `monitor`. A health check may have an interval of an hour.
const MAX_TRIAL: Duration = Duration::from_secs(60);

/// Covers a client's poll, and the report of a failure in the last moment.
const CLIENT_MARGIN: Duration = Duration::from_secs(1);

/// Whether an update is under way whose tasks are on trial. One that continues after failures has no use for that.
pub(crate) fn applies(plan: &ServicePlan<'_>) -> bool {
    let cause = plan.service.history.last().map(|revision| revision.cause);
    // Each write of the spec clears the status, which the updater sets again only at the end of the next pass.
    plan.status()
        .is_none_or(|it| it.state == UpdateState::Updating)
        && matches!(cause, Some(RevisionCause::Update))
        && updater::config(plan).failure_action != FailureAction::Continue
        && changes_tasks(plan)
}

/// Whether the update does more than restart the tasks. A forced restart may follow an update that has not finished.
fn changes_tasks(plan: &ServicePlan<'_>) -> bool {
    let spec = &plan.service.spec;
    let differs = |template: &TaskSpec, endpoint: &_| {
        let restarted = TaskSpec {
            force_update: spec.task.force_update,
            ..template.clone()
        };
        restarted != *spec.task || *endpoint != spec.endpoint
    };
    let before = plan.service.history.iter().rev().nth(1);
    let outdated = plan.slots.values().flatten();
    let outdated = outdated.filter(|m| m.is_wanted() && m.dirty);
    let mut versions = BTreeSet::new();
    before.is_some_and(|it| differs(&it.spec.task, &it.spec.endpoint))
        || (outdated.filter_map(|m| m.task.as_deref()))
            .any(|task| versions.insert(task.spec_version) && differs(&task.spec, &task.endpoint))
}

/// How long the task must last. An early probe shows that it serves, but only a regular one that it keeps doing so.
pub(crate) fn length(config: &UpdateConfig, task: &Task) -> Duration {
    let details = task
        .status
        .container
        .as_ref()
        .and_then(|it| it.details.as_ref());
    let interval = details.and_then(|it| it.probe_interval);
    let is_to_come = |interval: &Duration| task.start_time.is_none_or(|took| took < *interval);
    match interval.filter(is_to_come) {
        Some(interval) if config.monitor.is_none() => interval.clamp(config.monitor(), MAX_TRIAL),
        _ => config.monitor(),
    }
}

/// When the task will have lasted, if it has the service's template and is known to serve.
pub(crate) fn end(config: &UpdateConfig, member: &Member) -> Option<Timestamp> {
    let task = member.task.as_deref().filter(|task| {
        member.current
            && member.is_in_service()
            && member.placement != PlacementState::Silent
            && task.status.error.is_empty()
            && !task.status.unready
    })?;
    Some(task.running_at? + length(config, task))
}

/// Whether the update has a trial, and no task has passed it.
pub(crate) fn is_open(plan: &ServicePlan<'_>) -> bool {
    let config = updater::config(plan);
    let has_lasted = |member| end(&config, member).is_some_and(|end| end <= plan.now);
    !plan.slots.values().flatten().any(has_lasted) && applies(plan)
}

/// Whether a client would report success before the task's trial has ended. Docker's client and ours do that once all new
/// tasks have run for `monitor`, whatever the update's status is. `is_on_trial` answers [`has_open_trial`].
pub fn is_too_young(
    now: Timestamp,
    service: &Service,
    task: &Task,
    is_on_trial: impl FnOnce() -> bool,
) -> bool {
    let config = service.spec.update_config();
    let beyond_monitor = length(&config, task).saturating_sub(config.monitor());
    let is_updating =
        (service.update_status.as_ref()).is_some_and(|it| it.state == UpdateState::Updating);
    is_updating
        && task.status.state == TaskState::Running
        && !beyond_monitor.is_zero()
        && (task.running_at).is_some_and(|at| now < at + beyond_monitor + CLIENT_MARGIN)
        && is_on_trial()
}

/// Whether the service's update waits for a task to pass its trial. This reads all its tasks.
pub fn has_open_trial(now: Timestamp, view: &Store, service: &Service) -> bool {
    let (mut decision, mut moves, mut capacity) = Default::default();
    is_open(&ServicePlan::new(
        now,
        view,
        service,
        &mut decision,
        &mut moves,
        &mut capacity,
    ))
}
