//! Resolves the addresses that a node listens on and advertises.

use crate::interfaces::Interface;
use std::net::{IpAddr, SocketAddr, UdpSocket};

/// Docker's port for traffic between nodes.
pub const DEFAULT_SWARM_PORT: u16 = 2377;

/// No address could be chosen. The messages are Docker's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The listen address is invalid.
    #[error(
        "listen address must be an IP address or network interface (with optional port number)"
    )]
    BadListen,
    /// The advertise address is invalid.
    #[error(
        "advertise address must be a non-zero IP address or network interface (with optional port number)"
    )]
    BadAdvertise,
    /// This host has no address that others could reach.
    #[error("could not find the system's IP address")]
    None,
    /// Two addresses on two interfaces.
    #[error(
        "could not choose an IP address to advertise since this system has multiple addresses on different \
         interfaces ({first} on {first_interface} and {second} on {second_interface})"
    )]
    Interfaces {
        /// The first address.
        first: IpAddr,
        /// The interface of the first address.
        first_interface: String,
        /// The second address.
        second: IpAddr,
        /// The interface of the second address.
        second_interface: String,
    },
    /// Two addresses on one interface.
    #[error(
        "could not choose an IP address to advertise since this system has multiple addresses on interface \
         {interface} ({first} and {second})"
    )]
    Interface {
        /// The interface.
        interface: String,
        /// The first address.
        first: IpAddr,
        /// The second address.
        second: IpAddr,
    },
    /// A named interface has two addresses of one family.
    #[error("interface {interface} has more than one {family} address ({first} and {second})")]
    Named {
        /// The interface.
        interface: String,
        /// IPv4 or IPv6.
        family: &'static str,
        /// The first address.
        first: IpAddr,
        /// The second address.
        second: IpAddr,
    },
    /// A named interface has no address.
    #[error("interface {0} has no usable IPv4 or IPv6 address")]
    NamedNone(String),
}

/// Resolves the listen address: `address` or `interface`, with an optional `:port`. Empty means all addresses.
///
/// # Errors
/// Fails if `text` is neither, or if the interface does not have a unique address.
pub fn resolve_listen(text: &str, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    if text.is_empty() {
        return Ok(SocketAddr::from(([0, 0, 0, 0], DEFAULT_SWARM_PORT)));
    }
    let (host, port) = split(text).ok_or(AddressError::BadListen)?;
    let address = match named(host, interfaces)? {
        Some(address) => address,
        None => host.parse().map_err(|_| AddressError::BadListen)?,
    };
    Ok(SocketAddr::new(address, port.unwrap_or(DEFAULT_SWARM_PORT)))
}

/// Resolves the advertise address: the requested one, else the listen address, else the host's only address. The port
/// defaults to the listen port.
///
/// # Errors
/// Fails if the requested address is invalid, or if the choice is ambiguous.
pub fn resolve_advertise(
    text: &str,
    listen: SocketAddr,
    interfaces: &[Interface],
) -> Result<SocketAddr, AddressError> {
    if text.is_empty() {
        let address = if listen.ip().is_unspecified() {
            system_address(interfaces)?
        } else {
            listen.ip()
        };
        return Ok(SocketAddr::new(address, listen.port()));
    }
    let (host, port) = split(text).ok_or(AddressError::BadAdvertise)?;
    let address = match named(host, interfaces)? {
        Some(address) => address,
        None => host.parse().map_err(|_| AddressError::BadAdvertise)?,
    };
    if address.is_unspecified() {
        return Err(AddressError::BadAdvertise);
    }
    Ok(SocketAddr::new(address, port.unwrap_or(listen.port())))
}

/// Normalizes a remote manager's `host` or `host:port` to `host:port`. The host may be a name.
pub fn resolve_remote(text: &str) -> String {
    match split(text) {
        Some((host, None)) if host.contains(':') => format!("[{host}]:{DEFAULT_SWARM_PORT}"),
        Some((host, None)) => format!("{host}:{DEFAULT_SWARM_PORT}"),
        // The text has a port, or it is invalid and connecting will report that.
        _ => text.to_owned(),
    }
}

/// Whether a device has the name of one of Starling's bridges with an address, or of its encrypted tunnel.
pub(crate) fn is_ours(name: &str) -> bool {
    name.starts_with("starling") || name.starts_with("sl-")
}

/// The only address that this host has: its only IPv4 one, or its only IPv6 one if it has no IPv4.
///
/// # Errors
/// When there is none, or more than one.
pub fn system_address(interfaces: &[Interface]) -> Result<IpAddr, AddressError> {
    let usable = interfaces.iter().filter(|i| i.up && !i.loopback);
    let usable = usable.filter(|i| !(i.bridge && is_ours(&i.name)));
    // Other containers' bridges have addresses too. A bridge counts only if it is where the host's own address must be.
    let has_other = usable.clone().any(|i| !i.bridge && !i.addresses.is_empty());
    let usable = usable.filter(|i| !(i.bridge && has_other));
    let all: Vec<(IpAddr, &str)> = usable
        .flat_map(|i| {
            i.addresses
                .iter()
                .map(|address| (*address, i.name.as_str()))
        })
        .filter(|(address, _)| !address.is_loopback() && !address.is_multicast())
        .collect();
    let of_family = |v4: bool| {
        all.iter()
            .filter(move |(address, _)| address.is_ipv4() == v4)
    };
    let v4 = of_family(true).next().is_some();
    let mut candidates = of_family(v4);
    let (first, interface) = candidates.next().ok_or(AddressError::None)?;
    match candidates.next() {
        None => Ok(*first),
        Some((second, other)) if other == interface => Err(AddressError::Interface {
            interface: (*interface).into(),
            first: *first,
            second: *second,
        }),
        Some((second, other)) => Err(AddressError::Interfaces {
            first: *first,
            first_interface: (*interface).into(),
            second: *second,
            second_interface: (*other).into(),
        }),
    }
}

/// Whether this host has the address. An address that it does not have may still reach it through NAT.
pub fn is_local(address: IpAddr) -> bool {
    // The kernel binds sockets only to local addresses.
    UdpSocket::bind((address, 0)).is_ok()
}

/// Host and port, the latter optional. An IPv6 address with a port is in brackets.
fn split(text: &str) -> Option<(&str, Option<u16>)> {
    if let Some(rest) = text.strip_prefix('[') {
        let (host, port) = rest.split_once(']')?;
        return match port.strip_prefix(':') {
            Some(port) => Some((host, Some(port.parse().ok()?))),
            None => port.is_empty().then_some((host, None)),
        };
    }
    match text.rsplit_once(':') {
        // More colons: an IPv6 address without a port.
        Some((host, _)) if host.contains(':') => Some((text, None)),
        Some((host, port)) => Some((host, Some(port.parse().ok()?))),
        None => Some((text, None)),
    }
}

/// The address of the interface of this name, if there is such an interface. Global addresses are preferred.
fn named(name: &str, interfaces: &[Interface]) -> Result<Option<IpAddr>, AddressError> {
    let Some(interface) = interfaces.iter().find(|i| i.name == name) else {
        return Ok(None);
    };
    let all = match interface.addresses.is_empty() {
        true => &interface.scoped_addresses,
        false => &interface.addresses,
    };
    for (v4, family) in [(true, "IPv4"), (false, "IPv6")] {
        let mut addresses = all.iter().filter(|a| a.is_ipv4() == v4);
        match (addresses.next(), addresses.next()) {
            (None, _) => {}
            (Some(first), None) => return Ok(Some(*first)),
            (Some(first), Some(second)) => {
                return Err(AddressError::Named {
                    interface: name.into(),
                    family,
                    first: *first,
                    second: *second,
                });
            }
        }
    }
    Err(AddressError::NamedNone(name.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `eth0=10.0.0.1,fd00::1 !eth1=10.0.0.2`. An exclamation mark means that the interface is down.
    fn host(text: &str) -> Vec<Interface> {
        let interface = |word: &str| {
            let (name, addresses) = word.split_once('=').unwrap();
            let addresses = addresses.split(',').filter(|a| !a.is_empty());
            let addresses = addresses.map(|a| a.parse::<IpAddr>().unwrap());
            let (scoped_addresses, addresses) = addresses.partition(IpAddr::is_loopback);
            Interface {
                name: name.trim_start_matches('!').into(),
                up: !name.starts_with('!'),
                loopback: name == "lo",
                bridge: name.contains("br"),
                addresses,
                scoped_addresses,
            }
        };
        text.split_whitespace().map(interface).collect()
    }

    fn check_advertise(interfaces: &str, listen: &str, text: &str, expected: &str) {
        let interfaces = host(interfaces);
        let listen = resolve_listen(listen, &interfaces).unwrap();
        let got = match resolve_advertise(text, listen, &interfaces) {
            Ok(address) => address.to_string(),
            Err(error) => error.to_string(),
        };
        assert_eq!(got, expected);
    }

    #[test]
    fn the_only_address_is_advertised() {
        let one = "lo=127.0.0.1 eth0=10.0.0.1,fd00::1 !eth1=10.0.0.2";
        check_advertise(one, "", "", "10.0.0.1:2377");
        check_advertise(one, "0.0.0.0:99", "", "10.0.0.1:99");
        check_advertise("lo=127.0.0.1 eth0=fd00::1", "", "", "[fd00::1]:2377");
    }

    #[test]
    fn a_bridge_is_advertised_only_if_no_other_interface_has_an_address() {
        check_advertise(
            "eth0=10.0.0.1 starling-br=172.17.0.1",
            "",
            "",
            "10.0.0.1:2377",
        );
        check_advertise("eth0= br0=10.0.0.1", "", "", "10.0.0.1:2377");
    }

    #[test]
    fn a_specific_listen_address_is_advertised() {
        check_advertise("a=10.0.0.1 b=10.0.0.2", "10.0.0.2", "", "10.0.0.2:2377");
        check_advertise("a=10.0.0.1 b=10.0.0.2", "b:5", "", "10.0.0.2:5");
    }

    #[test]
    fn an_ambiguous_address_is_an_error() {
        check_advertise(
            "a=10.0.0.1 b=10.0.0.2",
            "",
            "",
            "could not choose an IP address to advertise since this system has multiple addresses on different interfaces \
             (10.0.0.1 on a and 10.0.0.2 on b)",
        );
        check_advertise(
            "a=10.0.0.1,10.0.0.2",
            "",
            "",
            "could not choose an IP address to advertise since this system has multiple addresses on interface a \
             (10.0.0.1 and 10.0.0.2)",
        );
        check_advertise(
            "lo=127.0.0.1",
            "",
            "",
            "could not find the system's IP address",
        );
    }

    #[test]
    fn the_requested_address_is_advertised() {
        let two = "a=10.0.0.1 b=10.0.0.2 c=10.0.0.3,10.0.0.4 d=";
        check_advertise(two, "", "192.0.2.1", "192.0.2.1:2377");
        check_advertise(two, "", "192.0.2.1:7", "192.0.2.1:7");
        check_advertise(two, "", "b", "10.0.0.2:2377");
        check_advertise(two, "0.0.0.0:5", "b:6", "10.0.0.2:6");
        check_advertise(two, "", "fd00::9", "[fd00::9]:2377");
        check_advertise(two, "", "[fd00::9]:8", "[fd00::9]:8");
        let bad = "advertise address must be a non-zero IP address or network interface (with optional port number)";
        for text in [
            "0.0.0.0",
            "nope",
            "10.0.0.1:x",
            ":5",
            "[fd00::1",
            "10.0.0.1:70000",
        ] {
            check_advertise(two, "", text, bad);
        }
        check_advertise(
            two,
            "",
            "c",
            "interface c has more than one IPv4 address (10.0.0.3 and 10.0.0.4)",
        );
        check_advertise(
            two,
            "",
            "d",
            "interface d has no usable IPv4 or IPv6 address",
        );
    }

    #[test]
    fn a_named_interface_may_have_an_address_of_host_scope() {
        check_advertise("lo=127.0.0.1,::1 a=10.0.0.1", "", "lo", "127.0.0.1:2377");
        check_advertise("lo=127.0.0.1,::1", "lo:5", "", "127.0.0.1:5");
        check_advertise("lo=127.0.0.1,10.0.0.9", "", "lo", "10.0.0.9:2377");
    }

    #[test]
    fn a_bad_listen_address_is_refused() {
        for bad in ["nope:1", "1.2.3.4:x", "1.2.3.4:70000", ":1"] {
            assert_eq!(
                resolve_listen(bad, &[]),
                Err(AddressError::BadListen),
                "{bad}"
            );
        }
    }

    #[test]
    fn a_listen_address_may_be_an_interface() {
        let interfaces = host("lo=127.0.0.1 b=10.0.0.2,fd00::2");
        let listen = |text| resolve_listen(text, &interfaces).unwrap().to_string();
        assert_eq!(listen(""), "0.0.0.0:2377");
        assert_eq!(listen("127.0.0.1"), "127.0.0.1:2377");
        assert_eq!(listen("[::1]:99"), "[::1]:99");
        assert_eq!(listen("b"), "10.0.0.2:2377");
        assert_eq!(listen("b:5"), "10.0.0.2:5");
    }

    #[test]
    fn a_manager_has_the_default_port() {
        assert_eq!(resolve_remote("host"), "host:2377");
        assert_eq!(resolve_remote("host:1"), "host:1");
        assert_eq!(resolve_remote("10.0.0.1"), "10.0.0.1:2377");
        assert_eq!(resolve_remote("::1"), "[::1]:2377");
        assert_eq!(resolve_remote("[::1]"), "[::1]:2377");
        assert_eq!(resolve_remote("[::1]:5"), "[::1]:5");
    }
}
