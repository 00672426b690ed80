//! The bridge that leads tasks out of the host. The data plane owns it, and it is shown as Docker's `docker_gwbridge`.

use super::addresses::overlap;
use super::error::Result;
use super::{LocalNetworks, Network, Pool, options};
use crate::plane::GATEWAY_DEVICE;
use ipnet::{IpNet, Ipv4Net};

/// Its name. Operators choose its subnet by creating a network with this name.
pub const TASKS_GATEWAY: &str = "docker_gwbridge";
/// Its ID, unless an operator has created it.
pub const TASKS_GATEWAY_ID: &str =
    "gwbridge00000000000000000000000000000000000000000000000000000000";

/// The bridge as it exists.
#[derive(Clone, Copy)]
pub(crate) struct TasksGateway {
    pub(crate) subnet: Ipv4Net,
    /// Whether a task has had an address on it. Until then, it gives its subnet to any network that asks for it.
    pub(crate) is_used: bool,
}

impl LocalNetworks {
    pub(crate) fn show_tasks_gateway(&self, gateway: Option<TasksGateway>) {
        self.shown().tasks_gateway = gateway;
    }

    /// The bridge as a network that cannot be joined or removed, unless an operator has created one with its name.
    pub fn tasks_gateway(&self) -> Option<Network> {
        let gateway = self.shown().tasks_gateway?;
        let [bridge, ..] = Network::predefined();
        self.named(TASKS_GATEWAY).is_none().then(|| Network {
            id: TASKS_GATEWAY_ID.into(),
            name: TASKS_GATEWAY.into(),
            pools: vec![Pool::of(gateway.subnet.into())],
            options: [(options::NAME, GATEWAY_DEVICE), (options::ICC, "false")]
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            ..bridge
        })
    }

    /// Whether the bridge is unused and in the way of a new network, or is replaced by it.
    pub(super) fn displaces_tasks_gateway(&self, network: &Network) -> bool {
        let unused = self.shown().tasks_gateway.filter(|it| !it.is_used);
        unused.is_some_and(|gateway| {
            let mut pools = network.pools.iter();
            network.name == TASKS_GATEWAY
                || pools.any(|pool| overlap(&pool.subnet, &gateway.subnet.into()))
        })
    }

    /// The subnets that the bridge must avoid. It may be created again before the network that displaces it is listed.
    pub(crate) fn subnets_closed_to_tasks_gateway(&self) -> Vec<IpNet> {
        let mut subnets = self.subnets();
        subnets.extend(&self.shown().displacing);
        subnets
    }

    /// Deletes the bridge. The data plane notices that, and creates it with another subnet.
    pub(super) async fn remove_tasks_gateway(&self, network: &Network) -> Result<()> {
        self.shown().displacing = network.pools.iter().map(|pool| *pool.subnet).collect();
        self.show_tasks_gateway(None);
        self.delete_device(GATEWAY_DEVICE.into()).await
    }
}
