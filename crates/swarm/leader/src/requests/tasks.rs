//! Requests to replace tasks. The updater replaces them under their service's update configuration.

use super::{Planned, Rejected, RequestContext, invalid, not_found, precondition};
use model::control::Written;
use model::task::ReplaceReason;
use model::{Change, Mode, ServiceId, TaskId};
use std::collections::BTreeSet;

/// The maximum number of moves per request. It is far below what fits in a log entry, and above any practical need.
pub(crate) const MAX_MOVES: usize = 10_000;

pub(super) fn restart(context: &RequestContext<'_>, tasks: Vec<TaskId>) -> Planned {
    if tasks.is_empty() {
        return invalid("no task to restart: name at least one");
    }
    let mut changes = Vec::new();
    for id in tasks.into_iter().collect::<BTreeSet<_>>() {
        let Some(task) = context.view.task(&id) else {
            return not_found("task", id.as_str());
        };
        if context.view.service(&task.service).is_none() {
            return precondition(format!("task {id} belongs to a service that was removed"));
        }
        super::services::ensure_not_frozen(context.view, &task.service)?;
        if !task.is_wanted() || task.status.state.is_terminal() {
            let (state, desired) = (task.status.state, task.desired.name());
            return precondition(format!(
                "task {id} cannot be restarted: it is {state} and its desired state is {desired}; only a task that is meant to run can be restarted"
            ));
        }
        changes.push(Change::SetReplace {
            id,
            reason: Some(ReplaceReason::Restart),
        });
    }
    Ok((changes, Written::Done))
}

pub(super) fn rebalance(context: &RequestContext<'_>, services: Vec<ServiceId>) -> Planned {
    let services = replicated(context, services)?;
    let moves = scheduler::rebalance(context.view, &services, MAX_MOVES, context.now);
    let named = BTreeSet::from_iter(&services);
    let further = scheduler::balance(
        context.view,
        &|it| named.contains(&it.id),
        &moves,
        false,
        context.now,
    );
    let tasks = moves.into_iter().map(|(id, ..)| id).chain(further.tasks);
    let changes = tasks.map(|id| Change::SetReplace {
        id,
        reason: Some(ReplaceReason::Rebalance),
    });
    Ok((changes.collect(), Written::Done))
}

/// The named services, or all replicated services if none is named.
fn replicated(
    context: &RequestContext<'_>,
    named: Vec<ServiceId>,
) -> Result<Vec<ServiceId>, Rejected> {
    if named.is_empty() {
        let all = context.view.services();
        let replicated = all.filter(|s| matches!(s.spec.mode, Mode::Replicated { .. }));
        let replicated = replicated.filter(|s| !context.view.is_frozen(&s.id));
        return Ok(replicated.map(|s| s.id.clone()).collect());
    }
    for id in &named {
        let Some(service) = context.view.service(id) else {
            return not_found("service", id.as_str());
        };
        super::services::ensure_not_frozen(context.view, id)?;
        if !matches!(service.spec.mode, Mode::Replicated { .. }) {
            return precondition(format!(
                "service {} is {}: only tasks of replicated services can be moved",
                service.spec.name,
                service.spec.mode.name()
            ));
        }
    }
    Ok(named)
}
