//! Allocates addresses and ports to services and tasks on the networks that they join.

use crate::address::next_free;
use ipnet::IpNet;
use model::network::{Attachment, Endpoint, FREE_PORTS, HostEndpoint, Port, Protocol, PublishMode};
use model::route::{HTTP_PORT, HTTPS_PORT};
use model::service::{EndpointMode, EndpointSpec};
use model::{Feature, Network, NetworkId, NodeId, Service, ServiceId, Task, TaskSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use store::Store;

/// The state that the leader keeps between decisions.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The address last allocated in each subnet. Allocation continues after it, which delays the reuse of addresses.
    last: BTreeMap<(NetworkId, IpNet), IpAddr>,
    /// Services whose allocation failed, with the reason.
    pub(crate) waiting: BTreeMap<ServiceId, Reason>,
    /// Services that run without a port until the service that they replace gives it up, or keep one for outdated tasks.
    pub(crate) successors: BTreeSet<ServiceId>,
}

/// The allocations of a decision that has not been applied yet, on top of the stored state.
pub(crate) struct Allocation<'a> {
    view: &'a Store,
    addresses: BTreeSet<(NetworkId, IpAddr)>,
    ports: BTreeSet<(Protocol, u16)>,
    /// The automatic ports that this decision has not looked at. It frees none, so no search needs to start over.
    untried: BTreeMap<Protocol, RangeInclusive<u16>>,
    /// Subnets known to be full, because scanning all of their addresses is slow.
    full: BTreeSet<(NetworkId, IpNet)>,
    memory: &'a mut Memory,
}

/// Why an allocation is pending.
pub(crate) type Reason = String;

impl<'a> Allocation<'a> {
    pub(crate) fn new(view: &'a Store, memory: &'a mut Memory) -> Allocation<'a> {
        let last = &mut memory.last;
        last.retain(|(network, _), _| view.network(network).is_some());
        Allocation {
            view,
            addresses: BTreeSet::new(),
            ports: BTreeSet::new(),
            untried: BTreeMap::new(),
            full: BTreeSet::new(),
            memory,
        }
    }

    /// Retries the service in the next decision. Its tasks wait with it.
    pub(crate) fn wait(&mut self, service: &ServiceId, reason: Reason) {
        self.memory.waiting.insert(service.clone(), reason);
    }

    /// Allocates one address from each subnet of a network.
    pub(crate) fn attach(&mut self, network: &Network) -> Result<Attachment, Reason> {
        let mut addresses = Vec::new();
        for subnet in &network.subnets {
            let key = (network.id.clone(), subnet.net);
            let last = self.memory.last.get(&key).copied().or_else(|| {
                let taken = self.view.taken_on(&network.id).map(|(address, _)| address);
                taken.filter(|address| subnet.range.contains(address)).max()
            });
            let is_taken = |address: IpAddr| {
                address == subnet.gateway
                    || self.view.address_owner(&network.id, address).is_some()
                    || self.addresses.contains(&(network.id.clone(), address))
            };
            let free = match self.full.contains(&key) {
                true => None,
                false => next_free(&subnet.range, &subnet.net, last, is_taken),
            };
            let Some(free) = free else {
                self.full.insert(key);
                self.release(&network.id, &addresses);
                return Err(format!(
                    "no free address on network {} ({}): recreate it with a larger subnet",
                    network.spec.name, subnet.range
                ));
            };
            self.memory.last.insert(key, free);
            self.addresses.insert((network.id.clone(), free));
            // The prefix length comes from the subnet, so it is valid.
            addresses.extend(IpNet::new(free, subnet.net.prefix_len()));
        }
        Ok(Attachment {
            network: network.id.clone(),
            addresses,
        })
    }

    /// Releases the addresses for reuse within this decision.
    fn release(&mut self, network: &NetworkId, addresses: &[IpNet]) {
        for address in addresses {
            self.addresses.remove(&(network.clone(), address.addr()));
        }
    }

    /// Allocates all of a task's addresses, or none.
    pub(crate) fn task(&mut self, task: &Task) -> Result<Vec<Attachment>, Reason> {
        if let Some(why) = task.spec.held_back() {
            return Err(why.to_string());
        }
        if let Some(reason) = self.memory.waiting.get(&task.service) {
            return Err(reason.clone());
        }
        let publishes = task.endpoint.iter().any(EndpointSpec::publishes_everywhere);
        let networks = joined(
            self.view,
            publishes || self.view.is_routed(task),
            &task.spec,
        )?;
        let mut attachments = Vec::new();
        for network in &networks {
            match self.attach(network) {
                Ok(attachment) => attachments.push(attachment),
                Err(reason) => {
                    for Attachment { network, addresses } in &attachments {
                        self.release(network, addresses);
                    }
                    return Err(reason);
                }
            }
        }
        Ok(attachments)
    }

    /// Allocates a service's endpoint. The service keeps the ports and addresses that it already has.
    pub(crate) fn service(&mut self, service: &Service) -> Result<Endpoint, Reason> {
        let serving = service.serving_spec();
        let spec = serving.endpoint.clone().unwrap_or_default();
        let old = &service.endpoint;
        let mut ports: Vec<Port> = Vec::new();
        // Of equal ports, the first one counts.
        let had = old.ports.iter().rev();
        let had = BTreeMap::from_iter(had.map(|port| (identity(port), port.published)));
        for asked in &spec.ports {
            let mut port = asked.clone();
            if port.published == 0 && port.mode == PublishMode::Ingress {
                let kept = had.get(&identity(asked)).copied();
                port.published = match kept.filter(|kept| *kept != 0) {
                    Some(kept) => kept,
                    None => self.free_port(port.protocol)?,
                };
            }
            if port.mode == PublishMode::Ingress {
                if self.is_with_predecessor(service, &port) {
                    self.memory.successors.insert(service.id.clone());
                    continue;
                }
                self.take_port(service, &port)?;
            }
            ports.push(port);
        }
        let former = self.former_ports(service, &ports);
        if !former.is_empty() {
            self.memory.successors.insert(service.id.clone());
        }
        ports.extend(former);
        let mut addresses = Vec::new();
        if spec.mode.unwrap_or_default() == EndpointMode::Vip {
            let had = BTreeMap::from_iter(old.addresses.iter().rev().map(|it| (&it.network, it)));
            for network in joined(self.view, serving.joins_ingress(), &serving.task)? {
                let kept = had.get(&network.id).copied();
                addresses.push(match kept {
                    Some(kept) => kept.clone(),
                    None => self.attach(&network)?,
                });
            }
        }
        Ok(Endpoint { ports, addresses })
    }

    /// The ports that a service keeps beside `new` for its [outdated tasks](model::service::Replaced). It gives way to the
    /// routers, and to any spec that asks for the number.
    fn former_ports(&self, service: &Service, new: &[Port]) -> Vec<Port> {
        let view = self.view;
        let number = |port: &Port| (port.protocol, port.published);
        let taken = BTreeSet::from_iter(new.iter().map(number));
        let old = service.endpoint.ports.iter();
        let old = old.filter(|it| it.mode == PublishMode::Ingress && !taken.contains(&number(it)));
        let mut former = Vec::from_iter(old.cloned());
        if former.is_empty() || !view.has(Feature::FormerPorts) {
            return Vec::new();
        }
        let tasks = view.tasks_of_service(&service.id);
        let tasks = tasks.filter(|it| it.is_wanted() && it.may_run());
        let versions = BTreeMap::from_iter(tasks.map(|it| (it.spec_version, it)));
        let replaced = versions.values().map(|it| service.replaced_for(it));
        let replaced = Vec::from_iter(replaced.flat_map(|it| it.ports));
        former.retain(|port| replaced.iter().any(|it| it.is_published_as(port)));
        if former.is_empty() {
            return former;
        }
        let specs = view.services().flat_map(|it| &it.spec.endpoint);
        let mut asked = BTreeSet::from_iter(specs.flat_map(|it| &it.ports).map(number));
        if view.has_routes() {
            asked.extend([HTTP_PORT, HTTPS_PORT].map(|port| (Protocol::Tcp, port)));
        }
        former.retain(|port| !asked.contains(&number(port)));
        former
    }

    /// The new host endpoint addresses on a network, if they need to change.
    pub(crate) fn hosts(&mut self, network: &Network) -> Option<Vec<HostEndpoint>> {
        let view = self.view;
        let mut hosts: Vec<HostEndpoint> = network.hosts.clone();
        hosts.retain(|host| view.node(&host.node).is_some());
        let known: BTreeSet<NodeId> = hosts.iter().map(|host| host.node.clone()).collect();
        for node in view.nodes().filter(|node| !known.contains(&node.id)) {
            // A host without an address does not forward incoming connections; the other hosts still do.
            if let Ok(attachment) = self.attach(network) {
                hosts.push(HostEndpoint {
                    node: node.id.clone(),
                    addresses: attachment.addresses,
                });
            }
        }
        (hosts != network.hosts).then_some(hosts)
    }

    /// Reserves a port. A rolled-back update may need a port that another service has taken in the meantime.
    /// Whether another service of the stack has the port and keeps it, which the leader allows for one that is pruned.
    fn is_with_predecessor(&self, service: &Service, port: &Port) -> bool {
        let publisher = self.view.publisher(port.protocol, port.published);
        let other = publisher.filter(|it| **it != service.id);
        let other = other.and_then(|id| self.view.service(id));
        let stack = model::stack::of(&service.spec.labels);
        other.is_some_and(|other| {
            let mut asked = other.spec.endpoint.iter().flat_map(|it| &it.ports);
            stack.is_some()
                && stack == model::stack::of(&other.spec.labels)
                && asked.any(|it| (it.protocol, it.published) == (port.protocol, port.published))
        })
    }

    fn take_port(&mut self, service: &Service, port: &Port) -> Result<(), Reason> {
        let publisher = self.view.publisher(port.protocol, port.published);
        let is_ours = publisher.is_none_or(|publisher| *publisher == service.id);
        if is_ours && self.ports.insert((port.protocol, port.published)) {
            return Ok(());
        }
        let protocol = port.protocol.name();
        Err(format!(
            "another service publishes the port {}/{protocol}",
            port.published
        ))
    }

    fn free_port(&mut self, protocol: Protocol) -> Result<u16, Reason> {
        let untried = self.untried.entry(protocol).or_insert(FREE_PORTS);
        let free = untried.find(|port| {
            self.view.publisher(protocol, *port).is_none()
                && !self.ports.contains(&(protocol, *port))
        });
        free.ok_or_else(|| {
            format!(
                "no free port between {} and {} is left: publish a port of your choice",
                FREE_PORTS.start(),
                FREE_PORTS.end()
            )
        })
    }
}

/// What makes a port the same one in the next spec.
fn identity(port: &Port) -> (&str, Protocol, u16, PublishMode) {
    (&port.name, port.protocol, port.target, port.mode)
}

/// The networks that tasks join, in order, starting with the ingress network.
fn joined(view: &Store, with_ingress: bool, task: &TaskSpec) -> Result<Vec<Arc<Network>>, Reason> {
    let mut networks = Vec::new();
    if with_ingress {
        let ingress = view.networks().find(|network| network.spec.ingress);
        let ingress =
            ingress.ok_or("service needs ingress network, but no ingress network is present")?;
        networks.push(Arc::clone(ingress));
    }
    for id in task.joined_networks() {
        let network = view.network(&NetworkId::from(id));
        let network = network.ok_or_else(|| format!("network {id} not found"))?;
        networks.push(Arc::clone(network));
    }
    Ok(networks)
}
