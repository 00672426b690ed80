//! Cluster networks, which the layer above the engine resolves and leases addresses on.

use super::{Driver, EndpointConfig, Lease, Network, NetworkError, NetworkIdentity};
use crate::engine::Engine;
use crate::record::ContainerRecord;
use futures_util::future::BoxFuture;
use model::doctor::Problem;
use network::local::Joining;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// The networks of the cluster that this host is in.
pub trait ClusterNetworks: Send + Sync {
    /// Returns once the network is set up on this host, with the container as a member.
    fn join(&self, request: LeaseRequest) -> BoxFuture<'_, Result<Lease, NetworkError>>;
    /// The network with this name, ID or ID prefix, if containers may join it.
    fn find(&self, network: String)
    -> BoxFuture<'_, Result<Option<NetworkIdentity>, NetworkError>>;
    /// Releases the container's lease on a network. Waiters for the container's exit also wait for this.
    fn leave(&self, container: String, network_id: String) -> BoxFuture<'_, ()>;
    /// The cluster networks that are currently set up on this host.
    fn carried(&self) -> Vec<Arc<model::Network>>;
    /// Their known problems on this host.
    fn problems(&self) -> BoxFuture<'_, Vec<Problem>>;
}

/// A container's request to join a cluster network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The container's id.
    pub container: String,
    /// The network's name or id, as it was typed.
    pub network: String,
    /// The container's DNS names on the network.
    pub names: Vec<String>,
    /// The requested addresses.
    pub addresses: Vec<IpAddr>,
}

impl Engine {
    /// Sets the provider of networks that are not local to this host.
    pub fn set_cluster_networks(&self, cluster: Option<Arc<dyn ClusterNetworks>>) {
        self.0.networks.cluster.send_replace(cluster);
    }

    /// The current leases, as pairs of running container ID and cluster network ID.
    pub fn leases(&self) -> Vec<(String, String)> {
        let mut leases = Vec::new();
        for place in self.networks().places() {
            let leased = place.endpoints().filter(|e| e.driver == Driver::Overlay);
            leases.extend(leased.map(|e| (place.request.container.clone(), e.network_id.clone())));
        }
        leases
    }

    /// The cluster networks that are currently set up on this host. A worker knows no others.
    pub fn carried_networks(&self) -> Vec<Arc<model::Network>> {
        let cluster = self.cluster_networks();
        cluster.map(|cluster| cluster.carried()).unwrap_or_default()
    }

    /// The known problems of cluster and local networks on this host.
    pub fn network_problems(&self) -> BoxFuture<'_, Vec<Problem>> {
        Box::pin(async move {
            let mut problems = match self.cluster_networks() {
                Some(cluster) => cluster.problems().await,
                None => Vec::new(),
            };
            problems.extend(self.networks().problems().await);
            problems
        })
    }

    /// The static addresses that running or stopped containers request on a local network.
    fn fixed_addresses(&self, network: &Network) -> BTreeSet<IpAddr> {
        let mut fixed = BTreeSet::new();
        // The default bridge allows no static addresses.
        if !network.is_predefined() {
            for container in self.list() {
                let endpoints = container.record.config.networking.endpoints.iter();
                let there =
                    endpoints.filter(|e| [&network.name, &network.id].contains(&&e.network));
                fixed.extend(there.flat_map(|endpoint| &endpoint.addresses));
            }
        }
        fixed
    }

    pub(super) fn cluster_networks(&self) -> Option<Arc<dyn ClusterNetworks>> {
        self.0.networks.cluster.borrow().clone()
    }

    /// Gets a lease if the network is not this host's.
    pub(super) async fn joining(
        &self,
        record: &ContainerRecord,
        config: EndpointConfig,
    ) -> Result<Joining, NetworkError> {
        let (lease, reserved) = match (
            self.networks().find(&config.network),
            self.cluster_networks(),
        ) {
            (Err(NetworkError::NotFound(_)), Some(cluster)) => {
                let request = LeaseRequest {
                    container: record.id.clone(),
                    network: config.network.clone(),
                    names: record.names_on(&config),
                    addresses: config.addresses.clone(),
                };
                (Some(cluster.join(request).await?), BTreeSet::new())
            }
            (found, _) => (None, self.fixed_addresses(&*found?)),
        };
        Ok(Joining {
            config,
            lease,
            reserved,
        })
    }

    /// Releases a lease unless the container is using it.
    pub(super) async fn release_lease(&self, container: &str, network_id: &str) {
        let place = self.networks().place(container);
        if place.is_none_or(|place| place.on(network_id).is_none())
            && let Some(cluster) = self.cluster_networks()
        {
            cluster.leave(container.into(), network_id.into()).await;
        }
    }
}
