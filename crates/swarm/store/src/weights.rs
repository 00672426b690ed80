//! The memory that services need, and that nodes have for them; see [`model::usage`].

use crate::{Changed, Event, Store};
use model::usage::Weights;
use model::{NodeId, ServiceId, Task};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of a node's capacity that the scheduler leaves free, because weights lag behind what tasks use.
const MARGIN_DIVISOR: u64 = 16;
/// The most bytes of a weight or a capacity, so that no sum overflows: 16 TiB.
const MAX_BYTES: u64 = 1 << 44;

#[derive(Clone, Debug, Default)]
pub(crate) struct WeightTable {
    pub(crate) stored: Weights,
    /// The weights of each node's active tasks together.
    loads: BTreeMap<NodeId, u64>,
    /// The log index of the last change of `stored`, if this store has applied it.
    changed: u64,
}

/// A node's memory, as the scheduler sees it. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// The weights of its active tasks together.
    pub load: u64,
    /// What it has for such tasks; 0 if that is unknown.
    pub capacity: u64,
}

impl Memory {
    /// The load up to which it gets tasks.
    pub fn usable(self) -> u64 {
        self.capacity - self.capacity / MARGIN_DIVISOR
    }

    /// What it lacks for further tasks of this weight. Without a weight or a capacity, it lacks nothing.
    pub fn shortfall(self, weight: u64) -> u64 {
        match weight > 0 && self.capacity > 0 {
            true => self
                .load
                .saturating_add(weight)
                .saturating_sub(self.usable()),
            false => 0,
        }
    }
}

impl WeightTable {
    fn count(&mut self, task: Option<&Arc<Task>>, change: fn(u64, u64) -> u64) {
        let Some(task) = task.filter(|it| it.is_wanted() && it.holds_resources()) else {
            return;
        };
        if let Some((node, weight)) = task
            .node
            .as_ref()
            .zip(self.stored.services.get(&task.service))
        {
            self.adjust(node, change, *weight);
        }
    }

    fn adjust(&mut self, node: &NodeId, change: impl Fn(u64, u64) -> u64, bytes: u64) {
        match change(self.loads.get(node).copied().unwrap_or(0), bytes) {
            0 => self.loads.remove(node),
            load => self.loads.insert(node.clone(), load),
        };
    }
}

impl Store {
    /// Whether any service has a weight.
    pub fn has_weights(&self) -> bool {
        !self.weights.stored.services.is_empty()
    }

    /// The stored weights and capacities.
    pub fn weights(&self) -> &Weights {
        &self.weights.stored
    }

    /// A number that changes with them. No event tells of that.
    pub fn weights_version(&self) -> u64 {
        self.weights.changed
    }

    /// The bytes that one task of the service needs; 0 if that is little or unknown.
    pub fn weight(&self, service: &ServiceId) -> u64 {
        self.weights
            .stored
            .services
            .get(service)
            .copied()
            .unwrap_or(0)
    }

    /// A node that has not reported its capacity is taken to have all its memory for tasks.
    pub fn memory(&self, node: &NodeId) -> Memory {
        let total = || {
            let description = self.node(node)?.description.as_ref()?;
            u64::try_from(description.resources.memory_bytes).ok()
        };
        let capacity = self.weights.stored.capacities.get(node).copied();
        Memory {
            load: self.weights.loads.get(node).copied().unwrap_or(0),
            capacity: capacity.or_else(total).unwrap_or(0).min(MAX_BYTES),
        }
    }

    /// Follows a proposal that was applied. The tasks come first, because the indexes already have all their changes.
    pub(crate) fn note_loads(&mut self, events: &[Event]) {
        if self.weights.stored == Weights::default() {
            return;
        }
        for event in events {
            if let Event::Task(Changed { old, new, .. }) = event {
                self.weights.count(old.as_ref(), u64::saturating_sub);
                self.weights.count(new.as_ref(), u64::saturating_add);
            }
        }
        for event in events {
            match event {
                Event::Service(Changed { id, new: None, .. }) => self.set_weight(id, 0),
                Event::Node(Changed { id, new: None, .. }) => {
                    self.weights.stored.capacities.remove(id);
                }
                _ => {}
            }
        }
    }

    pub(crate) fn set_weights(&mut self, new: &Weights) {
        for (id, weight) in &new.services {
            if self.service(id).is_some() {
                self.set_weight(id, (*weight).min(MAX_BYTES));
            }
        }
        for (id, capacity) in &new.capacities {
            match *capacity > 0 && self.node(id).is_some() {
                true => self.weights.stored.capacities.insert(id.clone(), *capacity),
                false => self.weights.stored.capacities.remove(id),
            };
        }
        self.weights.changed = self.index;
    }

    fn set_weight(&mut self, service: &ServiceId, weight: u64) {
        let services = &mut self.weights.stored.services;
        let old = match weight {
            0 => services.remove(service),
            _ => services.insert(service.clone(), weight),
        };
        let active = self.active_nodes(service);
        for (node, tasks) in Vec::from_iter(active.map(|(node, tasks)| (node.clone(), tasks))) {
            let removed = old.unwrap_or(0).saturating_mul(tasks);
            let replace = |load: u64, added| load.saturating_sub(removed).saturating_add(added);
            self.weights
                .adjust(&node, replace, weight.saturating_mul(tasks));
        }
    }
}
