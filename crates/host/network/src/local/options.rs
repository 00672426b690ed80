//! Parses a network's driver options. As in Docker, unknown options are stored and ignored.

use super::error::{NetworkError, Result};
use super::{Driver, Network, Pool};
use crate::kernel::Stacked;
use model::network::MTU;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) const NAME: &str = "com.docker.network.bridge.name";
pub(super) const ICC: &str = "com.docker.network.bridge.enable_icc";
const MASQUERADE: &str = "com.docker.network.bridge.enable_ip_masquerade";
const BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
const INHIBIT: &str = "com.docker.network.bridge.inhibit_ipv4";
const PREFIX: &str = "com.docker.network.container_iface_prefix";
const MODE_V4: &str = "com.docker.network.bridge.gateway_mode_ipv4";
const MODE_V6: &str = "com.docker.network.bridge.gateway_mode_ipv6";
const SOURCE_V4: &str = "com.docker.network.host_ipv4";
const SOURCE_V6: &str = "com.docker.network.host_ipv6";
const NOT_BUILT: [&str; 1] = ["com.docker.network.bridge.trusted_host_interfaces"];

/// The Ethernet MTU.
const USUAL_MTU: u32 = 1500;
/// The maximum length of a device name, in bytes.
const LONGEST_NAME: usize = 15;

/// The gateway mode, which determines what can reach the containers on a bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// The host, and clients of published ports.
    Nat,
    /// Anything that has a route to them.
    Unprotected,
    /// Nothing, not even the host.
    Isolated,
}

#[derive(Clone, Debug)]
pub(super) struct Options {
    /// The bridge, or the parent device for macvlan and ipvlan.
    pub(super) device: String,
    pub(super) stacked: Option<Stacked>,
    /// Whether the device is a host interface given by the `parent` option.
    pub(super) has_parent: bool,
    pub(super) mtu: u32,
    pub(super) icc: bool,
    pub(super) masquerade: bool,
    /// The source addresses of outbound traffic, at most one of each family.
    pub(super) sources: Vec<IpAddr>,
    /// The default host address for published ports.
    pub(super) binding: Option<IpAddr>,
    /// The prefix of device names in containers.
    pub(super) prefix: String,
    inhibit_v4: bool,
    modes: (Mode, Mode),
}

impl Options {
    pub(super) fn of(network: &Network) -> Result<Options> {
        if let Some(name) = NOT_BUILT
            .iter()
            .find(|name| network.options.contains_key(**name))
        {
            return Err(NetworkError::NotBuilt(format!("the option {name}")));
        }
        let stacked = stacked(network)?;
        let name = |key| {
            let name = |text: &str| is_device_name(text).then(|| text.to_owned());
            read(
                network,
                key,
                "a device name must have 1 to 15 characters, and no spaces, '/', ':' or '%'",
                name,
            )
        };
        let switch = |key| read(network, key, "true or false", boolean);
        let device = name(if stacked.is_some() { "parent" } else { NAME })?;
        let least = if network.ipv6 { 1280 } else { 68 };
        let mtu = |text: &str| {
            text.parse::<u16>()
                .ok()
                .filter(|mtu| *mtu == 0 || *mtu >= least)
        };
        let mtu = read(network, MTU, &format!("{least} to 65535"), mtu)?;
        let binding = read(network, BINDING, "an IP address", |text| {
            text.parse::<IpAddr>().ok()
        })?;
        let v4 = read(network, SOURCE_V4, "an IPv4 address", |text| {
            text.parse::<Ipv4Addr>().ok().map(IpAddr::from)
        })?;
        let v6 = read(network, SOURCE_V6, "an IPv6 address", |text| {
            text.parse::<Ipv6Addr>().ok().map(IpAddr::from)
        })?;
        let sources = v4.into_iter().chain(v6);
        Ok(Options {
            sources: sources.filter(|it| !it.is_unspecified()).collect(),
            has_parent: stacked.is_some() && device.is_some(),
            device: device.unwrap_or_else(|| format!("sl-{:.12}", network.id)),
            stacked,
            mtu: mtu.filter(|mtu| *mtu > 0).map_or(USUAL_MTU, u32::from),
            icc: switch(ICC)?.unwrap_or(true),
            masquerade: switch(MASQUERADE)?.unwrap_or(true),
            binding: binding.filter(|address| *address != super::addresses::any(true)),
            prefix: name(PREFIX)?.unwrap_or_else(|| "eth".into()),
            inhibit_v4: switch(INHIBIT)?.unwrap_or(false),
            modes: (mode(network, MODE_V4)?, mode(network, MODE_V6)?),
        })
    }

    pub(super) fn mode(&self, pool: &Pool) -> Mode {
        if pool.is_v4() {
            self.modes.0
        } else {
            self.modes.1
        }
    }

    /// Whether the host holds the gateway address of this pool.
    pub(super) fn is_gateway_of(&self, pool: &Pool) -> bool {
        self.stacked.is_none()
            && self.mode(pool) != Mode::Isolated
            && !(self.inhibit_v4 && pool.is_v4())
    }

    /// The underlying device and the VLAN ID of a parent like `eth0.10`.
    pub(super) fn vlan(&self) -> Option<(&str, u16)> {
        let (wire, id) = self.device.rsplit_once('.').filter(|_| self.has_parent)?;
        Some((wire, id.parse().ok().filter(|id| (1..=4094).contains(id))?))
    }
}

pub(super) fn of_default_bridge() -> BTreeMap<String, String> {
    let options = [
        ("com.docker.network.bridge.default_bridge", "true"),
        (NAME, "starling-br"),
        (ICC, "true"),
        (MASQUERADE, "true"),
        (BINDING, "0.0.0.0"),
        (MTU, "1500"),
    ];
    options
        .map(|(name, value)| (name.into(), value.into()))
        .into()
}

pub(super) fn is_device_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_graphic() && !"/:%".contains(c);
    let is_special = [".", "..", "all", "default", "lo"].contains(&name);
    (1..=LONGEST_NAME).contains(&name.len()) && name.chars().all(is_plain) && !is_special
}

fn text<'a>(network: &'a Network, key: &str) -> &'a str {
    network.options.get(key).map_or("", String::as_str)
}

fn read<T>(
    network: &Network,
    key: &str,
    wanted: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>> {
    match text(network, key) {
        "" => Ok(None),
        value => parse(value).map(Some).ok_or_else(|| {
            NetworkError::Invalid(format!("failed to parse {key} value: {value} ({wanted})"))
        }),
    }
}

fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

fn mode(network: &Network, key: &str) -> Result<Mode> {
    match text(network, key) {
        "" | "nat" => Ok(Mode::Nat),
        "nat-unprotected" => Ok(Mode::Unprotected),
        "isolated" if network.internal => Ok(Mode::Isolated),
        "isolated" => Err(NetworkError::Invalid(
            "gateway mode 'isolated' can only be used for an internal network".into(),
        )),
        "routed" => Err(NetworkError::NotBuilt("the gateway mode 'routed'".into())),
        other => Err(NetworkError::Invalid(format!(
            "failed to parse {key} value: {other} (nat, nat-unprotected or isolated)"
        ))),
    }
}

fn stacked(network: &Network) -> Result<Option<Stacked>> {
    let text = |key| text(network, key);
    let (stacked, wanted) = match network.driver {
        Driver::Macvlan => (
            Stacked::macvlan(text("macvlan_mode")),
            "macvlan_mode is bridge, private, vepa or passthru",
        ),
        Driver::Ipvlan => (
            Stacked::ipvlan(text("ipvlan_mode"), text("ipvlan_flag")),
            "ipvlan_mode is l2, l3 or l3s, and ipvlan_flag is bridge, private or vepa",
        ),
        _ => return Ok(None),
    };
    stacked
        .map(Some)
        .ok_or_else(|| NetworkError::Invalid(format!("invalid option: {wanted}")))
}
