//! The container of a [one-off task](model::one_off) runs only while a client holds it.

use crate::Tasks;
use agent::ExecError;
use agent::worker::Exit;
use model::TaskId;
use std::time::Duration;
use tokio::sync::watch;

/// How long a prepared task waits for its client, which polls for it. This is longer than an election.
const CLIENT_PATIENCE: Duration = Duration::from_secs(30);
/// The pause before another attempt to stop a container that has lost its client.
const STOP_PAUSE: Duration = Duration::from_secs(1);

impl Tasks {
    /// Whether a client holds the task's container. `None` unless it is a one-off task.
    fn client(&self, task: &TaskId) -> Option<watch::Receiver<bool>> {
        self.engine().is_held(&self.find(task)?.record.id)
    }

    /// Waits for the client of a one-off task, so that it misses no output.
    pub async fn await_client(&self, task: &TaskId) {
        if let Some(mut client) = self.client(task) {
            let held = async { client.wait_for(|is_held| *is_held).await.is_ok() };
            // `check_client` reports the outcome.
            let _ = tokio::time::timeout(CLIENT_PATIENCE, held).await;
        }
    }

    /// Checks that a task may start.
    ///
    /// # Errors
    /// When it is a one-off task without a client.
    pub fn check_client(&self, task: &TaskId) -> Result<(), ExecError> {
        match self.client(task).is_some_and(|it| !*it.borrow()) {
            true => Err(ExecError::permanent(
                "the client of this one-off task is gone",
            )),
            false => Ok(()),
        }
    }

    /// As [`Tasks::wait`], but a one-off task lasts exactly as long as its client. It is stopped when the client is gone,
    /// also with an earlier daemon. Until then its exit is not reported, so that it is not removed with unread output.
    ///
    /// # Errors
    /// As [`Tasks::wait`].
    pub async fn supervise(&self, task: &TaskId) -> Result<Exit, ExecError> {
        if let Some(mut client) = self.client(task) {
            drop(client.wait_for(|is_held| !is_held).await);
            while let Err(error) = self.stop(task).await {
                tracing::warn!(%task, %error, "cannot stop a one-off task whose client is gone");
                tokio::time::sleep(STOP_PAUSE).await;
            }
        }
        self.wait(task).await
    }
}
