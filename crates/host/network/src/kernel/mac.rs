//! MAC addresses.

use model::network::{ENDPOINT_MAC, endpoint_mac};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// The MAC address of a physical or virtual device.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Mac(pub(crate) [u8; 6]);

/// The prefix of overlay bridges' addresses. No endpoint uses it.
const BRIDGE: [u8; 2] = [0x02, 0x44];
/// The prefix for the bridges of local networks.
const LOCAL_BRIDGE: [u8; 2] = [0x02, 0x45];

impl Mac {
    /// The MAC address of an endpoint with these IP addresses.
    pub(crate) fn of_endpoint(addresses: &[IpAddr]) -> Option<Mac> {
        endpoint_mac(addresses).map(Mac)
    }

    /// The MAC address of an overlay network's bridge.
    pub(crate) fn of_bridge(vni: u32) -> Mac {
        let [a, b, c, d] = vni.to_be_bytes();
        Mac([BRIDGE[0], BRIDGE[1], a, b, c, d])
    }

    /// The MAC address of a local network's bridge.
    pub(crate) fn of_local_bridge(gateways: &[IpAddr]) -> Mac {
        let [.., a, b, c, d] = endpoint_mac(gateways).unwrap_or_default();
        Mac([LOCAL_BRIDGE[0], LOCAL_BRIDGE[1], a, b, c, d])
    }

    pub(crate) fn is_local_bridge(self) -> bool {
        self.0.starts_with(&LOCAL_BRIDGE)
    }

    /// Parses a non-zero unicast address.
    pub(crate) fn parse(text: &str) -> Option<Mac> {
        const GROUP: u8 = 1;
        let byte = |part: &str| {
            let is_hex = part.len() == 2 && part.bytes().all(|c| c.is_ascii_hexdigit());
            u8::from_str_radix(part, 16).ok().filter(|_| is_hex)
        };
        let bytes: Vec<u8> = text.split([':', '-']).map(byte).collect::<Option<_>>()?;
        let bytes: [u8; 6] = bytes.try_into().ok()?;
        (bytes[0] & GROUP == 0 && bytes != [0; 6]).then_some(Mac(bytes))
    }

    /// The IPv6 link-local address derived from this address (RFC 4291, appendix A).
    pub(crate) fn link_local(self) -> Ipv6Addr {
        const UNIVERSAL: u8 = 2;
        let [a, b, c, d, e, f] = self.0;
        let [high, low] = [[a ^ UNIVERSAL, b, c, 0xff], [0xfe, d, e, f]].map(u32::from_be_bytes);
        let id = u128::from(high) << 32 | u128::from(low);
        Ipv6Addr::from(0xfe80 << 112 | id)
    }

    /// Whether the address is derived from an endpoint's IP address.
    pub(crate) fn is_endpoint(self) -> bool {
        self.0.starts_with(&ENDPOINT_MAC)
    }

    /// Whether the address belongs to one of our overlay bridges.
    pub(crate) fn is_bridge(self) -> bool {
        self.0.starts_with(&BRIDGE)
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl fmt::Debug for Mac {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mac_address_is_derived_from_the_ip_addresses() {
        let check = |addresses: &[&str], mac: &str| {
            let addresses: Vec<IpAddr> = addresses.iter().map(|a| a.parse().unwrap()).collect();
            assert_eq!(Mac::of_endpoint(&addresses).unwrap().to_string(), mac);
        };
        check(&["10.0.1.5"], "02:42:0a:00:01:05");
        check(&["fd00::5", "10.0.1.5"], "02:42:0a:00:01:05");
        check(&["fd00::1:2:fe03"], "02:42:00:02:fe:03");
        assert_eq!(Mac::of_endpoint(&[]), None);
        let link_local = Mac([2, 0x42, 10, 0, 1, 5]).link_local();
        assert_eq!(link_local.to_string(), "fe80::42:aff:fe00:105");
    }
}
