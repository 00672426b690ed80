//! Replicated services: N slots, each with one task that should run.

use crate::plan::{ServicePlan, Start};
use crate::slot::{self, Refill};
use crate::{Context, updater};
use model::{NodeId, SlotKey};
use std::collections::BTreeMap;

/// Reconciles a replicated service's tasks with its spec. Each step sees the changes of the steps before it.
pub(crate) fn reconcile(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    updater::choose_canaries(plan);
    if updater::watch(ctx, plan) == updater::MonitorOutcome::RollsBack {
        return;
    }
    let replicas = match plan.service.spec.stopped {
        Some(_) => 0,
        None => plan.service.spec.replicas(),
    };
    shrink(plan, replicas);
    for key in plan.keys() {
        slot::renew(ctx, plan, &key, Refill::Yes);
    }
    grow(ctx, plan, replicas);
    slot::finish(ctx, plan, updater::advance);
}

/// Removes surplus slots so that the rest are best spread. This runs first, so that no work is spent on those slots.
fn shrink(plan: &mut ServicePlan<'_>, replicas: u64) {
    let occupied = occupied(plan);
    let surplus = (occupied.len() as u64).saturating_sub(replicas);
    let surplus = usize::try_from(surplus).unwrap_or(usize::MAX);
    if surplus > 0 {
        for key in least_needed(plan, occupied, surplus) {
            plan.remove_all(&key);
        }
    }
}

/// Adds tasks in the lowest free slots, and deletes the history of slots that stay empty.
fn grow(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>, replicas: u64) {
    let occupied = occupied(plan);
    let missing = replicas.saturating_sub(occupied.len() as u64);
    let mut missing = missing.min(ctx.room_for_slots(&plan.service.spec));
    let mut number = 1;
    while missing > 0 {
        let key = SlotKey::Replica(number);
        if occupied.binary_search(&key).is_err() {
            plan.create(ctx, &key, Start::default());
            missing -= 1;
        }
        number += 1;
    }
    for key in plan.keys() {
        if !slot::is_occupied(plan, &key) {
            plan.remove_all(&key);
        }
    }
}

fn occupied(plan: &ServicePlan<'_>) -> Vec<SlotKey> {
    let keys = plan.slots.keys();
    let occupied = keys.filter(|key| slot::is_occupied(plan, key));
    occupied.cloned().collect()
}

/// Selects slots to remove, in swarmkit's order: those not running, then the highest copies on each node, then high
/// slot numbers.
fn least_needed(plan: &ServicePlan<'_>, mut slots: Vec<SlotKey>, surplus: usize) -> Vec<SlotKey> {
    // After a stop, or in a new service, slots are filled from 1 on: those must be the ones whose volumes were in use.
    let volumes = plan.service.spec.local_volumes(&plan.service.id);
    if plan.view.claims_are_on() && volumes.iter().any(|v| v.per_slot && v.writable) {
        return slots.into_iter().rev().take(surplus).collect();
    }
    if let Some(canaries) = &plan.canaries {
        slots.retain(|slot| !canaries.contains(slot));
    }
    let running = |slot: &SlotKey| plan.slots[slot].iter().find(|m| m.is_in_service());
    slots.sort_by_cached_key(|slot| (running(slot).is_none(), slot.clone()));
    let mut copies: BTreeMap<Option<NodeId>, u64> = BTreeMap::new();
    let mut ranked: Vec<(bool, u64, SlotKey)> = slots
        .into_iter()
        .map(|slot| {
            let member = running(&slot);
            let node = member
                .and_then(|m| m.task.as_ref())
                .and_then(|t| t.node.clone());
            let copy = copies.entry(node).or_default();
            *copy += 1;
            (member.is_none(), *copy, slot)
        })
        .collect();
    ranked.sort_unstable();
    ranked
        .into_iter()
        .rev()
        .take(surplus)
        .map(|(_, _, slot)| slot)
        .collect()
}
