//! Which endpoint of a container a network's name or ID means. An endpoint has the text that the user typed for a cluster
//! network, and the host of a stopped container may not know that network.

use super::{Driver, NetworkError};
use crate::container::Container;
use crate::engine::Engine;
use crate::record::ContainerRecord;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A cluster network's ID and name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkIdentity {
    /// The full ID.
    pub id: String,
    /// The name.
    pub name: String,
}

impl Engine {
    /// Records the cluster networks of a run that is ending. The caller holds `busy`.
    pub(crate) async fn remember_cluster_networks(&self, container: &Arc<Container>) {
        let Some(place) = self.networks().place(&container.id) else {
            return;
        };
        let leased = place.endpoints().filter(|e| e.driver == Driver::Overlay);
        let known = BTreeMap::from_iter(leased.map(|endpoint| {
            let (id, name) = (endpoint.network_id.clone(), endpoint.network.clone());
            (
                endpoint.config.network.clone(),
                NetworkIdentity { id, name },
            )
        }));
        let config = &container.record().config;
        let is_kept = !config.auto_remove && !crate::step::is_step(&container.id);
        if !is_kept || config.networking.cluster_networks == known {
            return;
        }
        let changed = container.change(|record| record.config.networking.cluster_networks = known);
        if let Err(error) = changed.await {
            tracing::warn!(container = container.id, %error, "cannot record the IDs of the container's networks");
        }
    }

    /// Asks the cluster about a network that is not local.
    pub(super) async fn identify(
        &self,
        network: &str,
    ) -> Result<Option<NetworkIdentity>, NetworkError> {
        match (self.networks().find(network), self.cluster_networks()) {
            (Err(NetworkError::NotFound(_)), Some(cluster)) => cluster.find(network.into()).await,
            _ => Ok(None),
        }
    }

    /// The text by which one of the container's endpoints refers to this network. A local one is given by its name.
    pub(super) async fn endpoint_on(
        &self,
        record: &ContainerRecord,
        network: &str,
    ) -> Result<Option<String>, NetworkError> {
        let networking = &record.config.networking;
        let texts = || networking.endpoints.iter().map(|it| &it.network);
        let was_called = |text: &&String| {
            let known = networking.cluster_networks.get(*text);
            known.is_some_and(|it| it.id == network || it.name == network)
        };
        let found = texts().find(|text| *text == network);
        if let Some(found) = found.or_else(|| texts().find(was_called)) {
            return Ok(Some(found.clone()));
        }
        let Some(wanted) = self.identify(network).await? else {
            return Ok(None);
        };
        for endpoint in &networking.endpoints {
            let text = &endpoint.network;
            // A short name may be a prefix of another network's ID.
            if (*text == wanted.name || wanted.id.starts_with(text.as_str()))
                && self.identify(text).await?.as_ref() == Some(&wanted)
            {
                return Ok(Some(text.clone()));
            }
        }
        Ok(None)
    }
}
