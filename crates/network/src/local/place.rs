//! What one run of a container has on networks.

use super::network::{BUILT_IN, WAY_OUT};
use super::succession::Duty;
use super::{Cidr, ContainerPort, Driver, EndpointConfig, NetworkEvent, Request};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// A network namespace and all that leads there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// New for each run.
    pub id: String,
    /// The file on which the namespace is mounted.
    pub namespace: PathBuf,
    /// Whose it is.
    pub request: Request,
    /// In the order in which they came.
    pub(super) endpoints: Vec<Endpoint>,
    /// The host's ports that it has.
    pub bindings: Vec<Binding>,
    #[serde(default)]
    pub(super) duty: Duty,
}

/// A container on a network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// New each time.
    pub id: String,
    /// The network's id.
    pub network_id: String,
    /// The network's name.
    pub network: String,
    /// The network's driver.
    pub driver: Driver,
    /// The network leads nowhere else.
    pub internal: bool,
    /// What was asked for.
    pub config: EndpointConfig,
    /// The device in the container.
    pub device: String,
    /// Its hardware address.
    pub mac: String,
    /// One of each family of the network.
    pub addresses: Vec<Cidr>,
    /// By whom it reaches the outside; the unspecified address where the device itself does.
    pub gateways: Vec<IpAddr>,
}

/// A port that is published.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// Where it leads.
    pub port: ContainerPort,
    /// Where it is on the host.
    pub host: SocketAddr,
}

impl Place {
    /// Those that were asked for.
    pub fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.endpoints
            .iter()
            .filter(|endpoint| !endpoint.is_way_out())
    }

    /// The one on the network of this name or id, or that was asked for in these words.
    pub fn on(&self, network: &str) -> Option<&Endpoint> {
        self.endpoints().find(|e| {
            e.network_id == network || e.network == network || e.config.network == network
        })
    }

    /// Names are answered at 127.0.0.11.
    pub fn has_resolver(&self) -> bool {
        self.request.needs_resolver || self.endpoints.iter().any(Endpoint::has_names)
    }

    /// In the order in which they lead outside and answer for names.
    pub(super) fn ranked(&self) -> Vec<&Endpoint> {
        let mut all: Vec<&Endpoint> = self.endpoints.iter().collect();
        all.sort_by_key(|endpoint| Reverse(endpoint.config.priority));
        all
    }

    /// The device and the gateway of a family's default route.
    pub(super) fn way_out(&self, v4: bool) -> Option<(String, IpAddr)> {
        let mut ranked = self.ranked().into_iter();
        ranked.find_map(|endpoint| Some((endpoint.device.clone(), endpoint.gateway(v4)?)))
    }

    /// Where published ports of a family lead.
    pub(super) fn entrance(&self, v4: bool) -> Option<&Endpoint> {
        let mut ranked = self.ranked().into_iter();
        ranked.find(|endpoint| endpoint.driver == Driver::Bridge && endpoint.gateway(v4).is_some())
    }

    /// An overlay network allows it the outside, and no other one leads there.
    pub(super) fn needs_way_out(&self) -> bool {
        self.endpoints()
            .any(|e| e.driver == Driver::Overlay && !e.internal)
            && self.endpoints().all(|e| e.gateway(true).is_none())
    }
}

impl Endpoint {
    /// Its address of IPv4, or of IPv6.
    pub fn address(&self, v4: bool) -> Option<Cidr> {
        self.addresses
            .iter()
            .copied()
            .find(|address| address.addr().is_ipv4() == v4)
    }

    /// Its gateway of IPv4, or of IPv6.
    pub fn gateway(&self, v4: bool) -> Option<IpAddr> {
        self.gateways
            .iter()
            .copied()
            .find(|address| address.is_ipv4() == v4)
    }

    /// Its addresses without their lengths.
    pub fn ips(&self) -> Vec<IpAddr> {
        self.addresses
            .iter()
            .map(|address| address.addr())
            .collect()
    }

    pub(super) fn is_way_out(&self) -> bool {
        self.network_id == WAY_OUT
    }

    /// Containers of its network find one another by name.
    pub(super) fn has_names(&self) -> bool {
        !BUILT_IN.contains(&self.network_id.as_str())
    }

    /// The name of the host's end of its cable.
    pub(super) fn cable(&self) -> String {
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
