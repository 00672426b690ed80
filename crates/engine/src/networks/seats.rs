//! Networks that are not this host's: somebody else finds them, and gives containers their addresses there.

use super::{Driver, EndpointConfig, NetworkError, Seat};
use crate::engine::Engine;
use crate::record::ContainerRecord;
use futures_util::future::BoxFuture;
use network::local::Joining;
use std::net::IpAddr;
use std::sync::Arc;

/// The networks of the cluster that this host is in.
pub trait ClusterNetworks: Send + Sync {
    /// Returns when this host carries the network, with the container as a member.
    fn join(&self, wish: SeatRequest) -> BoxFuture<'_, Result<Seat, NetworkError>>;
    /// The container has left the network of this id. Whoever waits for the container's end waits for this.
    fn leave(&self, container: String, network_id: String) -> BoxFuture<'_, ()>;
}

/// A container that wants to be on one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeatRequest {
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
    pub fn seats(&self) -> Vec<(String, String)> {
        let mut seats = Vec::new();
        for place in self.networks().places() {
            let seated = place.endpoints().filter(|e| e.driver == Driver::Overlay);
            seats.extend(seated.map(|e| (place.request.container.clone(), e.network_id.clone())));
        }
        seats
    }

    pub(super) fn cluster_networks(&self) -> Option<Arc<dyn ClusterNetworks>> {
        self.0.networks.cluster.borrow().clone()
    }

    /// Gets a seat if the network is not this host's.
    pub(super) async fn joining(
        &self,
        record: &ContainerRecord,
        config: EndpointConfig,
    ) -> Result<Joining, NetworkError> {
        let seat = match (
            self.networks().find(&config.network),
            self.cluster_networks(),
        ) {
            (Err(NetworkError::NotFound(_)), Some(cluster)) => {
                let wish = SeatRequest {
                    container: record.id.clone(),
                    network: config.network.clone(),
                    names: record.names_on(&config),
                    addresses: config.addresses.clone(),
                };
                Some(cluster.join(wish).await?)
            }
            (found, _) => found.map(|_| None)?,
        };
        Ok(Joining { config, seat })
    }

    /// Gives a seat back, unless the container sits on it.
    pub(super) async fn give_up_seat(&self, container: &str, network_id: &str) {
        let place = self.networks().place(container);
        if place.is_none_or(|place| place.on(network_id).is_none())
            && let Some(cluster) = self.cluster_networks()
        {
            cluster.leave(container.into(), network_id.into()).await;
        }
    }
}
