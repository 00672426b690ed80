//! Decides about the copy that a failed move may have left on its receiver.
//!
//! The receiver may have sealed that copy just before the source lost its disk. So it is deleted only once the source has
//! shown that it still has the volume: a task runs with it, or the source has written the move's ID into the volume's
//! chain and reported that. If the volume is known to be lost, the copy is retired, and an operator can choose it.

use model::volume::copies::{MAX_CHAIN, VolumeCopy};
use model::volume::moves::{Fate, Leftover, Order};
use model::{Claim, Node, NodeState, TaskState};
use store::{Changed, Event, Store};

/// What is known of the volume that a failed move has copied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Original {
    Intact,
    Lost,
    Unknown,
}

/// The claimed copy, as `node` has last reported it.
fn reported<'a>(node: &'a Node, claim: &Claim) -> Option<&'a VolumeCopy> {
    let mut copies = node.copies.list.iter();
    copies.find(|copy| copy.name == claim.volume && copy.mark == claim.mark.as_str())
}

fn original(view: &Store, claim: &Claim, copy: &Leftover) -> Original {
    let Some(node) = view.node(&claim.node) else {
        return Original::Lost;
    };
    if copy.mark != claim.mark.as_str() {
        // The claim has changed since. A later move has taken every write along, but a failover may have lost some.
        let is_moved = (claim.moved.as_ref())
            .is_some_and(|moved| moved.id.as_str() == claim.mark.as_str())
            && VolumeCopy::of(claim).follows.first() == Some(&copy.mark);
        return match is_moved {
            true => Original::Intact,
            false => Original::Lost,
        };
    }
    let own = reported(node, claim);
    if node.copies.is_reported && own.is_none() {
        return Original::Lost;
    }
    // No task runs during a last pass, so a running task has started after the receiver sealed its copy.
    let runs = (view.tasks_using(claim)).any(|task| task.status.state == TaskState::Running);
    // The proof for a later move counts for the earlier ones too.
    let later = claim.discarded.iter().take_while(|it| it.id != copy.id);
    let mut proofs = later.chain([copy]).map(|it| it.id.to_string());
    let is_proven = own.is_some_and(|own| proofs.any(|id| own.follows.contains(&id)));
    // A node whose data root has failed reports a full disk and keeps its last list of copies, so that list then
    // proves nothing.
    let has_it = runs || (is_proven && !node.disk_nearly_full());
    match has_it && node.status.state == NodeState::Ready {
        true => Original::Intact,
        false => Original::Unknown,
    }
}

/// The order for the node of one of the claim's discarded copies. Without one, a sealed copy stays.
pub(super) fn order(view: &Store, claim: &Claim, copy: &Leftover) -> Option<Order> {
    let (id, volume) = (copy.id.clone(), claim.volume.clone());
    match original(view, claim, copy) {
        Original::Intact => Some(Order::Discard { id, volume }),
        Original::Lost => {
            let (mark, name) = (id.to_string(), copy.name(&volume));
            Some(Order::Retire {
                id,
                volume,
                mark,
                name,
                fate: Fate::Kept,
            })
        }
        Original::Unknown => None,
    }
}

/// The chain that the claim's node is to record. If the volume's state since the last failed move is unknown, the ID
/// of that move is added, room permitting. A node that reports the longer chain has proven that it still has the volume.
pub(super) fn chain_to_record(view: &Store, claim: &Claim) -> Vec<String> {
    let last = claim.discarded.first();
    let unproven = last.filter(|copy| original(view, claim, copy) == Original::Unknown);
    let own = view.node(&claim.node).and_then(|it| reported(it, claim));
    let Some((copy, own)) = unproven.zip(own) else {
        return claim.follows.clone();
    };
    // A node records only a chain that is longer than its own.
    let mut chain = std::cmp::max_by_key(&claim.follows, &own.follows, |it| it.len()).clone();
    let id = copy.id.to_string();
    if chain.len() < MAX_CHAIN && !chain.contains(&id) {
        chain.push(id);
    }
    chain
}

/// Whether the event is of a task that runs with the volume of a failed move. No other task changes the orders.
pub fn may_allow_discard(view: &Store, event: &Event) -> bool {
    let Event::Task(Changed {
        new: Some(task), ..
    }) = event
    else {
        return false;
    };
    task.status.state == TaskState::Running
        && (view.claims_held_by(task).iter()).any(|claim| !claim.discarded.is_empty())
}
