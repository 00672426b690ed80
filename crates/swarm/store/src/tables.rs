//! The tables: objects by id. Every write goes through [`Stored::set`], which keeps the indexes.

use crate::Event;
use crate::budget::Meter;
use crate::indexes::Indexes;
use crate::object::{Stored, Table, replace};
use model::site_certificate::SiteCertificate;
use model::stack::Stack;
use model::{
    Claim, Cluster, ClusterId, Network, NetworkId, Node, NodeId, SecretOrConfig, SecretOrConfigId,
    Service, ServiceId, Task, TaskId,
};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Tables {
    /// One at most.
    pub(crate) clusters: Table<Cluster>,
    pub(crate) services: Table<Service>,
    pub(crate) stacks: Table<Stack>,
    pub(crate) tasks: Table<Task>,
    pub(crate) nodes: Table<Node>,
    pub(crate) secrets_and_configs: Table<SecretOrConfig>,
    pub(crate) networks: Table<Network>,
    pub(crate) claims: Table<Claim>,
    pub(crate) site_certificates: Table<SiteCertificate>,
    pub(crate) indexes: Indexes,
    pub(crate) meter: Meter,
}

impl Stored for Cluster {
    fn set(tables: &mut Tables, id: ClusterId, new: Option<Arc<Self>>) -> Event {
        Event::Cluster(replace(&mut tables.clusters, id, new))
    }
}

impl Stored for Service {
    fn set(tables: &mut Tables, id: ServiceId, new: Option<Arc<Self>>) -> Event {
        let changed = replace(&mut tables.services, id, new);
        let (old, new) = (changed.old.as_deref(), changed.new.as_deref());
        tables.indexes.service_changed(old, new);
        Event::Service(changed)
    }
}

impl Stored for Stack {
    fn set(tables: &mut Tables, name: String, new: Option<Arc<Self>>) -> Event {
        Event::Stack(replace(&mut tables.stacks, name, new))
    }
}

impl Stored for Task {
    fn set(tables: &mut Tables, id: TaskId, new: Option<Arc<Self>>) -> Event {
        let changed = replace(&mut tables.tasks, id, new);
        let (old, new) = (changed.old.as_ref(), changed.new.as_ref());
        tables.indexes.task_changed(old, new);
        Event::Task(changed)
    }
}

impl Stored for Node {
    fn set(tables: &mut Tables, id: NodeId, new: Option<Arc<Self>>) -> Event {
        let changed = replace(&mut tables.nodes, id, new);
        let (old, new) = (changed.old.as_deref(), changed.new.as_deref());
        tables.indexes.copies_changed(old, new);
        tables.indexes.named_volumes_changed(old, new);
        Event::Node(changed)
    }
}

impl Stored for SecretOrConfig {
    fn set(tables: &mut Tables, id: SecretOrConfigId, new: Option<Arc<Self>>) -> Event {
        let changed = replace(&mut tables.secrets_and_configs, id, new);
        let (old, new) = (changed.old.as_deref(), changed.new.as_deref());
        tables.indexes.secret_or_config_changed(old, new);
        Event::SecretOrConfig(changed)
    }
}

impl Stored for Network {
    fn set(tables: &mut Tables, id: NetworkId, new: Option<Arc<Self>>) -> Event {
        let changed = replace(&mut tables.networks, id, new);
        let (old, new) = (changed.old.as_deref(), changed.new.as_deref());
        tables.indexes.network_changed(old, new);
        Event::Network(changed)
    }
}

impl Stored for Claim {
    fn set(tables: &mut Tables, volume: String, new: Option<Arc<Self>>) -> Event {
        let changed = replace(&mut tables.claims, volume, new);
        if changed.old.is_none() || changed.new.is_none() {
            tables.indexes.expansions.forget_claims();
        }
        Event::Claim(changed)
    }
}

impl Stored for SiteCertificate {
    fn set(tables: &mut Tables, host: String, new: Option<Arc<Self>>) -> Event {
        Event::SiteCertificate(replace(&mut tables.site_certificates, host, new))
    }
}

impl Tables {
    pub(crate) fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.clusters.values().next()
    }

    /// Undoes `event`. Events must be undone newest first.
    pub(crate) fn undo(&mut self, event: Event) {
        match event {
            Event::Cluster(changed) => Cluster::set(self, changed.id, changed.old),
            Event::Service(changed) => Service::set(self, changed.id, changed.old),
            Event::Stack(changed) => Stack::set(self, changed.id, changed.old),
            Event::Task(changed) => Task::set(self, changed.id, changed.old),
            Event::Node(changed) => Node::set(self, changed.id, changed.old),
            Event::SecretOrConfig(changed) => SecretOrConfig::set(self, changed.id, changed.old),
            Event::Network(changed) => Network::set(self, changed.id, changed.old),
            Event::Claim(changed) => Claim::set(self, changed.id, changed.old),
            Event::SiteCertificate(changed) => SiteCertificate::set(self, changed.id, changed.old),
        };
    }
}
