//! The handle through which other tasks use the driver.

use leader::{Input, Limits};
use model::control::{ControlError, WriteRequest, Written};
use model::{Change, Refusal};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot, watch};

/// A command for the driver.
pub(super) enum Command {
    /// A client's change.
    Write {
        request: WriteRequest,
        reply: oneshot::Sender<Result<Written, ControlError>>,
    },
    /// Changes that originate in this manager (certificates, membership).
    Propose {
        changes: Vec<Change>,
        reply: oneshot::Sender<Result<(), ProposalError>>,
    },
    /// An input from a session.
    Session(Input),
}

/// The reason this manager's own proposal failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ProposalError {
    #[error(transparent)]
    Refused(Refusal),
    /// This manager is not the leader, or lost leadership. In the latter case the changes may have been applied.
    #[error("this manager lost its leadership")]
    Lost,
}

/// Sends commands to the driver. Cheap to clone.
#[derive(Clone)]
pub(crate) struct DriverHandle {
    /// Each command has its time of arrival. Senders that must wait keep their order.
    commands: mpsc::Sender<(Instant, Command)>,
    limits: Limits,
    routers_follow: watch::Receiver<u64>,
}

impl DriverHandle {
    pub(super) fn new(
        commands: mpsc::Sender<(Instant, Command)>,
        limits: Limits,
        routers_follow: watch::Receiver<u64>,
    ) -> DriverHandle {
        DriverHandle {
            commands,
            limits,
            routers_follow,
        }
    }

    /// Follows the log index up to which every live router has the state. It is 0 while this manager does not lead.
    pub(crate) fn routers_follow(&self) -> watch::Receiver<u64> {
        self.routers_follow.clone()
    }

    /// The leader's limits.
    pub(crate) fn limits(&self) -> Limits {
        self.limits
    }

    pub(crate) async fn write(&self, request: WriteRequest) -> Result<Written, ControlError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::Write { request, reply };
        let stopped = || ControlError::Unavailable("this manager is shutting down".into());
        self.commands
            .send((Instant::now(), command))
            .await
            .map_err(|_| stopped())?;
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    pub(crate) async fn propose(&self, changes: Vec<Change>) -> Result<(), ProposalError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::Propose { changes, reply };
        self.commands
            .send((Instant::now(), command))
            .await
            .map_err(|_| ProposalError::Lost)?;
        answer.await.unwrap_or(Err(ProposalError::Lost))
    }

    /// Sends a session input. Waits while the driver is busy, which applies backpressure to the session.
    pub(crate) async fn session(&self, input: Input) {
        // A driver that has stopped has closed all sessions.
        let _ = self
            .commands
            .send((Instant::now(), Command::Session(input)))
            .await;
    }
}
