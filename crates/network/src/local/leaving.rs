//! Containers leave networks. Addresses, names and ports are free at once; nobody waits for what takes the kernel long.

use super::cables::Inside;
use super::error::{Result, note};
use super::{Driver, Endpoint, LocalNetworks, Place, State, store};
use crate::kernel::Namespace;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

/// So long cables may outlive their container. The kernel removes them with their namespace, many at a time; until then what
/// a program wrote last still arrives. Only those of a namespace that somebody holds on to are removed one by one.
const LINGER: Duration = Duration::from_secs(1);

impl LocalNetworks {
    /// Takes a container that has ended off its networks; returns what it had.
    pub async fn leave(&self, container: &str) -> Option<Arc<Place>> {
        self.place(container)?;
        let mut state = self.0.state.lock().await;
        let place = self.shown().places.remove(container)?;
        self.bequeath(&mut state, container).await;
        self.vacate(&mut state, container).await;
        self.reinstate(&mut state, &place.request.succeeds).await;
        for endpoint in place.endpoints() {
            self.emit(endpoint.event("disconnect", container));
        }
        Some(place)
    }

    pub(super) async fn vacate(&self, state: &mut State, container: &str) {
        let Some(mut sandbox) = state.sandboxes.remove(container) else {
            return;
        };
        if !sandbox.held.is_empty() {
            note(self.filter(state).await);
            self.forget_flows(&sandbox.place).await;
            sandbox.release().await;
        }
        let place = sandbox.place;
        state.spread_names(&place.endpoints);
        for endpoint in &place.endpoints {
            // Its addresses may turn up elsewhere on the wire.
            if endpoint.driver != Driver::Bridge {
                note(self.unplug(endpoint, &sandbox.namespace).await);
            }
        }
        state
            .lingering
            .insert(place.id.clone(), place.endpoints.clone());
        self.sweep_later(place);
    }

    /// Removes the namespace, the cables and the file of a place.
    pub(super) fn sweep_later(&self, place: Place) {
        let file = store::file(&self.0.settings.run_dir, &place.id);
        let left = file.with_extension(store::LEFT);
        // It may never have been written.
        let _ = fs::rename(file, &left);
        let networks = self.clone();
        tokio::spawn(async move {
            let namespace = place.namespace.clone();
            let _ = tokio::task::spawn_blocking(move || note(Namespace::remove(&namespace))).await;
            tokio::time::sleep(LINGER).await;
            for endpoint in &place.endpoints {
                if networks.device(&endpoint.cable()).await != Ok(None) {
                    note(networks.delete_device(endpoint.cable()).await);
                }
            }
            networks.0.state.lock().await.lingering.remove(&place.id);
            let _ = fs::remove_file(left);
        });
    }

    /// Takes a running container off one network.
    ///
    /// # Errors
    /// When it has ended, or the kernel refuses something.
    pub async fn disconnect(&self, container: &str, endpoint: &Endpoint) -> Result<Arc<Place>> {
        let mut state = self.0.state.lock().await;
        let place = self
            .reduce(&mut state, container, |e| e.id == endpoint.id)
            .await?;
        self.emit(endpoint.event("disconnect", container));
        Ok(place)
    }

    /// Takes endpoints away; routes and ports go to those that stay.
    pub(super) async fn reduce(
        &self,
        state: &mut State,
        container: &str,
        goes: impl Fn(&Endpoint) -> bool,
    ) -> Result<Arc<Place>> {
        let sandbox = state.sandbox(container)?;
        let inside = Inside::of(sandbox.namespace.clone()).await?;
        let (old, place) = (sandbox.place.clone(), &mut sandbox.place);
        place.endpoints.retain(|endpoint| !goes(endpoint));
        if !place.needs_way_out() {
            place.endpoints.retain(|endpoint| !endpoint.is_way_out());
        }
        for endpoint in &old.endpoints {
            if !place.endpoints.contains(endpoint) {
                note(self.unplug(endpoint, &inside.namespace).await);
            }
        }
        note(inside.route(&old, place).await);
        state.spread_names(&old.endpoints);
        self.extend(state, container, Vec::new(), &inside).await
    }
}
