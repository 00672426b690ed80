//! Scheduled events, ordered by time.

use agent::worker;
use leader::{Input, SessionId};
use model::assignment::Assignments;
use model::control::{ControlError, Written};
use model::network::Facts;
use model::routing::{RouterStatus, RoutingUpdate};
use model::{NodeDescription, TaskId, TaskStatus, Timestamp};
use std::cmp::Ordering;
use std::time::Duration;

/// Number of a manager or host.
pub(super) type Id = usize;

/// A scheduled event.
#[derive(Debug)]
pub(super) enum Event {
    /// A client generates a request.
    NextRequest,
    /// A client sends a request, for the nth time.
    Try { request: usize, attempt: u32 },
    /// A request arrives at a manager.
    Arrive {
        manager: Id,
        life: u64,
        request: usize,
    },
    /// An answer arrives at the client.
    Answer {
        request: usize,
        result: Result<Written, ControlError>,
    },
    /// The entry under way reaches a majority.
    Commit { number: u64 },
    /// A follower learns the commit index.
    Follow { manager: Id, life: u64 },
    /// Managers without a leader elect one.
    Elect { epoch: u64 },
    /// A leader notices that it lost its majority or its leadership.
    StepDown { manager: Id, life: u64, term: u64 },
    /// A leader's timer fires.
    LeaderTick { manager: Id, life: u64, number: u64 },
    /// A worker's timer fires.
    WorkerTick { host: Id, life: u64, number: u64 },
    /// A daemon looks for the leader.
    Connect { host: Id, life: u64 },
    /// A daemon was not welcomed in time.
    ConnectTimeout { host: Id, life: u64, session: usize },
    /// An agent sends a heartbeat.
    Heartbeat { session: usize },
    /// The next message of an agent arrives.
    Up { session: usize },
    /// The next message of a leader arrives.
    Down { session: usize },
    /// One side sees that the connection is gone.
    Broken { session: usize, side: Side },
    /// The executor has finished something.
    Executed {
        host: Id,
        boot: u64,
        life: u64,
        task: TaskId,
        what: Work,
    },
    /// A process ends by itself.
    Exit {
        host: Id,
        boot: u64,
        task: TaskId,
        started: Timestamp,
        code: i64,
    },
    /// A health check is run, for the nth time.
    HealthCheck {
        host: Id,
        boot: u64,
        task: TaskId,
        started: Timestamp,
        number: u32,
    },
    /// The leader gives a node its desired role.
    FollowRole { host: Id },
    /// The operator and the hosts work on moves and backups of volumes.
    VolumeTick,
    /// The operator works on routes and floating addresses.
    RoutingTick,
    /// A fault is injected.
    Fault,
    /// A partition heals, or a slow network is fast again.
    Heal { number: u64 },
    /// A host moves to the other side of a partition.
    SwitchPartition { host: Id, number: u64 },
    /// The leader resigns.
    Resign,
    /// From now on the leadership changes after each entry, for this long.
    Hops { time: Duration },
    /// From now on each action of a host keeps its daemon busy for this long.
    Slow { host: Id, cost: Duration },
    /// The result of a host probe arrives at the manager that sent it.
    HostAnswers { manager: Id, input: Box<Input> },
    /// A daemon is started, if its host is up.
    StartDaemon { host: Id },
    /// A host gets its power back.
    Boot { host: Id },
    /// A host whose node was removed is wiped and joins again.
    Rejoin { host: Id },
    /// A host retries joining until its new node exists.
    Join { host: Id },
    /// A line of a script.
    Line { line: super::script::Line },
    /// Faults stop.
    Calm,
    /// The operator makes all nodes active again.
    ReactivateNodes,
    /// The cluster must be at rest.
    End,
    /// The next comparison with the answer of `swarm what-if`.
    Observe(Box<crate::what_if::Rehearsal>),
}

/// A side of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Agent,
    Leader,
}

/// What the executor was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    Prepare,
    Start,
    Reach,
    Stop,
    Remove,
}

/// A message of an agent.
#[derive(Clone, Debug)]
pub(super) enum UpMessage {
    Hello {
        description: Box<NodeDescription>,
        held: Option<model::assignment::HeldAssignments>,
    },
    Heartbeat,
    Report {
        sequence: u64,
        updates: Vec<(TaskId, TaskStatus)>,
    },
    NeedComplete,
    /// The host has applied the network facts up to this index.
    Follows {
        index: u64,
    },
    Router(RouterStatus),
}

/// A message of a leader.
#[derive(Clone, Debug)]
pub(super) enum DownMessage {
    Welcome,
    Assignments(Assignments),
    Reported {
        sequence: u64,
    },
    /// Network facts.
    Facts(Facts),
    Routing(RoutingUpdate),
}

impl DownMessage {
    /// The worker's input for this message.
    pub(super) fn input(self, node: model::NodeId) -> Option<worker::Input> {
        Some(match self {
            DownMessage::Welcome => worker::Input::SessionUp { node },
            DownMessage::Assignments(assignments) => worker::Input::Assignments(assignments),
            DownMessage::Reported { sequence } => worker::Input::Reported { sequence },
            DownMessage::Facts(_) | DownMessage::Routing(_) => return None,
        })
    }
}

/// The session's id for the leader.
pub(super) fn session_id(session: usize) -> SessionId {
    SessionId(session as u64 + 1)
}

/// An event in the queue. Events with the same time are ordered by when they were scheduled.
pub(super) struct ScheduledEvent {
    pub(super) at: Timestamp,
    pub(super) number: u64,
    pub(super) event: Event,
}

impl PartialEq for ScheduledEvent {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}
impl Eq for ScheduledEvent {}
impl PartialOrd for ScheduledEvent {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for ScheduledEvent {
    /// The earliest is the greatest, for a max-heap.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}
