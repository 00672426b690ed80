//! Networks of one host, and the containers on them that are no tasks: bridges, macvlan and ipvlan, names, published ports.
//!
//! A network is a file until a container needs it; then it gets its device and its rules. Each run of a container has a
//! [`Place`], which is written down before anything of it is made, so that the next daemon goes on with it or removes it.
//! Devices and the table of the packet filter have other names than those of the cluster's data plane and of Docker.

mod addresses;
mod cables;
mod catalog;
mod devices;
mod error;
mod joining;
mod leaving;
mod names;
mod network;
mod options;
mod place;
mod ports;
mod recovery;
mod store;
mod succession;
mod wish;

pub(crate) use addresses::choose as choose_subnet;
pub use addresses::{AddressPool, Cidr, Pool};
pub(crate) use catalog::subnets_in_use;
pub use error::NetworkError;
pub(crate) use names::Overlay;
pub use network::{Driver, Network};
pub use place::{Binding, Endpoint, Place};
pub use wish::{ContainerPort, EndpointConfig, Joining, Lease, PortConfig, Request};

use crate::dns::{Names, Upstreams};
use crate::kernel::{Links, Namespace};
use crate::nft::{Filter, LocalRules};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::broadcast;
use tokio_util::task::AbortOnDropHandle;

/// The daemon's settings; all but the first and the last are about the default bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkDefaults {
    /// Where subnets are taken from; Docker's pools for a family that has none here.
    pub pools: Vec<AddressPool>,
    /// Its subnets, as far as they are given.
    pub subnets: Vec<Pool>,
    /// It has IPv6.
    pub ipv6: bool,
    /// Its options.
    pub options: BTreeMap<String, String>,
    /// What `host-gateway` stands for; the default bridge's addresses when empty.
    pub host_gateway: Vec<IpAddr>,
}

/// Where things are kept.
#[derive(Clone, Debug)]
pub struct Settings {
    /// For networks.
    pub data_dir: PathBuf,
    /// For containers' namespaces; it need not outlive a restart of the host.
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
    /// When.
    pub time: std::time::SystemTime,
    /// Who came or went.
    pub container: Option<String>,
}

/// This host's own networks. Cheap to clone. What changes something has to be awaited to its end.
#[derive(Clone)]
pub struct LocalNetworks(Arc<Shared>);

struct Shared {
    settings: Settings,
    host: Namespace,
    links: Links,
    upstreams: Upstreams,
    /// Changed only by who has the state; read without waiting for the kernel.
    shown: Mutex<Shown>,
    state: tokio::sync::Mutex<State>,
    events: broadcast::Sender<NetworkEvent>,
}

#[derive(Default)]
struct Shown {
    /// By id.
    networks: BTreeMap<String, Arc<Network>>,
    /// By the id of the container.
    places: BTreeMap<String, Arc<Place>>,
}

#[derive(Default)]
struct State {
    /// By the id of the container.
    sandboxes: BTreeMap<String, Sandbox>,
    /// Networks that have their device and rules, by id.
    active: BTreeSet<String>,
    /// Cables of containers that have ended, by the id of their place, until they are removed.
    lingering: BTreeMap<String, Vec<Endpoint>>,
    /// By the id of the network.
    names: BTreeMap<String, Arc<Names>>,
    overlays: BTreeMap<String, Overlay>,
    /// What the filter was told last.
    rules: Option<LocalRules>,
    filter: Filter,
    /// The last port that was chosen.
    last_port: u16,
    guard: Option<AbortOnDropHandle<()>>,
    /// What the last repair of devices and rules could not do.
    faults: Vec<String>,
}

/// A [`Place`], and what this process holds for it.
struct Sandbox {
    place: Place,
    namespace: Namespace,
    resolver: Option<names::Resolver>,
    /// What is held of `place.bindings`.
    held: Vec<ports::Held>,
    /// What this daemon could not go on with of what an earlier one had made.
    fault: Option<String>,
}

impl LocalNetworks {
    /// What a container has on networks while it runs.
    pub fn place(&self, container: &str) -> Option<Arc<Place>> {
        self.shown().places.get(container).cloned()
    }

    /// Those of all containers.
    pub fn places(&self) -> Vec<Arc<Place>> {
        self.shown().places.values().cloned().collect()
    }

    /// What happens from now on.
    pub fn events(&self) -> broadcast::Receiver<NetworkEvent> {
        self.0.events.subscribe()
    }

    fn shown(&self) -> MutexGuard<'_, Shown> {
        self.0.shown.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn emit(&self, event: NetworkEvent) {
        // Nobody may be listening.
        let _ = self.0.events.send(event);
    }
}
