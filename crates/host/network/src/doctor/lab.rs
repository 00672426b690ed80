//! The temporary network on which tunnels are probed.

use super::{KernelError, Link, Links, Namespace};
use crate::kernel::{Forwarding, Mac, Neighbour, Vxlan};
use crate::plane::{PlaneError, Tunnels, inner_mtu};
use futures_util::future::try_join_all;
use ipnet::IpNet;
use model::doctor::Examination;
use std::net::{IpAddr, Ipv4Addr};

/// The range reserved for network tests (RFC 2544). It is not visible outside the namespace.
const SUBNET: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
const PREFIX_LENGTH: u8 = 15;
const DEVICE: &str = "doctor";
/// The maximum number of concurrent netlink requests, so that the replies fit in the socket's buffer.
const AT_ONCE: usize = 32;

/// This host's end of the probe network.
pub(super) struct ProbeNetwork {
    pub(super) namespace: Namespace,
    pub(super) own: Ipv4Addr,
    /// The addresses of all hosts, including this one, by host index.
    pub(super) addresses: Vec<Ipv4Addr>,
    /// The largest packet in the tunnels.
    pub(super) mtu: u32,
    links: Links,
}

impl ProbeNetwork {
    pub(super) async fn open(
        host: &Links,
        uplink: &Link,
        own: IpAddr,
        examination: &Examination,
    ) -> Result<ProbeNetwork, PlaneError> {
        let namespace = Namespace::unnamed().await?;
        let addresses = (0..examination.hosts.len()).map(address);
        let addresses: Vec<Ipv4Addr> = addresses.collect();
        let address = address(examination.place);
        let mac = |address: Ipv4Addr| Mac::of_endpoint(&[address.into()]);
        let mtu = inner_mtu(uplink.mtu, Tunnels { address: own });
        let vxlan = Vxlan {
            name: DEVICE,
            vni: examination.number,
            local: own,
            port: examination.data_port,
            mtu,
        };
        let own_mac = mac(address).ok_or(PlaneError::NoTunnelAddress)?;
        host.make_isolated_vxlan(&vxlan, own_mac, &namespace)
            .await?;
        let links = Links::open(&namespace).await?;
        let device = links.named(DEVICE).await?;
        let subnet = IpNet::new(address.into(), PREFIX_LENGTH);
        let subnet = subnet.map_err(|_| PlaneError::NoTunnelAddress)?;
        links.add_address(&device, subnet).await?;
        links.bring_up_silently(&device).await?;
        let others = addresses.iter().zip(&examination.hosts);
        let others = others.filter(|(other, _)| **other != address);
        let others = others.filter_map(|(other, host)| Some((*other, mac(*other)?, *host)));
        let others: Vec<(Ipv4Addr, Mac, IpAddr)> = others.collect();
        for some in others.chunks(AT_ONCE) {
            let each = some.iter().map(|other| know(&links, &device, *other));
            try_join_all(each).await?;
        }
        Ok(ProbeNetwork {
            namespace,
            own: address,
            addresses,
            mtu,
            links,
        })
    }

    /// Removes the device immediately, because the kernel is slow to destroy a namespace.
    pub(super) async fn close(self) -> Result<(), KernelError> {
        let device = self.links.named(DEVICE).await?;
        self.links.delete(&device).await
    }
}

async fn know(
    links: &Links,
    device: &Link,
    (address, mac, host): (Ipv4Addr, Mac, IpAddr),
) -> Result<(), KernelError> {
    let (device, host) = (device.index, Some(host));
    let address = address.into();
    let neighbour = Neighbour {
        device,
        address,
        mac,
    };
    links.put_neighbour(neighbour).await?;
    let forwarding = Forwarding { device, mac, host };
    links.put_forwarding(forwarding).await
}

/// The address of the host with this index.
fn address(index: usize) -> Ipv4Addr {
    let index = u32::try_from(index).unwrap_or(u32::MAX - 1);
    // Skip the network address.
    Ipv4Addr::from(u32::from(SUBNET).saturating_add(index.saturating_add(1)))
}
