//! A move of an address that has a provider, from its entry in the log until the provider shows it.
//!
//! Clients may be sent to any holder since the last one that the provider has confirmed, so all of these nodes keep
//! the address. They are recorded in the log, so that they also keep it through an election or a restart.

use super::rank::{self, Grade, choose, is_known};
use crate::Leader;
use crate::providers::{call_of, failed_move, is_pending};
use model::address::FloatingAddress;
use model::routing::RoutingChange;
use model::{Change, NodeId, NodeState, Timestamp};
use std::time::Duration;
use store::Store;

/// The most former holders of an address. The first one is never dropped, because the provider has confirmed the
/// address there.
const MAX_FORMER_HOLDERS: usize = 8;
/// How long the provider must refuse a holder before the next node is tried: three attempts. The time grows with each
/// node that was tried, because the cause is then more likely the provider itself.
const PATIENCE: Duration = Duration::from_secs(6);
/// Replaces [`PATIENCE`] if the address would return to the node that the provider last confirmed, and that node
/// serves well. The return is made at all because the failed move may have taken the address from that node too.
const RETURN_PATIENCE: Duration = Duration::from_secs(60);

/// The value of `former_holders` after the address has moved from its present holder to `to`.
pub(super) fn former_holders(old: &FloatingAddress, to: Option<&NodeId>) -> Vec<NodeId> {
    if to.is_none() || old.spec.provider.is_empty() {
        return Vec::new();
    }
    let mut all = old.former_holders.clone();
    all.extend(old.holder.clone());
    if all.len() > MAX_FORMER_HOLDERS {
        all.remove(1);
    }
    all
}

/// The change that takes the address from its former holders, once that is due.
pub(super) fn completed(view: &Store, old: &FloatingAddress) -> Option<Vec<Change>> {
    (!old.former_holders.is_empty() && !is_pending(view, old)).then(|| {
        let address = FloatingAddress {
            former_holders: Vec::new(),
            ..old.clone()
        };
        let expected = Some(old.generation);
        vec![Change::Routing(Box::new(RoutingChange::PutAddress {
            expected,
            address,
        }))]
    })
}

/// The lists of nodes to skip when the next holder is chosen, in the order in which to try them. The first list has
/// all former holders. Each further list frees the oldest of them, except the very first holder.
pub(super) fn tried(address: &FloatingAddress) -> impl Iterator<Item = Vec<NodeId>> {
    let all = &address.former_holders;
    (1..=all.len()).map(|from| [&all[..1], &all[from..]].concat())
}

/// Why the provider keeps sending clients to a node that has given up its addresses, if it does.
pub(crate) fn stuck_at(view: &Store, node: &NodeId, now: Timestamp) -> Option<String> {
    let mut left = super::all(view)
        .iter()
        .filter(|it| it.former_holders.contains(node));
    left.find_map(|address| {
        let failure = failed_move(view, address).filter(|it| it.since + PATIENCE <= now)?;
        let (ip, name) = (address.spec.address.addr(), &address.spec.provider);
        Some(format!(
            "provider {name} does not move the floating address {ip}: {}",
            failure.reason
        ))
    })
}

/// Why the provider would not follow if the holder were lost, with the remedy.
pub fn obstacle(view: &Store, address: &FloatingAddress) -> Option<(&'static str, &'static str)> {
    if call_of(view, address).is_some_and(|it| it.failure.is_some()) {
        return Some((
            "the calls to its provider fail",
            "see 'starling provider ls'",
        ));
    }
    let holder = address.holder.as_ref();
    let mut unknown = view
        .nodes()
        .filter(|it| is_known(view, address, it) == Some(false));
    let is_cause = unknown.any(|node| {
        Some(&node.id) != holder && node.status.state == NodeState::Ready && address.admits(node)
    });
    (is_cause && choose(view, address, holder).is_none()).then_some((
        "its provider knows no other node that may hold it",
        "give those nodes the label starling.server=NAME, with their servers' names",
    ))
}

impl Leader {
    /// Whether the provider keeps refusing the holder.
    pub(super) fn is_unassigned(
        &self,
        view: &Store,
        address: &FloatingAddress,
        now: Timestamp,
    ) -> bool {
        let patience = match self.serving_origin(view, address) {
            Some(origin) if address.holder.as_ref() == Some(origin) => return false,
            Some(_) => RETURN_PATIENCE,
            None => PATIENCE * address.former_holders.len() as u32,
        };
        // A rate limit applies to every node, so it is not a reason to try another one.
        failed_move(view, address)
            .is_some_and(|it| it.not_before.is_none() && it.since + patience <= now)
    }

    /// The node at which the provider has last shown the address, if it could serve it.
    pub(super) fn serving_origin<'a>(
        &self,
        view: &Store,
        address: &'a FloatingAddress,
    ) -> Option<&'a NodeId> {
        let first = address.former_holders.first()?;
        let node = view.node(first)?;
        let said = self.said(address, first).filter(|_| self.hears(first))?;
        (address.admits(node) && rank::grade(view, address, node, said) <= Grade::Paused)
            .then_some(first)
    }
}
