//! An update that has not been promoted: chooses the slots that run the new spec, and reports when they are healthy.
//!
//! Nothing records the choice. A slot that has a task of the new spec is preferred, so it stays chosen, also by a new
//! leader. All other slots follow the stable spec.

use super::{initial_status, is_paused, outdated_slots};
use crate::global::{self, NodeEligibility};
use crate::plan::{Member, PlacementState, ServicePlan};
use crate::{restart, slot};
use model::service::{UpdateState, UpdateStatus};
use model::{Availability, DesiredState, Node, SlotKey, Task, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;

const STARTING: &str = "starting canaries";

/// How well a slot suits as a canary, best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    RunningCanary,
    StartingCanary,
    /// Its canary has ended, and the slot has not had another task since.
    EndedCanary,
    /// It has a canary of an update that was superseded.
    FormerCanary,
    /// Replacing it stops nothing.
    OutOfService,
    Running,
    /// A canary might not start there: its task finds no node, or its node is silent or being drained.
    Doubtful,
}

/// Chooses the canary slots and starts the update. This is the first step of a pass.
pub(crate) fn choose(plan: &mut ServicePlan<'_>) {
    let service = plan.service;
    // While a service waits for its dependencies, all slots follow the stable spec anyway.
    let Some(canary) = service
        .canary
        .as_ref()
        .filter(|_| service.dependency_wait.is_none())
    else {
        return;
    };
    let mut wanted = usize::try_from(service.spec.update_canary).unwrap_or(usize::MAX);
    let ranked = |slot: SlotKey| (rank(plan, &slot, canary.since), slot);
    let mut candidates: Vec<(Rank, SlotKey)> = match service.spec.mode.is_global() {
        _ if service.spec.stopped.is_some() => Vec::new(),
        true => {
            let nodes = plan.view.nodes().map(|node| SlotKey::Node(node.id.clone()));
            let suits = |(rank, slot): &(Rank, SlotKey)| match global::eligibility_of(plan, slot) {
                NodeEligibility::Takes => true,
                NodeEligibility::Keeps => *rank <= Rank::StartingCanary,
                NodeEligibility::Leaves | NodeEligibility::Gone => false,
            };
            nodes.map(ranked).filter(suits).collect()
        }
        false => {
            let replicas = usize::try_from(service.spec.replicas()).unwrap_or(usize::MAX);
            wanted = wanted.min(replicas);
            let slots = replica_slots(plan, replicas, wanted, canary.since);
            slots.into_iter().map(ranked).collect()
        }
    };
    if is_paused(plan) {
        // A spec that has failed must not reach any other slot.
        candidates.retain(|(rank, _)| *rank <= Rank::StartingCanary);
    }
    candidates.sort_unstable();
    let chosen = candidates.into_iter().take(wanted).map(|(_, slot)| slot);
    let chosen: BTreeSet<SlotKey> = chosen.collect();
    // A paused node that only the new spec excludes would keep its canary beside the next one.
    let is_excluded = |slot: &SlotKey| {
        let is_paused = |node: &Arc<Node>| node.spec.availability == Availability::Pause;
        matches!(slot, SlotKey::Node(id) if plan.view.node(id).is_some_and(is_paused))
            && global::eligibility_of(plan, slot) == NodeEligibility::Leaves
    };
    let excluded = BTreeSet::from_iter(plan.keys().into_iter().filter(is_excluded));
    let mut stopped = Vec::new();
    for (slot, members) in &mut plan.slots {
        let is_chosen = chosen.contains(slot);
        for (index, member) in members.iter_mut().enumerate() {
            let waits = member.is_wanted() && member.placement == PlacementState::None;
            let differs = |task: &Arc<Task>| task.spec != canary.stable.task;
            // A task of a third spec may never find a node. Its slot gets a stable task, even while the update is paused.
            let is_stuck = !is_chosen && waits && member.task.as_ref().is_some_and(differs);
            let is_canary =
                member.is_wanted() && member.current && was_canary(member, canary.since);
            if is_stuck || (is_canary && excluded.contains(slot)) {
                stopped.push((slot.clone(), index));
            }
            member.dirty = match is_chosen {
                true => !member.current,
                false => was_canary(member, canary.since),
            };
        }
    }
    for (slot, index) in stopped {
        plan.set_desired(&slot, index, DesiredState::Shutdown);
    }
    if plan.status().is_none() {
        plan.set_status(UpdateStatus {
            message: STARTING.into(),
            ..initial_status(plan.now, chosen.len())
        });
    }
    plan.canaries = Some(chosen);
}

/// The occupied slots, and up to `limit` of those that this pass adds. Slots whose last task has ended before the update
/// are left to scaling down, which spares canaries and would otherwise remove running tasks.
fn replica_slots(
    plan: &ServicePlan<'_>,
    replicas: usize,
    limit: usize,
    since: u64,
) -> Vec<SlotKey> {
    let mut slots = plan.keys();
    slots.retain(|slot| slot::is_occupied(plan, slot));
    let missing = replicas.saturating_sub(slots.len());
    let surplus = slots.len().saturating_sub(replicas);
    let counts = |m: &Member| m.is_wanted() || (m.current && was_canary(m, since));
    let has_ended = |slot: &mut SlotKey| !plan.slots[slot].iter().any(counts);
    slots.extract_if(.., has_ended).take(surplus).for_each(drop);
    let free = (1..).map(SlotKey::Replica);
    let free = free.filter(|slot| !slot::is_occupied(plan, slot));
    slots.extend(free.take(missing.min(limit)));
    slots
}

fn was_canary(member: &Member, since: u64) -> bool {
    let task = member.task.as_ref();
    task.is_some_and(|task| task.spec_version >= since)
}

fn rank(plan: &ServicePlan<'_>, slot: &SlotKey, since: u64) -> Rank {
    let members = plan.slots.get(slot).map_or(&[][..], Vec::as_slice);
    let is_in_service = members.iter().any(Member::is_in_service);
    let of_member = |member: &Member| match (member.current, member.is_running()) {
        (true, true) => Rank::RunningCanary,
        (true, false) => Rank::StartingCanary,
        _ if was_canary(member, since) => Rank::FormerCanary,
        _ if member.placement != PlacementState::Held => Rank::Doubtful,
        (false, true) => Rank::Running,
        // The running task decides. A slot that was chosen for its stable successor would lose that again and again.
        (false, false) if is_in_service => Rank::Doubtful,
        (false, false) => Rank::OutOfService,
    };
    let wanted = members.iter().filter(|m| m.is_wanted()).map(of_member);
    let has_ended = members.last().is_some_and(|last| last.current);
    let ended = (has_ended && slot::is_occupied(plan, slot)).then_some(Rank::EndedCanary);
    wanted.chain(ended).min().unwrap_or(Rank::OutOfService)
}

/// The members of each canary slot.
fn slots<'p>(plan: &'p ServicePlan<'_>) -> impl Iterator<Item = &'p [Member]> {
    let chosen = plan.canaries.iter().flatten();
    chosen.map(|slot| plan.slots.get(slot).map_or(&[][..], Vec::as_slice))
}

/// A canary that its restart policy does not restart. The update can never be promoted then.
pub(super) fn given_up(plan: &ServicePlan<'_>) -> Option<Arc<Task>> {
    let last = slots(plan).filter_map(|members| members.last().filter(|m| m.current));
    let mut last = last.filter_map(|m| m.task.as_ref());
    last.find(|task| restart::is_final(task)).cloned()
}

/// When the last canary began to run; `None` unless all of them run.
fn all_run_since(plan: &ServicePlan<'_>) -> Option<Timestamp> {
    let runs = |m: &&Member| {
        m.is_wanted() && m.current && m.is_running() && m.placement != PlacementState::Silent
    };
    slots(plan).try_fold(Timestamp::default(), |latest, members| {
        let task = members.iter().find(runs)?.task.as_ref()?;
        Some(latest.max(task.running_at.unwrap_or_default()))
    })
}

/// Lets the update await promotion while all canaries have run for the monitoring time, and no longer.
pub(super) fn report(plan: &mut ServicePlan<'_>) {
    let Some(mut status) = plan.status().filter(|_| !is_paused(plan)).cloned() else {
        return;
    };
    let count = slots(plan).count();
    if count == 0 {
        return report_none(plan, status);
    }
    let monitor = plan.service.spec.update_config().monitor();
    let since = all_run_since(plan).filter(|_| outdated_slots(plan).is_empty());
    let due = since.map(|at| at + monitor);
    status.total_slots = status.total_slots.max(count as u64);
    if due.is_some_and(|due| due <= plan.now) {
        let name = &plan.service.spec.name;
        let revision = plan.service.history.last().map_or(0, |it| it.number);
        let healthy = match count {
            1 => "1 healthy canary".to_owned(),
            count => format!("{count} healthy canaries"),
        };
        status.state = UpdateState::AwaitingPromotion;
        status.message = format!(
            "revision {revision} awaits promotion with {healthy}: run 'starling service promote {name}' or 'starling service rollback {name}'"
        );
    } else if status.state == UpdateState::AwaitingPromotion {
        status.state = UpdateState::Updating;
        status.message = STARTING.into();
        // The time of waiting for the operator does not count towards the deadline.
        status.progressed_at = Some(plan.now);
    }
    if let Some(due) = due.filter(|due| *due > plan.now) {
        plan.wake_at(due);
    }
    plan.set_status(status);
}

/// Without a slot for a canary, the update stops, so that clients do not wait. It cannot be promoted with zero slots.
fn report_none(plan: &mut ServicePlan<'_>, mut status: UpdateStatus) {
    let spec = &plan.service.spec;
    let is_first_pass = plan.service.update_status.is_none();
    status.total_slots = 0;
    if is_first_pass && spec.mode.is_global() && spec.stopped.is_none() {
        status.state = UpdateState::Paused;
        status.message =
            "update paused: no node suits the canaries: check the constraints and the nodes".into();
        status.completed_at = Some(plan.now);
    } else {
        status.state = UpdateState::AwaitingPromotion;
        status.message = "the update cannot be promoted until the service runs canaries".into();
    }
    plan.set_status(status);
}
