//! Networks: what users ask for, what was allocated to services and tasks, and what one host has to know of it.

use crate::service::EndpointMode;
use crate::{Driver, Labels, Meta, NetworkId, NodeId, ServiceId, TaskId};
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The only driver that reaches over hosts.
pub const OVERLAY: &str = "overlay";

/// A network in the replicated state. Nearly all of it is written once, when it is created: what was asked for by the API,
/// the rest by the allocator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    /// Written once.
    pub id: NetworkId,
    /// Written by the store.
    pub meta: Meta,
    /// Written once.
    pub spec: Arc<NetworkSpec>,
    /// One of each family that it has, in the order asked for. They overlap those of no other network.
    pub subnets: Vec<Subnet>,
    /// Its number in VXLAN packets, which no other network has.
    pub vni: u32,
    /// The UDP port of its tunnels, on all hosts. Written once.
    pub data_port: u16,
    /// Addresses of the hosts themselves, by node: they pass on what comes to published ports. Only on the ingress network.
    /// Written by the allocator.
    pub hosts: Vec<HostPlace>,
    /// Containers that are no tasks, by their ids. Written as their nodes ask; they go with their node.
    pub standalone_containers: BTreeMap<String, Arc<StandaloneContainer>>,
}

/// A container that is no task, on an attachable network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandaloneContainer {
    /// Its id.
    pub container: String,
    /// Where it runs.
    pub node: NodeId,
    /// Its name there, and further ones.
    pub names: Vec<String>,
    /// One of each family, with the length of its subnet.
    pub addresses: Vec<IpNet>,
}

/// What a host has on a network for itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostPlace {
    /// The host.
    pub node: NodeId,
    /// One of each family, with the length of its subnet.
    pub addresses: Vec<IpNet>,
}

/// By which other hosts know a host's encrypted tunnels: a public key of X25519.
pub type TunnelKey = [u8; 32];

/// Docker's option of an overlay that makes its packets secret between hosts, whatever its value.
pub const ENCRYPTED: &str = "encrypted";

/// Our option of the network of published ports that hides clients from services on other hosts, as Docker does, whatever its
/// value.
const HIDES_CLIENTS: &str = "hide-clients";

/// Docker's option for the size of a network's packets.
pub const MTU: &str = "com.docker.network.driver.mtu";

/// The user's wish.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSpec {
    /// Unique among networks, compared as it is.
    pub name: String,
    /// Labels.
    pub labels: Labels,
    /// [`OVERLAY`], with its options as sent.
    pub driver: Driver,
    /// It has IPv6 addresses beside those of IPv4.
    pub ipv6: bool,
    /// It leads nowhere else.
    pub internal: bool,
    /// Containers that are no tasks may join it.
    pub attachable: bool,
    /// It carries what comes to published ports. There is one at most.
    pub ingress: bool,
    /// Subnets as sent; those that are missing are taken from the cluster's pools.
    pub subnets: Vec<SubnetSpec>,
}

impl NetworkSpec {
    /// No packet of it is on any wire in plain text.
    pub fn is_encrypted(&self) -> bool {
        self.driver.options.contains_key(ENCRYPTED)
    }

    /// The largest packet that was asked for. None when nothing was, or no number.
    pub fn mtu(&self) -> Option<u32> {
        self.driver.options.get(MTU)?.trim().parse().ok()
    }

    /// Services see the host that passes their clients on, not the clients.
    pub fn hides_clients(&self) -> bool {
        self.driver.options.contains_key(HIDES_CLIENTS)
    }
}

/// A subnet that was asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubnetSpec {
    /// The subnet.
    pub net: IpNet,
    /// Where addresses are taken from; the whole subnet when absent.
    pub range: Option<IpNet>,
    /// The gateway's address; the first one when absent.
    pub gateway: Option<IpAddr>,
}

/// A subnet that a network has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subnet {
    /// The subnet.
    pub net: IpNet,
    /// Where addresses are taken from: the subnet, or a part of it.
    pub range: IpNet,
    /// Never given to a task.
    pub gateway: IpAddr,
}

/// A port of a service that can be reached from outside.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Port {
    /// The resolver tells under it where the service listens; may be empty. Docker keeps it and does nothing with it.
    pub name: String,
    /// The protocol.
    pub protocol: Protocol,
    /// Where the service listens.
    pub target: u16,
    /// Where hosts listen; 0 in a specification is any that is free.
    pub published: u16,
    /// On which hosts.
    pub mode: PublishMode,
    /// The only address of the host at which it is reached; any when absent. For ports of one host alone.
    pub address: Option<IpAddr>,
}

/// Ports that services get on all hosts when nobody says which: Docker's range, from its beginning.
pub const FREE_PORTS: RangeInclusive<u16> = 30_000..=32_767;
/// Those that tasks get on their own host. Its end, so that the two seldom meet.
pub const OWN_PORTS: RangeInclusive<u16> = 31_000..=32_767;

/// What is carried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// The default.
    #[default]
    Tcp,
    /// Datagrams.
    Udp,
    /// Needs a kernel that has it.
    Sctp,
}

impl Protocol {
    /// The one of this name.
    pub fn named(name: &str) -> Option<Protocol> {
        let all = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];
        all.into_iter().find(|protocol| protocol.name() == name)
    }

    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Udp => "udp",
            Protocol::Sctp => "sctp",
        }
    }
}

/// On which hosts a port is published.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PublishMode {
    /// On all: any of them leads to any task.
    #[default]
    Ingress,
    /// On those that have a task, which leads to that one.
    Host,
}

/// How a service can be reached, as it was allocated. Written by the allocator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The ports of the specification with their numbers.
    pub ports: Vec<Port>,
    /// The virtual addresses, in the order of the specification's networks, after that of the ingress network.
    pub addresses: Vec<Attachment>,
}

/// Addresses on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attachment {
    /// The network.
    pub network: NetworkId,
    /// One of each family, with the length of its subnet.
    pub addresses: Vec<IpNet>,
}

/// First bytes of hardware addresses of tasks: locally administered, and Docker's.
pub const ENDPOINT_MAC: [u8; 2] = [0x02, 0x42];

/// The hardware address of a task with these addresses. It follows from them, so that every host knows it without being
/// told, and whoever gets a used address is found by everyone who remembers its last owner.
pub fn endpoint_mac(addresses: &[IpAddr]) -> Option<[u8; 6]> {
    let v4 = addresses.iter().find(|address| address.is_ipv4());
    let [a, b, c, d] = match v4.or_else(|| addresses.first())? {
        IpAddr::V4(address) => address.octets(),
        IpAddr::V6(address) => {
            let [.., a, b, c, d] = address.octets();
            [a, b, c, d]
        }
    };
    Some([ENDPOINT_MAC[0], ENDPOINT_MAC[1], a, b, c, d])
}

/// [`endpoint_mac`] as people write it; empty when there is none.
pub fn endpoint_mac_text(addresses: &[IpAddr]) -> String {
    let text = |mac: [u8; 6]| mac.map(|byte| format!("{byte:02x}")).join(":");
    endpoint_mac(addresses).map(text).unwrap_or_default()
}

/// One thing that a host has to know to carry the packets of its tasks. A host knows the networks of its tasks and the
/// ingress network, each with all that is on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A network.
    Network(Arc<Network>),
    /// A service on a network.
    Service(ServiceFact),
    /// A task on a network.
    Member(MemberFact),
}

/// Names a [`Fact`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FactKey {
    /// [`Fact::Network`].
    Network(NetworkId),
    /// [`Fact::Service`].
    Service(NetworkId, ServiceId),
    /// [`Fact::Member`].
    Member(NetworkId, TaskId),
}

/// A service on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceFact {
    /// The service.
    pub service: ServiceId,
    /// The network.
    pub network: NetworkId,
    /// The service's name there, and further ones.
    pub names: Vec<String>,
    /// What its names lead to.
    pub mode: EndpointMode,
    /// Its virtual addresses; none for DNS round robin.
    pub addresses: Vec<IpAddr>,
    /// On the ingress network what hosts publish, on others the ports with names.
    pub ports: Vec<Port>,
}

/// A task on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberFact {
    /// The task.
    pub task: TaskId,
    /// The network.
    pub network: NetworkId,
    /// Its service.
    pub service: ServiceId,
    /// Names that mean this task alone.
    pub names: Vec<String>,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Its node.
    pub node: NodeId,
    /// Where the node takes packets of overlays.
    pub host: IpAddr,
    /// The node also sends them from `host`. Up to 0.2 a node with several addresses may use another one.
    pub sends_from_host: bool,
    /// The node's, on encrypted networks only; none there means that it cannot be reached.
    pub tunnel_key: Option<TunnelKey>,
    /// New connections may go to it: it runs, is healthy, and is not about to stop.
    pub serves: bool,
}

impl MemberFact {
    /// A [`StandaloneContainer`] has its container's id for that of a task and that of a service.
    pub fn is_standalone_container(&self) -> bool {
        self.task.as_str() == self.service.as_str()
    }
}

/// What a host is told: everything, or what has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// Log index of the state that it shows.
    pub index: u64,
    /// What is not named is gone.
    pub complete: bool,
    /// New ones, and new versions of known ones.
    pub put: Vec<Fact>,
    /// What is gone; with a network all that is on it.
    pub removed: Vec<FactKey>,
}

impl Facts {
    /// Brings what a host knows up to date. Returns what differs from before, as it was; none is new.
    pub fn update(self, known: &mut BTreeMap<FactKey, Fact>) -> BTreeMap<FactKey, Option<Fact>> {
        let put: BTreeSet<FactKey> = match self.complete {
            true => self.put.iter().map(Fact::key).collect(),
            false => BTreeSet::new(),
        };
        let networks = self.removed.iter().filter_map(|key| match key {
            FactKey::Network(network) => Some(network),
            _ => None,
        });
        let networks: BTreeSet<&NetworkId> = networks.collect();
        let mut gone: Vec<FactKey> = Vec::new();
        if self.complete || !networks.is_empty() {
            let is_gone = |key: &&FactKey| {
                self.complete && !put.contains(key) || networks.contains(key.network())
            };
            gone.extend(known.keys().filter(is_gone).cloned());
        }
        let mut old = BTreeMap::new();
        for key in gone.into_iter().chain(self.removed) {
            if let Some(fact) = known.remove(&key) {
                old.insert(key, Some(fact));
            }
        }
        for fact in self.put {
            let key = fact.key();
            if known.get(&key) != Some(&fact) {
                let before = known.insert(key.clone(), fact);
                // What was removed above and is here again was there before.
                old.entry(key).or_insert(before);
            }
        }
        old
    }
}

impl Fact {
    /// Its key.
    pub fn key(&self) -> FactKey {
        match self {
            Fact::Network(network) => FactKey::Network(network.id.clone()),
            Fact::Service(fact) => FactKey::Service(fact.network.clone(), fact.service.clone()),
            Fact::Member(fact) => FactKey::Member(fact.network.clone(), fact.task.clone()),
        }
    }
}

impl FactKey {
    /// The network that it is about.
    pub fn network(&self) -> &NetworkId {
        match self {
            FactKey::Network(network)
            | FactKey::Service(network, _)
            | FactKey::Member(network, _) => network,
        }
    }
}
