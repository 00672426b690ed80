//! The network state of one run of a container.

use super::network::{BUILT_IN, GATEWAY_BRIDGE};
use super::succession::Duty;
use super::{Cidr, ContainerPort, Driver, EndpointConfig, NetworkEvent, Request};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// A container's network namespace, with its endpoints and published ports.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkSandbox {
    /// Unique to each run.
    pub id: String,
    /// The file on which the namespace is mounted.
    pub namespace: PathBuf,
    /// The container and its network settings.
    pub request: Request,
    /// In the order in which they were connected.
    pub(super) endpoints: Vec<Endpoint>,
    /// The host ports bound for the container.
    pub bindings: Vec<Binding>,
    #[serde(default)]
    pub(super) duty: Duty,
}

/// A container's connection to one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// Unique to each connection.
    pub id: String,
    /// The network's id.
    pub network_id: String,
    /// The network's name.
    pub network: String,
    /// The network's driver.
    pub driver: Driver,
    /// Whether the network has no external access.
    pub internal: bool,
    /// The requested settings.
    pub config: EndpointConfig,
    /// The device in the container.
    pub device: String,
    /// The device's MAC address.
    pub mac: String,
    /// One address for each family of the network.
    pub addresses: Vec<Cidr>,
    /// The gateways for external traffic. The unspecified address means a route directly on the device.
    pub gateways: Vec<IpAddr>,
}

/// A published port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The container port.
    pub port: ContainerPort,
    /// The host address and port.
    pub host: SocketAddr,
}

impl NetworkSandbox {
    /// The requested endpoints, without the one on the gateway bridge.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints
            .iter()
            .filter(|endpoint| !endpoint.is_on_gateway_bridge())
    }

    /// The endpoint on the network with this name or ID, or that was requested by this string.
    pub fn on(&self, network: &str) -> Option<&Endpoint> {
        self.endpoints().find(|e| {
            e.network_id == network || e.network == network || e.config.network == network
        })
    }

    /// Whether the container has a resolver at 127.0.0.11.
    pub fn has_resolver(&self) -> bool {
        self.request.needs_resolver || self.endpoints.iter().any(Endpoint::has_names)
    }

    /// The endpoints in order of priority for the default route and for name resolution.
    pub(super) fn ranked(&self) -> Vec<&Endpoint> {
        let mut all: Vec<&Endpoint> = self.endpoints.iter().collect();
        all.sort_by_key(|endpoint| Reverse(endpoint.config.priority));
        all
    }

    /// The device and the gateway of a family's default route.
    pub(super) fn default_route(&self, v4: bool) -> Option<(String, IpAddr)> {
        let mut ranked = self.ranked().into_iter();
        ranked.find_map(|endpoint| Some((endpoint.device.clone(), endpoint.gateway(v4)?)))
    }

    /// The endpoint that receives traffic for published ports of a family.
    pub(super) fn port_endpoint(&self, v4: bool) -> Option<&Endpoint> {
        let mut ranked = self.ranked().into_iter();
        ranked.find(|endpoint| endpoint.driver == Driver::Bridge && endpoint.gateway(v4).is_some())
    }

    /// Whether it needs the gateway bridge: an overlay network allows external access that no other provides.
    pub(super) fn needs_gateway_bridge(&self) -> bool {
        self.endpoints()
            .any(|e| e.driver == Driver::Overlay && !e.internal)
            && self.endpoints().all(|e| e.gateway(true).is_none())
    }
}

impl Endpoint {
    /// The endpoint's IPv4 or IPv6 address.
    pub fn address(&self, v4: bool) -> Option<Cidr> {
        self.addresses
            .iter()
            .copied()
            .find(|address| address.addr().is_ipv4() == v4)
    }

    /// The endpoint's IPv4 or IPv6 gateway.
    pub fn gateway(&self, v4: bool) -> Option<IpAddr> {
        self.gateways
            .iter()
            .copied()
            .find(|address| address.is_ipv4() == v4)
    }

    /// The endpoint's addresses without prefix lengths.
    pub fn ips(&self) -> Vec<IpAddr> {
        self.addresses
            .iter()
            .map(|address| address.addr())
            .collect()
    }

    pub(super) fn is_on_gateway_bridge(&self) -> bool {
        self.network_id == GATEWAY_BRIDGE
    }

    /// Whether containers on this network can resolve one another by name.
    pub(super) fn has_names(&self) -> bool {
        !BUILT_IN.contains(&self.network_id.as_str())
    }

    /// The name of the host's end of the veth pair.
    pub(super) fn veth_name(&self) -> String {
        format!("se-{:.12}", self.id)
    }

    pub(super) fn event(&self, action: &'static str, container: &str) -> NetworkEvent {
        NetworkEvent {
            action,
            time: std::time::SystemTime::now(),
            id: self.network_id.clone(),
            name: self.network.clone(),
            driver: self.driver,
            container: Some(container.into()),
        }
    }
}
