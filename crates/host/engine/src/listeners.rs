//! Listening sockets of the daemon that the supervisor keeps for the next one.

use crate::engine::Engine;
use sandbox::{ClientError, Supervisor};
use std::collections::BTreeMap;
use std::os::fd::{AsFd as _, OwnedFd};

/// The prefix of their names in the supervisor, which keeps other sockets too.
const PREFIX: &str = "listener ";

impl Engine {
    /// The listeners that an earlier daemon left, by name.
    ///
    /// # Errors
    /// When the supervisor is lost.
    pub async fn kept_listeners(&self) -> Result<BTreeMap<String, OwnedFd>, ClientError> {
        let kept = self.0.supervisor().kept_under(PREFIX).await?.into_iter();
        Ok(kept
            .map(|(name, socket)| (name[PREFIX.len()..].to_owned(), socket))
            .collect())
    }

    /// Makes the supervisor, and any replacement, keep exactly these listeners. While no daemon is running, connections
    /// to them are closed immediately.
    ///
    /// # Errors
    /// When the supervisor is lost or rejects a socket.
    pub async fn keep_listeners(
        &self,
        listeners: BTreeMap<String, OwnedFd>,
    ) -> Result<(), ClientError> {
        for name in self.kept_listeners().await?.keys() {
            if !listeners.contains_key(name) {
                self.forget_listener(name).await;
            }
        }
        *self.0.listeners.lock().await = listeners;
        self.hand_over_listeners(&self.0.supervisor()).await
    }

    /// Stops keeping a listener for the next daemon.
    pub async fn forget_listener(&self, name: &str) {
        self.0.listeners.lock().await.remove(name);
        if let Err(error) = self.0.supervisor().forget(&format!("{PREFIX}{name}")).await {
            tracing::debug!(%error, "the supervisor is lost, and its sockets with it");
        }
    }

    pub(crate) async fn hand_over_listeners(
        &self,
        supervisor: &Supervisor,
    ) -> Result<(), ClientError> {
        for (name, socket) in self.0.listeners.lock().await.iter() {
            supervisor
                .keep_listener(&format!("{PREFIX}{name}"), socket.as_fd())
                .await?;
        }
        Ok(())
    }
}
