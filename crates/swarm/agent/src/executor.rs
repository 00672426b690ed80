//! The agent's interface to the container runtime.

use crate::worker::{Existing, Exit, Failure, Health, SecretsAndConfigs};
use async_trait::async_trait;
use futures_util::stream::BoxStream;
use model::assignment::AssignedTask;
use model::doctor::{Examination, Problem, Symptoms};
use model::logs::{KeptLog, LogOptions, LogStream};
use model::network::Facts;
use model::reboot::{HostStatus, Order};
use model::route::Route;
use model::routing::{RouterStatus, RoutingUpdate};
use model::start::{Answers, Question};
use model::task::ContainerStatus;
use model::{NodeDescription, ServiceId, TaskId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::watch;

/// Creates, runs and removes the containers of tasks.
///
/// Calls for one task are sequential, except for [`Executor::wait`], [`Executor::health`] and [`Executor::logs`]. The
/// future of [`Executor::prepare`] may be dropped at any time: the `stop` and `remove` that follow clean up after it.
#[async_trait]
pub trait Executor: Send + Sync + 'static {
    /// Describes this node and its resources. Called at the start of each session.
    fn describe(&self) -> NodeDescription;
    /// Follows [`NodeDescription::disk_nearly_full`]. `None` if it never changes.
    fn disk_nearly_full(&self) -> Option<watch::Receiver<bool>> {
        None
    }
    /// Measures the host's memory and disk. `None` if it never can. May be dropped at any time.
    async fn usage(&self) -> Option<model::usage::HostUsage> {
        None
    }
    /// Obeys the order, if there is one and this host allows reboots. Must not block.
    fn reboot(&self, _order: Option<Order>) -> HostStatus {
        HostStatus::default()
    }
    /// How long tasks keep running without this process before something else on the node stops them. `None` if
    /// nothing ever does.
    fn absence_limit(&self) -> Option<Duration> {
        None
    }
    /// The port that accepts connections as long as tasks may be running here, even without this process.
    fn presence_port(&self) -> Option<u16> {
        None
    }
    /// Delivers network facts, in the order received and before the tasks that need them.
    fn inform(&self, _facts: Facts) {}
    /// If not, [`Executor::inform`] gets only their index. One machine cannot decode those of thousands of simulated hosts.
    fn reads_facts(&self) -> bool {
        true
    }
    /// All facts delivered by [`Executor::inform`] so far, if they are kept.
    fn facts(&self) -> Option<Facts> {
        None
    }
    /// Log index of the newest facts applied to this node's networks, sent again each time that facts are applied.
    /// `None` if the node has no networks.
    fn follows(&self) -> Option<watch::Receiver<u64>> {
        None
    }
    /// Delivers routes, certificates and floating addresses, in the order received among the network facts. The first
    /// update of a session is complete. A leader that predates routes sends none.
    fn route(&self, _update: RoutingUpdate) {}
    /// Follows the status of this node's router and floating addresses. `None` if it can have neither.
    fn router_status(&self) -> Option<watch::Receiver<RouterStatus>> {
        None
    }
    /// Probes the paths to other nodes without changing anything. Takes a few seconds. `None` if it cannot.
    async fn examine(&self, _examination: Examination) -> Option<Symptoms> {
        None
    }
    /// Finds out within seconds whether tasks could start here, without changing anything. `None` if it cannot. May be
    /// dropped at any time.
    async fn can_start(&self, _questions: Vec<Question>) -> Option<Answers> {
        None
    }
    /// The known problems of this host. `None` if it never knows any. May be dropped at any time.
    async fn problems(&self) -> Option<Vec<Problem>> {
        None
    }
    /// Pulls the image and creates the container with its secrets and configs, all of which are in
    /// `secrets_and_configs`. If an earlier process already created the container, its in-memory state is restored.
    /// Long waits are reported to `progress`.
    async fn prepare(
        &self,
        task: &AssignedTask,
        secrets_and_configs: &SecretsAndConfigs,
        progress: &ProgressFn,
    ) -> Result<(), ExecError>;
    /// Waits, without a timeout, until this node's networks are ready for a prepared task to start. A long wait is
    /// reported to `progress`. May be dropped at any time.
    async fn networks_ready(&self, _task: &TaskId, _progress: &ProgressFn) {}
    /// Starts the prepared container. Returns once its command has been executed.
    async fn start(&self, task: &TaskId) -> Result<Started, ExecError>;
    /// The container whose start has failed, with Docker's exit code for the failure. `None` if it was not tried.
    fn unstarted(&self, _task: &TaskId) -> Option<ContainerStatus> {
        None
    }
    /// Waits until a started container without a health check appears reachable; from then on it counts as running.
    /// Returns false if it exits first. May be dropped at any time.
    async fn reachable(&self, _task: &TaskId) -> bool {
        true
    }
    /// Checks once that a running container answers as the route expects. The error is for the user. May be dropped at
    /// any time.
    async fn reach(&self, _task: &TaskId, _route: &Route) -> Result<(), String> {
        Ok(())
    }
    /// Opens the TCP sockets of a running container for inspection. `None` if no client can reach it, or if it uses the
    /// host's network. The error is for the user. May be dropped at any time.
    async fn sockets(&self, _task: &TaskId) -> Result<Option<Box<dyn Sockets>>, String> {
        Ok(None)
    }
    /// Whether another task of this task's service takes connections.
    fn has_serving_peer(&self, _task: &TaskId) -> bool {
        false
    }
    /// Streams a running container's current health and every change until it exits. `None` without a health check.
    fn health(&self, task: &TaskId) -> Option<BoxStream<'static, Health>>;
    /// Waits for the started container to exit.
    async fn wait(&self, task: &TaskId) -> Result<Exit, ExecError>;
    /// Sends the stop signal, then SIGKILL after the grace period. Succeeds if the container is stopped or missing.
    async fn stop(&self, task: &TaskId) -> Result<(), ExecError>;
    /// Removes the container with its root file system, and may keep its log. Succeeds if the container does not exist.
    async fn remove(&self, task: &TaskId) -> Result<(), ExecError>;
    /// The task containers that exist when the process starts.
    async fn existing(&self) -> Vec<(TaskId, Existing)>;
    /// Streams the output of the task's container. When following, waits for the container to be created.
    async fn logs(
        &self,
        task: &TaskId,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, LogFrame>, ExecError>;
    /// Follows the removed tasks for which [`Executor::logs`] still has output, the most important first. `None` if it
    /// keeps none.
    fn kept_logs(&self) -> Option<watch::Receiver<Vec<KeptLog>>> {
        None
    }
    /// Adds lines to the copy of another node's log, which is a kept log from then on.
    async fn extend_copy(&self, _log: KeptLog, _lines: Vec<LogFrame>) {}
    /// Deletes the kept logs of these services, which have been removed.
    async fn forget_logs(&self, _services: Vec<ServiceId>) {}
}

/// The TCP sockets of a container. The calls do not block, and their errors are for the user.
pub trait Sockets: Send + Sync {
    /// The ports on which it listens, other than only for itself.
    fn listening(&self) -> Result<BTreeSet<u16>, String>;
    /// For each of these ports, the number of connections from others that are open or have just ended.
    fn clients(&self, ports: &BTreeSet<u16>) -> Result<BTreeMap<u16, u64>, String>;
}

/// A callback that receives a user-facing description of what a task is waiting for.
pub type ProgressFn = dyn Fn(String) + Send + Sync;

/// A running container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Started {
    /// The container.
    pub container: ContainerStatus,
    /// Whether it has a health check, which must pass before it counts as running.
    pub checked: bool,
}

/// An error from the executor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ExecError {
    /// The user-facing message.
    pub message: String,
    /// Whether retrying is pointless.
    pub permanent: bool,
}

impl ExecError {
    /// An error that a retry cannot fix.
    pub fn permanent(message: impl Into<String>) -> ExecError {
        let message = message.into();
        let permanent = true;
        ExecError { message, permanent }
    }

    /// A transient error: a retry may succeed.
    pub fn transient(message: impl Into<String>) -> ExecError {
        let message = message.into();
        let permanent = false;
        ExecError { message, permanent }
    }
}

impl From<ExecError> for Failure {
    fn from(error: ExecError) -> Failure {
        Failure {
            message: error.message,
            permanent: error.permanent,
        }
    }
}

/// One line of a container's output, or a part of a long one, with its newline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFrame {
    /// The stream that the line was written to.
    pub stream: LogStream,
    /// When the line was written.
    pub time: Timestamp,
    /// The bytes.
    pub data: Vec<u8>,
}
