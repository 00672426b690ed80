//! The network settings that containers request.

use super::error::{NetworkError, Result};
use super::options::is_device_name;
use super::{Driver, Network};
use crate::kernel::Mac;
use ipnet::IpNet;
use model::network::Protocol;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::{fmt, ops::RangeInclusive, str::FromStr};

const DEVICE_NAME: &str = "com.docker.network.endpoint.ifname";
const SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

/// A port inside a container: `80/tcp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ContainerPort {
    /// Its number.
    pub number: u16,
    /// Its protocol.
    pub protocol: Protocol,
}

impl fmt::Display for ContainerPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.number, self.protocol.name())
    }
}

impl FromStr for ContainerPort {
    type Err = NetworkError;
    fn from_str(text: &str) -> Result<ContainerPort> {
        let (number, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        match (
            number.parse(),
            Protocol::named(&protocol.to_ascii_lowercase()),
        ) {
            (Ok(number @ 1..), Some(protocol)) => Ok(ContainerPort { number, protocol }),
            _ => Err(NetworkError::Invalid(format!(
                "invalid port specification: {text:?}"
            ))),
        }
    }
}

impl TryFrom<String> for ContainerPort {
    type Error = NetworkError;
    fn try_from(text: String) -> Result<ContainerPort> {
        text.parse()
    }
}

impl From<ContainerPort> for String {
    fn from(port: ContainerPort) -> String {
        port.to_string()
    }
}

/// A port to publish.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortConfig {
    /// The container port.
    pub port: ContainerPort,
    /// The host address. `None` means all addresses of both families.
    pub address: Option<IpAddr>,
    /// The host ports to choose from. `None` means any port.
    pub published: Option<RangeInclusive<u16>>,
}

/// The settings that a container requests on one network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointConfig {
    /// The network's name, or the string that the user typed if no local network matches it.
    pub network: String,
    /// Additional names of the container on this network.
    pub aliases: Vec<String>,
    /// Links to other containers, as pairs of name and alias.
    pub links: Vec<(String, String)>,
    /// Static addresses, at most one of each family.
    pub addresses: Vec<IpAddr>,
    /// Additional link-local addresses.
    pub link_local: Vec<IpAddr>,
    /// A static MAC address, or empty.
    pub mac: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// The network with the highest priority provides the default route. On a tie, the first one does.
    pub priority: i64,
}

impl EndpointConfig {
    /// Validates the settings, and checks them against `network` if it is a local one.
    ///
    /// # Errors
    /// Fails if a setting is invalid, or the network does not support it.
    pub fn check(&self, network: Option<&Network>) -> Result<()> {
        match self.fault().or_else(|| self.fault_on(network?)) {
            Some(fault) => Err(NetworkError::Invalid(format!(
                "invalid endpoint settings:\n{fault}"
            ))),
            None => Ok(()),
        }
    }

    fn fault(&self) -> Option<String> {
        if !self.mac.is_empty() && Mac::parse(&self.mac).is_none() {
            return Some(format!("invalid MAC address {}", self.mac));
        }
        if let Some(name) = self.device().filter(|name| !is_device_name(name)) {
            return Some(format!("{name:?} is not a valid device name"));
        }
        if self.sysctls("").is_none() {
            return Some(format!(
                "{SYSCTLS} must be a list like net.ipv4.conf.IFNAME.forwarding=1"
            ));
        }
        let stray = self.link_local.iter().find(|address| match address {
            IpAddr::V4(address) => !address.is_link_local(),
            IpAddr::V6(address) => !address.is_unicast_link_local(),
        });
        stray.map(|address| format!("invalid link-local IP address: {address}"))
    }

    fn fault_on(&self, network: &Network) -> Option<String> {
        if network.is_predefined() && !self.addresses.is_empty() {
            return Some(
                "user specified IP address is supported on user defined networks only".into(),
            );
        }
        if network.is_predefined() && !self.aliases.is_empty() {
            return Some(
                "network-scoped alias is supported only for containers in user defined networks"
                    .into(),
            );
        }
        if network.driver == Driver::Ipvlan && !self.mac.is_empty() {
            return Some("ipvlan interfaces do not support custom mac address assignment".into());
        }
        let is_stray = |address: &&IpAddr| {
            !network
                .pools
                .iter()
                .any(|pool| pool.subnet.contains(*address))
        };
        let stray = self.addresses.iter().find(is_stray)?;
        let (is_enabled, family, flag) = match stray {
            IpAddr::V4(_) => (network.ipv4, "IPv4", "--ipv4"),
            IpAddr::V6(_) => (network.ipv6, "IPv6", "--ipv6"),
        };
        if !is_enabled {
            return Some(format!(
                "the address {stray} needs {family}, which is not enabled on this network: create it with {flag}"
            ));
        }
        Some(format!(
            "no configured subnet or ip-range contain the IP address {stray}"
        ))
    }

    /// The requested device name.
    pub(super) fn device(&self) -> Option<&str> {
        self.options.get(DEVICE_NAME).map(String::as_str)
    }

    /// The device's sysctls, by path. Returns `None` if one of them is not specific to the device.
    pub(super) fn sysctls(&self, device: &str) -> Option<Vec<(String, String)>> {
        let read = |setting: &str| {
            let (name, value) = setting.split_once('=')?;
            let name = name.to_ascii_lowercase();
            match name.split(['.', '/']).collect::<Vec<_>>()[..] {
                [
                    "net",
                    family @ ("ipv4" | "ipv6" | "mpls"),
                    part @ ("conf" | "neigh"),
                    "ifname",
                    last,
                ] => Some((format!("{family}/{part}/{device}/{last}"), value.to_owned())),
                _ => None,
            }
        };
        let lists = self.options.get(SYSCTLS).into_iter();
        lists.flat_map(|list| list.split(',')).map(read).collect()
    }
}

/// The addresses that the managers allocated to a container on an overlay network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The network's id.
    pub id: String,
    /// The network's name.
    pub name: String,
    /// The container's addresses, with their prefix lengths.
    pub addresses: Vec<IpNet>,
    /// Whether the network has no external access.
    pub internal: bool,
}

/// A request to connect a container to one network.
#[derive(Clone, Debug, Default)]
pub struct Joining {
    /// The requested settings.
    pub config: EndpointConfig,
    /// The container's lease, if this is an overlay network.
    pub lease: Option<Lease>,
    /// The static addresses of other containers, running or not. These are only assigned on explicit request.
    pub reserved: BTreeSet<IpAddr>,
}

/// The network settings of a run of a container that do not depend on its networks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The container's id.
    pub container: String,
    /// Its name.
    pub name: String,
    /// Its host name.
    pub hostname: String,
    /// The ports to publish.
    pub ports: Vec<PortConfig>,
    /// The servers for names outside its networks. Empty means the host's servers.
    pub nameservers: Vec<IpAddr>,
    /// Whether it needs a resolver even on the default bridge.
    pub needs_resolver: bool,
    /// The ID of the container it replaces. While that one runs, it has no aliases or ports until it takes over.
    #[serde(default)]
    pub succeeds: String,
}

impl Request {
    /// The container's DNS names on a network, in Docker's order.
    pub fn names(&self, aliases: &[String]) -> Vec<String> {
        let short = format!("{:.12}", self.container);
        let mut names = vec![self.name.clone()];
        let mut seen = BTreeSet::from([&self.name]);
        for name in aliases.iter().chain([&short, &self.hostname]) {
            if !name.is_empty() && seen.insert(name) {
                names.push(name.clone());
            }
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_changes_only_its_own_device() {
        let sysctls = |list: &str| {
            let options = [(SYSCTLS.into(), list.into())].into();
            EndpointConfig {
                options,
                ..EndpointConfig::default()
            }
            .sysctls("eth1")
        };
        let own = sysctls("net.ipv4.conf.IFNAME.forwarding=1").unwrap();
        assert_eq!(own, [("ipv4/conf/eth1/forwarding".into(), "1".into())]);
        for other in [
            "net.ipv4.ip_forward=1",
            "net.ipv4.conf.IFNAME./../x=1",
            "net.ipv4.conf.all.forwarding=1",
        ] {
            assert_eq!(sysctls(other), None, "{other}");
        }
    }
}
