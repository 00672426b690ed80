//! Which registries may be reached without verified TLS.

use std::net::{IpAddr, Ipv6Addr};

use crate::error::SettingsError;

/// The configured insecure registries. Loopback is always insecure, as in Docker.
#[derive(Debug, Clone, Default)]
pub(crate) struct Insecure {
    hosts: Vec<String>,
    networks: Vec<(IpAddr, u8)>,
}

impl Insecure {
    /// From `insecure-registries`: `host`, `host:port`, or a network such as `10.0.0.0/8`.
    pub(crate) fn parse(entries: &[String]) -> Result<Self, SettingsError> {
        let mut insecure = Self::default();
        for entry in entries {
            let wrong = || SettingsError::Insecure(entry.clone());
            // Users add a scheme by mistake, and old Docker versions tolerated it.
            let text = entry
                .trim_start_matches("http://")
                .trim_start_matches("https://")
                .trim_end_matches('/');
            match text.split_once('/') {
                Some((address, bits)) => {
                    let address: IpAddr = address.parse().map_err(|_| wrong())?;
                    let most = if address.is_ipv4() { 32 } else { 128 };
                    let bits = bits
                        .parse()
                        .ok()
                        .filter(|bits| *bits <= most)
                        .ok_or_else(wrong)?;
                    insecure.networks.push((address, bits));
                }
                None if text.is_empty() || text.contains(char::is_whitespace) => {
                    return Err(wrong());
                }
                None => insecure.hosts.push(text.to_ascii_lowercase()),
            }
        }
        Ok(insecure)
    }

    /// Whether plain HTTP and unverified TLS are allowed for `registry` (`host` or `host:port`). A host without a port
    /// matches all its ports, so that configurations written for 0.1.0 keep working. A name matches a network if one
    /// of its addresses does.
    pub(crate) async fn allows(&self, registry: &str) -> bool {
        if let Some(known) = self.allows_by_name(registry) {
            return known;
        }
        let found = tokio::net::lookup_host((host_of(registry), 0)).await;
        found.is_ok_and(|addresses| self.allows_one(addresses.map(|address| address.ip())))
    }

    /// Returns `None` if the name must be resolved to decide.
    fn allows_by_name(&self, registry: &str) -> Option<bool> {
        let registry = registry.to_ascii_lowercase();
        let host = host_of(&registry);
        let named = |known: &String| *known == registry || known == host;
        if self.hosts.iter().any(named) || is_loopback(&registry) {
            return Some(true);
        }
        let address = host.parse().ok()?;
        Some(self.allows_one([address]))
    }

    fn allows_one(&self, addresses: impl IntoIterator<Item = IpAddr>) -> bool {
        let mut addresses = addresses.into_iter();
        addresses.any(|address| self.allows_address(address))
    }

    fn allows_address(&self, address: IpAddr) -> bool {
        address.is_loopback()
            || self
                .networks
                .iter()
                .any(|(network, bits)| contains(*network, *bits, address))
    }
}

/// Whether `registry` is a loopback host, judging only by its name.
pub(crate) fn is_loopback(registry: &str) -> bool {
    let host = host_of(registry);
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

/// The host without its port, and without the brackets of an IPv6 address.
fn host_of(registry: &str) -> &str {
    if let Some(rest) = registry.strip_prefix('[') {
        return rest.split(']').next().unwrap_or(rest);
    }
    registry.rsplit_once(':').map_or(registry, |(host, _)| host)
}

fn contains(network: IpAddr, bits: u8, address: IpAddr) -> bool {
    if network.is_ipv4() != address.is_ipv4() {
        return false;
    }
    let widen = |address: IpAddr| match address {
        IpAddr::V4(v4) => u128::from(u32::from(v4)) << 96,
        IpAddr::V6(v6) => Ipv6Addr::to_bits(v6),
    };
    let mask = u128::MAX.checked_shl(128 - u32::from(bits)).unwrap_or(0);
    widen(network) & mask == widen(address) & mask
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registries_are_insecure_by_configuration_or_loopback() {
        let entries = [
            "10.1.0.0/16",
            "myreg:5000",
            "plain.example",
            "fd00::/8",
            "http://old.example/",
        ];
        let insecure = Insecure::parse(&entries.map(str::to_owned)).unwrap();
        for (registry, want) in [
            ("localhost", Some(true)),
            ("localhost:5000", Some(true)),
            ("127.0.0.1:5000", Some(true)),
            ("127.9.9.9", Some(true)),
            ("[::1]:5000", Some(true)),
            ("10.1.2.3:5000", Some(true)),
            ("10.2.0.1", Some(false)),
            ("[fd00::1]:5000", Some(true)),
            ("[fe80::1]:5000", Some(false)),
            ("myreg:5000", Some(true)),
            ("MyReg:5000", Some(true)),
            ("myreg:5001", None),
            ("plain.example", Some(true)),
            ("plain.example:443", Some(true)),
            ("plain.example:5000", Some(true)),
            ("old.example", Some(true)),
            ("other.example", None),
        ] {
            assert_eq!(insecure.allows_by_name(registry), want, "{registry}");
        }
        // The resolved addresses of a name that is not listed.
        let inside: IpAddr = "10.1.9.9".parse().unwrap();
        let outside: IpAddr = "192.0.2.1".parse().unwrap();
        assert!(insecure.allows_one([outside, inside]));
        assert!(!insecure.allows_one([outside]) && !insecure.allows_one([]));
    }

    #[test]
    fn wrong_entries_are_refused() {
        for entry in ["", "10.0.0.0/33", "host/path", "10.0.0.0/x", "a b"] {
            assert!(Insecure::parse(&[entry.to_owned()]).is_err(), "{entry:?}");
        }
    }
}
