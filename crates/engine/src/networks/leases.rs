//! Networks that are not this host's: somebody else finds them, and gives containers their addresses there.

use super::{Driver, EndpointConfig, Lease, Network, NetworkError};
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
    /// Returns when this host carries the network, with the container as a member.
    fn join(&self, wish: LeaseRequest) -> BoxFuture<'_, Result<Lease, NetworkError>>;
    /// The container has left the network of this id. Whoever waits for the container's end waits for this.
    fn leave(&self, container: String, network_id: String) -> BoxFuture<'_, ()>;
    /// Those that this host carries now.
    fn carried(&self) -> Vec<Arc<model::Network>>;
    /// What is known to be wrong with them on this host.
    fn problems(&self) -> BoxFuture<'_, Vec<Problem>>;
}

/// A container that wants to be on one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The container's id.
    pub container: String,
    /// The network's name or id, as it was typed.
    pub network: String,
    /// What others there call the container.
    pub names: Vec<String>,
    /// Addresses that it asks for.
    pub addresses: Vec<IpAddr>,
}

impl Engine {
    /// Who is asked from now on for networks that this host does not have.
    pub fn set_cluster_networks(&self, cluster: Option<Arc<dyn ClusterNetworks>>) {
        self.0.networks.cluster.send_replace(cluster);
    }

    /// Ids of running containers, each with the id of a network of the cluster that it is on.
    pub fn leases(&self) -> Vec<(String, String)> {
        let mut leases = Vec::new();
        for place in self.networks().places() {
            let leased = place.endpoints().filter(|e| e.driver == Driver::Overlay);
            leases.extend(leased.map(|e| (place.request.container.clone(), e.network_id.clone())));
        }
        leases
    }

    /// The cluster's networks that this host carries now; a worker knows no others.
    pub fn carried_networks(&self) -> Vec<Arc<model::Network>> {
        let cluster = self.cluster_networks();
        cluster.map(|cluster| cluster.carried()).unwrap_or_default()
    }

    /// What is known to be wrong with networks on this host, the cluster's and its own.
    pub async fn network_problems(&self) -> Vec<Problem> {
        let mut problems = match self.cluster_networks() {
            Some(cluster) => cluster.problems().await,
            None => Vec::new(),
        };
        problems.extend(self.networks().problems().await);
        problems
    }

    /// The addresses that containers ask for on a network of this host, whether they run or not.
    fn fixed_addresses(&self, network: &Network) -> BTreeSet<IpAddr> {
        let mut fixed = BTreeSet::new();
        // Nobody may ask for one on the default bridge.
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
                let wish = LeaseRequest {
                    container: record.id.clone(),
                    network: config.network.clone(),
                    names: record.names_on(&config),
                    addresses: config.addresses.clone(),
                };
                (Some(cluster.join(wish).await?), BTreeSet::new())
            }
            (found, _) => (None, self.fixed_addresses(&*found?)),
        };
        Ok(Joining {
            config,
            lease,
            reserved,
        })
    }

    /// Gives a lease back, unless the container sits on it.
    pub(super) async fn give_up_lease(&self, container: &str, network_id: &str) {
        let place = self.networks().place(container);
        if place.is_none_or(|place| place.on(network_id).is_none())
            && let Some(cluster) = self.cluster_networks()
        {
            cluster.leave(container.into(), network_id.into()).await;
        }
    }
}
