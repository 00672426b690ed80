//! Which node suits a floating address best.

use model::address::FloatingAddress;
use model::{Availability, Node, NodeId, NodeState};
use std::collections::BTreeMap;
use store::Store;

/// How well a node would serve an address, best first. Each is better than no node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Grade {
    Good,
    /// A paused node keeps the addresses that it has, as it keeps its tasks.
    Paused,
    Drained,
    /// The leader got no answer at the address when the node last held it.
    Doubted,
    /// There are routes, and the node runs no router or one that fails. A holder that does not serve its address gets
    /// this grade too.
    NoRouter,
    Refuses,
    /// The address's provider does not know the node. That answer may be outdated, so the node is still better than none.
    Unknown,
}

impl Grade {
    /// What is wrong with a node of this grade, for the user.
    pub(super) fn flaw(self) -> &'static str {
        match self {
            Grade::Good | Grade::Paused | Grade::Doubted => "is not the best choice",
            Grade::Drained => "was drained",
            Grade::NoRouter => "has no working router",
            Grade::Refuses => "could not add the address: see its daemon's log",
            Grade::Unknown => "is not known to the provider",
        }
    }
}

/// What a node has said on its session.
#[derive(Clone, Copy, Default)]
pub(super) struct Said {
    pub(super) has_reported: bool,
    pub(super) is_failing: bool,
    pub(super) refuses: bool,
    pub(super) is_doubted: bool,
}

/// How many addresses each node holds.
pub(super) struct Load(BTreeMap<NodeId, usize>);

impl Load {
    pub(super) fn of(view: &Store) -> Load {
        let mut load = Load(BTreeMap::new());
        let holders = super::all(view).iter().filter_map(|it| it.holder.as_ref());
        holders.for_each(|holder| load.shift(None, holder));
        load
    }

    /// Counts a move.
    pub(super) fn shift(&mut self, from: Option<&NodeId>, to: &NodeId) {
        if let Some(count) = from.and_then(|from| self.0.get_mut(from)) {
            *count = count.saturating_sub(1);
        }
        *self.0.entry(to.clone()).or_default() += 1;
    }
}

/// The node other than `except` that suits the address best, as far as the replicated state tells. `None` if no ready
/// node that its provider knows may hold it, and in a clone.
pub fn choose(view: &Store, address: &FloatingAddress, except: Option<&NodeId>) -> Option<NodeId> {
    if view.cluster()?.routing.suspended {
        return None;
    }
    let said = |id: &NodeId| (Some(id) != except).then(Said::default);
    let (node, grade) = best(view, address, &Load::of(view), said)?;
    (grade != Grade::Unknown).then_some(node)
}

/// What the address's provider has said about the node, if anything.
pub(crate) fn is_known(view: &Store, address: &FloatingAddress, node: &Node) -> Option<bool> {
    crate::providers::provider_of(view, address)?.knows(node)
}

/// The best of the ready nodes that may hold the address, and for which `said` has an answer.
pub(super) fn best(
    view: &Store,
    address: &FloatingAddress,
    load: &Load,
    said: impl Fn(&NodeId) -> Option<Said>,
) -> Option<(NodeId, Grade)> {
    let ranked = view.nodes().filter_map(|node| {
        let said = said(&node.id)?;
        let is_ready = node.status.state == NodeState::Ready;
        let held = load.0.get(&node.id).copied().unwrap_or_default();
        (is_ready && address.admits(node)).then(|| {
            let is_unsure = is_known(view, address, node).is_none();
            (
                grade(view, address, node, said),
                !said.has_reported,
                is_unsure,
                held,
                &node.id,
            )
        })
    });
    ranked.min().map(|(grade, .., id)| (id.clone(), grade))
}

pub(super) fn grade(view: &Store, address: &FloatingAddress, node: &Node, said: Said) -> Grade {
    // Clients still reach a holder whose server was renamed.
    if is_known(view, address, node) == Some(false)
        && (address.holder.as_ref() != Some(&node.id)
            || crate::providers::is_pending(view, address))
    {
        return Grade::Unknown;
    }
    if said.refuses {
        return Grade::Refuses;
    }
    if view.has_routes() && (said.is_failing || !crate::routing::runs_router(view, node)) {
        return Grade::NoRouter;
    }
    if said.is_doubted {
        return Grade::Doubted;
    }
    match node.spec.availability {
        Availability::Active => Grade::Good,
        Availability::Pause => Grade::Paused,
        Availability::Drain => Grade::Drained,
    }
}

/// Why no node holds the address. It depends only on the replicated state, so an election does not change it.
pub(super) fn why_none(view: &Store, address: &FloatingAddress) -> &'static str {
    if view.nodes().any(|node| address.admits(node)) {
        "no node that may hold it is ready"
    } else {
        "no node matches its constraints: label a node, or add the address again with other constraints"
    }
}
