//! A naive reference scheduler that checks all nodes for each task. The real one must make the same decisions.

use crate::explain::{Tally, describe_rejections, refusal};
use crate::filter::{Demand, Filter, NodeWithUsage};
use crate::labels::LabelKey;
use crate::ports::{self, HostPort};
use crate::{ASSIGNED_MESSAGE, FAILURE_WINDOW, MAX_FAILURES};
use model::task::GenericResource;
use model::{Change, Node, NodeId, ServiceId, Task, TaskState, TaskStatus, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{GenericUse, Store, Usage};

struct ReferenceScheduler<'a> {
    view: &'a Store,
    now: Timestamp,
    usage: BTreeMap<NodeId, (Usage, GenericUse)>,
    active: BTreeMap<(ServiceId, NodeId), u64>,
    /// The host ports that this decision assigned.
    ports: BTreeSet<(NodeId, HostPort)>,
    changes: Vec<Change>,
}

/// The changes for all pending tasks.
pub(super) fn decide(view: &Store, now: Timestamp) -> Vec<Change> {
    let usage = view.nodes().map(|node| {
        let generic = view.generic_use(&node.id).cloned().unwrap_or_default();
        (node.id.clone(), (view.node_usage(&node.id), generic))
    });
    let mut plain = ReferenceScheduler {
        view,
        now,
        usage: usage.collect(),
        active: BTreeMap::new(),
        ports: BTreeSet::new(),
        changes: Vec::new(),
    };
    for (service, version, tasks) in view.pending_groups() {
        let (bound, free): (Vec<_>, Vec<_>) = tasks.partition(|t| t.node.is_some());
        for task in bound {
            plain.bound(task);
        }
        let mut left = Vec::new();
        for task in free {
            match plain.best(service, version, task) {
                Some(node) => plain.assign(task, &node),
                None => left.push(task),
            }
        }
        for task in left {
            let text = plain.explain(task);
            plain.set_error(task, text);
        }
    }
    plain.changes
}

impl ReferenceScheduler<'_> {
    fn of_service(&self, service: &ServiceId, node: &NodeId) -> u64 {
        let placed = self.active.get(&(service.clone(), node.clone()));
        self.view.active_on(service, node) + placed.copied().unwrap_or(0)
    }

    fn seen<'n>(&'n self, task: &Task, node: &'n Node) -> NodeWithUsage<'n> {
        let asked: Vec<HostPort> = ports::wanted(task.endpoint.as_ref()).collect();
        let mut given = self.ports.iter();
        let (usage, generic) = &self.usage[&node.id];
        NodeWithUsage {
            node,
            reserved: usage.reserved,
            generic: Some(generic),
            of_service: self.of_service(&task.service, &node.id),
            ports_taken: ports::taken(self.view, &node.id, &asked)
                || given.any(|(id, port)| *id == node.id && asked.contains(port)),
        }
    }

    fn refused_by(&self, task: &Task, node: &Node) -> Option<Filter> {
        Demand::new(&task.spec, task.endpoint.as_ref()).refused_by(&self.seen(task, node))
    }

    fn best(&self, service: &ServiceId, version: u64, task: &Task) -> Option<Arc<Node>> {
        let nodes = self.view.nodes();
        let fit = nodes.filter(|node| self.refused_by(task, node).is_none());
        fit.min_by_key(|node| self.rank(service, version, task, node))
            .cloned()
    }

    /// The task count of the node's branch at each level, followed by the tie-breakers within a branch.
    fn rank(
        &self,
        service: &ServiceId,
        version: u64,
        task: &Task,
        node: &Node,
    ) -> (Vec<u64>, bool, u64, u64, NodeId) {
        let labels = LabelKey::spread_keys(task.spec.placement.as_ref());
        let counts = (1..=labels.len()).map(|level| {
            let labels = &labels[..level];
            let beside =
                |other: &&Arc<Node>| labels.iter().all(|l| l.value(other) == l.value(node));
            let branch = self.view.nodes().filter(beside);
            branch
                .map(|other| self.of_service(service, &other.id))
                .sum()
        });
        let failures = self.view.failures_on(service, version, &node.id);
        let recent = |at: &&Timestamp| self.now.since(**at) < FAILURE_WINDOW;
        (
            counts.collect(),
            failures.iter().filter(recent).count() >= MAX_FAILURES,
            self.of_service(service, &node.id),
            self.usage[&node.id].0.active,
            node.id.clone(),
        )
    }

    fn explain(&self, task: &Task) -> String {
        let demand = Demand::new(&task.spec, task.endpoint.as_ref());
        let mut tally = Tally::default();
        for node in self.view.nodes() {
            let seen = self.seen(task, node);
            if let Some(filter) = demand.refused_by(&seen) {
                tally.add(filter, &demand, &seen);
            }
        }
        tally.explain()
    }

    fn bound(&mut self, task: &Task) {
        let node = task
            .node
            .as_ref()
            .and_then(|id| self.view.node(id))
            .cloned();
        let Some(node) = node else {
            return self.set_error(task, describe_rejections(Filter::Ready, 1));
        };
        match self.refused_by(task, &node) {
            None | Some(Filter::MaxReplicas) => self.assign(task, &node),
            Some(filter) => {
                let demand = Demand::new(&task.spec, task.endpoint.as_ref());
                let why = refusal(filter, &demand, &self.seen(task, &node));
                self.set_error(task, why);
            }
        }
    }

    fn assign(&mut self, task: &Task, node: &Node) {
        let demand = Demand::new(&task.spec, task.endpoint.as_ref());
        let (usage, generic) = self.usage.get_mut(&node.id).expect("the node exists");
        let given: Vec<GenericResource> = demand.claim(node, Some(generic)).expect("it fits");
        generic.add(&given);
        usage.active += 1;
        usage.reserved.nano_cpus += demand.asked.nano_cpus;
        usage.reserved.memory_bytes += demand.asked.memory_bytes;
        let taken = ports::wanted(task.endpoint.as_ref());
        let taken = taken.map(|port| (node.id.clone(), port));
        self.ports.extend(taken);
        let place = (task.service.clone(), node.id.clone());
        *self.active.entry(place).or_default() += 1;
        self.changes.push(Change::AssignTask {
            id: task.id.clone(),
            node: node.id.clone(),
            generic: given,
            status: TaskStatus::new(TaskState::Assigned, self.now, ASSIGNED_MESSAGE),
        });
    }

    fn set_error(&mut self, task: &Task, error: String) {
        if task.status.error != error {
            self.changes.push(Change::SetTaskStatus {
                id: task.id.clone(),
                status: TaskStatus {
                    timestamp: self.now,
                    error,
                    ..task.status.clone()
                },
            });
        }
    }
}
