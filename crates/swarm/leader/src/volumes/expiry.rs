//! Decides when a [spare copy](model::volume::moves::Spare) expires. Every other retired copy stays until a person decides.

use crate::weights::Reports;
use model::volume::moves::{Fate, Leftover, MoveChange, SPARE_LIFE, Spare};
use model::volume::standby::Status;
use model::{Change, Claim, NodeId, NodeState, TaskState, Timestamp};
use std::collections::BTreeSet;
use store::Store;

/// A standby leaves a tenth of its disk free, and needs room to grow. So it is short of room below this fraction.
const ROOM_DIVISOR: u64 = 5;

/// The nodes on which a standby fails, and the free space would not hold its volumes.
pub fn short_of_room(view: &Store, standbys: &[Status], reports: &Reports) -> BTreeSet<NodeId> {
    let size = |volume: &String| {
        let claim = view.claim(volume)?;
        let nodes = std::iter::once(&claim.node).chain(claim.retired.iter().map(|it| &it.node));
        let copies = nodes
            .filter_map(|it| view.node(it))
            .flat_map(|it| &*it.copies.list);
        copies
            .filter(|it| it.volume == *volume)
            .filter_map(|it| Some(it.usage?.bytes))
            .max()
    };
    let mut nodes = BTreeSet::new();
    for group in standbys {
        for copy in group
            .copies
            .iter()
            .filter(|it| it.is_reachable && !it.error.is_empty())
        {
            let needed = group
                .volumes
                .iter()
                .filter_map(size)
                .fold(0, u64::saturating_add);
            let disk = reports.get(&copy.member.node);
            if disk.is_some_and(|it| {
                it.disk_available < needed.saturating_add(it.disk_total / ROOM_DIVISOR)
            }) {
                nodes.insert(copy.member.node.clone());
            }
        }
    }
    nodes
}

/// The copies that expire now, each as a change of its own. `short_of_room` has the nodes that need their room.
pub fn decide(view: &Store, short_of_room: &BTreeSet<NodeId>, now: Timestamp) -> Vec<Change> {
    let mut changes = Vec::new();
    for claim in view.claims() {
        let spares = claim
            .retired
            .iter()
            .filter_map(|it| Some((it, claim.spare(it)?)));
        let spares = Vec::from_iter(spares);
        for (at, (copy, spare)) in spares.iter().enumerate().filter(|(_, it)| !it.1.is_expired) {
            let is_due = at + 1 < spares.len()
                || now >= spare.since + SPARE_LIFE
                || short_of_room.contains(&copy.node)
                || view
                    .node(&copy.node)
                    .is_some_and(|it| it.disk_nearly_full());
            if is_due && has_proven_successor(view, claim, spare, now) {
                let (id, volume) = (copy.id.clone(), claim.volume.clone());
                changes.push(Change::Move(MoveChange::Expire { id, volume }));
            }
        }
    }
    changes
}

/// Whether the claimed copy is in good order, and a backup of it exists if the swarm makes any.
fn has_proven_successor(view: &Store, claim: &Claim, spare: &Spare, now: Timestamp) -> bool {
    let is_backed_up = || {
        let backups = claim
            .backups
            .as_ref()
            .filter(|it| !it.has_failed_check() && !it.is_misdated(now));
        // A volume that has shrunk may have lost its files in the move.
        let saved = backups.and_then(|it| it.last_good.as_ref());
        saved.is_some_and(|it| it.at > spare.since && it.shrunk_from.is_none())
    };
    let has_destination = view
        .cluster()
        .is_some_and(|it| it.volume_backups.destination.is_some());
    is_in_good_order(view, claim) && (!has_destination || is_backed_up())
}

/// Whether a task runs with the claimed copy, and nothing suggests that this is lost, or is about to be replaced.
fn is_in_good_order(view: &Store, claim: &Claim) -> bool {
    view.node(&claim.node)
        .is_some_and(|it| it.status.state == NodeState::Ready)
        && (view.tasks_using(claim)).any(|it| it.status.state == TaskState::Running)
        && claim.failing_over().is_none()
        && (claim.moved.as_ref()).is_none_or(|it| it.phase >= model::volume::moves::Phase::Done)
        && !view.is_in_doubt(&claim.volume)
}

/// What the node of a retired copy is told. It may hear of an expiry only days later, so that waits while the
/// claimed copy is in trouble.
pub(super) fn fate(view: &Store, claim: &Claim, copy: &Leftover) -> Fate {
    match claim.spare(copy) {
        Some(spare) if spare.is_expired && is_in_good_order(view, claim) => Fate::Expired,
        Some(_) => Fate::Spare,
        None => Fate::Kept,
    }
}
