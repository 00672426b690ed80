//! The volumes that a node must not delete because they are claimed on it.

use crate::Connector;
use model::NodeId;
use std::io;
use store::Store;
use tonic::Code;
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
        match client.claimed_volumes(WhichVolumes {}).await {
            Ok(answer) => Ok(answer.into_inner()),
            // A cluster with a manager this old has no claims.
            Err(status) if status.code() == Code::Unimplemented => Ok(VolumeNames::default()),
            Err(status) => Err(io::Error::other(status)),
        }
    }
}
