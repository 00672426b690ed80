//! The host's own address on a network: what it passes on to tasks elsewhere, they answer to there.

use super::plan::{self, Segment};
use crate::kernel::{KernelError, Link, Links, Mac, Namespace, Veth, sysctl};
use ipnet::IpNet;
use model::NetworkId;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Makes the host a neighbour on `bridge` if it has an address there, and none if it has not. It is one like any container:
/// a cable with an address of its own, not the bridge's. Returns the host's end.
pub(crate) async fn follow(
    links: &Links,
    host: &Namespace,
    all: &BTreeMap<String, Link>,
    network: &NetworkId,
    segment: &Segment,
    bridge: &Link,
) -> Result<Option<Link>, KernelError> {
    let (name, end) = (plan::leg(network), plan::leg_port(network));
    let addresses: Vec<IpAddr> = segment.leg.iter().map(IpNet::addr).collect();
    let mac = Mac::of_endpoint(&addresses);
    if let Some(there) = all.get(&name) {
        let port = all.get(&end);
        let plugged = port.is_some_and(|port| port.up && port.bridge == Some(bridge.index));
        let addresses = links.addresses().await?;
        let mut own = own(segment, mac);
        let addressed = own.all(|wanted| {
            let mut there_is = addresses.iter();
            there_is.any(|a| a.device == there.index && a.address == wanted)
        });
        if there.mac == mac && there.up && plugged && addressed {
            return Ok(Some(there.clone()));
        }
        links.delete(there).await?;
    }
    let Some(mac) = mac else {
        return Ok(None);
    };
    let cable = Veth {
        name: &end,
        peer: &name,
        mac,
        mtu: bridge.mtu,
        bridge: bridge.index,
    };
    links.make_veth(&cable, host).await?;
    let (leg, port) = (links.named(&name).await?, links.named(&end).await?);
    let has_v6 = addresses.iter().any(IpAddr::is_ipv6);
    let allow = move || {
        if has_v6 {
            sysctl::allow_v6(&name)?;
        }
        sysctl::let_loopback_out(&name)
    };
    host.run(allow).await??;
    for address in own(segment, Some(mac)) {
        links.add_address(&leg, address).await?;
    }
    links.switch_on_silently(&port).await?;
    links.switch_on_silently(&leg).await?;
    Ok(Some(leg))
}

/// What it has there. Without subnets: the host has other ways to the rest of them, and must keep these.
fn own(segment: &Segment, mac: Option<Mac>) -> impl Iterator<Item = IpNet> {
    let addresses = segment.leg.iter().map(IpNet::addr);
    let has_v6 = addresses.clone().any(|address| address.is_ipv6());
    // By it the host asks for neighbours when it passes on packets of others.
    let link_local = mac.filter(|_| has_v6).map(|mac| mac.link_local().into());
    addresses.chain(link_local).map(IpNet::from)
}
