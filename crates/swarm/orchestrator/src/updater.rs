//! Rolling updates and requested replacements. Progress and failures are stored in the service's update status and in
//! its tasks.
//!
//! [`crate::replace`] replaces the tasks. An update uses the update configuration, and a rollback uses the rollback configuration. Tasks that are marked for
//! replacement go through the same steps with the update configuration, but that is not an update: the status does not
//! show them, and a paused update does not stop them.

mod canary;
mod watch;

pub(crate) use canary::choose as choose_canaries;
pub(crate) use watch::{MonitorOutcome, first_attempt, watch};

use crate::Context;
use crate::global::{self, NodeEligibility};
use crate::plan::{Member, ServicePlan};
use crate::replace::{self, Budget, Step, order, trial};
use crate::{restart, slot};
use model::service::{FailureAction, UpdateConfig, UpdateOrder, UpdateState, UpdateStatus};
use model::{SlotKey, Timestamp};
use std::time::Duration;

/// Docker monitors at least this much longer than it waits between slots.
const MONITOR_BEYOND_DELAY: Duration = Duration::from_secs(1);

/// The configuration under which slots are replaced now.
pub(crate) fn config(plan: &ServicePlan<'_>) -> UpdateConfig {
    match plan.status().map(|s| s.state) {
        Some(UpdateState::RollbackStarted) => plan.service.spec.rollback_config(),
        _ => plan.service.spec.update_config(),
    }
}

/// Whether the service's spec lets each task start beside the one that it replaces.
pub(crate) fn is_start_first(plan: &ServicePlan<'_>) -> bool {
    order::written(plan) == Some(UpdateOrder::StartFirst)
}

pub(crate) fn is_paused(plan: &ServicePlan<'_>) -> bool {
    plan.status().is_some_and(|s| s.state.is_paused())
}

/// Starts an update if slots are out of date, replaces as many as the parallelism allows, and completes the update.
pub(crate) fn advance(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    let config = config(plan);
    let under_way = plan.status().filter(|s| s.state.is_under_way()).cloned();
    let outdated = if is_paused(plan) {
        Vec::new()
    } else {
        outdated_slots(plan)
    };
    let has_canaries = plan.canaries.is_some();
    if under_way.is_none() && !outdated.is_empty() && !has_canaries {
        watch::skip_earlier_failures(plan);
        plan.set_status(initial_status(ctx.now, outdated.len()));
    }
    let nothing_outdated = outdated.is_empty();
    let mut due = outdated;
    due.extend(marked_slots(plan));
    due.extend(replace::leaving_slots(plan));
    if has_canaries {
        let is_new = |slot: &mut SlotKey| {
            let mut wanted = plan.slots[&*slot].iter().filter(|m| m.is_wanted());
            !plan.is_stable(slot) && !wanted.any(|m| m.current && m.is_stale())
        };
        let first: Vec<SlotKey> = due.extract_if(.., is_new).collect();
        // Stable tasks that keep failing must not delay the canaries, which may be their fix.
        let counts = |plan: &ServicePlan<'_>, slot: &SlotKey| {
            let changes = |m: &Member| m.dirty || m.is_marked() || m.is_leaving();
            let members = &plan.slots[slot];
            !plan.is_stable(slot)
                || members.iter().any(changes)
                || replace::awaits_successor(members)
        };
        replace::advance(ctx, plan, first, counts);
    }
    replace::advance(ctx, plan, due, |_, _| true);
    if has_canaries {
        canary::report(plan);
    } else if let Some(status) = under_way.filter(|_| nothing_outdated) {
        let budget = Budget::of(plan, Step::Update, |_, _| true);
        if let Some(at) = budget.wake_at() {
            plan.wake_at(at);
        } else if budget.is_unused() {
            complete(ctx, plan, &config, status);
        }
    }
}

fn initial_status(now: Timestamp, slots: usize) -> UpdateStatus {
    UpdateStatus {
        state: UpdateState::Updating,
        started_at: Some(now),
        completed_at: None,
        message: "update in progress".into(),
        reason: None,
        total_slots: slots as u64,
        failures: 0,
        replaced_at: None,
        progressed_at: Some(now),
    }
}

/// The replaceable slots whose template is outdated: in a wanted task, or in a last task that ended permanently.
fn outdated_slots(plan: &ServicePlan<'_>) -> Vec<SlotKey> {
    let is_outdated = |members: &[Member]| {
        let mut wanted = members.iter().filter(|m| m.is_wanted()).peekable();
        if wanted.peek().is_none() {
            return slot::is_done(members) && members.last().is_some_and(|m| m.dirty);
        }
        wanted.any(|m| m.dirty)
    };
    let slots = plan.slots.iter().filter(|(slot, members)| {
        is_outdated(members) && !keeps_its_task(plan, slot) && !is_given_up(plan, members)
    });
    slots.map(|(slot, _)| slot.clone()).collect()
}

/// The slots with a task that is marked for replacement.
fn marked_slots(plan: &ServicePlan<'_>) -> Vec<SlotKey> {
    let is_marked = |members: &[Member]| {
        let mut wanted = members.iter().filter(|m| m.is_wanted());
        wanted.any(Member::is_marked)
    };
    let slots = plan.slots.iter();
    slots
        .filter(|(slot, members)| is_marked(members) && !keeps_its_task(plan, slot))
        .map(|(slot, _)| slot.clone())
        .collect()
}

/// A paused node keeps its global task unchanged, because it would not accept a new one.
fn keeps_its_task(plan: &ServicePlan<'_>, slot: &SlotKey) -> bool {
    plan.service.spec.mode.is_global()
        && global::eligibility_of(plan, slot) != NodeEligibility::Takes
}

/// Under start-first: whether the new task ended with no attempts left, while the old one still runs.
fn is_given_up(plan: &ServicePlan<'_>, members: &[Member]) -> bool {
    let ended = |m: &&Member| m.is_over() && m.is_of(plan.service.spec_version);
    // A canary that ended before its slot returned to the stable spec was no attempt to replace that task.
    let mut attempts = members.iter().rev().take_while(|m| !m.dirty);
    attempts
        .find(ended)
        .and_then(|m| m.task.as_ref())
        .is_some_and(|task| restart::is_final(task))
}

/// Once all slots are replaced, waits for the monitoring time and then marks the update as completed.
fn complete(
    ctx: &mut Context<'_>,
    plan: &mut ServicePlan<'_>,
    config: &UpdateConfig,
    mut status: UpdateStatus,
) {
    let replaced_at = *status.replaced_at.get_or_insert_with(|| {
        // The last task may have been the one on trial, and has then been monitored already.
        let tasks = plan.slots.values().flatten().filter(|m| m.is_wanted());
        let last = tasks.filter_map(|m| m.task.as_ref()?.running_at).max();
        let last = last.filter(|at| status.started_at <= Some(*at) && trial::applies(plan));
        last.map_or(ctx.now, |at| ctx.now.min(at + config.delay))
    });
    let monitor = match config.failure_action {
        FailureAction::Continue => Duration::ZERO,
        FailureAction::Pause | FailureAction::Rollback if config.delay >= config.monitor() => {
            config.delay + MONITOR_BEYOND_DELAY
        }
        FailureAction::Pause | FailureAction::Rollback => config.monitor(),
    };
    let due = replaced_at + monitor;
    if due > ctx.now {
        plan.wake_at(due);
    } else if status.state == UpdateState::RollbackStarted {
        status.state = UpdateState::RollbackCompleted;
        status.message = "rollback completed".into();
        status.completed_at = Some(ctx.now);
    } else {
        status.state = UpdateState::Completed;
        status.message = "update completed".into();
        status.completed_at = Some(ctx.now);
    }
    plan.set_status(status);
}
