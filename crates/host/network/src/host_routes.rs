//! The routes that this host has apart from Starling, which overlays avoid.

use crate::address::is_ours;
use crate::kernel::{HOST_ENDPOINT_GROUP, KernelError, Links, Namespace};
use ipnet::IpNet;
use model::node::MAX_ROUTES;

/// A route with a shorter prefix is treated as part of a split default route, as VPNs set them.
pub(crate) const WIDEST_ROUTE: u8 = 8;

/// Reads this host's routes again and again, over one connection.
pub struct HostRoutes(Links);

impl HostRoutes {
    /// Connects to the kernel.
    ///
    /// # Errors
    /// If netlink cannot be used.
    pub async fn open() -> Result<HostRoutes, KernelError> {
        Ok(HostRoutes(Links::open(&Namespace::current()?).await?))
    }

    /// The destinations of the IPv4 routes in all tables, without default routes and those by Starling's devices.
    ///
    /// # Errors
    /// If the kernel does not list them.
    pub async fn read(&self) -> Result<Vec<IpNet>, KernelError> {
        let mut all = self.0.routed_without(&Default::default()).await?;
        // Listed in between, so that a device that comes or goes meanwhile has its route in only one of the two lists.
        let devices = self.0.all().await?;
        let own = (devices.values())
            .filter(|it| is_ours(&it.name) || it.group == HOST_ENDPOINT_GROUP)
            .map(|it| it.index);
        let foreign = self.0.routed_without(&own.collect()).await?;
        let foreign = std::collections::BTreeSet::from_iter(foreign);
        all.retain(|it| it.prefix_len() >= WIDEST_ROUTE && foreign.contains(it));
        // Pools are private, so those routes come first.
        all.sort_by_key(|it| {
            let is_private = matches!(it, IpNet::V4(net) if net.network().is_private());
            (!is_private, it.prefix_len(), *it)
        });
        all.dedup();
        all.truncate(MAX_ROUTES);
        Ok(all)
    }
}
