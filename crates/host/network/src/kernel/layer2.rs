//! Devices that only switch frames: overlay bridges, and the ports of all our bridges. Their traffic is not meant for
//! the host's IP stack.

use super::{KernelError, Link, Links, sysctl};
use rtnetlink::LinkUnspec;

/// The device group that lets one nftables rule match them all. The number is arbitrary: "ST" in ASCII.
pub(crate) const LAYER2_GROUP: u32 = 0x5354;
/// The device group of host endpoints, which lets a rule match one whatever its name and index.
pub(crate) const HOST_ENDPOINT_GROUP: u32 = LAYER2_GROUP + 1;

impl Links {
    /// Ignores IPv6 router advertisements on this device.
    pub(crate) async fn ignore_routers(&self, link: &Link) -> Result<(), KernelError> {
        let setting = format!("ipv6/conf/{}/accept_ra", link.name);
        let set = move || sysctl::set_if_exists(&setting, "0");
        self.namespace.run(set).await?
    }

    /// Adds a device to [`LAYER2_GROUP`] and disables its ARP replies: a container may have a host address.
    pub(crate) async fn make_layer2(&self, link: &Link) -> Result<(), KernelError> {
        const NEVER_ANSWER: &str = "8";
        let setting = format!("ipv4/conf/{}/arp_ignore", link.name);
        let set = move || sysctl::set_if_exists(&setting, NEVER_ANSWER);
        self.namespace.run(set).await??;
        self.set_group(link, LAYER2_GROUP).await
    }

    pub(crate) async fn set_group(&self, link: &Link, group: u32) -> Result<(), KernelError> {
        let change = LinkUnspec::new_with_index(link.index).link_group(group);
        self.change(change, || format!("set the group of {}", link.name))
            .await
    }
}
