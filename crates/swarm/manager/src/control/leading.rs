//! What the leader's background work has in common.

use super::LocalControl;
use futures_util::future::BoxFuture;
use model::Actor;
use model::change::RequestId;
use model::control::{ControlError, Write, WriteRequest};
use std::sync::Arc;
use std::time::Duration;

/// The pause before a leader asks again whether its state is complete.
const BARRIER_PAUSE: Duration = Duration::from_secs(1);

impl LocalControl {
    /// Starts `work` in each term that this manager leads, and cancels it at the term's end. Returns when `work` does,
    /// or the manager stops.
    pub(crate) async fn while_leading<'a>(&self, work: impl Fn() -> BoxFuture<'a, ()>) {
        let mut leadership = self.raft.leadership();
        loop {
            let leading = leadership.wait_for(|it| it.is_leader).await;
            let Ok(term) = leading.map(|it| it.term) else {
                return;
            };
            let lead = async {
                // Otherwise a write of the last leader might not be applied yet.
                while self.raft.read_barrier().await.is_err() {
                    tokio::time::sleep(BARRIER_PAUSE).await;
                }
                work().await;
            };
            tokio::select! {
                () = lead => return,
                _ = leadership.wait_for(|it| !it.is_leader || it.term != term) => {}
            }
            if leadership.has_changed().is_err() {
                return;
            }
        }
    }

    /// Commits a write that no client has requested.
    pub(crate) async fn write_own(&self, write: Write) -> Result<(), ControlError> {
        let request = WriteRequest {
            id: RequestId(u128::from_ne_bytes(pki::random::bytes())),
            actor: Arc::new(Actor::root()),
            write,
            retry_after: None,
        };
        self.driver.write(request).await.map(drop)
    }
}
