//! Client requests to the cluster through this node.

use super::{Phase, Swarm, SwarmError};
use manager::LogStream;
use manager::Manager;
use model::Actor;
use model::NodeId;
use model::change::RequestId;
use model::control::{ControlError, Found, Query, Write, WriteRequest, Written};
use model::logs::{LogOptions, LogSelector};
use model::reason::Code;
use pki::random;
use std::sync::Arc;
use tokio::io::DuplexStream;

const RECOVERY_HINT: &str = "If they are permanently lost, run `starling swarm init --force-new-cluster` on a remaining manager.";

impl Swarm {
    /// This node's manager, or the reason it has none, with Docker's text where one exists.
    pub(super) fn control(&self) -> Result<Manager, ControlError> {
        let text = match &*self.inner.phase.borrow() {
            Phase::Inside(local_node) => match &local_node.manager {
                Some(manager) => return Ok(manager.clone()),
                None => SwarmError::WORKER.into(),
            },
            Phase::Outside | Phase::Pending => SwarmError::NO_SWARM.into(),
            Phase::Locked { .. } => SwarmError::LOCKED.into(),
            Phase::Failed { error, again, .. } => {
                let again = if again.is_some() {
                    "; it retries automatically"
                } else {
                    ""
                };
                format!("This node is in a swarm, but cannot take part now: {error}{again}")
            }
        };
        Err(ControlError::NotManager(text))
    }

    /// As [`Swarm::write_as`], for the daemon itself.
    pub async fn write(&self, write: Write) -> Result<Written, ControlError> {
        self.write_as(Arc::new(Actor::root()), write).await
    }

    /// Applies a change under a new request ID. See [`Manager::write`].
    ///
    /// # Errors
    /// [`ControlError::NotManager`], with Docker's text, if this node is not a manager.
    pub async fn write_as(&self, actor: Arc<Actor>, write: Write) -> Result<Written, ControlError> {
        let request = WriteRequest {
            id: RequestId(u128::from_ne_bytes(random::bytes())),
            actor,
            write,
            retry_after: None,
        };
        self.write_once(request).await
    }

    pub(crate) async fn write_once(&self, request: WriteRequest) -> Result<Written, ControlError> {
        let written = self.control()?.write(request).await;
        written.map_err(with_recovery_hint)
    }

    pub(crate) async fn applied(&self, id: RequestId) -> Result<Option<Written>, ControlError> {
        let applied = self.control()?.applied(id).await;
        applied.map_err(with_recovery_hint)
    }

    pub(crate) fn last_request(&self) -> Option<RequestId> {
        self.control().ok()?.local(|view| view.last_request())
    }

    /// Runs a query. See [`Manager::query`].
    ///
    /// # Errors
    /// [`ControlError::NotManager`], with Docker's text, if this node is not a manager.
    pub async fn query(&self, query: Query) -> Result<Found, ControlError> {
        let found = self.control()?.query(query).await;
        found.map_err(with_recovery_hint)
    }

    /// Opens a connection to the API of `node`, for requests about its tasks.
    ///
    /// # Errors
    /// [`ControlError::NotManager`] if this node is not a manager; [`ControlError::FailedPrecondition`] if `node` is
    /// down or silent.
    pub async fn tunnel(&self, node: &NodeId) -> Result<DuplexStream, ControlError> {
        self.control()?
            .tunnel(node)
            .await
            .map_err(with_recovery_hint)
    }

    /// Logs of tasks: see [`Manager::logs`].
    ///
    /// # Errors
    /// [`ControlError::NotManager`], with Docker's text, if this node is not a manager.
    pub async fn logs(
        &self,
        selector: LogSelector,
        options: LogOptions,
    ) -> Result<LogStream, ControlError> {
        let logs = self.control()?.logs(selector, options).await;
        logs.map_err(with_recovery_hint)
    }
}

/// Adds advice on how to recover if the missing managers do not return.
fn with_recovery_hint(error: ControlError) -> ControlError {
    match error {
        ControlError::Unavailable(why) if matches!(why.code, Code::NoLeader | Code::LeaderLost) => {
            ControlError::unavailable(why.code, format!("{why} {RECOVERY_HINT}"))
        }
        error => error,
    }
}
