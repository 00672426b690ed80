//! Selects the hosts that take part in an examination, and the connections that each one tries.

use model::doctor::Examination;
use model::encryption::Encryption;
use model::network::{Protocol, PublishMode, TunnelKey};
use model::{Node, NodeId, NodeState, Service, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use store::Store;

/// The number of hosts that probe each host's published ports. A port that is closed to one may be open to users.
const PROBING_HOSTS: usize = 2;
/// The maximum number of published ports that are probed on each host.
const MAX_PORTS: usize = 64;

/// A host that takes part.
#[derive(Clone, Debug)]
pub(super) struct Host {
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) addr: IpAddr,
    /// The address for overlay traffic, if it differs from `addr`.
    pub(super) data_path: Option<IpAddr>,
    /// The manager address, if the host is a manager.
    pub(super) manager: Option<SocketAddr>,
    /// The port on which the host accepts connections while tasks may be running.
    pub(super) presence: Option<u16>,
    /// The port for transfers. It is 0 if the host can only fetch, and absent if its version has no transfers.
    pub(super) transfers: Option<u16>,
}

/// Why one host connects to another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PortKind {
    /// The manager port.
    Manager,
    /// The presence port, which managers probe to see whether tasks may still be running.
    Presence,
    /// The port on which a node sends images and volumes to other nodes.
    Transfers,
    /// A published port of a service that listens on `target`.
    Published { service: String, target: u16 },
}

/// A connection that a host is asked to try.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    /// The index of the target host.
    pub(super) to: usize,
    pub(super) addr: SocketAddr,
    pub(super) what: PortKind,
}

/// A node that has no session.
#[derive(Clone, Debug)]
pub(super) struct Absent {
    pub(super) name: String,
    pub(super) state: NodeState,
    /// Whether it is in the Raft group.
    pub(super) is_member: bool,
}

/// The checks of one examination.
#[derive(Clone, Debug, Default)]
pub(super) struct ProbePlan {
    /// The hosts, sorted by name.
    pub(super) hosts: Vec<Host>,
    pub(super) data_port: u16,
    pub(super) encrypted: bool,
    /// Whether no network uses the plain tunnels, so that their port may be closed.
    pub(super) is_all_encrypted: bool,
    /// See [`Examination::former_keys`].
    pub(super) former_keys: Vec<TunnelKey>,
    pub(super) has_autolock: bool,
    /// The connections that each host tries, by host index.
    pub(super) paths: Vec<Vec<Connection>>,
    /// The unreachable nodes.
    pub(super) absent: Vec<Absent>,
    /// The skipped checks, with reasons.
    pub(super) unchecked: Vec<String>,
}

impl ProbePlan {
    /// The request for the host at this index.
    pub(super) fn of(&self, number: u32, place: usize) -> Examination {
        Examination {
            number,
            place,
            hosts: self
                .hosts
                .iter()
                .map(|host| host.data_path.unwrap_or(host.addr))
                .collect(),
            data_port: self.data_port,
            encrypted: self.encrypted,
            connect: self.paths[place].iter().map(|path| path.addr).collect(),
            former_keys: self.former_keys.clone(),
        }
    }
}

/// Selects the nodes to examine and their checks.
pub(super) fn probe_plan(
    view: &Store,
    presence_ports: &BTreeMap<NodeId, Option<u16>>,
    transfer_ports: &BTreeMap<NodeId, u16>,
) -> ProbePlan {
    let networks = view.cluster().map(|cluster| cluster.spec.networks.clone());
    let mut plan = ProbePlan {
        data_port: networks.unwrap_or_default().data_port(),
        is_all_encrypted: view.encryption() == Encryption::On,
        has_autolock: view.has_autolock(),
        encrypted: view.encryption() != Encryption::Off
            || view.networks().any(|network| network.spec.is_encrypted()),
        ..ProbePlan::default()
    };
    let names = names(view);
    for node in view.nodes() {
        let name = names[&node.id].clone();
        let session = presence_ports.get(&node.id);
        let (Some(presence), NodeState::Ready) = (session, node.status.state) else {
            plan.absent.push(Absent {
                name,
                state: node.status.state,
                is_member: node.manager.is_some(),
            });
            continue;
        };
        match node.status.addr.parse() {
            Ok(addr) => plan.hosts.push(Host {
                node: node.id.clone(),
                name,
                addr,
                data_path: node.description.as_ref().and_then(|d| d.data_path),
                manager: manager_addr(node),
                presence: *presence,
                transfers: transfer_ports.get(&node.id).copied(),
            }),
            Err(_) => {
                let text = format!("{name}: its source address is unknown");
                plan.unchecked.push(text);
            }
        }
    }
    plan.hosts.sort_by(|a, b| a.name.cmp(&b.name));
    plan.paths = vec![Vec::new(); plan.hosts.len()];
    plan.former_keys = former_keys(view, &plan.hosts);
    add_nodes(&mut plan);
    if !view.is_closed() {
        add_published(&mut plan, view);
    }
    plan
}

fn former_keys(view: &Store, hosts: &[Host]) -> Vec<TunnelKey> {
    let key = |node: &Arc<Node>| node.description.as_ref()?.tunnel_key;
    let addresses = BTreeSet::from_iter(hosts.iter().map(|it| it.data_path.unwrap_or(it.addr)));
    let present = BTreeSet::from_iter(hosts.iter().filter_map(|it| key(view.node(&it.node)?)));
    let alike = |node: &&Arc<Node>| node.data_path().is_some_and(|it| addresses.contains(&it));
    let keys = view.nodes().filter(alike).filter_map(key);
    keys.filter(|it| !present.contains(it)).collect()
}

/// Where the node's manager listens. A locked one does not, and reports that itself.
fn manager_addr(node: &Node) -> Option<SocketAddr> {
    let is_locked = node.description.as_ref().is_some_and(|it| it.is_locked);
    let manager = node.manager.as_ref().filter(|_| !is_locked)?;
    manager.addr.parse().ok()
}

/// Each node's hostname, or its ID if the hostname is not unique.
fn names(view: &Store) -> BTreeMap<NodeId, String> {
    let hostname = |node: &Node| {
        let description = node.description.as_ref();
        description.map(|description| description.hostname.clone())
    };
    let mut seen = BTreeSet::new();
    let all = view.nodes().filter_map(|node| hostname(node));
    let twice: BTreeSet<String> = all.filter(|name| !seen.insert(name.clone())).collect();
    let name = |node: &Arc<Node>| {
        let name = hostname(node).filter(|name| !name.is_empty() && !twice.contains(name));
        (node.id.clone(), name.unwrap_or_else(|| node.id.to_string()))
    };
    view.nodes().map(name).collect()
}

/// Every node must reach the managers, and any manager may become the leader and probe every node. Transfers take
/// place between any two nodes that support them; a node that cannot listen reports that itself.
pub(super) fn add_nodes(plan: &mut ProbePlan) {
    for (from, paths) in plan.paths.iter_mut().enumerate() {
        let others = plan.hosts.iter().enumerate();
        for (to, host) in others.filter(|(to, _)| *to != from) {
            if let Some(addr) = host.manager {
                let what = PortKind::Manager;
                paths.push(Connection { to, addr, what });
            }
            if let Some(port) = host.presence
                && plan.hosts[from].manager.is_some()
            {
                let (addr, what) = (SocketAddr::new(host.addr, port), PortKind::Presence);
                paths.push(Connection { to, addr, what });
            }
            if let Some(port @ 1..) = host.transfers
                && plan.hosts[from].transfers.is_some()
            {
                let (addr, what) = (SocketAddr::new(host.addr, port), PortKind::Transfers);
                paths.push(Connection { to, addr, what });
            }
        }
    }
}

/// A port that some hosts publish.
struct Published {
    service: String,
    port: u16,
    target: u16,
    /// The nodes that publish the port, or `None` for all nodes.
    nodes: Option<Arc<BTreeSet<NodeId>>>,
}

fn add_published(plan: &mut ProbePlan, view: &Store) {
    let mut ports = view.services().flat_map(|service| published(view, service));
    let all: Vec<Published> = ports.by_ref().take(MAX_PORTS).collect();
    let more = ports.count();
    if more > 0 {
        let text = format!("{more} more published ports: {MAX_PORTS} are tried");
        plan.unchecked.push(text);
    }
    let count = plan.hosts.len();
    for (to, host) in plan.hosts.iter().enumerate() {
        // Probe from the following hosts. The only host of a cluster probes itself.
        let visitors = (1..=PROBING_HOSTS).map(|step| (to + step) % count);
        let visitors: BTreeSet<usize> = visitors.filter(|from| *from != to || count == 1).collect();
        for published in &all {
            let nodes = published.nodes.as_ref();
            if nodes.is_some_and(|nodes| !nodes.contains(&host.node)) {
                continue;
            }
            for from in &visitors {
                plan.paths[*from].push(Connection {
                    to,
                    addr: SocketAddr::new(host.addr, published.port),
                    what: PortKind::Published {
                        service: published.service.clone(),
                        target: published.target,
                    },
                });
            }
        }
    }
}

/// The published TCP ports of a service that has a running task.
fn published(view: &Store, service: &Service) -> Vec<Published> {
    let tasks = view.tasks_of_service(&service.id);
    let running = tasks.filter(|task| {
        task.is_wanted() && task.status.state == TaskState::Running && task.status.error.is_empty()
    });
    let nodes: BTreeSet<NodeId> = running.filter_map(|task| task.node.clone()).collect();
    if nodes.is_empty() {
        return Vec::new();
    }
    let (nodes, ports) = (Arc::new(nodes), service.endpoint.ports.iter());
    let ports = ports.filter(|port| port.protocol == Protocol::Tcp && port.published != 0);
    // A port at another address than the node's, such as 127.0.0.1, is not meant for the other hosts.
    let is_at = |id: &NodeId, address: IpAddr| {
        (view.node(id)).is_some_and(|it| it.status.addr.parse() == Ok(address))
    };
    let published = ports.map(|port| Published {
        service: service.spec.name.clone(),
        port: port.published,
        target: port.target,
        nodes: (port.mode == PublishMode::Host).then(|| match port.address {
            None => Arc::clone(&nodes),
            Some(address) => {
                let open = nodes.iter().filter(|id| is_at(id, address));
                Arc::new(open.cloned().collect())
            }
        }),
    });
    let published = published.filter(|it| it.nodes.as_ref().is_none_or(|it| !it.is_empty()));
    published.collect()
}
