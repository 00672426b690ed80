//! Validates and completes a new container's network settings. As in Docker, a missing network is an error only at
//! start: it may be a cluster network, or be created before then.

use super::{ContainerPort, Driver, EndpointConfig, NetworkError, PRIVATE, SHARED, invalid};
use crate::config::{ContainerConfig, NetworkMode};
use crate::engine::Engine;
use model::task::BRIDGE_NETWORK;

impl Engine {
    /// `of_image` are the ports that its image exposes.
    pub(crate) fn prepare_networks(
        &self,
        config: &mut ContainerConfig,
        of_image: impl Iterator<Item = impl AsRef<str>>,
    ) -> Result<(), NetworkError> {
        let networking = &mut config.networking;
        networking
            .exposed
            .extend(of_image.filter_map(|port| port.as_ref().parse::<ContainerPort>().ok()));
        networking
            .exposed
            .extend(networking.ports.iter().map(|port| port.port));
        match &mut config.network {
            NetworkMode::Connected(first) => {
                let first = first.clone();
                self.prepare_endpoints(config, &first)?;
            }
            NetworkMode::Container(_) if !networking.endpoints.is_empty() => {
                return invalid(SHARED);
            }
            NetworkMode::Container(other) => {
                if let Ok(found) = self.0.find(other) {
                    other.clone_from(&found.id);
                }
            }
            _ => {}
        }
        self.prepare_links(config)
    }

    fn prepare_endpoints(
        &self,
        config: &mut ContainerConfig,
        first: &str,
    ) -> Result<(), NetworkError> {
        let endpoints = &mut config.networking.endpoints;
        let mut own = EndpointConfig {
            network: first.into(),
            ..EndpointConfig::default()
        };
        let driver = self.prepare_endpoint(&mut own)?;
        for endpoint in endpoints.iter_mut() {
            let other = self.prepare_endpoint(endpoint)?;
            match (driver, other) {
                _ if endpoint.network == own.network => {}
                (Driver::Host, _) | (_, Driver::Host) => return invalid(SHARED),
                (Driver::Null, _) | (_, Driver::Null) => return invalid(PRIVATE),
                _ => {}
            }
        }
        endpoints
            .sort_by_key(|endpoint| (endpoint.network != own.network, endpoint.network.clone()));
        endpoints.dedup_by(|one, other| one.network == other.network);
        // A client that lists networks but sets no mode means only those networks.
        let is_missing =
            |first: &EndpointConfig| first.network != own.network && own.network != BRIDGE_NETWORK;
        if endpoints.first().is_none_or(is_missing) {
            endpoints.insert(0, own);
        }
        config.network = match driver {
            Driver::Host => NetworkMode::Host,
            Driver::Null => NetworkMode::Loopback,
            _ => return Ok(()),
        };
        endpoints.clear();
        Ok(())
    }

    /// Validates an endpoint and normalizes its network to a name. Returns the driver: overlay if the network is not
    /// local.
    pub(super) fn prepare_endpoint(
        &self,
        endpoint: &mut EndpointConfig,
    ) -> Result<Driver, NetworkError> {
        let network = match self.networks().find(&endpoint.network) {
            Err(NetworkError::NotFound(_)) => None,
            found => Some(found?),
        };
        if let Err(error) = endpoint.check(network.as_deref()) {
            return invalid(format!(
                "invalid config for network {}: {error}",
                endpoint.network
            ));
        }
        let Some(network) = network else {
            return Ok(Driver::Overlay);
        };
        endpoint.network.clone_from(&network.name);
        Ok(network.driver)
    }
}
