//! Networking of standalone containers. The crate `network` owns the networks and configures the kernel. This module
//! covers a container's network settings and life cycle. Tasks bring their own namespace and are not handled here.

mod connect;
mod identity;
mod leases;
mod links;
mod prepare;
mod run;

pub(crate) use connect::set_on_host_network;
pub use identity::NetworkIdentity;
pub use leases::{ClusterNetworks, LeaseRequest};
pub use network::HostAccess;
pub use network::local::{
    AddressPool, Binding, Cidr, ContainerPort, Driver, Endpoint, EndpointConfig, Lease,
    LocalNetworks, Network, NetworkDefaults, NetworkError, NetworkEvent, NetworkSandbox, Pool,
    PortConfig, TASKS_GATEWAY_ID,
};

use crate::config::{EngineConfig, NetworkMode};
use crate::container::run_to_completion;
use crate::engine::Engine;
use crate::error::FindError;
use crate::record::{ContainerRecord, ContainerView, Phase};
use futures_util::future::BoxFuture;
use network::local::{Request, Settings};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::watch;

/// The annotation with the full ID of the container that this one replaces: see [`LocalNetworks::take_over`].
const SUCCEEDS: &str = "starling.succeeds";

/// A container's network settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkingConfig {
    /// The container's endpoints, the primary one first.
    pub endpoints: Vec<EndpointConfig>,
    /// The exposed ports. In a record, they include the image's and the published ones.
    pub exposed: BTreeSet<ContainerPort>,
    /// The published ports.
    pub ports: Vec<PortConfig>,
    /// Publish all other exposed ports on free host ports.
    pub publish_all: bool,
    /// Linked containers on the default bridge, as pairs of name and alias.
    pub links: Vec<(String, String)>,
    /// The cluster networks that its endpoints last referred to, by [`EndpointConfig::network`].
    pub cluster_networks: BTreeMap<String, NetworkIdentity>,
    /// Whether it has the host's network mode but was disconnected, which lasts until its next start.
    pub left_host_network: bool,
}

pub(crate) struct Networks {
    local: LocalNetworks,
    cluster: watch::Sender<Option<Arc<dyn ClusterNetworks>>>,
}

impl Networks {
    pub(crate) async fn open(config: &EngineConfig) -> Result<Networks, NetworkError> {
        let settings = Settings {
            data_dir: config.data_root.join("networks"),
            run_dir: config.exec_root.join("netns"),
            defaults: config.networks.clone(),
        };
        Ok(Networks {
            local: LocalNetworks::open(settings).await?,
            cluster: watch::Sender::new(None),
        })
    }
}

impl Engine {
    /// This host's networks and the endpoints of running containers on them.
    pub fn networks(&self) -> &LocalNetworks {
        &self.0.networks.local
    }

    /// Creates a bridge network with the default settings, unless this host has a network of that name.
    pub async fn ensure_bridge(&self, name: &str) -> Result<(), NetworkError> {
        if self.networks().named(name).is_none() {
            let network = network::local::Network {
                name: name.into(),
                ipv4: true,
                ..Default::default()
            };
            self.networks().create(network).await?;
        }
        Ok(())
    }

    /// Redirects the clients of this container's predecessor to this container.
    ///
    /// # Errors
    /// When the container is not running or cannot get its ports.
    pub fn take_over<'a>(&'a self, reference: &'a str) -> BoxFuture<'a, Result<(), NetworkError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            if !container.record().config.annotations.contains_key(SUCCEEDS) {
                return invalid(format!(
                    "container {reference} has no predecessor: create it with the annotation {SUCCEEDS}=ID"
                ));
            }
            run_to_completion(async move { engine.networks().take_over(&container.id).await }).await
        })
    }
}

impl ContainerView {
    /// The address and the ports that a running task has on this host. `None` for any other container.
    pub fn host_access(&self) -> Option<HostAccess> {
        match (&self.record.config.network, self.state.phase) {
            (NetworkMode::Joined { namespace, .. }, Phase::Running) => {
                Some(HostAccess::of(namespace).unwrap_or_default())
            }
            _ => None,
        }
    }
}

impl ContainerRecord {
    /// The container's DNS names on one of its networks.
    pub fn names_on(&self, endpoint: &EndpointConfig) -> Vec<String> {
        self.network_request().names(&endpoint.aliases)
    }

    fn network_request(&self) -> Request {
        let networking = &self.config.networking;
        let mut ports = networking.ports.clone();
        for port in networking.exposed.iter().copied() {
            if networking.publish_all && networking.ports.iter().all(|own| own.port != port) {
                ports.push(PortConfig {
                    port,
                    address: None,
                    published: None,
                });
            }
        }
        let nameservers = self.config.dns.nameservers.iter();
        Request {
            container: self.id.clone(),
            name: self.config.name.clone(),
            hostname: self.process.hostname.clone(),
            ports,
            nameservers: nameservers
                .filter_map(|server| server.parse().ok())
                .collect(),
            needs_resolver: false,
            succeeds: self
                .config
                .annotations
                .get(SUCCEEDS)
                .cloned()
                .unwrap_or_default(),
        }
    }
}

impl From<FindError> for NetworkError {
    fn from(error: FindError) -> NetworkError {
        match error {
            FindError::NotFound(_) => NetworkError::NotFound(error.to_string()),
            _ => NetworkError::Invalid(error.to_string()),
        }
    }
}

const SHARED: &str = "container sharing network namespace with another container or host cannot be connected to any other network";
const PRIVATE: &str = "container cannot be connected to multiple networks with one of the networks in private (none) mode";

fn invalid<T>(text: impl Into<String>) -> Result<T, NetworkError> {
    Err(NetworkError::Invalid(text.into()))
}
