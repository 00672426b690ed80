//! The implementation of [`super::DataPlane`]. Operations are serialized, because they all use the same kernel tables.

use super::access::Access;
use super::container::{self, Container};
use super::flow_cleaner::FlowCleaner;
use super::host::{self, Tunnels};
use super::outside::{self, Outside};
use super::parts;
use super::plan::{self, HostPlan};
use super::planner::Planner;
use super::ports::{self, PublishedPort, host_rules, opened_udp};
use super::problems::{Failed, Problems, Topic};
use super::reach::Targets;
use super::record::{self, Record};
use super::relays::Relays;
use super::reserved::Reserved;
use super::subnet::SubnetRules;
use super::view::Views;
use super::{Joining, PlaneError, Settings};
use crate::dns::{SocketStore, Upstreams};
use crate::kernel::{Changes, KernelContext, KernelError, Link, Links, Namespace, sysctl};
use crate::local::{LocalNetworks, Overlay, TasksGateway};
use crate::nft::{self, Filter, HostRules};
use crate::queue::Queue;
use crate::secure::Secure;
use futures_util::{StreamExt as _, stream};
use ipnet::Ipv4Net;
use isolation::Mutex;
use model::doctor::Examination;
use model::network::{Attachment, Facts, Port, TunnelKey};
use model::routing::Egress;
use model::{NetworkId, NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::future::ready;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

/// The number of containers updated concurrently. Each briefly needs a thread, and the kernel serializes part of the
/// work anyway.
const CONTAINERS_AT_ONCE: usize = 16;

/// The file with the host's name servers.
pub(super) const NAMESERVERS: &str = "/etc/resolv.conf";

pub(super) struct Shared {
    pub(super) settings: Settings,
    pub(super) host: Namespace,
    /// Whether the kernel has IPv6.
    pub(super) has_v6: bool,
    pub(super) links: Links,
    pub(super) secure: Secure,
    socket_store: SocketStore,
    flow_cleaner: FlowCleaner,
    upstreams: Upstreams,
    pub(super) state: Mutex<State>,
    /// The number of repairs after external changes.
    pub(super) repairs: watch::Sender<u64>,
    /// This host's local networks.
    pub(super) local: OnceLock<LocalNetworks>,
    pub(super) exceptions: Arc<OnceLock<Box<dyn crate::dns::Exceptions>>>,
    pub(super) problems: Problems,
    /// Whom this host probes, and what it has found; nothing before the first facts.
    pub(super) targets: watch::Sender<Option<Targets>>,
    pub(super) reach: watch::Sender<Option<model::encryption::Reach>>,
    /// The address by which other nodes know this one, if it is a local address that differs from the settings.
    known_as: watch::Sender<Option<IpAddr>>,
}

#[derive(Default)]
pub(super) struct State {
    /// `None` until facts arrive. Until then, nothing is removed from containers that an earlier daemon attached.
    plan: Option<HostPlan>,
    /// The planner that computed `plan`.
    planner: Option<Planner>,
    /// Members removed from the plan whose conntrack entries may still exist.
    gone: BTreeMap<NetworkId, BTreeSet<IpAddr>>,
    outside: Option<Outside>,
    views: Views,
    containers: BTreeMap<TaskId, Container>,
    reserved: Reserved,
    relays: Relays,
    /// Whether an nftables table may still forward traffic differently from the plan.
    pub(super) is_behind: bool,
    /// Whether all devices were correct at the last check, and the plan has needed no others since.
    has_devices: bool,
    /// The remote task locations last written, or `None` if they may have been changed externally.
    tables: Option<host::Tables>,
    /// The rules last written to the host's table.
    rules: Option<HostRules>,
    filter: Filter,
    queue: Queue,
    access: Access,
    failed: Failed,
    /// Set while `swarm doctor` probes the tunnels, so that its packets pass the same sender check as real traffic.
    pub(super) examination: Option<Examination>,
}

impl State {
    /// Updates the plan from new facts.
    pub(super) fn learn(&mut self, news: Vec<Facts>, here: &NodeId) {
        let known_as = self.access.own_address();
        news.iter().for_each(|facts| self.access.learn(facts, here));
        self.has_devices &= known_as == self.access.own_address();
        let planner = self
            .planner
            .get_or_insert_with(|| Planner::new(here.clone()));
        self.has_devices &= !news.iter().any(|facts| facts.complete);
        news.into_iter().for_each(|facts| planner.learn(facts));
        let plan = planner.plan().clone();
        self.views.renew(&plan);
        if let Some(old) = &self.plan {
            self.has_devices &= old.has_devices_of(&plan);
            for (network, gone) in old.gone(&plan) {
                self.gone.entry(network).or_default().extend(gone);
            }
        }
        self.plan = Some(plan);
    }

    /// Whether another process has bound a published port.
    pub(super) fn lacks_ports(&self) -> bool {
        self.reserved.has_port_conflict() || self.relays.has_port_conflict()
    }

    /// One of the task's ports that is already published for something else, if any.
    fn taken_port<'a>(&self, task: &'a Joining) -> Option<&'a Port> {
        let others = self.containers.iter().filter(|(id, _)| **id != task.task);
        let others = others.flat_map(|(_, container)| &container.record.joining.ports);
        let others = others.map(|port| (port.protocol, port.published));
        let openings = self.plan.iter().flat_map(HostPlan::openings);
        let taken: BTreeSet<_> = others.chain(openings.map(PublishedPort::port)).collect();
        let mut ports = task.ports.iter();
        ports.find(|port| taken.contains(&(port.protocol, port.published)))
    }

    /// What standalone containers see of each network.
    fn overlays(&self) -> BTreeMap<String, Overlay> {
        let networks = self.plan.iter().flat_map(|plan| &plan.networks);
        let overlays = networks.map(|(id, segment)| (id.to_string(), segment.overlay()));
        overlays.collect()
    }

    /// The host endpoint on the ingress network, if the plan has one.
    pub(super) fn egress(&self) -> Option<Egress> {
        let network = &self.access.ingress()?.id;
        let own = &self.plan.as_ref()?.networks.get(network)?.host_endpoint;
        let source = own.iter().min_by_key(|own| own.addr().is_ipv6())?;
        Some(Egress {
            device: plan::host_endpoint(network),
            source: Some(source.addr()),
        })
    }

    pub(super) fn targets(&self) -> Option<Targets> {
        Targets::of(self.planner.as_ref()?, self.access.ingress()?)
    }

    /// Whether facts have arrived from the leader.
    pub(super) fn knows(&self) -> bool {
        self.plan.is_some()
    }

    /// Marks devices and neighbour entries as possibly changed externally.
    pub(super) fn distrust_tables(&mut self) {
        self.tables = None;
    }

    /// Marks the host's nftables table as changed externally.
    pub(super) fn distrust_filter(&mut self) {
        self.rules = None;
        self.filter.distrust();
    }

    /// Whether any container has flushed its rules.
    pub(super) fn notice_flushes(&mut self) -> bool {
        let flushed = self.containers.values_mut().map(Container::notice_flush);
        flushed.filter(|flushed| *flushed).count() > 0
    }

    /// The plan for encrypted tunnels, if any.
    pub(super) fn secure(&self) -> Option<&plan::SecurePlan> {
        self.plan.as_ref()?.secure.as_ref()
    }

    /// Containers that have a resolver.
    pub(super) fn with_resolver(&self) -> impl Iterator<Item = (TaskId, Namespace)> {
        let containers = self.containers.iter();
        let containers = containers.filter(|(_, container)| !container.record.joining.is_alone());
        containers.map(|(task, container)| (task.clone(), container.namespace()))
    }

    /// The network namespace of a task's container.
    pub(super) fn namespace(&self, task: &TaskId) -> Option<Namespace> {
        self.containers.get(task).map(Container::namespace)
    }

    /// The same, if it is on a network or has a port of the host, so that clients can connect to it.
    pub(super) fn reachable_namespace(&self, task: &TaskId) -> Option<Namespace> {
        let container = self.containers.get(task)?;
        let joining = &container.record.joining;
        let is_reachable = !joining.attachments.is_empty() || !joining.ports.is_empty();
        is_reachable.then(|| container.namespace())
    }
}

impl Shared {
    pub(super) async fn open(settings: Settings) -> Result<Shared, PlaneError> {
        // Do this before any await, which may move the task to another thread.
        let host = Namespace::current()?;
        let dir = &settings.dir;
        fs::create_dir_all(dir).tried(|| format!("create the directory {}", dir.display()))?;
        let links = Links::open(&host).await?;
        let mut kept = match &settings.keeper {
            Some(keeper) => keeper.kept().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot recover the held sockets: traffic that arrived while the daemon was down is lost");
                Vec::new()
            }),
            None => Vec::new(),
        };
        let mut state = State {
            relays: Relays::open(settings.keeper.clone(), &mut kept),
            ..State::default()
        };
        let socket_store = SocketStore::by(settings.keeper.clone());
        let mut left = SocketStore::left(kept);
        for (record, namespace) in Record::all(dir)? {
            if let Some(address) = record.outside {
                state.outside.get_or_insert(Outside::of(address));
            }
            let task = record.joining.task.clone();
            let container = Container::adopt(record, namespace, left.remove(&task));
            state.containers.insert(task, container);
        }
        for task in left.keys() {
            socket_store.forget(task).await;
        }
        Ok(Shared {
            secure: Secure::open(&settings.dir, &links).await?,
            has_v6: sysctl::has_v6(),
            settings,
            host,
            links,
            socket_store,
            flow_cleaner: FlowCleaner::start(),
            upstreams: Upstreams::of_file(NAMESERVERS.into()),
            state: Mutex::new(state),
            repairs: watch::Sender::new(0),
            local: OnceLock::new(),
            exceptions: Arc::default(),
            problems: Problems::default(),
            targets: watch::Sender::default(),
            reach: watch::Sender::default(),
            known_as: watch::Sender::new(None),
        })
    }

    pub(super) fn subnet_rules(&self) -> SubnetRules {
        self.local.get().map(SubnetRules::of).unwrap_or_default()
    }

    /// Subscribes to changes of the host's network.
    pub(super) async fn changes(&self) -> Result<Changes, KernelError> {
        Changes::of(&self.host, nft::TABLE).await
    }

    /// Applies the state to the kernel. If only members and services have changed, the cost is proportional to the
    /// change, and external changes are left to the guard.
    pub(super) async fn update(&self, state: &mut State) -> Result<(), PlaneError> {
        if state.has_devices && !state.is_behind && self.update_members(state).await {
            return self.finish(state, false).await;
        }
        self.follow(state).await
    }

    /// Applies changes of members and services. Returns false if a full reconciliation is needed.
    async fn update_members(&self, state: &mut State) -> bool {
        state.is_behind = true;
        let (Some(plan), Some(tables)) = (&state.plan, state.tables.take()) else {
            return false;
        };
        let attached = state
            .containers
            .values()
            .flat_map(Container::macs)
            .collect();
        state.tables = tables.update(&self.links, plan, &attached).await.ok();
        if state.tables.is_none() {
            return false;
        }
        for container in state.containers.values_mut() {
            container.expose(&state.access);
            let view = state
                .views
                .of(plan, container.networks().cloned().collect());
            if !container.update(&view).await {
                return false;
            }
            // The kernel did that work on this thread, so let other tasks run.
            tokio::task::yield_now().await;
        }
        true
    }

    /// Reconciles the host's devices and all containers with the state. One failure does not block the other steps.
    pub(super) async fn follow(&self, state: &mut State) -> Result<(), PlaneError> {
        let result = self.follow_all(state).await;
        let problems = state.failed.problems(&state.access, result.as_ref().err());
        self.problems.set(Topic::Networks, problems);
        result
    }

    async fn follow_all(&self, state: &mut State) -> Result<(), PlaneError> {
        // These stay set until everything has succeeded.
        (state.is_behind, state.has_devices) = (true, false);
        // List the devices again, because they may have been changed externally.
        let has_gateway = self.links.look().await?.contains_key(outside::BRIDGE);
        if has_gateway && state.outside.is_none() {
            // A bridge that cannot be removed is reported as a problem.
            let _ = self.subnet_rules().remove_misplaced(&self.links, &[]).await;
        }
        self.choose_tunnel_address(&state.access).await?;
        // Write the rules first, so that encrypted networks are never reachable outside their tunnels.
        let is_secure = state
            .plan
            .as_ref()
            .is_some_and(|plan| plan.secure.is_some());
        let sealed = match is_secure {
            true => self.filter(state).await,
            false => Ok(()),
        };
        let mut result = sealed.and(self.follow_networks(state).await);
        if let Some(outside) = &mut state.outside {
            result = result.and(self.follow_outside(outside).await);
            self.show_outside(Some(outside), true);
        } else if state.plan.is_some() && self.local.get().is_some_and(LocalNetworks::is_eager) {
            // Scripts ask for its address before they deploy. A failure is reported to the first task.
            let offered = self.create_outside(state).await;
            self.show_outside(offered.as_ref().ok(), false);
        }
        let all = self.links.known().await?;
        let followed = self.follow_containers(state, |_| true, &all).await;
        let mut is_behind = false;
        for (task, error) in followed {
            is_behind = true;
            let source = &error as &dyn Error;
            tracing::warn!(%task, error = source, "cannot configure a container's network");
            result = result.and(Err(error));
        }
        state.has_devices = result.is_ok();
        result.and(self.finish(state, is_behind).await)
    }

    /// The steps after devices and containers, even if some failed: standalone containers, the host's table, conntrack.
    async fn finish(&self, state: &mut State, is_behind: bool) -> Result<(), PlaneError> {
        for container in state.containers.values() {
            let gone = container.neighbours_among(&state.gone);
            self.flow_cleaner.forget(container.namespace(), gone);
        }
        if let Some(local) = self.local.get() {
            local.follow_overlays(state.overlays(), &state.gone).await;
        }
        let filtered = self.filter(state).await;
        state.is_behind = is_behind || filtered.is_err();
        // The host has flows to the members of published ports too.
        let gone = state.gone.values().flatten().copied().collect();
        self.flow_cleaner.forget(self.host.clone(), gone);
        // Rules that still follow the previous plan may select these members again.
        if !state.is_behind {
            state.gone.clear();
        }
        filtered
    }

    async fn follow_networks(&self, state: &mut State) -> Result<(), PlaneError> {
        let mut tables = state.tables.take();
        let mut failed = Failed::default();
        let followed = self
            .follow_networks_from(state, &mut tables, &mut failed)
            .await;
        (state.tables, state.failed) = (tables, failed);
        followed
    }

    async fn follow_networks_from(
        &self,
        state: &State,
        tables: &mut Option<host::Tables>,
        failed: &mut Failed,
    ) -> Result<(), PlaneError> {
        let Some(plan) = &state.plan else {
            return Ok(());
        };
        if !plan.networks.is_empty() || state.outside.is_some() {
            host::prepare(&self.host, self.links.known().await?.as_ref(), Some(plan)).await?;
        }
        let containers = state.containers.values();
        let attached = host::Attached {
            networks: containers.clone().flat_map(Container::networks).collect(),
            macs: containers.flat_map(Container::macs).collect(),
        };
        let mut secure = Some(self.secure_tunnels(state, plan).await);
        let tunnels = |encrypted| match encrypted {
            false => self.tunnels(),
            true => match secure {
                Some(Ok(Some(tunnels))) => Ok(tunnels),
                _ => match secure.take() {
                    Some(Err(error)) => Err(PlaneError::Insecure(Box::new(error))),
                    _ => Err(PlaneError::NoEncryption),
                },
            },
        };
        host::follow(
            &self.links,
            &self.host,
            plan,
            tunnels,
            &attached,
            tables,
            failed,
        )
        .await
    }

    /// Sets up the tunnels for encrypted networks, or removes them if there are no such networks.
    async fn secure_tunnels(
        &self,
        state: &State,
        plan: &HostPlan,
    ) -> Result<Option<Tunnels>, PlaneError> {
        let Some(secure) = &plan.secure else {
            self.secure.stop(&self.links).await?;
            return Ok(None);
        };
        let rules = state.rules.as_ref();
        if rules.is_none_or(|rules| rules.sealed.is_none()) {
            return Ok(None);
        }
        let all = self.links.known().await?;
        let underlay = host::underlay_mtu(&self.links, &all, self.tunnels()?).await?;
        let (links, peers) = (&self.links, secure.peers.clone());
        let address = self
            .secure
            .follow(&self.host, links, underlay, secure.port, peers);
        let address = address.await?;
        Ok(Some(Tunnels { address }))
    }

    pub(super) fn tunnel_key(&self) -> Option<TunnelKey> {
        self.secure.public_key()
    }

    /// Other nodes accept packets only from the address that they know, and a host may have several.
    async fn choose_tunnel_address(&self, access: &Access) -> Result<(), KernelError> {
        let differs = |own: &IpAddr| !own.is_loopback() && Some(*own) != (self.settings.tunnel)();
        let mut known_as = access.own_address().filter(differs);
        if let Some(own) = known_as {
            // Behind NAT, that address is the router's.
            let mut addresses = self.links.addresses().await?.into_iter();
            known_as = addresses
                .any(|owned| owned.address.addr() == own)
                .then_some(own);
        }
        self.known_as.send_replace(known_as);
        Ok(())
    }

    /// The current local tunnel address, which can change.
    pub(super) fn tunnels(&self) -> Result<Tunnels, PlaneError> {
        let known_as = *self.known_as.borrow();
        let address = known_as.or_else(|| (self.settings.tunnel)());
        Ok(Tunnels {
            address: address.ok_or(PlaneError::NoTunnelAddress)?,
        })
    }

    async fn follow_outside(&self, outside: &mut Outside) -> Result<(), PlaneError> {
        let all = self.links.known().await?;
        // Without a route to the managers, there is no underlay to limit the MTU.
        let mtu = match self.tunnels() {
            Ok(tunnels) => host::underlay_mtu(&self.links, &all, tunnels).await?,
            Err(_) => u32::MAX,
        };
        outside.follow(&self.links, &self.host, &all, mtu).await
    }

    /// Updates containers concurrently, and returns the failures.
    async fn follow_containers(
        &self,
        state: &mut State,
        which: impl Fn(&TaskId) -> bool,
        all: &BTreeMap<String, Link>,
    ) -> Vec<(TaskId, PlaneError)> {
        let none = HostPlan::default();
        let plan = state.plan.as_ref().unwrap_or(&none);
        let outside = state.outside.as_ref();
        let mut each = Vec::new();
        for (task, container) in &mut state.containers {
            if !which(task) {
                continue;
            }
            container.expose(&state.access);
            let networks = container.networks().cloned().collect();
            let view = state.views.of(plan, networks);
            each.push(async move {
                let (links, upstreams) = (&self.links, &self.upstreams);
                let done =
                    container.follow(links, all, &view, outside, upstreams, &self.socket_store);
                let done = done.await;
                container.except(&self.exceptions);
                done.err().map(|error| (task.clone(), error))
            });
        }
        let failed = stream::iter(each).buffer_unordered(CONTAINERS_AT_ONCE);
        failed.filter_map(ready).collect().await
    }

    /// Writes the host's table if it would change.
    pub(super) async fn filter(&self, state: &mut State) -> Result<(), PlaneError> {
        let Some(plan) = &state.plan else {
            return Ok(());
        };
        let mut here = BTreeMap::new();
        for (task, container) in &state.containers {
            let ports = container.record.joining.ports.as_slice();
            if let Some(address) = container.record.outside {
                here.insert(task, (address.addr(), ports));
            }
        }
        let mut rules = host_rules(plan, state.outside.as_ref(), &here);
        rules.senders = state.access.senders(|id| !state.failed.is_taken(id));
        if let (Some(senders), Some(examination)) = (&mut rules.senders, &state.examination) {
            senders.vnis.insert(examination.number);
            senders.nodes.extend(&examination.hosts);
        }
        state.reserved.follow(&self.host, &mut rules).await?;
        if self.has_v6 {
            state.relays.follow(&self.host, &mut rules).await?;
        }
        let problems = state.reserved.problems().chain(state.relays.problems());
        self.problems.set(Topic::Ports, problems);
        let gaps = ports::gaps(plan, &state.reserved, &state.relays);
        state.queue.begin(&self.host, &gaps).await;
        if state.rules.as_ref() != Some(&rules) {
            match rules == HostRules::default() {
                // Ignore errors: a kernel without nftables has no table to remove.
                true => {
                    state.filter.distrust();
                    drop(self.host.run(nft::remove).await);
                }
                false => {
                    parts::filter_host(&self.host, &mut state.filter, rules.clone()).await?;
                }
            }
            // A sender that keeps its socket would otherwise stay on the flow from before the port had a member.
            let opened = opened_udp(state.rules.as_ref(), &rules);
            state.rules = Some(rules);
            FlowCleaner::forget_untranslated(&self.host, opened).await;
        }
        state.queue.settle(&gaps);
        Ok(())
    }

    /// Attaches a container, and cleans up on failure.
    pub(super) async fn attach(
        &self,
        state: &mut State,
        task: &Joining,
    ) -> Result<PathBuf, PlaneError> {
        let attached = self.try_attach(state, task).await;
        if attached.is_err() {
            self.detach(state, &task.task).await;
        }
        attached.map(|()| record::namespace_path(&self.settings.dir, &task.task))
    }

    async fn try_attach(&self, state: &mut State, task: &Joining) -> Result<(), PlaneError> {
        let known = |attachment: &&Attachment| {
            let plan = state.plan.as_ref();
            plan.is_some_and(|plan| plan.networks.contains_key(&attachment.network))
        };
        let mut attachments = task.attachments.iter();
        if let Some(unknown) = attachments.find(|attachment| !known(attachment)) {
            return Err(PlaneError::UnknownNetwork(unknown.network.clone()));
        }
        if let Some(taken) = state.taken_port(task) {
            return Err(PlaneError::PortTaken(
                taken.published,
                taken.protocol.name(),
            ));
        }
        let there = state.containers.get(&task.task);
        if there.is_none_or(|container| container.record.joining != *task) {
            if there.is_some() || Record::is_there(&self.settings.dir, &task.task) {
                self.detach(state, &task.task).await;
            }
            let outside = match task.outside {
                true => {
                    let address = self.outside_address(state).await;
                    let (what, remedy) = (
                        "a task could not be given external access",
                        "remove the cause, and restart the task",
                    );
                    self.problems
                        .note(Topic::Gateway, address.as_ref().err(), what, remedy);
                    Some(address?)
                }
                false => None,
            };
            let joining = task.clone();
            let record = Record { joining, outside };
            // Save the record first, so that everything created afterwards can be found again.
            record.save(&self.settings.dir)?;
            let namespace_path = record::namespace_path(&self.settings.dir, &task.task);
            let container = Container::make(record, &namespace_path).await?;
            let moved = container.macs().any(|mac| {
                let mut networks = state.plan.iter().flat_map(|plan| plan.networks.values());
                networks.any(|segment| segment.remote.get(&mac).is_some())
            });
            state.containers.insert(task.task.clone(), container);
            if moved {
                self.follow_networks(state).await?;
            }
        }
        if let Some(container) = state.containers.get(&task.task) {
            let devices = self.links.some(container.devices()).await?;
            let mut networks = container.networks();
            let missing = networks.find(|id| !devices.contains_key(&plan::bridge(id)));
            if let Some(missing) = missing.cloned() {
                return Err(PlaneError::Missing(missing));
            }
            drop(networks);
            let is_it = |id: &TaskId| *id == task.task;
            let failed = self.follow_containers(state, is_it, &devices).await;
            if let Some((_, error)) = failed.into_iter().next() {
                return Err(error);
            }
        }
        if let Some(gate) = &task.gate {
            super::gates::follow(&state.containers, gate).await?;
        }
        if task.is_alone() {
            return Ok(());
        }
        self.filter(state).await?;
        let mut ports = task.ports.iter();
        let fault = ports.find_map(|port| state.reserved.fault(port));
        fault.map_or(Ok(()), Err)
    }

    /// Chooses the gateway bridge's subnet, and creates the bridge if it is missing.
    async fn create_outside(&self, state: &State) -> Result<Outside, PlaneError> {
        host::prepare(&self.host, &self.links.all().await?, None).await?;
        let subnets = state.planner.iter().flat_map(Planner::subnets);
        let (rules, overlays) = (self.subnet_rules(), subnets.collect());
        let mut outside = Outside::of(rules.choose(&self.links, &self.upstreams, overlays).await?);
        self.follow_outside(&mut outside).await?;
        Ok(outside)
    }

    fn show_outside(&self, outside: Option<&Outside>, is_used: bool) {
        if let Some(local) = self.local.get() {
            let subnet = outside.map(|outside| outside.subnet);
            local.show_tasks_gateway(subnet.map(|subnet| TasksGateway { subnet, is_used }));
        }
    }

    /// Allocates an address on the gateway bridge, which keeps its subnet from then on.
    async fn outside_address(&self, state: &mut State) -> Result<Ipv4Net, PlaneError> {
        let mut outside = match state.outside {
            Some(mut outside) => {
                if self
                    .links
                    .some([outside::BRIDGE.to_owned()])
                    .await?
                    .is_empty()
                {
                    self.follow_outside(&mut outside).await?;
                }
                outside
            }
            None => self.create_outside(state).await?,
        };
        self.show_outside(Some(&outside), true);
        let containers = state.containers.values();
        let used: BTreeSet<_> = containers
            .filter_map(|container| container.record.outside)
            .map(|address| address.addr())
            .collect();
        let address = outside.next(&used)?;
        state.outside = Some(outside);
        Ok(address)
    }

    pub(super) async fn clear(&self, state: &mut State) -> Result<(), PlaneError> {
        let tasks: Vec<TaskId> = state.containers.keys().cloned().collect();
        for task in tasks {
            self.detach(state, &task).await;
        }
        let mut relays = std::mem::take(&mut state.relays);
        relays.follow(&self.host, &mut HostRules::default()).await?;
        *state = State {
            relays,
            ..State::default()
        };
        let nothing = Facts {
            complete: true,
            ..Facts::default()
        };
        state.learn(vec![nothing], &self.settings.node);
        let cleared = self.follow_networks(state).await;
        // Without a plan, nothing is repaired.
        (state.plan, state.planner) = (None, None);
        let filter = self.host.run(nft::remove).await;
        self.show_outside(None, false);
        let outside = self.links.some([outside::BRIDGE.to_owned()]).await?;
        for bridge in outside.values() {
            self.links.delete(bridge).await?;
        }
        filter??;
        self.secure.forget(&self.settings.dir)?;
        cleared
    }

    /// Removes a container's namespace, devices and rules.
    pub(super) async fn detach(&self, state: &mut State, task: &TaskId) {
        let container = self.leave(state, task).await;
        if container.is_none() && !Record::is_there(&self.settings.dir, task) {
            return;
        }
        self.remove(task, container.as_ref()).await;
        if let Some(container) = &container {
            self.follow_fewer_networks(state, container).await;
        }
    }

    /// Blocks all traffic to and from a container. The caller must remove the rest.
    pub(super) async fn leave(&self, state: &mut State, task: &TaskId) -> Option<Container> {
        let container = state.containers.remove(task)?;
        super::gates::leave(&state.containers, &container.record.joining).await;
        let closed = match self.links.some(container.devices()).await {
            Ok(devices) => container::close(&self.links, &devices, task).await,
            Err(error) => Err(error),
        };
        let done = closed.map_err(PlaneError::from);
        if let Err(error) = done.and(self.filter(state).await) {
            let source = &error as &dyn Error;
            tracing::warn!(%task, error = source, "an exited container may still receive traffic");
        }
        let outside = container.record.outside.into_iter();
        let outside = outside.map(|address| address.addr().into()).collect();
        self.flow_cleaner.forget(self.host.clone(), outside);
        Some(container)
    }

    /// Removes the devices, the namespace and the record of a container.
    pub(super) async fn remove(&self, task: &TaskId, container: Option<&Container>) {
        self.socket_store.forget(task).await;
        let dir = &self.settings.dir;
        let devices = match container {
            Some(container) => self.links.some(container.devices()).await,
            None => self.links.all().await,
        };
        let unplugged = match devices {
            Ok(devices) => container::unplug(&self.links, &devices, task).await,
            Err(error) => Err(error),
        };
        let removed = Namespace::remove(&record::namespace_path(dir, task));
        // Remove the record last: as long as it exists, the rest can be found.
        let removed = unplugged.and(removed);
        if let Err(error) = removed.and_then(|()| Record::remove(dir, task)) {
            let source = &error as &dyn Error;
            tracing::warn!(%task, error = source, "cannot remove part of a container's network");
        }
    }

    /// Removes the networks that only this container was keeping.
    pub(super) async fn follow_fewer_networks(&self, state: &mut State, container: &Container) {
        let Some(plan) = &state.plan else {
            return;
        };
        let mut networks = container.networks();
        if networks.any(|network| !plan.networks.contains_key(network))
            && let Err(error) = self.follow_networks(state).await
        {
            let source = &error as &dyn Error;
            tracing::warn!(
                error = source,
                "an unused network may not have been removed"
            );
        }
    }
}
