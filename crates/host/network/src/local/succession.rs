//! Replaces a container without downtime. Both run for a while, but only one has the aliases and published ports.

use super::error::{Result, note};
use super::{LocalNetworks, State};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Whether a container receives new clients. Its own name always resolves to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Duty {
    #[default]
    Serving,
    /// Its predecessor is still serving.
    Waiting,
    /// It has been replaced, and only serves existing connections.
    Relieved,
}

impl LocalNetworks {
    /// Moves the aliases and ports from a container's predecessor to the container. Existing connections are not
    /// affected. This is idempotent.
    ///
    /// # Errors
    /// When the container is not running, or a port is in use. The predecessor keeps serving in that case.
    pub async fn take_over(&self, container: &str) -> Result<()> {
        let mut state = self.0.state.lock().await;
        self.succeed(&mut state, container).await
    }

    /// Activates the container that is waiting to succeed the exited container `ended`, if any.
    pub(super) async fn activate_successor(&self, state: &mut State, ended: &str) {
        let mut places = state.sandboxes.values().map(|sandbox| &sandbox.place);
        let successor = places.find(|p| p.duty == Duty::Waiting && p.request.succeeds == ended);
        if let Some(successor) = successor.map(|place| place.request.container.clone()) {
            note(self.succeed(state, &successor).await);
        }
    }

    /// Makes a container serve again after its successor has exited.
    pub(super) async fn reinstate(&self, state: &mut State, container: &str) {
        let mut places = state.sandboxes.values().map(|sandbox| &sandbox.place);
        if !places.any(|p| p.duty == Duty::Serving && p.request.succeeds == container)
            && let Ok(sandbox) = state.sandbox(container)
            && sandbox.place.duty == Duty::Relieved
        {
            sandbox.release().await;
            note(self.succeed(state, container).await);
        }
    }

    async fn succeed(&self, state: &mut State, container: &str) -> Result<()> {
        let place = &mut state.sandbox(container)?.place;
        let predecessor = place.request.succeeds.clone();
        let before = std::mem::replace(&mut place.duty, Duty::Serving);
        if let Err(error) = self.bind(state, container).await {
            state.sandbox(container)?.place.duty = before;
            return Err(error);
        }
        if let Ok(sandbox) = state.sandbox(&predecessor) {
            sandbox.place.duty = Duty::Relieved;
        }
        for id in [container, &predecessor] {
            if let Ok(sandbox) = state.sandbox(id) {
                let place = Arc::new(sandbox.place.clone());
                note(self.save(&place));
                state.update_zones(&place.endpoints);
                if let Some(shown) = self.shown().places.get_mut(id) {
                    *shown = place;
                }
            }
        }
        self.publish(state, container).await
    }
}
