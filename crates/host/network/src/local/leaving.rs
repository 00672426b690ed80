//! Disconnects containers. Addresses, names and ports are released immediately; slow kernel work runs later.

use super::error::{Result, note};
use super::veths::NamespaceHandle;
use super::{Driver, Endpoint, LocalNetworks, NetworkSandbox, State, store};
use crate::kernel::Namespace;
use futures_util::future::BoxFuture;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

/// How long veth pairs may outlive their container. The kernel removes them in batches with their namespace, and until
/// then a process's last data still arrives. They are removed one by one only if something keeps the namespace alive.
const LINGER: Duration = Duration::from_secs(1);

impl LocalNetworks {
    /// Disconnects an exited container from its networks, and returns its last network state.
    pub fn leave<'a>(&'a self, container: &'a str) -> BoxFuture<'a, Option<Arc<NetworkSandbox>>> {
        Box::pin(async move {
            self.place(container)?;
            let mut state = self.0.state.lock().await;
            let place = self.shown().places.remove(container)?;
            self.activate_successor(&mut state, container).await;
            self.vacate(&mut state, container).await;
            self.reinstate(&mut state, &place.request.succeeds).await;
            for endpoint in place.endpoints() {
                self.emit(endpoint.event("disconnect", container));
            }
            Some(place)
        })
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
        state.update_zones(&place.endpoints);
        for endpoint in &place.endpoints {
            // Its addresses may be reused elsewhere on the link.
            if endpoint.driver != Driver::Bridge {
                note(self.unplug(endpoint, &sandbox.namespace).await);
            }
        }
        state
            .lingering
            .insert(place.id.clone(), place.endpoints.clone());
        self.sweep_later(place);
    }

    /// Removes a sandbox's namespace, veth pairs and file in the background.
    pub(super) fn sweep_later(&self, place: NetworkSandbox) {
        let file = store::file(&self.0.settings.run_dir, &place.id);
        let left = file.with_extension(store::LEFT);
        // It may never have been written.
        let _ = fs::rename(file, &left);
        let networks = self.clone();
        isolation::plain::spawn(async move {
            let namespace = place.namespace.clone();
            let _ =
                isolation::plain::spawn_blocking(move || note(Namespace::remove(&namespace))).await;
            tokio::time::sleep(LINGER).await;
            for endpoint in &place.endpoints {
                if networks.device(&endpoint.veth_name()).await != Ok(None) {
                    note(networks.delete_device(endpoint.veth_name()).await);
                }
            }
            networks.0.state.lock().await.lingering.remove(&place.id);
            let _ = fs::remove_file(left);
        });
    }

    /// Disconnects a running container from one network.
    ///
    /// # Errors
    /// When the container has exited, or a kernel operation fails.
    pub fn disconnect<'a>(
        &'a self,
        container: &'a str,
        endpoint: &'a Endpoint,
    ) -> BoxFuture<'a, Result<Arc<NetworkSandbox>>> {
        Box::pin(async move {
            let mut state = self.0.state.lock().await;
            let place = self
                .reduce(&mut state, container, |e| e.id == endpoint.id)
                .await?;
            self.emit(endpoint.event("disconnect", container));
            Ok(place)
        })
    }

    /// Removes endpoints, and moves routes and ports to the remaining ones.
    pub(super) async fn reduce(
        &self,
        state: &mut State,
        container: &str,
        goes: impl Fn(&Endpoint) -> bool,
    ) -> Result<Arc<NetworkSandbox>> {
        let sandbox = state.sandbox(container)?;
        let inside = NamespaceHandle::of(sandbox.namespace.clone()).await?;
        let (old, place) = (sandbox.place.clone(), &mut sandbox.place);
        place.endpoints.retain(|endpoint| !goes(endpoint));
        if !place.needs_gateway_bridge() {
            place
                .endpoints
                .retain(|endpoint| !endpoint.is_on_gateway_bridge());
        }
        for endpoint in &old.endpoints {
            if !place.endpoints.contains(endpoint) {
                note(self.unplug(endpoint, &inside.namespace).await);
            }
        }
        note(inside.route(&old, place).await);
        state.update_zones(&old.endpoints);
        self.extend(state, container, Vec::new(), &inside).await
    }
}
