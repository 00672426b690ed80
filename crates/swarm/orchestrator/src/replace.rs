//! The one rule for replacing a task that has not failed: by an update, a rollback, a restart, a rebalance, a drain, a
//! reboot or a change of its node's labels.
//!
//! A slot gets its turn from its service's [`budget`]. Its task then stays until the successor is prepared, or until
//! that runs, as the [`order`] says. In an update, the first successors are on [`trial`].

mod budget;
pub(crate) mod order;
mod settle;
pub(crate) mod trial;

pub(crate) use budget::{Budget, Step, awaits_successor};
pub(crate) use settle::settle;

use crate::plan::{Member, PlacementState, ServicePlan, Start};
use crate::{Context, drain, slot, updater};
use model::service::UpdateOrder;
use model::task::ReplaceReason;
use model::{DesiredState, SlotKey, TaskState};
use std::collections::{BTreeMap, BTreeSet};

/// The slots with a task that must leave its node.
pub(crate) fn leaving_slots(plan: &ServicePlan<'_>) -> Vec<SlotKey> {
    let slots = plan.slots.iter();
    let leaving = slots.filter(|(_, members)| members.iter().any(Member::is_leaving));
    leaving.map(|(slot, _)| slot.clone()).collect()
}

/// While an update is paused, a task that is moved or restarted keeps its own spec, because the service's has failed.
pub(crate) fn keep_working_specs(plan: &mut ServicePlan<'_>) {
    if !updater::is_paused(plan) || plan.service.spec.mode.is_global() {
        return;
    }
    for slot in plan.keys() {
        let members = &plan.slots[&slot];
        let mut running = members.iter().filter(|m| m.is_in_service());
        let old = (running.clone()).find(|m| m.dirty && (m.is_leaving() || m.is_marked()));
        let old = old.and_then(|m| m.task.as_deref());
        // A start-first successor of the failed spec may run nevertheless, and then takes over.
        let old = old.filter(|task| !running.any(|m| m.current) && plan.view.may_copy(task));
        if let Some(version) = old.map(|task| task.spec_version) {
            plan.keep_spec(&slot, version);
        }
    }
}

/// Replaces tasks in the `due` slots as far as the budget allows. Only the slots that `counts` accepts use that.
pub(crate) fn advance(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    due: Vec<SlotKey>,
    counts: fn(&ServicePlan<'_>, &SlotKey) -> bool,
) {
    // Slots that are already out of service go first: replacing them stops nothing, and the other steps then count them.
    let mut by_step: BTreeMap<(bool, Step), BTreeSet<SlotKey>> = BTreeMap::new();
    for slot in due {
        let members = &plan.slots[&slot];
        let turn = (has_running(members), Step::of(plan, members));
        by_step.entry(turn).or_default().insert(slot);
    }
    for ((_, step), slots) in by_step {
        let mut budget = Budget::of(plan, step, counts);
        for slot in slots {
            if budget.has_room_for(&slot) {
                take_turn(ctx, plan, &budget, &slot);
                budget.count(plan, &slot);
            }
        }
        if let Some(at) = budget.wake_at() {
            plan.wake_at(at);
        }
    }
}

/// Takes the next step in one slot, if it has one.
fn take_turn(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>, budget: &Budget, slot: &SlotKey) {
    let members = &plan.slots[slot];
    let order = order::of(plan, slot);
    let running = members.iter().position(Member::is_in_service);
    let takes_out = order.order == UpdateOrder::StopFirst && running.is_some();
    if takes_out && !budget.may_take_out(slot) {
        return;
    }
    let evicts = budget.step() == Step::Eviction;
    // It cannot keep its own spec, and must not move to one that has failed.
    let is_outdated = |m: &Member| m.is_moving() && m.is_running() && m.dirty;
    if !evicts && updater::is_paused(plan) && members.iter().any(is_outdated) {
        return;
    }
    let Some(new) = members.iter().position(|m| m.is_wanted() && !m.is_stale()) else {
        let kept = predecessor_to_keep(plan, members).filter(|_| takes_out && !evicts);
        if drain::take_turn(plan, slot) {
            match kept {
                Some(old) => prepare_successor(ctx, plan, slot, old),
                None => replace_slot(ctx, plan, order.order, slot),
            }
        }
        return;
    };
    match (order.order, running) {
        // The new task was prepared, or was created under the other order.
        (UpdateOrder::StopFirst, _) if evicts || may_take_over(plan, members, &members[new]) => {
            plan.dismiss(slot, DesiredState::Shutdown, Some(new));
        }
        (UpdateOrder::StartFirst, Some(old))
            if order.is_chosen && lacks_room(plan, &members[old], &members[new]) =>
        {
            // It has never had a node, so it would say nothing in the history.
            plan.set_desired(slot, new, DesiredState::Remove);
            prepare_successor(ctx, plan, slot, old);
        }
        _ => {}
    }
}

/// Whether `new` finds no node beside `old`, but might in its place. A task that is stopping is about to make room.
fn lacks_room(plan: &ServicePlan<'_>, old: &Member, new: &Member) -> bool {
    let is_stopping = |m: &Member| {
        let is_delayed = m.task.as_ref().is_some_and(|it| it.is_stop_delayed());
        !m.is_wanted() && m.may_run() && m.placement == PlacementState::Held && !is_delayed
    };
    new.is_refused()
        && (old.dirty || !old.is_leaving())
        && !plan.slots.values().flatten().any(is_stopping)
}

pub(crate) fn has_running(members: &[Member]) -> bool {
    members.iter().any(Member::is_in_service)
}

/// The task that keeps running until `new` is prepared.
fn running_predecessor<'m>(members: &'m [Member], new: &Member) -> Option<&'m Member> {
    let id = new.predecessor.as_ref()?;
    let mut members = members.iter();
    members.find(|m| m.id == *id && m.is_in_service())
}

/// Whether the task's node takes no successor for lack of space, so that there may be no node for one.
fn is_on_full_disk(plan: &ServicePlan<'_>, member: &Member) -> bool {
    plan.node(member).is_some_and(|it| it.disk_nearly_full())
}

/// The task that should keep running until its successor has a node and the image.
fn predecessor_to_keep(plan: &ServicePlan<'_>, members: &[Member]) -> Option<usize> {
    let keeps = |m: &Member| {
        let mut task = m.task.iter();
        m.is_in_service() && !task.any(|it| plan.view.exchanges_volumes(it))
    };
    members.iter().position(keeps)
}

/// Whether the old task may be stopped for `new`: `new` could start immediately, or needs the old task's address.
fn may_take_over(plan: &ServicePlan<'_>, members: &[Member], new: &Member) -> bool {
    let is_prepared = new.state() == TaskState::Ready && new.placement == PlacementState::Held;
    let has_no_address = new.state() == TaskState::New && new.is_refused();
    let is_due = new.start_after.is_none_or(|at| at <= plan.now);
    // Its own image may have filled the disk, where a rollback would then find no room.
    let is_prepared = is_prepared && !is_on_full_disk(plan, new);
    running_predecessor(members, new).is_none_or(|old| {
        is_due && (is_prepared || (has_no_address && !is_on_full_disk(plan, old)))
    })
}

/// Gives a slot a new task. Under start-first, the running task stays until its successor runs. Other tasks, left by an
/// earlier update whose replacement never ran, are stopped so that they do not pile up.
fn replace_slot(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    order: UpdateOrder,
    slot: &SlotKey,
) {
    // A task on a silent node cannot be stopped once its successor runs.
    let mut wanted = plan.slots[slot].iter().filter(|m| m.is_wanted());
    let is_silent = wanted.any(|m| m.placement == PlacementState::Silent);
    let start_first = order == UpdateOrder::StartFirst && !is_silent;
    let start = Start {
        beside_the_old: start_first,
        ..start(ctx, plan, slot)
    };
    let kept = start_first.then(|| to_be_kept(&plan.slots[slot])).flatten();
    plan.dismiss(slot, DesiredState::Shutdown, kept);
    plan.create(ctx, slot, start);
}

/// Gives a slot a new task that is placed and pulls its image while the `old` one keeps running.
fn prepare_successor(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    slot: &SlotKey,
    old: usize,
) {
    let start = Start {
        predecessor: Some(plan.slots[slot][old].id.clone()),
        ..start(ctx, plan, slot)
    };
    plan.dismiss(slot, DesiredState::Shutdown, Some(old));
    plan.create(ctx, slot, start);
}

/// The running wanted task, or else the oldest wanted one.
fn to_be_kept(members: &[Member]) -> Option<usize> {
    let running = members.iter().position(Member::is_in_service);
    running.or_else(|| members.iter().position(Member::is_wanted))
}

/// How a replacement starts. If the slot's last task of this spec failed, it waits for the restart delay, regardless of
/// the attempt limit, because the task to replace still runs or has to. A task that did not end passes on its restart
/// history, unless an operator requested the restart.
fn start(ctx: &Context<'_>, plan: &ServicePlan<'_>, slot: &SlotKey) -> Start {
    let last = plan.slots[slot]
        .iter()
        .filter_map(|m| m.task.as_ref())
        .rfind(|t| t.spec_version == plan.version_of(slot));
    let restarts_by_hand = last.is_some_and(|t| {
        let ended = matches!(
            t.status.state,
            TaskState::Complete | TaskState::Failed | TaskState::Rejected
        );
        !ended && t.replace == Some(ReplaceReason::Restart)
    });
    if restarts_by_hand {
        Start::default()
    } else {
        slot::refill(ctx, plan, slot)
    }
}
