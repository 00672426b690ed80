//! Managed containers that exist for one client. The engine only knows whether that client is there; whoever manages the
//! container starts and stops it.

use super::StreamError;
use crate::config::ContainerConfig;
use crate::container::Container;
use crate::engine::Engine;
use crate::record::Phase;
use std::sync::Arc;
use tokio::sync::watch;

/// The client of a container, until it is dropped.
pub struct ClientGuard(Arc<Container>);

impl Drop for ClientGuard {
    fn drop(&mut self) {
        self.0.is_held.send_replace(false);
    }
}

impl ContainerConfig {
    /// Whether it exists for one client. A label could not tell that, because images add labels.
    pub fn is_for_one_client(&self) -> bool {
        self.managed && self.stdin_once
    }
}

impl Engine {
    /// Becomes the client of a container.
    ///
    /// # Errors
    /// When it has another client, or has been started.
    pub fn hold(&self, id: &str) -> Result<ClientGuard, StreamError> {
        let container = self.0.find(id)?;
        match container.phase() == Phase::Created && !container.is_held.send_replace(true) {
            true => Ok(ClientGuard(container)),
            false => Err(StreamError::Conflict(format!(
                "container {id} has another client"
            ))),
        }
    }

    /// Whether the container has its client, from now on. `None` if it is missing, or needs none.
    pub fn is_held(&self, id: &str) -> Option<watch::Receiver<bool>> {
        let container = self.0.find(id).ok()?;
        let needs_client = container.record().config.is_for_one_client();
        needs_client.then(|| container.is_held.subscribe())
    }
}
