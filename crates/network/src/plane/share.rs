//! What one task or one service adds to a network. The same code takes it away again, so that a change costs as much as the fact
//! that it is about, however many tasks a service has.

use super::plan::{Remote, Segment};
use super::ports::openings;
use crate::dns::Listener;
use crate::kernel::Mac;
use crate::secure::address_of;
use crate::{Bag, Shards};
use model::NodeId;
use model::network::{MemberFact, Network, ServiceFact, TunnelKey};
use model::service::EndpointMode;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

/// Before the name of a service: the addresses of its tasks, whatever it is balanced by.
const TASKS: &str = "tasks.";

/// Whether a share comes or goes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Add,
    Remove,
}

/// How many shares need what several of them may have together.
#[derive(Default)]
pub(super) struct Users {
    /// A name is known as long as it has a user, with or without addresses.
    names: BTreeMap<String, u32>,
    listeners: BTreeMap<String, u32>,
    /// Other hosts on an encrypted network.
    pub(super) peers: BTreeMap<(TunnelKey, IpAddr), u32>,
    /// Two shares have the same address: a manager has told of the new owner first. No share can be removed then, for the old
    /// owner would take the address with it.
    pub(super) is_disputed: bool,
}

/// The shares on one network, as the host `here` sees them.
pub(super) struct Shares<'a> {
    pub(super) network: &'a Network,
    pub(super) here: &'a NodeId,
    pub(super) segment: &'a mut Segment,
    pub(super) users: &'a mut Users,
}

impl Shares<'_> {
    /// What a member is by itself. Tasks may be known before their service is.
    pub(super) fn member(&mut self, change: Change, member: &MemberFact) {
        let addresses = || member.addresses.iter().copied();
        change.all(&mut self.segment.members, addresses());
        if let Some((mac, remote)) = remote(self.network, member, self.here) {
            self.users.is_disputed |= change.only(&mut self.segment.remote, mac, remote);
        }
        if let Some(key) = member.tunnel_key.filter(|_| member.node != *self.here) {
            change.count(&mut self.users.peers, &(key, member.host));
        }
        // Containers speak to nobody by way of the network of published ports.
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

    /// What a service is without its tasks. It comes before their [`Shares::backend`], and goes after.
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

    /// What a task adds to its service while it serves.
    pub(super) fn backend(&mut self, change: Change, service: &ServiceFact, task: &MemberFact) {
        if !task.serves {
            return;
        }
        if self.network.spec.ingress {
            let Segment { openings, leg, .. } = &mut *self.segment;
            for opening in openings.get_mut(&service.service).into_iter().flatten() {
                match change {
                    Change::Add => opening.add(task, leg),
                    Change::Remove => opening.remove(&task.task),
                }
            }
            return;
        }
        for address in &service.addresses {
            let mut members = self.segment.services.take(address).unwrap_or_default();
            let own = task.addresses.iter().copied();
            change.all(
                &mut members,
                own.filter(|own| own.is_ipv4() == address.is_ipv4()),
            );
            self.segment.services.insert(*address, members);
        }
        for name in &service.names {
            if service.mode == EndpointMode::DnsRr {
                self.name(change, name, &task.addresses);
            }
            self.name(change, &format!("{TASKS}{name}"), &task.addresses);
        }
        for (name, port) in names_of_ports(service) {
            let host = task.names.last().map(|name| self.qualified(name));
            self.listener(change, name, host.map(|host| Listener { host, port }));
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

    /// For a key that has one owner. True when it had another one.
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

    /// Counts the users of a key. True as long as it has any.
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
    // Without a key there is no way: never plain text.
    let host = match network.spec.is_encrypted() {
        true => task.tunnel_key.as_ref().map(address_of)?,
        false => task.host,
    };
    let remote = Remote {
        addresses: task.addresses.clone(),
        host,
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
