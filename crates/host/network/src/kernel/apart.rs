//! A VXLAN device in a different namespace from its underlay.

use super::{KernelContext, KernelError, Links, Mac, Namespace, Vxlan};
use netlink_packet_route::link::VxlanDf;
use rtnetlink::LinkVxlan;
use std::net::IpAddr;
use std::os::fd::AsRawFd as _;

impl Links {
    /// Creates a VXLAN device in `inside` whose underlay traffic uses this namespace and the same port as all networks.
    /// The device is destroyed with `inside`. Its packets are never fragmented: those too large for the path are lost.
    pub(crate) async fn make_isolated_vxlan(
        &self,
        vxlan: &Vxlan<'_>,
        mac: Mac,
        inside: &Namespace,
    ) -> Result<(), KernelError> {
        let device = LinkVxlan::new(vxlan.name, vxlan.vni)
            .address(mac.0.to_vec())
            .port(vxlan.port)
            .learning(false)
            .mtu(vxlan.mtu)
            .setns_by_fd(inside.file().as_raw_fd());
        let device = match vxlan.local {
            IpAddr::V4(address) => device.local(address).df(VxlanDf::Set),
            IpAddr::V6(address) => device
                .local6(address)
                .udp_zero_csum6_tx(true)
                .udp_zero_csum6_rx(true),
        };
        let done = self.changing().add(device.build()).execute().await;
        done.tried(|| format!("open tunnels on {}, UDP port {}", vxlan.local, vxlan.port))
    }
}
