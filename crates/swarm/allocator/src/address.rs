//! Address arithmetic: which addresses of a subnet can be allocated, and which free one comes next.

use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// The address with this number, of the family of `like`.
fn address(number: u128, like: &IpNet) -> IpAddr {
    match like {
        IpNet::V4(_) => {
            // An address in an IPv4 subnet fits in 32 bits.
            Ipv4Addr::from(u32::try_from(number).unwrap_or(u32::MAX)).into()
        }
        IpNet::V6(_) => Ipv6Addr::from(number).into(),
    }
}

/// The first and last allocatable addresses of `range`, as numbers. Excludes the network address and the IPv4
/// broadcast address.
fn bounds(range: &IpNet, net: &IpNet) -> (u128, u128) {
    let (mut first, mut last) = (number(range.network()), number(range.broadcast()));
    // A subnet with only one or two addresses uses all of them.
    let is_tiny = net.max_prefix_len() - net.prefix_len() < 2;
    if !is_tiny && range.network() == net.network() {
        first += 1;
    }
    if !is_tiny && matches!(net, IpNet::V4(_)) && range.broadcast() == net.broadcast() {
        last -= 1;
    }
    (first, last)
}

/// The first allocatable address of a subnet.
pub(crate) fn first(net: &IpNet) -> IpAddr {
    address(bounds(net, net).0, net)
}

/// Whether `address` can be allocated from `net`.
pub(crate) fn is_usable(net: &IpNet, address: IpAddr) -> bool {
    let (first, last) = bounds(net, net);
    net.contains(&address) && (first..=last).contains(&number(address))
}

/// The next free address of `range` after `after`, wrapping around at the end. A released address stays unused for as
/// long as possible, because peers may still send to it.
pub(crate) fn next_free(
    range: &IpNet,
    net: &IpNet,
    after: Option<IpAddr>,
    is_taken: impl Fn(IpAddr) -> bool,
) -> Option<IpAddr> {
    let (first, last) = bounds(range, net);
    let begin = after.map_or(first, |after| number(after).saturating_add(1));
    let begin = begin.clamp(first, last.saturating_add(1));
    let mut numbers = (begin..=last).chain(first..begin);
    let free = numbers.find(|number| !is_taken(address(*number, net)));
    free.map(|number| address(number, net))
}

/// The subnet with index `at` when `pool` is split into subnets with a prefix of `length` bits.
pub(crate) fn cut(pool: &IpNet, length: u8, at: u128) -> Option<IpNet> {
    let bits = pool.max_prefix_len() - length;
    let count = 1u128.checked_shl((length - pool.prefix_len()).into())?;
    let offset = (at < count).then(|| at << bits)?;
    IpNet::new(address(number(pool.network()) + offset, pool), length).ok()
}

/// Whether two subnets have an address in common.
pub(crate) fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_allocated_round_robin() {
        let net: IpNet = "10.0.1.0/29".parse().unwrap();
        let next = |after: Option<&str>, taken: &[&str]| {
            let after = after.map(|a| a.parse().unwrap());
            let is_taken = |a: IpAddr| taken.contains(&a.to_string().as_str());
            next_free(&net, &net, after, is_taken).map(|a| a.to_string())
        };
        assert_eq!(next(None, &[]).unwrap(), "10.0.1.1");
        assert_eq!(next(Some("10.0.1.3"), &["10.0.1.4"]).unwrap(), "10.0.1.5");
        assert_eq!(next(Some("10.0.1.6"), &["10.0.1.1"]).unwrap(), "10.0.1.2");
        let all = [
            "10.0.1.1", "10.0.1.2", "10.0.1.3", "10.0.1.4", "10.0.1.5", "10.0.1.6",
        ];
        assert_eq!(next(None, &all), None);
        assert_eq!(next(Some("10.0.1.2"), &all), None);
    }

    #[test]
    fn a_range_within_the_subnet_bounds_them() {
        let net: IpNet = "10.0.1.0/24".parse().unwrap();
        let range: IpNet = "10.0.1.64/30".parse().unwrap();
        let first = next_free(&range, &net, None, |_| false).unwrap();
        assert_eq!(first.to_string(), "10.0.1.64");
        let v6: IpNet = "fd00:1::/64".parse().unwrap();
        assert_eq!(super::first(&v6).to_string(), "fd00:1::1");
    }

    #[test]
    fn pools_are_split() {
        let pool: IpNet = "10.0.0.0/8".parse().unwrap();
        let subnet = |at| cut(&pool, 24, at).map(|net| net.to_string());
        assert_eq!(subnet(0).unwrap(), "10.0.0.0/24");
        assert_eq!(subnet(257).unwrap(), "10.1.1.0/24");
        assert_eq!(subnet(65_536), None);
        assert_eq!(cut(&pool, 8, 0), Some(pool));
    }
}
