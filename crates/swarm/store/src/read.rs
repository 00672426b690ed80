//! Read views. A lookup is O(log n); objects come as shared pointers and are never copied.

use crate::{AddressOwner, AppliedRequest, GenericUse, Store, Usage};
use model::change::RequestId;
use model::network::Protocol;
use model::{
    Cluster, Network, NetworkId, Node, NodeId, SecretOrConfig, SecretOrConfigId,
    SecretOrConfigKind, Service, ServiceId, SlotKey, Task, TaskId, Timestamp,
};
use std::net::IpAddr;
use std::sync::Arc;

impl Store {
    /// The cluster object; absent before the cluster's first entry.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.tables.cluster()
    }

    /// The service with this id.
    pub fn service(&self, id: &ServiceId) -> Option<&Arc<Service>> {
        self.tables.services.get(id)
    }

    /// The services whose names begin with `prefix`, in any case.
    pub fn services_with_prefix(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = &Arc<Service>> + use<'_> {
        let prefix = prefix.to_ascii_lowercase();
        let from = self.tables.indexes.names.range(prefix.clone()..);
        let named = from.take_while(move |(name, _)| name.starts_with(&prefix));
        named.filter_map(|(_, id)| self.service(id))
    }
    /// All services, by id.
    pub fn services(&self) -> impl ExactSizeIterator<Item = &Arc<Service>> {
        self.tables
            .services
            .values()
            .inspect(move |_| self.count_steps(1))
    }
    /// The service with this name, ignoring case.
    pub fn service_by_name(&self, name: &str) -> Option<&Arc<Service>> {
        self.count_steps(1);
        let id = self.tables.indexes.names.get(&name.to_ascii_lowercase())?;
        self.tables.services.get(id)
    }

    /// The floating address on whose holder the tasks of this job run.
    pub fn address_of_job(&self, job: &Service) -> Option<&model::address::FloatingAddress> {
        let cluster = self.cluster().filter(|_| job.spec.mode.is_job())?;
        cluster.routing.address_of_job(&job.spec.name)
    }

    /// Services that wait for their dependencies, by id.
    pub fn waiting_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.tables.indexes.waiting.iter();
        ids.filter_map(|id| self.tables.services.get(id))
    }

    /// Global services and global jobs, by ID. A change to any node affects all of them.
    pub fn global_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let ids = self.tables.indexes.global.iter();
        ids.filter_map(|id| self.tables.services.get(id))
    }

    /// The network with this id.
    pub fn network(&self, id: &NetworkId) -> Option<&Arc<Network>> {
        self.tables.networks.get(id)
    }
    /// All networks, by id.
    pub fn networks(&self) -> impl ExactSizeIterator<Item = &Arc<Network>> {
        self.tables.networks.values()
    }
    /// The network with this name.
    pub fn network_by_name(&self, name: &str) -> Option<&Arc<Network>> {
        let id = self.tables.indexes.network_names.get(name)?;
        self.tables.networks.get(id)
    }
    /// The owner of an address on a network.
    pub fn address_owner(&self, network: &NetworkId, address: IpAddr) -> Option<&AddressOwner> {
        let taken = (network.clone(), address);
        self.tables.indexes.taken.get(&taken)
    }
    /// The addresses in use on a network, in order.
    pub fn taken_on<'a>(
        &'a self,
        network: &NetworkId,
    ) -> impl Iterator<Item = (IpAddr, &'a AddressOwner)> + use<'a> {
        self.tables.indexes.taken_on(network)
    }
    /// The service that publishes this ingress port.
    pub fn publisher(&self, protocol: Protocol, port: u16) -> Option<&ServiceId> {
        self.tables.indexes.ports.get(&(protocol, port))
    }

    /// The secret or config with this id.
    pub fn secret_or_config(&self, id: &SecretOrConfigId) -> Option<&Arc<SecretOrConfig>> {
        self.tables.secrets_and_configs.get(id)
    }
    /// All secrets, or all configs, by id.
    pub fn secrets_and_configs(
        &self,
        kind: SecretOrConfigKind,
    ) -> impl Iterator<Item = &Arc<SecretOrConfig>> {
        let secrets_and_configs = self.tables.secrets_and_configs.values();
        secrets_and_configs.filter(move |p| p.kind == kind)
    }
    /// The secret or config with this name, ignoring case.
    pub fn secret_or_config_by_name(
        &self,
        kind: SecretOrConfigKind,
        name: &str,
    ) -> Option<&Arc<SecretOrConfig>> {
        let key = (kind, name.to_ascii_lowercase());
        let id = self.tables.indexes.secret_or_config_names.get(&key)?;
        self.tables.secrets_and_configs.get(id)
    }
    /// The services whose current spec uses a secret or config, by ID.
    pub fn services_using<'a>(
        &'a self,
        id: &SecretOrConfigId,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let users = self.tables.indexes.secret_or_config_users.get(id);
        let ids = users.into_iter().flatten();
        ids.filter_map(|id| self.tables.services.get(id))
    }

    /// The task with this id.
    pub fn task(&self, id: &TaskId) -> Option<&Arc<Task>> {
        self.tables.tasks.get(id)
    }
    /// Whether a task is wanted, and its service is not removed.
    pub fn is_meant_to_run(&self, id: &TaskId) -> bool {
        self.tables.is_meant_to_run(id)
    }
    /// The [`Task::predecessor`] that `task` still waits for, and whose ports and reservations it may therefore share.
    pub fn predecessor(&self, task: &Task) -> Option<&Arc<Task>> {
        self.tables.predecessor(task)
    }
    /// All tasks, by id.
    pub fn tasks(&self) -> impl ExactSizeIterator<Item = &Arc<Task>> {
        self.tables
            .tasks
            .values()
            .inspect(move |_| self.count_steps(1))
    }
    /// The tasks of a service (even a removed one), by slot, oldest first within a slot.
    pub fn tasks_of_service<'a>(
        &'a self,
        id: &ServiceId,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        self.slots_of_service(id).flat_map(|(_, tasks)| tasks)
    }
    /// Slots of a service that have tasks, in order, each with its tasks, oldest first.
    pub fn slots_of_service<'a>(
        &'a self,
        id: &ServiceId,
    ) -> impl Iterator<Item = (SlotKey, &'a [Arc<Task>])> + use<'a> {
        let of_service = self.tables.indexes.services.get(id);
        let slots = of_service.into_iter().flat_map(|s| s.slots.iter());
        let slots = slots.inspect(move |(_, tasks)| self.count_steps(tasks.len()));
        slots.map(|(slot, tasks)| (slot.clone(), tasks.as_slice()))
    }
    /// The number of [`Store::slots_of_service`].
    pub fn slot_count(&self, id: &ServiceId) -> usize {
        let of_service = self.tables.indexes.services.get(id);
        of_service.map_or(0, |of_service| of_service.slots.len())
    }
    /// Tasks of one slot, oldest first.
    pub fn tasks_in_slot(&self, id: &ServiceId, slot: &SlotKey) -> &[Arc<Task>] {
        let of_service = self.tables.indexes.services.get(id);
        of_service
            .and_then(|s| s.slots.get(slot))
            .map_or(&[], Vec::as_slice)
    }
    /// The IDs of the services that have tasks, in order, including removed services.
    pub fn services_with_tasks(&self) -> impl Iterator<Item = &ServiceId> {
        self.tables.indexes.services.keys()
    }
    /// The tasks that are or were placed on a node (even a removed one), or are bound to it, by ID.
    pub fn tasks_on_node<'a>(
        &'a self,
        id: &NodeId,
    ) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
        let on_node = self.tables.indexes.nodes.get(id);
        let tasks = on_node.into_iter().flat_map(|n| n.tasks.values());
        tasks.inspect(move |_| self.count_steps(1))
    }
    /// Wanted tasks in state NEW, by id: the allocator's work.
    pub fn new_tasks(&self) -> impl ExactSizeIterator<Item = &Arc<Task>> {
        self.tables
            .indexes
            .new
            .values()
            .inspect(move |_| self.count_steps(1))
    }
    /// Wanted tasks in state PENDING, grouped by service and spec version, by slot within a group: the
    /// scheduler's work. Tasks of a group share one spec.
    pub fn pending_groups(
        &self,
    ) -> impl Iterator<Item = (&ServiceId, u64, impl ExactSizeIterator<Item = &Arc<Task>>)> {
        let groups = self.tables.indexes.pending.iter();
        groups.map(|((service, version), tasks)| (service, *version, tasks.values()))
    }
    /// All tasks of [`Store::pending_groups`].
    pub fn pending_tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.pending_groups().flat_map(|(_, _, tasks)| tasks)
    }

    /// The node with this id.
    pub fn node(&self, id: &NodeId) -> Option<&Arc<Node>> {
        self.tables.nodes.get(id)
    }
    /// All nodes, by id.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Arc<Node>> {
        self.tables
            .nodes
            .values()
            .inspect(move |_| self.count_steps(1))
    }
    /// The total usage of the tasks on a node.
    pub fn node_usage(&self, id: &NodeId) -> Usage {
        let on_node = self.tables.indexes.nodes.get(id);
        on_node.map(|n| n.usage).unwrap_or_default()
    }
    /// The generic resources that a node's tasks use; absent if they use none.
    pub fn generic_use(&self, id: &NodeId) -> Option<&GenericUse> {
        let on_node = self.tables.indexes.nodes.get(id)?;
        Some(&on_node.generic).filter(|generic| !generic.is_empty())
    }
    /// The number of a service's tasks on a node that are placed, not terminal, and still wanted.
    pub fn active_on(&self, service: &ServiceId, node: &NodeId) -> u64 {
        let of_service = self.tables.indexes.services.get(service);
        of_service
            .and_then(|s| s.active.get(node))
            .copied()
            .unwrap_or(0)
    }
    /// The nodes with active tasks of a service, by ID, each with its [`Store::active_on`] count.
    pub fn active_nodes<'a>(
        &'a self,
        service: &ServiceId,
    ) -> impl Iterator<Item = (&'a NodeId, u64)> + use<'a> {
        let of_service = self.tables.indexes.services.get(service);
        let active = of_service.into_iter().flat_map(|s| &s.active);
        active.map(|(node, count)| (node, *count))
    }
    /// The nodes with a change after `index` that affects placement, each with whether the node object itself changed
    /// rather than its tasks. A node may appear more than once. Absent if `index` is too old or in the future.
    pub fn nodes_touched_since(&self, index: u64) -> Option<impl Iterator<Item = (&NodeId, bool)>> {
        self.touched.since(index).filter(|_| index <= self.index)
    }
    /// Nodes where tasks of this service and spec version failed, with times as in [`Store::failures_on`].
    pub fn failures_of(
        &self,
        service: &ServiceId,
        spec_version: u64,
    ) -> impl Iterator<Item = (&NodeId, &[Timestamp])> {
        self.failures.of(service, spec_version)
    }
    /// When tasks of this service and spec version failed on a node, oldest first: the newest
    /// [`crate::MAX_FAILURES_PER_NODE`] (leader's clock).
    pub fn failures_on(
        &self,
        service: &ServiceId,
        spec_version: u64,
        node: &NodeId,
    ) -> &[Timestamp] {
        self.failures.at(service, spec_version, node)
    }

    /// An applied client request, if it is one of the last [`crate::MAX_REQUESTS`]. A retry must check this first,
    /// because the request may have been applied although its response was lost.
    pub fn applied_request(&self, id: RequestId) -> Option<&AppliedRequest> {
        self.requests.get(id)
    }

    /// The client request that was applied last.
    pub fn last_request(&self) -> Option<RequestId> {
        self.requests.last()
    }

    /// Whether this request, and therefore later ones, may have been applied and then forgotten.
    pub fn may_have_forgotten(&self, id: RequestId) -> bool {
        self.requests.may_have_forgotten(id)
    }
}
