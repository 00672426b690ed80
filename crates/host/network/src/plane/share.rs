//! The share that one task or service contributes to a network. The same code adds and removes it, so the cost of a
//! change depends only on that fact, however many tasks a service has.

use super::plan::{Remote, Segment};
use super::ports::openings;
use crate::dns::Listener;
use crate::kernel::Mac;
use crate::secure::address_of;
use crate::{Bag, Shards};
use model::network::{MemberFact, Network, ServiceFact, TunnelKey};
use model::service::EndpointMode;
use model::{NodeId, ServiceId, TaskId};
use std::collections::BTreeMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

/// The prefix of the name that resolves to a service's tasks, whatever its endpoint mode.
const TASKS: &str = "tasks.";

/// Whether a share is added or removed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Add,
    Remove,
}

/// Reference counts for the entries that several shares can have in common.
#[derive(Default)]
pub(super) struct RefCounts {
    /// A name exists as long as it has a user, with or without addresses.
    names: BTreeMap<String, u32>,
    listeners: BTreeMap<String, u32>,
    /// The tasks of each service that serve.
    serving: BTreeMap<ServiceId, u32>,
    /// The addresses of those that are starting. They count only while none serves.
    starting: BTreeMap<ServiceId, BTreeMap<TaskId, Vec<IpAddr>>>,
    /// Other hosts on an encrypted network.
    pub(super) peers: BTreeMap<(TunnelKey, IpAddr), u32>,
    /// Whether two shares have the same address, because the new owner was reported first. Shares cannot be removed
    /// then, because removing the old owner would remove the address.
    pub(super) is_disputed: bool,
}

/// The shares on one network, as the host `here` sees them.
pub(super) struct Shares<'a> {
    pub(super) network: &'a Network,
    pub(super) here: &'a NodeId,
    pub(super) segment: &'a mut Segment,
    pub(super) users: &'a mut RefCounts,
}

impl Shares<'_> {
    /// Applies a member's own share. A task may be known before its service is.
    pub(super) fn member(&mut self, change: Change, member: &MemberFact) {
        let addresses = || member.addresses.iter().copied();
        change.all(&mut self.segment.members, addresses());
        if let Some((mac, remote)) = remote(self.network, member, self.here) {
            self.users.is_disputed |= change.only(&mut self.segment.remote, mac, remote);
        }
        if let Some(key) = member.tunnel_key.filter(|_| member.node != *self.here) {
            change.count(&mut self.users.peers, &(key, member.host));
        }
        // Containers do not open connections over the ingress network.
        if self.network.spec.ingress {
            if !member.service.as_str().is_empty() {
                change.all(&mut self.segment.targets, addresses());
            }
            return;
        }
        for name in &member.names {
            self.name(change, name, &member.addresses);
        }
        self.reverse(change, &member.names, &member.addresses);
    }

    /// Applies a service's own share. It is added before its tasks' [`Shares::backend`], and removed after.
    pub(super) fn service(&mut self, change: Change, service: &ServiceFact) {
        if self.network.spec.ingress {
            let (all, id) = (&mut self.segment.openings, &service.service);
            match change {
                Change::Add => all.insert(id.clone(), openings(service)),
                Change::Remove => all.remove(id),
            };
            return;
        }
        for address in &service.addresses {
            let services = &mut self.segment.services;
            self.users.is_disputed |= change.only(services, *address, Bag::default());
        }
        self.awaited(change, service);
        for name in &service.names {
            match service.mode {
                EndpointMode::Vip => self.name(change, name, &service.addresses),
                EndpointMode::DnsRr => self.name(change, name, &[]),
            }
            self.name(change, &format!("{TASKS}{name}"), &[]);
        }
        for (name, _) in names_of_ports(service) {
            self.listener(change, name, None);
        }
        self.reverse(change, &service.names, &service.addresses);
    }

    /// Applies the share that a serving or a starting task contributes to its service.
    pub(super) fn backend(&mut self, change: Change, service: &ServiceFact, task: &MemberFact) {
        if !task.serves {
            if task.starts && !self.network.spec.ingress {
                self.starting(change, service, task);
            }
            return;
        }
        if self.network.spec.ingress {
            let Segment {
                openings,
                host_endpoint,
                ..
            } = &mut *self.segment;
            for opening in openings.get_mut(&service.service).into_iter().flatten() {
                match change {
                    Change::Add => opening.add(task, host_endpoint),
                    Change::Remove => opening.remove(&task.task),
                }
            }
            return;
        }
        let was_served = self.users.serving.contains_key(&service.service);
        let is_served = change.count(&mut self.users.serving, &service.service);
        if was_served != is_served {
            let starting = self.users.starting.get(&service.service).into_iter();
            let addresses = Vec::from_iter(starting.flat_map(BTreeMap::values).flatten().copied());
            let change = if is_served {
                Change::Remove
            } else {
                Change::Add
            };
            self.destinations(change, service, &addresses);
            self.awaited(change, service);
        }
        self.destinations(change, service, &task.addresses);
        for name in &service.names {
            self.name(change, &format!("{TASKS}{name}"), &task.addresses);
        }
        for (name, port) in names_of_ports(service) {
            let host = task.names.last().map(|name| self.qualified(name));
            self.listener(change, name, host.map(|host| Listener { host, port }));
        }
    }

    /// Applies the share of a service while none of its tasks serves.
    fn awaited(&mut self, change: Change, service: &ServiceFact) {
        for address in service.addresses.iter().filter(|_| service.expects_task) {
            match change {
                Change::Add => self.segment.awaited.insert(*address),
                Change::Remove => self.segment.awaited.remove(address),
            };
        }
    }

    fn starting(&mut self, change: Change, service: &ServiceFact, task: &MemberFact) {
        let id = &service.service;
        let tasks = self.users.starting.entry(id.clone()).or_default();
        match change {
            Change::Add => tasks.insert(task.task.clone(), task.addresses.clone()),
            Change::Remove => tasks.remove(&task.task),
        };
        if tasks.is_empty() {
            self.users.starting.remove(id);
        }
        if !self.users.serving.contains_key(id) {
            self.destinations(change, service, &task.addresses);
        }
    }

    /// Changes where the service's names lead. Each address is a user of a name, so they may come and go in any groups.
    fn destinations(&mut self, change: Change, service: &ServiceFact, addresses: &[IpAddr]) {
        for address in &service.addresses {
            let mut members = self.segment.services.take(address).unwrap_or_default();
            let own = addresses.iter().copied();
            change.all(
                &mut members,
                own.filter(|own| own.is_ipv4() == address.is_ipv4()),
            );
            self.segment.services.insert(*address, members);
        }
        if service.mode == EndpointMode::DnsRr {
            for name in &service.names {
                for address in addresses {
                    self.name(change, name, &[*address]);
                }
            }
        }
    }

    fn name(&mut self, change: Change, name: &str, addresses: &[IpAddr]) {
        let all = &mut Arc::make_mut(&mut self.segment.names).addresses;
        let addresses = addresses.iter().copied();
        change.named(all, &mut self.users.names, name.to_lowercase(), addresses);
    }

    fn listener(&mut self, change: Change, name: String, listener: Option<Listener>) {
        let all = &mut Arc::make_mut(&mut self.segment.names).listeners;
        change.named(all, &mut self.users.listeners, name, listener);
    }

    fn reverse(&mut self, change: Change, names: &[String], addresses: &[IpAddr]) {
        let Some(name) = names.first() else {
            return;
        };
        for address in addresses {
            let name = self.qualified(name);
            let all = &mut Arc::make_mut(&mut self.segment.names).reverse;
            self.users.is_disputed |= change.only(all, *address, name);
        }
    }

    fn qualified(&self, name: &str) -> String {
        format!("{name}.{}", self.network.spec.name)
    }
}

impl Change {
    fn all<T: Ord + Hash + Clone>(self, bag: &mut Bag<T>, items: impl IntoIterator<Item = T>) {
        for item in items {
            match self {
                Change::Add => bag.add(item),
                Change::Remove => bag.remove(&item),
            }
        }
    }

    /// Applies the change to a key with a single owner. Returns true if it already had another owner.
    fn only<K: Ord + Hash + Clone, V: Clone>(
        self,
        map: &mut Shards<K, V>,
        key: K,
        value: V,
    ) -> bool {
        if self == Change::Remove {
            map.remove(&key);
            return false;
        }
        let is_taken = map.get(&key).is_some();
        map.insert(key, value);
        is_taken
    }

    /// Updates the reference count of a key. Returns true if it still has users.
    fn count<K: Ord + Clone>(self, users: &mut BTreeMap<K, u32>, key: &K) -> bool {
        match (self, users.get_mut(key)) {
            (Change::Add, Some(count)) => *count += 1,
            (Change::Add, None) => _ = users.insert(key.clone(), 1),
            (Change::Remove, Some(count)) if *count > 1 => *count -= 1,
            (Change::Remove, _) => {
                users.remove(key);
                return false;
            }
        }
        true
    }

    fn named<T: Ord + Hash + Clone>(
        self,
        all: &mut Shards<String, Bag<T>>,
        users: &mut BTreeMap<String, u32>,
        name: String,
        items: impl IntoIterator<Item = T>,
    ) {
        let mut bag = all.take(&name).unwrap_or_default();
        if self.count(users, &name) {
            self.all(&mut bag, items);
            all.insert(name, bag);
        }
    }
}

fn remote(network: &Network, task: &MemberFact, here: &NodeId) -> Option<(Mac, Remote)> {
    // A host without a key is unreachable: never fall back to plain text.
    let host = |encrypted| match encrypted {
        true => task.tunnel_key.as_ref().map(address_of),
        false => Some(task.host),
    };
    let encrypted = network.spec.is_encrypted();
    let remote = Remote {
        addresses: task.addresses.clone(),
        host: host(encrypted)?,
        spare_host: network
            .spec
            .stage()
            .is_switching()
            .then(|| host(!encrypted))
            .flatten(),
    };
    let mac = Mac::of_endpoint(&task.addresses)?;
    (task.node != *here).then_some((mac, remote))
}

/// `_http._tcp.web` for a port with the name `http`, under each name of its service.
fn names_of_ports(service: &ServiceFact) -> impl Iterator<Item = (String, u16)> {
    let ports = service.ports.iter().filter(|port| !port.name.is_empty());
    ports.flat_map(|port| {
        let names = service.names.iter();
        names.map(|name| {
            let name = format!("_{}._{}.{name}", port.name, port.protocol.name());
            (name.to_lowercase(), port.target)
        })
    })
}
