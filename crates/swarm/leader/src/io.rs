//! The leader's inputs, outputs and limits.

use model::assignment::{Assignments, HeldAssignments};
use model::control::{ControlError, WriteRequest, Written};
use model::node::Away;
use model::routing::{RouterStatus, RoutingUpdate};
use model::{NodeDescription, NodeId, Proposal, Refusal, TaskId, TaskStatus, Timestamp};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use store::Event;

/// Identifies a proposal of this leader until it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalToken(pub u64);

/// Identifies a client's request until it is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestToken(pub u64);

/// Identifies an agent session. IDs are not reused within the life of a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId(pub u64);

/// An event that the leader handles.
#[derive(Clone, Debug)]
pub enum Input {
    /// This manager became the leader and has applied all previously committed entries.
    BecameLeader,
    /// This manager lost leadership. Proposals in flight may or may not have been committed.
    LostLeadership,
    /// An entry was applied (of this manager or of an earlier leader).
    Committed {
        /// The entry's log index.
        index: u64,
        /// The outcomes of this leader's proposals in the entry.
        outcomes: Vec<(ProposalToken, Result<(), Refusal>)>,
        /// The changes that the entry made.
        events: Vec<Event>,
    },
    /// A client requests a change.
    Request {
        /// The token for the reply.
        token: RequestToken,
        /// The change.
        request: WriteRequest,
    },
    /// An authenticated agent opened a session, which replaces any older session of its node.
    SessionOpened {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// The node's description of itself.
        description: NodeDescription,
        /// Address that the connection came from, without the port.
        addr: String,
        /// How long the host keeps its tasks running without its daemon, or `None` if it never stops them.
        absence_limit: Option<Duration>,
        /// The port on which the host accepts connections while tasks may be running.
        presence_port: Option<u16>,
        /// The assignments that the agent already has.
        held: Option<HeldAssignments>,
    },
    /// An agent announces that its daemon or its host is shutting down.
    Leaves {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// Whether the daemon or the host is shutting down.
        away: Away,
    },
    /// A node's host responded to a probe.
    HostAnswers {
        /// The node's ID.
        node: NodeId,
        /// The kind of the probe.
        kind: ProbeKind,
    },
    /// A probe of a node's host was refused or timed out.
    ProbeFailed {
        /// The node's ID.
        node: NodeId,
        /// The kind of the probe.
        kind: ProbeKind,
    },
    /// The outcome of an [`Output::CheckRouter`].
    RouterChecked(RouterCheck, RouterAnswer),
    /// A session's connection was closed or reset, which shows that the host is not silent.
    SessionClosed {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// A heartbeat arrived on a session.
    Heartbeat {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// An agent confirms that its host has applied the facts it was sent.
    Follows {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// The log index of the newest applied facts.
        index: u64,
    },
    /// An agent reports the state of its router and of its floating addresses.
    RouterStatus {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// The state.
        status: RouterStatus,
    },
    /// An agent reports the status of its tasks.
    Report {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// The report's sequence number, which increases within a session.
        sequence: u64,
        /// The new task statuses.
        updates: Vec<(TaskId, TaskStatus)>,
    },
    /// An agent tells whether its disk is nearly full.
    Disk {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// The new value of [`NodeDescription::disk_nearly_full`].
        is_nearly_full: bool,
    },
    /// An agent's digest of its assignments differs from the one it was sent.
    NeedComplete {
        /// The node's ID.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// The time requested with [`Output::WakeAt`] has come.
    Tick,
}

/// An action that the leader requests from the driver.
#[derive(Clone, Debug)]
pub enum Output {
    /// Commit a proposal. Proposals made while an entry is in flight share the next entry.
    Propose {
        /// The token for the outcome.
        token: ProposalToken,
        /// The proposal.
        proposal: Proposal,
    },
    /// Reply to a client. Any change that the reply reports is committed.
    Reply {
        /// The request's token.
        token: RequestToken,
        /// The answer.
        result: Result<Written, ControlError>,
    },
    /// Send a node its assignments. Messages of one session keep their order.
    Assign {
        /// The recipient.
        node: NodeId,
        /// The session to send on.
        session: SessionId,
        /// The assignments.
        assignments: Assignments,
    },
    /// Update the [feed](crate::feed) of network facts. No later assignment or route may overtake these.
    Inform(crate::feed::Update),
    /// Send a node what its router serves and the addresses that it holds, in order with the session's facts. The first
    /// update of a session is complete.
    Route {
        /// The recipient.
        node: NodeId,
        /// The session to send on.
        session: SessionId,
        /// The update.
        update: RoutingUpdate,
    },
    /// Every live router has the state up to this log index. Within one leadership, it only rises.
    RoutersFollow(u64),
    /// Acknowledge that an agent's reports up to `sequence` are committed.
    Reported {
        /// The recipient.
        node: NodeId,
        /// The session to send on.
        session: SessionId,
        /// The sequence number of the last committed report.
        sequence: u64,
    },
    /// Close a session, because the node is no longer in the cluster or this manager is no longer the leader.
    CloseSession {
        /// The node's ID.
        node: NodeId,
        /// The session to close.
        session: SessionId,
    },
    /// Confirm to an agent that its daemon's shutdown is recorded, and close its session.
    Left {
        /// The recipient.
        node: NodeId,
        /// The session to send on.
        session: SessionId,
    },
    /// Probe a node's host independently of its daemon. The outcome is an [`Input::HostAnswers`] or an
    /// [`Input::ProbeFailed`].
    ProbeHost {
        /// The node's ID.
        node: NodeId,
        /// The address to connect to.
        addr: SocketAddr,
        /// The kind of the probe, which determines what counts as a response.
        kind: ProbeKind,
    },
    /// Send a request to the router of a floating address's holder. The outcome is an [`Input::RouterChecked`].
    CheckRouter(RouterCheck),
    /// Deliver an [`Input::Tick`] at this time. Replaces any earlier request.
    WakeAt(Timestamp),
}

/// A request that shows whether clients get service at a floating address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RouterCheck {
    /// The floating address.
    pub address: IpAddr,
    /// Its generation.
    pub generation: u64,
    /// The address to connect to.
    pub router: SocketAddr,
}

/// How a request to a router has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouterAnswer {
    /// The router has answered, or has closed the connection.
    Given,
    /// The connection was refused.
    Refused,
    /// Nothing came back in time.
    Missing,
    /// The request could not be sent, which says nothing about the router.
    Unknown,
}

/// The kind of a probe of a node whose daemon does not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeKind {
    /// The host's kernel. A refused connection also counts as a response: tasks may still be running.
    Kernel,
    /// The presence port, which accepts connections while tasks may be running. A refusal means that none is.
    Presence(u16),
}

/// The leader's timeouts and limits.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A node whose session is silent for this long is down, unless the cluster's settings override it. Agents send a
    /// heartbeat every half second, so three are missing by then.
    pub node_silence: Duration,
    /// How long a daemon has to reconnect after its session was closed, if the node has no tasks that could run twice
    /// or never stops its tasks by itself. The daemon may be restarting while its containers keep running. A restart
    /// takes well under a second, but a service manager may wait briefly first.
    pub daemon_restart_grace: Duration,
    /// The maximum time by which a host that stops its own tasks notices its daemon's exit later than the leader,
    /// including the time that killed processes need to exit.
    pub stop_slack: Duration,
    /// How long agents have to find a new leader before their nodes count as down.
    pub new_leader_grace: Duration,
    /// How long tasks stay in place when most nodes fall silent at the same time, which more likely means a network
    /// fault such as this manager's own link. If the nodes really are down, rescheduling is delayed by this much.
    pub mass_loss_delay: Duration,
    /// The minimum number of silent nodes for a mass loss. Two of two or three nodes may well fail together.
    pub mass_loss_nodes: usize,
    /// Automatic rebalancing waits until no node has joined or left for this long.
    pub rebalance_quiet: Duration,
    /// The orchestrator's limits.
    pub orchestrator: orchestrator::Limits,
    /// The allocator's limits.
    pub allocator: allocator::Limits,
    /// The scheduler's limits.
    pub scheduler: scheduler::Limits,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            node_silence: Duration::from_secs(2),
            daemon_restart_grace: Duration::from_secs(3),
            stop_slack: Duration::from_secs(5),
            new_leader_grace: Duration::from_secs(4),
            mass_loss_delay: Duration::from_secs(30),
            mass_loss_nodes: 3,
            rebalance_quiet: Duration::from_secs(30),
            orchestrator: orchestrator::Limits::default(),
            allocator: allocator::Limits::default(),
            scheduler: scheduler::Limits::default(),
        }
    }
}
