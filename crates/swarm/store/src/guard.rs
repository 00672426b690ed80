//! The conditions under which changes are refused: small predicates, used by `apply`.

use crate::indexes::{AddressOwner, secrets_and_configs_of};
use crate::tables::Tables;
use crate::usage::{covers, fits};
use model::cluster::{LabelledToken, MAX_LABELLED_TOKENS};
use model::network::{Attachment, HostEndpoint, Port, PublishMode, StandaloneContainer};
use model::node::{Availability, NodeState};
use model::task::GenericResource;
use model::{
    Cluster, DesiredState, Network, NetworkId, NewTask, Node, NodeId, Refusal, SecretOrConfig,
    SecretOrConfigId, Service, ServiceId, ServiceSpec, SlotKey, Task, TaskId, TaskState,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Wanted tasks that a slot may have at the end of a proposal: the old one and its replacement under start-first.
pub const MAX_WANTED_PER_SLOT: usize = 2;

pub(crate) fn not_found(kind: &'static str, id: &str) -> Refusal {
    Refusal::NotFound {
        kind,
        id: id.into(),
    }
}

pub(crate) fn exists(kind: &'static str, id: &str) -> Refusal {
    Refusal::Exists {
        kind,
        id: id.into(),
    }
}

/// Refuses with `text` unless `holds`.
pub(crate) fn ensure(holds: bool, text: &'static str) -> Result<(), Refusal> {
    holds.then_some(()).ok_or(Refusal::Invariant(text))
}

/// Checks that the client read the current version.
pub(crate) fn version(is: u64, read: u64) -> Result<(), Refusal> {
    if is == read {
        Ok(())
    } else {
        Err(Refusal::OutOfSequence)
    }
}

/// The slot that a new task fills.
pub(crate) fn slot_key(new: &NewTask) -> SlotKey {
    match &new.node {
        Some(node) if new.slot == 0 => SlotKey::Node(node.clone()),
        _ => SlotKey::Replica(new.slot),
    }
}

/// Checks that labelled join tokens have unique names and do not exceed the limit.
pub(crate) fn tokens_are_valid(tokens: &[LabelledToken]) -> Result<(), Refusal> {
    ensure(
        tokens.len() <= MAX_LABELLED_TOKENS,
        "there are too many join tokens: remove those that are not used any more",
    )?;
    let names: BTreeSet<&str> = tokens.iter().map(|t| t.name.as_str()).collect();
    ensure(
        names.len() == tokens.len(),
        "two join tokens have the same name",
    )
}

impl Tables {
    pub(crate) fn known_cluster(&self) -> Result<Arc<Cluster>, Refusal> {
        let cluster = self.cluster().cloned();
        cluster.ok_or_else(|| not_found("cluster", model::cluster::CLUSTER_NAME))
    }
    pub(crate) fn known_service(&self, id: &ServiceId) -> Result<Arc<Service>, Refusal> {
        let service = self.services.get(id).cloned();
        service.ok_or_else(|| not_found("service", id.as_str()))
    }
    pub(crate) fn known_task(&self, id: &TaskId) -> Result<Arc<Task>, Refusal> {
        let task = self.tasks.get(id).cloned();
        task.ok_or_else(|| not_found("task", id.as_str()))
    }
    pub(crate) fn known_node(&self, id: &NodeId) -> Result<Arc<Node>, Refusal> {
        let node = self.nodes.get(id).cloned();
        node.ok_or_else(|| not_found("node", id.as_str()))
    }
    pub(crate) fn known_secret_or_config(
        &self,
        id: &SecretOrConfigId,
    ) -> Result<Arc<SecretOrConfig>, Refusal> {
        let secret_or_config = self.secrets_and_configs.get(id).cloned();
        secret_or_config.ok_or_else(|| not_found("secret or config", id.as_str()))
    }

    pub(crate) fn known_network(&self, id: &NetworkId) -> Result<Arc<Network>, Refusal> {
        let network = self.networks.get(id).cloned();
        network.ok_or_else(|| not_found("network", id.as_str()))
    }

    /// Checks that the network's name, VNI and subnets are not in use.
    pub(crate) fn network_has_no_conflict(&self, new: &Network) -> Result<(), Refusal> {
        if self.indexes.network_names.contains_key(&new.spec.name) {
            return Err(Refusal::NameTaken {
                kind: "network",
                name: new.spec.name.clone(),
            });
        }
        for other in self.networks.values() {
            ensure(other.vni != new.vni, "two networks have the same VXLAN ID")?;
            let mut pairs = other
                .subnets
                .iter()
                .flat_map(|old| new.subnets.iter().map(move |new| (old.net, new.net)));
            ensure(
                !pairs.any(|(old, new)| old.contains(&new) || new.contains(&old)),
                "the subnets of two networks overlap",
            )?;
        }
        Ok(())
    }

    pub(crate) fn network_is_unused(&self, id: &NetworkId) -> Result<(), Refusal> {
        let mut services = self.services.values();
        let wanted = services.any(|s| s.spec.task.networks.iter().any(|n| n.target == id.as_str()));
        let is_ingress = self.networks.get(id).is_some_and(|it| it.spec.ingress);
        let mut specs = self.services.values().flat_map(|it| it.specs_in_use());
        let is_routed = is_ingress && specs.any(|spec| spec.is_routed());
        let mut taken = self.indexes.taken_on(id);
        let ends = |owner: &AddressOwner| match owner {
            AddressOwner::Node(_) => true,
            // A down node cannot report that its containers have exited.
            AddressOwner::StandaloneContainer(node, _) => self
                .nodes
                .get(node)
                .is_none_or(|node| node.status.state == NodeState::Down),
            AddressOwner::Service(_) => false,
            // The task may take a while to stop. Its host keeps the network until then.
            AddressOwner::Task(task) => !self.is_meant_to_run(task),
        };
        ensure(
            !wanted && !is_routed && taken.all(|(_, owner)| ends(owner)),
            "a network that is in use cannot be removed",
        )
    }

    /// Checks the service too: a removed service's tasks still count as wanted until the orchestrator runs.
    pub(crate) fn is_meant_to_run(&self, id: &TaskId) -> bool {
        let task = self.tasks.get(id);
        task.is_some_and(|task| task.is_wanted() && self.services.contains_key(&task.service))
    }

    /// Checks that the addresses belong to their networks and have no other owner.
    pub(crate) fn addresses_are_free(
        &self,
        attachments: &[Attachment],
        owner: &AddressOwner,
    ) -> Result<(), Refusal> {
        for attachment in attachments {
            let network = self.known_network(&attachment.network)?;
            for address in &attachment.addresses {
                let address = address.addr();
                let subnets = &network.subnets;
                ensure(
                    subnets
                        .iter()
                        .any(|s| s.net.contains(&address) && s.gateway != address),
                    "an address does not belong to its network",
                )?;
                let taken = (attachment.network.clone(), address);
                let other = self.indexes.taken.get(&taken);
                ensure(
                    other.is_none_or(|other| other == owner),
                    "an address is already in use on the network",
                )?;
            }
        }
        Ok(())
    }

    /// As `addresses_are_free`, for host endpoints.
    pub(crate) fn host_addresses_are_free(
        &self,
        network: &Network,
        hosts: &[HostEndpoint],
    ) -> Result<(), Refusal> {
        hosts.iter().try_for_each(|host| {
            let attachment = Attachment {
                network: network.id.clone(),
                addresses: host.addresses.clone(),
            };
            let owner = AddressOwner::Node(host.node.clone());
            self.addresses_are_free(&[attachment], &owner)
        })
    }

    pub(crate) fn standalone_container_may_join(
        &self,
        network: &Network,
        standalone_container: &StandaloneContainer,
    ) -> Result<(), Refusal> {
        self.known_node(&standalone_container.node)?;
        ensure(
            network.spec.attachable,
            "only tasks can join a network that is not attachable",
        )?;
        let known = network
            .standalone_containers
            .get(&standalone_container.container);
        ensure(
            known.is_none_or(|known| known.node == standalone_container.node),
            "another node has a container with this id on the network",
        )?;
        let attachment = Attachment {
            network: network.id.clone(),
            addresses: standalone_container.addresses.clone(),
        };
        let owner = AddressOwner::StandaloneContainer(
            standalone_container.node.clone(),
            standalone_container.container.clone(),
        );
        self.addresses_are_free(&[attachment], &owner)
    }

    /// Checks that no other service has these ingress ports.
    pub(crate) fn ports_are_free(
        &self,
        service: &ServiceId,
        ports: &[Port],
    ) -> Result<(), Refusal> {
        let own = |port: &&Port| port.mode == PublishMode::Ingress;
        ports.iter().filter(own).try_for_each(|port| {
            let other = self.indexes.ports.get(&(port.protocol, port.published));
            ensure(
                other.is_none_or(|other| other == service),
                "two services publish the same port",
            )
        })
    }

    pub(crate) fn secret_or_config_name_is_free(
        &self,
        secret_or_config: &SecretOrConfig,
    ) -> Result<(), Refusal> {
        let name = secret_or_config.spec.name.to_ascii_lowercase();
        if self
            .indexes
            .secret_or_config_names
            .contains_key(&(secret_or_config.kind, name))
        {
            return Err(Refusal::NameTaken {
                kind: secret_or_config.kind.name(),
                name: secret_or_config.spec.name.clone(),
            });
        }
        Ok(())
    }

    /// Checks that all secrets and configs that `spec` needs exist.
    pub(crate) fn secrets_and_configs_exist(&self, spec: &ServiceSpec) -> Result<(), Refusal> {
        let used = secrets_and_configs_of(spec);
        used.iter().try_for_each(|id| {
            self.known_secret_or_config(id)?;
            Ok(())
        })
    }

    pub(crate) fn secret_or_config_is_unused(&self, id: &SecretOrConfigId) -> Result<(), Refusal> {
        ensure(
            !self.indexes.secret_or_config_users.contains_key(id),
            "a secret or config that a service uses cannot be removed",
        )
    }

    pub(crate) fn name_is_free(&self, spec: &ServiceSpec) -> Result<(), Refusal> {
        let name = spec.name.to_ascii_lowercase();
        if self.indexes.names.contains_key(&name) {
            return Err(Refusal::NameTaken {
                kind: "service",
                name: spec.name.clone(),
            });
        }
        Ok(())
    }

    pub(crate) fn task_may_be_created(
        &self,
        new: &NewTask,
        is_copy: bool,
    ) -> Result<Arc<Service>, Refusal> {
        if self.tasks.contains_key(&new.id) {
            return Err(exists("task", new.id.as_str()));
        }
        let service = self.known_service(&new.service)?;
        ensure(
            is_copy || service.spec_for_tasks(new.spec_version).is_some(),
            "a task was decided for a specification that its service no longer has",
        )?;
        if service.spec.mode.is_global() {
            ensure(
                new.slot == 0,
                "a task of a global service cannot have a slot number",
            )?;
            let node = new.node.as_ref();
            let node = node.ok_or(Refusal::Invariant(
                "a task of a global service needs a node",
            ))?;
            self.known_node(node)?;
        } else {
            ensure(new.slot > 0, "slots are counted from 1")?;
            ensure(
                new.node.is_none(),
                "only a task of a global service has a node before it is scheduled",
            )?;
        }
        ensure(
            new.desired <= DesiredState::Complete,
            "a task cannot be created with the desired state shutdown or remove",
        )?;
        ensure(
            new.desired != DesiredState::Complete || service.spec.mode.is_job(),
            "only a task of a job can have the desired state complete",
        )?;
        Ok(service)
    }

    /// See [`crate::Store::predecessor`].
    pub(crate) fn predecessor(&self, task: &Task) -> Option<&Arc<Task>> {
        let old = self.tasks.get(task.predecessor.as_ref()?)?;
        (task.desired == DesiredState::Ready && old.holds_resources()).then_some(old)
    }

    pub(crate) fn task_may_be_assigned(
        &self,
        task: &Task,
        node: &NodeId,
        generic: &[GenericResource],
    ) -> Result<Arc<Node>, Refusal> {
        ensure(
            task.status.state == TaskState::Pending,
            "only a pending task can be assigned to a node",
        )?;
        ensure(
            task.is_wanted(),
            "a task that is not wanted any more cannot be assigned to a node",
        )?;
        ensure(
            task.node.as_ref().is_none_or(|own| own == node),
            "a task that is bound to one node cannot be assigned to another",
        )?;
        let node = self.known_node(node)?;
        ensure(
            node.status.state == NodeState::Ready,
            "the node of an assignment is not ready",
        )?;
        ensure(
            node.spec.availability == Availability::Active,
            "the node of an assignment accepts no new tasks",
        )?;
        ensure(
            self.claims_of(task).iter().all(|c| c.node == node.id),
            "a task can only be assigned to the node that has its claimed volume",
        )?;
        ensure(
            !self.claims_of(task).iter().any(|c| c.is_paused()),
            "a task cannot be assigned while its volume is paused for a move or a backup",
        )?;
        ensure(
            !self.mounts_volume_in_doubt(task),
            "a task cannot be assigned while another copy of its volume may be newer",
        )?;
        let on_node = self.indexes.nodes.get(&node.id);
        let mut usage = on_node.map(|n| n.usage).unwrap_or_default();
        let mut in_use = on_node.map(|n| n.generic.clone()).unwrap_or_default();
        if let Some(old) = self.predecessor(task)
            && old.node.as_ref() == Some(&node.id)
        {
            usage.subtract(old);
            in_use.subtract(&old.generic);
        }
        ensure(
            fits(&node, usage.reserved, task.spec.reservations()),
            "the node of an assignment does not have enough resources left",
        )?;
        ensure(
            covers(&node, generic, task.spec.generic_reservations()),
            "the generic resources of an assignment do not match the task's request",
        )?;
        ensure(
            in_use.is_free(&node, generic),
            "the generic resources of an assignment do not exist or are in use by another task",
        )?;
        Ok(node)
    }

    /// A task on a down node may be removed: when the node returns, it stops any task that its assignments do not name.
    pub(crate) fn task_may_be_removed(&self, task: &Task) -> Result<(), Refusal> {
        let is_down = |id: &NodeId| {
            let node = self.nodes.get(id);
            node.is_none_or(|n| n.status.state == NodeState::Down)
        };
        ensure(
            task.status.state.is_terminal() || task.placed_on().is_none_or(is_down),
            "a task that may still run on its node cannot be removed",
        )
    }

    pub(crate) fn node_may_be_removed(&self, node: &Node) -> Result<(), Refusal> {
        ensure(
            node.manager.is_none(),
            "a member of the Raft group cannot be removed from the nodes",
        )?;
        let on_node = self.indexes.nodes.get(&node.id);
        ensure(
            on_node.is_none_or(|n| n.tasks.values().all(|t| !t.may_run())),
            "a node with tasks that have not ended cannot be removed",
        )
    }

    /// Checks that the slot has no more wanted tasks than a start-first update needs.
    pub(crate) fn slot_is_not_crowded(
        &self,
        service: &ServiceId,
        slot: &SlotKey,
    ) -> Result<(), Refusal> {
        let of_service = self.indexes.services.get(service);
        let tasks = of_service.and_then(|s| s.slots.get(slot));
        let wanted = tasks.map_or(0, |tasks| tasks.iter().filter(|t| t.is_wanted()).count());
        ensure(
            wanted <= MAX_WANTED_PER_SLOT,
            "a slot cannot have more than one task and its replacement",
        )
    }
}
