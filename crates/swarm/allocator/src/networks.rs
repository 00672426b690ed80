//! Allocates subnets and VXLAN IDs (VNIs) to new networks.

use crate::address::{cut, first, overlap};
use ipnet::{IpNet, Ipv4Net};
use model::network::{Subnet, SubnetSpec};
use model::{Meta, Network, NetworkId, NetworkSpec};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use store::Store;

/// The prefix length of the ingress network if the pool is larger. Every host and every task that publishes a port has
/// an address on it. It is taken from the end of the last pool, where it is least likely to conflict.
const INGRESS: u8 = 16;
/// The standard prefix length of an IPv6 subnet.
const V6_SUBNET: u8 = 64;
/// Docker's first VNI. Lower ones are left to other users of the same physical network.
const FIRST_VNI: u32 = 4096;
/// A VNI has 24 bits.
const LAST_VNI: u32 = (1 << 24) - 1;
/// Docker's option for requesting a specific VNI.
const VNI_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// The subnet that each host uses for its containers' outbound traffic, unless it is already in use there.
const OUTSIDE: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(172, 18, 0, 0), 16));

/// Why a network cannot be created. The messages are Docker's where Docker has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// The subnet overlaps another network.
    #[error("invalid pool request: Pool overlaps with other one on this address space")]
    Overlap,
    /// The subnet contains a host's address, so containers on it could not reach that host.
    #[error(
        "the subnet {0} contains the host {1}: choose a subnet that contains none of your hosts"
    )]
    Host(IpNet, IpAddr),
    /// The subnet overlaps the one for outbound traffic, so containers would have ambiguous addresses.
    #[error(
        "the subnet {0} overlaps {OUTSIDE}, which each host uses internally: choose another subnet"
    )]
    Outside(IpNet),
    /// There is no subnet left.
    #[error(
        "all predefined address pools have been fully subnetted: remove networks, or specify a subnet"
    )]
    Exhausted,
    /// The requested VNI is invalid or in use.
    #[error(
        "invalid value {0:?} of {VNI_OPTION}: specify one unused number from {FIRST_VNI} to {LAST_VNI}"
    )]
    Vni(String),
}

/// Builds a network from its spec, with subnets and a VNI that no other network has.
pub fn network(
    view: &Store,
    id: NetworkId,
    spec: Arc<NetworkSpec>,
) -> Result<Network, NetworkError> {
    network_beside(
        view,
        &Vec::from_iter(view.networks().map(AsRef::as_ref)),
        id,
        spec,
    )
}

/// Like [`network`], but only the subnets and VNIs of `others` count as taken.
pub fn network_beside(
    view: &Store,
    others: &[&Network],
    id: NetworkId,
    spec: Arc<NetworkSpec>,
) -> Result<Network, NetworkError> {
    let defaults = view.cluster().map(|cluster| cluster.spec.networks.clone());
    let defaults = defaults.unwrap_or_default();
    let mut subnets = Vec::new();
    for asked in &spec.subnets {
        if is_taken(others, &asked.net)
            || subnets.iter().any(|s: &Subnet| overlap(&s.net, &asked.net))
        {
            return Err(NetworkError::Overlap);
        }
        if overlap(&asked.net, &OUTSIDE) {
            return Err(NetworkError::Outside(asked.net));
        }
        if let Some(host) = hosts(view).find(|host| asked.net.contains(host)) {
            return Err(NetworkError::Host(asked.net, host));
        }
        subnets.push(subnet(asked));
    }
    let has = |v4: bool| spec.subnets.iter().any(|s| s.net.network().is_ipv4() == v4);
    if !has(true) {
        let (pools, size) = (defaults.pools(), defaults.subnet_size());
        let subnet = match spec.ingress {
            true => {
                let cuts = pools.iter().rev().flat_map(|pool| {
                    // Take only a quarter of a small pool, to leave room for other networks.
                    let size = INGRESS.max(pool.prefix_len() + 2).min(size);
                    let count = 1u128 << (size - pool.prefix_len());
                    (0..count).rev().map_while(move |at| cut(pool, size, at))
                });
                free_of_routes(view, others, &pools, cuts)?
            }
            false => {
                let cuts = pools.iter().flat_map(|pool| {
                    // Docker uses the first subnet of its default pool for the ingress network.
                    let from = u128::from(defaults.pools.is_empty());
                    (from..).map_while(move |at| cut(pool, size, at))
                });
                free_of_routes(view, others, &pools, cuts)?
            }
        };
        subnets.insert(0, subnet);
    }
    if spec.ipv6 && !has(false) {
        let pool = local_pool(view);
        subnets.push(free(
            view,
            others,
            &[],
            (0..).map_while(|at| cut(&pool, V6_SUBNET, at)),
        )?);
    }
    Ok(Network {
        id,
        meta: Meta::default(),
        vni: vni(others, &spec)?,
        data_port: defaults.data_port(),
        spec,
        subnets,
        hosts: Vec::new(),
        standalone_containers: Default::default(),
    })
}

fn subnet(asked: &SubnetSpec) -> Subnet {
    Subnet {
        net: asked.net,
        range: asked.range.unwrap_or(asked.net),
        gateway: asked.gateway.unwrap_or_else(|| first(&asked.net)),
    }
}

/// Whether a node has an address inside the network, which happens if it joined later.
pub fn contains_host(view: &Store, network: &Network) -> bool {
    hosts(view).any(|host| network.subnets.iter().any(|it| it.net.contains(&host)))
}

fn is_taken(others: &[&Network], net: &IpNet) -> bool {
    let mut taken = others.iter().flat_map(|network| &network.subnets);
    taken.any(|subnet| overlap(&subnet.net, net))
}

/// The addresses of the nodes.
fn hosts(view: &Store) -> impl Iterator<Item = IpAddr> {
    let hosts = view.nodes().map(|node| node.status.addr.parse::<IpAddr>());
    // A single-host cluster may know only its loopback address.
    hosts
        .filter_map(Result::ok)
        .filter(|host| !host.is_loopback())
}

/// Like [`free`], and avoids as many of the hosts' routes as the pools allow.
fn free_of_routes(
    view: &Store,
    others: &[&Network],
    pools: &[IpNet],
    cuts: impl Iterator<Item = IpNet> + Clone,
) -> Result<Subnet, NetworkError> {
    (crate::routes::to_avoid(view, pools).iter())
        .find_map(|routes| free(view, others, routes, cuts.clone()).ok())
        .ok_or(NetworkError::Exhausted)
}

/// The first candidate subnet that overlaps no network and none of `routes`, and contains no host address.
fn free(
    view: &Store,
    others: &[&Network],
    routes: &[IpNet],
    mut cuts: impl Iterator<Item = IpNet>,
) -> Result<Subnet, NetworkError> {
    let hosts = BTreeSet::from_iter(hosts(view));
    let has_host = |net: &IpNet| {
        hosts
            .range(net.network()..=net.broadcast())
            .next()
            .is_some()
    };
    let taken = others.iter().flat_map(|network| &network.subnets);
    let taken = Vec::from_iter(taken.map(|it| it.net).chain(routes.iter().copied()));
    let taken = IpNet::aggregate(&taken).into_iter();
    let mut taken = Vec::from_iter(taken.map(|it| (it.network(), it.broadcast())));
    taken.sort_unstable();
    // Aggregated subnets do not overlap, so only the last one that starts before a candidate's end can reach into it.
    let is_taken = |net: &IpNet| {
        let after = taken.partition_point(|(first, _)| *first <= net.broadcast());
        taken[..after]
            .last()
            .is_some_and(|(_, last)| *last >= net.network())
    };
    let is_free = |net: &IpNet| !is_taken(net) && !has_host(net) && !overlap(net, &OUTSIDE);
    let net = cuts.find(is_free);
    let net = net.ok_or(NetworkError::Exhausted)?;
    let (range, gateway) = (net, first(&net));
    Ok(Subnet {
        net,
        range,
        gateway,
    })
}

/// A pool of IPv6 unique local addresses (RFC 4193). Its 40-bit global ID is derived from the cluster ID.
fn local_pool(view: &Store) -> IpNet {
    let id = view.cluster().map(|cluster| cluster.id.as_str());
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for byte in id.unwrap_or_default().bytes() {
        hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    }
    let global = u128::from(hash & 0xff_ffff_ffff);
    let address = Ipv6Addr::from((0xfd << 120) | (global << 80));
    IpNet::new_assert(IpAddr::from(address), 48)
}

fn vni(others: &[&Network], spec: &NetworkSpec) -> Result<u32, NetworkError> {
    let taken: BTreeSet<u32> = others.iter().map(|network| network.vni).collect();
    if let Some(asked) = spec.driver.options.get(VNI_OPTION) {
        let number = asked.trim().parse().ok();
        let number = number.filter(|n| (FIRST_VNI..=LAST_VNI).contains(n) && !taken.contains(n));
        return number.ok_or_else(|| NetworkError::Vni(asked.clone()));
    }
    let mut free = (FIRST_VNI..=LAST_VNI).filter(|number| !taken.contains(number));
    free.next().ok_or(NetworkError::Exhausted)
}
