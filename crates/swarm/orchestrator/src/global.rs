//! Global services: one task on each node that suits them. The node is the slot.

use crate::plan::ServicePlan;
use crate::slot::{self, Refill};
use crate::{Context, silence, updater};
use model::node::Away;
use model::{Availability, DesiredState, Node, NodeState, SlotKey};

/// Whether a node should run a task of a global service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeEligibility {
    /// It should have a task.
    Takes,
    /// It keeps its current task unchanged: it is paused, its disk is nearly full, or it is down and the service waits for it.
    Keeps,
    /// It should have no task: it is drained, down or unsuitable.
    Leaves,
    /// The node no longer exists.
    Gone,
}

/// A disconnected or unknown node keeps its task. Only DOWN is a reason to give the task up.
fn eligibility(plan: &ServicePlan<'_>, node: &Node) -> NodeEligibility {
    let is_down = node.status.state == NodeState::Down;
    if is_down && silence::wait(plan.service, node, plan.now).is_some() {
        return NodeEligibility::Keeps;
    }
    let address = plan.view.address_of_job(plan.service);
    let out = is_down
        || node.status.away == Away::Host
        || address.is_some_and(|it| it.holder.as_ref() != Some(&node.id))
        || !plan.needs_on(node).suit(node);
    match node.spec.availability {
        _ if out => NodeEligibility::Leaves,
        // A task that waits for space would hold up updates and scheduled runs on all other nodes.
        Availability::Active if !node.disk_nearly_full() => NodeEligibility::Takes,
        Availability::Active | Availability::Pause => NodeEligibility::Keeps,
        Availability::Drain => NodeEligibility::Leaves,
    }
}

/// The eligibility of a slot's node.
pub(crate) fn eligibility_of(plan: &ServicePlan<'_>, slot: &SlotKey) -> NodeEligibility {
    let SlotKey::Node(id) = slot else {
        return NodeEligibility::Gone;
    };
    match plan.view.node(id) {
        Some(node) => eligibility(plan, node),
        None => NodeEligibility::Gone,
    }
}

/// The slots of the nodes that should have a task.
pub(crate) fn wanted_slots(plan: &ServicePlan<'_>) -> Vec<SlotKey> {
    let takes = |node: &&std::sync::Arc<Node>| eligibility(plan, node) == NodeEligibility::Takes;
    let nodes = plan.view.nodes().filter(takes);
    nodes.map(|node| SlotKey::Node(node.id.clone())).collect()
}

/// Reconciles a global service's tasks with its spec, in the same steps as for a replicated service.
pub(crate) fn reconcile(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    updater::choose_canaries(plan);
    if updater::watch(ctx, plan) == updater::MonitorOutcome::RollsBack {
        return;
    }
    let stopped = plan.service.spec.stopped.is_some();
    for key in plan.keys() {
        match eligibility_of(plan, &key) {
            _ if stopped => plan.remove_all(&key),
            NodeEligibility::Gone => plan.remove_all(&key),
            NodeEligibility::Leaves => leave(plan, &key),
            NodeEligibility::Keeps => slot::renew(ctx, plan, &key, Refill::No),
            NodeEligibility::Takes => slot::renew(ctx, plan, &key, Refill::Yes),
        }
    }
    if !stopped {
        for key in wanted_slots(plan) {
            if !slot::is_occupied(plan, &key) {
                let start = slot::refill(ctx, plan, &key);
                plan.create(ctx, &key, start);
            }
        }
    }
    slot::finish(ctx, plan, updater::advance);
}

/// Stops the tasks of a slot whose node should have none, and keeps them as history.
pub(crate) fn leave(plan: &mut ServicePlan<'_>, slot: &SlotKey) {
    plan.dismiss(slot, DesiredState::Shutdown, None);
}
