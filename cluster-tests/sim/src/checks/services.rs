//! Service revisions: earlier specs can be restored, and rollbacks only happen when they are allowed.

use super::updates::config_of;
use super::{CheckResult, Step};
use model::service::{FailureAction, MAX_REVISIONS, RevisionCause, Service, UpdateState};
use model::{Change, ServiceId};
use store::{Changed, Event};

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        let Event::Service(Changed {
            id,
            old,
            new: Some(new),
            ..
        }) = event
        else {
            continue;
        };
        history(new)?;
        let Some(old) = old else { continue };
        if old.spec_version != new.spec_version {
            check_spec_change(step, id, old, new)?;
        } else {
            status(old, new)?;
        }
    }
    Ok(())
}

/// Checks that the history is bounded, ascends, and ends with the current spec.
fn history(service: &Service) -> CheckResult {
    let id = &service.id;
    let history = &service.history;
    if history.len() > MAX_REVISIONS {
        return Err(format!("service {id} keeps {} revisions", history.len()));
    }
    if history.last().is_none_or(|last| last.spec != service.spec) {
        return Err(format!(
            "service {id}: its last revision is not its current spec"
        ));
    }
    let ascends = history
        .windows(2)
        .all(|pair| pair[0].number < pair[1].number);
    match ascends {
        true => Ok(()),
        false => Err(format!("service {id}: its revisions do not ascend")),
    }
}

/// Checks that a spec change keeps the previous spec, and that a rollback restores the requested one.
fn check_spec_change(step: &Step<'_>, id: &ServiceId, old: &Service, new: &Service) -> CheckResult {
    let same = |spec: &Option<_>| spec.as_ref() == Some(&old.spec);
    // A spec that only canaries ran is skipped.
    let stable = old.canary.as_ref().map(|canary| &canary.stable.task);
    let skips = stable.is_some() && stable == new.previous_spec.as_ref().map(|spec| &spec.task);
    if !same(&new.previous_spec) && !skips {
        return Err(format!("service {id}: the spec before was not kept"));
    }
    let cause = step.changes.iter().find_map(|change| match change {
        Change::UpdateService {
            id: other, cause, ..
        } if other == id => Some(*cause),
        _ => None,
    });
    let state = new.update_status.as_ref().map(|s| s.state);
    let is_back = state == Some(UpdateState::RollbackStarted);
    match cause {
        Some(RevisionCause::Rollback(0)) => {
            // A service that runs does not get the stop of its previous spec.
            let right = old.previous_spec.as_ref().is_some_and(|previous| {
                let mut expected = model::ServiceSpec::clone(previous);
                if old.spec.stopped.is_none() && !expected.runs_once() {
                    expected.set_stopped(false);
                }
                expected == *new.spec
            });
            ensure(
                right && is_back,
                id,
                "a rollback did not restore the previous spec",
            )
        }
        Some(RevisionCause::Rollback(number)) => {
            let wanted = old.history.iter().find(|r| r.number == number);
            let right = wanted.is_some_and(|r| {
                r.spec.task == new.spec.task
                    && r.spec.update == new.spec.update
                    && old.spec.mode == new.spec.mode
            });
            ensure(right && is_back, id, "a rollback went to another revision")
        }
        Some(RevisionCause::FailedUpdate) => {
            let was = old.update_status.as_ref().map(|s| s.state);
            let action = old.spec.update_config().failure_action;
            ensure(
                is_monitored(was) && action == FailureAction::Rollback,
                id,
                "it was rolled back without a request",
            )?;
            ensure(
                is_back && old.spec.task != new.spec.task,
                id,
                "a failed update went back to itself",
            )
        }
        Some(RevisionCause::Update) => ensure(
            new.update_status.is_none(),
            id,
            "an update began with the progress of another one",
        ),
        Some(RevisionCause::Create) | None => ensure(false, id, "it changed without an update"),
    }
}

/// Checks that an update only fails when its configuration allows it, and finishes only once.
fn status(old: &Service, new: &Service) -> CheckResult {
    let state = |s: &Service| s.update_status.as_ref().map(|u| u.state);
    let (was, is) = (state(old), state(new));
    if was == is {
        return Ok(());
    }
    let action = config_of(old).failure_action;
    let pauses = matches!(is, Some(UpdateState::Paused | UpdateState::RollbackPaused));
    let text = new.update_status.as_ref().map_or("", |s| &s.message);
    let late = text.starts_with("no progress");
    // A canary that is not restarted ends the update, whatever the action.
    let may_be_final = old.spec.task.restart.is_some() && old.spec.update_canary > 0;
    let has_no_node = new.canary.is_some() && text.contains("no node suits the canaries");
    ensure(
        !pauses || late || may_be_final || has_no_node || action != FailureAction::Continue,
        &new.id,
        "an update with the failure action continue was paused",
    )?;
    // A rollback uses the deadline of the spec that it rolls back from.
    let mut specs = [Some(&old.spec), old.previous_spec.as_ref()].into_iter();
    ensure(
        !late || specs.any(|spec| spec.is_some_and(|s| s.progress_deadline.is_some())),
        &new.id,
        "an update without a deadline was late",
    )?;
    let fits = match is {
        Some(UpdateState::Updating) => {
            !matches!(was, Some(UpdateState::Paused | UpdateState::RollbackPaused))
        }
        Some(UpdateState::Completed) => was == Some(UpdateState::Updating) && new.canary.is_none(),
        // The first pass after an update may find its canaries healthy or failed already.
        Some(UpdateState::Paused | UpdateState::AwaitingPromotion) => {
            is_monitored(was) || (was.is_none() && new.canary.is_some())
        }
        Some(UpdateState::RollbackPaused | UpdateState::RollbackCompleted) => {
            was == Some(UpdateState::RollbackStarted)
        }
        Some(UpdateState::RollbackStarted) | None => false,
    };
    let id = &new.id;
    match fits {
        true => Ok(()),
        false => Err(format!("the update of {id} went from {was:?} to {is:?}")),
    }
}

fn is_monitored(state: Option<UpdateState>) -> bool {
    matches!(
        state,
        Some(UpdateState::Updating | UpdateState::AwaitingPromotion)
    )
}

fn ensure(holds: bool, id: &ServiceId, what: &str) -> CheckResult {
    match holds {
        true => Ok(()),
        false => Err(format!("service {id}: {what}")),
    }
}
