//! The network facts for each host: the complete set first, then incremental changes. A host gets the facts of the
//! ingress network and of the networks of its tasks and standalone containers.

use super::expected::Expected;
use super::feed::Update;
use super::io::Output;
use super::members::names;
use super::routing::upstreams;
use super::{Leader, Step, outdated, recovery};
use model::network::{
    Fact, FactKey, HostEndpoint, MemberFact, PublishMode, ServiceFact, StandaloneContainer,
    TunnelKey,
};
use model::node::Away;
use model::service::EndpointSpec;
use model::{
    Meta, Network, NetworkId, Node, NodeId, NodeState, Service, ServiceId, Task, TaskId, TaskState,
};
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use store::{AddressOwner, Changed, Event, Store};

impl Leader {
    /// Sends a node all of its facts. They precede its assignments, because a task needs its networks, and
    /// its routes, because a route needs its tasks.
    pub(super) fn send_all_facts(&mut self, step: &mut Step<'_>, node: &NodeId) {
        let Some(session) = self.sessions.get_mut(node) else {
            return;
        };
        // Until all nodes have told what they run, a host's own facts are newer than those of the backup.
        session.awaits_facts = recovery::wait_until(step.view).is_some();
        if session.awaits_facts {
            return;
        }
        session.networks = wanted(step.view, node);
        let update = Update {
            index: self.leaving.seen,
            sessions: vec![(session.id, Arc::clone(&session.networks))],
            ..Update::default()
        };
        // Its assignments come from the state, which may be ahead of the feed.
        let mut touched = BTreeSet::new();
        for task in step
            .view
            .tasks_on_node(node)
            .filter(|it| it.meta.changed > update.index)
        {
            note_task(&mut touched, task);
            let networks = task.attachments.iter().map(|it| it.network.clone());
            touched.extend(networks.map(|it| FactKey::Service(it, task.service.clone())));
        }
        self.inform(step, update, touched);
        self.send_all_routing(step, node);
    }

    /// Sends every node the changes that an entry made to its networks.
    pub(super) fn send_facts(&mut self, step: &mut Step<'_>, index: u64, events: &[Event]) {
        let mut touched = touched(step.view, events);
        let changed = self.expected.follow(step.view, events);
        for service in changed.iter().filter_map(|id| step.view.service(id)) {
            note_service(&mut touched, step.view, service);
        }
        // The networks that a host needs depend on its tasks and on whether an ingress network exists.
        let mut moved: BTreeSet<&NodeId> = BTreeSet::new();
        let mut concerns_any_host = false;
        for event in events {
            match event {
                Event::Task(Changed {
                    old: Some(old),
                    new: Some(new),
                    ..
                }) if placement(old) == placement(new) => {}
                Event::Task(Changed { old, new, .. }) => {
                    let tasks = [old, new].into_iter().flatten();
                    let tasks = tasks.filter(|task| !task.attachments.is_empty());
                    moved.extend(tasks.filter_map(|task| task.node.as_ref()));
                }
                Event::Network(Changed { old, new, .. }) => {
                    concerns_any_host |=
                        old.as_deref().is_some_and(routes) != new.as_deref().is_some_and(routes);
                    let containers = old
                        .iter()
                        .chain(new)
                        .flat_map(|it| it.standalone_containers.values());
                    moved.extend(containers.map(|it| &it.node));
                }
                Event::Cluster(Changed {
                    old: Some(old),
                    new: Some(new),
                    ..
                }) if old.encryption != new.encryption
                    || old.routing.suspended != new.routing.suspended =>
                {
                    let seen = FactSource {
                        view: step.view,
                        quiet: self.liveness.quiet(),
                        expected: &self.expected,
                    };
                    touched.extend(
                        self.networks
                            .iter()
                            .flat_map(|id| seen.of_network(id))
                            .map(|it| it.key()),
                    );
                }
                _ => {}
            }
        }
        if concerns_any_host {
            moved.extend(step.view.nodes().map(|node| &node.id));
        }
        let (view, mut update) = (
            step.view,
            Update {
                index,
                ..Update::default()
            },
        );
        let common = LazyCell::new(|| wanted_without_tasks(view));
        for node in moved {
            if let Some(session) = self.sessions.get_mut(node).filter(|it| !it.awaits_facts) {
                let wanted = wanted_with(&common, view, node);
                if wanted != session.networks {
                    session.networks = Arc::clone(&wanted);
                    update.sessions.push((session.id, wanted));
                }
            }
        }
        self.inform(step, update, touched);
        if step.view.recovery().is_some_and(|it| it.awaited.is_empty()) {
            let waiting = self.sessions.iter().filter(|(_, it)| it.awaits_facts);
            for node in Vec::from_iter(waiting.map(|(node, _)| node.clone())) {
                self.send_all_facts(step, &node);
            }
        }
    }

    /// Notifies every node that the tasks on `node` have become available or unavailable for new connections.
    pub(super) fn send_node_facts(&mut self, step: &mut Step<'_>, node: &NodeId) {
        let mut touched = BTreeSet::new();
        let tasks = step.view.tasks_on_node(node);
        tasks.for_each(|task| note_task(&mut touched, task));
        // Use the last seen index: the state may contain later changes that hosts have not received yet.
        let update = Update {
            index: self.leaving.seen,
            ..Update::default()
        };
        self.inform(step, update, touched);
    }

    /// Sends an update with the `touched` facts of the feed's networks, and all facts of those that it lacks.
    fn inform(&mut self, step: &mut Step<'_>, mut update: Update, touched: BTreeSet<FactKey>) {
        let seen = FactSource {
            view: step.view,
            quiet: self.liveness.quiet(),
            expected: &self.expected,
        };
        for key in touched {
            let id = key.network().clone();
            if seen.view.network(&id).is_none() {
                update.removed.extend(self.networks.take(&id));
            } else if self.networks.contains(&id) {
                let fact = seen.find(&key);
                update.changes.entry(id).or_default().insert(key, fact);
            }
        }
        for id in update.sessions.iter().flat_map(|it| &*it.1) {
            if !self.networks.contains(id) {
                self.networks.insert(id.clone());
                let all = seen
                    .of_network(id)
                    .into_iter()
                    .map(|it| (it.key(), Some(it)));
                update.changes.insert(id.clone(), all.collect());
            }
        }
        // No stop may wait for a host to confirm a network of which it gets no more facts.
        for id in &update.removed {
            for session in self
                .sessions
                .values_mut()
                .filter(|it| it.networks.contains(id))
            {
                Arc::make_mut(&mut session.networks).remove(id);
            }
        }
        if !(update.changes.is_empty() && update.sessions.is_empty() && update.removed.is_empty()) {
            step.out.push(Output::Inform(update));
        }
    }
}

/// The networks whose facts a host needs.
pub(super) fn wanted(view: &Store, node: &NodeId) -> Arc<BTreeSet<NetworkId>> {
    wanted_with(&wanted_without_tasks(view), view, node)
}

/// The ingress network has no hosts until the first port is published or routed.
fn routes(network: &Network) -> bool {
    network.spec.ingress && !network.hosts.is_empty()
}

/// Whether some host needs the network's facts even if it has no task there.
fn is_wanted_without_tasks(network: &Network) -> bool {
    routes(network) || !network.standalone_containers.is_empty()
}

pub(super) fn wanted_without_tasks(view: &Store) -> Vec<&Network> {
    let networks = view.networks().map(Arc::as_ref);
    networks.filter(|it| is_wanted_without_tasks(it)).collect()
}

/// As [`wanted`], given the result of [`wanted_without_tasks`].
pub(super) fn wanted_with(
    common: &[&Network],
    view: &Store,
    node: &NodeId,
) -> Arc<BTreeSet<NetworkId>> {
    let visits = |network: &Network| {
        network
            .standalone_containers
            .values()
            .any(|standalone_container| standalone_container.node == *node)
    };
    let others = common.iter().filter(|n| routes(n) || visits(n));
    let others = others.map(|network| network.id.clone());
    let tasks = view.tasks_on_node(node).filter(|task| task.may_run());
    let own = tasks.flat_map(|task| &task.attachments);
    let own = own.filter(|own| view.network(&own.network).is_some());
    Arc::new(others.chain(own.map(|own| own.network.clone())).collect())
}

/// The source of facts: the replicated state, and what only the leader knows.
struct FactSource<'a> {
    view: &'a Store,
    quiet: &'a BTreeSet<NodeId>,
    expected: &'a Expected,
}

impl FactSource<'_> {
    /// All facts of a network.
    fn of_network(&self, id: &NetworkId) -> Vec<Fact> {
        let view = self.view;
        let network = view.network(id).map(|it| itself(view, it));
        let services = view.services().filter_map(|s| service(self, s, id));
        let members = view.taken_on(id).filter_map(|(_, holder)| match holder {
            AddressOwner::Task(task) => view.task(task),
            AddressOwner::Service(_)
            | AddressOwner::Node(_)
            | AddressOwner::StandaloneContainer(..) => None,
        });
        // A dual-stack task appears twice.
        let members: BTreeSet<&TaskId> = members.map(|task| &task.id).collect();
        let members = members
            .into_iter()
            .filter_map(|task| self.member(view.task(task)?, id));
        let hosts = view.network(id).into_iter().flat_map(|network| {
            let host_endpoints = network.hosts.iter();
            let standalone_containers = network
                .standalone_containers
                .values()
                .filter_map(|g| standalone_container(view, network, g));
            host_endpoints
                .filter_map(|host_endpoint| host(view, network, host_endpoint))
                .chain(standalone_containers)
        });
        let things = network.into_iter().chain(services).chain(members);
        things.chain(hosts).collect()
    }

    fn find(&self, key: &FactKey) -> Option<Fact> {
        let view = self.view;
        match key {
            FactKey::Network(id) => view.network(id).map(|it| itself(view, it)),
            FactKey::Service(network, id) => service(self, view.service(id)?, network),
            FactKey::Member(network, id) => match view.task(id) {
                Some(task) => self.member(task, network),
                None => {
                    let network = view.network(network)?;
                    if let Some(found) = network.standalone_containers.get(id.as_str()) {
                        return standalone_container(view, network, found);
                    }
                    let mut host_endpoints = network.hosts.iter();
                    let host_endpoint = host_endpoints
                        .find(|host_endpoint| host_endpoint.node.as_str() == id.as_str())?;
                    host(view, network, host_endpoint)
                }
            },
        }
    }

    /// The fact for a task that is assigned to a node.
    fn member(&self, task: &Task, network: &NetworkId) -> Option<Fact> {
        if !task.may_run() {
            return None;
        }
        let attachment = task.attachments.iter().find(|a| a.network == *network)?;
        let node = self.view.node(task.placed_on()?)?;
        // Hosts reset their connections to a member that is gone, which a lost host cannot do.
        if node.status.state == NodeState::Down && !task.is_wanted() {
            return None;
        }
        let host = node.data_path()?;
        Some(Fact::Member(Arc::new(MemberFact {
            task: task.id.clone(),
            network: network.clone(),
            service: task.service.clone(),
            names: names(task, node, self.view.network(network)?),
            addresses: reachable(node, attachment.addresses.iter().map(|a| a.addr())),
            node: node.id.clone(),
            host,
            sends_from_host: true,
            tunnel_key: tunnel_key(self.view, self.view.network(network)?, node),
            serves: serves(task, node) && !self.quiet.contains(&node.id),
            starts: task.awaits_checks() && can_be_reached(node) && !self.quiet.contains(&node.id),
        })))
    }
}

/// Whether a task on `node` gets new connections, as far as the replicated state tells.
pub(super) fn serves(task: &Task, node: &Node) -> bool {
    is_well(task) && task.is_wanted() && can_be_reached(node)
}

/// A running task with an error is about to be stopped.
pub(super) fn is_well(task: &Task) -> bool {
    let status = &task.status;
    status.state == TaskState::Running && status.error.is_empty() && !status.unready
}

/// The fact for a network. It omits the versions, which only managers need, and the addresses of hosts and standalone
/// containers, which are separate facts.
fn itself(view: &Store, network: &Arc<Network>) -> Fact {
    Fact::Network(Arc::new(Network {
        meta: Meta::default(),
        spec: Arc::new(network.spec.at_stage(view.encryption())),
        hosts: Vec::new(),
        standalone_containers: Default::default(),
        ..Network::clone(network)
    }))
}

/// The fields of a task that determine which networks its node needs.
fn placement(task: &Task) -> impl PartialEq + '_ {
    (&task.node, &task.attachments, task.may_run())
}

/// The fields of a task that hosts can see. Changes to other fields send no facts.
fn shown(task: &Task) -> impl PartialEq + '_ {
    let status = &task.status;
    (
        (task.placed_on(), &task.attachments, task.may_run()),
        // A held stop waits for hosts to acknowledge this change.
        task.is_wanted(),
        status.container.as_ref().map(|container| &container.id),
        is_well(task),
        task.awaits_checks(),
        task.awaits_ports(),
    )
}

/// Whether the node's tasks are running and will keep running, as far as the leader knows.
fn can_be_reached(node: &Node) -> bool {
    node.status.state != NodeState::Down && node.status.away != Away::Host
}

/// Filters out the addresses that the node cannot use.
fn reachable(node: &Node, addresses: impl Iterator<Item = IpAddr>) -> Vec<IpAddr> {
    let lacks_ipv6 = node.description.as_ref().is_some_and(|d| d.lacks_ipv6);
    addresses
        .filter(|address| address.is_ipv4() || !lacks_ipv6)
        .collect()
}

/// The node's tunnel key, for encrypted networks only.
fn tunnel_key(view: &Store, network: &Network, node: &Node) -> Option<TunnelKey> {
    let is_needed =
        network.spec.is_encrypted() || view.encryption() != model::encryption::Encryption::Off;
    let description = node.description.as_ref();
    description.and_then(|d| d.tunnel_key.filter(|_| is_needed))
}

fn note_task(touched: &mut BTreeSet<FactKey>, task: &Task) {
    let networks = task.attachments.iter().map(|a| a.network.clone());
    touched.extend(networks.map(|network| FactKey::Member(network, task.id.clone())));
}

fn note_service(touched: &mut BTreeSet<FactKey>, view: &Store, service: &Service) {
    let networks = joined(view, service).into_iter();
    touched.extend(networks.map(|network| FactKey::Service(network, service.id.clone())));
}

/// The keys of the facts that `events` created, changed or removed.
fn touched(view: &Store, events: &[Event]) -> BTreeSet<FactKey> {
    let mut touched = BTreeSet::new();
    let mut services = Vec::new();
    let mut networks = Vec::new();
    let common = LazyCell::new(|| wanted_without_tasks(view));
    for event in events {
        match event {
            Event::Task(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) if shown(old) == shown(new) => {}
            Event::Task(Changed { old, new, .. }) => {
                let tasks = old.iter().chain(new);
                tasks.for_each(|task| note_task(&mut touched, task));
                let with_ports = upstreams::changed(view, old.as_deref(), new.as_deref());
                services.extend(with_ports);
            }
            Event::Service(Changed { old, new, .. }) => services.extend(old.iter().chain(new)),
            Event::Network(Changed { id, old, new, .. }) => {
                // Changes to the network's hosts do not change the network's own fact.
                let itself = |it| itself(view, it);
                if old.as_ref().map(itself) != new.as_ref().map(itself) {
                    networks.push(FactKey::Network(id.clone()));
                }
                networks.extend(standalone_containers_only_in(
                    old.as_deref(),
                    new.as_deref(),
                ));
                networks.extend(standalone_containers_only_in(
                    new.as_deref(),
                    old.as_deref(),
                ));
                let [old, new] = [old, new].map(|network| {
                    let hosts = network.iter().flat_map(|it| &it.hosts);
                    BTreeSet::from_iter(hosts.map(|it| (&it.node, &it.addresses)))
                });
                networks.extend(old.symmetric_difference(&new).map(|it| host_key(id, it.0)));
            }
            Event::Node(Changed { id, old, new, .. }) => {
                let shown = |node: &Option<Arc<Node>>| {
                    let node = node.as_ref();
                    node.map(|node| {
                        let description = node.description.as_ref();
                        let description = description.map(|d| {
                            (
                                d.tunnel_key,
                                d.lacks_ipv6,
                                d.hostname.clone(),
                                d.platform.clone(),
                            )
                        });
                        (
                            node.data_path(),
                            can_be_reached(node),
                            node.status.state == NodeState::Down,
                            description,
                        )
                    })
                };
                if shown(old) != shown(new) {
                    let tasks = view.tasks_on_node(id);
                    tasks.for_each(|task| note_task(&mut touched, task));
                    let ingress = common.iter().filter(|network| network.spec.ingress);
                    networks.extend(ingress.map(|network| host_key(&network.id, id)));
                    for network in &*common {
                        let own = network
                            .standalone_containers
                            .values()
                            .filter(|standalone_container| standalone_container.node == *id);
                        networks.extend(own.map(|standalone_container| {
                            standalone_container_key(network, standalone_container)
                        }));
                    }
                }
            }
            Event::Cluster(_)
            | Event::SecretOrConfig(_)
            | Event::Claim(_)
            | Event::Stack(_)
            | Event::SiteCertificate(_) => {}
        }
    }
    touched.extend(networks);
    for service in services {
        note_service(&mut touched, view, service);
    }
    touched
}

/// A host endpoint is represented as a non-serving member with the node's ID.
fn host_key(network: &NetworkId, node: &NodeId) -> FactKey {
    FactKey::Member(network.clone(), TaskId::from(node.as_str()))
}

fn host(view: &Store, network: &Network, host_endpoint: &HostEndpoint) -> Option<Fact> {
    let node = view.node(&host_endpoint.node)?;
    Some(Fact::Member(Arc::new(MemberFact {
        task: TaskId::from(node.id.as_str()),
        network: network.id.clone(),
        service: ServiceId::from(""),
        names: Vec::new(),
        addresses: reachable(node, host_endpoint.addresses.iter().map(|a| a.addr())),
        node: node.id.clone(),
        host: node.data_path()?,
        sends_from_host: true,
        tunnel_key: tunnel_key(view, network, node),
        serves: false,
        starts: false,
    })))
}

fn standalone_container_key(
    network: &Network,
    standalone_container: &StandaloneContainer,
) -> FactKey {
    FactKey::Member(
        network.id.clone(),
        standalone_container.container.as_str().into(),
    )
}

/// The keys of the standalone containers in `one` that are missing or different in `other`.
fn standalone_containers_only_in(one: Option<&Network>, other: Option<&Network>) -> Vec<FactKey> {
    let Some(one) = one else { return Vec::new() };
    let standalone_containers = one.standalone_containers.values();
    let differing = standalone_containers
        .filter(|g| other.and_then(|n| n.standalone_containers.get(&g.container)) != Some(*g));
    differing
        .map(|standalone_container| standalone_container_key(one, standalone_container))
        .collect()
}

/// The fact for a standalone container. If its node is down, it keeps its addresses, since it may still be running, but
/// its names no longer resolve.
fn standalone_container(
    view: &Store,
    network: &Network,
    standalone_container: &StandaloneContainer,
) -> Option<Fact> {
    let node = view.node(&standalone_container.node)?;
    Some(Fact::Member(Arc::new(MemberFact {
        task: standalone_container.container.as_str().into(),
        network: network.id.clone(),
        service: standalone_container.container.as_str().into(),
        names: match can_be_reached(node) {
            true => standalone_container.names.clone(),
            false => Vec::new(),
        },
        addresses: reachable(
            node,
            standalone_container.addresses.iter().map(|a| a.addr()),
        ),
        node: node.id.clone(),
        host: node.data_path()?,
        sends_from_host: true,
        tunnel_key: tunnel_key(view, network, node),
        serves: false,
        starts: false,
    })))
}

/// Whether the service has a published or a routed port.
fn is_on_ingress(service: &Service) -> bool {
    let spec = service.serving_spec();
    let endpoint = spec.endpoint.as_ref();
    endpoint.is_some_and(EndpointSpec::publishes_everywhere)
        || !spec.routed_ports().is_empty()
        || service.handover.lent_ports().next().is_some()
}

/// The networks on which a service has a name.
fn joined(view: &Store, service: &Service) -> Vec<NetworkId> {
    let candidates = is_on_ingress(service).then(|| view.networks());
    let ingress = candidates.into_iter().flatten().filter(|n| n.spec.ingress);
    let ingress = ingress.map(|network| network.id.clone());
    let own = service
        .serving_spec()
        .task
        .joined_networks()
        .map(NetworkId::from);
    ingress.chain(own).collect()
}

fn service(source: &FactSource<'_>, service: &Service, network: &NetworkId) -> Option<Fact> {
    let view = source.view;
    let is_ingress = || view.network(network).is_some_and(|n| n.spec.ingress);
    let mut own = service.serving_spec().task.joined_networks();
    if !(own.any(|id| id == network.as_str()) || (is_on_ingress(service) && is_ingress())) {
        return None;
    }
    let is_ingress = is_ingress();
    let mut attachments = service.serving_spec().task.networks.iter();
    let attachment = attachments.find(|attachment| attachment.target == network.as_str());
    let resolves =
        |on: &Arc<Network>| model::stack::has_aliases_on(&on.spec.labels, &service.spec.labels);
    let aliases = attachment
        .filter(|_| view.network(network).is_none_or(resolves))
        .map(|attachment| attachment.aliases.clone())
        .unwrap_or_default();
    let virtual_addresses = service.endpoint.addresses.iter();
    let virtual_addresses = virtual_addresses.filter(|a| a.network == *network);
    let ports = service.endpoint.ports.iter();
    let ports = ports.filter(|port| match is_ingress {
        true if view.is_closed() => false,
        // A host-mode port matters only to its own host.
        true => port.mode == PublishMode::Ingress && !outdated::is_former(view, service, port),
        // Other containers may look up the service's named ports.
        false => !port.name.is_empty() && !outdated::is_former(view, service, port),
    });
    Some(Fact::Service(Arc::new(ServiceFact {
        service: service.id.clone(),
        network: network.clone(),
        // Names are not resolved on the ingress network.
        names: match is_ingress {
            true => Vec::new(),
            false => [vec![service.spec.name.clone()], aliases].concat(),
        },
        mode: service
            .serving_spec()
            .endpoint
            .as_ref()
            .and_then(|e| e.mode)
            .unwrap_or_default(),
        addresses: virtual_addresses
            .flat_map(|a| a.addresses.iter().map(|address| address.addr()))
            .collect(),
        ports: ports.cloned().collect(),
        routed_ports: match is_ingress {
            true => upstreams::ports(view, service),
            false => Vec::new(),
        },
        expects_task: source.expected.contains(&service.id),
        task_ports: match is_ingress {
            true => outdated::task_ports(view, service),
            false => Vec::new(),
        },
    })))
}
