//! Containers on networks. Crate `network` has the networks and does the kernel's part; here is what a container's record says
//! of them, and what its life means for them. Tasks come with a namespace of their own, and have no part in this.

mod connect;
mod leases;
mod links;
mod prepare;
mod run;

pub use leases::{ClusterNetworks, LeaseRequest};
pub use network::local::{
    AddressPool, Binding, Cidr, ContainerPort, Driver, Endpoint, EndpointConfig, Lease,
    LocalNetworks, Network, NetworkDefaults, NetworkError, NetworkEvent, Place, Pool, PortConfig,
};

use crate::config::EngineConfig;
use crate::container::carried_through;
use crate::engine::Engine;
use crate::error::FindError;
use crate::record::ContainerRecord;
use network::local::{Request, Settings};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

/// The annotation with the whole id of the container whose place this one is to take: see [`LocalNetworks::take_over`].
const SUCCEEDS: &str = "starling.succeeds";

/// What a container wants of networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkingConfig {
    /// Its networks, the first one first.
    pub endpoints: Vec<EndpointConfig>,
    /// Where it listens. In a record, the image's and those that are published are among them.
    pub exposed: BTreeSet<ContainerPort>,
    /// What is published.
    pub ports: Vec<PortConfig>,
    /// All else that is exposed is published on free ports.
    pub publish_all: bool,
    /// Containers on the default bridge by name, each with what this one calls it.
    pub links: Vec<(String, String)>,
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
    /// The networks of this host, and what running containers have on them.
    pub fn networks(&self) -> &LocalNetworks {
        &self.0.networks.local
    }

    /// Leads the clients of the container that this one succeeds to this one.
    ///
    /// # Errors
    /// When it does not run, or cannot have its ports.
    pub async fn take_over(&self, reference: &str) -> Result<(), NetworkError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        if !container.record().config.annotations.contains_key(SUCCEEDS) {
            return invalid(format!(
                "container {reference} succeeds no other: make it with the annotation {SUCCEEDS}=ID"
            ));
        }
        carried_through(async move { engine.networks().take_over(&container.id).await }).await
    }
}

impl ContainerRecord {
    /// What others call it on one of its networks.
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
