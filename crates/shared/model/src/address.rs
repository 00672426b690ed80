//! Floating addresses: each is held and announced by one node at a time.

use crate::constraint::Constraint;
use crate::{Node, NodeId, ServiceId, TaskSpec, Timestamp, constraint};
use ipnet::IpNet;
use std::net::IpAddr;
use std::time::Duration;

/// The maximum floating addresses of a swarm. They are part of the cluster object, which every move copies.
pub const MAX_ADDRESSES: usize = 64;
/// The most routed services whose tasks a holder tries to reach. Each costs a connection every few seconds.
pub const MAX_CHECKED_SERVICES: usize = 16;
/// How long a planned move waits for the requests that are running when it begins. The former holder still accepts
/// new connections in this time.
pub const FINISH_LIMIT: Duration = Duration::from_secs(10);
/// How long a planned move waits after [`FINISH_LIMIT`] for the requests that began later. New connections wait
/// meanwhile, so this is below the 3 s after which a client repeats its SYN.
pub const PAUSE_LIMIT: Duration = Duration::from_millis(2500);

/// The variable that tells the job the address, without its prefix length.
const ADDRESS_VARIABLE: &str = "STARLING_ADDRESS";
/// The variable that tells the job the holder's host name.
const NODE_VARIABLE: &str = "STARLING_NODE";
/// The key of the constraint that keeps the job on the holder.
const NODE_ID: &str = "node.id";
/// Stands for the holder's ID while there is none. No node has it, so the job waits.
const NO_HOLDER: &str = "no-holder";

/// The floating address that the operator requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressSpec {
    /// The address, with the prefix length of its link. The address alone identifies it.
    pub address: IpNet,
    /// The device that gets it; when empty, the one with an address in its subnet, else that of the default route.
    pub interface: String,
    /// Which nodes may hold it, like the placement constraints of a service.
    pub constraints: Vec<String>,
    /// The name of a job that runs on each new holder; empty for none.
    pub on_move: String,
    /// The name of the provider that is told of each new holder; empty for none.
    pub provider: String,
}

impl AddressSpec {
    /// Whether the holder's announcements on its link decide where the traffic goes, and not a provider.
    pub fn is_on_link(&self) -> bool {
        self.on_move.is_empty() && self.provider.is_empty()
    }
}

/// A floating address in the replicated state. All but the spec is written by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FloatingAddress {
    /// Written once.
    pub spec: AddressSpec,
    /// The node that holds it.
    pub holder: Option<NodeId>,
    /// Rises with every change of the holder.
    pub generation: u64,
    /// When the holder last changed.
    pub moved_at: Timestamp,
    /// Why it last moved, or why no node holds it, for the user.
    pub reason: String,
    /// Whether its holder is known not to serve it, and no node would do better. The reason says why.
    pub is_unserved: bool,
    /// The earlier holders, oldest first, beginning with the last one that the provider has confirmed. They all keep
    /// the address, because clients may still be sent to any of them.
    pub former_holders: Vec<NodeId>,
}

impl FloatingAddress {
    /// Whether the node satisfies its constraints.
    pub fn admits(&self, node: &Node) -> bool {
        constraint::all_match(&self.spec.constraints, node)
    }

    /// The template of its job, as it runs on `holder` and nowhere else.
    pub fn job_on(&self, template: &TaskSpec, holder: Option<&Node>) -> TaskSpec {
        let mut task = without_node(template);
        let id = holder.map_or(NO_HOLDER, |it| it.id.as_str());
        let placement = task.placement.get_or_insert_default();
        placement.constraints.push(format!("{NODE_ID}=={id}"));
        let name = holder.map_or("", |it| it.hostname());
        task.container.env.extend([
            format!("{ADDRESS_VARIABLE}={}", self.spec.address.addr()),
            format!("{NODE_VARIABLE}={name}"),
        ]);
        task
    }
}

/// The template without the constraint and the variables of [`FloatingAddress::job_on`]; `None` if it lacks the
/// variables. Managers of 0.4.0 stored these additions in the job's spec.
pub fn without_holder(template: &TaskSpec) -> Option<TaskSpec> {
    let env = &template.container.env;
    let has = |variable| env.iter().any(|line| sets(line, variable));
    (has(ADDRESS_VARIABLE) && has(NODE_VARIABLE)).then(|| without_node(template))
}

fn without_node(template: &TaskSpec) -> TaskSpec {
    let mut task = template.clone();
    if let Some(placement) = &mut task.placement {
        placement.constraints.retain(|text| !names_a_node(text));
    }
    let env = &mut task.container.env;
    env.retain(|line| !sets(line, ADDRESS_VARIABLE) && !sets(line, NODE_VARIABLE));
    task
}

fn sets(line: &str, variable: &str) -> bool {
    line.split('=').next() == Some(variable)
}

fn names_a_node(constraint: &str) -> bool {
    Constraint::parse(constraint)
        .is_ok_and(|it| it.key().eq_ignore_ascii_case(NODE_ID) && it.wanted().is_some())
}

/// An address that a node is to hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldAddress {
    /// As in [`AddressSpec`].
    pub address: IpNet,
    /// As in [`AddressSpec`].
    pub interface: String,
    /// As in [`FloatingAddress`].
    pub generation: u64,
    /// The address is about to move: the node lets its requests finish, and then says so.
    pub finishes: bool,
    /// The address is about to be added: the node does not hold it, but says whether a machine on its link does.
    pub only_probes: bool,
    /// Another node holds it, and this one says whether its requests to the address are answered.
    pub only_checks: bool,
}

impl HeldAddress {
    /// Whether the node is to have the address.
    pub fn is_held(&self) -> bool {
        !self.only_probes && !self.only_checks
    }
}

/// What a node has found out about an address with [`HeldAddress::only_checks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedAddress {
    /// The address.
    pub address: IpAddr,
    /// As in [`HeldAddress`].
    pub generation: u64,
    /// False after several requests in a row without an answer.
    pub is_reached: bool,
}

/// Which of the first [`MAX_CHECKED_SERVICES`] routed services a node's router could not forward to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskChecks {
    /// The services of which no task has answered for some seconds.
    pub unreached: Vec<ServiceId>,
    /// The services of which, at least once recently, no task has answered. This includes all of `unreached`.
    pub missed: Vec<ServiceId>,
}

/// What a node has found out about an address that is about to be added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbedAddress {
    /// The address.
    pub address: IpAddr,
    /// The MAC address of the machine that has it; empty if none has answered.
    pub owner: String,
}
