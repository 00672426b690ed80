//! Inputs and outputs of the leader, and its bounds.

use model::assignment::{Assignments, HeldAssignments};
use model::control::{ControlError, WriteRequest, Written};
use model::network::Facts;
use model::node::Away;
use model::{NodeDescription, NodeId, Proposal, Refusal, TaskId, TaskStatus, Timestamp};
use std::net::SocketAddr;
use std::time::Duration;
use store::Event;

/// Names a proposal of this leader until it is committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProposalToken(pub u64);

/// Names a client's request until it is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestToken(pub u64);

/// Names one session of an agent: never used twice in the life of a daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionId(pub u64);

/// What happens to a leader.
#[derive(Clone, Debug)]
pub enum Input {
    /// This manager leads, and has applied everything that was committed before.
    BecameLeader,
    /// It leads no more; what was under way may have been committed or not.
    LostLeadership,
    /// An entry was applied (of this manager or of an earlier leader).
    Committed {
        /// Its index.
        index: u64,
        /// What became of this leader's proposals in it.
        outcomes: Vec<(ProposalToken, Result<(), Refusal>)>,
        /// What it changed.
        events: Vec<Event>,
    },
    /// A client asks for a change.
    Request {
        /// For the answer.
        token: RequestToken,
        /// The change.
        request: WriteRequest,
    },
    /// An agent said who it is, and its certificate proves it. An older session of the node is void.
    SessionOpened {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// What it says of itself.
        description: NodeDescription,
        /// Address that the connection came from, without the port.
        addr: String,
        /// How long its tasks run on without its daemon before the host stops them; none when it never does.
        absence_limit: Option<Duration>,
        /// Where it takes connections as long as tasks may run there.
        presence_port: Option<u16>,
        /// What it need not be sent again.
        held: Option<HeldAssignments>,
    },
    /// An agent says that its daemon or its host ends.
    Leaves {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// What ends.
        away: Away,
    },
    /// A node's host was asked whether it is there, and has answered.
    HostAnswers {
        /// Which.
        node: NodeId,
        /// Who answered.
        witness: Witness,
    },
    /// A node's host was asked whether it is there, and has refused the connection or not answered in time.
    ProbeFailed {
        /// Which.
        node: NodeId,
        /// Who was asked.
        witness: Witness,
    },
    /// A session ended with a sign: the connection was closed or reset. The host is not silent.
    SessionClosed {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// Anything came in on a session.
    Heartbeat {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// An agent says that its host's networks follow the facts that it was told.
    Follows {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// Log index of the newest of them.
        index: u64,
    },
    /// An agent says how its tasks are.
    Report {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
        /// Number of the report in its session, ascending.
        sequence: u64,
        /// Statuses.
        updates: Vec<(TaskId, TaskStatus)>,
    },
    /// An agent computed another digest than it was sent.
    NeedComplete {
        /// Who.
        node: NodeId,
        /// The session.
        session: SessionId,
    },
    /// Time has come that was asked for.
    Tick,
}

/// What a leader wants done.
#[derive(Clone, Debug)]
pub enum Output {
    /// Commit this. Proposals that arise while an entry is under way share the next one.
    Propose {
        /// For the outcome.
        token: ProposalToken,
        /// What.
        proposal: Proposal,
    },
    /// Answer a client. What it says is committed.
    Reply {
        /// Which request.
        token: RequestToken,
        /// The answer.
        result: Result<Written, ControlError>,
    },
    /// Send a node its assignments. Messages of one session keep their order.
    Assign {
        /// To whom.
        node: NodeId,
        /// On which session.
        session: SessionId,
        /// What.
        assignments: Assignments,
    },
    /// Tell a node what it has to know of networks. It keeps its order with the assignments of the session.
    Inform {
        /// Whom.
        node: NodeId,
        /// On which session.
        session: SessionId,
        /// What.
        facts: Facts,
    },
    /// Tell an agent that its reports up to this one are committed.
    Reported {
        /// Whom.
        node: NodeId,
        /// On which session.
        session: SessionId,
        /// Up to which report.
        sequence: u64,
    },
    /// End a session: the node is not one of ours any more, or this manager does not lead any more.
    CloseSession {
        /// Whose.
        node: NodeId,
        /// Which.
        session: SessionId,
    },
    /// Tell an agent that it is written down that its daemon ends, and end its session.
    Left {
        /// Whom.
        node: NodeId,
        /// On which session.
        session: SessionId,
    },
    /// Ask a node's host whether it is there, apart from its daemon. The outcome is an [`Input::HostAnswers`] or an [`Input::ProbeFailed`].
    AskHost {
        /// Which.
        node: NodeId,
        /// Where.
        addr: SocketAddr,
        /// Whose answer counts.
        witness: Witness,
    },
    /// Give an [`Input::Tick`] at this time; the last word counts.
    WakeAt(Timestamp),
}

/// Who answers for a node whose daemon does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    /// The host's kernel, also by refusing: tasks may still run there.
    Kernel,
    /// Whoever takes connections on this port as long as tasks may run there: when they are refused, none does.
    Presence(u16),
}

/// Bounds of a leader.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A session that is silent for this long means that its host is down, unless the cluster's settings say something
    /// else. Agents speak every half second, so three messages are missing by then.
    pub node_silence: Duration,
    /// After a session ended with a sign, the daemon may be restarting while its containers run on: this
    /// long for it to come back when there is nothing on the node that could run twice, or when the node never stops its
    /// tasks by itself. A restart takes well below a second; a service manager may wait a little first.
    pub daemon_restart_grace: Duration,
    /// A host that stops tasks by itself notices the end of its daemon this much later than the leader at most, the time
    /// that killed processes need to end included.
    pub stop_slack: Duration,
    /// After a change of leader, this long for agents to find the new one before their nodes count as down.
    pub new_leader_grace: Duration,
    /// When most nodes fall silent at the same time, the fault is more likely in between (this manager's own link)
    /// than in all of them: their tasks stay for this long. When the nodes are gone indeed, that is how much later
    /// their tasks run elsewhere.
    pub mass_loss_delay: Duration,
    /// Nodes that have to be silent for that at the least: of two or three nodes, two can well fail together.
    pub mass_loss_nodes: usize,
    /// No task is moved for the sake of an even spread before nodes have neither come nor gone for this long.
    pub rebalance_quiet: Duration,
    /// Bounds of the orchestrator.
    pub orchestrator: orchestrator::Limits,
    /// Bounds of the allocator.
    pub allocator: allocator::Limits,
    /// Bounds of the scheduler.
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
