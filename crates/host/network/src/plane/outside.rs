//! The gateway bridge, which gives containers external access. Each host has one, with addresses local to that host.

use super::PlaneError;
use crate::kernel::{Link, Links, Mac, Namespace, sysctl};
use ipnet::{IpNet, Ipv4Net};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) const BRIDGE: &str = "starling0";
/// Larger packets would be fragmented somewhere outside the host.
const LARGEST_PACKET: u32 = 1500;
/// The unique local /64 of the bridge. An address in it ends with its IPv4 address.
const SUBNET_V6: u128 = 0xfd53_7472_6c01 << 80;

/// The bridge's subnet, and the address last allocated from it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outside {
    pub(crate) subnet: Ipv4Net,
    last: Ipv4Addr,
    /// Whether the host reaches the outside only by IPv6, so that containers need that too.
    has_v6: bool,
}

impl Outside {
    /// Uses the subnet of this container or bridge address.
    pub(crate) fn of(address: Ipv4Net) -> Outside {
        let subnet = address.trunc();
        Outside {
            subnet,
            last: gateway(subnet),
            has_v6: false,
        }
    }

    /// The bridge's address.
    pub(crate) fn gateway(&self) -> Ipv4Addr {
        gateway(self.subnet)
    }

    /// The IPv6 address that goes with an address on the bridge, if that has IPv6.
    pub(crate) fn v6(&self, address: Ipv4Addr) -> Option<IpNet> {
        let address = Ipv6Addr::from(SUBNET_V6 | u128::from(address.to_bits()));
        self.has_v6.then(|| IpNet::new_assert(address.into(), 64))
    }

    /// Allocates addresses round-robin, so that a container does not get packets meant for one that has just exited.
    pub(crate) fn next(&mut self, used: &BTreeSet<Ipv4Addr>) -> Result<Ipv4Net, PlaneError> {
        let (first, end) = (
            u32::from(self.gateway()) + 1,
            u32::from(self.subnet.broadcast()),
        );
        let last = u32::from(self.last);
        let mut candidates = (last + 1..end).chain(first..=last.min(end - 1));
        let free = candidates.find(|address| !used.contains(&Ipv4Addr::from(*address)));
        self.last = free.ok_or(PlaneError::NoAddress(self.subnet))?.into();
        Ipv4Net::new(self.last, self.subnet.prefix_len())
            .map_err(|_| PlaneError::NoAddress(self.subnet))
    }

    /// Creates the bridge if it is missing.
    pub(crate) async fn follow(
        &mut self,
        links: &Links,
        host: &Namespace,
        all: &BTreeMap<String, Link>,
        underlay_mtu: u32,
    ) -> Result<(), PlaneError> {
        let gateway = IpAddr::from(self.gateway());
        let bridge = match all.get(BRIDGE) {
            Some(bridge) => bridge.clone(),
            None => {
                let mac = Mac::of_endpoint(&[gateway]);
                let mac = mac.ok_or(PlaneError::NoAddress(self.subnet))?;
                links.make_bridge(BRIDGE, mac).await?;
                links.named(BRIDGE).await?
            }
        };
        let mtu = underlay_mtu.min(LARGEST_PACKET);
        if bridge.mtu != mtu {
            links.set_mtu(&bridge, mtu).await?;
        }
        let addresses = links.addresses().await?;
        let mut own = addresses
            .iter()
            .filter(|owned| owned.device == bridge.index);
        if !own.any(|owned| owned.address.addr() == gateway) {
            let address = IpNet::new(gateway, self.subnet.prefix_len());
            let address = address.map_err(|_| PlaneError::NoAddress(self.subnet))?;
            links.add_address(&bridge, address).await?;
        }
        if !bridge.up {
            host.run(|| sysctl::enable_route_localnet(BRIDGE)).await??;
            links.bring_up_silently(&bridge).await?;
        }
        // Forwarding IPv6 is a setting of the whole host, so others are left without it.
        self.has_v6 = self.has_v6
            || (sysctl::has_v6()
                && links.default_device(false).await?.is_some()
                && links.default_device(true).await?.is_none());
        if let Some(own) = self.v6(self.gateway())
            && !addresses.iter().any(|it| it.address == own)
        {
            host.run(|| sysctl::forward_v6().and_then(|()| sysctl::allow_v6(BRIDGE)))
                .await??;
            // The host sends neighbour solicitations from the first when it forwards packets.
            let link_local = bridge
                .mac
                .map(|it| IpNet::new_assert(it.link_local().into(), 64));
            for address in link_local.into_iter().chain([own]) {
                links.add_address(&bridge, address).await?;
            }
        }
        links.pin_filtering(&bridge).await?;
        Ok(())
    }
}

fn gateway(subnet: Ipv4Net) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(subnet.network()) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_allocated_round_robin() {
        let mut outside = Outside::of("172.18.0.1/29".parse().unwrap());
        let mut used = BTreeSet::new();
        let mut next =
            |used: &BTreeSet<Ipv4Addr>| outside.next(used).map(|net| net.addr().octets()[3]);
        for expected in 2..=6 {
            assert_eq!(next(&used).unwrap(), expected);
        }
        used.insert([172, 18, 0, 2].into());
        assert_eq!(next(&used).unwrap(), 3);
        used.extend((2..7).map(|last| Ipv4Addr::from([172, 18, 0, last])));
        assert!(next(&used).is_err());
    }
}
