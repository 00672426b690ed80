//! Drains: which tasks wait for a turn to leave, and the limit on how many of a node's tasks, across all services, move at
//! the same time.
//!
//! A task is moving from the creation of its replacement until the replacement has run, or has found no node. This is
//! derived from the tasks, so a new leader can resume the drain.

use crate::plan::ServicePlan;
use model::node::DrainConfig;
use model::reboot::Step;
use model::service::UpdateOrder;
use model::{
    Availability, DesiredState, Mode, Node, NodeId, NodeState, Service, SlotKey, Task, TaskState,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The number of moving tasks for each gradually drained node: those that were moving before this decision, plus those
/// that it has started to move.
#[derive(Default)]
pub(crate) struct Moves(BTreeMap<NodeId, u64>);

impl Moves {
    fn under_way(&mut self, view: &Store, node: &NodeId) -> &mut u64 {
        self.0
            .entry(node.clone())
            .or_insert_with(|| count_moving(view, node))
    }
}

/// The options of the node's drain, if it is drained and has some.
pub(crate) fn config(node: &Node) -> Option<DrainConfig> {
    let is_drained = node.spec.availability == Availability::Drain;
    node.spec.drain.filter(|_| is_drained)
}

/// Whether the node is being drained with options, which may limit its moves.
pub(crate) fn drains_gradually(node: &Node) -> bool {
    config(node).is_some() && node.status.state != NodeState::Down
}

/// Whether the node's tasks stop even if their successors find no node.
pub(crate) fn evicts(node: &Node) -> bool {
    config(node).is_some_and(|it| it.order == Some(UpdateOrder::StopFirst))
}

/// Whether somebody may notice the task's stop, and another node could take it over.
pub(crate) fn is_worth_keeping(service: &Service, task: &Task) -> bool {
    task.status.state == TaskState::Running && matches!(service.spec.mode, Mode::Replicated { .. })
}

/// Whether a reboot has passed its checks and moves. An operator may have drained the node before.
fn is_drained_for_reboot(view: &Store, node: &Node) -> bool {
    let current = view.reboots().current();
    current.is_some_and(|(run, host)| host.node == node.id && run.step >= Step::Draining)
}

/// Whether a task on a drained node waits for its turn, rather than stop at once.
pub(crate) fn leaves_in_turn(view: &Store, service: &Service, node: &Node, task: &Task) -> bool {
    match view.claims_held_by(task).is_empty() {
        true => node.spec.drain.is_some() || is_worth_keeping(service, task),
        // It runs until its volume moves. A reboot has moved the volumes that it can, and has accepted the pause of the others.
        false => {
            is_worth_keeping(service, task) && !evicts(node) && !is_drained_for_reboot(view, node)
        }
    }
}

/// Whether the slot may get a successor, as far as the limit of a drained node is concerned. If so, it counts as moving.
pub(crate) fn take_turn(plan: &mut ServicePlan<'_>, slot: &SlotKey) -> bool {
    let view = plan.view;
    let leaving = plan.slots[slot].iter().find(|m| m.is_leaving());
    let leaving = leaving.filter(|m| m.task.iter().all(|it| view.claims_held_by(it).is_empty()));
    let node = leaving.and_then(|m| plan.node(m));
    let Some((node, limit)) = node.and_then(|it| Some((it, config(it)?.parallelism))) else {
        return true;
    };
    // A replacement that has become useless passes its turn to the next task in its slot.
    if limit == 0 || is_moving(view.tasks_in_slot(&plan.service.id, slot), &node.id) {
        return true;
    }
    let under_way = plan.moves.under_way(view, &node.id);
    let has_turn = *under_way < limit;
    *under_way += u64::from(has_turn);
    has_turn
}

/// Counts the tasks that are moving off `node`. Global tasks and tasks with a claim do not move.
fn count_moving(view: &Store, node: &NodeId) -> u64 {
    let slots: BTreeSet<(_, SlotKey)> = view
        .tasks_on_node(node)
        .filter(|task| {
            is_leaving_or_stopped(task) && task.slot > 0 && view.claims_held_by(task).is_empty()
        })
        .map(|task| (&task.service, task.slot_key()))
        .collect();
    let moving = slots
        .into_iter()
        .filter(|(service, slot)| is_moving(view.tasks_in_slot(service, slot), node));
    moving.count() as u64
}

/// Whether the task still runs on its node or was stopped there. A task that exited by itself did not make room for a
/// replacement, and a task that is being removed has none.
fn is_leaving_or_stopped(task: &Task) -> bool {
    let stopped = !task.status.state.is_terminal() || task.status.state == TaskState::Shutdown;
    stopped && task.desired != DesiredState::Remove
}

/// Whether the last task on `node` has successors, of which one is wanted and not refused, and none has run. A job's next run
/// replaces nothing: it starts from scratch, wherever the last run was.
fn is_moving(tasks: &[Arc<Task>], node: &NodeId) -> bool {
    let there = |task: &Arc<Task>| task.node.as_ref() == Some(node) && is_leaving_or_stopped(task);
    let Some(last) = tasks.iter().rposition(there) else {
        return false;
    };
    let (run, after) = (tasks[last].job_iteration, &tasks[last + 1..]);
    after.iter().any(|t| t.is_wanted() && !t.is_refused())
        && after
            .iter()
            .all(|t| t.running_at.is_none() && t.job_iteration == run)
}
