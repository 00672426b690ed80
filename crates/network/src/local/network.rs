//! A network as it is asked for, stored and shown.

use super::error::{NetworkError, Result};
use super::options::{self, Options};
use super::{NetworkDefaults, NetworkEvent, Pool};
use model::task::{BRIDGE_NETWORK, BRIDGE_NETWORK_ID, HOST_NETWORK, HOST_NETWORK_ID};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const NONE_ID: &str = "none000000000000000000000000000000000000000000000000000000000000";
/// The id of the bridge by which containers reach the outside that are on overlay networks alone. Nobody is shown it.
pub(super) const WAY_OUT: &str = "way-out";
/// The ids of the bridges that nobody made: they get their subnets from the host as it is.
pub(super) const BUILT_IN: [&str; 2] = [BRIDGE_NETWORK_ID, WAY_OUT];

/// What carries a network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Driver {
    /// A bridge of this host.
    #[default]
    Bridge,
    /// The wire of a device, with a hardware address for each container.
    Macvlan,
    /// The wire of a device, with its hardware address.
    Ipvlan,
    /// The cluster's data plane.
    Overlay,
    /// The host's own namespace.
    Host,
    /// Nothing.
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
    /// Given when it is made.
    pub id: String,
    /// Unique on this host.
    pub name: String,
    /// When it was made, nanoseconds since 1970.
    pub created_at: i64,
    /// Its driver.
    pub driver: Driver,
    /// Containers get an address of IPv4.
    pub ipv4: bool,
    /// Containers get an address of IPv6.
    pub ipv6: bool,
    /// It leads nowhere else.
    pub internal: bool,
    /// As it was asked for; any container may join.
    pub attachable: bool,
    /// Its subnets.
    pub pools: Vec<Pool>,
    /// Its driver's options.
    pub options: BTreeMap<String, String>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Its device was there before it, and stays after it.
    pub borrows_device: bool,
}

impl Network {
    /// Those that every host has.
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

    /// The same as the daemon's settings have them, and [`WAY_OUT`].
    pub(super) fn built_in(defaults: &NetworkDefaults) -> [Network; 4] {
        let [mut bridge, host, none] = Network::predefined();
        let mut way_out = Network {
            id: WAY_OUT.into(),
            name: String::new(),
            ..bridge.clone()
        };
        bridge.ipv6 = defaults.ipv6;
        bridge.pools.clone_from(&defaults.subnets);
        bridge.options = options::of_default_bridge();
        bridge.options.extend(defaults.options.clone());
        way_out.options.clone_from(&bridge.options);
        way_out
            .options
            .insert(options::NAME.into(), "starling-gw".into());
        way_out.options.insert(options::ICC.into(), "false".into());
        [bridge, host, none, way_out]
    }

    /// It is that of containers which name none.
    pub fn is_default(&self) -> bool {
        self.id == BRIDGE_NETWORK_ID
    }

    /// Every host has it.
    pub fn is_predefined(&self) -> bool {
        [BRIDGE_NETWORK_ID, HOST_NETWORK_ID, NONE_ID].contains(&self.id.as_str())
    }

    /// Its containers reach one another.
    pub fn has_icc(&self) -> bool {
        Options::of(self).is_ok_and(|options| options.icc)
    }

    /// Its families, as whether each is IPv4.
    pub(super) fn families(&self) -> impl Iterator<Item = bool> + use<> {
        [self.ipv4.then_some(true), self.ipv6.then_some(false)]
            .into_iter()
            .flatten()
    }

    pub(super) fn pools_of(&self, v4: bool) -> impl Iterator<Item = &Pool> {
        self.pools.iter().filter(move |pool| pool.is_v4() == v4)
    }

    /// What can be said against it without looking at the host or at other networks.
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
    /// Whether a default bridge can be like this.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self) -> Result<()> {
        Network::built_in(self).iter().try_for_each(Network::check)
    }
}
