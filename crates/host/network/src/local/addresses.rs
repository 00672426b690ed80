//! Subnets and their free addresses. This module does not inspect the host.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::{fmt, ops::Deref, str::FromStr};

/// Docker's IPv4 pools, which hold 31 networks.
const POOLS: [(&str, u8); 5] = [
    ("172.17.0.0/16", 16),
    ("172.18.0.0/15", 16),
    ("172.20.0.0/14", 16),
    ("172.24.0.0/13", 16),
    ("192.168.0.0/16", 20),
];
/// The maximum number of subnets searched in one pool. An IPv6 pool may have too many to enumerate.
const MOST_SUBNETS: usize = 1 << 16;

/// An address with a prefix length, serialized as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Cidr(pub IpNet);

impl Deref for Cidr {
    type Target = IpNet;
    fn deref(&self) -> &IpNet {
        &self.0
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Cidr {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Cidr, &'static str> {
        text.parse()
            .map(Cidr)
            .or(Err("invalid CIDR block notation"))
    }
}

impl TryFrom<String> for Cidr {
    type Error = &'static str;
    fn try_from(text: String) -> Result<Cidr, &'static str> {
        text.parse()
    }
}

impl From<Cidr> for String {
    fn from(cidr: Cidr) -> String {
        cidr.to_string()
    }
}

/// A range that subnets are allocated from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressPool {
    /// The whole range.
    pub base: Cidr,
    /// The prefix length of each subnet.
    pub size: u8,
}

/// A subnet of a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pool {
    /// The subnet.
    pub subnet: Cidr,
    /// The part from which addresses are allocated automatically.
    pub range: Option<Cidr>,
    /// The gateway, if one was specified.
    pub gateway: Option<IpAddr>,
    /// Auxiliary addresses that no container gets, by name.
    pub reserved: BTreeMap<String, IpAddr>,
    /// Whether a request named the subnet. It is then shown as it was requested. Always false before 0.4.0.
    #[serde(default)]
    pub requested: bool,
    /// Whether no address is set aside for a gateway, because nothing would use it. Always false before 0.4.0.
    #[serde(default)]
    pub lacks_gateway: bool,
}

impl Pool {
    /// A pool that spans a whole subnet.
    pub fn of(subnet: IpNet) -> Pool {
        Pool {
            subnet: Cidr(subnet),
            range: None,
            gateway: None,
            reserved: BTreeMap::new(),
            requested: false,
            lacks_gateway: false,
        }
    }

    /// The pool of a bridge that has this address.
    pub fn around(gateway: IpNet) -> Pool {
        Pool {
            gateway: Some(gateway.addr()),
            ..Pool::of(gateway.trunc())
        }
    }

    /// Whether this is an IPv4 pool.
    pub fn is_v4(&self) -> bool {
        self.subnet.addr().is_ipv4()
    }

    /// The specified gateway, or else the first usable address.
    pub fn gateway(&self) -> IpAddr {
        let mut hosts = self.subnet.hosts();
        let first = || hosts.find(|address| self.is_usable(*address));
        self.gateway.or_else(first).unwrap_or(self.subnet.addr())
    }

    /// Whether the pool only asks for a subnet of its size, as `0.0.0.0/24` does.
    pub(super) fn is_only_a_size(&self) -> bool {
        self.subnet.addr().is_unspecified()
            && self.range.is_none()
            && self.gateway.is_none()
            && self.reserved.is_empty()
    }

    /// The address with the subnet's prefix length, as it is assigned to a device.
    pub(super) fn with_length(&self, address: IpAddr) -> Cidr {
        Cidr(IpNet::new(address, self.subnet.prefix_len()).unwrap_or(address.into()))
    }

    fn is_usable(&self, address: IpAddr) -> bool {
        let subnet = self.subnet;
        // RFC 3021: a subnet with two addresses has no network or broadcast address.
        let is_pair = subnet.max_prefix_len() - subnet.prefix_len() <= 1;
        let is_its_own =
            address == subnet.network() || self.is_v4() && address == subnet.broadcast();
        subnet.contains(&address)
            && (is_pair || !is_its_own)
            && !self.reserved.values().any(|a| *a == address)
    }

    pub(super) fn is_free(&self, address: IpAddr, used: &BTreeSet<IpAddr>) -> bool {
        let is_gateway = !self.lacks_gateway && address == self.gateway();
        !used.contains(&address) && self.is_usable(address) && !is_gateway
    }

    /// The lowest free address in the range, so a restarted container usually gets the same address again.
    pub(super) fn next(&self, used: &BTreeSet<IpAddr>) -> Option<Cidr> {
        let range = self.range.unwrap_or(self.subnet);
        let mut all = [range.network()]
            .into_iter()
            .chain(range.hosts())
            .chain([range.broadcast()]);
        Some(self.with_length(all.find(|address| self.is_free(*address, used))?))
    }

    /// Validates the pool, and returns one message per error.
    pub fn faults(&self) -> Vec<String> {
        let (subnet, mut faults) = (self.subnet, Vec::new());
        if subnet.trunc() != *subnet {
            faults.push(format!(
                "invalid subnet {subnet}: it should be {}",
                subnet.trunc()
            ));
        }
        let first = subnet.network();
        if first.is_unspecified() || first.is_loopback() || first.is_multicast() {
            faults.push(format!(
                "invalid subnet {subnet}: no container can have such addresses"
            ));
        }
        match self.range {
            Some(range) if range.prefix_len() < subnet.prefix_len() => faults.push(format!(
                "invalid ip-range {range}: CIDR block is bigger than its parent subnet {subnet}"
            )),
            Some(range) if !subnet.contains(&*range) => faults.push(format!(
                "invalid ip-range {range}: parent subnet {subnet} doesn't contain ip-range"
            )),
            _ => {}
        }
        let outside = format!("parent subnet {subnet} doesn't contain this address");
        match self.gateway {
            Some(gateway) if !subnet.contains(&gateway) => {
                faults.push(format!("invalid gateway {gateway}: {outside}"))
            }
            Some(gateway) if !self.is_usable(gateway) => faults.push(format!(
                "invalid gateway {gateway}: the address is reserved"
            )),
            _ => {}
        }
        let strays = self
            .reserved
            .iter()
            .filter(|(_, address)| !subnet.contains(*address));
        faults
            .extend(strays.map(|(name, _)| format!("invalid auxiliary address {name}: {outside}")));
        faults
    }
}

pub(super) fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(&other.network()) || other.contains(&one.network())
}

pub(super) fn any(v4: bool) -> IpAddr {
    match v4 {
        true => Ipv4Addr::UNSPECIFIED.into(),
        false => Ipv6Addr::UNSPECIFIED.into(),
    }
}

/// The first subnet of a family that overlaps nothing. Without an IPv6 pool, one is derived from `random` (RFC 4193).
/// `size` replaces the prefix length of the pools' subnets.
pub(crate) fn choose(
    pools: &[AddressPool],
    v4: bool,
    size: Option<u8>,
    taken: &[IpNet],
    random: u64,
) -> Option<IpNet> {
    let pools = pools.iter().filter(|pool| pool.base.addr().is_ipv4() == v4);
    let mut pools: Vec<(IpNet, u8)> = pools.map(|pool| (*pool.base, pool.size)).collect();
    if pools.is_empty() && v4 {
        pools.extend(
            POOLS
                .iter()
                .filter_map(|(base, size)| Some((base.parse().ok()?, *size))),
        );
    } else if pools.is_empty() {
        let base = Ipv6Addr::from(0xfd << 120 | u128::from(random >> 24) << 80);
        pools.push((IpNet::new(base.into(), 48).ok()?, 64));
    }
    let subnets = pools
        .iter()
        .filter_map(|(base, usual)| base.subnets(size.unwrap_or(*usual)).ok());
    let mut subnets = subnets.flat_map(|subnets| subnets.take(MOST_SUBNETS));
    subnets.find(|subnet| !taken.iter().any(|other| overlap(subnet, other)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_of(pool: &Pool) -> Vec<String> {
        let mut used = BTreeSet::new();
        while let Some(next) = pool.next(&used) {
            used.insert(next.addr());
        }
        used.iter().map(IpAddr::to_string).collect()
    }

    #[test]
    fn containers_get_only_free_addresses() {
        let mut pool = Pool::of("10.1.0.0/29".parse().unwrap());
        pool.reserved.insert("printer".into(), [10, 1, 0, 3].into());
        assert_eq!(
            all_of(&pool),
            ["10.1.0.2", "10.1.0.4", "10.1.0.5", "10.1.0.6"]
        );
        pool.range = "10.1.0.4/30".parse().ok();
        pool.gateway = Some([10, 1, 0, 5].into());
        assert_eq!(all_of(&pool), ["10.1.0.4", "10.1.0.6"]);
        assert_eq!(
            all_of(&Pool::of("10.1.0.0/31".parse().unwrap())),
            ["10.1.0.1"]
        );
        assert_eq!(
            all_of(&Pool::of("fd00::/126".parse().unwrap())),
            ["fd00::2", "fd00::3"]
        );
    }

    #[test]
    fn subnets_come_from_dockers_pools_until_they_are_used_up() {
        let mut taken = vec!["172.18.3.4/24".parse().unwrap()];
        while let Some(next) = choose(&[], true, None, &taken, 0) {
            taken.push(next);
        }
        assert_eq!(taken.len(), 31);
        assert_eq!(taken[2].to_string(), "172.19.0.0/16");
        let v6 = choose(&[], false, None, &taken, u64::MAX).unwrap();
        assert_eq!(v6.to_string(), "fdff:ffff:ffff::/64");
    }

    #[test]
    fn each_fault_is_named() {
        let mut pool = Pool::of("10.0.0.1/24".parse().unwrap());
        pool.range = "10.0.1.0/25".parse().ok();
        pool.gateway = "fd00::1".parse().ok();
        let faults = pool.faults();
        assert_eq!(
            faults[0],
            "invalid subnet 10.0.0.1/24: it should be 10.0.0.0/24"
        );
        assert_eq!(faults.len(), 3, "{faults:?}");
    }
}
