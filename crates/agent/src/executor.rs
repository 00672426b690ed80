//! What the agent needs from whoever makes containers.

use crate::worker::{Existing, Exit, Failure, Health, SecretsAndConfigs};
use async_trait::async_trait;
use futures_util::stream::BoxStream;
use model::assignment::AssignedTask;
use model::doctor::{Examination, Symptoms};
use model::logs::{LogOptions, LogStream};
use model::network::Facts;
use model::task::ContainerStatus;
use model::{NodeDescription, TaskId, Timestamp};
use std::time::Duration;
use tokio::sync::watch;

/// Makes, runs and removes the containers of tasks.
///
/// Calls for one task come one after another; only [`Executor::wait`], [`Executor::health`] and [`Executor::logs`] run
/// beside them. The
/// future of [`Executor::prepare`] may be dropped at any time: what it has begun is cleaned up by the `stop` and
/// `remove` that follow.
#[async_trait]
pub trait Executor: Send + Sync + 'static {
    /// What this node is and has to give. Asked whenever a session begins.
    fn describe(&self) -> NodeDescription;
    /// How long tasks run on when this process is gone, before something else on this node stops them; none when nothing
    /// ever does.
    fn absence_limit(&self) -> Option<Duration> {
        None
    }
    /// Where somebody answers on this node as long as tasks may run here, also when this process is gone.
    fn presence_port(&self) -> Option<u16> {
        None
    }
    /// What this node has to know of networks, in the order in which it came, and before tasks that need it.
    fn inform(&self, _facts: Facts) {}
    /// All that [`Executor::inform`] has told so far, if it is kept: a new leader then sends only what differs.
    fn facts(&self) -> Option<Facts> {
        None
    }
    /// Log index of the newest facts that this node's networks follow; told anew each time that they do. None when it has no
    /// networks.
    fn follows(&self) -> Option<watch::Receiver<u64>> {
        None
    }
    /// Tries the ways from this node to others, and changes nothing. Takes some seconds. None when it cannot.
    async fn examine(&self, _examination: Examination) -> Option<Symptoms> {
        None
    }
    /// Gets the image and makes the container with its secrets and configs, all of which are in `secrets_and_configs`. A
    /// container that is there already is no error: it was made by an earlier process, and gets what that one had in
    /// memory. Long waits are told to `say`.
    async fn prepare(
        &self,
        task: &AssignedTask,
        secrets_and_configs: &SecretsAndConfigs,
        say: &Say,
    ) -> Result<(), ExecError>;
    /// Returns when this node's networks are ready for the start of a prepared task, however long that takes. A long wait is
    /// told to `say`. May be dropped at any time.
    async fn networks_ready(&self, _task: &TaskId, _say: &Say) {}
    /// Starts the prepared container; returns when its program has been executed.
    async fn start(&self, task: &TaskId) -> Result<Started, ExecError>;
    /// Returns when a container that was started and has no health check can be used by others, as far as that can be seen:
    /// it counts as running from then on. False when it has ended before. May be dropped at any time.
    async fn reachable(&self, _task: &TaskId) -> bool {
        true
    }
    /// What the health check of a running container says: now, and whenever that changes, until the container ends.
    /// None when it has no check.
    fn health(&self, task: &TaskId) -> Option<BoxStream<'static, Health>>;
    /// Returns when the started container has ended.
    async fn wait(&self, task: &TaskId) -> Result<Exit, ExecError>;
    /// Stop signal, grace period, SIGKILL. A container that does not run, or is not there, is no error.
    async fn stop(&self, task: &TaskId) -> Result<(), ExecError>;
    /// Removes the container with its root file system and logs. One that is not there is no error.
    async fn remove(&self, task: &TaskId) -> Result<(), ExecError>;
    /// The containers of tasks that are there when the process starts.
    async fn existing(&self) -> Vec<(TaskId, Existing)>;
    /// Output of the task's container; when it follows and there is no container yet, waits for it.
    async fn logs(
        &self,
        task: &TaskId,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, LogFrame>, ExecError>;
}

/// Told what is being waited for, in words for the user.
pub type Say = dyn Fn(String) + Send + Sync;

/// A container that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Started {
    /// The container.
    pub container: ContainerStatus,
    /// It has a health check, and counts as running once that has succeeded.
    pub checked: bool,
}

/// Why the executor could not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ExecError {
    /// For the user.
    pub message: String,
    /// Trying again is of no use.
    pub permanent: bool,
}

impl ExecError {
    /// An error that trying again cannot mend.
    pub fn permanent(message: impl Into<String>) -> ExecError {
        let message = message.into();
        let permanent = true;
        ExecError { message, permanent }
    }

    /// An error that may be gone at the next attempt.
    pub fn passing(message: impl Into<String>) -> ExecError {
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
    /// Where it was written.
    pub stream: LogStream,
    /// When.
    pub time: Timestamp,
    /// The bytes.
    pub data: Vec<u8>,
}
