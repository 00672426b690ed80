//! Creates, changes and removes devices.

use super::{KernelContext, KernelError, LAYER2_GROUP, Link, Links, Mac, Namespace, sysctl};
use crate::netlink::{Attributes, Socket, message};
use netlink_packet_route::link::{
    AfSpecInet6, AfSpecUnspec, BridgePortState, In6AddrGenMode, InfoData, InfoVeth, LinkAttribute,
    LinkMessage,
};
use nix::sys::socket::SockProtocol;
use rtnetlink::{LinkBridge, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVeth, LinkVxlan};
use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;

/// Our end of a network's tunnels.
#[derive(Clone, Debug)]
pub(crate) struct Vxlan<'a> {
    pub(crate) name: &'a str,
    pub(crate) vni: u32,
    /// The local tunnel address. Without it, the kernel would choose one by route.
    pub(crate) local: IpAddr,
    pub(crate) port: u16,
    pub(crate) mtu: u32,
}

/// A veth pair between a bridge and a container.
#[derive(Clone, Debug)]
pub(crate) struct Veth<'a> {
    /// The bridge's end.
    pub(crate) name: &'a str,
    /// The container's end.
    pub(crate) peer: &'a str,
    /// The MAC address of the container's end.
    pub(crate) mac: Mac,
    pub(crate) mtu: u32,
    pub(crate) bridge: u32,
}

/// Removes a device, if it exists, from the calling thread's namespace. Blocks for tens of milliseconds.
pub(crate) fn delete_now(name: &str) -> Result<(), KernelError> {
    const ANY_DEVICE: [u8; 16] = [0; 16];
    let delete = || {
        let socket = Socket::open(SockProtocol::NetlinkRoute)?;
        let named = Attributes::new().text(libc::IFLA_IFNAME, name);
        socket.send(&message(libc::RTM_DELLINK, 0, &ANY_DEVICE, &named))?;
        let mut error = None;
        socket.receive(|reply| error = reply.error())?;
        match error {
            None | Some(0 | libc::ENODEV) => Ok(()),
            Some(error) => Err(io::Error::from_raw_os_error(error)),
        }
    };
    delete().tried(|| format!("remove the device {name}"))
}

impl Links {
    /// Creates a bridge with a fixed MAC address. Otherwise the address changes whenever a port is added or removed,
    /// and each change flushes all neighbours, including permanent ones.
    pub(crate) async fn make_bridge(&self, name: &str, mac: Mac) -> Result<(), KernelError> {
        let bridge = LinkBridge::new(name)
            .address(mac.0.to_vec())
            // The library brings it up by default, and it would immediately assign itself an IPv6 address.
            .down()
            // There is no multicast querier here, and without one a snooping bridge forgets its listeners.
            .mcast_snooping(false);
        self.make(bridge.build(), || {
            format!("create the bridge {name} with address {mac}")
        })
        .await
    }

    /// Creates the VXLAN device as a port of `bridge`. It neither learns nor floods, because hosts are told the
    /// location of every endpoint.
    pub(crate) async fn make_vxlan(
        &self,
        vxlan: &Vxlan<'_>,
        bridge: u32,
    ) -> Result<(), KernelError> {
        let Vxlan {
            name,
            vni,
            local,
            port,
            mtu,
        } = *vxlan;
        let device = LinkVxlan::new(name, vni)
            .port(port)
            .learning(false)
            .mtu(mtu)
            .link_group(LAYER2_GROUP)
            .controller(bridge);
        let device = match local {
            IpAddr::V4(address) => device.local(address),
            // No checksum in the outer header, as with IPv4: the inner packet has its own.
            IpAddr::V6(address) => device
                .local6(address)
                .udp_zero_csum6_tx(true)
                .udp_zero_csum6_rx(true),
        };
        self.make(device.build(), || {
            format!("create the VXLAN device {name} with id {vni} on {local}, port {port}, MTU {mtu} (another device may have this id and port)")
        })
        .await
    }

    /// Disables a bridge port. This is much faster than removing it.
    pub(crate) async fn close_port(&self, port: &Link) -> Result<(), KernelError> {
        let closed = LinkBridgePort::new(port.index).state(BridgePortState::Disabled);
        let done = self.changing().set_port(closed.build()).execute().await;
        done.tried(|| format!("disable the bridge port {}", port.name))
    }

    /// Isolates a bridge port from all other isolated ports.
    pub(crate) async fn isolate_port(&self, port: &Link) -> Result<(), KernelError> {
        let apart = LinkBridgePort::new(port.index).isolated(true);
        let done = self.changing().set_port(apart.build()).execute().await;
        done.tried(|| format!("isolate the bridge port {}", port.name))
    }

    /// Undoes [`Links::isolate_port`] and applies [`Links::enable_hairpin`], for a container with published ports on a
    /// [`Link::filtered`] bridge. There the kernel bridges a neighbour's traffic to such a port instead of routing it,
    /// and nftables provides the isolation instead of the bridge.
    pub(crate) async fn allow_hairpin(&self, port: &Link) -> Result<(), KernelError> {
        let open = LinkBridgePort::new(port.index)
            .isolated(false)
            .hairpin(true);
        let done = self.changing().set_port(open.build()).execute().await;
        done.tried(|| format!("enable hairpin mode on {}", port.name))
    }

    /// Copies the host's `bridge-nf-call-iptables` to a bridge that is up, so that it stays [`Link::filtered`] until we
    /// notice a change. Returns the setting.
    pub(crate) async fn pin_filtering(&self, bridge: &Link) -> Result<bool, KernelError> {
        let filtered = self.namespace.run(sysctl::filters_bridges).await?;
        if bridge.filtered != filtered {
            let change = LinkBridge::new(&bridge.name).index(bridge.index);
            let change = change
                .nf_call_iptables(filtered)
                .nf_call_ip6tables(filtered)
                .build();
            let done = self.changing().change(change).execute().await;
            done.tried(|| format!("set nf_call_iptables of {}", bridge.name))?;
        }
        Ok(filtered)
    }

    /// Enables hairpin mode: frames may leave through the bridge port that they arrived on.
    pub(crate) async fn enable_hairpin(&self, port: &Link) -> Result<(), KernelError> {
        let turning = LinkBridgePort::new(port.index).hairpin(true);
        let done = self.changing().set_port(turning.build()).execute().await;
        done.tried(|| format!("enable hairpin mode on {}", port.name))
    }

    /// Makes the bridge answer for known neighbours, and stops it from flooding frames into the tunnels.
    pub(crate) async fn disable_flooding(&self, tunnel: &Link) -> Result<(), KernelError> {
        let port = LinkBridgePort::new(tunnel.index)
            .learning(false)
            .neigh_suppress(true)
            .flood(false)
            .mcast_flood(false)
            .bcast_flood(false);
        let done = self.changing().set_port(port.build()).execute().await;
        done.tried(|| format!("disable flooding on {}", tunnel.name))
    }

    /// Creates a veth pair with its peer directly in `inside`.
    pub(crate) async fn make_veth(
        &self,
        veth: &Veth<'_>,
        inside: &Namespace,
    ) -> Result<(), KernelError> {
        let Veth {
            name,
            peer,
            mac,
            mtu,
            bridge,
        } = *veth;
        let end = LinkMessageBuilder::<LinkUnspec>::new()
            .name(peer)
            .address(mac.0.to_vec())
            .mtu(mtu)
            .setns_by_fd(inside.file().as_raw_fd())
            .build();
        let veth = LinkVeth::new(name, peer)
            .set_info_data(InfoData::Veth(InfoVeth::Peer(end)))
            .link_group(LAYER2_GROUP)
            .mtu(mtu)
            .controller(bridge);
        self.make(veth.build(), || {
            format!("create the veth pair {name} with peer {peer} in the container")
        })
        .await
    }

    /// Brings a device up without an IPv6 address of its own: the host sends nothing on containers' networks.
    pub(crate) async fn bring_up_silently(&self, link: &Link) -> Result<(), KernelError> {
        self.ignore_routers(link).await?;
        let silent = AfSpecInet6::AddrGenMode(In6AddrGenMode::None);
        let silent = vec![AfSpecUnspec::Inet6(vec![silent])];
        let change = LinkUnspec::new_with_index(link.index)
            .append_extra_attribute(LinkAttribute::AfSpecUnspec(silent));
        let silenced = self.change(change, || {
            format!("disable IPv6 address generation on {}", link.name)
        });
        match silenced.await {
            // The device has no IPv6: it is disabled, or the MTU is too small.
            Err(error) if error.is(libc::EAFNOSUPPORT) => {}
            silenced => silenced?,
        }
        // Use a second request: in a single one, the kernel would bring the device up first and assign an address.
        self.bring_up(link).await
    }

    pub(crate) async fn bring_up(&self, link: &Link) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).up();
        self.change(change, || format!("bring up {}", link.name))
            .await
    }

    /// Sets the MTU. A bridge then no longer follows the MTU of its ports.
    pub(crate) async fn set_mtu(&self, link: &Link, mtu: u32) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).mtu(mtu);
        self.change(change, || format!("set the MTU of {} to {mtu}", link.name))
            .await?;
        // Below this MTU the kernel removes IPv6 from a device, and later restores it with the default settings.
        const LEAST_OF_V6: u32 = 1280;
        match link.mtu < LEAST_OF_V6 {
            true => self.ignore_routers(link).await,
            false => Ok(()),
        }
    }

    pub(crate) async fn set_bridge(&self, link: &Link, bridge: u32) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).controller(bridge);
        self.change(change, || format!("attach {} to its bridge", link.name))
            .await
    }

    pub(crate) async fn delete(&self, link: &Link) -> Result<(), KernelError> {
        let done = self.removing().del(link.index).execute().await;
        done.tried(|| format!("remove the device {}", link.name))
    }

    pub(super) async fn make(
        &self,
        message: LinkMessage,
        tried: impl FnOnce() -> String,
    ) -> Result<(), KernelError> {
        self.changing().add(message).execute().await.tried(tried)
    }

    pub(super) async fn change(
        &self,
        change: LinkMessageBuilder<LinkUnspec>,
        tried: impl FnOnce() -> String,
    ) -> Result<(), KernelError> {
        let done = self.changing().change(change.build()).execute().await;
        done.tried(tried)
    }
}
