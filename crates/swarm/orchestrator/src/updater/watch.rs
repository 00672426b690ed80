//! Detects failed updates: tasks that end too early, or a lack of progress.

use super::{canary, config, outdated_slots};
use crate::plan::{Member, ServicePlan};
use crate::replace::trial;
use crate::{Context, claims, fallback, words};
use model::service::{FailureAction, RevisionCause, UpdateConfig, UpdateState, UpdateStatus};
use model::{Change, Service, Task, TaskId, TaskState, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// How long an update may go without progress if its spec sets no deadline. It leaves time to pull a large image.
const DEFAULT_DEADLINE: Duration = Duration::from_secs(600);

/// The outcome for this decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MonitorOutcome {
    /// The service keeps its spec.
    Continues,
    /// The service is rolled back, so nothing more is decided for its current spec.
    RollsBack,
}

/// Counts the running update's tasks that ended too early, records its progress, and fails it if there are too many
/// failures or no progress.
pub(crate) fn watch(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) -> MonitorOutcome {
    let is_watched =
        |s: &&UpdateStatus| s.state.is_under_way() || s.state == UpdateState::AwaitingPromotion;
    let Some(mut status) = plan.status().filter(is_watched).cloned() else {
        return MonitorOutcome::Continues;
    };
    let config = config(plan);
    if status.progressed_at.is_none() {
        // This is the first pass over a rollback or promotion that a client has just requested.
        status.total_slots = outdated_slots(plan).len() as u64;
        status.started_at.get_or_insert(ctx.now);
    }
    status.progressed_at = progressed_at(plan).max(status.progressed_at.or(Some(ctx.now)));
    // Continuing after failures does not mean waiting forever: the deadline applies with any failure action.
    let failed = match config.failure_action {
        FailureAction::Continue => None,
        _ => count_failures(plan, &config, &mut status),
    };
    let given_up = || canary::given_up(plan).map(|it| (it.id.clone(), it.status.error.clone()));
    let cause = failed
        .or_else(given_up)
        .map(|(task, why)| Cause::Failure(task, why))
        .or_else(|| out_of_reach(plan))
        .or_else(|| overdue(ctx, plan, &config, &status).map(Cause::Overdue));
    if let Some(cause) = cause {
        return fail(ctx, plan, &config, status, cause);
    }
    plan.set_status(status);
    MonitorOutcome::Continues
}

/// A task that routers cannot reach holds up its slot for good, so the update fails whatever failures it tolerates.
fn out_of_reach(plan: &ServicePlan<'_>) -> Option<Cause> {
    let members = plan.slots.values().flatten();
    let new = members.filter(|it| it.current && it.is_wanted());
    let task = (new.filter_map(|it| it.task.as_ref())).find(|it| it.is_out_of_reach())?;
    let why = task.status.error.clone();
    Some(Cause::OutOfReach(task.id.clone(), why))
}

/// The tasks that were created from the current spec.
fn of_this_update<'p>(
    plan: &ServicePlan<'_>,
    members: &'p [Member],
) -> impl Iterator<Item = &'p Arc<Task>> {
    let version = plan.service.spec_version;
    let tasks = members.iter().filter_map(|m| m.task.as_ref());
    tasks.filter(move |t| t.spec_version == version)
}

/// The latest time at which a slot first ran the current spec.
fn progressed_at(plan: &ServicePlan<'_>) -> Option<Timestamp> {
    let first = |members: &Vec<Member>| {
        of_this_update(plan, members)
            .filter_map(|t| t.running_at)
            .min()
    };
    plan.slots.values().filter_map(first).max()
}

/// Counts new failures. If they exceed the allowed ratio, returns the last failed task and its error.
fn count_failures(
    plan: &mut ServicePlan<'_>,
    config: &UpdateConfig,
    status: &mut UpdateStatus,
) -> Option<(TaskId, String)> {
    let version = plan.service.spec_version;
    let is_on_trial = trial::applies(plan);
    let monitor = |task: &Task| match is_on_trial {
        true => trial::length(config, task),
        false => config.monitor(),
    };
    let mut failed = Vec::new();
    let may_finish = plan.service.spec.may_finish();
    for (slot, members) in &mut plan.slots {
        let is_one_shot = may_finish && !replaces_server(members);
        let is_canary = plan.canaries.as_ref().is_some_and(|it| it.contains(slot));
        for member in members {
            let Some(task) = &member.task else { continue };
            if is_one_shot && !is_canary && task.status.state == TaskState::Complete {
                continue;
            }
            // A canary is monitored until it is promoted, and outlives the spec version when the service is scaled.
            let has_failed = (task.spec_version == version && ended_early(task, monitor(task)))
                || (is_canary
                    && member.current
                    && member.is_wanted()
                    && ended_early(task, Duration::MAX));
            if has_failed && !member.counted {
                member.counted = true;
                failed.push((task.id.clone(), task.status.error.clone()));
            }
        }
    }
    let last = failed.last().cloned()?;
    status.failures += failed.len() as u64;
    let counted = failed.into_iter();
    plan.decision
        .changes
        .extend(counted.map(|(id, _)| Change::SetFailureCounted { id }));
    let ratio = status.failures as f64 / status.total_slots.max(1) as f64;
    (ratio > f64::from(config.max_failure_ratio)).then_some(last)
}

/// Whether the slot's earlier spec ran until it was stopped, or may have. A successor that exits with 0 has then failed.
fn replaces_server(members: &[Member]) -> bool {
    let earlier = || {
        members
            .iter()
            .filter(|it| it.dirty)
            .filter_map(|it| it.task.as_ref())
    };
    let has_exited = |it: &Task| matches!(it.status.state, TaskState::Complete | TaskState::Failed);
    match earlier().rfind(|it| it.running_at.is_some() || has_exited(it)) {
        Some(last) => !has_exited(last),
        None => earlier().next().is_none(),
    }
}

/// Excludes tasks that ended before an update starts from its failure count. They may have the same spec, because a
/// change to a node can restart an update that completed long ago.
pub(super) fn skip_earlier_failures(plan: &mut ServicePlan<'_>) {
    let version = plan.service.spec_version;
    let mut skipped = Vec::new();
    for member in plan.slots.values_mut().flatten() {
        if member.is_over() && member.is_of(version) && !member.counted {
            member.counted = true;
            skipped.push(Change::SetFailureCounted {
                id: member.id.clone(),
            });
        }
    }
    plan.decision.changes.extend(skipped);
}

/// Whether the task ended without being stopped, before it ran or soon after.
fn ended_early(task: &Task, monitor: Duration) -> bool {
    let ended_at = task.status.applied_at;
    matches!(
        task.status.state,
        TaskState::Complete | TaskState::Failed | TaskState::Rejected
    ) && task
        .running_at
        .is_none_or(|at| ended_at.since(at) <= monitor)
}

/// The deadline that the spec sets. A rollback inherits the deadline of the failed update if the older
/// spec has none.
fn written_deadline(service: &Service, status: &UpdateStatus) -> Option<Duration> {
    let given_up = service.previous_spec.as_ref();
    let given_up = given_up.filter(|_| status.state == UpdateState::RollbackStarted);
    let own = service.spec.progress_deadline;
    own.or_else(|| given_up?.progress_deadline)
}

/// Describes what the update waits for, if it has exceeded its deadline. The configured delays are added to the
/// deadline.
fn overdue(
    ctx: &Context<'_>,
    plan: &mut ServicePlan<'_>,
    config: &UpdateConfig,
    status: &UpdateStatus,
) -> Option<String> {
    let written = written_deadline(plan.service, status);
    // A dry run names the task for which an update would wait, which says more than its end.
    let deadline = written.or(ctx.wall.and(Some(DEFAULT_DEADLINE)));
    let deadline = deadline.filter(|_| status.state.is_under_way())?;
    let waiting: Vec<(Timestamp, Arc<Task>)> = plan
        .slots
        .iter()
        .filter(|(slot, _)| !plan.is_stable(slot))
        .filter_map(|(_, members)| waits_since(plan, members))
        .map(|(since, task)| (since, task.clone()))
        .collect();
    let outdated = outdated_slots(plan).len();
    let mut members = plan.slots.values().flatten();
    let has_new_task = members.any(|m| m.is_wanted() && m.current && m.is_running());
    let is_on_trial = has_new_task && trial::is_open(plan);
    if waiting.is_empty() && outdated == 0 && !is_on_trial {
        return None;
    }
    let mut pauses = config.delay + plan.service.spec.stop_delay.unwrap_or_default();
    if waiting.iter().any(|(_, t)| t.start_after.is_some()) {
        pauses += plan.service.spec.task.restart_policy().delay();
    }
    let tasks = || plan.slots.values().flatten().filter(|m| m.may_run());
    let tasks = || tasks().filter_map(|m| m.task.as_deref());
    if waiting.is_empty() && trial::applies(plan) {
        let new = tasks().filter(|task| task.spec_version == plan.service.spec_version);
        pauses += new
            .map(|task| trial::length(config, task))
            .max()
            .unwrap_or_default();
    }
    if written.is_none() {
        if waiting.iter().any(|(_, task)| may_be_recovering(task)) {
            return None;
        }
        pauses += tasks().map(granted_time).max().unwrap_or_default();
    }
    // A slot that moves, is added, or ended after running gets its own deadline.
    let first = waiting.iter().map(|(since, _)| *since).min();
    let resumed = claims::paused_until(plan);
    let due = status.progressed_at.max(first).max(resumed)? + deadline + pauses;
    if due > ctx.now {
        plan.wake_at(due);
        return None;
    }
    let waited = words::duration(deadline);
    let with_reason = |(_, t): &&(Timestamp, Arc<Task>)| !t.status.error.is_empty();
    let reported = waiting.iter().find(with_reason).or(waiting.first());
    let Some((_, task)) = reported else {
        return Some(match is_on_trial {
            true => {
                format!("no progress for {waited}: no new task has served throughout its trial")
            }
            false => format!("no progress for {waited}: {outdated} tasks are still to be replaced"),
        });
    };
    let state = task.status.state.name().to_uppercase();
    let reason = match (task.status.error.as_str(), task.status.message.as_str()) {
        ("", "") => String::new(),
        ("", message) => {
            let message = model::reason::released::without_state(message, task.status.state.name());
            format!(" ({message})")
        }
        (error, _) => format!(" ({error})"),
    };
    let id = &task.id;
    Some(format!(
        "no progress for {waited}: task {id} is {state}{reason}"
    ))
}

/// Whether the task has data and has yet to pass its checks, which have limits of their own.
fn may_be_recovering(task: &Task) -> bool {
    let details = task
        .status
        .container
        .as_ref()
        .and_then(|it| it.details.as_ref());
    task.awaits_checks()
        && (details.is_some_and(|it| it.has_writable_volume)
            || task.spec.written_data().next().is_some())
}

/// The time that the task's spec gives it to start and to stop, which the default deadline does not cut short.
fn granted_time(task: &Task) -> Duration {
    let container = &task.spec.container;
    let to_start = container.healthcheck.as_ref().map(|it| it.start_period);
    (to_start.unwrap_or_default()).saturating_add(container.stop_grace_period.unwrap_or_default())
}

/// A slot's up-to-date task that is not running, and since when the slot has tried to run one.
fn waits_since<'p>(
    plan: &ServicePlan<'_>,
    members: &'p [Member],
) -> Option<(Timestamp, &'p Arc<Task>)> {
    let is_out = |m: &&Member| m.is_wanted() && !m.is_stale() && !m.is_running();
    let task = members.iter().find(is_out)?.task.as_ref()?;
    let first = first_attempt(plan, members);
    Some((first.unwrap_or(task).meta.created_at, task))
}

/// The task from whose creation a slot's deadline counts: the first after the last one that ran.
pub(crate) fn first_attempt<'p>(
    plan: &ServicePlan<'_>,
    members: &'p [Member],
) -> Option<&'p Arc<Task>> {
    let tried: Vec<&Arc<Task>> = of_this_update(plan, members).collect();
    let ran = tried.iter().rposition(|t| t.running_at.is_some());
    tried.get(ran.map_or(0, |ran| ran + 1)).copied()
}

/// Why an update fails.
enum Cause {
    /// A task failed with this error.
    Failure(TaskId, String),
    OutOfReach(TaskId, String),
    Overdue(String),
}

impl Cause {
    /// `what` is Docker's: `update paused`, `update rolled back`, `rollback paused`.
    fn message(self, what: &str) -> String {
        match self {
            Cause::Failure(task, why) => {
                let why = match model::reason::released::without_task_prefix(&why) {
                    "" => String::new(),
                    why => format!(": {why}"),
                };
                format!("{what} due to failure or early termination of task {task}{why}")
            }
            Cause::OutOfReach(task, why) => {
                format!("{what} because clients cannot reach task {task}: {why}")
            }
            Cause::Overdue(text) => text,
        }
    }
}

fn fail(
    ctx: &Context<'_>,
    plan: &mut ServicePlan<'_>,
    config: &UpdateConfig,
    mut status: UpdateStatus,
    cause: Cause,
) -> MonitorOutcome {
    let is_rollback = status.state == UpdateState::RollbackStarted;
    let rolls_back = config.failure_action == FailureAction::Rollback && !is_rollback;
    let target = fallback::of(plan.service).filter(|_| rolls_back);
    if let Some(spec) = target {
        let status = UpdateStatus {
            state: UpdateState::RollbackStarted,
            started_at: Some(ctx.now),
            completed_at: None,
            message: cause.message("update rolled back"),
            reason: None,
            total_slots: 0,
            failures: 0,
            replaced_at: None,
            progressed_at: None,
        };
        plan.decision.changes.push(Change::UpdateService {
            id: plan.service.id.clone(),
            if_version: plan.service.meta.version,
            spec,
            cause: RevisionCause::FailedUpdate,
            status: Some(status),
        });
        return MonitorOutcome::RollsBack;
    }
    (status.state, status.message) = if is_rollback {
        let message = cause.message("rollback paused");
        (UpdateState::RollbackPaused, message)
    } else {
        (UpdateState::Paused, cause.message("update paused"))
    };
    if rolls_back {
        status.message += " (there is no older specification to go back to)";
    }
    status.completed_at = Some(ctx.now);
    plan.set_status(status);
    MonitorOutcome::Continues
}
