//! The rules for a deploy that [may return](StackRevision::may_return), but is not atomic.

use crate::starts::watch;
use model::service::UpdateState;
use model::stack::{self, Stack, StackMember, StackOutcome, StackRevision};
use model::{DesiredState, Service, Task, TaskState, Timestamp};
use store::Store;

/// The services that the revision has written.
fn written<'a>(
    view: &'a Store,
    stack: &'a Stack,
    open: &'a StackRevision,
) -> impl Iterator<Item = (&'a Service, &'a StackMember)> {
    let members = open.services.iter().filter(|it| it.is_written);
    members.filter_map(|it| Some((&**view.service_in(&stack.name, &it.spec.name)?, it)))
}

fn new_tasks<'a>(view: &'a Store, service: &'a Service, open: &StackRevision) -> Vec<&'a Task> {
    let tasks = view.tasks_of_service(&service.id).map(|it| &**it);
    Vec::from_iter(tasks.filter(|it| it.spec_version >= open.index))
}

/// A node may start a task long before the leader hears of it.
fn may_have_run(task: &Task) -> bool {
    match task.status.state {
        TaskState::Rejected => false,
        TaskState::Failed => task.status.had_process(),
        _ => task.placed_on().is_some() && task.desired != DesiredState::Ready,
    }
}

/// Why the failed revision must stay: old code could meet data that new code has changed, or the stack was no better before.
pub(super) fn obstacle(view: &Store, stack: &Stack, open: &StackRevision) -> Option<String> {
    if stack.open_restore().is_some() {
        return Some("the stack is being restored".into());
    }
    let before = stack.fallback();
    let Some(before) = before.filter(|it| it.outcome == StackOutcome::Succeeded) else {
        return Some("the revision before it has not succeeded".into());
    };
    written(view, stack, open).find_map(|(service, StackMember { spec, .. })| {
        let old = before.service(&spec.name);
        let is_changed = old.is_none_or(|it| spec.task != it.spec.task);
        // Only a task that has run shows the volumes of its image.
        let has_data = spec.task.written_data().next().is_some()
            || view
                .tasks_of_service(&service.id)
                .any(|it| watch::has_data(it));
        let what = match spec.runs_once() {
            true => "may have migrated data",
            false if is_changed && has_data => "has started with its data",
            false => return None,
        };
        let tasks = new_tasks(view, service, open);
        let is_idle =
            service.dependency_wait.is_some() || spec.schedule.is_some() || spec.stopped.is_some();
        // A short history may have lost the task that has run.
        let is_unknown = match tasks.is_empty() {
            true => !is_idle,
            false => tasks.iter().any(|it| it.restarts.len() >= tasks.len()),
        };
        (is_unknown || tasks.into_iter().any(may_have_run)).then(|| format!("{} {what}", spec.name))
    })
}

/// When the revision is late. It has no limit as a whole, because an update of many tasks or a migration may take hours.
pub(super) fn deadline(view: &Store, stack: &Stack, open: &StackRevision) -> Option<Timestamp> {
    if open.outcome != StackOutcome::Running {
        return None;
    }
    let (mut progressed, mut spared) = (open.since, open.since);
    for (service, StackMember { spec, .. }) in written(view, stack, open) {
        let status = service.update_status.as_ref();
        // An update has a deadline of its own.
        if status.is_some_and(|it| it.state == UpdateState::Updating)
            && service.dependency_wait.is_none()
        {
            return None;
        }
        progressed = progressed.max(status.and_then(|it| it.completed_at).unwrap_or_default());
        let tasks = new_tasks(view, service, open).into_iter();
        // A task that is restarted for ever makes no progress.
        for task in tasks.filter(|it| it.restarts.is_empty() || spec.runs_once()) {
            match task.status.state {
                TaskState::Running if spec.is_one_off() => return None,
                TaskState::Complete => progressed = progressed.max(task.status.applied_at),
                _ if task.awaits_checks() => spared = spared.max(watch::spared_until(task)),
                _ => {
                    let watched = task
                        .running_at
                        .map(|at| at + spec.update_config().monitor());
                    progressed = progressed.max(watched.unwrap_or_default());
                }
            }
        }
    }
    Some(spared.max(progressed + stack::DEFAULT_TIMEOUT))
}
