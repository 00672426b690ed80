//! Connects and disconnects running or stopped containers. The record never lists a network that the run lacks, so
//! after a crash the run is disconnected from any extra ones.

use super::run::own_lines;
use super::{
    Driver, Endpoint, EndpointConfig, NetworkError, NetworkSandbox, PRIVATE, SHARED, invalid,
};
use crate::config::NetworkMode;
use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::files;
use crate::record::{ContainerRecord, Phase};
use futures_util::future::BoxFuture;
use model::task::BRIDGE_NETWORK;
use std::sync::Arc;

impl Engine {
    /// Connects a container to a network, now and at each later start.
    ///
    /// # Errors
    /// When the container cannot be connected. Nothing is changed in that case.
    pub fn connect<'a>(
        &'a self,
        reference: &'a str,
        endpoint: EndpointConfig,
    ) -> BoxFuture<'a, Result<(), NetworkError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.network_actions.time("connect");
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            run_to_completion(async move {
                let _busy = container.busy.lock().await;
                engine.add_endpoint(&container, endpoint).await
            })
            .await
        })
    }

    /// Disconnects a container from a network, even one that was removed.
    ///
    /// # Errors
    /// When the container is not connected to the network.
    pub fn disconnect<'a>(
        &'a self,
        reference: &'a str,
        network: &'a str,
    ) -> BoxFuture<'a, Result<(), NetworkError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            let found = self.networks().find(network);
            let network = found.map_or(network.to_owned(), |found| found.name.clone());
            run_to_completion(async move {
                let _busy = container.busy.lock().await;
                engine.remove_endpoint(&container, &network).await
            })
            .await
        })
    }

    async fn add_endpoint(
        &self,
        container: &Arc<Container>,
        mut config: EndpointConfig,
    ) -> Result<(), NetworkError> {
        let record = changeable(container)?;
        let is_stopped = container.phase() != Phase::Running;
        let has_none = record.config.networking.endpoints.is_empty();
        match (&record.config.network, self.prepare_endpoint(&mut config)?) {
            (NetworkMode::Host, Driver::Host) if is_stopped => {
                return set_on_host_network(container, true).await;
            }
            (NetworkMode::Loopback | NetworkMode::Connected(_), Driver::Null)
                if is_stopped && has_none =>
            {
                let changed =
                    container.change(|record| record.config.network = NetworkMode::Loopback);
                return changed.await.map_err(NetworkError::Failed);
            }
            (NetworkMode::Host | NetworkMode::Container(_), _) => return invalid(SHARED),
            (_, Driver::Host) => {
                return invalid(
                    "cannot connect container to host network - container must be created in host network mode",
                );
            }
            (NetworkMode::Loopback, _) | (_, Driver::Null) => return invalid(PRIVATE),
            (_, Driver::Overlay) if self.cluster_networks().is_none() => {
                return Err(NetworkError::unknown(&config.network));
            }
            _ if config.network == BRIDGE_NETWORK && !config.links.is_empty() => {
                return invalid("links are only supported for user-defined networks");
            }
            _ => {}
        }
        let network = config.network.clone();
        let place = match self.networks().place(&record.id) {
            Some(old) => Some(self.connect_endpoint(&record, &old, config.clone()).await?),
            None => None,
        };
        let (mut replaced, mut identity) = (network.clone(), None);
        // A stopped container can be connected without a leader, or before the network exists.
        if is_stopped && let Ok(Some(found)) = self.identify(&network).await {
            if let Ok(Some(text)) = self.endpoint_on(&record, &found.id).await {
                replaced = text;
            }
            identity = Some((network.clone(), found));
        }
        let changed = container.change(|record| {
            let networking = &mut record.config.networking;
            networking.cluster_networks.remove(&replaced);
            networking.cluster_networks.extend(identity);
            let endpoints = &mut networking.endpoints;
            match endpoints.iter_mut().find(|old| old.network == replaced) {
                Some(old) => *old = config,
                None => endpoints.push(config),
            }
        });
        let changed = changed.await.map_err(NetworkError::Failed);
        if changed.is_err()
            && let Some(place) = &place
            && let Some(endpoint) = place.on(&network)
        {
            self.disconnect_endpoint(&record, place, endpoint).await?;
        }
        changed
    }

    async fn connect_endpoint(
        &self,
        record: &ContainerRecord,
        old: &NetworkSandbox,
        config: EndpointConfig,
    ) -> Result<Arc<NetworkSandbox>, NetworkError> {
        if let Some(endpoint) = old.on(&config.network) {
            return Err(NetworkError::Forbidden(format!(
                "endpoint with name {} already exists in network {}",
                record.config.name, endpoint.network
            )));
        }
        let joining = self.joining(record, config).await?;
        let lease = joining.lease.clone();
        let new = self.networks().connect(&record.id, joining).await;
        if let Some(lease) = lease {
            self.release_lease(&record.id, &lease.id).await;
        }
        new.inspect(|new| self.update_network_files(record, old, new))
    }

    async fn remove_endpoint(
        &self,
        container: &Arc<Container>,
        network: &str,
    ) -> Result<(), NetworkError> {
        let record = changeable(container)?;
        match (&record.config.network, network) {
            (NetworkMode::Host, "host") if container.phase() == Phase::Running => {
                return invalid(
                    "cannot disconnect container from host network - container was created in host network mode",
                );
            }
            (NetworkMode::Host, "host") => return set_on_host_network(container, false).await,
            (NetworkMode::Loopback, "none") if container.phase() == Phase::Running => {
                return Err(NetworkError::NotBuilt(
                    "disconnecting a running container from the network none (stop it first)"
                        .into(),
                ));
            }
            (NetworkMode::Loopback, "none") => {
                let changed = container.change(|record| {
                    record.config.network = NetworkMode::Connected(BRIDGE_NETWORK.into())
                });
                return changed.await.map_err(NetworkError::Failed);
            }
            _ => {}
        }
        let place = self.networks().place(&record.id);
        let endpoint = place.as_ref().and_then(|place| place.on(network));
        let asked_as = match endpoint {
            Some(endpoint) => Some(endpoint.config.network.clone()),
            None => self.endpoint_on(&record, network).await?,
        };
        let asked_as = asked_as.as_deref().unwrap_or(network);
        let endpoint = endpoint.or_else(|| place.as_ref()?.on(asked_as));
        let stays = |config: &EndpointConfig| config.network != asked_as;
        if record.config.networking.endpoints.iter().all(stays) {
            if self.cluster_networks().is_none() {
                self.networks().find(network)?;
            }
            return Err(NetworkError::Failed(format!(
                "container {} is not connected to network {network}",
                record.id
            )));
        }
        let changed = container.change(|record| {
            record.config.networking.endpoints.retain(stays);
            record.config.networking.cluster_networks.remove(asked_as);
        });
        changed.await.map_err(NetworkError::Failed)?;
        match place.as_ref().zip(endpoint) {
            Some((place, endpoint)) => self.disconnect_endpoint(&record, place, endpoint).await,
            None => Ok(()),
        }
    }

    pub(super) async fn disconnect_endpoint(
        &self,
        record: &ContainerRecord,
        old: &NetworkSandbox,
        endpoint: &Endpoint,
    ) -> Result<(), NetworkError> {
        let new = self.networks().disconnect(&record.id, endpoint).await?;
        self.update_network_files(record, old, &new);
        if endpoint.driver == Driver::Overlay {
            self.release_lease(&record.id, &endpoint.network_id).await;
        }
        Ok(())
    }

    /// Updates a running container's network files with minimal changes, since it may have written to them.
    fn update_network_files(
        &self,
        record: &ContainerRecord,
        old: &NetworkSandbox,
        new: &NetworkSandbox,
    ) {
        let (dir, before) = (self.0.paths.container(&record.id), own_lines(record, old));
        let mut done = files::edit_hosts(
            &dir,
            |line| before.iter().any(|old| old == line),
            &own_lines(record, new),
        );
        if new.has_resolver() && !old.has_resolver() {
            done = done.and(files::use_resolver(&dir, &record.config.dns));
        }
        if let Err(error) = done {
            tracing::warn!(container = record.id, %error, "cannot update the container's hosts and resolv.conf");
        }
    }
}

/// Records whether a stopped container with the host's network mode counts as connected. The caller holds `busy`.
pub(crate) async fn set_on_host_network(
    container: &Arc<Container>,
    is_on: bool,
) -> Result<(), NetworkError> {
    if container.record().config.networking.left_host_network != is_on {
        return Ok(());
    }
    let changed = container.change(|record| record.config.networking.left_host_network = !is_on);
    changed.await.map_err(NetworkError::Failed)
}

fn changeable(container: &Container) -> Result<Arc<ContainerRecord>, NetworkError> {
    let record = container.record();
    let name = &record.config.name;
    if container.phase() == Phase::Removed || container.pending().removal {
        return invalid(format!(
            "Container {name} is marked for removal and cannot be connected or disconnected to the network"
        ));
    }
    if record.config.managed || matches!(record.config.network, NetworkMode::Joined { .. }) {
        return Err(NetworkError::Forbidden(format!(
            "container {name} has the networks of its service: change them with 'service update'"
        )));
    }
    Ok(record)
}
