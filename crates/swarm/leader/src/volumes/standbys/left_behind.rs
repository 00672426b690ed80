//! The volumes that a failover has left on the former host, although their service or their stack needs them on the new one.
//!
//! Such a volume was too new to have a standby. If no task has used it, its claim ends, and the next task creates it beside
//! the others. Otherwise it may have data, so it moves there once its host is back. So does the data that an undo has
//! reinstated there, if the failover came in the middle of it.

use crate::requests::decide_own;
use model::control::Write;
use model::stack::StackRestore;
use model::volume::moves::{Fault, Move};
use model::volume::standby::Failover;
use model::{Change, Claim, ClaimState, IdSource, Intent, NodeState, Timestamp};
use scheduler::Mounter;
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The failover by which a claim has come to its node.
fn arrival(claim: &Claim) -> Option<&Failover> {
    let failover = claim.standbys.as_ref()?.failover.as_ref()?;
    (failover.age.is_some() && failover.to.node == claim.node).then_some(failover)
}

/// The restores that have the claim's volume. Each switch gives it a new claim.
fn restores<'a>(view: &'a Store, claim: &'a Claim) -> impl Iterator<Item = &'a StackRestore> {
    let all = view.stacks().filter_map(|it| it.restore.as_deref());
    all.filter(|it| it.volumes.iter().any(|it| it.name == claim.volume))
}

/// Whether `failover` has left the claim behind, and no move has had its chance since.
fn is_left_by(view: &Store, claim: &Claim, failover: &Failover) -> bool {
    let had_no_chance = |tried: &Move| {
        // A lost host counts as ready for some seconds after the failover, and may be lost again.
        let has_returned = (view.node(&claim.node)).is_some_and(|it| it.status.since > tried.since);
        tried.since < failover.since || (tried.fault == Some(Fault::Other) && has_returned)
    };
    let is_undone = |it: &StackRestore| it.at.is_none() && it.since > failover.since;
    claim.host == failover.from
        && (claim.meta.created_at <= failover.since || restores(view, claim).any(is_undone))
        && claim.moved.as_deref().is_none_or(had_no_chance)
        && arrival(claim).is_none_or(|it| it.since < failover.since)
        && claim.allows(Intent::Change)
        && !restores(view, claim).any(StackRestore::is_open)
}

/// A volume that had files before its claim, as from `compose up`, is new to the swarm too.
fn is_unused(view: &Store, claim: &Claim) -> bool {
    let named = (view.node(&claim.node)).and_then(|it| it.copies.named.as_ref());
    claim.state == ClaimState::New && !named.is_some_and(|it| it.has_data(&claim.volume))
}

/// The claims that belong on one host: those of each stack that shares a host, and of each other slot with standbys.
fn ties<'a>(view: &'a Store, mounters: &[Mounter<'a>]) -> Vec<Vec<&'a Claim>> {
    let (mut all, mut of_stacks) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for mounter in mounters.iter().filter(|it| it.protection.standby.is_some()) {
        let volumes = mounter.failing_over_together().into_iter();
        let claims = volumes.filter_map(|it| view.claim(it)).map(AsRef::as_ref);
        match view.sharing_host(mounter.service) {
            Some(stack) => of_stacks.entry(stack).or_default().extend(claims),
            None => all.push(Vec::from_iter(claims)),
        }
    }
    all.extend(of_stacks.into_values());
    all
}

/// One proposal for each unused volume, and one for each move.
pub(super) fn decide(
    view: &Store,
    mounters: &[Mounter<'_>],
    wall: Timestamp,
    ids: &mut dyn IdSource,
) -> Vec<Vec<Change>> {
    let (mut proposals, mut seen) = (Vec::new(), BTreeSet::new());
    for claims in ties(view, mounters) {
        let arrivals = claims.iter().filter_map(|it| arrival(it));
        let Some(failover) = arrivals.max_by_key(|it| it.since) else {
            continue;
        };
        let left = claims.iter().filter(|it| is_left_by(view, it, failover));
        let (unused, used): (Vec<&&Claim>, Vec<_>) = left.partition(|it| is_unused(view, it));
        for claim in &unused {
            if view.why_claim_must_stay(claim).is_none() && seen.insert(&claim.volume) {
                let volume = claim.volume.clone();
                proposals.push(vec![Change::RemoveClaim { volume }]);
            }
        }
        let is_back = |claim: &&&Claim| {
            (view.node(&claim.node)).is_some_and(|it| it.status.state == NodeState::Ready)
        };
        // A move takes the volumes that are tied to the one that it names.
        if let Some(claim) = used.into_iter().find(is_back)
            && unused.is_empty()
            && seen.insert(&claim.volume)
        {
            let write = Write::MoveVolume {
                volume: claim.volume.clone(),
                receiver: Some(failover.to.node.clone()),
                avoid: Vec::new(),
            };
            proposals.extend(decide_own(view, wall, ids, write));
        }
    }
    proposals
}
