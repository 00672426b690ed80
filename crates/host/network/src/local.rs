//! Local networks and their standalone containers: bridges, macvlan and ipvlan, DNS names and published ports.
//!
//! A network has its device and rules from the daemon's start on, because programs bind and call its gateway's address.
//! Each run of a container has a [`NetworkSandbox`], which is saved before anything is created, so that the next daemon
//! can adopt or remove it.
//! The names of the devices and the nftables table differ from those of the cluster's data plane and of Docker.

mod addresses;
mod catalog;
mod devices;
mod error;
mod gateway;
mod joining;
mod leaving;
mod names;
mod network;
mod options;
mod place;
mod ports;
mod recovery;
mod request;
mod store;
mod succession;
mod veths;

pub(crate) use addresses::choose as choose_subnet;
pub use addresses::{AddressPool, Cidr, Pool};
pub(crate) use catalog::subnets_in_use;
pub use error::NetworkError;
pub(crate) use gateway::TasksGateway;
pub use gateway::{TASKS_GATEWAY, TASKS_GATEWAY_ID};
pub(crate) use names::Overlay;
pub use network::{Driver, Network};
pub use place::{Binding, Endpoint, NetworkSandbox};
pub use request::{ContainerPort, EndpointConfig, Joining, Lease, PortConfig, Request};

use crate::dns::{Names, Upstreams};
use crate::kernel::{Links, Namespace};
use crate::nft::{Filter, LocalRules};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::broadcast;
use tokio_util::task::AbortOnDropHandle;

/// The daemon's network settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkDefaults {
    /// The pools that subnets are allocated from. A family without a pool here uses Docker's defaults.
    pub pools: Vec<AddressPool>,
    /// The default bridge's configured subnets, if any.
    pub subnets: Vec<Pool>,
    /// Whether the default bridge has IPv6.
    pub ipv6: bool,
    /// The default bridge's options.
    pub options: BTreeMap<String, String>,
    /// What `host-gateway` stands for; the default bridge's addresses when empty.
    pub host_gateway: Vec<IpAddr>,
    /// Whether devices are created before a container needs them. Without this, an engine that runs nothing leaves the
    /// host's network as it is.
    pub is_eager: bool,
}

/// The directories and settings of local networks.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The directory for network definitions.
    pub data_dir: PathBuf,
    /// The directory for containers' namespaces. It need not survive a reboot.
    pub run_dir: PathBuf,
    /// The daemon's settings.
    pub defaults: NetworkDefaults,
}

/// Something that happened to a network.
#[derive(Clone, Debug)]
pub struct NetworkEvent {
    /// `create`, `connect`, `disconnect` or `destroy`.
    pub action: &'static str,
    /// The network's id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// Its driver.
    pub driver: Driver,
    /// The time of the event.
    pub time: std::time::SystemTime,
    /// The container that connected or disconnected.
    pub container: Option<String>,
}

/// This host's local networks. Cheap to clone. Methods that change something are not cancellation safe.
#[derive(Clone)]
pub struct LocalNetworks(Arc<Shared>);

struct Shared {
    settings: Settings,
    host: Namespace,
    links: Links,
    upstreams: Upstreams,
    /// Changed only while `state` is locked. It can be read without waiting for the kernel.
    shown: Mutex<Snapshot>,
    state: isolation::Mutex<State>,
    events: broadcast::Sender<NetworkEvent>,
}

#[derive(Default)]
struct Snapshot {
    /// By network ID.
    networks: BTreeMap<String, Arc<Network>>,
    /// By container ID.
    places: BTreeMap<String, Arc<NetworkSandbox>>,
    tasks_gateway: Option<TasksGateway>,
    /// The subnets of the network for which that bridge last had to go.
    displacing: Vec<ipnet::IpNet>,
}

#[derive(Default)]
struct State {
    /// By container ID.
    sandboxes: BTreeMap<String, Sandbox>,
    /// Networks that have their device and rules, by id.
    active: BTreeSet<String>,
    /// The networks that have had a container. Only these need the settings of the whole host, such as forwarding.
    used: BTreeSet<String>,
    /// The endpoints of exited containers, by sandbox ID, until their veth pairs are removed.
    lingering: BTreeMap<String, Vec<Endpoint>>,
    /// By network ID.
    names: BTreeMap<String, Arc<Names>>,
    overlays: BTreeMap<String, Overlay>,
    /// The rules last written to nftables.
    rules: Option<LocalRules>,
    filter: Filter,
    /// The last port that was chosen.
    last_port: u16,
    guard: Option<AbortOnDropHandle<()>>,
    /// See [`NetworkDefaults::is_eager`]. It is false beside another daemon, whose devices have the same names.
    is_eager: bool,
    /// The errors of the last repair of devices and rules.
    faults: Vec<String>,
}

/// A [`NetworkSandbox`], and what this process holds for it.
struct Sandbox {
    place: NetworkSandbox,
    namespace: Namespace,
    resolver: Option<names::Resolver>,
    /// The resources held for `place.bindings`.
    held: Vec<ports::BoundPort>,
    /// The error from adopting this sandbox from an earlier daemon, if any.
    fault: Option<String>,
}

impl LocalNetworks {
    /// The network state of a running container.
    pub fn place(&self, container: &str) -> Option<Arc<NetworkSandbox>> {
        self.shown().places.get(container).cloned()
    }

    /// The network state of all running containers.
    pub fn places(&self) -> Vec<Arc<NetworkSandbox>> {
        self.shown().places.values().cloned().collect()
    }

    /// Subscribes to future events.
    pub fn events(&self) -> broadcast::Receiver<NetworkEvent> {
        self.0.events.subscribe()
    }

    fn shown(&self) -> MutexGuard<'_, Snapshot> {
        isolation::lock(&self.0.shown)
    }

    fn emit(&self, event: NetworkEvent) {
        // There may be no subscribers.
        let _ = self.0.events.send(event);
    }
}
