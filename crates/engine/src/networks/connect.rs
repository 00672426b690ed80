//! One network more or less, for a container that runs or does not. Its record never has one that its run lacks: after a crash
//! the run loses what it has too many.

use super::run::own_lines;
use super::{Driver, Endpoint, EndpointConfig, NetworkError, PRIVATE, Place, SHARED, invalid};
use crate::config::NetworkMode;
use crate::container::{Container, carried_through};
use crate::engine::Engine;
use crate::files;
use crate::record::{ContainerRecord, Phase};
use model::task::BRIDGE_NETWORK;
use std::sync::Arc;

impl Engine {
    /// Brings a container to a network, now and at each later start.
    ///
    /// # Errors
    /// When it cannot be there; nothing has changed then.
    pub async fn connect(
        &self,
        reference: &str,
        endpoint: EndpointConfig,
    ) -> Result<(), NetworkError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        carried_through(async move {
            let _busy = container.busy.lock().await;
            engine.add_endpoint(&container, endpoint).await
        })
        .await
    }

    /// Takes a container off a network, also off one that was removed.
    ///
    /// # Errors
    /// When it is not on it.
    pub async fn disconnect(&self, reference: &str, network: &str) -> Result<(), NetworkError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        let found = self.networks().find(network);
        let network = found.map_or(network.to_owned(), |found| found.name.clone());
        carried_through(async move {
            let _busy = container.busy.lock().await;
            engine.remove_endpoint(&container, &network).await
        })
        .await
    }

    async fn add_endpoint(
        &self,
        container: &Arc<Container>,
        mut config: EndpointConfig,
    ) -> Result<(), NetworkError> {
        let record = changeable(container)?;
        match (&record.config.network, self.prepare_endpoint(&mut config)?) {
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
            Some(old) => Some(self.plug(&record, &old, config.clone()).await?),
            None => None,
        };
        let changed = container.change(|record| {
            let endpoints = &mut record.config.networking.endpoints;
            match endpoints.iter_mut().find(|old| old.network == network) {
                Some(old) => *old = config,
                None => endpoints.push(config),
            }
        });
        let changed = changed.await.map_err(NetworkError::Failed);
        if changed.is_err()
            && let Some(place) = &place
            && let Some(endpoint) = place.on(&network)
        {
            self.unplug(&record, place, endpoint).await?;
        }
        changed
    }

    async fn plug(
        &self,
        record: &ContainerRecord,
        old: &Place,
        config: EndpointConfig,
    ) -> Result<Arc<Place>, NetworkError> {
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
            self.give_up_lease(&record.id, &lease.id).await;
        }
        new.inspect(|new| self.follow_place(record, old, new))
    }

    async fn remove_endpoint(
        &self,
        container: &Arc<Container>,
        network: &str,
    ) -> Result<(), NetworkError> {
        let record = changeable(container)?;
        match (&record.config.network, network) {
            (NetworkMode::Host, "host") => {
                return invalid(
                    "cannot disconnect container from host network - container was created in host network mode",
                );
            }
            (NetworkMode::Loopback, "none") if container.phase() == Phase::Running => {
                return Err(NetworkError::NotBuilt(
                    "taking a running container off the network none (stop it first)".into(),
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
        let asked_as = endpoint.map_or(network, |endpoint| &endpoint.config.network);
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
        let changed = container.change(|record| record.config.networking.endpoints.retain(stays));
        changed.await.map_err(NetworkError::Failed)?;
        match place.as_ref().zip(endpoint) {
            Some((place, endpoint)) => self.unplug(&record, place, endpoint).await,
            None => Ok(()),
        }
    }

    pub(super) async fn unplug(
        &self,
        record: &ContainerRecord,
        old: &Place,
        endpoint: &Endpoint,
    ) -> Result<(), NetworkError> {
        let new = self.networks().disconnect(&record.id, endpoint).await?;
        self.follow_place(record, old, &new);
        if endpoint.driver == Driver::Overlay {
            self.give_up_lease(&record.id, &endpoint.network_id).await;
        }
        Ok(())
    }

    /// Changes no more of a running container's files than it has to: it may have written into them.
    fn follow_place(&self, record: &ContainerRecord, old: &Place, new: &Place) {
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
            tracing::warn!(container = record.id, %error, "its hosts and resolv.conf do not follow its networks");
        }
    }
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
