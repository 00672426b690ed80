//! Devices that only switch frames: bridges of overlay networks, and the ports of all our bridges. What arrives there is not
//! for the host's own IP stack.

use super::{KernelError, Link, Links, sysctl};
use rtnetlink::LinkUnspec;

/// The device group by which the packet filter knows them all with one rule. The number is arbitrary: "ST" in ASCII.
pub(crate) const LAYER2_GROUP: u32 = 0x5354;

impl Links {
    /// Lets no neighbour on this device become the host's IPv6 router.
    pub(crate) async fn ignore_routers(&self, link: &Link) -> Result<(), KernelError> {
        let setting = format!("ipv6/conf/{}/accept_ra", link.name);
        let set = move || sysctl::set_if_there(&setting, "0");
        self.namespace.run(set).await?
    }

    /// Puts a device into [`LAYER2_GROUP`]. Nor does it answer ARP requests: a container may have one of the host's addresses.
    pub(crate) async fn make_layer2(&self, link: &Link) -> Result<(), KernelError> {
        const NEVER_ANSWER: &str = "8";
        let setting = format!("ipv4/conf/{}/arp_ignore", link.name);
        let set = move || sysctl::set_if_there(&setting, NEVER_ANSWER);
        self.namespace.run(set).await??;
        let change = LinkUnspec::new_with_index(link.index).link_group(LAYER2_GROUP);
        self.change(change, || format!("set the group of {}", link.name))
            .await
    }
}
