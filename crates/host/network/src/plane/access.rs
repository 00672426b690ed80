//! Derives from the facts which traffic this host and its containers accept. Each fact costs the same at any scale.

use super::planner::HOSTS;
use crate::nft::Senders;
use model::network::{Fact, FactKey, Facts, Network, Protocol};
use model::{NetworkId, NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The ports of a service's tasks that the ingress network reaches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct OpenPorts {
    /// The targets of published ports.
    pub(super) targets: BTreeSet<(Protocol, u16)>,
    /// The TCP ports of routes.
    pub(super) routed: BTreeSet<u16>,
}

#[derive(Default)]
pub(super) struct Access {
    networks: BTreeMap<NetworkId, NetworkAccess>,
    /// How many members each host has.
    hosts: BTreeMap<Host, usize>,
}

#[derive(Default)]
struct NetworkAccess {
    network: Option<Arc<Network>>,
    /// Each member's host, and its service if the member is on this host.
    members: BTreeMap<TaskId, (Host, Option<ServiceId>)>,
    ports: BTreeMap<ServiceId, OpenPorts>,
    /// The addresses of each host endpoint.
    endpoints: BTreeMap<TaskId, Vec<IpAddr>>,
    /// All of those addresses, shared with the containers. `None` from a change until the end of its message.
    endpoint_addresses: Option<Arc<BTreeSet<IpAddr>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Host {
    is_here: bool,
    address: IpAddr,
}

/// The ports on which a task accepts traffic from the ingress network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exposure {
    pub(super) network: NetworkId,
    pub(super) ports: OpenPorts,
    /// The addresses of all host endpoints. Empty without routed ports, so that a new host changes nothing then.
    pub(super) hosts: Arc<BTreeSet<IpAddr>>,
}

impl Access {
    pub(super) fn learn(&mut self, facts: &Facts, here: &NodeId) {
        if facts.complete {
            *self = Access::default();
        }
        facts.removed.iter().for_each(|key| self.remove(key));
        for fact in &facts.put {
            match fact {
                Fact::Network(network) => self.on(&network.id).network = Some(Arc::clone(network)),
                Fact::Service(service) => {
                    let of_tasks = service.task_ports.iter().flat_map(|it| &it.ports);
                    let ports = service.ports.iter().chain(of_tasks);
                    let targets = ports.map(|port| (port.protocol, port.target));
                    let ports = OpenPorts {
                        targets: targets.collect(),
                        routed: service.routed_ports.iter().copied().collect(),
                    };
                    let known = self.on(&service.network);
                    known.ports.insert(service.service.clone(), ports);
                }
                Fact::Member(member) => {
                    let host = Host {
                        is_here: member.node == *here,
                        address: member.host,
                    };
                    *self.hosts.entry(host).or_default() += 1;
                    let new = (host, host.is_here.then(|| member.service.clone()));
                    let known = self.on(&member.network);
                    if member.service.as_str() == HOSTS {
                        let addresses = member.addresses.clone();
                        known.endpoints.insert(member.task.clone(), addresses);
                        known.endpoint_addresses = None;
                    }
                    let old = known.members.insert(member.task.clone(), new);
                    self.release(old);
                }
            }
        }
        for known in self.networks.values_mut() {
            let all = || Arc::new(known.endpoints.values().flatten().copied().collect());
            known.endpoint_addresses.get_or_insert_with(all);
        }
    }

    fn on(&mut self, network: &NetworkId) -> &mut NetworkAccess {
        self.networks.entry(network.clone()).or_default()
    }

    fn remove(&mut self, key: &FactKey) {
        let Some(known) = self.networks.get_mut(key.network()) else {
            return;
        };
        match key {
            FactKey::Network(id) => {
                let members = std::mem::take(&mut known.members);
                self.networks.remove(id);
                self.release(members.into_values());
            }
            FactKey::Service(_, service) => _ = known.ports.remove(service),
            FactKey::Member(_, task) => {
                if known.endpoints.remove(task).is_some() {
                    known.endpoint_addresses = None;
                }
                let member = known.members.remove(task);
                self.release(member);
            }
        }
    }

    fn release(&mut self, members: impl IntoIterator<Item = (Host, Option<ServiceId>)>) {
        for (host, _) in members {
            match self.hosts.get_mut(&host) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.hosts.remove(&host),
            }
        }
    }

    fn all(&self) -> impl Iterator<Item = &Network> {
        self.networks
            .values()
            .filter_map(|known| known.network.as_deref())
    }

    pub(super) fn network(&self, id: &NetworkId) -> Option<&Network> {
        self.networks.get(id)?.network.as_deref()
    }

    pub(super) fn ingress(&self) -> Option<&Network> {
        self.all().find(|network| network.spec.ingress)
    }

    /// The address by which other nodes know this one.
    pub(super) fn own_address(&self) -> Option<IpAddr> {
        let (last, _) = self.hosts.last_key_value()?;
        last.is_here.then_some(last.address)
    }

    /// The allowed senders for the networks that `is_ours` selects. `None` if all networks are encrypted.
    pub(super) fn senders(&self, is_ours: impl Fn(&NetworkId) -> bool) -> Option<Senders> {
        // Encrypted networks have a port of their own, which only their tunnels reach.
        let plain = || {
            self.all().filter(|network| {
                !network.spec.is_encrypted() || network.spec.stage().is_switching()
            })
        };
        let ours = plain().filter(|network| is_ours(&network.id));
        Some(Senders {
            port: plain().next()?.data_port,
            vnis: ours.map(|network| network.vni).collect(),
            nodes: self.hosts.keys().map(|host| host.address).collect(),
        })
    }

    /// The exposure of a local task on the ingress network `network`. An unknown task has no open ports.
    pub(super) fn exposure(&self, network: &NetworkId, task: &TaskId) -> Exposure {
        let known = self.networks.get(network);
        let ports = known.and_then(|known| {
            let (_, service) = known.members.get(task)?;
            known.ports.get(service.as_ref()?)
        });
        let ports = ports.cloned().unwrap_or_default();
        let hosts = known.filter(|_| !ports.routed.is_empty());
        let hosts = hosts.and_then(|known| known.endpoint_addresses.clone());
        Exposure {
            network: network.clone(),
            ports,
            hosts: hosts.unwrap_or_default(),
        }
    }
}
