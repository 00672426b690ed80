//! Gradual drains: only a limited number of a node's tasks, across all services, move at the same time.
//!
//! A task is moving from the creation of its replacement until the replacement has run. This is derived from the tasks,
//! so a new leader can resume the drain.

use crate::plan::{Member, PlacementState, ServicePlan};
use crate::{Context, updater};
use model::container::Mount;
use model::node::DrainConfig;
use model::reboot::Step;
use model::service::UpdateOrder;
use model::task::ReplaceReason;
use model::{
    Availability, DesiredState, Feature, Node, NodeId, NodeState, ServiceSpec, SlotKey, Task,
    TaskState,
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

/// Whether the node is being drained gradually.
pub(crate) fn drains_gradually(node: &Node) -> bool {
    node.spec.availability == Availability::Drain
        && node.spec.drain.is_some()
        && node.status.state != NodeState::Down
}

/// Moves tasks whose turn it is.
pub(crate) fn advance(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    for slot in plan.keys() {
        let members = &plan.slots[&slot];
        let leaving =
            |m: &&Member| m.is_wanted() && !m.is_over() && m.placement == PlacementState::Leaving;
        let Some(node) = members.iter().find(leaving).and_then(|m| plan.node(m)) else {
            continue;
        };
        let Some(drain) = node.spec.drain else {
            continue;
        };
        let order = order_on(plan, node, drain);
        // Nobody watches a reboot, so a task stops only once its successor has its image and its mounts.
        let prepares = order == UpdateOrder::StopFirst && plan.view.is_being_rebooted(&node.id);
        let kept = members
            .iter()
            .position(|m| prepares && m.is_wanted() && m.is_running());
        if let Some(new) = members.iter().position(|m| m.is_wanted() && !m.is_stale()) {
            // The move has started. The order may have been changed since.
            if order == UpdateOrder::StopFirst
                && (!prepares || updater::may_take_over(plan, members, &members[new]))
            {
                plan.dismiss(&slot, DesiredState::Shutdown, Some(new));
            }
            continue;
        }
        // A replacement that has become useless passes its turn to the next task in its slot.
        let tasks = plan.view.tasks_in_slot(&plan.service.id, &slot);
        let has_turn = is_moving(tasks, &node.id);
        let under_way = plan.moves.under_way(plan.view, &node.id);
        if has_turn || drain.parallelism == 0 || *under_way < drain.parallelism {
            *under_way += u64::from(!has_turn);
            match kept {
                Some(old) => updater::prepare_successor(ctx, plan, &slot, old),
                None => updater::replace_slot(ctx, plan, order, &slot),
            }
        }
    }
}

/// The order in which a slot's tasks are replaced, if a drained node's configuration or a reboot sets it.
pub(crate) fn order_of(plan: &ServicePlan<'_>, members: &[Member]) -> Option<UpdateOrder> {
    let leaving = members
        .iter()
        .find(|m| m.is_wanted() && m.placement == PlacementState::Leaving);
    let Some(leaving) = leaving else {
        return order_after_reboot(plan, members);
    };
    let node = plan.node(leaving)?;
    Some(order_on(plan, node, node.spec.drain?))
}

/// A service's only task moves back after a reboot as it has left: without an outage.
pub(crate) fn order_after_reboot(
    plan: &ServicePlan<'_>,
    members: &[Member],
) -> Option<UpdateOrder> {
    let (view, spec) = (plan.view, &plan.service.spec);
    let is_moved = |m: &Member| {
        m.is_wanted()
            && m.task
                .as_ref()
                .is_some_and(|it| it.replace == Some(ReplaceReason::Rebalance))
    };
    let (run, _) = view
        .reboots()
        .current()
        .filter(|_| spec.replicas() == 1 && view.has(Feature::Weights))?;
    let starts_first = run.step == Step::Rebalancing
        && members.iter().any(is_moved)
        && view.sharing_host(plan.service).is_none()
        && exclusive_mounts(spec).next().is_none();
    starts_first.then_some(UpdateOrder::StartFirst)
}

fn order_on(plan: &ServicePlan<'_>, node: &Node, drain: DrainConfig) -> UpdateOrder {
    match plan.view.is_being_rebooted(&node.id)
        && exclusive_mounts(&plan.service.spec).next().is_some()
    {
        true => UpdateOrder::StopFirst,
        false => drain.order.unwrap_or(UpdateOrder::StopFirst),
    }
}

/// The mounts that must not get a second writer from a reboot's drain, whose order no operator has chosen.
pub fn exclusive_mounts(spec: &ServiceSpec) -> impl Iterator<Item = &Mount> {
    let stops_first = spec.update_config().order != Some(UpdateOrder::StartFirst);
    let has_files = |mount: &Mount| !mount.source.is_empty() && !mount.source.ends_with(".sock");
    let mounts = spec.task.container.mounts.iter();
    mounts.filter(move |mount| stops_first && !mount.read_only && has_files(mount))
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

/// Whether the last task on `node` has successors, of which one is wanted and none has run. A job's next run replaces
/// nothing: it starts from scratch, wherever the last run was.
fn is_moving(tasks: &[Arc<Task>], node: &NodeId) -> bool {
    let there = |task: &Arc<Task>| task.node.as_ref() == Some(node) && is_leaving_or_stopped(task);
    let Some(last) = tasks.iter().rposition(there) else {
        return false;
    };
    let (run, after) = (tasks[last].job_iteration, &tasks[last + 1..]);
    after.iter().any(|t| t.is_wanted())
        && after
            .iter()
            .all(|t| t.running_at.is_none() && t.job_iteration == run)
}
