//! Floating addresses: each is held and announced by one node at a time.

use crate::{Node, NodeId, Timestamp, constraint};
use ipnet::IpNet;

/// The maximum floating addresses of a swarm. They are part of the cluster object, which every move copies.
pub const MAX_ADDRESSES: usize = 64;

/// The floating address that the operator requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressSpec {
    /// The address, with the prefix length of its link. The address alone identifies it.
    pub address: IpNet,
    /// The device that gets it; when empty, the one with an address in its subnet, else that of the default route.
    pub interface: String,
    /// Which nodes may hold it, like the placement constraints of a service.
    pub constraints: Vec<String>,
    /// The name of a job that runs on each new holder; empty for none.
    pub on_move: String,
}

/// A floating address in the replicated state. All but the spec is written by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FloatingAddress {
    /// Written once.
    pub spec: AddressSpec,
    /// The node that holds it.
    pub holder: Option<NodeId>,
    /// Rises with every change of the holder.
    pub generation: u64,
    /// When the holder last changed.
    pub moved_at: Timestamp,
    /// Why it last moved, or why no node holds it, for the user.
    pub reason: String,
}

impl FloatingAddress {
    /// Whether the node satisfies its constraints.
    pub fn admits(&self, node: &Node) -> bool {
        constraint::all_match(&self.spec.constraints, node)
    }
}

/// An address that a node is to hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldAddress {
    /// As in [`AddressSpec`].
    pub address: IpNet,
    /// As in [`AddressSpec`].
    pub interface: String,
    /// As in [`FloatingAddress`].
    pub generation: u64,
}
