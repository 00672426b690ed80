//! The handle through which other tasks use the driver.

use super::inbox::Senders;
use crate::dispatcher::Sessions;
use leader::{Input, Limits, SessionId};
use model::control::{ControlError, WriteRequest, Written};
use model::{Change, Refusal};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use wire::pb::dispatcher::{Alive, to_agent::Message};

/// How often a waiting session checks that the queue moves. An agent waits at least three times as long for an answer.
const PROGRESS_PERIOD: Duration = Duration::from_secs(1);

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
    commands: Arc<Senders<Command>>,
    /// The number of session inputs that have entered the queue.
    queued: Arc<AtomicU64>,
    limits: Limits,
    routers_follow: watch::Receiver<u64>,
}

impl DriverHandle {
    pub(super) fn new(
        commands: Arc<Senders<Command>>,
        limits: Limits,
        routers_follow: watch::Receiver<u64>,
    ) -> DriverHandle {
        DriverHandle {
            commands,
            queued: Arc::default(),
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
            .send_write(command)
            .await
            .map_err(|_| stopped())?;
        answer.await.unwrap_or_else(|_| Err(stopped()))
    }

    pub(crate) async fn propose(&self, changes: Vec<Change>) -> Result<(), ProposalError> {
        let (reply, answer) = oneshot::channel();
        let command = Command::Propose { changes, reply };
        self.commands
            .send(command)
            .await
            .map_err(|_| ProposalError::Lost)?;
        answer.await.unwrap_or(Err(ProposalError::Lost))
    }

    /// Keeps the agent while its input waits for a slow driver. If it left, the driver would also have to mark its node as
    /// away, reconcile the node's services, and open another session, which would make more agents leave.
    pub(crate) async fn forward(&self, sessions: &Sessions, session: SessionId, input: Input) {
        let answer = || _ = sessions.send(session, Message::Alive(Alive {}));
        self.session(input, answer).await;
    }

    /// Sends a session input. Waits while the driver is busy, which applies backpressure to the session.
    /// Meanwhile it calls `on_progress` each [`PROGRESS_PERIOD`], unless the driver hangs.
    pub(crate) async fn session(&self, input: Input, on_progress: impl Fn()) {
        let mut send = std::pin::pin!(self.commands.send(Command::Session(input)));
        let mut seen = self.queued.load(Relaxed);
        // An error of `send` needs no handling: a driver that has stopped has closed all sessions.
        while tokio::time::timeout(PROGRESS_PERIOD, &mut send)
            .await
            .is_err()
        {
            let before = std::mem::replace(&mut seen, self.queued.load(Relaxed));
            if seen != before {
                on_progress();
            }
        }
        self.queued.fetch_add(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_waiting_session_hears_of_progress_only_while_the_queue_moves() {
        let (commands, mut inbox) = crate::driver::inbox::channel(1);
        let driver = DriverHandle::new(commands, Limits::default(), watch::channel(0).1);
        let sessions = Sessions::default();
        let mut agent = sessions.open_for_test(Default::default());
        agent.outbound.try_recv().expect("the welcome").unwrap();
        let earlier =
            futures_util::future::join_all([(); 3].map(|()| driver.session(Input::Tick, || ())));
        let last = driver.forward(&sessions, agent.id, Input::Tick);
        let read = async {
            for taken in 0..3 {
                tokio::time::sleep(PROGRESS_PERIOD * 10).await;
                assert_eq!(agent.outbound.len(), taken);
                inbox.recv().await;
            }
        };
        tokio::join!(biased; earlier, last, read);
    }
}
