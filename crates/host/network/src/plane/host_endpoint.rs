//! The host endpoint: the host's own address on a network. Tasks on other hosts send their replies to forwarded
//! connections there, and the router connects to tasks from it.

use super::plan::{self, Segment};
use crate::kernel::{HOST_ENDPOINT_GROUP, KernelError, Link, Links, Mac, Namespace, Veth, sysctl};
use ipnet::IpNet;
use model::NetworkId;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Creates the host endpoint on `bridge` if the host has an address there, and removes it otherwise. Like a container,
/// it uses a veth pair with its own address, not the bridge's. Returns the host's end.
pub(crate) async fn follow(
    links: &Links,
    host: &Namespace,
    all: &BTreeMap<String, Link>,
    network: &NetworkId,
    segment: &Segment,
    bridge: &Link,
) -> Result<Option<Link>, KernelError> {
    let (name, end) = (
        plan::host_endpoint(network),
        plan::host_endpoint_port(network),
    );
    let addresses: Vec<IpAddr> = segment.host_endpoint.iter().map(IpNet::addr).collect();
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
            for link in port
                .into_iter()
                .chain([there])
                .filter(|it| it.mtu != bridge.mtu)
            {
                links.set_mtu(link, bridge.mtu).await?;
            }
            // Versions up to 0.3 set no group.
            if there.group != HOST_ENDPOINT_GROUP {
                links.set_group(there, HOST_ENDPOINT_GROUP).await?;
            }
            return Ok(Some(there.clone()));
        }
        links.delete(there).await?;
    }
    let Some(mac) = mac else {
        return Ok(None);
    };
    let veth = Veth {
        name: &end,
        peer: &name,
        mac,
        mtu: bridge.mtu,
        bridge: bridge.index,
    };
    links.make_veth(&veth, host).await?;
    let (host_endpoint, port) = (links.named(&name).await?, links.named(&end).await?);
    let has_v6 = addresses.iter().any(IpAddr::is_ipv6);
    let allow = move || {
        if has_v6 {
            sysctl::allow_v6(&name)?;
        }
        sysctl::enable_route_localnet(&name)
    };
    host.run(allow).await??;
    links.set_group(&host_endpoint, HOST_ENDPOINT_GROUP).await?;
    for address in own(segment, Some(mac)) {
        links.add_address(&host_endpoint, address).await?;
    }
    links.bring_up_silently(&port).await?;
    links.bring_up_silently(&host_endpoint).await?;
    links.wait_until_running(&end).await?;
    Ok(Some(host_endpoint))
}

/// The host endpoint's addresses, without subnets: the host must keep its existing routes to the rest of those.
fn own(segment: &Segment, mac: Option<Mac>) -> impl Iterator<Item = IpNet> {
    let addresses = segment.host_endpoint.iter().map(IpNet::addr);
    let has_v6 = addresses.clone().any(|address| address.is_ipv6());
    // The host sends neighbour solicitations from this address when it forwards packets.
    let link_local = mac.filter(|_| has_v6).map(|mac| mac.link_local().into());
    addresses.chain(link_local).map(IpNet::from)
}
