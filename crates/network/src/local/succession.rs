//! One container takes the place of another without a gap. Both run for a while; only one has the aliases and the published ports.

use super::error::{Result, note};
use super::{LocalNetworks, State};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Whether clients are led to a container. Its own name always leads there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Duty {
    #[default]
    Serving,
    /// Not yet: its predecessor serves.
    Waiting,
    /// No more: it only answers those who are connected.
    Relieved,
}

impl LocalNetworks {
    /// Gives a container its aliases and ports, and takes them from the one that it succeeds. Connections go on where they are.
    /// It may be repeated.
    ///
    /// # Errors
    /// When it does not run, or a port is somebody else's; its predecessor serves on then.
    pub async fn take_over(&self, container: &str) -> Result<()> {
        let mut state = self.0.state.lock().await;
        self.succeed(&mut state, container).await
    }

    /// Nobody waits for one who has ended.
    pub(super) async fn bequeath(&self, state: &mut State, ended: &str) {
        let mut places = state.sandboxes.values().map(|sandbox| &sandbox.place);
        let heir = places.find(|p| p.duty == Duty::Waiting && p.request.succeeds == ended);
        if let Some(heir) = heir.map(|place| place.request.container.clone()) {
            note(self.succeed(state, &heir).await);
        }
    }

    /// One whose successor has ended serves again.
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
                state.spread_names(&place.endpoints);
                if let Some(shown) = self.shown().places.get_mut(id) {
                    *shown = place;
                }
            }
        }
        self.publish(state, container).await
    }
}
