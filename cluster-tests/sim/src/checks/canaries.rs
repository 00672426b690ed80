//! A spec that has not been promoted runs in no more slots than it has canaries, and only a client promotes it.

use super::{CheckResult, Step};
use model::canary::CanaryState;
use model::service::{FailureAction, Mode, RevisionCause, Service, ServiceSpec};
use model::{Change, Task, TaskState};
use store::{Changed, Event, Store};

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        match event {
            Event::Task(Changed {
                old: None,
                new: Some(task),
                ..
            }) => {
                let service = step.view.service(&task.service);
                service.map_or(Ok(()), |service| is_contained(step.view, service, task))?;
            }
            Event::Service(Changed {
                id,
                old: Some(old),
                new: Some(new),
                ..
            }) => transition(step, old, new).map_err(|what| format!("service {id}: {what}"))?,
            _ => {}
        }
    }
    Ok(())
}

/// The number of slots with a wanted task of the service's template that `counts`.
fn slots(view: &Store, service: &Service, counts: impl Fn(&Task) -> bool) -> u64 {
    let is_new = |task: &Task| task.is_wanted() && task.spec == service.spec.task && counts(task);
    let slots = view.slots_of_service(&service.id);
    let slots = slots.filter(|(_, tasks)| tasks.iter().any(|task| is_new(task)));
    slots.count() as u64
}

fn is_contained(view: &Store, service: &Service, created: &Task) -> CheckResult {
    let Some(canary) = &service.canary else {
        return Ok(());
    };
    let count = slots(view, service, |task| task.spec_version >= canary.since);
    match created.spec_version >= canary.since && count > service.spec.update_canary {
        true => Err(format!("task {} is one of {count} canaries", created.id)),
        false => Ok(()),
    }
}

pub(super) fn transition(
    step: &Step<'_>,
    old: &Service,
    new: &Service,
) -> Result<(), &'static str> {
    let cause = step.changes.iter().find_map(|change| match change {
        Change::UpdateService { id, cause, .. } if *id == new.id => Some(*cause),
        _ => None,
    });
    if new
        .history
        .last()
        .is_some_and(|it| it.is_unpromoted != new.canary.is_some())
    {
        return Err("its history is wrong about its promotion");
    }
    if old.spec_version != new.spec_version {
        if cause == Some(RevisionCause::FailedUpdate) && is_unpromoted(old, &new.spec) {
            return Err("it was rolled back to a spec that was not promoted");
        }
        let stable = old.serving_spec();
        let needs_canaries = cause == Some(RevisionCause::Update)
            && new.spec.update_canary > 0
            && new.spec.task != stable.task;
        let has = new.canary.as_ref().map(|canary| &canary.stable);
        return match has == needs_canaries.then_some(stable) {
            true => Ok(()),
            false => Err("it has the wrong stable spec"),
        };
    }
    let is_requested = |c: &Change| matches!(c, Change::PromoteService { id, .. } if *id == new.id);
    let may_be_promoted =
        old.canary_state() == Some(CanaryState::Healthy) && step.changes.iter().any(is_requested);
    match old.canary == new.canary || may_be_promoted {
        true => Ok(()),
        false => Err("it was promoted without a request or without healthy canaries"),
    }
}

/// Whether only canaries have had the template of `spec`.
fn is_unpromoted(service: &Service, spec: &ServiceSpec) -> bool {
    let history = service.history.iter();
    let mut same = history.filter(|it| it.spec.task == spec.task).peekable();
    // The stable revision may have left the history.
    let is_previous = service.previous_spec.as_deref() == Some(spec);
    !is_previous && same.peek().is_some() && same.all(|it| it.is_unpromoted)
}

/// Checks that an update that awaits promotion has all its canaries, and that none has failed unnoticed.
pub(super) fn at_rest(view: &Store, service: &Service) -> CheckResult {
    let (Some(CanaryState::Healthy), Some(status)) =
        (service.canary_state(), &service.update_status)
    else {
        return Ok(());
    };
    let running = slots(view, service, |t| t.status.state == TaskState::Running);
    let wanted = service.spec.update_canary.min(service.spec.replicas());
    if matches!(service.spec.mode, Mode::Replicated { .. }) && running < wanted {
        return Err(format!("it awaits promotion with {running} canaries"));
    }
    let config = service.spec.update_config();
    let is_strict =
        config.failure_action != FailureAction::Continue && config.max_failure_ratio <= 0.0;
    match is_strict && status.failures > 0 {
        true => Err("it awaits promotion although a canary has failed".into()),
        false => Ok(()),
    }
}
