//! Nodes: the hosts of a cluster.

use crate::feature::Release;
use crate::network::TunnelKey;
use crate::task::{GenericResource, Platform, Resources};
use crate::trust::CertificateRecord;
use crate::{Feature, Features, Labels, Meta, NodeId, Timestamp};
use ipnet::IpNet;
use std::net::IpAddr;
use std::time::Duration;

/// How an operator ends a hold.
pub const END_HOLD: &str = "run 'starling swarm end-hold'";

/// A node in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Written once, when its certificate was issued.
    pub id: NodeId,
    /// Written by the store.
    pub meta: Meta,
    /// Written by the API.
    pub spec: NodeSpec,
    /// The role that its certificates carry: follows `spec.role`, after the Raft group did. Written by the leader.
    pub role: Role,
    /// The description that the node reported. Written by the dispatcher from its session.
    pub description: Option<NodeDescription>,
    /// Liveness. Written by the leader.
    pub status: NodeStatus,
    /// Its key and certificate; `None` for a node up to 0.2.0. Written by the CA from the node's reports.
    pub certificate: Option<CertificateRecord>,
    /// Set while it is a member of the Raft group. Written by the leader when membership changes.
    pub manager: Option<ManagerStatus>,
    /// Its copies of claimed volumes. Written by the store, from the node's reports and the decisions about them.
    pub copies: crate::volume::copies::Copies,
}

impl Node {
    /// The name shown to users: the node's ID until it has reported a description.
    pub fn hostname(&self) -> &str {
        let name = self.description.as_ref().map(|d| d.hostname.as_str());
        name.filter(|name| !name.is_empty())
            .unwrap_or(self.id.as_str())
    }

    /// The features that it announced; those of the floor until it has reported a description.
    pub fn features(&self) -> Features {
        let description = self.description.as_ref();
        description.map(|d| d.features).unwrap_or_default()
    }

    /// Whether it announced `feature`.
    pub fn has(&self, feature: Feature) -> bool {
        self.features().has(feature)
    }

    /// Why it gets no work, if it was below the floor when it last had a session.
    pub fn refusal_below_floor(&self) -> Option<String> {
        let description = self.description.as_ref()?;
        let refusal =
            || crate::feature::refusal_below_floor(self.hostname(), &description.engine_version);
        description.features.is_below_floor().then(refusal)
    }

    /// The earlier release at which its daemon's `hold-version` keeps it. No field says so, because that release must read
    /// the log: a held node announces its own version with that release's features.
    pub fn held_at(&self) -> Option<Release> {
        let description = self.description.as_ref()?;
        let is_announced = |it: &Release| description.features.has_all(it.features());
        let announced = Release::ALL.into_iter().rfind(is_announced)?;
        let runs = crate::feature::version_numbers(&description.engine_version)?;
        let can_hold = (Release::OLDEST_HOLD..Release::CURRENT).contains(&announced);
        (can_hold && runs > announced.numbers()).then_some(announced)
    }

    /// Tells the user that `what` is refused, because it needs all nodes and this one is older, or held.
    pub fn refusal_as_outdated(&self, what: &str) -> String {
        let host = self.hostname();
        if let Some(version) = self.held_at().map(Release::version) {
            let lost = match self.status.state {
                NodeState::Down => {
                    format!("if it is lost, remove it with 'starling node rm {host}'; otherwise ")
                }
                _ => String::new(),
            };
            return format!(
                "node {host} is held at version {version}, which does not know {what}: {lost}{END_HOLD}"
            );
        }
        match self.status.state {
            // A host that is lost cannot be upgraded.
            NodeState::Down => format!(
                "node {host} is down, and runs a version of starling that does not know {what}: if it is lost, remove it with 'starling node rm {host}'; otherwise upgrade it first"
            ),
            _ => crate::feature::Outdated::Node(host).refusal(what),
        }
    }

    /// The address at which it receives overlay traffic.
    pub fn data_path(&self) -> Option<IpAddr> {
        let own = self.description.as_ref().and_then(|it| it.data_path);
        own.or_else(|| self.status.addr.parse().ok())
    }

    /// See [`NodeDescription::routes`].
    pub fn routes(&self) -> &[IpNet] {
        self.description.as_ref().map_or(&[], |it| &it.routes)
    }

    /// See [`NodeDescription::disk_nearly_full`].
    pub fn disk_nearly_full(&self) -> bool {
        self.description
            .as_ref()
            .is_some_and(|d| d.disk_nearly_full)
    }
}

/// The node settings that the operator requested.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeSpec {
    /// An arbitrary name, rarely used; the host name is in the description.
    pub name: String,
    /// Labels that constraints see as `node.labels.…`.
    pub labels: Labels,
    /// The desired role; see [`Node::role`].
    pub role: Role,
    /// Whether it accepts tasks.
    pub availability: Availability,
    /// How tasks leave during a drain; when absent, as with no limit and no order. A Starling extension.
    pub drain: Option<DrainConfig>,
}

/// How tasks leave a node that is drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrainConfig {
    /// How many of the node's tasks move at the same time; 0 means all.
    pub parallelism: u64,
    /// With start-first, a task is stopped when its replacement runs elsewhere. With stop-first, it is stopped even if
    /// that finds no node. If the order is unset, each service's own applies.
    pub order: Option<crate::service::UpdateOrder>,
}

/// Role of a node, which its certificate carries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Runs tasks.
    #[default]
    Worker,
    /// Runs tasks and is a member of the Raft group.
    Manager,
}

impl Role {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            Role::Worker => "worker",
            Role::Manager => "manager",
        }
    }
}

/// Whether a node accepts tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Availability {
    /// Accepts tasks.
    #[default]
    Active,
    /// Keeps its tasks and accepts no new ones.
    Pause,
    /// Its tasks move away.
    Drain,
}

impl Availability {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            Availability::Active => "active",
            Availability::Pause => "pause",
            Availability::Drain => "drain",
        }
    }
}

/// The description that a node reports when its session starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeDescription {
    /// Host name.
    pub hostname: String,
    /// As `uname` reports it: `x86_64`, `linux`.
    pub platform: Platform,
    /// The node's total CPU and memory.
    pub resources: Resources,
    /// Version of the engine.
    pub engine_version: String,
    /// The daemon's labels, which constraints see as `engine.labels.…`.
    pub engine_labels: Labels,
    /// The generic resources configured in the daemon, and its CDI devices.
    pub generic: Vec<GenericResource>,
    /// The other names of the CDI devices in `generic`.
    pub device_aliases: Vec<crate::device::DeviceAlias>,
    /// Whether the daemon allows services to request devices and privileged mode.
    pub allows_privileged: bool,
    /// The fingerprint of the unlock key that this manager needs when it starts; empty if it needs none.
    pub unlock_fingerprint: String,
    /// Whether it is a manager that waits for its unlock key, and meanwhile only runs tasks.
    pub is_locked: bool,
    /// The node's public key; `None` if it cannot join encrypted networks.
    pub tunnel_key: Option<TunnelKey>,
    /// The address at which it receives overlay traffic, if that differs from its session's source address.
    pub data_path: Option<IpAddr>,
    /// Whether its kernel lacks IPv6, so that its tasks are unreachable over IPv6.
    pub lacks_ipv6: bool,
    /// Whether its data root has so little space that it gets no new tasks. Only this field changes during a session.
    pub disk_nearly_full: bool,
    /// What its version can do.
    pub features: Features,
    /// The subnets that its host reaches by routes other than the default one and Starling's own. An overlay that overlaps
    /// one hides it from its tasks.
    pub routes: Vec<IpNet>,
}

/// The most routes in a description. All managers store them, and a host that speaks BGP may have a million.
pub const MAX_ROUTES: usize = 64;

/// Liveness of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// State.
    pub state: NodeState,
    /// The reason for the state, for the user.
    pub message: String,
    /// Address that its session came from, without the port.
    pub addr: String,
    /// When the state was last written (leader's clock).
    pub since: Timestamp,
    /// Why the node is disconnected although its host still responds. [`Away::Host`] stays when it is down afterwards.
    pub away: Away,
    /// How long its tasks keep running without the daemon before the host stops them; `None` if it never does.
    pub absence_limit: Option<Duration>,
    /// The port on which the host accepts connections while tasks may run, even without its daemon. It is set only once
    /// a manager has reached it, because a refused connection could also come from a firewall.
    pub presence_port: Option<u16>,
}

/// Why a node is disconnected although its host still responds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Away {
    /// The node is not known to be away.
    #[default]
    No,
    /// Its daemon has exited, and its tasks keep running.
    Daemon,
    /// The host shuts down, and stops its tasks.
    Host,
}

/// Liveness states, as Docker's API names them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeState {
    /// No contact yet, or none since the leader changed.
    #[default]
    Unknown,
    /// Silent for too long: its tasks are replaced elsewhere.
    Down,
    /// In contact.
    Ready,
    /// Its session was closed explicitly and its host still responds, so it gets a grace period to reconnect.
    Disconnected,
}

impl NodeState {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            NodeState::Unknown => "unknown",
            NodeState::Down => "down",
            NodeState::Ready => "ready",
            NodeState::Disconnected => "disconnected",
        }
    }
}

/// Membership in the Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManagerStatus {
    /// Id in the Raft group; never used twice.
    pub raft_id: u64,
    /// Address of its node port, `host:port`.
    pub addr: String,
}
