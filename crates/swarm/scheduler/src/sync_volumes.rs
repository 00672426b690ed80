//! The limit of volumes with synchronous standbys on one node.
//!
//! The limit holds back only what is new: a first claim, a new label, and a group's first standbys. So it never stops
//! a failover or a service that has run before, and a node may exceed it.

use model::volume::standby::{MAX_SYNC_VOLUMES, Policy};
use model::{Claim, Node, NodeId, ServiceSpec};
use std::collections::BTreeMap;
use store::Store;

/// Whether its label asks for synchronous standbys.
pub fn asks_for_sync(spec: &ServiceSpec) -> bool {
    matches!(
        spec.labels.volumes().standbys,
        Ok(Some(Policy { is_sync: true, .. }))
    )
}

/// Whether the volume has synchronous standbys, or gets them once its first task has started.
pub fn is_sync(view: &Store, claim: &Claim) -> bool {
    let service = || view.service_by_name(&claim.service);
    (claim.standbys.iter()).any(|it| it.policy.is_sync && it.policy.copies > 0)
        || service().is_some_and(|it| asks_for_sync(&it.spec) && !view.is_disposable(&it.id))
}

/// The number of synchronous volumes on each node.
#[derive(Debug, Default)]
pub struct SyncVolumes(BTreeMap<NodeId, usize>);

impl SyncVolumes {
    /// Counts the primaries and standbys of all claims.
    pub fn of(view: &Store) -> SyncVolumes {
        let mut counts = SyncVolumes::default();
        for claim in view.claims().filter(|claim| is_sync(view, claim)) {
            counts.add(&claim.node, 1);
            let state = claim.standbys.iter().filter(|it| it.policy.is_sync);
            for member in state.flat_map(|it| &it.members) {
                counts.add(&member.node, 1);
            }
        }
        counts
    }

    /// Counts further volumes.
    pub fn add(&mut self, node: &NodeId, volumes: usize) {
        *self.0.entry(node.clone()).or_default() += volumes;
    }

    /// Why the node cannot take these further volumes, if so.
    pub fn lack(&self, node: &Node, volumes: usize) -> Option<String> {
        let total = self.0.get(&node.id).unwrap_or(&0) + volumes;
        (volumes > 0 && total > MAX_SYNC_VOLUMES).then(|| {
            format!(
                "{} would have {total} synchronous volumes, and the limit is {MAX_SYNC_VOLUMES}: use fewer volumes, rounds, or more nodes",
                node.hostname()
            )
        })
    }
}
