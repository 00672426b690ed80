//! Jobs never exceed their concurrency, and no completion is lost or repeated.

use super::{CheckResult, Step};
use model::service::Service;
use model::{DesiredState, SlotKey, Task, TaskState};
use std::sync::Arc;
use store::{Changed, Event};

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        match event {
            Event::Task(Changed {
                old: None,
                new: Some(new),
                ..
            }) => begins(step, new)?,
            Event::Task(Changed {
                old: Some(old),
                new: None,
                ..
            }) => is_not_lost(step, old)?,
            _ => {}
        }
    }
    Ok(())
}

fn run_of<'a>(step: &Step<'a>, task: &Task) -> Option<(&'a Arc<Service>, u64)> {
    let service = step.view.service(&task.service)?;
    service.job.map(|job| (service, job.iteration))
}

/// Checks that a job has room for a new task, and that the task's slot is not done.
fn begins(step: &Step<'_>, task: &Task) -> CheckResult {
    let Some((service, iteration)) = run_of(step, task) else {
        return match task.job_iteration {
            Some(_) => Err(format!("task {} has a job iteration but no job", task.id)),
            None => Ok(()),
        };
    };
    if task.job_iteration != Some(iteration) {
        return Err(format!(
            "task {} is of run {:?} and not of {iteration}",
            task.id, task.job_iteration
        ));
    }
    let slot = task.slot_key();
    let others = step.view.tasks_in_slot(&task.service, &slot);
    let done = others.iter().find(|t| {
        t.job_iteration == Some(iteration)
            && t.status.state == TaskState::Complete
            && !step.is_fresh(t.meta.changed)
    });
    if let Some(done) = done {
        return Err(format!(
            "task {} was created although {} had completed slot {slot}",
            task.id, done.id
        ));
    }
    let Some((concurrent, total)) = service.spec.completions() else {
        return Ok(());
    };
    // An update does not end a scheduled run, whose slots keep their attempts even if the total was lowered.
    if task.slot > total && service.spec.schedule.is_none() {
        return Err(format!("task {} is beyond {total} completions", task.id));
    }
    // A slot's next attempt replaces its last one, even if the concurrency has been lowered since.
    let is_other = |t: &Task| t.service == task.service && t.slot_key() == slot && t.id != task.id;
    let mut events = step.events.iter();
    let goes =
        events.any(|e| matches!(e, Event::Task(Changed { old: Some(old), .. }) if is_other(old)));
    if goes || others.iter().any(|t| t.id != task.id && t.may_run()) {
        return Ok(());
    }
    let live = live_slots(step, service);
    if live.len() as u64 > concurrent {
        return Err(format!(
            "task {} was created while {live:?} run, and the limit is {concurrent}",
            task.id
        ));
    }
    Ok(())
}

/// The slots that have a running or desired task.
fn live_slots(step: &Step<'_>, service: &Service) -> Vec<SlotKey> {
    let is_live = |task: &Arc<Task>| {
        let state = task.status.state;
        let healthy = || {
            task.placed_on().is_some_and(|node| step.is_healthy(node))
                && !super::claims::is_paused(step, task)
        };
        (task.is_wanted() && !state.is_terminal())
            || (!state.is_terminal() && healthy() && !step.is_fresh(task.meta.changed))
    };
    let slots = step.view.slots_of_service(&service.id);
    let live = slots.filter(|(_, tasks)| tasks.iter().any(is_live));
    live.map(|(slot, _)| slot).collect()
}

/// Checks that a completed task is kept until the job runs again.
fn is_not_lost(step: &Step<'_>, task: &Task) -> CheckResult {
    let Some((_, iteration)) = run_of(step, task) else {
        return Ok(());
    };
    if task.job_iteration == Some(iteration) && task.status.state == TaskState::Complete {
        return Err(format!("task {} was deleted after it completed", task.id));
    }
    Ok(())
}

/// Checks that a healthy task of a job is only stopped for a reason.
pub(super) fn stops(step: &Step<'_>, service: &Service, task: &Task) -> CheckResult {
    let iteration = service.job.map(|job| job.iteration);
    let others = step.view.tasks_in_slot(&service.id, &task.slot_key());
    let is_done = others
        .iter()
        .any(|t| t.status.state == TaskState::Complete && t.job_iteration == iteration);
    let has_ended = service.spec.schedule.is_some() && !service.schedule_status.is_running();
    let stopped = service.spec.stopped.is_some() || has_ended;
    if task.job_iteration != iteration || stopped || task.replace.is_some() || is_done {
        return Ok(());
    }
    // One of two tasks in a slot must stop.
    let another = others.iter().any(|t| t.id != task.id && t.is_wanted());
    if another && task.desired == DesiredState::Shutdown {
        return Ok(());
    }
    Err(format!(
        "task {} of a job was stopped although it was healthy",
        task.id
    ))
}
