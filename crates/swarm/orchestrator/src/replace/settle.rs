//! Slots with more than one wanted task: which one stays, and when the others stop.

use super::{order, running_predecessor, trial};
use crate::plan::{Member, PlacementState, ServicePlan};
use crate::updater::{self, is_paused};
use model::DesiredState;
use model::service::UpdateOrder;
use std::cell::LazyCell;

/// In slots with more than one task, keeps one, preferably an up-to-date one. The others are stopped immediately or,
/// under start-first, once the new one runs and the trial is over.
pub(crate) fn settle(plan: &mut ServicePlan<'_>) {
    withdraw_successors(plan);
    let paused = is_paused(plan);
    let is_on_trial = LazyCell::new(|| trial::is_open(plan));
    let config = updater::config(plan);
    let (mut surplus, mut trial_ends) = (Vec::new(), Vec::new());
    for (slot, members) in &plan.slots {
        let wanted = || members.iter().enumerate().filter(|(_, m)| m.is_wanted());
        if wanted().count() < 2 || (paused && is_of_paused_update(members)) {
            continue;
        }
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
        let is_unproven = !kept.is_running()
            || (kept.current
                && !kept.is_stale()
                && running().any(|(_, m)| m.dirty)
                && *is_on_trial);
        if is_unproven && order::of(plan, slot).order == UpdateOrder::StartFirst {
            trial_ends.extend(trial::end(&config, kept));
            surplus.extend(fresh().filter(others).map(|(i, _)| (slot.clone(), i)));
            continue;
        }
        if !kept.is_running() && running().next().is_some() {
            continue; // Stopping the running task takes the slot out of service, which must be counted.
        }
        surplus.extend(wanted().filter(others).map(|(i, _)| (slot.clone(), i)));
    }
    if let Some(at) = trial_ends.into_iter().min() {
        plan.wake_at(at);
    }
    for (slot, index) in surplus {
        plan.set_desired(&slot, index, DesiredState::Shutdown);
    }
}

/// Stops successors that wait for a running task that will not be stopped, because the update is paused or the order
/// has changed to start-first.
fn withdraw_successors(plan: &mut ServicePlan<'_>) {
    let paused = is_paused(plan);
    let mut useless = Vec::new();
    for (slot, members) in &plan.slots {
        let waits = |m: &Member| m.is_wanted() && running_predecessor(members, m).is_some();
        let Some(index) = members.iter().position(waits) else {
            continue;
        };
        let starts_first = order::of(plan, slot).order == UpdateOrder::StartFirst;
        if starts_first || (paused && is_of_paused_update(members)) {
            useless.push((slot.clone(), index));
        }
    }
    for (slot, index) in useless {
        plan.set_desired(&slot, index, DesiredState::Shutdown);
    }
}

/// Whether the slot belongs to a paused update, whose old and new tasks stay as they are. Two tasks of one spec are
/// left by a drain that has ended.
fn is_of_paused_update(members: &[Member]) -> bool {
    let wanted = || members.iter().filter(|m| m.is_wanted());
    let moves = |m: &Member| m.is_marked() || m.placement == PlacementState::Leaving;
    let mut versions = wanted().map(|m| m.task.as_ref().map(|task| task.spec_version));
    let first = versions.next();
    wanted().any(|m| m.dirty) && !wanted().any(moves) && versions.any(|it| Some(it) != first)
}
