//! Tasks that must leave their node, and keep running there because no successor can take over.

use crate::{GRACE, Kind, since, volumes};
use model::problem::Problem;
use model::reason::released::without_task_prefix;
use model::task::ReplaceReason;
use model::{Availability, Service, Task, TaskState, Timestamp};
use std::sync::Arc;
use store::Store;

/// The first such task of the service. An update that waits has a problem of its own.
pub(crate) fn of_service(view: &Store, service: &Service, now: Timestamp) -> Option<Problem> {
    let is_updating = (service.update_status.as_ref()).is_some_and(|it| it.state.is_under_way());
    let mut slots = view.slots_of_service(&service.id);
    slots.find_map(|(_, tasks)| of_slot(view, tasks, is_updating, now))
}

fn of_slot(
    view: &Store,
    tasks: &[Arc<Task>],
    is_updating: bool,
    now: Timestamp,
) -> Option<Problem> {
    let runs = |task: &Arc<Task>| task.is_wanted() && task.status.state == TaskState::Running;
    let index = tasks.iter().position(runs)?;
    let (old, later) = (&tasks[index], &tasks[index + 1..]);
    let new = later.iter().find(|task| task.is_wanted() && !runs(task))?;
    let node = view.node(old.placed_on()?)?;
    let is_drained = node.spec.availability == Availability::Drain;
    let claims = view.claims_held_by(old);
    let is_moving = claims.iter().any(|claim| claim.moving().is_some());
    // The leader takes a moment to begin the move of a volume that has standbys.
    let may_move = claims.iter().any(|claim| claim.standbys.is_some())
        && now.since(new.meta.created_at) <= GRACE;
    if is_moving
        || may_move
        || (!is_drained && (is_updating || old.replace == Some(ReplaceReason::Rebalance)))
    {
        return None;
    }
    let has_failed =
        |task: &&Arc<Task>| matches!(task.status.state, TaskState::Failed | TaskState::Rejected);
    let failed = later.iter().rfind(has_failed).filter(|_| is_drained);
    let why = match new.is_refused() || new.is_out_of_reach() {
        true if is_drained || new.spec == old.spec => new.status.error.as_str(),
        _ => without_task_prefix(&failed?.status.error),
    };
    let (name, host) = (&*old.service_name, node.hostname());
    let text =
        format!("a task of service {name} cannot leave {host}, and keeps running there ({why})");
    let evict = format!("stop it with 'starling node drain --order stop-first {host}'");
    let remedy = match volumes::on_inactive_node(view, new) {
        Some(remedy) => format!("{remedy}, or {evict}"),
        None => format!("let it start on another node, or {evict}"),
    };
    Some(since(
        new.meta.created_at,
        Kind::TaskCannotMove.warning(name, text, remedy),
    ))
}
