//! Combines the leader's routing items with the facts of the ingress network into updates for routers. It does no I/O.
//!
//! The cost of a message depends on the number of services that it changes, not on the size of the table.

use model::address::{HeldAddress, MAX_CHECKED_SERVICES};
use model::network::{Fact, FactKey, Facts, MemberFact};
use model::routing::{Backends, Egress, RouterUpdate, RoutingItem, RoutingKey, RoutingUpdate};
use model::{NetworkId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// A routed service, with some of its ready tasks.
pub(super) struct Sample {
    pub(super) service: ServiceId,
    pub(super) tasks: Vec<SocketAddr>,
}

/// What this node's routers are to know, and what of it they have not been told.
#[derive(Default)]
pub(super) struct RouterTable {
    /// The routing items; `None` until the leader has sent them. A router of an earlier daemon keeps its own items until then.
    items: Option<BTreeMap<RoutingKey, RoutingItem>>,
    index: u64,
    has_facts: bool,
    /// The facts of the ingress network.
    facts: BTreeMap<FactKey, Fact>,
    /// For each service, the addresses of the tasks that take requests.
    ready: BTreeMap<ServiceId, BTreeMap<TaskId, IpAddr>>,
    /// The services whose requests wait while they reach no task.
    expecting: BTreeSet<ServiceId>,
    egress: Egress,
    /// Whether routers have had a complete update, and every change of items since.
    has_sent_all: bool,
    changed_items: BTreeSet<RoutingKey>,
    changed_services: BTreeSet<ServiceId>,
    /// Whether this host has a reason of its own to get no clients.
    is_unfit: bool,
    /// Whether `is_unfit` or `egress` has changed since the routers' last update.
    has_host_changed: bool,
}

impl RouterTable {
    /// Applies an update from the leader. Only items that differ count as changed, so the complete update of a new session
    /// costs the routers nothing.
    pub(super) fn take_items(&mut self, update: RoutingUpdate) {
        let items = match update.complete {
            true => self.items.get_or_insert_default(),
            false => match &mut self.items {
                Some(items) => items,
                None => return,
            },
        };
        self.index = update.index;
        let mut removed = update.removed;
        if update.complete {
            let kept = BTreeSet::from_iter(update.put.iter().map(RoutingItem::key));
            removed = Vec::from_iter(items.keys().filter(|key| !kept.contains(key)).cloned());
        }
        removed.retain(|key| items.remove(key).is_some());
        let mut changed = removed;
        for item in update.put {
            let key = item.key();
            if items.get(&key) != Some(&item) {
                items.insert(key.clone(), item);
                changed.push(key);
            }
        }
        for key in changed {
            match &key {
                RoutingKey::Address(_) => continue,
                RoutingKey::Service(id) => drop(self.changed_services.insert(id.clone())),
                _ => {}
            }
            self.changed_items.insert(key);
        }
    }

    /// Applies the facts that the data plane was given, even if the data plane has failed to apply them. Most of its
    /// failures do not concern routers, and a router that cannot connect to a task tries another.
    pub(super) fn take_facts(&mut self, news: Vec<Facts>, egress: Option<Egress>) {
        for facts in news {
            self.has_facts |= facts.complete;
            for (key, old) in self.of_ingress(facts).update(&mut self.facts) {
                self.note_change(&key, old);
            }
        }
        if let Some(egress) = egress.filter(|egress| *egress != self.egress) {
            (self.egress, self.has_host_changed) = (egress, true);
        }
    }

    /// Sets whether this host has a reason of its own to get no clients, and returns whether that has changed.
    pub(super) fn set_unfit(&mut self, is_unfit: bool) -> bool {
        let is_new = std::mem::replace(&mut self.is_unfit, is_unfit) != is_unfit;
        self.has_host_changed |= is_new;
        is_new
    }

    fn of_ingress(&self, mut facts: Facts) -> Facts {
        // The keys of networks sort first, so the search can stop at the first other fact.
        let known = self.facts.values();
        let known = known.take_while(|fact| matches!(fact, Fact::Network(_)));
        let ingress = known.chain(&facts.put).filter_map(|fact| match fact {
            Fact::Network(network) if network.spec.ingress => Some(network.id.clone()),
            _ => None,
        });
        let ingress: BTreeSet<NetworkId> = ingress.collect();
        facts.put.retain(|it| ingress.contains(it.key().network()));
        facts.removed.retain(|key| ingress.contains(key.network()));
        facts
    }

    fn note_change(&mut self, key: &FactKey, old: Option<Fact>) {
        let (old, new) = (backend(old.as_ref()), backend(self.facts.get(key)));
        match key {
            FactKey::Service(_, service) => {
                let has_changed = match self.facts.get(key) {
                    Some(Fact::Service(it)) if it.expects_task => {
                        self.expecting.insert(service.clone())
                    }
                    _ => self.expecting.remove(service),
                };
                // The router of an earlier daemon may still have tasks of a service that has none now.
                if has_changed || self.items.is_none() {
                    self.note_tasks_of(service.clone());
                }
            }
            FactKey::Member(_, task) if old != new => {
                if let Some((service, _)) = old
                    && let Some(tasks) = self.ready.get_mut(&service)
                    && tasks.remove(task).is_some()
                {
                    if tasks.is_empty() {
                        self.ready.remove(&service);
                    }
                    self.note_tasks_of(service);
                }
                if let Some((service, address)) = new {
                    let tasks = self.ready.entry(service.clone()).or_default();
                    tasks.insert(task.clone(), address);
                    self.note_tasks_of(service);
                }
            }
            _ => {}
        }
    }

    fn note_tasks_of(&mut self, service: ServiceId) {
        // Without its own items, this daemon does not know which services a router has.
        let key = RoutingKey::Service(service.clone());
        if self.routed().is_none_or(|items| items.contains_key(&key)) {
            self.changed_services.insert(service);
        }
    }

    /// Returns the items, if this node is to run a router and the network facts have arrived.
    fn routed(&self) -> Option<&BTreeMap<RoutingKey, RoutingItem>> {
        let items = self.items.as_ref().filter(|_| self.has_facts);
        items.filter(|items| items.contains_key(&RoutingKey::Router))
    }

    /// Whether this node is to run a router; `None` while that, or what it needs, is unknown.
    pub(super) fn is_wanted(&self) -> Option<bool> {
        let is_wanted = self.items.as_ref()?.contains_key(&RoutingKey::Router);
        (!is_wanted || self.has_facts).then_some(is_wanted)
    }

    /// The floating addresses that this node is to hold; `None` until the leader has said so.
    pub(super) fn addresses(&self) -> Option<Vec<HeldAddress>> {
        let first = RoutingKey::Address(Ipv4Addr::UNSPECIFIED.into());
        let held = self.items.as_ref()?.range(first..);
        let held = held.filter_map(|(_, item)| match item {
            RoutingItem::Address(held) => Some(held.clone()),
            _ => None,
        });
        Some(held.collect())
    }

    /// Returns up to `count` ready tasks of each service that is checked, and the egress through which they are reached.
    /// Every node chooses the same tasks.
    pub(super) fn samples(&self, count: usize) -> Option<(Egress, Vec<Sample>)> {
        let items = self.routed()?;
        let samples = self.ready.iter().filter_map(|(id, tasks)| {
            let RoutingItem::Service(service) = items.get(&RoutingKey::Service(id.clone()))? else {
                return None;
            };
            let port = service
                .routes
                .iter()
                .find(|it| it.forwards() && it.port != 0)?
                .port;
            let tasks = tasks
                .values()
                .take(count)
                .map(|it| SocketAddr::new(*it, port));
            Some(Sample {
                service: id.clone(),
                tasks: tasks.collect(),
            })
        });
        Some((
            self.egress.clone(),
            samples.take(MAX_CHECKED_SERVICES).collect(),
        ))
    }

    /// Whether [`RouterTable::changes`] may have something.
    pub(super) fn has_changes(&self) -> bool {
        let has_items = !self.changed_items.is_empty();
        has_items || !self.changed_services.is_empty() || self.has_host_changed
    }

    /// Returns the changes since the last call. A router that is to stop keeps its routes, and learns only of changed tasks.
    pub(super) fn changes(&mut self) -> Option<RouterUpdate> {
        if !self.has_facts || !self.has_changes() {
            return None;
        }
        self.has_host_changed = false;
        let (keys, services) = (
            take(&mut self.changed_items),
            take(&mut self.changed_services),
        );
        let had_all = self.has_sent_all;
        self.has_sent_all = self.routed().is_some();
        let Some(items) = self.routed() else {
            return Some(self.update(services.iter()));
        };
        if !had_all {
            return self.all();
        }
        let is_routed = |id: &&ServiceId| items.contains_key(&RoutingKey::Service((*id).clone()));
        let mut update = self.update(services.iter().filter(is_routed));
        for key in keys {
            match items.get(&key) {
                Some(item) => update.routing.put.push(item.clone()),
                None => update.routing.removed.push(key),
            }
        }
        Some(update)
    }

    /// A complete update, if a router is wanted and everything is known.
    pub(super) fn all(&self) -> Option<RouterUpdate> {
        let items = self.routed()?;
        let mut update = self.update(items.keys().filter_map(|key| match key {
            RoutingKey::Service(id) => Some(id),
            _ => None,
        }));
        let items = items.values();
        let put = items.filter(|item| !matches!(item, RoutingItem::Address(_)));
        (update.routing.put, update.routing.complete) = (put.cloned().collect(), true);
        Some(update)
    }

    /// An update with only the tasks of `services`.
    fn update<'a>(&self, services: impl Iterator<Item = &'a ServiceId>) -> RouterUpdate {
        let backends = services.map(|service| {
            let tasks = self.ready.get(service).into_iter().flatten();
            Backends {
                service: service.clone(),
                tasks: tasks.map(|(task, at)| (task.clone(), *at)).collect(),
                expects_task: self.expecting.contains(service),
            }
        });
        RouterUpdate {
            routing: RoutingUpdate {
                index: self.index,
                ..RoutingUpdate::default()
            },
            backends: backends.collect(),
            egress: self.egress.clone(),
            is_out_of_service: self.is_unfit
                || self
                    .items
                    .iter()
                    .any(|it| it.contains_key(&RoutingKey::Drained)),
        }
    }
}

/// The service and the address of a task that serves.
fn backend(fact: Option<&Fact>) -> Option<(ServiceId, IpAddr)> {
    let member: &MemberFact = match fact? {
        Fact::Member(member) if member.serves && !member.is_standalone_container() => member,
        _ => return None,
    };
    let address = member.addresses.iter().min_by_key(|it| it.is_ipv6())?;
    Some((member.service.clone(), *address))
}
