//! The rules for the tasks of one slot, shared by all service modes.

use crate::plan::{Member, PlacementState, ServicePlan, Start, closing_status};
use crate::restart::{self, RestartDecision, Retry};
use crate::{Context, claims, jobs, reaper, replace, stop_delay, updater};
use model::{DesiredState, NodeState, SlotKey, TaskState};

/// Ends the tasks on which no agent will ever report: unwanted tasks that never got a node, and tasks of nodes that are
/// long gone. Tasks that are being removed need no final state.
pub(crate) fn close_unreported_tasks(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    let mut closed = Vec::new();
    let mut due_at = None;
    for member in plan.slots.values().flatten() {
        let Some(task) = &member.task else { continue };
        let is_awaited = member.placement == PlacementState::Silent;
        if member.is_over() || is_awaited || member.desired != DesiredState::Shutdown {
            continue;
        }
        let (state, message, error) = if member.placement == PlacementState::None {
            let message = "stopped before it was placed";
            (TaskState::Shutdown, message, task.status.error.as_str())
        } else {
            match plan.node(member) {
                None => {
                    let why = "node was removed";
                    (TaskState::Orphaned, why, why)
                }
                Some(node) if node.status.state == NodeState::Down => {
                    let due = node.status.since + ctx.limits.orphan_after;
                    if due > ctx.now {
                        due_at = Some(due_at.map_or(due, |at| due.min(at)));
                        continue;
                    }
                    let why = "node is down for too long";
                    (TaskState::Orphaned, why, why)
                }
                Some(_) => continue,
            }
        };
        closed.push(closing_status(task, state, ctx.now, message, error));
    }
    plan.decision.changes.extend(closed);
    if let Some(at) = due_at {
        plan.wake_at(at);
    }
}

/// Whether a slot may get another task.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refill {
    Yes,
    /// Its node accepts no tasks, or the service is stopped.
    No,
}

/// Replaces ended tasks according to their restart policy. Tasks that must leave their nodes at once are replaced
/// immediately, because the restart delay only applies to tasks that fail by themselves.
pub(crate) fn renew(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    slot: &SlotKey,
    refill: Refill,
) {
    let mut index = 0;
    while let Some(member) = plan.slots.get(slot).and_then(|members| members.get(index)) {
        let at = index;
        index += 1;
        if !member.is_wanted() {
            continue;
        }
        let over = member.is_over();
        let dirty = member.dirty;
        let displaced = member.is_evicted()
            || (!over
                && matches!(
                    member.placement,
                    PlacementState::Lost | PlacementState::Draining
                ));
        if !(over || displaced) {
            continue;
        }
        if let Some(turn) = member.start_after.filter(|at| *at > ctx.now && !displaced)
            && !claims::skips_back_off(plan.view, &plan.slots[slot])
        {
            // It failed to prepare ahead of its start time. A successor would fail just as fast, so wait for
            // that time.
            plan.wake_at(turn);
            continue;
        }
        let task = member.task.clone();
        plan.set_desired(slot, at, DesiredState::Shutdown);
        let others = plan.slots[slot].iter().any(|m| m.is_wanted());
        if others || refill == Refill::No {
            continue;
        }
        let start = match task.as_deref() {
            Some(task) if over => match restart::decide_restart(task) {
                RestartDecision::Leave => continue,
                // A failure of the old template predicts nothing about the new one.
                RestartDecision::Replace(_) if dirty => Start::default(),
                RestartDecision::Replace(retry) => retry.into(),
            },
            Some(task) => Start {
                restarts: restart::carried(task, ctx.now),
                ..Start::default()
            },
            None => Start::default(),
        };
        plan.create(ctx, slot, start);
    }
}

/// How to start a slot that has no wanted task. Earlier attempts with the same spec and in the same run still count,
/// such as failures before its node was paused.
pub(crate) fn refill(ctx: &Context<'_>, plan: &ServicePlan<'_>, slot: &SlotKey) -> Start {
    let members = plan.slots.get(slot).into_iter().flatten();
    let last = members
        .filter(|m| jobs::is_of_this_run(plan, m))
        .filter_map(|m| m.task.as_ref())
        .rfind(|t| t.spec_version == plan.version_of(slot));
    let Some(task) = last else {
        return Start::default();
    };
    // A task that failed to prepare ahead of its start time passes that time on.
    let waits = task.start_after.is_some_and(|turn| turn > ctx.now);
    match task.status.state {
        TaskState::Complete | TaskState::Failed | TaskState::Rejected if !waits => {
            restart::retry(task).into()
        }
        _ => Start {
            after: task.start_after,
            restarts: restart::carried(task, ctx.now),
            ..Start::default()
        },
    }
}

/// The final steps of the pass over any service. Only `advance` depends on the service's mode.
pub(crate) fn finish(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    advance: impl FnOnce(&mut Context<'_>, &mut ServicePlan<'_>),
) {
    claims::keep(plan);
    replace::keep_working_specs(plan);
    replace::settle(plan);
    advance(ctx, plan);
    restart::retry_early(ctx, plan);
    stop_delay::decide(plan);
    start_replacements(ctx, plan);
    close_unreported_tasks(ctx, plan);
    reaper::trim(plan);
}

impl From<Retry> for Start {
    fn from(retry: Retry) -> Start {
        Start {
            after: Some(retry.start_after),
            restarts: retry.restarts,
            ..Start::default()
        }
    }
}

/// Whether a slot has a wanted task, or its last task ended permanently. The updater replaces a task that ended under
/// an older template just like a running one.
pub(crate) fn is_occupied(plan: &ServicePlan<'_>, slot: &SlotKey) -> bool {
    let Some(members) = plan.slots.get(slot) else {
        return false;
    };
    members.iter().any(Member::is_wanted) || is_done(members)
}

/// Whether the slot's last task ended and its restart policy does not restart it.
pub(crate) fn is_done(members: &[Member]) -> bool {
    let last = members.last().filter(|m| m.is_over());
    last.is_some_and(|last| {
        let task = last.task.as_ref();
        last.desired <= DesiredState::Shutdown && task.is_some_and(|t| restart::is_final(t))
    })
}

/// Starts replacements whose start time has come and whose predecessor has ended. The wait for a predecessor has no
/// timeout: its node limits the time to stop, and a lost node ends the wait too. Under start-first,
/// they do not wait for a stop delay.
pub(crate) fn start_replacements(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    let mut ready = Vec::new();
    let mut turns = Vec::new();
    let may_overlap = updater::is_start_first(plan);
    for (slot, members) in &plan.slots {
        for (index, member) in members.iter().enumerate() {
            if member.desired != DesiredState::Ready || member.is_over() {
                continue;
            }
            if let Some(at) = member.start_after.filter(|at| *at > ctx.now)
                && !claims::skips_back_off(plan.view, members)
            {
                turns.push(at);
                continue;
            }
            // A task may have been placed with the devices and ports of its own predecessor, so it always waits for that.
            let precedes = |other: &Member| {
                member.predecessor.as_ref() == Some(&other.id)
                    || !(other.is_wanted() || (may_overlap && other.is_stop_delayed))
            };
            let predecessor_runs = members
                .iter()
                .any(|other| precedes(other) && other.may_run());
            if !predecessor_runs {
                ready.push((slot.clone(), index));
            }
        }
    }
    if let Some(at) = turns.into_iter().min() {
        plan.wake_at(at);
    }
    crate::stack_order::delay_starts(plan, &mut ready);
    let active_state = plan.active_state();
    for (slot, index) in ready {
        plan.set_desired(&slot, index, active_state);
    }
}
