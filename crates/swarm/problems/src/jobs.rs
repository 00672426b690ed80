//! Jobs that fail, wait or are late.

use crate::slots::{self, see_tasks};
use crate::{GRACE, Kind, since};
use model::problem::Problem;
use model::schedule::RunState;
use model::{Service, Task, Timestamp};
use orchestrator::{Calendar, Readiness, readiness};
use std::sync::Arc;
use store::Store;

pub(crate) fn of_job(
    view: &Store,
    service: &Service,
    tasks: &[Arc<Task>],
    now: Timestamp,
) -> Vec<Problem> {
    let (name, mut all) = (&service.spec.name, Vec::new());
    let open = slots::open(view, service, tasks);
    let cause = open.iter().find_map(|it| it.cause(view));
    let end = match service.schedule_status.last_run.map(|it| it.state) {
        Some(state @ (RunState::Failed | RunState::TimedOut)) => Some(state),
        Some(RunState::Running) if service.schedule_status.has_failed => Some(RunState::Failed),
        None if cause.is_some()
            && matches!(
                readiness(now, view, service, Timestamp(0)),
                Readiness::Failed(_)
            ) =>
        {
            Some(RunState::Failed)
        }
        _ => None,
    };
    let mut waiting = open.iter().filter(|it| it.wanted.is_some());
    if let Some(end) = end {
        let cause = cause.map(|it| format!(" ({it})")).unwrap_or_default();
        let text = format!("the last run of job {name} has {}{cause}", end.name());
        let remedy = format!(
            "{}; 'starling service update --force {name}' runs it again",
            see_tasks(name)
        );
        all.push(since(
            service.job.map(|it| it.last_execution),
            Kind::JobFailed.error(name, text, remedy),
        ));
    } else if let Some(cause) = waiting.find_map(|it| it.cause(view)) {
        let text = format!("a task of job {name} waits to run ({cause})");
        all.push(Kind::JobBlocked.warning(name, text, see_tasks(name)));
    }
    if let Some(due) = success_due(service).filter(|due| now.since(*due) > GRACE) {
        let text = format!("job {name} has not succeeded for a whole interval of its schedule");
        all.push(since(
            due,
            Kind::JobOverdue.warning(name, text, see_tasks(name)),
        ));
    }
    all
}

/// When a scheduled job should have succeeded again.
///
/// Unlike the state of the last run, this also reveals runs that never end, or that the next one always replaces. An
/// update counts like a success, because it may have started the schedule.
pub fn success_due(service: &Service) -> Option<Timestamp> {
    let (spec, updated_at) = (&service.spec, service.meta.updated_at);
    let schedule = spec.schedule.as_ref().filter(|_| spec.stopped.is_none())?;
    let since = service.schedule_status.last_success.max(Some(updated_at))?;
    Calendar::of(schedule).ok()?.success_due(since)
}
