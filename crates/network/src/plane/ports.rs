//! Published ports: which tasks a port of this host leads to, and by which device.

use super::outside::{self, Outside};
use super::plan::{self, Plan, Segment};
use crate::nft::{HostRules, Leg, Published};
use crate::{Bag, Shards};
use ipnet::IpNet;
use model::network::{MemberFact, Port, Protocol, ServiceFact};
use model::{NetworkId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// A port that hosts publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Opening {
    network: NetworkId,
    protocol: Protocol,
    published: u16,
    target: u16,
    /// The tasks that take connections, with their addresses among `members`.
    tasks: Shards<TaskId, Vec<IpAddr>>,
    /// Where these listen, as far as this host has an address on the network for their answers.
    members: Bag<SocketAddr>,
}

impl Opening {
    /// What hosts listen on.
    pub(crate) fn port(&self) -> (Protocol, u16) {
        (self.protocol, self.published)
    }

    /// A task takes connections. `own` are the addresses of this host on the network.
    pub(super) fn add(&mut self, task: &MemberFact, own: &[IpNet]) {
        let addresses = task.addresses.iter().copied();
        let reached = addresses.filter(|address| own.iter().any(|own| own.contains(address)));
        let reached: Vec<IpAddr> = reached.collect();
        for address in &reached {
            self.members.add(SocketAddr::new(*address, self.target));
        }
        self.tasks.insert(task.task.clone(), reached);
    }

    /// It takes none any more.
    pub(super) fn remove(&mut self, task: &TaskId) {
        for address in self.tasks.take(task).into_iter().flatten() {
            self.members.remove(&SocketAddr::new(address, self.target));
        }
    }
}

/// The ports of a service, which lead to no task yet.
pub(crate) fn openings(service: &ServiceFact) -> Vec<Opening> {
    let opening = |port: &Port| Opening {
        network: service.network.clone(),
        protocol: port.protocol,
        published: port.published,
        target: port.target,
        tasks: Shards::default(),
        members: Bag::default(),
    };
    let ports = service.ports.iter();
    ports
        .filter(|port| port.published != 0)
        .map(opening)
        .collect()
}

/// What the host's table has to do. `here` are the addresses that our containers have on the bridge of the way outside, with
/// the ports that lead to each alone.
///
/// A task on this host is reached by that bridge, but for IPv6; one on another host by the network of published ports, if this
/// host has an address there for the answers.
pub(crate) fn host_rules(
    plan: &Plan,
    outside: Option<&Outside>,
    here: &BTreeMap<&TaskId, (Ipv4Addr, &[Port])>,
) -> HostRules {
    let mut published = Vec::new();
    for opening in plan.openings() {
        let (mut near, mut far) = (Bag::default(), opening.members.clone());
        for (task, (own, _)) in here {
            let Some(addresses) = opening.tasks.get(*task) else {
                continue;
            };
            near.add(SocketAddr::new((*own).into(), opening.target));
            // The bridge of the way outside has no IPv6.
            for address in addresses.iter().filter(|address| address.is_ipv4()) {
                far.remove(&SocketAddr::new(*address, opening.target));
            }
        }
        let ways = [
            (near, outside::BRIDGE.to_owned()),
            (far, plan::leg(&opening.network)),
        ];
        for (members, device) in ways {
            if !members.is_empty() {
                published.push(Published {
                    protocol: opening.protocol,
                    port: opening.published,
                    address: None,
                    members,
                    device,
                });
            }
        }
    }
    for (address, ports) in here.values() {
        published.extend(ports.iter().map(|port| Published {
            protocol: port.protocol,
            port: port.published,
            address: port.address,
            members: Bag::from_iter([SocketAddr::new((*address).into(), port.target)]),
            device: outside::BRIDGE.to_owned(),
        }));
    }
    let outside = outside.map(|outside| (outside::BRIDGE.to_owned(), outside.subnet.into()));
    let legs = plan.networks.iter().filter(|(_, s)| !s.leg.is_empty());
    let hides = |segment: &&Arc<Segment>| !segment.leg.is_empty() && segment.gates.is_empty();
    let hidden = plan.networks.values().filter(hides);
    HostRules {
        has_overlays: !plan.networks.is_empty(),
        hidden: hidden
            .flat_map(|segment| segment.openings.values().flatten())
            .map(Opening::port)
            .collect(),
        legs: legs
            .map(|(network, segment)| Leg {
                device: plan::leg(network),
                shows_clients: segment.shows_clients(),
            })
            .collect(),
        outside: outside.into_iter().collect(),
        published,
        sealed: plan
            .secure
            .as_ref()
            .map(|secure| (secure.inside, crate::secure::NAME.to_owned())),
        ..HostRules::default()
    }
}

/// UDP ports that lead to a member by the `new` rules, and led nowhere before, at least in one family or at one address.
pub(crate) fn opened_udp(old: Option<&HostRules>, new: &HostRules) -> Vec<u16> {
    let open = |rules: &HostRules| {
        let mut open = BTreeSet::new();
        for published in rules
            .published
            .iter()
            .filter(|p| p.protocol == Protocol::Udp)
        {
            let addresses = rules
                .shared
                .get(&(Protocol::Udp, published.port))
                .map(Vec::len);
            let families = published.members.iter().map(SocketAddr::is_ipv4);
            open.extend(families.map(|is_v4| (published.port, is_v4, addresses)));
        }
        open
    };
    let old = old.map(open).unwrap_or_default();
    open(new).difference(&old).map(|(port, ..)| *port).collect()
}
