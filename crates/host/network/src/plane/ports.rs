//! Published ports: the tasks that each host port is forwarded to, and the device to use.

use super::outside::{self, Outside};
use super::plan::{self, HostPlan, Segment};
use super::relays::Relays;
use super::reserved::Reserved;
use crate::nft::{HostEndpoint, HostRules, Published};
use crate::queue::{Destination, Gaps};
use crate::{Bag, Shards};
use ipnet::IpNet;
use model::network::{MemberFact, Port, Protocol, ServiceFact};
use model::{NetworkId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// A port that hosts publish.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PublishedPort {
    network: NetworkId,
    protocol: Protocol,
    published: u16,
    /// Absent if only tasks with a target of their own have this port.
    target: Option<u16>,
    /// The service's tasks that have targets of their own, each with its index in `group_targets`.
    groups: Arc<BTreeMap<TaskId, usize>>,
    group_targets: Vec<Option<u16>>,
    expects_task: bool,
    /// The tasks that accept connections, with their addresses in `members`.
    tasks: Shards<TaskId, Vec<IpAddr>>,
    /// The tasks' socket addresses, limited to subnets in which this host has an address for their replies.
    members: Bag<SocketAddr>,
}

impl PublishedPort {
    /// The protocol and the published port.
    pub(crate) fn port(&self) -> (Protocol, u16) {
        (self.protocol, self.published)
    }

    /// Whether its connections wait for a task.
    fn has_gap(&self) -> bool {
        self.expects_task && self.protocol == Protocol::Tcp && self.tasks.is_empty()
    }

    fn target_of(&self, task: &TaskId) -> Option<u16> {
        let group = self.groups.get(task);
        group.map_or(self.target, |group| self.group_targets[*group])
    }

    /// Adds a task as a backend, if it has this port. `own` has this host's addresses on the network.
    pub(super) fn add(&mut self, task: &MemberFact, own: &[IpNet]) {
        let Some(target) = self.target_of(&task.task) else {
            return;
        };
        let addresses = task.addresses.iter().copied();
        let reached = addresses.filter(|address| own.iter().any(|own| own.contains(address)));
        let reached: Vec<IpAddr> = reached.collect();
        for address in &reached {
            self.members.add(SocketAddr::new(*address, target));
        }
        self.tasks.insert(task.task.clone(), reached);
    }

    /// Removes a task as a backend.
    pub(super) fn remove(&mut self, task: &TaskId) {
        if let Some((addresses, target)) = self.tasks.take(task).zip(self.target_of(task)) {
            for address in addresses {
                self.members.remove(&SocketAddr::new(address, target));
            }
        }
    }
}

/// The published ports of a service, without backends.
pub(crate) fn openings(service: &ServiceFact) -> Vec<PublishedPort> {
    let groups = service.task_ports.iter().enumerate();
    let groups = groups.flat_map(|(at, it)| it.tasks.iter().map(move |task| (task.clone(), at)));
    let groups = Arc::new(BTreeMap::from_iter(groups));
    let by_number = |ports: &[Port]| {
        let ports = ports.iter().filter(|it| it.published != 0);
        BTreeMap::from_iter(ports.map(|it| ((it.protocol, it.published), it.target)))
    };
    let usual = by_number(&service.ports);
    let own = Vec::from_iter(service.task_ports.iter().map(|it| by_number(&it.ports)));
    let numbers = BTreeSet::from_iter(own.iter().chain([&usual]).flat_map(BTreeMap::keys));
    let opening = |number: &(Protocol, u16)| PublishedPort {
        network: service.network.clone(),
        protocol: number.0,
        published: number.1,
        target: usual.get(number).copied(),
        groups: Arc::clone(&groups),
        group_targets: own.iter().map(|it| it.get(number).copied()).collect(),
        expects_task: service.expects_task && usual.contains_key(number),
        tasks: Shards::default(),
        members: Bag::default(),
    };
    numbers.into_iter().map(opening).collect()
}

/// The rules for the host's table. `here` has each local container's address on the gateway bridge and its host-mode
/// ports.
///
/// A local task is reached through that bridge, except over IPv6. A remote task is reached through the ingress network,
/// if this host has an address there for the replies.
pub(crate) fn host_rules(
    plan: &HostPlan,
    outside: Option<&Outside>,
    here: &BTreeMap<&TaskId, (Ipv4Addr, &[Port])>,
) -> HostRules {
    let mut published = Vec::new();
    for opening in plan.openings() {
        let (mut near, mut far) = (Bag::default(), opening.members.clone());
        for (task, (own, _)) in here {
            let Some((addresses, target)) = opening.tasks.get(*task).zip(opening.target_of(task))
            else {
                continue;
            };
            near.add(SocketAddr::new((*own).into(), target));
            // The gateway bridge takes no clients with IPv6.
            for address in addresses.iter().filter(|address| address.is_ipv4()) {
                far.remove(&SocketAddr::new(*address, target));
            }
        }
        let paths = [
            (near, outside::BRIDGE.to_owned()),
            (far, plan::host_endpoint(&opening.network)),
        ];
        for (members, device) in paths {
            // A port stays reserved while its connections wait.
            if !members.is_empty() || opening.has_gap() {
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
    let subnets = outside.into_iter().flat_map(|it| {
        [it.subnet.into()]
            .into_iter()
            .chain(it.v6(Ipv4Addr::UNSPECIFIED))
    });
    let host_endpoints = plan
        .networks
        .iter()
        .filter(|(_, s)| !s.host_endpoint.is_empty());
    let hides = |segment: &&Arc<Segment>| {
        !segment.host_endpoint.is_empty() && segment.return_routes.is_empty()
    };
    let hidden = plan.networks.values().filter(hides);
    HostRules {
        has_overlays: !plan.networks.is_empty(),
        hidden: hidden
            .flat_map(|segment| segment.openings.values().flatten())
            .map(PublishedPort::port)
            .collect(),
        host_endpoints: host_endpoints
            .map(|(network, segment)| HostEndpoint {
                device: plan::host_endpoint(network),
                shows_clients: segment.shows_clients(),
            })
            .collect(),
        outside: subnets.map(|it| (outside::BRIDGE.to_owned(), it)).collect(),
        published,
        sealed: plan
            .secure
            .as_ref()
            .map(|secure| (secure.inside, crate::secure::NAME.to_owned())),
        ..HostRules::default()
    }
}

/// The UDP ports that have a member under the `new` rules but had none before, in at least one family or address.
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

/// The ports whose connections wait. One that another program has on some address is left out, for the sake of its clients.
pub(super) fn gaps(plan: &HostPlan, reserved: &Reserved, relays: &Relays) -> Gaps {
    let ports = plan.openings().filter(|it| it.has_gap());
    let ports = ports.map(|it| it.published);
    let ours = ports.filter(|port| reserved.has(*port) && !relays.is_busy(*port));
    Gaps::from_iter(ours.map(|port| (Destination::Port(port), Vec::new())))
}
