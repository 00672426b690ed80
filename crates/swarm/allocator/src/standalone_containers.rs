//! Allocates addresses to standalone containers.

use crate::address::is_usable;
use crate::joining::{Allocation, Memory};
use ipnet::IpNet;
use model::Network;
use std::net::IpAddr;
use store::{AddressOwner, Store};

/// One address from each subnet for `container`: the one the user has `chosen`, its current one, or a free one.
///
/// # Errors
/// Returns a message for the user if a chosen address is unavailable or no address is free.
pub fn standalone_container_addresses(
    view: &Store,
    memory: &mut Memory,
    network: &Network,
    container: &str,
    chosen: &[IpAddr],
) -> Result<Vec<IpNet>, String> {
    let name = &network.spec.name;
    for address in chosen {
        let mut subnets = network.subnets.iter();
        let Some(subnet) = subnets.find(|subnet| is_usable(&subnet.net, *address)) else {
            return Err(format!(
                "no subnet of network {name} can allocate the address {address}"
            ));
        };
        let owner = view.address_owner(&network.id, *address);
        let is_free = owner.is_none_or(
            |h| matches!(h, AddressOwner::StandaloneContainer(_, id) if id == container),
        );
        if !is_free || *address == subnet.gateway {
            return Err(format!(
                "Address already in use: {address} on network {name}"
            ));
        }
    }
    let has = network.standalone_containers.get(container).into_iter();
    let has =
        has.flat_map(|standalone_container| standalone_container.addresses.iter().map(IpNet::addr));
    let fixed: Vec<IpAddr> = chosen.iter().copied().chain(has).collect();
    let mut addresses = Vec::new();
    let mut rest = network.clone();
    rest.subnets.retain(|subnet| {
        let fixed = fixed.iter().find(|address| subnet.net.contains(*address));
        addresses.extend(fixed.and_then(|a| IpNet::new(*a, subnet.net.prefix_len()).ok()));
        fixed.is_none()
    });
    addresses.extend(Allocation::new(view, memory).attach(&rest)?.addresses);
    addresses.sort();
    Ok(addresses)
}
