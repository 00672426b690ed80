//! What containers ask for.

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

/// A port inside of a container: `80/tcp`.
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

/// A port that is to be published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortConfig {
    /// Where it leads.
    pub port: ContainerPort,
    /// The host's address; all of both families when absent.
    pub address: Option<IpAddr>,
    /// It gets one of these; any when absent.
    pub published: Option<RangeInclusive<u16>>,
}

/// How a container wants to be on a network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointConfig {
    /// The network's name; as it was typed while no network of this host has it.
    pub network: String,
    /// Further names of the container there.
    pub aliases: Vec<String>,
    /// Other containers by name, each with what this one calls it.
    pub links: Vec<(String, String)>,
    /// Fixed addresses, one of each family at most.
    pub addresses: Vec<IpAddr>,
    /// Further ones that mean something on the wire alone.
    pub link_local: Vec<IpAddr>,
    /// A fixed hardware address, or empty.
    pub mac: String,
    /// The driver's options.
    pub options: BTreeMap<String, String>,
    /// The network with the highest one leads outside; of equal ones the first.
    pub priority: i64,
}

impl EndpointConfig {
    /// Whether it can be, on its network if that is one of this host.
    ///
    /// # Errors
    /// Why not.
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
            return Some(format!("{name:?} cannot be the name of a device"));
        }
        if self.sysctls("").is_none() {
            return Some(format!(
                "{SYSCTLS} is a list like net.ipv4.conf.IFNAME.forwarding=1"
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
        Some(format!(
            "no configured subnet or ip-range contain the IP address {stray}"
        ))
    }

    /// What its device is to be called.
    pub(super) fn device(&self) -> Option<&str> {
        self.options.get(DEVICE_NAME).map(String::as_str)
    }

    /// Settings of its device, by their paths; none when one is about something else.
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

/// What the managers gave a container on a network of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The network's id.
    pub id: String,
    /// Its name.
    pub name: String,
    /// The container's addresses, with the lengths of their subnets.
    pub addresses: Vec<IpNet>,
    /// The network leads nowhere else.
    pub internal: bool,
}

/// A container that comes to one network.
#[derive(Clone, Debug, Default)]
pub struct Joining {
    /// What it wants there.
    pub config: EndpointConfig,
    /// What it was given, if the network is the cluster's.
    pub lease: Option<Lease>,
    /// Fixed addresses of other containers there, running or not. It gets none of them unless it asks for one.
    pub reserved: BTreeSet<IpAddr>,
}

/// What a run of a container wants, whatever networks it is on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The container's id.
    pub container: String,
    /// Its name.
    pub name: String,
    /// Its host name.
    pub hostname: String,
    /// What is published.
    pub ports: Vec<PortConfig>,
    /// Who is asked for names that are on none of its networks; the host's servers when there are none.
    pub nameservers: Vec<IpAddr>,
    /// It needs a resolver also on the default bridge.
    pub needs_resolver: bool,
    /// The id of a container. While that one runs, this one waits for its aliases and ports until it takes over.
    #[serde(default)]
    pub succeeds: String,
}

impl Request {
    /// What others on a network call it, in Docker's order.
    pub fn names(&self, aliases: &[String]) -> Vec<String> {
        let short = format!("{:.12}", self.container);
        let mut names = vec![self.name.clone()];
        for name in aliases.iter().chain([&short, &self.hostname]) {
            if !name.is_empty() && !names.contains(name) {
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
