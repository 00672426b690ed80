//! The copies of volumes that nodes report, and the decisions about those that are unsettled; see [`model::volume::copies`].
//!
//! If a volume has no claim, a node's report of a copy is enough to create one. A report takes a claim from another
//! node only while a restored swarm waits for its nodes: no task has been started then, so the volume does not have two
//! histories. Whatever remains in doubt is left to an operator.

use crate::recovery::{dismiss, freeze_mounters, is_unconfirmed};
use model::volume::copies::{Copies, MAX_COPIES, VolumeCopy, bounded};
use model::volume::named::NamedVolumes;
use model::{Change, Claim, ClaimState, Intent, Node, NodeId, NodeState, Role, Task, TaskState};
use std::collections::BTreeMap;
use store::Store;

/// The service of a claim that was made for a copy that a node has reported.
const FOUND: &str = "(found)";

/// A copy with its node.
type Held<'a> = (&'a Node, &'a VolumeCopy);

/// The change for a node's report, or `None` if it has no news.
pub fn report(view: &Store, id: &NodeId, copies: &Copies) -> Option<Change> {
    let node = view.node(id)?;
    let list = bounded(copies.list.to_vec());
    let bound = |named: &NamedVolumes| NamedVolumes::bounded(named.list.to_vec(), &list);
    let copies = Copies {
        is_reported: copies.is_reported,
        named: copies.named.as_ref().map(bound),
        list: list.into(),
    };
    let is_news = view.copies_after(node, &copies) != node.copies;
    let id = id.clone();
    is_news.then_some(Change::SetNodeCopies { id, copies })
}

fn settle<'a>(volume: &str, copies: impl IntoIterator<Item = Held<'a>>) -> Option<Change> {
    let copies = copies.into_iter().filter(|(_, copy)| !copy.is_settled);
    let copies = Vec::from_iter(copies.map(|(node, copy)| (node.id.clone(), copy.name.clone())));
    let volume = volume.to_owned();
    (!copies.is_empty()).then_some(Change::SettleCopies { volume, copies })
}

/// The change that ends all doubt about a volume, if there is any.
pub(crate) fn settle_all(view: &Store, volume: &str) -> Option<Change> {
    settle(volume, view.copies_of(volume))
}

/// The next steps, as one proposal for each volume. `is_recovering` is true until a restored swarm starts its loops.
pub fn decide(view: &Store, is_recovering: bool) -> Vec<Vec<Change>> {
    let mut claims = BTreeMap::new();
    let mut proposals = Vec::new();
    for volume in view.volumes_in_doubt() {
        let all = view.copies_of(volume);
        let claim = view.claim(volume).map(AsRef::as_ref);
        let unsettled = all.iter().copied().filter(|(_, copy)| !copy.is_settled);
        // An import whose claim was refused succeeds all copies, but no task gets it, and it causes no doubt of its own.
        let is_unclaimed_import = |copy: &VolumeCopy| {
            let mut follows = copy.follows.iter();
            copy.is_settled && claim.is_some_and(|it| follows.any(|mark| mark == it.mark.as_str()))
        };
        // A copy that was given up may have been claimed again after the swarm's backup. Its standby is then the only sign.
        let is_given_up_source = |other: &VolumeCopy, copy: &VolumeCopy| {
            other.is_settled
                && copy.source() == Some(&other.mark)
                && claim.is_none_or(|it| it.mark.as_str() != other.mark)
        };
        let settles = |other: &VolumeCopy, copy: &VolumeCopy| {
            other.succeeds(copy) && !is_unclaimed_import(other) && !is_given_up_source(other, copy)
        };
        let (older, open): (Vec<Held<'_>>, Vec<Held<'_>>) = unsettled.partition(|&(node, copy)| {
            all.iter().any(|(_, other)| settles(other, copy))
                || claim.is_some_and(|claim| gives_way(view, (node, copy), claim))
        });
        let mut changes = Vec::from_iter(settle(volume, older));
        if let Some(claim) = claim.filter(|_| !open.is_empty()) {
            // These tasks were assigned before the report, and would start without another decision of the scheduler.
            let waits = |task: &&Task| task.is_wanted() && task.status.state < TaskState::Running;
            let waiting = view.tasks_using(claim).filter(waits);
            changes.extend(waiting.map(dismiss));
        }
        if let (&[(node, copy)], true) = (open.as_slice(), changes.is_empty())
            && !copy.is_retired()
        {
            changes = match claim {
                Some(claim) => follow(view, claim, (node, copy), is_recovering),
                None => {
                    let on_node = || view.claims().filter(|it| it.node == node.id).count();
                    let count: &mut usize = claims.entry(&node.id).or_insert_with(on_node);
                    *count += 1;
                    // A node must not fill the state with claims.
                    match *count <= MAX_COPIES {
                        true => claim_copy(None, (node, copy)),
                        false => Vec::new(),
                    }
                }
            };
        }
        proposals.extend((!changes.is_empty()).then_some(changes));
    }
    if let Some(recovery) = view.recovery() {
        let from_backup = view.claims().filter(|it| it.meta.version <= recovery.epoch);
        proposals.extend(from_backup.filter_map(|it| give_up_new(view, it)));
    }
    proposals
}

/// Whether the claim's node has reported all its marked volumes, and none has this name.
fn is_missing(view: &Store, claim: &Claim) -> bool {
    view.node(&claim.node).is_some_and(|node| {
        let Copies {
            is_reported, list, ..
        } = &node.copies;
        // The stored list of a node below the floor may come from its tasks alone.
        let is_whole = *is_reported && !node.features().is_below_floor() && list.len() < MAX_COPIES;
        is_whole && list.iter().all(|it| it.name != claim.volume)
    })
}

/// Gives up a claim from the swarm's backup whose volume was yet to be created. It may have been created and lost since. An
/// empty one with the same mark would then replace its standbys' copies.
fn give_up_new(view: &Store, claim: &Claim) -> Option<Vec<Change>> {
    let is_unused = claim.state == ClaimState::New
        && is_missing(view, claim)
        && !view.is_in_doubt(&claim.volume)
        && view.why_claim_must_stay(claim).is_none()
        && !view.tasks_using(claim).any(Task::is_wanted);
    let volume = || claim.volume.clone();
    is_unused.then(|| vec![Change::RemoveClaim { volume: volume() }])
}

/// Whether the claimed volume is known to have had a mark that it would not lose again. Either a copy has the claim's own, as
/// after an import or a backup, or a standby has copied a marked volume, and the claim's node has none.
fn had_mark(view: &Store, claim: &Claim) -> bool {
    let mut copies = view.copies_of(&claim.volume);
    copies.retain(|(node, _)| node.copies.is_reported);
    let is_lost = is_missing(view, claim);
    copies.iter().any(|(node, copy)| {
        let member = claim.standby_on(&node.id);
        copy.source().unwrap_or(&copy.mark) == claim.mark.as_str()
            || (is_lost && member.is_some_and(|it| copy.is_standby(&it.id)))
    })
}

/// Marks the adopted claims whose volumes [have had a mark](had_mark). Until then, any volume of that name passes for the
/// claimed one, and its rounds would replace the standbys' copies.
pub(crate) fn mark_reported(view: &Store) -> impl Iterator<Item = Change> {
    view.claims()
        .filter(|claim| claim.state == ClaimState::Adopted && had_mark(view, claim))
        .map(|claim| Change::MarkClaim {
            volume: claim.volume.clone(),
            mark: claim.mark.clone(),
        })
}

/// Whether a task is known to run with the claim.
fn is_running(view: &Store, claim: &Claim) -> bool {
    let mut tasks = view.tasks_using(claim);
    tasks.any(|task| task.status.state == TaskState::Running && !is_unconfirmed(view, task))
}

/// Whether an unsettled copy can be settled in favour of the claim, because it is not newer than the claimed copy.
fn gives_way(view: &Store, (node, copy): Held<'_>, claim: &Claim) -> bool {
    let claimed = VolumeCopy::of(claim);
    // A new claim would let a task create an empty volume, although the standby has a copy with data.
    let is_of_new = claim.state == ClaimState::New && copy.source() == Some(&claimed.mark);
    if copy.succeeds(&claimed) || is_of_new {
        return false;
    }
    if copy.mark == claimed.mark {
        // It is the claimed copy, or a duplicate of one that is still there.
        return node.id == claim.node
            || view.node(&claim.node).is_some_and(|holder| {
                let has_it = holder.copies.list.iter().any(|it| it.name == claim.volume);
                holder.status.state == NodeState::Ready && holder.copies.is_reported && has_it
            });
    }
    // A claim from the swarm's backup may have been replaced since. Any other claim with a running task has the latest writes.
    let is_from_backup = (view.recovery()).is_some_and(|it| claim.meta.version <= it.epoch);
    // The exception is one that an import has replaced while only its standby had reported, so that the chain has only that.
    let standby = VolumeCopy::of_standby(&claim.volume, "", std::slice::from_ref(&claimed.mark));
    let is_replaced = standby.is_some_and(|it| copy.follows.contains(&it.mark));
    claimed.succeeds(copy) || (!is_from_backup && !is_replaced && is_running(view, claim))
}

/// The changes that give the claim to the only copy that may be newer, if that needs no operator.
fn follow(view: &Store, claim: &Claim, held: Held<'_>, is_recovering: bool) -> Vec<Change> {
    let (node, copy) = held;
    let (claimed, is_elsewhere) = (VolumeCopy::of(claim), node.id != claim.node);
    let is_next = copy.succeeds(&claimed) || copy.mark == claimed.mark;
    let is_idle = claim.allows(Intent::Change) && !claim.is_paused() && !is_running(view, claim);
    if !is_next || !is_idle || (is_elsewhere && !is_recovering) {
        return Vec::new();
    }
    let tasks = view.tasks_using(claim).filter(|task| task.is_wanted());
    let mut changes = Vec::from_iter(tasks.map(dismiss));
    if is_elsewhere && node.role != Role::Manager {
        changes.extend(freeze_mounters(view, &claim.volume, node.hostname()));
    }
    let volume = claim.volume.clone();
    changes.push(Change::RemoveClaim { volume });
    changes.extend(claim_copy(Some(claim), held));
    changes
}

/// Claims a copy, which continues the data of the `replaced` claim.
fn claim_copy(replaced: Option<&Claim>, (node, copy): Held<'_>) -> Vec<Change> {
    let service = replaced.map_or(FOUND, |claim| claim.service.as_str());
    // A copy that is known only from a task may lack its mark.
    let state = match !node.features().is_below_floor() && node.copies.is_reported {
        true => ClaimState::Marked,
        false => ClaimState::Adopted,
    };
    let (volume, mark) = (copy.volume.clone(), copy.mark.as_str().into());
    let mut claim = Claim {
        follows: copy.follows.clone(),
        origin: replaced.and_then(Claim::next_origin),
        ..Claim::with_mark(volume, mark, service, node, state)
    };
    if let Some(replaced) = replaced {
        claim.inherit(replaced);
    }
    let settled = settle(&copy.volume, [(node, copy)]).into_iter();
    Vec::from_iter(settled.chain([Change::CreateClaim(Box::new(claim))]))
}
