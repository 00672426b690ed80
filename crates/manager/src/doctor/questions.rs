//! Who takes part in an examination, and who connects to whom.

use crate::dispatcher::Ability;
use model::doctor::Examination;
use model::network::{Protocol, PublishMode};
use model::{Node, NodeId, NodeState, Service, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use store::Store;

/// Hosts that try the published ports of another one: a way that is closed to one of them may be open to users.
const VISITORS: usize = 2;
/// Published ports that are tried on each host.
const MOST_PORTS: usize = 64;

/// A host that takes part.
#[derive(Clone, Debug)]
pub(super) struct Host {
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) addr: IpAddr,
    /// Where it takes packets of overlays, if not at `addr`.
    pub(super) data_path: Option<IpAddr>,
    /// Where it takes calls of other nodes, if it is a manager.
    pub(super) manager: Option<SocketAddr>,
    /// Where it takes connections as long as tasks may run there.
    pub(super) presence: Option<u16>,
}

/// Why one host connects to another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum What {
    /// The port of managers.
    Manager,
    /// The port by which managers see that tasks may run on.
    Presence,
    /// A service publishes the port and listens on another one.
    Published { service: String, target: u16 },
}

/// A connection that a host is asked to try.
#[derive(Clone, Debug)]
pub(super) struct Way {
    /// The place of the other host.
    pub(super) to: usize,
    pub(super) addr: SocketAddr,
    pub(super) what: What,
}

/// What is asked in one examination.
#[derive(Clone, Debug, Default)]
pub(super) struct Questions {
    /// By name.
    pub(super) hosts: Vec<Host>,
    pub(super) data_port: u16,
    pub(super) encrypted: bool,
    /// What each host connects to, by its place.
    pub(super) ways: Vec<Vec<Way>>,
    /// Nodes that nobody can ask, and how they are.
    pub(super) absent: Vec<(String, NodeState)>,
    /// What is left out, and why.
    pub(super) unchecked: Vec<String>,
}

impl Questions {
    /// What the host at this place is asked.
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
            connect: self.ways[place].iter().map(|way| way.addr).collect(),
        }
    }
}

/// All nodes that can be asked, and what.
pub(super) fn questions(view: &Store, able: &BTreeMap<NodeId, Ability>) -> Questions {
    let networks = view.cluster().map(|cluster| cluster.spec.networks.clone());
    let mut questions = Questions {
        data_port: networks.unwrap_or_default().data_port(),
        encrypted: view.networks().any(|network| network.spec.is_encrypted()),
        ..Questions::default()
    };
    let names = names(view);
    for node in view.nodes() {
        let name = names[&node.id].clone();
        let ability = able.get(&node.id);
        let (Some(ability), NodeState::Ready) = (ability, node.status.state) else {
            questions.absent.push((name, node.status.state));
            continue;
        };
        match node.status.addr.parse() {
            Ok(addr) if ability.examines => questions.hosts.push(Host {
                node: node.id.clone(),
                name,
                addr,
                data_path: node.description.as_ref().and_then(|d| d.data_path),
                manager: node.manager.as_ref().and_then(|m| m.addr.parse().ok()),
                presence: ability.presence_port,
            }),
            Ok(_) => {
                let text = format!("{name}: older version, which does not know how");
                questions.unchecked.push(text);
            }
            Err(_) => {
                let text = format!("{name}: the address from which it came is not known");
                questions.unchecked.push(text);
            }
        }
    }
    questions.hosts.sort_by(|a, b| a.name.cmp(&b.name));
    questions.ways = vec![Vec::new(); questions.hosts.len()];
    add_nodes(&mut questions);
    add_published(&mut questions, view);
    questions
}

/// The name of each node's host, or its id when others have the same name.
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

/// Everybody needs the managers, and any of these may lead and look for everybody.
fn add_nodes(questions: &mut Questions) {
    for (from, ways) in questions.ways.iter_mut().enumerate() {
        let others = questions.hosts.iter().enumerate();
        for (to, host) in others.filter(|(to, _)| *to != from) {
            if let Some(addr) = host.manager {
                let what = What::Manager;
                ways.push(Way { to, addr, what });
            }
            if let Some(port) = host.presence
                && questions.hosts[from].manager.is_some()
            {
                let (addr, what) = (SocketAddr::new(host.addr, port), What::Presence);
                ways.push(Way { to, addr, what });
            }
        }
    }
}

/// A port that some hosts publish.
struct Published {
    service: String,
    port: u16,
    target: u16,
    /// None for all.
    nodes: Option<BTreeSet<NodeId>>,
}

fn add_published(questions: &mut Questions, view: &Store) {
    let services = view.services().flat_map(|service| published(view, service));
    let all: Vec<Published> = services.collect();
    if all.len() > MOST_PORTS {
        let more = all.len() - MOST_PORTS;
        let text = format!("{more} more published ports: {MOST_PORTS} are tried");
        questions.unchecked.push(text);
    }
    let count = questions.hosts.len();
    for (to, host) in questions.hosts.iter().enumerate() {
        // The next ones, and a host that is alone itself.
        let visitors = (1..=VISITORS).map(|step| (to + step) % count);
        let visitors: BTreeSet<usize> = visitors.filter(|from| *from != to || count == 1).collect();
        for published in all.iter().take(MOST_PORTS) {
            let nodes = published.nodes.as_ref();
            if nodes.is_some_and(|nodes| !nodes.contains(&host.node)) {
                continue;
            }
            for from in &visitors {
                questions.ways[*from].push(Way {
                    to,
                    addr: SocketAddr::new(host.addr, published.port),
                    what: What::Published {
                        service: published.service.clone(),
                        target: published.target,
                    },
                });
            }
        }
    }
}

/// The TCP ports of a service with a task that answers there.
fn published(view: &Store, service: &Service) -> Vec<Published> {
    let tasks = view.tasks_of_service(&service.id);
    let running = tasks.filter(|task| {
        task.is_wanted() && task.status.state == TaskState::Running && task.status.error.is_empty()
    });
    let nodes: BTreeSet<NodeId> = running.filter_map(|task| task.node.clone()).collect();
    if nodes.is_empty() {
        return Vec::new();
    }
    let ports = service.endpoint.ports.iter();
    let ports = ports.filter(|port| port.protocol == Protocol::Tcp && port.published != 0);
    let published = ports.map(|port| Published {
        service: service.spec.name.clone(),
        port: port.published,
        target: port.target,
        nodes: match port.mode {
            PublishMode::Ingress => None,
            PublishMode::Host => Some(nodes.clone()),
        },
    });
    published.collect()
}
