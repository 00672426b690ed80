//! `Status` of `GET /networks/{id}`: how many addresses of each subnet are in use, and how many are left.

use crate::{Api, ApiError};
use api_types::network::{IpamConfig, IpamStatus, Network, Status, SubnetStatus};
use ipnet::IpNet;
use model::actor::UserRole;
use model::control::{ControlError, Query, Selector, TaskSelector};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The status of a network whose containers are filled in. A worker and a deployer get none for an overlay network,
/// because they see only some of its addresses.
pub(super) async fn of(api: &Api, network: &Network) -> Result<Option<Status>, ApiError> {
    let members = network.containers.values();
    let members = members.flat_map(|it| [&it.ipv4_address, &it.ipv6_address]);
    let mut taken: Vec<IpNet> = members.filter_map(|text| text.parse().ok()).collect();
    if network.driver == model::network::OVERLAY {
        if api.actor.grant.role == UserRole::Deployer {
            return Ok(None);
        }
        match allocated(api, &network.id).await {
            Err(ControlError::NotManager(_)) => return Ok(None),
            addresses => taken.extend(addresses?),
        }
    }
    // The configuration of a local network may not show its gateways.
    let local = api.engine.as_ref();
    if let Some(local) = local.and_then(|engine| engine.networks().named(&network.id)) {
        let pools = local.pools.iter().filter(|pool| !pool.lacks_gateway);
        taken.extend(pools.map(|pool| IpNet::from(pool.gateway())));
    }
    let subnets = network.ipam.config.iter().flatten();
    let subnets = subnets.filter_map(|it| Some((it.subnet.clone(), count(it, &taken)?)));
    Ok(Some(Status {
        ipam: IpamStatus {
            subnets: subnets.collect(),
        },
    }))
}

/// The addresses of the hosts, standalone containers, services and tasks on an overlay network.
async fn allocated(api: &Api, id: &str) -> Result<Vec<IpNet>, ControlError> {
    let (networks, services, tasks) = tokio::try_join!(
        api.swarm.query(Query::Networks(Selector::All)),
        api.swarm.query(Query::Services(Selector::All)),
        api.swarm
            .query(Query::Tasks(TaskSelector::OnNetwork(id.into()))),
    )?;
    let mut taken = Vec::new();
    for network in networks.networks.iter().filter(|it| it.id.as_str() == id) {
        let containers = network.standalone_containers.values();
        taken.extend(containers.flat_map(|it| &it.addresses));
        taken.extend(network.hosts.iter().flat_map(|it| &it.addresses));
    }
    let tasks = tasks.tasks.iter().filter(|it| it.task.may_run());
    let attachments = tasks.flat_map(|it| &it.task.attachments);
    let virtual_ips = services.services.iter();
    let attachments = attachments.chain(virtual_ips.flat_map(|it| &it.endpoint.addresses));
    let here = attachments.filter(|it| it.network.as_str() == id);
    taken.extend(here.flat_map(|it| &it.addresses));
    Ok(taken)
}

/// As in Docker, the network address, the broadcast address, the gateway and auxiliary addresses count as in use.
fn count(config: &IpamConfig, taken: &[IpNet]) -> Option<SubnetStatus> {
    let subnet: IpNet = config.subnet.parse().ok()?;
    let range = config.ip_range.parse().unwrap_or(subnet);
    let host_bits = |net: IpNet| net.max_prefix_len() - net.prefix_len();
    let reserved = config.aux_address.values().chain([&config.gateway]);
    let mut used: BTreeSet<IpAddr> = reserved.filter_map(|text| text.parse().ok()).collect();
    used.extend(taken.iter().map(IpNet::addr));
    // A subnet with only one or two addresses uses all of them.
    if host_bits(subnet) > 1 {
        used.insert(subnet.network());
        used.extend(Some(subnet.broadcast()).filter(IpAddr::is_ipv4));
    }
    let within = |net: IpNet| used.iter().filter(|it| net.contains(*it)).count();
    let size = 1_u128.checked_shl(host_bits(range).into());
    let free = size.unwrap_or(u128::MAX) - within(range) as u128;
    Some(SubnetStatus {
        ips_in_use: within(subnet) as u64,
        dynamic_ips_available: u64::try_from(free).unwrap_or(u64::MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_counted_as_docker_does() {
        let taken = ["10.0.0.2/24", "10.0.0.130/24", "10.0.0.2/24", "fd00::2/64"];
        let taken = taken.map(|text| text.parse::<IpNet>().unwrap());
        for (subnet, range, gateway, expected) in [
            ("172.16.0.0/16", "", "172.16.0.1", (3, 65533)),
            ("10.0.0.0/24", "", "10.0.0.1", (5, 251)),
            ("10.0.0.0/24", "10.0.0.128/25", "10.0.0.1", (5, 126)),
            ("10.0.1.0/31", "", "10.0.1.0", (1, 1)),
            ("fd00::/120", "", "fd00::1", (3, 253)),
            ("fd00::/48", "", "fd00::1", (3, u64::MAX)),
        ] {
            let config = IpamConfig {
                subnet: subnet.into(),
                ip_range: range.into(),
                gateway: gateway.into(),
                ..Default::default()
            };
            let status = count(&config, &taken).unwrap();
            let counted = (status.ips_in_use, status.dynamic_ips_available);
            assert_eq!(counted, expected, "{subnet} {range}");
        }
    }
}
