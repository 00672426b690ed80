//! Nodes that were removed, for as long as they may have a valid certificate.

use model::snapshot::RemovedNode;
use model::{ClusterSpec, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A removed node is remembered for this much longer than certificates are valid: clocks of managers differ.
pub const REMEMBERED_BEYOND: Duration = Duration::from_secs(24 * 3600);

/// Removed nodes, with the time until which they are remembered.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Removed(BTreeMap<NodeId, Timestamp>);

impl Removed {
    /// Records that a node was removed at `at`, and drops expired entries.
    pub(crate) fn insert(&mut self, node: NodeId, at: Timestamp, spec: &ClusterSpec) {
        self.0.retain(|_, until| *until > at);
        self.0
            .insert(node, at + spec.node_cert_expiry + REMEMBERED_BEYOND);
    }

    /// Drops the entry of a node that has rejoined with a join token under the same ID.
    pub(crate) fn forget(&mut self, node: &NodeId) {
        self.0.remove(node);
    }

    pub(crate) fn restore(&mut self, removed: RemovedNode) {
        self.0.insert(removed.node, removed.until);
    }

    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.0.contains_key(node)
    }

    /// By id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = RemovedNode> {
        self.0.iter().map(|(node, until)| RemovedNode {
            node: node.clone(),
            until: *until,
        })
    }
}
