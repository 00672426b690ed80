//! The volumes that a node must not delete because they are claimed on it.

use crate::Connector;
use model::NodeId;
use std::io;
use store::Store;
use wire::pb::dispatcher::dispatcher_client::DispatcherClient;
use wire::pb::dispatcher::{VolumeNames, WhichVolumes};

pub(super) fn on_node(view: &Store, node: &NodeId) -> VolumeNames {
    let (own, others): (Vec<_>, Vec<_>) = view.claims().partition(|claim| claim.node == *node);
    VolumeNames {
        names: own.iter().map(|claim| claim.volume.clone()).collect(),
        marks: others.iter().map(|claim| claim.mark.to_string()).collect(),
    }
}

impl Connector {
    /// The volumes that are claimed on this node, and the marks of all other claims.
    ///
    /// # Errors
    /// Fails if the manager at `leader` is unreachable or is not the leader.
    pub async fn claimed_volumes(&self, leader: &str) -> io::Result<VolumeNames> {
        let mut client = DispatcherClient::new(self.channel(leader).await?);
        let answer = client.claimed_volumes(WhichVolumes {}).await;
        Ok(answer.map_err(io::Error::other)?.into_inner())
    }
}
