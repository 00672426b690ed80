//! Devices stacked on a parent device: macvlan, ipvlan and VLAN.

use super::{KernelError, Link, Links, Mac, Namespace};
use netlink_packet_route::link::{InfoKind, IpVlanFlags, IpVlanMode, MacVlanMode};
use rtnetlink::{LinkIpVlan, LinkMacVlan, LinkMessageBuilder, LinkUnspec, LinkVlan};
use std::os::fd::AsRawFd as _;

/// How a device shares its parent's link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stacked {
    /// Each device has its own MAC address.
    Macvlan(MacVlanMode),
    /// All devices use the parent's MAC address.
    Ipvlan(IpVlanMode, IpVlanFlags),
}

impl Stacked {
    /// Parses Docker's name of the mode.
    pub(crate) fn macvlan(mode: &str) -> Option<Stacked> {
        Some(Stacked::Macvlan(match mode {
            "" | "bridge" => MacVlanMode::Bridge,
            "private" => MacVlanMode::Private,
            "vepa" => MacVlanMode::Vepa,
            "passthru" => MacVlanMode::Passthrough,
            _ => return None,
        }))
    }

    /// Parses Docker's names of the mode and the flag.
    pub(crate) fn ipvlan(mode: &str, flag: &str) -> Option<Stacked> {
        let mode = match mode {
            "" | "l2" => IpVlanMode::L2,
            "l3" => IpVlanMode::L3,
            "l3s" => IpVlanMode::L3S,
            _ => return None,
        };
        let flag = match flag {
            "" | "bridge" => IpVlanFlags::empty(),
            "private" => IpVlanFlags::Private,
            "vepa" => IpVlanFlags::Vepa,
            _ => return None,
        };
        Some(Stacked::Ipvlan(mode, flag))
    }

    /// Whether the host routes the device's packets. It then has no neighbours and no gateway.
    pub(crate) fn is_routed(self) -> bool {
        matches!(self, Stacked::Ipvlan(IpVlanMode::L3 | IpVlanMode::L3S, _))
    }
}

impl Links {
    /// Creates a stacked device directly in `inside`.
    pub(crate) async fn make_stacked(
        &self,
        kind: Stacked,
        name: &str,
        mac: Mac,
        parent: &Link,
        inside: &Namespace,
    ) -> Result<(), KernelError> {
        let inside = inside.file().as_raw_fd();
        let (driver, device) = match kind {
            Stacked::Macvlan(mode) => {
                let device = LinkMacVlan::new(name, parent.index, mode).address(mac.0.to_vec());
                ("macvlan", device.setns_by_fd(inside).build())
            }
            Stacked::Ipvlan(mode, flag) => {
                let device = LinkIpVlan::new(name, parent.index, mode).flag(flag);
                ("ipvlan", device.setns_by_fd(inside).build())
            }
        };
        let tried = || {
            format!(
                "create a device on {} (the kernel needs the module {driver})",
                parent.name
            )
        };
        self.make(device, tried).await
    }

    pub(crate) async fn rename(&self, link: &Link, name: &str) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).name(name);
        self.change(change, || format!("rename a device to {name}"))
            .await
    }

    /// Creates an unconnected parent device: a dummy device, or an ifb device if the kernel lacks those.
    pub(crate) async fn make_dummy(&self, name: &str) -> Result<(), KernelError> {
        let device = |kind: InfoKind| {
            LinkMessageBuilder::<LinkUnspec>::new_with_info_kind(kind)
                .name(name)
                .build()
        };
        let tried = || format!("create the device {name} (the kernel needs the module dummy)");
        match self.make(device(InfoKind::Dummy), tried).await {
            Err(error) if error.is(libc::EOPNOTSUPP) => {
                self.make(device(InfoKind::Ifb), tried).await
            }
            made => made,
        }
    }

    pub(crate) async fn make_vlan(
        &self,
        name: &str,
        parent: &Link,
        id: u16,
    ) -> Result<(), KernelError> {
        let tried = || format!("create the device {name} (the kernel needs the module 8021q)");
        self.make(LinkVlan::new(name, parent.index, id).build(), tried)
            .await
    }
}
