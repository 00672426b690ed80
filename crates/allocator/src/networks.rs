//! Subnets and numbers of new networks.

use crate::address::{cut, first, overlap};
use ipnet::{IpNet, Ipv4Net};
use model::network::{Subnet, SubnetSpec};
use model::{Meta, Network, NetworkId, NetworkSpec};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use store::Store;

/// The size of the network of published ports, where the pool is larger: every host has an address there, and every task that
/// publishes one. It is cut from the end of the last pool, where it is least in the way.
const INGRESS: u8 = 16;
/// Bits of a subnet of IPv6, as everywhere.
const V6_SUBNET: u8 = 64;
/// Docker's first number of a network. Lower ones are left to others on the same wires.
const FIRST_VNI: u32 = 4096;
/// Numbers have 24 bits.
const LAST_VNI: u32 = (1 << 24) - 1;
/// Docker's option that asks for a number.
const VNI_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// Where each host has the way of its containers to the outside, unless it has other uses for it.
const OUTSIDE: IpNet = IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(172, 18, 0, 0), 16));

/// Why a network cannot be made. The texts are Docker's where it has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// Another network has some of its addresses.
    #[error("invalid pool request: Pool overlaps with other one on this address space")]
    Overlap,
    /// Containers there would not reach that host.
    #[error("the subnet {0} has the host {1} in it: name one that none of your hosts is in")]
    Host(IpNet, IpAddr),
    /// Containers there would take one another for others.
    #[error(
        "the subnet {0} has addresses that each host uses itself, in {OUTSIDE}: name another one"
    )]
    Outside(IpNet),
    /// There is no subnet left.
    #[error(
        "all predefined address pools have been fully subnetted: remove networks, or name a subnet of your own"
    )]
    Exhausted,
    /// The number that was asked for makes no sense or is taken.
    #[error(
        "invalid value {0:?} of {VNI_OPTION}: give one number from {FIRST_VNI} to {LAST_VNI} that no network has"
    )]
    Vni(String),
}

/// Makes a network of what was asked for: with subnets and a number that no other one has.
pub fn network(
    view: &Store,
    id: NetworkId,
    spec: Arc<NetworkSpec>,
) -> Result<Network, NetworkError> {
    let defaults = view.cluster().map(|cluster| cluster.spec.networks.clone());
    let defaults = defaults.unwrap_or_default();
    let mut subnets = Vec::new();
    for asked in &spec.subnets {
        if is_taken(view, &asked.net)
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
                    // A quarter of a small pool, so that others get something, too.
                    let size = INGRESS.max(pool.prefix_len() + 2).min(size);
                    let count = 1u128 << (size - pool.prefix_len());
                    (0..count).rev().map_while(move |at| cut(pool, size, at))
                });
                free(view, cuts)?
            }
            false => {
                let cuts = pools.iter().flat_map(|pool| {
                    // The first one of Docker's own pool is the network of published ports there.
                    let from = u128::from(defaults.pools.is_empty());
                    (from..).map_while(move |at| cut(pool, size, at))
                });
                free(view, cuts)?
            }
        };
        subnets.insert(0, subnet);
    }
    if spec.ipv6 && !has(false) {
        let pool = local_pool(view);
        subnets.push(free(view, (0..).map_while(|at| cut(&pool, V6_SUBNET, at)))?);
    }
    Ok(Network {
        id,
        meta: Meta::default(),
        vni: vni(view, &spec)?,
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

fn is_taken(view: &Store, net: &IpNet) -> bool {
    let mut taken = view.networks().flat_map(|network| &network.subnets);
    taken.any(|subnet| overlap(&subnet.net, net))
}

/// Where nodes are.
fn hosts(view: &Store) -> impl Iterator<Item = IpAddr> {
    let hosts = view.nodes().map(|node| node.status.addr.parse::<IpAddr>());
    // A cluster of one host may only know itself by its loopback address.
    hosts
        .filter_map(Result::ok)
        .filter(|host| !host.is_loopback())
}

/// The first one that overlaps no network, and in which no host is.
fn free(view: &Store, mut cuts: impl Iterator<Item = IpNet>) -> Result<Subnet, NetworkError> {
    let hosts: Vec<IpAddr> = hosts(view).collect();
    let has_host = |net: &IpNet| hosts.iter().any(|host| net.contains(host));
    let is_free = |net: &IpNet| !is_taken(view, net) && !has_host(net) && !overlap(net, &OUTSIDE);
    let net = cuts.find(is_free);
    let net = net.ok_or(NetworkError::Exhausted)?;
    let (range, gateway) = (net, first(&net));
    Ok(Subnet {
        net,
        range,
        gateway,
    })
}

/// Local addresses of IPv6 (RFC 4193): 40 bits that other clusters hardly have, from this one's id.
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

fn vni(view: &Store, spec: &NetworkSpec) -> Result<u32, NetworkError> {
    let taken: BTreeSet<u32> = view.networks().map(|network| network.vni).collect();
    if let Some(asked) = spec.driver.options.get(VNI_OPTION) {
        let number = asked.trim().parse().ok();
        let number = number.filter(|n| (FIRST_VNI..=LAST_VNI).contains(n) && !taken.contains(n));
        return number.ok_or_else(|| NetworkError::Vni(asked.clone()));
    }
    let mut free = (FIRST_VNI..=LAST_VNI).filter(|number| !taken.contains(number));
    free.next().ok_or(NetworkError::Exhausted)
}
