//! What routers and the holders of floating addresses are told, and when an address may move.

use super::super::events::Id;
use super::super::world::World;
use super::CheckResult;
use model::address::FloatingAddress;
use model::assignment::{AssignmentChange, Assignments};
use model::network::Fact;
use model::routing::{RoutingChange, RoutingItem, RoutingKey, RoutingUpdate};
use model::{
    Availability, Change, DesiredState, Node, NodeId, NodeState, Proposal, TaskId, TaskState,
};
use std::collections::BTreeSet;
use std::time::Duration;
use store::{Changed, Event, Store};

/// How long a stop waits for a router that does not confirm.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// A host counts as lost only while its probes fail. This covers a probe's timeout and a slow answer to the next.
const RECENTLY: Duration = Duration::from_secs(2);
/// A holder whose daemon hangs for this long keeps its address only while it misses no change.
const SILENCE: Duration = Duration::from_secs(3);

fn has_routes(view: &Store) -> bool {
    view.services().any(|it| !it.routes_in_force().is_empty())
}

fn is_router(view: &Store, node: &Node) -> bool {
    let is_admitted = view
        .cluster()
        .is_some_and(|it| it.spec.routing.admits(node));
    has_routes(view) && is_admitted
}

fn addresses(view: &Store) -> &[FloatingAddress] {
    view.cluster().map_or(&[], |it| &it.routing.addresses)
}

/// The keys of the items that a node should have.
fn keys_for(view: &Store, node: &NodeId) -> BTreeSet<RoutingKey> {
    let held = addresses(view).iter();
    let held = held.filter(|it| it.holder.as_ref() == Some(node));
    let mut keys = BTreeSet::from_iter(held.map(|it| RoutingKey::Address(it.spec.address.addr())));
    if !view.node(node).is_some_and(|node| is_router(view, node)) {
        return keys;
    }
    keys.insert(RoutingKey::Router);
    let drained = view
        .node(node)
        .filter(|it| it.spec.availability == Availability::Drain);
    keys.extend(drained.map(|_| RoutingKey::Drained));
    for service in view.services() {
        for route in service.routes_in_force().iter() {
            keys.insert(RoutingKey::Service(service.id.clone()));
            let secret = route.auth.as_ref().and_then(|it| it.id.clone());
            let secret = secret.filter(|id| view.secret_or_config(id).is_some());
            keys.extend(secret.map(RoutingKey::Secret));
            let certificate = view.site_certificate(&route.host);
            keys.extend(certificate.map(|it| RoutingKey::Certificate(it.host.clone())));
        }
    }
    keys
}

/// Whether the item is an address that its node only probes or checks.
fn is_not_to_hold(item: &RoutingItem) -> bool {
    matches!(item, RoutingItem::Address(it) if !it.is_held())
}

/// Whether the item is an address that its former holder keeps until its requests have finished.
fn is_handed_over(view: &Store, item: &RoutingItem) -> bool {
    let RoutingItem::Address(held) = item else {
        return false;
    };
    let mut all = addresses(view).iter();
    held.finishes
        && all.any(|it| it.spec.address == held.address && it.generation > held.generation)
}

/// Whether an item has the content of the store.
fn is_current(view: &Store, item: &RoutingItem) -> bool {
    match item {
        RoutingItem::Router(_) | RoutingItem::Drained => true,
        RoutingItem::Service(routed) => view.service(&routed.id).is_some_and(|service| {
            let since = service.canary.as_ref().map_or(u64::MAX, |it| it.since);
            let tasks = view.tasks_of_service(&service.id);
            let canaries = tasks.filter(|it| it.spec_version >= since && it.may_run());
            BTreeSet::from_iter(canaries.map(|it| &it.id)) == BTreeSet::from_iter(&routed.canaries)
                && routed.routes == *service.routes_in_force()
        }),
        RoutingItem::Certificate(served) => {
            let issued = view.site_certificate(&served.host);
            let issued = issued.and_then(|it| it.issued.as_ref());
            issued.is_some_and(|it| it.key == served.key)
        }
        RoutingItem::Secret(secret) => view.secret_or_config(&secret.id) == Some(secret),
        RoutingItem::Address(held) => addresses(view)
            .iter()
            .any(|it| (it.spec.address, it.generation) == (held.address, held.generation)),
    }
}

/// Whether nothing in the store speaks against the node as a holder.
fn suits(view: &Store, address: &FloatingAddress, node: &Node) -> bool {
    address.admits(node)
        && node.status.state != NodeState::Down
        && node.spec.availability != Availability::Drain
        && (is_router(view, node) || !has_routes(view))
}

impl World {
    /// Checks that only routers get keys, and only those in use.
    pub(crate) fn check_routing(&mut self, manager: Id, node: &NodeId, update: &RoutingUpdate) {
        let view = &self.managers[manager].store;
        let allowed = keys_for(view, node);
        let own = update
            .put
            .iter()
            .filter(|it| !is_not_to_hold(it) && !is_handed_over(view, it));
        let mut keys = own.map(RoutingItem::key);
        if let Some(key) = keys.find(|key| !allowed.contains(key)) {
            self.fail(|| format!("node {node} is sent {key:?}, which it does not need"));
        }
    }

    pub(crate) fn note_dismissal(&mut self, event: &Event) {
        if let Event::Task(Changed {
            id,
            new: Some(task),
            ..
        }) = event
            && self.routing.is_on
            && !task.is_wanted()
        {
            let known = self.routing.dismissed_at.entry(id.clone());
            known.or_insert(self.now);
        }
    }

    /// Checks that no running task is told to stop while a router with a session at that leader still picks it.
    pub(crate) fn check_routed_stops(&mut self, manager: Id, assignments: &Assignments) {
        for change in &assignments.changes {
            let (id, desired) = match change {
                AssignmentChange::Put(task) => (&task.id, task.desired),
                AssignmentChange::SetDesired(id, desired) => (id, *desired),
                _ => continue,
            };
            let task = self.managers[manager].store.task(id);
            let runs = task.is_some_and(|it| it.status.state == TaskState::Running);
            let dismissed_at = self.routing.dismissed_at.get(id);
            let is_awaited = dismissed_at.is_some_and(|at| self.now.since(*at) < CONFIRM_TIMEOUT);
            if desired >= DesiredState::Shutdown
                && runs
                && is_awaited
                && let Some(host) = (0..self.hosts.len()).find(|it| self.picks(*it, manager, id))
            {
                self.fail(|| format!("task {id} is stopped while router {host} still picks it"));
            }
        }
    }

    /// Whether the host's router gets its updates from this manager.
    fn follows(&self, host: Id, manager: Id) -> bool {
        let session = self.hosts[host].router.session;
        session.is_some_and(|it| self.sessions[it].manager == manager && self.is_open(it))
    }

    fn picks(&self, host: Id, manager: Id, task: &TaskId) -> bool {
        let (is_in_session, host) = (self.follows(host, manager), &self.hosts[host]);
        let picks = |fact: &Fact| {
            matches!(fact, Fact::Member(it) if it.task == *task && it.serves
                && host.router.items.contains_key(&RoutingKey::Service(it.service.clone())))
        };
        is_in_session && host.facts.values().any(picks)
    }

    /// Checks that a leader takes an address from its holder only for a cause.
    pub(crate) fn check_address_moves(&mut self, manager: Id, proposal: &Proposal) {
        for change in proposal
            .changes
            .iter()
            .filter(|_| proposal.request.is_none())
        {
            let Change::Routing(change) = change else {
                continue;
            };
            let RoutingChange::PutAddress { address, .. } = &**change else {
                continue;
            };
            let view = &self.managers[manager].store;
            let old = addresses(view).iter().find(|it| it.spec == address.spec);
            let old = old.and_then(|it| view.node(it.holder.as_ref()?));
            let Some(old) = old.filter(|it| Some(&it.id) != address.holder.as_ref()) else {
                continue;
            };
            // A host that was wiped has another node, and answers no probe for this one.
            let host = self.hosts.iter().position(|it| it.node == old.id);
            let is_troubled = host.is_none_or(|host| {
                let missed_at = self.routing.missed_at[manager][host];
                missed_at.is_some_and(|at| self.now.since(at) < RECENTLY)
                    || self.routing.heard_failing[manager][host]
                    || self.hosts[host].load.has_stalled_for(SILENCE, self.now)
                    || !self.follows(host, manager)
            });
            let has_cause = is_troubled || !suits(view, address, old);
            self.summary.floated += 1;
            self.trace(|| format!("manager {manager} moves {address:?}"));
            if !has_cause {
                self.fail(|| format!("an address moves without a cause: {address:?}"));
            }
        }
    }

    /// Checks that each host has exactly its items, and that each address is on the best kind of node that exists.
    pub(super) fn routing_is_settled(&self) -> CheckResult {
        let view = &self.checker.reference;
        for (number, host) in self.hosts.iter().enumerate() {
            let (mut items, wanted) = (host.router.items.clone(), keys_for(view, &host.node));
            items.retain(|_, it| !is_not_to_hold(it));
            if !items.keys().eq(&wanted) {
                return Err(format!(
                    "host {number} has {items:#?} instead of {wanted:?}"
                ));
            }
            if let Some(item) = items.values().find(|it| !is_current(view, it)) {
                return Err(format!("host {number} has the outdated {item:#?}"));
            }
        }
        for address in addresses(view) {
            let holder = address.holder.as_ref().and_then(|id| view.node(id));
            let may_hold = |node: &Node| address.admits(node);
            let is_right = match holder {
                Some(holder) if suits(view, address, holder) => true,
                Some(holder) => {
                    may_hold(holder) && !view.nodes().any(|it| suits(view, address, it))
                }
                None => address.holder.is_none() && !view.nodes().any(|it| may_hold(it)),
            };
            if !is_right || address.reason.is_empty() {
                return Err(format!("an address has the wrong holder: {address:?}"));
            }
        }
        Ok(())
    }
}
