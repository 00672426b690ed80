//! Derives from the facts which traffic this host and its containers accept. Each fact costs the same at any scale.

use crate::nft::Senders;
use model::network::{Fact, FactKey, Facts, Network, Protocol};
use model::{NetworkId, NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

type Targets = BTreeSet<(Protocol, u16)>;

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
    targets: BTreeMap<ServiceId, Targets>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Host {
    is_here: bool,
    address: IpAddr,
    sends_from_it: bool,
}

/// The ports on which a task accepts traffic from the ingress network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Exposure {
    pub(super) network: NetworkId,
    pub(super) targets: Targets,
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
                    let targets = service
                        .ports
                        .iter()
                        .map(|port| (port.protocol, port.target));
                    let known = self.on(&service.network);
                    known
                        .targets
                        .insert(service.service.clone(), targets.collect());
                }
                Fact::Member(member) => {
                    let host = Host {
                        is_here: member.node == *here,
                        address: member.host,
                        sends_from_it: member.sends_from_host,
                    };
                    *self.hosts.entry(host).or_default() += 1;
                    let new = (host, host.is_here.then(|| member.service.clone()));
                    let old = self
                        .on(&member.network)
                        .members
                        .insert(member.task.clone(), new);
                    self.release(old);
                }
            }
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
            FactKey::Service(_, service) => _ = known.targets.remove(service),
            FactKey::Member(_, task) => {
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

    /// The allowed senders for the networks that `is_ours` selects. `None` if a node may send from an unknown address.
    pub(super) fn senders(&self, is_ours: impl Fn(&NetworkId) -> bool) -> Option<Senders> {
        if !self.hosts.keys().all(|host| host.sends_from_it) {
            return None;
        }
        // Encrypted networks have a port of their own, which only their tunnels reach.
        let plain = || self.all().filter(|network| !network.spec.is_encrypted());
        let ours = plain().filter(|network| is_ours(&network.id));
        Some(Senders {
            port: plain().next()?.data_port,
            vnis: ours.map(|network| network.vni).collect(),
            nodes: self.hosts.keys().map(|host| host.address).collect(),
        })
    }

    /// The exposure of a local task on the ingress network `network`. An unknown task has no open ports.
    pub(super) fn exposure(&self, network: &NetworkId, task: &TaskId) -> Exposure {
        let targets = self.networks.get(network).and_then(|known| {
            let (_, service) = known.members.get(task)?;
            known.targets.get(service.as_ref()?)
        });
        Exposure {
            network: network.clone(),
            targets: targets.cloned().unwrap_or_default(),
        }
    }
}
