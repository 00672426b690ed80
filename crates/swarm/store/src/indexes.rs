//! Indexes over the tables. All are derived from the objects, so a snapshot does not carry them.

use crate::local_volumes::Expansions;
use crate::routes::RouteIndex;
use crate::volume_users::VolumeUsers;
use crate::{GenericUse, Usage};
use model::network::{Attachment, Endpoint, Protocol, PublishMode};
use model::{
    Network, NetworkId, NodeId, SecretOrConfig, SecretOrConfigId, SecretOrConfigKind, Service,
    ServiceId, ServiceSpec, SlotKey, Task, TaskId, TaskState, secret_or_config,
};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Indexes {
    /// Services by lower-case name.
    pub(crate) names: BTreeMap<String, ServiceId>,
    /// Global services and global jobs.
    pub(crate) global: BTreeSet<ServiceId>,
    /// Services that wait for their dependencies.
    pub(crate) waiting: BTreeSet<ServiceId>,
    /// The services by their stack, without one-off jobs.
    pub(crate) in_stack: BTreeMap<String, BTreeSet<ServiceId>>,
    /// The services that [share a host](model::stack::sharing_host), by their stack.
    pub(crate) sharing_host: BTreeMap<String, BTreeSet<ServiceId>>,
    /// Secrets and configs by lower-case name.
    pub(crate) secret_or_config_names: BTreeMap<(SecretOrConfigKind, String), SecretOrConfigId>,
    /// Networks by name.
    pub(crate) network_names: BTreeMap<String, NetworkId>,
    /// The owner of each address on each network.
    pub(crate) taken: BTreeMap<(NetworkId, IpAddr), AddressOwner>,
    /// Ingress ports, with their service.
    pub(crate) ports: BTreeMap<(Protocol, u16), ServiceId>,
    /// The services with routes, and those that publish the routers' ports.
    pub(crate) routes: RouteIndex,
    /// The services whose current spec uses each secret or config. Unused ones have no entry.
    pub(crate) secret_or_config_users: BTreeMap<SecretOrConfigId, BTreeSet<ServiceId>>,
    /// Tasks by service, including removed services.
    pub(crate) services: BTreeMap<ServiceId, OfService>,
    /// Tasks by node, including removed nodes.
    pub(crate) nodes: BTreeMap<NodeId, OnNode>,
    /// The nodes that have copies of each volume.
    pub(crate) copies: BTreeMap<String, BTreeSet<NodeId>>,
    /// The nodes that have unsettled copies of each volume.
    pub(crate) unsettled: BTreeMap<String, BTreeSet<NodeId>>,
    /// The nodes that have reported data under each volume's name.
    pub(crate) data: BTreeMap<String, BTreeSet<NodeId>>,
    /// The stamps that nodes have reported, by the volume's name.
    pub(crate) stamps: BTreeMap<String, BTreeMap<NodeId, String>>,
    /// The local volumes of tasks and slots with templates.
    pub(crate) expansions: Expansions,
    /// Wanted tasks in state NEW.
    pub(crate) new: BTreeMap<TaskId, Arc<Task>>,
    /// Wanted tasks in state PENDING, by service and spec version.
    pub(crate) pending: BTreeMap<(ServiceId, u64), Group>,
}

/// The owner of an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressOwner {
    /// A service, as its virtual address.
    Service(ServiceId),
    /// A task that may run.
    Task(TaskId),
    /// A host itself.
    Node(NodeId),
    /// The standalone container with this ID on a node.
    StandaloneContainer(NodeId, String),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct OfService {
    /// Per slot, oldest first.
    pub(crate) slots: BTreeMap<SlotKey, Vec<Arc<Task>>>,
    /// Active tasks per node. Nodes with none have no entry.
    pub(crate) active: BTreeMap<NodeId, u64>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct OnNode {
    pub(crate) tasks: BTreeMap<TaskId, Arc<Task>>,
    pub(crate) usage: Usage,
    pub(crate) generic: GenericUse,
    pub(crate) users: VolumeUsers,
}

/// Tasks of one service and spec version, by slot and id.
pub(crate) type Group = BTreeMap<(u64, TaskId), Arc<Task>>;

fn addresses(attachments: &[Attachment]) -> impl Iterator<Item = (NetworkId, IpAddr)> {
    attachments.iter().flat_map(|attachment| {
        let addresses = attachment.addresses.iter();
        addresses.map(|address| (attachment.network.clone(), address.addr()))
    })
}

/// The addresses that are stored in the network object itself.
fn own_addresses(network: &Network) -> impl Iterator<Item = (NetworkId, IpAddr, AddressOwner)> {
    let hosts = network.hosts.iter();
    let hosts = hosts.map(|host| (&host.addresses, AddressOwner::Node(host.node.clone())));
    let standalone_containers = network.standalone_containers.iter();
    let standalone_containers = standalone_containers.map(|(id, g)| {
        (
            &g.addresses,
            AddressOwner::StandaloneContainer(g.node.clone(), id.clone()),
        )
    });
    hosts
        .chain(standalone_containers)
        .flat_map(move |(addresses, owner)| {
            let addresses = addresses.iter();
            addresses.map(move |address| (network.id.clone(), address.addr(), owner.clone()))
        })
}

/// A service's ingress ports.
fn published(endpoint: &Endpoint) -> impl Iterator<Item = (Protocol, u16)> {
    let ports = endpoint.ports.iter();
    let ports = ports.filter(|port| port.mode == PublishMode::Ingress);
    ports.map(|port| (port.protocol, port.published))
}

/// The secrets and configs of a spec's tasks and routes.
pub(crate) fn secrets_and_configs_of(spec: &ServiceSpec) -> Vec<SecretOrConfigId> {
    let mut used = secret_or_config::used_by(&spec.task.container);
    used.extend(spec.route_secrets().cloned());
    used
}

fn age(task: &Task) -> (u64, &TaskId) {
    (task.meta.version, &task.id)
}

impl Indexes {
    /// The indexes by stack that list a service with this spec, each with its key.
    fn by_stack<'a>(
        &'a mut self,
        spec: &'a model::ServiceSpec,
    ) -> impl Iterator<Item = (&'a mut BTreeMap<String, BTreeSet<ServiceId>>, &'a str)> {
        let stack = model::stack::of(&spec.labels).filter(|_| !spec.is_one_off_job());
        let all = [
            (&mut self.in_stack, stack),
            (&mut self.sharing_host, model::stack::sharing_host(spec)),
        ];
        all.into_iter()
            .filter_map(|(index, key)| Some((index, key?)))
    }

    pub(crate) fn network_changed(&mut self, old: Option<&Network>, new: Option<&Network>) {
        if let Some(old) = old {
            self.network_names.remove(&old.spec.name);
            for (network, address, _) in own_addresses(old) {
                self.taken.remove(&(network, address));
            }
        }
        if let Some(new) = new {
            let name = new.spec.name.clone();
            self.network_names.insert(name, new.id.clone());
            for (network, address, owner) in own_addresses(new) {
                self.taken.insert((network, address), owner);
            }
        }
    }

    pub(crate) fn taken_on<'a>(
        &'a self,
        network: &NetworkId,
    ) -> impl Iterator<Item = (IpAddr, &'a AddressOwner)> + use<'a> {
        let network = network.clone();
        // The lowest address of all.
        let first = (network.clone(), IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let from = self.taken.range(first..);
        let of_network = from.take_while(move |((id, _), _)| *id == network);
        of_network.map(|((_, address), owner)| (*address, owner))
    }

    fn take_addresses(&mut self, attachments: &[Attachment], owner: &AddressOwner) {
        for (network, address) in addresses(attachments) {
            self.taken.insert((network, address), owner.clone());
        }
    }

    fn release_addresses(&mut self, attachments: &[Attachment]) {
        for taken in addresses(attachments) {
            self.taken.remove(&taken);
        }
    }

    pub(crate) fn service_changed(&mut self, old: Option<&Service>, new: Option<&Service>) {
        self.routes.service_changed(old, new);
        self.expansions.service_changed(old, new);
        if let Some(old) = old {
            self.names.remove(&old.spec.name.to_ascii_lowercase());
            self.release_addresses(&old.endpoint.addresses);
            for port in published(&old.endpoint) {
                self.ports.remove(&port);
            }
            self.global.remove(&old.id);
            self.waiting.remove(&old.id);
            for (index, stack) in self.by_stack(&old.spec) {
                if let Some(members) = index.get_mut(stack)
                    && members.remove(&old.id)
                    && members.is_empty()
                {
                    index.remove(stack);
                }
            }
            let specs = old.specs_in_use();
            for id in specs.flat_map(|spec| secrets_and_configs_of(spec)) {
                if let Some(users) = self.secret_or_config_users.get_mut(&id) {
                    users.remove(&old.id);
                    if users.is_empty() {
                        self.secret_or_config_users.remove(&id);
                    }
                }
            }
        }
        if let Some(new) = new {
            self.names
                .insert(new.spec.name.to_ascii_lowercase(), new.id.clone());
            let owner = AddressOwner::Service(new.id.clone());
            self.take_addresses(&new.endpoint.addresses, &owner);
            for port in published(&new.endpoint) {
                self.ports.insert(port, new.id.clone());
            }
            if new.dependency_wait.is_some() {
                self.waiting.insert(new.id.clone());
            }
            for (index, stack) in self.by_stack(&new.spec) {
                let members = index.entry(stack.into()).or_default();
                members.insert(new.id.clone());
            }
            if new.spec.mode.is_global() {
                self.global.insert(new.id.clone());
            }
            let specs = new.specs_in_use();
            for id in specs.flat_map(|spec| secrets_and_configs_of(spec)) {
                let users = self.secret_or_config_users.entry(id).or_default();
                users.insert(new.id.clone());
            }
        }
    }

    pub(crate) fn secret_or_config_changed(
        &mut self,
        old: Option<&SecretOrConfig>,
        new: Option<&SecretOrConfig>,
    ) {
        let name = |p: &SecretOrConfig| (p.kind, p.spec.name.to_ascii_lowercase());
        if let Some(old) = old {
            self.secret_or_config_names.remove(&name(old));
        }
        if let Some(new) = new {
            self.secret_or_config_names
                .insert(name(new), new.id.clone());
        }
    }

    pub(crate) fn task_changed(&mut self, old: Option<&Arc<Task>>, new: Option<&Arc<Task>>) {
        self.expansions.task_changed(old, new);
        if let Some(old) = old {
            self.leave_queues(old);
            if old.may_run() {
                self.release_addresses(&old.attachments);
            }
            self.leave_node(old, new.and_then(|n| n.node.as_ref()));
            if new.is_none() {
                self.leave_slot(old);
            }
        }
        if let Some(new) = new {
            self.enter_slot(new);
            self.enter_node(new);
            self.enter_queues(new);
            if new.may_run() {
                let owner = AddressOwner::Task(new.id.clone());
                self.take_addresses(&new.attachments, &owner);
            }
        }
        self.users_changed(old, new);
    }

    fn enter_slot(&mut self, task: &Arc<Task>) {
        let of_service = self.services.entry(task.service.clone()).or_default();
        let slot = of_service.slots.entry(task.slot_key()).or_default();
        match slot.binary_search_by(|t| age(t).cmp(&age(task))) {
            Ok(at) => slot[at] = task.clone(),
            Err(at) => slot.insert(at, task.clone()),
        }
    }

    fn leave_slot(&mut self, task: &Task) {
        let Some(of_service) = self.services.get_mut(&task.service) else {
            return;
        };
        let key = task.slot_key();
        if let Some(slot) = of_service.slots.get_mut(&key) {
            slot.retain(|t| t.id != task.id);
            if slot.is_empty() {
                of_service.slots.remove(&key);
            }
        }
        if of_service.slots.is_empty() {
            self.services.remove(&task.service);
        }
    }

    fn enter_node(&mut self, task: &Arc<Task>) {
        let Some(node) = &task.node else { return };
        let on_node = self.nodes.entry(node.clone()).or_default();
        on_node.tasks.insert(task.id.clone(), task.clone());
        if !task.holds_resources() {
            return;
        }
        on_node.usage.add(task);
        on_node.generic.add(&task.generic);
        if task.is_wanted() {
            let of_service = self.services.entry(task.service.clone()).or_default();
            *of_service.active.entry(node.clone()).or_default() += 1;
        }
    }

    /// Subtracts the task from its node's usage, and removes it from the node's list unless it stays there.
    fn leave_node(&mut self, task: &Task, next: Option<&NodeId>) {
        let Some(node) = &task.node else { return };
        if let Some(on_node) = self.nodes.get_mut(node) {
            if task.holds_resources() {
                on_node.usage.subtract(task);
                on_node.generic.subtract(&task.generic);
            }
            if next != Some(node) {
                on_node.tasks.remove(&task.id);
                if on_node.tasks.is_empty() {
                    self.nodes.remove(node);
                }
            }
        }
        if task.holds_resources()
            && task.is_wanted()
            && let Some(of_service) = self.services.get_mut(&task.service)
            && let Some(active) = of_service.active.get_mut(node)
        {
            *active -= 1;
            if *active == 0 {
                of_service.active.remove(node);
            }
        }
    }

    fn enter_queues(&mut self, task: &Arc<Task>) {
        if !task.is_wanted() {
            return;
        }
        match task.status.state {
            TaskState::New => {
                self.new.insert(task.id.clone(), task.clone());
            }
            TaskState::Pending => {
                let group = (task.service.clone(), task.spec_version);
                let key = (task.slot, task.id.clone());
                self.pending
                    .entry(group)
                    .or_default()
                    .insert(key, task.clone());
            }
            _ => {}
        }
    }

    fn leave_queues(&mut self, task: &Task) {
        if !task.is_wanted() {
            return;
        }
        match task.status.state {
            TaskState::New => {
                self.new.remove(&task.id);
            }
            TaskState::Pending => {
                let group = (task.service.clone(), task.spec_version);
                if let Some(tasks) = self.pending.get_mut(&group) {
                    tasks.remove(&(task.slot, task.id.clone()));
                    if tasks.is_empty() {
                        self.pending.remove(&group);
                    }
                }
            }
            _ => {}
        }
    }
}
