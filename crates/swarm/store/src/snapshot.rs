//! The whole state at one index, to be written to disk or sent to a member that is behind.

use crate::Store;
use crate::object::{Stored, Table};
use model::Timestamp;
use model::snapshot::Snapshot;
use std::sync::Arc;

impl Store {
    /// The whole state.
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            index: self.index,
            cluster: self.tables.cluster().cloned(),
            services: self.tables.services.values().cloned().collect(),
            stacks: self.stacks().cloned().collect(),
            tasks: self.tables.tasks.values().cloned().collect(),
            nodes: self.tables.nodes.values().cloned().collect(),
            secrets_and_configs: self.tables.secrets_and_configs.values().cloned().collect(),
            networks: self.tables.networks.values().cloned().collect(),
            claims: self.tables.claims.values().cloned().collect(),
            site_certificates: self.site_certificates().cloned().collect(),
            requests: self.requests.iter().cloned().collect(),
            audit: self.audit.records(),
            failures: self.failures.iter().collect(),
            weights: self.weights.stored.clone(),
            relocations: self.relocations().cloned().collect(),
            removed: self.removed.iter().collect(),
            time: self.time,
            format: self.format,
        }
    }

    /// A store in the state of `snapshot`.
    pub fn restore(snapshot: Snapshot) -> Store {
        let mut store = Store {
            index: snapshot.index,
            time: snapshot.time,
            format: snapshot.format,
            touched: crate::Touched::from(snapshot.index),
            ..Store::default()
        };
        if let Some(cluster) = snapshot.cluster {
            store.put(cluster);
        }
        for service in snapshot.services {
            store.put(service);
        }
        for stack in snapshot.stacks {
            store.put(stack);
        }
        for task in snapshot.tasks {
            store.put(task);
        }
        for node in snapshot.nodes {
            store.put(node);
        }
        for secret_or_config in snapshot.secrets_and_configs {
            store.put(secret_or_config);
        }
        for network in snapshot.networks {
            store.put(network);
        }
        for claim in snapshot.claims {
            store.put(claim);
        }
        for certificate in snapshot.site_certificates {
            store.put(certificate);
        }
        for request in snapshot.requests {
            store.requests.insert(request);
        }
        for record in snapshot.audit {
            store.audit.push(record);
        }
        for failures in snapshot.failures {
            store.failures.restore(failures);
        }
        store.set_weights(&snapshot.weights);
        store.relocations = Arc::new(snapshot.relocations.into());
        for removed in snapshot.removed {
            store.removed.restore(removed);
        }
        store.size = store.measure();
        if store.time == Timestamp::default() {
            // Snapshots of 0.1.0 have no time, so use the newest change as a lower bound.
            store.time = store.newest_change();
        }
        store
    }

    /// A copy of what the checks of a service's spec read. Its cost does not grow with the tasks.
    pub fn without_tasks(&self) -> Store {
        let mut store = Store {
            index: self.index,
            format: self.format,
            ..Store::default()
        };
        store.tables.meter = self.tables.meter.clone();
        store.put_all(&self.tables.clusters);
        store.put_all(&self.tables.services);
        store.put_all(&self.tables.nodes);
        store.put_all(&self.tables.secrets_and_configs);
        store.put_all(&self.tables.networks);
        store.put_all(&self.tables.claims);
        store
    }

    fn put_all<T: Stored>(&mut self, table: &Table<T>) {
        table.values().for_each(|it| self.put(Arc::clone(it)));
    }

    fn put<T: Stored>(&mut self, object: Arc<T>) {
        T::set(&mut self.tables, object.id().clone(), Some(object));
    }

    fn newest_change(&self) -> Timestamp {
        let cluster = self.cluster().map(|c| c.meta.updated_at);
        let nodes = self.nodes().map(|n| n.meta.updated_at);
        let services = self.services().map(|s| s.meta.updated_at);
        let newest = cluster.into_iter().chain(nodes).chain(services).max();
        newest.unwrap_or_default()
    }
}
