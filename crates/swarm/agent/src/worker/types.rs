//! Inputs and outputs of the worker state machine.

use model::assignment::{AssignedTask, Assignments};
use model::listening::AwaitedPorts;
use model::route::Route;
use model::task::ContainerStatus;
use model::{NodeId, SecretOrConfig, SecretOrConfigId, TaskId, TaskStatus, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The worker's state on disk: its assignments and each task's progress.
#[derive(Clone, Debug, PartialEq)]
pub enum JournalRecord {
    /// A task of this node; one record per task id.
    Task(Box<TaskRecord>),
    /// Log index of the newest applied assignments; one record.
    Index(u64),
}

/// A task in the journal.
#[derive(Clone, Debug, PartialEq)]
pub struct TaskRecord {
    /// The task to run. `desired` is the highest state ever requested.
    pub task: AssignedTask,
    /// Whether the manager still lists the task. An unlisted task is stopped, removed and forgotten.
    pub listed: bool,
    /// The task's status. Only RUNNING and later states are written immediately: see [`Output::Report`].
    pub status: TaskStatus,
}

/// A change of the journal.
#[derive(Clone, Debug, PartialEq)]
pub enum JournalWrite {
    /// Writes or replaces a record.
    Put(JournalRecord),
    /// Forgets a task.
    Delete(TaskId),
}

/// An input to the worker.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// The containers that existed at startup. Must be sent once: the worker neither acts nor reports before it.
    Found(Vec<(TaskId, Existing)>),
    /// A session with the leader started. The leader sends the complete assignments next.
    SessionUp {
        /// This node.
        node: NodeId,
    },
    /// The session is gone. Tasks keep running.
    SessionDown,
    /// Assignments from the manager.
    Assignments(Assignments),
    /// The manager has committed all reports up to this sequence number.
    Reported {
        /// The highest sequence number that is committed.
        sequence: u64,
    },
    /// The executor finished something.
    Did(TaskId, Outcome),
    /// Time passed; see [`Output::WakeAt`].
    Tick,
}

/// An output of the worker. Outputs must be executed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Must be durable before anything that follows it in the list is done.
    Journal(Vec<JournalWrite>),
    /// Work for the executor; it answers with [`Input::Did`]. Actions of one task are done one after another, with
    /// one exception: a [`Action::Stop`] cancels a [`Action::Prepare`] in progress (no answer to the latter is needed).
    Do(Action),
    /// Statuses for the manager, only while a session is up. RUNNING and terminal statuses are journaled before they
    /// are reported. Lower ones are not, so they may be repeated after a crash; the manager ignores a status that does
    /// not advance.
    Report {
        /// Identifies this report in [`Input::Reported`]. Increases with each report.
        sequence: u64,
        /// The current statuses.
        statuses: Vec<(TaskId, TaskStatus)>,
    },
    /// Request the complete assignments from the manager.
    NeedComplete,
    /// Call again with [`Input::Tick`] at this time. Replaces earlier requests.
    WakeAt(Timestamp),
}

/// Work for the executor.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Pull the image and create the container with the task's secrets and configs. Answered by `Prepared` or
    /// `PrepareFailed`, possibly after `Progress`.
    Prepare(Box<AssignedTask>, SecretsAndConfigs),
    /// Start the prepared container. Answered by `Started`, `Checked`, `StartFailed` or `CannotRun`; later by `Exited`.
    Start(TaskId),
    /// Repeat these checks of the running container until they pass, beside the task's other actions. Answered by
    /// `Reached`, possibly after `Unreached`, unless the container exits or is stopped.
    Reach(TaskId, Checks),
    /// Signal, grace period, kill; nothing to do when nothing runs. Answered by `Stopped` or `StopFailed`.
    Stop(TaskId),
    /// Remove the container and all that belongs to it. Answered by `Removed` or `RemoveFailed`.
    Remove(TaskId),
}

/// What shows that clients can reach a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checks {
    /// The routes on which it must answer.
    pub routes: Vec<Route>,
    /// The ports on which it must listen.
    pub ports: AwaitedPorts,
}

/// The TCP ports at which others reach a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listeners {
    /// In ascending order.
    pub ports: Vec<u16>,
    /// The one among several with the most clients.
    pub busiest: Option<u16>,
}

/// Secrets and configs by their ids.
pub type SecretsAndConfigs = BTreeMap<SecretOrConfigId, Arc<SecretOrConfig>>;

/// The result of an action, or a container event.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// A user-facing description of what the preparation is waiting for.
    Progress(String),
    /// What the start is waiting for. This is not a failure, however long it takes.
    Waits(String),
    /// The container was created.
    Prepared,
    /// The container could not be created.
    PrepareFailed(Failure),
    /// The container is running.
    Started(ContainerStatus),
    /// The container started, but counts as running only after its health check passes.
    Checked(ContainerStatus),
    /// The container could not be started.
    StartFailed(Failure),
    /// The container exists, but can never be started, for this reason.
    CannotRun(ContainerStatus, String),
    /// The current result of the health check.
    Health(Health),
    /// Where the running container listens now.
    Listens(Listeners),
    /// It listens on these awaited ports, which [`Outcome::Listens`] may not have told yet.
    Opened(Vec<u16>),
    /// Clients can reach the container.
    Reached,
    /// They cannot yet.
    Unreached {
        /// What the container does instead, for the user.
        why: String,
        /// Whether its time for that has passed.
        is_late: bool,
    },
    /// The process exited, by itself or because it was stopped.
    Exited(Exit),
    /// The container has no processes left.
    Stopped,
    /// The container may still be running. The stop is retried after a delay.
    StopFailed(String),
    /// The container was removed.
    Removed,
    /// The removal is incomplete and is retried after a delay.
    RemoveFailed(String),
}

/// The health of a running container. The strings are user-facing and may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// The check has not passed yet.
    Starting(String),
    /// The check passes.
    Healthy,
    /// The check failed too often.
    Unhealthy(String),
}

/// Why an action failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The user-facing message.
    pub message: String,
    /// Whether retrying is pointless. The task is then REJECTED, or FAILED if it was being started.
    pub permanent: bool,
}

/// The exit of a container's process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exit {
    /// The exit code. As in Docker, signal N gives 128 + N.
    pub code: i64,
    /// The kernel killed it for lack of memory.
    pub oom_killed: bool,
    /// The time of the exit.
    pub at: Timestamp,
    /// A cause other than the process itself. Usually empty.
    pub error: String,
    /// Whether the node stopped the container without being requested to.
    pub stopped: bool,
}

/// A container found at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Created but never started.
    Created,
    /// Running, and healthy or without a health check.
    Running(ContainerStatus),
    /// Running with this health, which is never [`Health::Healthy`].
    Checked(ContainerStatus, Health),
    /// Exited.
    Exited(ContainerStatus, Exit),
}
