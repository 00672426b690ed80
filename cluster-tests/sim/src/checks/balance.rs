//! Rebalancing moves only as many tasks as an even spread requires.

use super::placement::{can_accept, most_per_node, satisfies};
use super::{CheckResult, Step};
use model::service::{Mode, Service};
use model::task::ReplaceReason;
use model::{Change, Node, NodeId, ServiceId, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{Changed, Event, Store};

/// The smallest difference at which a move makes two nodes or branches more even.
const UNEVEN: u64 = 2;

/// How the tasks of a service are spread.
struct Spread<'a> {
    view: &'a Store,
    service: &'a Service,
    /// Per node: the values of the labels that the service is spread over, outer to inner, and the node itself.
    paths: BTreeMap<&'a NodeId, Vec<&'a str>>,
    counts: BTreeMap<&'a NodeId, u64>,
    /// Nodes that need not receive tasks.
    avoided: BTreeSet<&'a NodeId>,
}

impl<'a> Spread<'a> {
    fn of(view: &'a Store, service: &'a Service) -> Spread<'a> {
        let placement = service.spec.task.placement.as_ref();
        let labels = placement.map_or(&[][..], |p| &p.preferences);
        let path = |node: &'a Node| {
            let values = labels.iter().map(|label| value(node, label));
            values.chain([node.id.as_str()]).collect()
        };
        Spread {
            view,
            service,
            paths: view.nodes().map(|n| (&n.id, path(n))).collect(),
            counts: view.active_nodes(&service.id).collect(),
            avoided: BTreeSet::new(),
        }
    }

    /// Tasks on nodes that share the first `depth` values with `node`.
    fn tasks(&self, node: &NodeId, depth: usize) -> u64 {
        let branch = &self.paths[node][..depth];
        let counts = self.counts.iter().filter(|(id, _)| {
            let path = self.paths.get(*id);
            path.is_some_and(|path| path[..depth] == *branch)
        });
        counts.map(|(_, count)| count).sum()
    }

    /// How many more tasks the branch of `from` has than the branch of `to`, at the level where their paths diverge.
    fn difference(&self, from: &NodeId, to: &NodeId) -> u64 {
        let (a, b) = (&self.paths[from], &self.paths[to]);
        let Some(parting) = a.iter().zip(b).position(|(a, b)| a != b) else {
            return 0;
        };
        let (more, less) = (self.tasks(from, parting + 1), self.tasks(to, parting + 1));
        more.saturating_sub(less)
    }

    /// A node to which moving a task of `from` would make the spread more even.
    fn better_than(&self, from: &NodeId) -> Option<&'a NodeId> {
        if !self.paths.contains_key(from) {
            return None;
        }
        let spec = &self.service.spec.task;
        let most = most_per_node(spec);
        let can_take = |node: &&'a Arc<Node>| {
            let copies = self.counts.get(&node.id).copied().unwrap_or(0);
            node.id != *from
                && !self.avoided.contains(&node.id)
                && can_accept(self.view, spec, node)
                && (most == 0 || copies < most)
        };
        let others = self.view.nodes().filter(can_take).map(|node| &node.id);
        let best = others.max_by_key(|to| self.difference(from, to))?;
        (self.difference(from, best) >= UNEVEN).then_some(best)
    }

    fn moves(&mut self, from: &'a NodeId, to: &'a NodeId) {
        if let Some(count) = self.counts.get_mut(from) {
            *count = count.saturating_sub(1);
        }
        *self.counts.entry(to).or_default() += 1;
    }
}

fn value<'a>(node: &'a Node, label: &str) -> &'a str {
    let labels = match label.split_once(".labels.") {
        Some(("node", key)) => node.spec.labels.get(key),
        Some(("engine", key)) => node
            .description
            .as_ref()
            .and_then(|d| d.engine_labels.get(key)),
        _ => None,
    };
    labels.map_or("", String::as_str)
}

/// The rule's state.
#[derive(Default)]
pub(super) struct Balance {
    /// The entry that most recently removed a node. The leader may still have counted on that node.
    removal: u64,
}

impl Balance {
    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        let mut events = step.events.iter();
        if events.any(|event| matches!(event, Event::Node(Changed { new: None, .. }))) {
            self.removal = step.index;
        }
        match step.is_fresh(self.removal) {
            true => Ok(()),
            false => check(step),
        }
    }
}

/// Whether a host that could take the task has less to carry than `from`, once other services' marked tasks have moved.
/// Each of those counts on `from`, if it may go there.
pub(super) fn has_emptier_host(view: &Store, service: &Service, from: &NodeId) -> bool {
    let carries = |node: &NodeId, task: &Task| {
        let is_there = task.placed_on() == Some(node);
        let accepts = |it: &Arc<Node>| can_accept(view, &task.spec, it);
        match task.service != service.id && task.replace == Some(ReplaceReason::Rebalance) {
            true => node == from && (is_there || view.node(from).is_some_and(accepts)),
            false => is_there,
        }
    };
    let size = |node: &NodeId| -> u64 {
        let tasks = (view.tasks()).filter(|it| it.is_wanted() && it.may_run() && carries(node, it));
        tasks
            .map(|it| scheduler::size_of_task(view, &it.service))
            .sum()
    };
    (view.nodes()).any(|it| can_accept(view, &service.spec.task, it) && size(&it.id) < size(from))
}

/// Checks that each task marked for a move has a destination with fewer of its service's tasks. A user's request also
/// evens out the hosts.
fn check(step: &Step<'_>) -> CheckResult {
    let mut moved: BTreeMap<&ServiceId, Vec<&Arc<Task>>> = BTreeMap::new();
    for change in step.changes {
        let Change::SetReplace {
            id,
            reason: Some(ReplaceReason::Rebalance),
        } = change
        else {
            continue;
        };
        if let Some(task) = step.view.task(id) {
            moved.entry(&task.service).or_default().push(task);
        }
    }
    let is_requested = step.changes.iter().any(|it| matches!(it, Change::Audit(_)));
    for (id, tasks) in moved {
        let Some(service) = step
            .view
            .service(id)
            .filter(|s| is_decided_on_current_state(step, s))
        else {
            continue;
        };
        let mut spread = Spread::of(step.view, service);
        for task in tasks {
            let Some(from) = task.placed_on() else {
                return Err(format!(
                    "task {} is marked for a move but has no node",
                    task.id
                ));
            };
            let Some(to) = spread.better_than(from) else {
                if is_requested && has_emptier_host(step.view, service, from) {
                    continue;
                }
                let counts = &spread.counts;
                return Err(format!(
                    "task {} is moved off {from} without improving the spread: {counts:?}",
                    task.id
                ));
            };
            spread.moves(from, to);
        }
    }
    Ok(())
}

/// Whether the leader decided on the current state, with no other move in progress.
fn is_decided_on_current_state(step: &Step<'_>, service: &Service) -> bool {
    let marked_now = |task: &Task| {
        let marks =
            |change: &Change| matches!(change, Change::SetReplace { id, .. } if *id == task.id);
        step.changes.iter().any(marks)
    };
    let tasks = step.view.tasks();
    let mut others = tasks.filter(|t| !marked_now(t));
    let quiet = others.all(|t| !step.is_fresh(t.meta.changed));
    // A mark hides when its task changed before.
    let has_just_changed = |event: &Event| matches!(event, Event::Task(Changed { old: Some(old), .. }) if step.is_fresh(old.meta.changed));
    let mut own = step.view.tasks_of_service(&service.id);
    quiet
        && !step.events.iter().any(has_just_changed)
        && own.all(|t| t.replace.is_none() || marked_now(t))
        && !step.is_fresh(service.meta.changed)
        && step.view.nodes().all(|n| !step.is_fresh(n.meta.changed))
}

/// Checks that an auto-rebalanced service is evenly spread, or cannot be improved.
pub(super) fn is_even(view: &Store, service: &Service) -> CheckResult {
    let is_replicated = matches!(service.spec.mode, Mode::Replicated { .. });
    if !service.spec.auto_rebalance || !is_replicated || scheduler::has_local_data(service) {
        return Ok(());
    }
    let mut spread = Spread::of(view, service);
    // It need not run on nodes where it kept failing, even if the scheduler no longer avoids them.
    let failures = view.failures_of(&service.id, service.spec_version);
    let failing = failures.filter(|(_, times)| times.len() >= scheduler::MAX_FAILURES);
    spread.avoided = failing.map(|(node, _)| node).collect();
    for task in view.tasks_of_service(&service.id) {
        let node = task.placed_on().and_then(|id| view.node(id));
        let Some(node) = node.filter(|_| task.is_wanted()) else {
            continue;
        };
        if satisfies(&service.spec.task, node)
            && super::claims::claimed_node(view, task).is_none()
            && let Some(to) = spread.better_than(&node.id)
        {
            let counts = &spread.counts;
            return Err(format!(
                "{to} should have a task of {}: {counts:?}",
                node.id
            ));
        }
    }
    Ok(())
}
