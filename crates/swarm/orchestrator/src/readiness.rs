//! Whether a service has reached its spec, for the outcome of a stack's revision.

use crate::dependencies::{Unmet, check_tasks};
use crate::plan::ServicePlan;
use model::dependency::Condition;
use model::reason::released::without_task_prefix;
use model::service::UpdateState;
use model::{Service, Task, TaskState, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// The failures of one slot after which a service without a rolling update has failed. A new service often fails once or
/// twice while its database starts.
const MAX_FAILURES: usize = 3;

/// A task that exits with 0 after this time, or after its `monitor`, has done periodic work. No deploy watches it longer.
const SHORT_RUN: Duration = Duration::from_secs(15);

/// How far a service has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It runs its spec, or has nothing to run now.
    Ready,
    /// Only a promotion of its own or a dependency's canaries is missing.
    Promotion,
    /// It may become ready, perhaps at this time without an event.
    NotYet(Option<Timestamp>),
    /// It waits for a dependency that needs an operator.
    Blocked(String),
    /// It has failed.
    Failed(String),
}

/// The tasks that were created from the spec version `since` or a later one, and have failed.
pub fn failed_tasks<'a>(
    view: &'a Store,
    service: &'a Service,
    since: u64,
) -> impl Iterator<Item = &'a Task> {
    let tasks = view.tasks_of_service(&service.id).map(|it| &**it);
    tasks.filter(move |it| {
        it.spec_version >= since
            && matches!(it.status.state, TaskState::Failed | TaskState::Rejected)
    })
}

/// See [`Task::initializes`].
pub fn initializes(view: &Store, task: &Task) -> bool {
    task.initializes(view.tasks_in_slot(&task.service, &task.slot_key()))
}

/// How far `service` has come with its current spec. Tasks that were restarted before `since` are not held against it.
pub fn readiness(now: Timestamp, view: &Store, service: &Service, since: Timestamp) -> Readiness {
    let (spec, tasks) = (&service.spec, || view.tasks_of_service(&service.id));
    let has_finished = || spec.routes.is_empty() && service.has_finished(tasks());
    if spec.schedule.is_some() || spec.stopped.is_some() || has_finished() {
        return Readiness::Ready;
    }
    if let Some(status) = &service.update_status {
        let says = status.message.clone();
        match status.state {
            _ if status.is_behind_promotion() => return Readiness::Promotion,
            UpdateState::AwaitingPromotion => return Readiness::Promotion,
            UpdateState::Paused if service.dependency_wait.is_some() => {
                return Readiness::Blocked(says);
            }
            UpdateState::Paused | UpdateState::RollbackPaused => return Readiness::Failed(says),
            UpdateState::Updating | UpdateState::RollbackStarted => return Readiness::NotYet(None),
            UpdateState::Completed | UpdateState::RollbackCompleted => {}
        }
    }
    if service.dependency_wait.is_some() || service.canary.is_some() {
        return Readiness::NotYet(None);
    }
    // The plan is only used to read the slots; its decision is discarded.
    let (mut decision, mut moves, mut capacity) = Default::default();
    let plan = ServicePlan::new(now, view, service, &mut decision, &mut moves, &mut capacity);
    let condition = match spec.mode.is_job() {
        true => Condition::Completed,
        false => Condition::Healthy,
    };
    match check_tasks(&plan, condition, |member| !member.dirty) {
        Err(Unmet::Stuck(why)) => Readiness::Failed(why),
        Err(_) => keeps_failing(view, service, since)
            .or_else(|| keeps_exiting(view, service, since))
            .map_or(Readiness::NotYet(None), Readiness::Failed),
        Ok(()) => {
            // The updater monitors only replacements, and only if it acts on their failures.
            let new = tasks().filter(|it| it.spec_version == service.spec_version);
            let running = new.filter(|it| it.is_wanted() && it.status.state == TaskState::Running);
            let last = running.filter_map(|it| it.running_at).max();
            match last.map(|at| at + spec.update_config().monitor()) {
                Some(until) if until > now => Readiness::NotYet(Some(until)),
                _ => Readiness::Ready,
            }
        }
    }
}

/// Whether one slot has [`MAX_FAILURES`] of these tasks.
fn are_too_many<'a>(mut tasks: impl Iterator<Item = &'a Task>) -> bool {
    let mut counts = BTreeMap::new();
    tasks.any(|task| {
        let count = counts.entry(task.slot_key()).or_insert(0);
        *count += 1;
        *count == MAX_FAILURES
    })
}

/// A service that exits with 0 at once, and is always restarted, never becomes ready.
fn keeps_exiting(view: &Store, service: &Service, since: Timestamp) -> Option<String> {
    let spec = &service.spec;
    if spec.mode.is_job() || spec.task.restart_policy().max_attempts > 0 {
        return None;
    }
    let short = spec.update_config().monitor.unwrap_or(SHORT_RUN);
    let tasks = view.tasks_of_service(&service.id).map(|it| &**it);
    let exited = tasks.filter(|it| {
        let ended_at = it.status.applied_at;
        it.spec_version >= service.spec_version
            && it.status.state == TaskState::Complete
            && ended_at >= since
            && it.running_at.is_none_or(|at| ended_at.since(at) <= short)
    });
    are_too_many(exited).then(|| {
        format!(
            "its task has exited with 0 and was restarted {MAX_FAILURES} times: if it is meant to end, write 'restart: on-failure' or 'mode: replicated-job'; if it should not run, 'replicas: 0' or a profile"
        )
    })
}

fn keeps_failing(view: &Store, service: &Service, since: Timestamp) -> Option<String> {
    let mut tasks = view.tasks_of_service(&service.id);
    if let Some(task) = tasks.find(|it| it.is_wanted() && it.is_out_of_reach()) {
        let why = &task.status.error;
        return Some(format!("clients cannot reach its task: {why}"));
    }
    // Its own limit of attempts decides.
    if service.spec.task.restart_policy().max_attempts > 0 {
        return None;
    }
    let failed = || failed_tasks(view, service, service.spec_version);
    let has_kept_enough = are_too_many(failed().filter(|it| it.status.applied_at >= since));
    // A short task history has fewer tasks, but each carries the restarts of its slot.
    let has_restarted_enough = view.tasks_of_service(&service.id).any(|task| {
        let restarts = task
            .restarts
            .iter()
            .filter(|at| **at >= service.meta.updated_at.max(since));
        task.spec_version >= service.spec_version && restarts.count() >= MAX_FAILURES
    });
    (has_kept_enough || has_restarted_enough).then(|| {
        let last = failed().max_by_key(|it| it.meta.version);
        let error = last.map(|it| format!(": {}", without_task_prefix(&it.status.error)));
        format!(
            "its task has failed {MAX_FAILURES} times{}",
            error.unwrap_or_default()
        )
    })
}
