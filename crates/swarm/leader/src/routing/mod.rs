//! What each node is told about routes and floating addresses: the complete set first, then incremental changes.
//!
//! All routers get the same items, which are computed once. Other nodes get only the addresses that they hold, and so
//! no key. The tasks of a route come from the facts of the ingress network, which are always sent first.

mod routers;
mod servers;
mod table;
pub(crate) mod upstreams;

pub use upstreams::ready_tasks;

use super::{Leader, Output, SessionId, Step};
use model::address::{HeldAddress, MAX_ADDRESSES, MAX_CHECKED_SERVICES};
use model::routing::{RouterStatus, RoutingItem, RoutingKey, RoutingUpdate};
use model::{Cluster, Node, NodeId, NodeState};
use routers::Routers;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::{Changed, Event, Store};
use table::Table;

/// The leader's state for all sessions.
#[derive(Default)]
pub(super) struct Routing {
    /// The last entry whose events were handled. The state may be further ahead.
    index: u64,
    table: Table,
    routers: Routers,
    /// The last [`Output::RoutersFollow`].
    announced: u64,
}

/// What was sent on one session.
#[derive(Default)]
pub(super) struct Sent {
    has_table: bool,
    is_drained: bool,
    addresses: Vec<HeldAddress>,
}

/// Whether the node is to run a router. Its availability does not matter: DNS may still name a drained node.
pub fn runs_router(view: &Store, node: &Node) -> bool {
    let admits = |cluster: &Arc<Cluster>| cluster.spec.routing.admits(node);
    view.has_routes() && view.cluster().is_some_and(admits)
}

impl Routing {
    /// Starts a leadership. No router is known to have anything.
    pub(super) fn start(view: &Store) -> Routing {
        let mut routing = Routing {
            index: view.index(),
            table: Table::of(view),
            ..Routing::default()
        };
        if routing.table.has_routes() {
            view.nodes().for_each(|it| _ = routing.review(view, &it.id));
        }
        routing
    }

    /// Decides again whether a node runs a router. Returns whether that has changed.
    fn review(&mut self, view: &Store, id: &NodeId) -> bool {
        // The state may be ahead of the table, and the end of all routes must reach all routers at once.
        let node = view.node(id).filter(|node| {
            let admits = |cluster: &Arc<Cluster>| cluster.spec.routing.admits(node);
            self.table.has_routes() && view.cluster().is_some_and(admits)
        });
        match node {
            Some(node) => {
                let is_down = node.status.state == NodeState::Down;
                self.routers.put(id, is_down, self.index)
            }
            None => self.routers.remove(id),
        }
    }

    /// The update that brings a session up to date, given the `shared` changes of the table.
    fn update(
        &self,
        view: &Store,
        node: &NodeId,
        addresses: Vec<HeldAddress>,
        sent: &mut Sent,
        shared: &RoutingUpdate,
    ) -> RoutingUpdate {
        let mut update = RoutingUpdate::default();
        let is_router = self.routers.contains(node);
        match (std::mem::replace(&mut sent.has_table, is_router), is_router) {
            (true, true) => update.clone_from(shared),
            (false, true) => update.put.extend(self.table.items().cloned()),
            (true, false) => {
                update.complete = true;
                sent.addresses.clear();
            }
            (false, false) => {}
        }
        let is_drained = is_router
            && view
                .node(node)
                .is_some_and(|it| it.spec.availability == model::Availability::Drain);
        match (
            std::mem::replace(&mut sent.is_drained, is_drained),
            is_drained,
        ) {
            (false, true) => update.put.push(RoutingItem::Drained),
            (true, false) if is_router => update.removed.push(RoutingKey::Drained),
            _ => {}
        }
        let before = std::mem::replace(&mut sent.addresses, addresses);
        let is_held = |ip| sent.addresses.iter().any(|it| it.address.addr() == ip);
        let gone = before.iter().map(|it| it.address.addr());
        let gone = gone.filter(|ip| !is_held(*ip));
        update.removed.extend(gone.map(RoutingKey::Address));
        let new = sent.addresses.iter().filter(|it| !before.contains(it));
        update.put.extend(new.cloned().map(RoutingItem::Address));
        update.index = self.index;
        update
    }
}

impl Leader {
    /// Sends a session its first update, unless it has had one.
    pub(super) fn send_all_routing(&mut self, step: &mut Step<'_>, node: &NodeId) {
        self.begin_handovers(step);
        let Some(session) = self.sessions.get_mut(node) else {
            return;
        };
        if session.routing.is_some() {
            return;
        }
        let sent = session.routing.insert(Sent::default());
        let nothing = RoutingUpdate::default();
        let addresses = self.addresses.told_to(step.view, node);
        let update = RoutingUpdate {
            complete: true,
            ..self
                .routing
                .update(step.view, node, addresses, sent, &nothing)
        };
        self.routing.routers.restart(node, update.index);
        step.out.push(Output::Route {
            node: node.clone(),
            session: session.id,
            update,
        });
    }

    /// Sends the changes that an entry made. Runs after the entry's facts are sent.
    pub(super) fn send_routing(&mut self, step: &mut Step<'_>, index: u64, events: &[Event]) {
        self.begin_handovers(step);
        let (view, routing) = (step.view, &mut self.routing);
        let before = routing.index;
        routing.index = before.max(index);
        let had_routes = routing.table.has_routes();
        let shared = routing.table.follow(view, events);
        let has_routes = routing.table.has_routes();
        let mut concerns_all = had_routes != has_routes;
        let mut concerned = std::mem::take(&mut self.addresses.concerned);
        for event in events {
            match event {
                Event::Cluster(Changed {
                    old: Some(old),
                    new: Some(new),
                    ..
                }) => {
                    let (was, is) = (&old.spec.routing, &new.spec.routing);
                    concerns_all |= has_routes && was.router_constraints != is.router_constraints;
                    let addresses = old.routing.addresses.iter().chain(&new.routing.addresses);
                    let holders =
                        addresses.flat_map(|it| it.holder.iter().chain(&it.former_holders));
                    concerned.extend(holders.cloned());
                }
                Event::Node(Changed { id, .. }) if had_routes => {
                    routing.review(view, id);
                    concerned.insert(id.clone());
                }
                _ => {}
            }
        }
        if concerns_all {
            let nodes = view.nodes().map(|node| &node.id);
            let nodes = BTreeSet::from_iter(nodes.chain(routing.routers.nodes()).cloned());
            concerned.extend(nodes.into_iter().filter(|id| routing.review(view, id)));
        }
        if !is_empty(&shared) {
            routing.routers.table_changed(before, routing.index);
            concerned.extend(routing.routers.nodes().cloned());
        }
        if !is_empty(&shared) {
            self.note_missed_change(view);
        }
        self.send_updates(step, concerned, &shared);
    }

    /// Sends the changes of addresses that no entry has caused.
    pub(super) fn send_addresses(&mut self, step: &mut Step<'_>) {
        let concerned = std::mem::take(&mut self.addresses.concerned);
        self.send_updates(step, concerned, &RoutingUpdate::default());
    }

    fn send_updates(
        &mut self,
        step: &mut Step<'_>,
        nodes: BTreeSet<NodeId>,
        shared: &RoutingUpdate,
    ) {
        for node in nodes {
            let Some(session) = self.sessions.get_mut(&node) else {
                continue;
            };
            let Some(sent) = &mut session.routing else {
                continue;
            };
            let addresses = self.addresses.told_to(step.view, &node);
            let update = self
                .routing
                .update(step.view, &node, addresses, sent, shared);
            if !is_empty(&update) {
                step.out.push(Output::Route {
                    node,
                    session: session.id,
                    update,
                });
            }
        }
    }

    /// Records what a node says of its router and its addresses.
    pub(super) fn router_reported(
        &mut self,
        step: &mut Step<'_>,
        node: &NodeId,
        session: SessionId,
        mut status: RouterStatus,
    ) {
        self.heard(step, node, session);
        let Some(current) = self.sessions.get_mut(node).filter(|it| it.id == session) else {
            return;
        };
        // Only addresses that the node was given are kept, which also limits the list.
        let given = current.routing.iter().flat_map(|sent| &sent.addresses);
        let given = given.map(|it| it.address.addr());
        status.refused = given.filter(|it| status.refused.contains(it)).collect();
        let probed = std::mem::take(&mut status.probed);
        status.checked.truncate(MAX_ADDRESSES);
        if let Some(tasks) = &mut status.tasks {
            tasks.unreached.truncate(MAX_CHECKED_SERVICES);
            tasks.missed.truncate(MAX_CHECKED_SERVICES);
        }

        self.routing.routers.reported(node, &status);
        let is_known = |old: &RouterStatus| {
            let index = status.index;
            status
                == RouterStatus {
                    index,
                    ..old.clone()
                }
        };
        if !current.router_status.as_ref().is_some_and(is_known) {
            self.addresses.reconsider();
        }
        current.router_status = Some(status);
        self.addresses.probes.reported(node, &probed);
    }

    /// Tells the driver how far all routers have come, if that is further than before.
    pub(super) fn announce_routers(&mut self, step: &mut Step<'_>) {
        let routing = &mut self.routing;
        let index = routing.routers.slowest().unwrap_or(routing.index);
        if index > routing.announced {
            routing.announced = index;
            step.out.push(Output::RoutersFollow(index));
        }
    }
}

fn admit_nobody(route: &mut model::route::Route) {
    route.allow = vec![std::net::IpAddr::from([0; 4]).into()];
}

fn is_empty(update: &RoutingUpdate) -> bool {
    !update.complete && update.put.is_empty() && update.removed.is_empty()
}
