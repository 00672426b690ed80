//! The work behind [`super::DataPlane`]: one thing at a time, since all of it is about the same few tables of the kernel.

use super::access::Access;
use super::container::{self, Container};
use super::forgetting::Forgetting;
use super::host::{self, Tunnels};
use super::outside::{self, Outside};
use super::parts;
use super::plan::{self, Plan};
use super::planner::Planner;
use super::ports::{Opening, host_rules, opened_udp};
use super::problems::{Failed, Problems, Topic};
use super::record::{self, Record};
use super::relays::Relays;
use super::reserved::Reserved;
use super::subnet::SubnetRules;
use super::view::Views;
use super::{Joining, PlaneError, Settings};
use crate::dns::{Keeping, Upstreams};
use crate::kernel::{Changes, KernelError, Link, Links, Namespace, Tried, sysctl};
use crate::local::{LocalNetworks, Overlay};
use crate::nft::{self, Filter, HostRules};
use crate::secure::Secure;
use futures_util::{StreamExt as _, stream};
use ipnet::Ipv4Net;
use model::doctor::Examination;
use model::network::{Attachment, Facts, Port, TunnelKey};
use model::{NetworkId, NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::future::ready;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use tokio::sync::{Mutex, watch};

/// Containers that are brought up to date at a time. Each takes a thread for a moment, and the kernel does some of it for one
/// after the other anyway.
const CONTAINERS_AT_ONCE: usize = 16;

/// Whom the host itself asks for names.
const NAMESERVERS: &str = "/etc/resolv.conf";

pub(super) struct Shared {
    pub(super) settings: Settings,
    pub(super) host: Namespace,
    /// The kernel may be without it.
    pub(super) has_v6: bool,
    pub(super) links: Links,
    pub(super) secure: Secure,
    keeping: Keeping,
    forgetting: Forgetting,
    upstreams: Upstreams,
    pub(super) state: Mutex<State>,
    /// How often something was mended that somebody else had changed.
    pub(super) repairs: watch::Sender<u64>,
    /// The networks of this host alone.
    pub(super) local: OnceLock<LocalNetworks>,
    pub(super) problems: Problems,
    /// The address by which other nodes know this one, where it is one of its own and not that of the settings.
    known_as: watch::Sender<Option<IpAddr>>,
}

#[derive(Default)]
pub(super) struct State {
    /// None until facts have come: then nothing is taken away from containers that an earlier daemon has attached.
    plan: Option<Plan>,
    /// Who made it.
    planner: Option<Planner>,
    /// Members that were on the plan before, until everyone has forgotten them.
    gone: BTreeMap<NetworkId, BTreeSet<IpAddr>>,
    outside: Option<Outside>,
    views: Views,
    containers: BTreeMap<TaskId, Container>,
    reserved: Reserved,
    relays: Relays,
    /// A table of the packet filter may send somebody where the plan does not.
    pub(super) is_behind: bool,
    /// All devices were in order at the last look, and the plan has needed no others since.
    has_devices: bool,
    /// Where tasks of other hosts are, as it was written last; None when somebody else may have changed that.
    tables: Option<host::Tables>,
    /// What the host's table was told last.
    rules: Option<HostRules>,
    filter: Filter,
    access: Access,
    failed: Failed,
    /// While `swarm doctor` tries the tunnels, its packets pass the same check of senders as those of all networks.
    pub(super) examination: Option<Examination>,
}

impl State {
    /// Takes new facts.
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

    /// A port that is published belongs to another program.
    pub(super) fn lacks_ports(&self) -> bool {
        self.reserved.lacks_some() || self.relays.lacks_some()
    }

    /// A port that leads elsewhere already.
    fn taken_port<'a>(&self, task: &'a Joining) -> Option<&'a Port> {
        let others = self.containers.iter().filter(|(id, _)| **id != task.task);
        let others = others.flat_map(|(_, container)| &container.record.joining.ports);
        let others = others.map(|port| (port.protocol, port.published));
        let openings = self.plan.iter().flat_map(Plan::openings);
        let taken: BTreeSet<_> = others.chain(openings.map(Opening::port)).collect();
        let mut ports = task.ports.iter();
        ports.find(|port| taken.contains(&(port.protocol, port.published)))
    }

    /// What containers that are no tasks see of each network.
    fn overlays(&self) -> BTreeMap<String, Overlay> {
        let networks = self.plan.iter().flat_map(|plan| &plan.networks);
        let overlays = networks.map(|(id, segment)| {
            let (names, services) = (Arc::clone(&segment.names), segment.services.clone());
            (id.to_string(), Overlay { names, services })
        });
        overlays.collect()
    }

    /// Managers have said what there should be.
    pub(super) fn knows(&self) -> bool {
        self.plan.is_some()
    }

    /// Somebody may have changed devices and neighbours.
    pub(super) fn distrust_tables(&mut self) {
        self.tables = None;
    }

    /// Somebody else has changed the host's table.
    pub(super) fn distrust_filter(&mut self) {
        self.rules = None;
        self.filter.distrust();
    }

    /// Whether programs in containers have flushed their rules.
    pub(super) fn notice_flushes(&mut self) -> bool {
        let flushed = self.containers.values_mut().map(Container::notice_flush);
        flushed.filter(|flushed| *flushed).count() > 0
    }

    /// The hosts that encrypted tunnels lead to.
    pub(super) fn secure(&self) -> Option<&plan::SecurePlan> {
        self.plan.as_ref()?.secure.as_ref()
    }

    /// Containers that have a resolver.
    pub(super) fn with_resolver(&self) -> impl Iterator<Item = (TaskId, Namespace)> {
        let containers = self.containers.iter();
        let containers = containers.filter(|(_, container)| !container.record.joining.is_alone());
        containers.map(|(task, container)| (task.clone(), container.namespace()))
    }

    /// Where the container of a task is.
    pub(super) fn namespace(&self, task: &TaskId) -> Option<Namespace> {
        self.containers.get(task).map(Container::namespace)
    }
}

impl Shared {
    pub(super) async fn open(settings: Settings) -> Result<Shared, PlaneError> {
        // Before anything is awaited: later it may be another thread.
        let host = Namespace::current()?;
        let dir = &settings.dir;
        fs::create_dir_all(dir).tried(|| format!("make the directory {}", dir.display()))?;
        let links = Links::open(&host).await?;
        let mut kept = match &settings.holder {
            Some(holder) => holder.kept().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "what came to this host's sockets while no daemon was there is lost");
                Vec::new()
            }),
            None => Vec::new(),
        };
        let mut state = State {
            relays: Relays::open(settings.holder.clone(), &mut kept),
            ..State::default()
        };
        let keeping = Keeping::by(settings.holder.clone());
        let mut left = Keeping::left(kept);
        for (record, namespace) in Record::all(dir)? {
            if let Some(address) = record.outside {
                state.outside.get_or_insert(Outside::of(address));
            }
            let task = record.joining.task.clone();
            let container = Container::adopt(record, namespace, left.remove(&task));
            state.containers.insert(task, container);
        }
        for task in left.keys() {
            keeping.forget(task).await;
        }
        Ok(Shared {
            secure: Secure::open(&settings.dir, &links).await?,
            has_v6: sysctl::has_v6(),
            settings,
            host,
            links,
            keeping,
            forgetting: Forgetting::start(),
            upstreams: Upstreams::of_file(NAMESERVERS.into()),
            state: Mutex::new(state),
            repairs: watch::Sender::new(0),
            local: OnceLock::new(),
            problems: Problems::default(),
            known_as: watch::Sender::new(None),
        })
    }

    pub(super) fn subnet_rules(&self) -> SubnetRules {
        self.local.get().map(SubnetRules::of).unwrap_or_default()
    }

    /// What happens to the host's network.
    pub(super) async fn changes(&self) -> Result<Changes, KernelError> {
        Changes::of(&self.host, nft::TABLE).await
    }

    /// Brings the kernel to what the state has learned. When only members and services have changed, that costs as much as the
    /// change: what others may have done meanwhile is left to the guard.
    pub(super) async fn update(&self, state: &mut State) -> Result<(), PlaneError> {
        if state.has_devices && !state.is_behind && self.update_members(state).await {
            return self.finish(state, false).await;
        }
        self.follow(state).await
    }

    /// False when it takes a look at everything.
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
            if !container.update(&view) {
                return false;
            }
            // The kernel has worked on this thread.
            tokio::task::yield_now().await;
        }
        true
    }

    /// Brings the host's devices and all containers to what the state says. What fails holds up nothing else.
    pub(super) async fn follow(&self, state: &mut State) -> Result<(), PlaneError> {
        let result = self.follow_all(state).await;
        let problems = state.failed.problems(&state.access, result.as_ref().err());
        self.problems.set(Topic::Networks, problems);
        result
    }

    async fn follow_all(&self, state: &mut State) -> Result<(), PlaneError> {
        // Until all of it is done.
        (state.is_behind, state.has_devices) = (true, false);
        // Others may have changed something since the last time.
        let has_gateway = self.links.look().await?.contains_key(outside::BRIDGE);
        if has_gateway && state.outside.is_none() {
            // As long as it stays it is among the problems.
            let _ = self.subnet_rules().remove_misplaced(&self.links).await;
        }
        self.choose_tunnel_address(&state.access).await?;
        // The filter first: nothing may come to encrypted networks by another way, not even for a moment.
        let is_secure = state
            .plan
            .as_ref()
            .is_some_and(|plan| plan.secure.is_some());
        let sealed = match is_secure {
            true => self.filter(state).await,
            false => Ok(()),
        };
        let mut result = sealed.and(self.follow_networks(state).await);
        if let Some(outside) = &state.outside {
            result = result.and(self.follow_outside(outside).await);
        }
        let all = self.links.known().await?;
        let followed = self.follow_containers(state, |_| true, &all).await;
        let mut is_behind = false;
        for (task, error) in followed {
            is_behind = true;
            let source = &error as &dyn Error;
            tracing::warn!(%task, error = source, "the network of a container is not as it should be");
            result = result.and(Err(error));
        }
        state.has_devices = result.is_ok();
        result.and(self.finish(state, is_behind).await)
    }

    /// What follows devices and containers, of which some may be behind: plain containers, the host's table, connections.
    async fn finish(&self, state: &mut State, is_behind: bool) -> Result<(), PlaneError> {
        for container in state.containers.values() {
            let gone = container.neighbours_among(&state.gone);
            self.forgetting.forget(container.namespace(), gone);
        }
        if let Some(local) = self.local.get() {
            local.follow_overlays(state.overlays(), &state.gone).await;
        }
        let filtered = self.filter(state).await;
        state.is_behind = is_behind || filtered.is_err();
        // The host leads to members of published ports.
        let gone = state.gone.values().flatten().copied().collect();
        self.forgetting.forget(self.host.clone(), gone);
        // Who still follows the last plan may choose them again.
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
            true => match secure.take() {
                Some(Err(error)) => Err(PlaneError::Insecure(Box::new(error))),
                Some(Ok(Some(tunnels))) => Ok(tunnels),
                Some(Ok(None)) | None => Err(PlaneError::NoEncryption),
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

    /// The tunnels of encrypted networks, as long as there are any.
    async fn secure_tunnels(
        &self,
        state: &State,
        plan: &Plan,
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

    /// Other nodes take packets only from the address that they know, and a host may have several.
    async fn choose_tunnel_address(&self, access: &Access) -> Result<(), KernelError> {
        let differs = |own: &IpAddr| !own.is_loopback() && Some(*own) != (self.settings.tunnel)();
        let mut known_as = access.own_address().filter(differs);
        if let Some(own) = known_as {
            // Behind NAT it is the router's.
            let mut addresses = self.links.addresses().await?.into_iter();
            known_as = addresses
                .any(|owned| owned.address.addr() == own)
                .then_some(own);
        }
        self.known_as.send_replace(known_as);
        Ok(())
    }

    /// The host may have got another address.
    pub(super) fn tunnels(&self) -> Result<Tunnels, PlaneError> {
        let known_as = *self.known_as.borrow();
        let address = known_as.or_else(|| (self.settings.tunnel)());
        Ok(Tunnels {
            address: address.ok_or(PlaneError::NoTunnelAddress)?,
        })
    }

    async fn follow_outside(&self, outside: &Outside) -> Result<(), PlaneError> {
        let all = self.links.known().await?;
        // Without a way to the managers there is none whose packets would have to fit.
        let mtu = match self.tunnels() {
            Ok(tunnels) => host::underlay_mtu(&self.links, &all, tunnels).await?,
            Err(_) => u32::MAX,
        };
        outside.follow(&self.links, &self.host, &all, mtu).await
    }

    /// Brings containers up to date, several at a time. Returns what failed.
    async fn follow_containers(
        &self,
        state: &mut State,
        which: impl Fn(&TaskId) -> bool,
        all: &BTreeMap<String, Link>,
    ) -> Vec<(TaskId, PlaneError)> {
        let none = Plan::default();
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
                let done = container.follow(links, all, &view, outside, upstreams, &self.keeping);
                done.await.err().map(|error| (task.clone(), error))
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
        if state.rules.as_ref() != Some(&rules) {
            match rules == HostRules::default() {
                // A kernel without a packet filter has no table, either.
                true => {
                    state.filter.distrust();
                    drop(self.host.run(nft::remove).await);
                }
                false => {
                    parts::filter_host(&self.host, &mut state.filter, rules.clone()).await?;
                }
            }
            // A sender that keeps its socket would stay with the flow that began while the port led nowhere.
            let opened = opened_udp(state.rules.as_ref(), &rules);
            state.rules = Some(rules);
            Forgetting::forget_untranslated(&self.host, opened).await;
        }
        Ok(())
    }

    /// Attaches a container, or leaves nothing of it.
    pub(super) async fn attach(
        &self,
        state: &mut State,
        task: &Joining,
    ) -> Result<PathBuf, PlaneError> {
        let attached = self.try_attach(state, task).await;
        if attached.is_err() {
            self.detach(state, &task.task).await;
        }
        attached.map(|()| record::place(&self.settings.dir, &task.task))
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
                        "a task got no way out of this host",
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
            // First the record: whatever is made after it is found again.
            record.save(&self.settings.dir)?;
            let place = record::place(&self.settings.dir, &task.task);
            let container = Container::make(record, &place).await?;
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
        if task.is_alone() {
            return Ok(());
        }
        self.filter(state).await?;
        let mut ports = task.ports.iter();
        let fault = ports.find_map(|port| state.reserved.fault(port));
        fault.map_or(Ok(()), Err)
    }

    /// A free address on the bridge that leads outside, which is made for the first one.
    async fn outside_address(&self, state: &mut State) -> Result<Ipv4Net, PlaneError> {
        let bridge = self.links.some([outside::BRIDGE.to_owned()]).await?;
        let mut outside = match state.outside {
            Some(outside) => outside,
            None => {
                host::prepare(&self.host, &self.links.all().await?, None).await?;
                let subnets = state.planner.iter().flat_map(Planner::subnets);
                let (rules, overlays) = (self.subnet_rules(), subnets.collect());
                Outside::of(rules.choose(&self.links, &self.upstreams, overlays).await?)
            }
        };
        if state.outside.is_none() || bridge.is_empty() {
            self.follow_outside(&outside).await?;
        }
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
        // Nothing is repaired from now on.
        (state.plan, state.planner) = (None, None);
        let filter = self.host.run(nft::remove).await;
        let outside = self.links.some([outside::BRIDGE.to_owned()]).await?;
        for bridge in outside.values() {
            self.links.delete(bridge).await?;
        }
        filter??;
        self.secure.forget(&self.settings.dir)?;
        cleared
    }

    /// Removes a container with all that leads to it.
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

    /// Nothing comes to a container from then on, and nothing from it. What is left of it is its caller's.
    pub(super) async fn leave(&self, state: &mut State, task: &TaskId) -> Option<Container> {
        let container = state.containers.remove(task)?;
        let closed = match self.links.some(container.devices()).await {
            Ok(devices) => container::close(&self.links, &devices, task).await,
            Err(error) => Err(error),
        };
        let done = closed.map_err(PlaneError::from);
        if let Err(error) = done.and(self.filter(state).await) {
            let source = &error as &dyn Error;
            tracing::warn!(%task, error = source, "a container that has ended may be taken for one that runs");
        }
        let outside = container.record.outside.into_iter();
        let outside = outside.map(|address| address.addr().into()).collect();
        self.forgetting.forget(self.host.clone(), outside);
        Some(container)
    }

    /// Removes the devices, the namespace and the record of a container.
    pub(super) async fn remove(&self, task: &TaskId, container: Option<&Container>) {
        self.keeping.forget(task).await;
        let dir = &self.settings.dir;
        let devices = match container {
            Some(container) => self.links.some(container.devices()).await,
            None => self.links.all().await,
        };
        let unplugged = match devices {
            Ok(devices) => container::unplug(&self.links, &devices, task).await,
            Err(error) => Err(error),
        };
        let removed = Namespace::remove(&record::place(dir, task));
        // The record last: as long as it is there, the rest is found.
        let removed = unplugged.and(removed);
        if let Err(error) = removed.and_then(|()| Record::remove(dir, task)) {
            let source = &error as &dyn Error;
            tracing::warn!(%task, error = source, "a part of a container's network stays");
        }
    }

    /// It may have been the last reason to keep its networks.
    pub(super) async fn follow_fewer_networks(&self, state: &mut State, container: &Container) {
        let Some(plan) = &state.plan else {
            return;
        };
        let mut networks = container.networks();
        if networks.any(|network| !plan.networks.contains_key(network))
            && let Err(error) = self.follow_networks(state).await
        {
            let source = &error as &dyn Error;
            tracing::warn!(error = source, "a network that nobody needs may stay");
        }
    }
}
