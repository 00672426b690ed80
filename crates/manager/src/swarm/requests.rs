//! What clients ask of the cluster through this node.

use super::{Phase, Swarm, SwarmError};
use crate::logs::LogStream;
use crate::manager::Manager;
use crate::random;
use model::NodeId;
use model::change::RequestId;
use model::control::{ControlError, Found, Query, Write, WriteRequest, Written};
use model::logs::{LogOptions, LogSelector};
use tokio::io::DuplexStream;

const WAY_OUT: &str = "If they are gone for good, `docker swarm init --force-new-cluster` goes on with one that is left.";

impl Swarm {
    /// The manager, or why there is none, in Docker's words where it has some.
    fn control(&self) -> Result<Manager, ControlError> {
        let text = match &*self.inner.phase.borrow() {
            Phase::Inside(place) => match &place.manager {
                Some(manager) => return Ok(manager.clone()),
                None => SwarmError::WORKER.into(),
            },
            Phase::Outside | Phase::Pending => SwarmError::NO_SWARM.into(),
            Phase::Failed { error, again, .. } => {
                let again = if again.is_some() {
                    "; it is tried again by itself"
                } else {
                    ""
                };
                format!("This node is in a swarm, but cannot take part now: {error}{again}")
            }
        };
        Err(ControlError::NotManager(text))
    }

    /// Carries out a change under a new request id: see [`Manager::write`].
    ///
    /// # Errors
    /// [`ControlError::NotManager`] on a node that is none, with Docker's text.
    pub async fn write(&self, write: Write) -> Result<Written, ControlError> {
        let id = RequestId(u128::from_ne_bytes(random::bytes()));
        let written = self.control()?.write(WriteRequest { id, write }).await;
        written.map_err(with_way_out)
    }

    /// Answers a question: see [`Manager::query`].
    ///
    /// # Errors
    /// [`ControlError::NotManager`] on a node that is none, with Docker's text.
    pub async fn query(&self, query: Query) -> Result<Found, ControlError> {
        let found = self.control()?.query(query).await;
        found.map_err(with_way_out)
    }

    /// A connection to the API of `node`, for what concerns its tasks.
    ///
    /// # Errors
    /// [`ControlError::NotManager`] on a node that is none; [`ControlError::FailedPrecondition`] when `node` is down, silent
    /// or of an older version.
    pub async fn tunnel(&self, node: &NodeId) -> Result<DuplexStream, ControlError> {
        self.control()?.tunnel(node).await.map_err(with_way_out)
    }

    /// Logs of tasks: see [`Manager::logs`].
    ///
    /// # Errors
    /// [`ControlError::NotManager`] on a node that is none, with Docker's text.
    pub async fn logs(
        &self,
        selector: LogSelector,
        options: LogOptions,
    ) -> Result<LogStream, ControlError> {
        let logs = self.control()?.logs(selector, options).await;
        logs.map_err(with_way_out)
    }
}

/// Says what can be done when the managers that are missing do not come back.
fn with_way_out(error: ControlError) -> ControlError {
    match error {
        ControlError::Unavailable(text) if text.starts_with(ControlError::NO_LEADER) => {
            ControlError::Unavailable(format!("{text} {WAY_OUT}"))
        }
        error => error,
    }
}
