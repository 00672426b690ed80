//! Replaces the tasks of slots, a limited number at a time.

use super::is_paused;
use crate::plan::{Member, PlacementState, ServicePlan, Start};
use crate::{Context, drain, slot};
use model::service::{UpdateConfig, UpdateOrder};
use model::task::ReplaceReason;
use model::{DesiredState, Feature, SlotKey, Task, TaskState, Timestamp};
use std::sync::Arc;

/// The most slots that are replaced at the same time. Each adds over 100 bytes to a log entry, which is limited to 8 MiB.
const MAX_PARALLELISM: u64 = 20_000;

/// In slots with more than one task, keeps one, preferably an up-to-date one. The others are stopped immediately or,
/// under start-first, once the new one runs.
pub(crate) fn settle(plan: &mut ServicePlan<'_>) {
    withdraw_successors(plan);
    let paused = is_paused(plan);
    let update_order = super::config(plan).order.unwrap_or(UpdateOrder::StopFirst);
    let mut surplus = Vec::new();
    for (slot, members) in &plan.slots {
        let wanted = || members.iter().enumerate().filter(|(_, m)| m.is_wanted());
        if wanted().count() < 2 || (paused && is_of_paused_update(members)) {
            continue;
        }
        let order = drain::order_of(plan, members).unwrap_or(update_order);
        let fresh = || wanted().filter(|(_, m)| !m.is_stale());
        // Overlapping updates can leave two tasks of older specs. One is enough to keep, and it should not be the one
        // that must leave its node, or whose node is silent.
        let running = || wanted().filter(|(_, m)| m.is_running());
        let old_but_running = || {
            running().min_by_key(|(_, m)| {
                let is = |state| m.placement == state;
                (is(PlacementState::Silent), is(PlacementState::Leaving))
            })
        };
        let Some((keep, kept)) = fresh()
            .find(|(_, m)| m.is_running())
            .or_else(|| fresh().next())
            .or_else(old_but_running)
        else {
            continue;
        };
        let others = |(index, _): &(usize, &Member)| *index != keep;
        if order == UpdateOrder::StartFirst && !kept.is_running() {
            surplus.extend(fresh().filter(others).map(|(i, _)| (slot.clone(), i)));
            continue;
        }
        let out = wanted().any(|(_, m)| m.is_running());
        if !kept.is_running() && out {
            continue; // Stopping the running task takes the slot out of service, which must be counted.
        }
        surplus.extend(wanted().filter(others).map(|(i, _)| (slot.clone(), i)));
    }
    for (slot, index) in surplus {
        plan.set_desired(&slot, index, DesiredState::Shutdown);
    }
}

/// Stops successors that wait for a running task that will not be stopped, because the update is paused or the order
/// has changed to start-first.
fn withdraw_successors(plan: &mut ServicePlan<'_>) {
    let paused = is_paused(plan);
    let update_order = super::config(plan).order.unwrap_or(UpdateOrder::StopFirst);
    let mut useless = Vec::new();
    for (slot, members) in &plan.slots {
        let waits = |m: &Member| m.is_wanted() && running_predecessor(members, m).is_some();
        let Some(index) = members.iter().position(waits) else {
            continue;
        };
        let order = drain::order_of(plan, members).unwrap_or(update_order);
        if order == UpdateOrder::StartFirst || (paused && is_of_paused_update(members)) {
            useless.push((slot.clone(), index));
        }
    }
    for (slot, index) in useless {
        plan.set_desired(&slot, index, DesiredState::Shutdown);
    }
}

/// The task that keeps running until `new` is prepared.
fn running_predecessor<'m>(members: &'m [Member], new: &Member) -> Option<&'m Member> {
    let id = new.predecessor.as_ref()?;
    let mut members = members.iter();
    members.find(|m| m.id == *id && m.is_wanted() && m.is_running())
}

/// Whether the task's node takes no successor for lack of space, so that there may be no node for one.
fn is_on_full_disk(plan: &ServicePlan<'_>, member: &Member) -> bool {
    plan.node(member).is_some_and(|it| it.disk_nearly_full())
}

/// The task that should keep running until its successor has a node and the image. Older managers do not support
/// predecessors.
fn predecessor_to_keep(plan: &ServicePlan<'_>, members: &[Member]) -> Option<usize> {
    // Nobody has asked for the restart of a task that follows its stack, and the stack's host may reject its successor.
    let follows = |m: &Member| {
        let reason = m.task.as_ref().and_then(|it| it.replace);
        reason == Some(ReplaceReason::Rebalance) && plan.view.sharing_host(plan.service).is_some()
    };
    let keeps = |m: &Member| {
        m.is_wanted()
            && m.is_running()
            && (m.dirty || is_on_full_disk(plan, m) || follows(m))
            && !m
                .task
                .as_ref()
                .is_some_and(|it| plan.view.exchanges_volumes(it))
    };
    let known = plan.view.has(Feature::Claims);
    members.iter().position(keeps).filter(|_| known)
}

/// Whether the old task may be stopped for `new`: `new` could start immediately, or needs the old task's address.
pub(crate) fn may_take_over(plan: &ServicePlan<'_>, members: &[Member], new: &Member) -> bool {
    let is_prepared = new.state() == TaskState::Ready && new.placement == PlacementState::Held;
    let has_no_address = new
        .task
        .as_ref()
        .is_some_and(|task| task.status.state == TaskState::New && !task.status.error.is_empty());
    let is_due = new.start_after.is_none_or(|at| at <= plan.now);
    // Its own image may have filled the disk, where a rollback would then find no room.
    let is_prepared = is_prepared && !is_on_full_disk(plan, new);
    running_predecessor(members, new).is_none_or(|old| {
        is_due && (is_prepared || (has_no_address && !is_on_full_disk(plan, old)))
    })
}

/// Whether the slot belongs to a paused update, whose old and new tasks stay as they are.
fn is_of_paused_update(members: &[Member]) -> bool {
    let wanted = || members.iter().filter(|m| m.is_wanted());
    let moves = |m: &Member| m.is_marked() || m.placement == PlacementState::Leaving;
    wanted().any(|m| m.dirty) && !wanted().any(moves)
}

/// Replaces tasks in the `due` slots while fewer than `parallelism` slots are busy, among those that `counts`
/// accepts. Returns the number of busy slots.
pub(super) fn replace(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    config: &UpdateConfig,
    due: &[SlotKey],
    counts: fn(&ServicePlan<'_>, &SlotKey) -> bool,
) -> u64 {
    let mut busy = 0;
    // The busy slots that are out of service: no old task runs in them any more.
    let mut out = 0;
    let mut wake = None;
    for (slot, members) in plan.slots.iter().filter(|(slot, _)| counts(plan, slot)) {
        match occupation(plan, slot, config, ctx.now) {
            Occupation::Idle => continue,
            Occupation::Busy => out += u64::from(!has_running(members)),
            Occupation::Pausing(until) => {
                out += 1;
                wake = Some(wake.map_or(until, |w: Timestamp| w.min(until)));
            }
        }
        busy += 1;
    }
    if let Some(at) = wake {
        plan.wake_at(at);
    }
    let parallelism = match config.parallelism {
        0 => MAX_PARALLELISM,
        asked => asked.min(MAX_PARALLELISM),
    };
    for slot in due {
        let members = &plan.slots[slot];
        let runs = has_running(members);
        let occupation = occupation(plan, slot, config, ctx.now);
        let is_counted = !matches!(occupation, Occupation::Idle);
        let is_out = is_counted && (!runs || matches!(occupation, Occupation::Pausing(_)));
        let order = drain::order_after_reboot(plan, members)
            .or(config.order)
            .unwrap_or(UpdateOrder::StopFirst);
        let takes_out = order == UpdateOrder::StopFirst && runs;
        let others_out = out - u64::from(is_out);
        if (takes_out && others_out >= parallelism) || (!is_counted && busy >= parallelism) {
            continue;
        }
        match members.iter().position(|m| m.is_wanted() && !m.is_stale()) {
            None => match predecessor_to_keep(plan, members).filter(|_| takes_out) {
                Some(old) => {
                    prepare_successor(ctx, plan, slot, old);
                    busy += u64::from(!is_counted);
                    continue;
                }
                None => replace_slot(ctx, plan, order, slot),
            },
            // The new task was prepared, or an update with the other order created it.
            Some(new)
                if order == UpdateOrder::StopFirst
                    && may_take_over(plan, members, &members[new]) =>
            {
                plan.dismiss(slot, DesiredState::Shutdown, Some(new));
            }
            Some(_) => continue,
        }
        busy += u64::from(!is_counted);
        out = others_out + u64::from(takes_out || !runs || is_out);
    }
    busy
}

pub(super) fn has_running(members: &[Member]) -> bool {
    members.iter().any(|m| m.is_wanted() && m.is_running())
}

enum Occupation {
    Idle,
    Busy,
    /// Its new task is running, and the update delay lasts until this time.
    Pausing(Timestamp),
}

/// Whether a slot is being replaced: its new task is not running yet, or the update delay has not passed.
fn occupation(
    plan: &ServicePlan<'_>,
    slot: &SlotKey,
    config: &UpdateConfig,
    now: Timestamp,
) -> Occupation {
    let members = &plan.slots[slot];
    let Some(new) = members.iter().rfind(|m| m.is_wanted() && !m.dirty) else {
        return Occupation::Idle;
    };
    // The task may predate this update and still match its spec. The slot is busy until it runs.
    if !new.is_running() {
        return Occupation::Busy;
    }
    let of_this_update = |t: &&Arc<Task>| t.spec_version == plan.version_of(slot);
    let task = new.task.as_ref().filter(of_this_update);
    match task.and_then(|t| t.running_at) {
        Some(at) if at + config.delay > now => Occupation::Pausing(at + config.delay),
        _ => Occupation::Idle,
    }
}

/// Gives a slot a new task. Under start-first, the running task stays until its successor runs. Other tasks, left by an
/// earlier update whose replacement never ran, are stopped so that they do not pile up.
pub(crate) fn replace_slot(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    order: UpdateOrder,
    slot: &SlotKey,
) {
    // A task on a silent node cannot be stopped once its successor runs.
    let wanted = || plan.slots[slot].iter().filter(|m| m.is_wanted());
    let is_silent = wanted().any(|m| m.placement == PlacementState::Silent)
        && !wanted().any(|m| m.is_running() && m.placement != PlacementState::Silent);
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
pub(crate) fn prepare_successor(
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
    let running = members.iter().position(|m| m.is_wanted() && m.is_running());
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
