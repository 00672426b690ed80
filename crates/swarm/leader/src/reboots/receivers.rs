//! The order of the hosts, and where their volumes go, so that each volume moves as few times as it can.
//!
//! A volume that moves to a host whose turn is still to come moves twice. So it first gets a standby on a host that is done.

use super::Facts;
use super::health::has_standby;
use crate::requests::decide_own;
use crate::volumes::standbys::unsuited;
use model::control::Write;
use model::reboot::Step;
use model::start::Verdict;
use model::volume::standby::Member;
use model::{Change, Claim, IdSource, Node, NodeId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// Whether a node is still to be rebooted.
pub(super) type IsLater<'a> = &'a dyn Fn(&NodeId) -> bool;

fn members(claim: &Claim) -> &[Member] {
    claim.standbys.as_ref().map_or(&[], |it| &it.members)
}

/// Sorts hosts for their reboots. Primaries come last, each after its standbys if possible. Among hosts that are
/// otherwise equal, workers come first, then managers, then the leader.
pub(super) fn in_order<'a>(
    view: &Store,
    facts: &Facts,
    nodes: impl Iterator<Item = &'a Node>,
) -> Vec<&'a Node> {
    let mut claims = BTreeMap::<_, Vec<_>>::new();
    for claim in view.claims().filter(|claim| has_standby(claim)) {
        claims.entry(&claim.node).or_default().push(claim);
    }
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|node| {
        (
            claims.contains_key(&node.id),
            node.id == facts.own,
            node.manager.is_some(),
            node.hostname(),
        )
    });
    let first = nodes.partition_point(|node| !claims.contains_key(&node.id));
    let mut waiting = BTreeSet::from_iter(nodes[first..].iter().map(|node| &node.id));
    for at in first..nodes.len() {
        let lacks_receiver =
            |claim: &Claim| members(claim).iter().all(|it| waiting.contains(&it.node));
        let stuck = |position: &usize| {
            claims[&nodes[*position].id]
                .iter()
                .filter(|it| lacks_receiver(it))
                .count()
        };
        let next = (at..nodes.len()).min_by_key(stuck).unwrap_or(at);
        nodes[at..=next].rotate_right(1);
        waiting.remove(&nodes[at].id);
    }
    nodes
}

/// The memory that the tasks of a volume, and of those that move with it, need on its next host.
pub(crate) fn weight(view: &Store, claim: &Claim) -> u64 {
    match view.has_weights() {
        true => scheduler::weight_of(
            view,
            &scheduler::mounters(view, &scheduler::tied_volumes(view, &[claim])),
        ),
        false => 0,
    }
}

pub(super) fn lack_of_memory(claim: &Claim) -> String {
    format!(
        "no other host has the memory for the services of volume {}: see 'starling node ls --usage'",
        claim.volume
    )
}

/// What speaks against a node as the receiver of tasks with this weight. The least is the best.
fn rank(view: &Store, node: &NodeId, weight: u64, is_later: IsLater<'_>) -> (bool, bool) {
    (view.memory(node).shortfall(weight) > 0, is_later(node))
}

/// A node that could be the volume's standby, and is better than all present ones: it has the memory, or no reboot ahead.
pub(super) fn better_standby<'a>(
    view: &'a Store,
    claim: &Claim,
    is_later: IsLater<'_>,
) -> Option<&'a Node> {
    let weight = weight(view, claim);
    let rank = |node: &NodeId| rank(view, node, weight, is_later);
    let best = members(claim).iter().map(|it| rank(&it.node)).min();
    better_than(view, claim, best.unwrap_or((true, true)), &rank)
}

/// The best node that could be the volume's standby, if it ranks before `limit`.
fn better_than<'a>(
    view: &'a Store,
    claim: &Claim,
    limit: (bool, bool),
    rank: &dyn Fn(&NodeId) -> (bool, bool),
) -> Option<&'a Node> {
    let mut nodes = Vec::from_iter(
        view.nodes()
            .map(AsRef::as_ref)
            .filter(|it: &&Node| rank(&it.id) < limit),
    );
    nodes.first()?;
    nodes.sort_by_key(|it| rank(&it.id));
    let mounters = scheduler::mounters(view, &scheduler::tied_volumes(view, &[claim]));
    let mounters = Vec::from_iter(&mounters);
    nodes.into_iter().find(|node| {
        let verdict = || crate::starts::of_mounters(view, mounters.iter().copied(), node);
        node.id != claim.node
            && unsuited(node).is_none()
            && scheduler::misfit_of(view, &mounters, node).is_none()
            && matches!(verdict(), Verdict::Yes | Verdict::NotAsked(_))
    })
}

/// Whether the claim's host is moving its volumes away for a reboot, and there is still time to give a new standby a
/// whole copy. After half of the step's time limit, it is better to move the volume twice.
pub(super) fn has_time(view: &Store, claim: &Claim, now: Timestamp) -> bool {
    view.reboots().current().is_some_and(|(run, host)| {
        host.node == claim.node
            && run.step == Step::Moving
            && now.since(run.since) < run.options.timeout / 2
    })
}

/// Whether this standby should be replaced by a [better one](better_standby). It stays until the new one has a copy.
pub(crate) fn is_in_the_way(view: &Store, claim: &Claim, member: &Member, now: Timestamp) -> bool {
    let Some((run, _)) = view
        .reboots()
        .current()
        .filter(|_| has_time(view, claim, now))
    else {
        return false;
    };
    let weight = weight(view, claim);
    let rank = |node: &NodeId| rank(view, node, weight, &|node| run.is_later(node));
    let own = rank(&member.node);
    let poor = Vec::from_iter(members(claim).iter().filter(|it| rank(&it.node) >= own));
    let copies = claim
        .standbys
        .as_ref()
        .map_or(0, |it| it.policy.copies as usize);
    poor.len() >= copies
        && poor.last() == Some(&member)
        && better_than(view, claim, own, &rank).is_some()
}

/// The best standby that can take the volume, and the changes that begin that move.
pub(super) fn begin_move<'a>(
    view: &Store,
    facts: &Facts,
    claim: &'a Claim,
    is_later: IsLater<'_>,
    ids: &mut dyn IdSource,
) -> Result<(&'a Member, Vec<Change>), String> {
    let (volume, mut refusal) = (&claim.volume, String::new());
    let mut members = Vec::from_iter(members(claim));
    let weight = weight(view, claim);
    members.sort_by_key(|it| rank(view, &it.node, weight, is_later));
    for member in members {
        let write = Write::MoveVolume {
            volume: volume.clone(),
            receiver: Some(member.node.clone()),
            avoid: Vec::new(),
        };
        match decide_own(view, facts.now, ids, write) {
            Ok(changes) => return Ok((member, changes)),
            Err(why) => refusal = format!("volume {volume} cannot move to {}: {why}", member.host),
        }
    }
    Err(refusal)
}
