//! Chooses the subnet of the gateway bridge, following the same settings as Docker's `docker_gwbridge`.

use super::PlaneError;
use super::outside::BRIDGE;
use crate::dns::Upstreams;
use crate::kernel::{KernelError, Links};
use crate::local::{AddressPool, LocalNetworks, TASKS_GATEWAY, choose_subnet, subnets_in_use};
use ipnet::{IpNet, Ipv4Net};
use model::doctor::Problem;
use std::net::Ipv4Addr;

/// The first of Docker's pools is left to the default bridge.
const DEFAULT_BRIDGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(172, 17, 0, 0), 16);

/// The operator's settings for the subnet.
#[derive(Default)]
pub(super) struct SubnetRules {
    named: Option<Ipv4Net>,
    /// The IPv4 pools. Empty means Docker's defaults.
    pools: Vec<AddressPool>,
    /// The subnets of local networks, some of which have no device yet.
    taken: Vec<IpNet>,
}

fn v4(subnet: IpNet) -> Option<Ipv4Net> {
    match subnet {
        IpNet::V4(subnet) => Some(subnet),
        IpNet::V6(_) => None,
    }
}

/// The current subnet of the bridge, if the bridge exists.
async fn present(links: &Links) -> Result<Option<Ipv4Net>, KernelError> {
    let Some(bridge) = links.some([BRIDGE.to_owned()]).await?.remove(BRIDGE) else {
        return Ok(None);
    };
    let addresses = links.addresses().await?.into_iter();
    let mut own = addresses.filter(|owned| owned.device == bridge.index);
    Ok(own.find_map(|owned| v4(owned.address.trunc())))
}

impl SubnetRules {
    pub(super) fn of(local: &LocalNetworks) -> SubnetRules {
        let named = local.named(TASKS_GATEWAY);
        let mut named = named.iter().flat_map(|network| &network.pools);
        let pools = local.address_pools().iter().copied();
        SubnetRules {
            named: named.find_map(|pool| v4(*pool.subnet)),
            pools: pools.filter(|pool| pool.base.addr().is_ipv4()).collect(),
            taken: local.subnets_closed_to_tasks_gateway(),
        }
    }

    fn allow(&self, subnet: Ipv4Net) -> bool {
        let has_it = |pool: &AddressPool| pool.base.contains(&IpNet::V4(subnet));
        match self.named {
            Some(named) => named == subnet,
            None => self.pools.is_empty() || self.pools.iter().any(has_it),
        }
    }

    /// The bridge's current subnet if it may stay, or else one that overlaps neither `overlays` nor anything in use.
    pub(super) async fn choose(
        &self,
        links: &Links,
        upstreams: &Upstreams,
        overlays: Vec<IpNet>,
    ) -> Result<Ipv4Net, PlaneError> {
        self.remove_misplaced(links, &overlays).await?;
        if let Some(subnet) = present(links).await? {
            return Ok(subnet);
        }
        if let Some(named) = self.named {
            let mut addresses = links.addresses().await?.into_iter();
            if !addresses.any(|owned| IpNet::V4(named).contains(&owned.address.addr())) {
                return Ok(named);
            }
        }
        let mut taken = subnets_in_use(links, upstreams).await?;
        taken.extend(overlays.iter().chain(&self.taken));
        taken.extend(self.pools.is_empty().then_some(IpNet::V4(DEFAULT_BRIDGE)));
        let chosen = choose_subnet(&self.pools, true, None, &taken, 0);
        chosen.and_then(v4).ok_or(PlaneError::NoSubnet)
    }

    /// Removes the bridge if it has no containers, and its subnet is not allowed or overlaps one of `overlays`.
    pub(super) async fn remove_misplaced(
        &self,
        links: &Links,
        overlays: &[IpNet],
    ) -> Result<(), KernelError> {
        let is_clear = |subnet: Ipv4Net| {
            let subnet = IpNet::V4(subnet);
            let overlaps = |other: &IpNet| other.contains(&subnet) || subnet.contains(other);
            self.named.is_some() || !overlays.iter().any(overlaps)
        };
        let subnet = present(links).await?;
        if subnet.is_none_or(|subnet| self.allow(subnet) && is_clear(subnet)) {
            return Ok(());
        }
        let all = links.all().await?;
        match all.get(BRIDGE) {
            Some(bridge) if all.values().all(|link| link.bridge != Some(bridge.index)) => {
                links.delete(bridge).await
            }
            _ => Ok(()),
        }
    }

    pub(super) async fn misplaced(&self, links: &Links) -> Option<Problem> {
        let subnet = present(links)
            .await
            .ok()?
            .filter(|subnet| !self.allow(*subnet))?;
        let wanted = match self.named {
            Some(named) => {
                format!("{named} of the network {TASKS_GATEWAY}, which must have no containers")
            }
            None => "one of default-address-pools".to_owned(),
        };
        Some(Problem::warning(
            "addresses",
            format!("the bridge {BRIDGE} has the subnet {subnet}, not {wanted}"),
            "drain this node and restart its daemon, or reboot the host",
        ))
    }
}
