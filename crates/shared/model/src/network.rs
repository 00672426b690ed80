//! Networks: their specs, the allocations of services and tasks, and the facts that each host needs.

use crate::service::EndpointMode;
use crate::{Driver, Labels, Meta, NetworkId, NodeId, ServiceId, TaskId};
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// The only driver that spans hosts.
pub const OVERLAY: &str = "overlay";

/// A network in the replicated state. Nearly all of it is written once, at creation: the spec by the API, the rest by
/// the allocator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    /// Written once.
    pub id: NetworkId,
    /// Written by the store.
    pub meta: Meta,
    /// Written once.
    pub spec: Arc<NetworkSpec>,
    /// One subnet for each address family, in the order requested. They do not overlap those of any other network.
    pub subnets: Vec<Subnet>,
    /// Its unique VXLAN network identifier.
    pub vni: u32,
    /// The UDP port of its tunnels, on all hosts. Written once.
    pub data_port: u16,
    /// The host endpoints, by node, through which hosts forward traffic for published ports. Only the ingress network
    /// has them. Written by the allocator.
    pub hosts: Vec<HostEndpoint>,
    /// Standalone containers, by ID. Written at their node's request, and removed with their node.
    pub standalone_containers: BTreeMap<String, Arc<StandaloneContainer>>,
}

/// A standalone container on an attachable network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandaloneContainer {
    /// Its id.
    pub container: String,
    /// The node that it runs on.
    pub node: NodeId,
    /// Its name and aliases on the network.
    pub names: Vec<String>,
    /// One address for each family, with the subnet's prefix length.
    pub addresses: Vec<IpNet>,
}

/// A host's own addresses on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostEndpoint {
    /// The host.
    pub node: NodeId,
    /// One address for each family, with the subnet's prefix length.
    pub addresses: Vec<IpNet>,
}

/// The X25519 public key that identifies a host's encrypted tunnels to other hosts.
pub type TunnelKey = [u8; 32];

/// Docker's overlay option that encrypts traffic between hosts. Its value is ignored.
pub const ENCRYPTED: &str = "encrypted";

/// A Starling option of the ingress network that hides client addresses from services on other hosts, as Docker does.
/// Its value is ignored.
const HIDES_CLIENTS: &str = "hide-clients";

/// Docker's option for a network's MTU.
pub const MTU: &str = "com.docker.network.driver.mtu";

/// The network that the user requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkSpec {
    /// Unique among networks; case-sensitive.
    pub name: String,
    /// Labels.
    pub labels: Labels,
    /// [`OVERLAY`], with its options as sent.
    pub driver: Driver,
    /// Whether it has IPv6 addresses in addition to IPv4.
    pub ipv6: bool,
    /// Whether it has no external connectivity.
    pub internal: bool,
    /// Whether standalone containers may attach to it.
    pub attachable: bool,
    /// Whether it carries the traffic of published ports. There is at most one ingress network.
    pub ingress: bool,
    /// Subnets as sent; those that are missing are taken from the cluster's pools.
    pub subnets: Vec<SubnetSpec>,
}

impl NetworkSpec {
    /// The network of published ports that a swarm has unless the user creates another. The name is Docker's.
    pub fn default_ingress() -> NetworkSpec {
        NetworkSpec {
            name: "ingress".into(),
            driver: Driver {
                name: OVERLAY.into(),
                ..Driver::default()
            },
            ingress: true,
            ..NetworkSpec::default()
        }
    }

    /// Whether all of its traffic between hosts is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.driver.options.contains_key(ENCRYPTED)
    }

    /// The requested MTU; `None` if the option is missing or not a number.
    pub fn mtu(&self) -> Option<u32> {
        self.driver.options.get(MTU)?.trim().parse().ok()
    }

    /// Whether services see the address of the forwarding host instead of the client's.
    pub fn hides_clients(&self) -> bool {
        self.driver.options.contains_key(HIDES_CLIENTS)
    }
}

/// A requested subnet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SubnetSpec {
    /// The subnet.
    pub net: IpNet,
    /// The range from which addresses are allocated; the whole subnet when absent.
    pub range: Option<IpNet>,
    /// The gateway's address; the first one when absent.
    pub gateway: Option<IpAddr>,
}

/// An allocated subnet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subnet {
    /// The subnet.
    pub net: IpNet,
    /// The range from which addresses are allocated: the subnet, or a part of it.
    pub range: IpNet,
    /// The gateway's address, which is never given to a task.
    pub gateway: IpAddr,
}

/// A port of a service that can be reached from outside.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Port {
    /// The name under which the resolver reports the target port; may be empty. Docker stores it but does not use it.
    pub name: String,
    /// The protocol.
    pub protocol: Protocol,
    /// The port on which the service listens.
    pub target: u16,
    /// The port on which hosts listen. In a spec, 0 means any free port.
    pub published: u16,
    /// Which hosts publish it.
    pub mode: PublishMode,
    /// The host address to publish on; all addresses when absent. Only for host mode.
    pub address: Option<IpAddr>,
}

/// The range for ingress ports that the spec leaves open. It is Docker's, and is allocated from its start.
pub const FREE_PORTS: RangeInclusive<u16> = 30_000..=32_767;
/// The range for host-mode ports that the spec leaves open. It is the end of [`FREE_PORTS`], so the two rarely collide.
pub const OWN_PORTS: RangeInclusive<u16> = 31_000..=32_767;

/// A transport protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// The default.
    #[default]
    Tcp,
    /// Datagrams.
    Udp,
    /// Needs kernel support.
    Sctp,
}

impl Protocol {
    /// The protocol with this name.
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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PublishMode {
    /// On all hosts, each of which forwards to any task.
    #[default]
    Ingress,
    /// Only on hosts that run a task, each of which forwards to its own task.
    Host,
}

/// A service's allocated ports and virtual addresses. Written by the allocator.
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
    /// One address for each family, with the subnet's prefix length.
    pub addresses: Vec<IpNet>,
}

/// The prefix of tasks' MAC addresses: locally administered, and the same as Docker's.
pub const ENDPOINT_MAC: [u8; 2] = [0x02, 0x42];

/// The MAC address of a task with these IP addresses. It is derived from them, so every host can compute it, and cached
/// neighbor entries stay valid when an address is reused.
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

/// [`endpoint_mac`] in the usual notation; empty when there is none.
pub fn endpoint_mac_text(addresses: &[IpAddr]) -> String {
    let text = |mac: [u8; 6]| mac.map(|byte| format!("{byte:02x}")).join(":");
    endpoint_mac(addresses).map(text).unwrap_or_default()
}

/// One fact that a host needs to route its tasks' traffic. A host receives the networks of its tasks and the ingress
/// network, each with all of its services and members. Copies share their content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// A network.
    Network(Arc<Network>),
    /// A service on a network.
    Service(Arc<ServiceFact>),
    /// A task on a network.
    Member(Arc<MemberFact>),
}

/// Identifies a [`Fact`].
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
    /// The service's name and aliases on the network.
    pub names: Vec<String>,
    /// How its names resolve.
    pub mode: EndpointMode,
    /// Its virtual addresses; none for DNS round robin.
    pub addresses: Vec<IpAddr>,
    /// On the ingress network, the published ports; on other networks, the named ports.
    pub ports: Vec<Port>,
    /// On the ingress network, the TCP ports of its routes. Only hosts may connect to them.
    pub routed_ports: Vec<u16>,
    /// Whether a task serves or a successor is on its way. While none serves, clients then wait instead of being refused.
    pub expects_task: bool,
    /// On the ingress network, the tasks to which `ports` do not apply, because their own spec has other ones.
    pub task_ports: Vec<TaskPorts>,
}

/// Tasks of one service that the same published ports lead to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskPorts {
    /// The tasks.
    pub tasks: Vec<TaskId>,
    /// All of those ports, each with the target of these tasks.
    pub ports: Vec<Port>,
}

/// How long a request or a connection waits for a task. Most clients and load balancers allow at least that much.
pub const QUEUE_TIME: Duration = Duration::from_secs(30);
/// How long a service may lack a task before its clients are refused at once again. Each host measures that itself, so it
/// applies without a leader too. It covers a failover, or a grace period and a slow start.
pub const LONGEST_GAP: Duration = Duration::from_secs(120);

/// A task on a network.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MemberFact {
    /// The task.
    pub task: TaskId,
    /// The network.
    pub network: NetworkId,
    /// Its service.
    pub service: ServiceId,
    /// Names that resolve to this task, whether or not it serves.
    pub names: Vec<String>,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Its node.
    pub node: NodeId,
    /// The address at which the node receives overlay traffic.
    pub host: IpAddr,
    /// Whether the node also sends overlay traffic from `host`. Every node does, but 0.7.0 needs to be told.
    pub sends_from_host: bool,
    /// The node's key, on encrypted networks only. There, `None` means that the node is unreachable.
    pub tunnel_key: Option<TunnelKey>,
    /// Whether it may receive new connections: it is running, healthy, and not about to stop.
    pub serves: bool,
    /// Whether its process has started, but has yet to pass its checks. It gets the connections to its service's names
    /// while no task serves, because its health check, or one that it waits for, may use those names.
    pub starts: bool,
}

impl MemberFact {
    /// Whether this is a [`StandaloneContainer`], which uses its container ID as both the task and the service ID.
    pub fn is_standalone_container(&self) -> bool {
        self.task.as_str() == self.service.as_str()
    }
}

/// The facts sent to a host: the full set, or the changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// The log index of the state that this message reflects.
    pub index: u64,
    /// Whether this is the full set: facts that it does not name are removed.
    pub complete: bool,
    /// New and changed facts.
    pub put: Vec<Fact>,
    /// Removed facts. Removing a network removes everything on it.
    pub removed: Vec<FactKey>,
}

impl Facts {
    /// One message with the effect of all these, and at most one fact per key. Removals are applied first, so a network
    /// may be in both `removed` and `put`.
    pub fn merged(messages: Vec<Facts>) -> Facts {
        let mut all = Facts::default();
        let (mut put, mut removed) = (BTreeMap::<FactKey, Fact>::new(), BTreeSet::new());
        for facts in messages {
            if facts.complete {
                (all.complete, all.index) = (true, 0);
                put.clear();
                removed.clear();
            }
            all.index = all.index.max(facts.index);
            for key in facts.removed {
                match &key {
                    FactKey::Network(network) => put.retain(|key, _| key.network() != network),
                    _ => _ = put.remove(&key),
                }
                removed.insert(key);
            }
            for fact in facts.put {
                let key = fact.key();
                if !matches!(key, FactKey::Network(_)) {
                    removed.remove(&key);
                }
                put.insert(key, fact);
            }
        }
        all.put.extend(put.into_values());
        all.removed.extend(removed);
        all
    }

    /// Applies this message to `known`. Returns the old value of each changed fact, or `None` for a new one.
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
                // Keep the old value of a fact that was removed above and is now put again.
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
