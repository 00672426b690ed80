//! Making, changing and removing devices.

use super::{KernelError, LAYER2_GROUP, Link, Links, Mac, Namespace, Tried, sysctl};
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
    /// The address that packets leave from and arrive at, else the kernel would choose by route.
    pub(crate) local: IpAddr,
    pub(crate) port: u16,
    pub(crate) mtu: u32,
}

/// A cable from a bridge into a container.
#[derive(Clone, Debug)]
pub(crate) struct Veth<'a> {
    /// The bridge's end.
    pub(crate) name: &'a str,
    /// The container's end.
    pub(crate) peer: &'a str,
    /// The address of the container's end.
    pub(crate) mac: Mac,
    pub(crate) mtu: u32,
    pub(crate) bridge: u32,
}

/// Removes a device of the calling thread's namespace, if it is there. The kernel keeps the thread for some ten milliseconds.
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
    /// Makes a bridge. Its address is there from the start: a bridge that changes it forgets all neighbours, permanent
    /// ones too, and without a fixed one it changes with each port that comes or goes.
    pub(crate) async fn make_bridge(&self, name: &str, mac: Mac) -> Result<(), KernelError> {
        let bridge = LinkBridge::new(name)
            .address(mac.0.to_vec())
            // The library switches it on, and it would give itself an IPv6 address at once.
            .down()
            // Nobody here asks who listens to what; without that a snooping bridge forgets listeners.
            .mcast_snooping(false);
        self.make(bridge.build(), || {
            format!("make the bridge {name} with address {mac}")
        })
        .await
    }

    /// Makes the tunnels' device as a port of `bridge`. It learns nothing and floods nothing: hosts are told where
    /// everyone is.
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
            // Without checksums in the outer header, as over IPv4: what is inside has its own.
            IpAddr::V6(address) => device
                .local6(address)
                .udp_zero_csum6_tx(true)
                .udp_zero_csum6_rx(true),
        };
        self.make(device.build(), || {
            format!("make the VXLAN device {name} with id {vni} on {local}, port {port}, MTU {mtu} (another device may have this id and port)")
        })
        .await
    }

    /// Lets nothing pass by this port of a bridge any more. Much faster than to remove it.
    pub(crate) async fn close_port(&self, port: &Link) -> Result<(), KernelError> {
        let closed = LinkBridgePort::new(port.index).state(BridgePortState::Disabled);
        let done = self.changing().set_port(closed.build()).execute().await;
        done.tried(|| format!("close the port {} of its bridge", port.name))
    }

    /// Keeps what comes in by this port of a bridge from all others that are kept apart.
    pub(crate) async fn keep_apart(&self, port: &Link) -> Result<(), KernelError> {
        let apart = LinkBridgePort::new(port.index).isolated(true);
        let done = self.changing().set_port(apart.build()).execute().await;
        done.tried(|| format!("keep {} apart from its neighbours", port.name))
    }

    /// The opposite of [`Links::keep_apart`], and [`Links::let_turn`]: for a container with published ports on a bridge that is
    /// [`Link::filtered`]. There the kernel bridges what a neighbour sends to such a port instead of routing it, and the packet
    /// filter isolates in the place of the bridge.
    pub(crate) async fn allow_hairpin(&self, port: &Link) -> Result<(), KernelError> {
        let open = LinkBridgePort::new(port.index)
            .isolated(false)
            .hairpin(true);
        let done = self.changing().set_port(open.build()).execute().await;
        done.tried(|| format!("switch on the hairpin mode of {}", port.name))
    }

    /// Copies the host's `bridge-nf-call-iptables` to a bridge that is up, so that it stays [`Link::filtered`] until we know
    /// of a change. Returns the setting.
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

    /// Lets frames leave by this port of a bridge that came in by it.
    pub(crate) async fn let_turn(&self, port: &Link) -> Result<(), KernelError> {
        let turning = LinkBridgePort::new(port.index).hairpin(true);
        let done = self.changing().set_port(turning.build()).execute().await;
        done.tried(|| format!("switch on the hairpin mode of {}", port.name))
    }

    /// Lets the bridge answer for neighbours that it knows, and keeps frames for all away from the tunnels.
    pub(crate) async fn quieten_tunnel(&self, tunnel: &Link) -> Result<(), KernelError> {
        let port = LinkBridgePort::new(tunnel.index)
            .learning(false)
            .neigh_suppress(true)
            .flood(false)
            .mcast_flood(false)
            .bcast_flood(false);
        let done = self.changing().set_port(port.build()).execute().await;
        done.tried(|| format!("switch off flooding on {}", tunnel.name))
    }

    /// Makes a cable whose far end is in `inside` from the first moment.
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
        let cable = LinkVeth::new(name, peer)
            .set_info_data(InfoData::Veth(InfoVeth::Peer(end)))
            .link_group(LAYER2_GROUP)
            .mtu(mtu)
            .controller(bridge);
        self.make(cable.build(), || {
            format!("make the devices {name} and, in the container, {peer}")
        })
        .await
    }

    /// Switches a device on that needs no IPv6 address of its own: the host does not speak on containers' networks.
    pub(crate) async fn switch_on_silently(&self, link: &Link) -> Result<(), KernelError> {
        self.ignore_routers(link).await?;
        let silent = AfSpecInet6::AddrGenMode(In6AddrGenMode::None);
        let silent = vec![AfSpecUnspec::Inet6(vec![silent])];
        let change = LinkUnspec::new_with_index(link.index)
            .append_extra_attribute(LinkAttribute::AfSpecUnspec(silent));
        let silenced = self.change(change, || format!("keep IPv6 off {}", link.name));
        match silenced.await {
            // The kernel has none on this device: it is switched off, or its packets would not fit.
            Err(error) if error.is(libc::EAFNOSUPPORT) => {}
            silenced => silenced?,
        }
        // Not together: the kernel switches on first, and gives the address then.
        self.switch_on(link).await
    }

    pub(crate) async fn switch_on(&self, link: &Link) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).up();
        self.change(change, || format!("switch on {}", link.name))
            .await
    }

    /// On a bridge this is also a promise not to follow its ports.
    pub(crate) async fn set_mtu(&self, link: &Link, mtu: u32) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).mtu(mtu);
        self.change(change, || format!("set the MTU of {} to {mtu}", link.name))
            .await?;
        // Below this the kernel takes IPv6 off a device, and it comes back with the default settings.
        const LEAST_OF_V6: u32 = 1280;
        match link.mtu < LEAST_OF_V6 {
            true => self.ignore_routers(link).await,
            false => Ok(()),
        }
    }

    pub(crate) async fn set_bridge(&self, link: &Link, bridge: u32) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).controller(bridge);
        self.change(change, || {
            format!("make {} a port of its bridge", link.name)
        })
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
