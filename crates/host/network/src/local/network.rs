//! The definition of a local network, as it is requested, stored and shown.

use super::error::{NetworkError, Result};
use super::options::{self, Options};
use super::{NetworkDefaults, NetworkEvent, Pool};
use model::task::{BRIDGE_NETWORK, BRIDGE_NETWORK_ID, HOST_NETWORK, HOST_NETWORK_ID};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const NONE_ID: &str = "none000000000000000000000000000000000000000000000000000000000000";
/// The ID of the hidden gateway bridge, which gives external access to containers that are only on overlay networks.
pub(super) const GATEWAY_BRIDGE: &str = "way-out";
/// The IDs of the built-in bridges, whose subnets depend on the current state of the host.
pub(super) const BUILT_IN: [&str; 2] = [BRIDGE_NETWORK_ID, GATEWAY_BRIDGE];

/// A network driver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Driver {
    /// A bridge of this host.
    #[default]
    Bridge,
    /// A parent device's link, with a separate MAC address for each container.
    Macvlan,
    /// A parent device's link, with the parent's MAC address.
    Ipvlan,
    /// The cluster's data plane.
    Overlay,
    /// The host's own namespace.
    Host,
    /// No networking.
    Null,
}

impl Driver {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            Driver::Bridge => "bridge",
            Driver::Macvlan => "macvlan",
            Driver::Ipvlan => "ipvlan",
            Driver::Overlay => "overlay",
            Driver::Host => "host",
            Driver::Null => "null",
        }
    }
}

/// A network of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Assigned when the network is created.
    pub id: String,
    /// Unique on this host.
    pub name: String,
    /// The creation time, in nanoseconds since 1970.
    pub created_at: i64,
    /// Its driver.
    pub driver: Driver,
    /// Whether containers get an IPv4 address.
    pub ipv4: bool,
    /// Whether containers get an IPv6 address.
    pub ipv6: bool,
    /// Whether the network has no external access.
    pub internal: bool,
    /// Stored as requested. It has no effect: any container may join.
    pub attachable: bool,
    /// Its subnets.
    pub pools: Vec<Pool>,
    /// The requested subnets of a family that is not enabled. They are only displayed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unused_pools: Vec<Pool>,
    /// The requested options of the address management. They are only displayed. Networks of 0.2.0 show an empty map.
    #[serde(default = "no_options")]
    pub ipam_options: Option<BTreeMap<String, String>>,
    /// Its driver's options.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Whether the device existed before the network, and so is kept when the network is removed.
    pub borrows_device: bool,
}

#[allow(clippy::unnecessary_wraps, reason = "it has the type of the field")]
fn no_options() -> Option<BTreeMap<String, String>> {
    Some(BTreeMap::new())
}

impl Network {
    /// The networks that every host has.
    pub fn predefined() -> [Network; 3] {
        let network = |id: &str, name: &str, driver| Network {
            id: id.into(),
            name: name.into(),
            driver,
            ipv4: true,
            ..Network::default()
        };
        [
            network(BRIDGE_NETWORK_ID, BRIDGE_NETWORK, Driver::Bridge),
            network(HOST_NETWORK_ID, HOST_NETWORK, Driver::Host),
            network(NONE_ID, "none", Driver::Null),
        ]
    }

    /// The predefined networks with the daemon's settings applied, and [`GATEWAY_BRIDGE`].
    pub(super) fn built_in(defaults: &NetworkDefaults) -> [Network; 4] {
        let [mut bridge, host, none] = Network::predefined();
        let mut gateway_bridge = Network {
            id: GATEWAY_BRIDGE.into(),
            name: String::new(),
            ..bridge.clone()
        };
        bridge.ipv6 = defaults.ipv6;
        bridge.pools.clone_from(&defaults.subnets);
        bridge.options = options::of_default_bridge();
        bridge.options.extend(defaults.options.clone());
        gateway_bridge.options.clone_from(&bridge.options);
        gateway_bridge
            .options
            .insert(options::NAME.into(), "starling-gw".into());
        gateway_bridge
            .options
            .insert(options::ICC.into(), "false".into());
        [bridge, host, none, gateway_bridge]
    }

    /// Whether this is the default bridge, used by containers that specify no network.
    pub fn is_default(&self) -> bool {
        self.id == BRIDGE_NETWORK_ID
    }

    /// Whether this is one of the networks that every host has.
    pub fn is_predefined(&self) -> bool {
        [BRIDGE_NETWORK_ID, HOST_NETWORK_ID, NONE_ID].contains(&self.id.as_str())
    }

    /// Whether inter-container communication is enabled.
    pub fn has_icc(&self) -> bool {
        Options::of(self).is_ok_and(|options| options.icc)
    }

    /// The enabled address families: true for IPv4, false for IPv6.
    pub(super) fn families(&self) -> impl Iterator<Item = bool> + use<> {
        [self.ipv4.then_some(true), self.ipv6.then_some(false)]
            .into_iter()
            .flatten()
    }

    pub(super) fn pools_of(&self, v4: bool) -> impl Iterator<Item = &Pool> {
        self.pools.iter().filter(move |pool| pool.is_v4() == v4)
    }

    /// Validates the network on its own, without considering the host or other networks.
    pub(super) fn check(&self) -> Result<()> {
        if !self.ipv4 && !self.ipv6 {
            return Err(NetworkError::Invalid("IPv4 or IPv6 must be enabled".into()));
        }
        let faults: Vec<String> = self.pools.iter().flat_map(Pool::faults).collect();
        if !faults.is_empty() {
            let text = format!("invalid network config:\n{}", faults.join("\n"));
            return Err(NetworkError::Invalid(text));
        }
        if self.driver == Driver::Bridge && self.families().any(|v4| self.pools_of(v4).count() > 1)
        {
            return Err(NetworkError::Forbidden(
                "bridge driver doesn't support multiple subnets".into(),
            ));
        }
        Options::of(self).map(drop)
    }

    pub(super) fn event(&self, action: &'static str) -> NetworkEvent {
        NetworkEvent {
            action,
            time: std::time::SystemTime::now(),
            id: self.id.clone(),
            name: self.name.clone(),
            driver: self.driver,
            container: None,
        }
    }
}

impl NetworkDefaults {
    /// Validates the settings of the default bridge.
    ///
    /// # Errors
    /// Fails if a subnet or an option is invalid.
    pub fn check(&self) -> Result<()> {
        Network::built_in(self).iter().try_for_each(Network::check)
    }
}
