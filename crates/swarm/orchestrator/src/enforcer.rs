//! Finds tasks whose node has changed and no longer suits them: swarmkit's constraint enforcer.

use crate::suits::NodeRequirements;
use model::task::{GenericResource, GenericValue, Resources};
use model::{Availability, Change, ClaimState, Node, NodeId, NodeState, Task, TaskId, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The status error of an evicted task.
const MESSAGE: &str = "assigned node no longer meets constraints";

/// Why a task must leave its node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Misfit {
    /// The node no longer meets its constraints. It still works there, so it may wait for a successor.
    Constraints,
    /// The node lacks its resources or its volume.
    Resources,
}

/// Why a task must leave a node that otherwise keeps its tasks.
///
/// Only changes to the node count. The updater handles changes to the service, step by step. `needs` are those of
/// `spec_version`.
pub(crate) fn misfit(
    view: &Store,
    capacity: &mut CapacityCache,
    spec_version: u64,
    needs: &NodeRequirements<'_>,
    task: &Task,
) -> Option<Misfit> {
    if task.status.state.is_terminal() || !task.is_wanted() {
        return None;
    }
    let node = view.node(task.placed_on()?)?;
    if node.status.state == NodeState::Down || node.spec.availability != Availability::Active {
        return None;
    }
    if reads_another_volume(view, task, node) || capacity.lack(view, task, node) {
        return Some(Misfit::Resources);
    }
    breaks_constraints(spec_version, needs, task, node).then_some(Misfit::Constraints)
}

/// The task was placed before the volume that it reads was claimed on another node. A writer stays: its own volume has
/// data.
fn reads_another_volume(view: &Store, task: &Task, node: &Node) -> bool {
    let mut claims = view.claims_of(task).into_iter();
    claims.any(|claim| claim.state == ClaimState::Marked && claim.node != node.id)
        && view.local_volumes(task).iter().all(|v| !v.writable)
}

/// Whether the node violates the service's current constraints because the node changed: it satisfied them when the
/// task was placed or kept under them, or it also violates the task's own constraints.
///
/// A node's spec, such as its labels, is versioned. Its description is not, so the time of a change to it is unknown;
/// if it changed after a task was kept, the updater moves that task.
fn breaks_constraints(
    spec_version: u64,
    needs: &NodeRequirements<'_>,
    task: &Task,
    node: &Node,
) -> bool {
    let placed_by_them = task.spec_version == spec_version;
    let changed_since = node.meta.version > spec_version;
    needs.forbid(node)
        && (placed_by_them || changed_since || NodeRequirements::of(&task.spec).forbid(node))
}

/// Records why a task is evicted. Its agent does not know the reason, and its later reports do not overwrite it.
pub(crate) fn notice(task: &Task) -> Change {
    Change::SetTaskStatus {
        id: task.id.clone(),
        status: TaskStatus {
            error: MESSAGE.into(),
            ..task.status.clone()
        },
    }
}

/// The tasks that no longer fit on their node, by node. Computed once per decision and shared by all services.
#[derive(Default)]
pub(crate) struct CapacityCache(BTreeMap<NodeId, BTreeSet<TaskId>>);

impl CapacityCache {
    /// Whether the node can no longer provide what `task` reserves. If not all tasks fit, the newest ones leave.
    fn lack(&mut self, view: &Store, task: &Task, node: &Node) -> bool {
        let asked = task.spec.reservations();
        let asks = asked.nano_cpus > 0 || asked.memory_bytes > 0 || !task.generic.is_empty();
        let Some(description) = node.description.as_ref().filter(|_| asks) else {
            return false;
        };
        let reserved = view.node_usage(&node.id).reserved;
        let total = description.resources;
        let is_full =
            reserved.nano_cpus > total.nano_cpus || reserved.memory_bytes > total.memory_bytes;
        if !is_full && task.generic.is_empty() {
            return false;
        }
        self.0
            .entry(node.id.clone())
            .or_insert_with(|| without_room(view, node, total, &description.generic))
            .contains(&task.id)
    }
}

/// The tasks that do not fit when resources are given to the oldest tasks first.
fn without_room(
    view: &Store,
    node: &Node,
    total: Resources,
    generic: &[GenericResource],
) -> BTreeSet<TaskId> {
    let shares = |task: &Task| {
        let old = view.predecessor(task);
        old.is_some_and(|old| old.is_wanted() && old.node == task.node)
    };
    let mut holders: Vec<&Arc<Task>> = view
        .tasks_on_node(&node.id)
        .filter(|t| t.is_wanted() && t.holds_resources() && !shares(t))
        .collect();
    holders.sort_by_key(|t| (t.meta.version, &t.id));
    let mut left = total;
    let mut generic = FreeGeneric::of(generic);
    let mut without = BTreeSet::new();
    for task in holders {
        let asked = task.spec.reservations();
        let fits = |asked: i64, left: i64| asked <= 0 || asked <= left;
        let has = fits(asked.nano_cpus, left.nano_cpus)
            && fits(asked.memory_bytes, left.memory_bytes)
            && generic.take(&task.generic);
        if has {
            left.nano_cpus -= asked.nano_cpus;
            left.memory_bytes -= asked.memory_bytes;
        } else {
            without.insert(task.id.clone());
        }
    }
    without
}

/// The generic resources of a node that older tasks have not taken.
struct FreeGeneric<'a> {
    discrete: BTreeMap<&'a str, i64>,
    named: Vec<&'a GenericResource>,
}

impl<'a> FreeGeneric<'a> {
    fn of(generic: &'a [GenericResource]) -> FreeGeneric<'a> {
        let mut free = FreeGeneric {
            discrete: BTreeMap::new(),
            named: Vec::new(),
        };
        for resource in generic {
            match resource.value {
                GenericValue::Discrete(count) => {
                    *free.discrete.entry(&resource.kind).or_default() += count;
                }
                GenericValue::Named(_) => free.named.push(resource),
            }
        }
        free
    }

    /// Takes all of `given`, or nothing.
    fn take(&mut self, given: &[GenericResource]) -> bool {
        let has = given.iter().all(|resource| match resource.value {
            GenericValue::Discrete(count) => {
                let left = self.discrete.get(resource.kind.as_str());
                count <= left.copied().unwrap_or(0)
            }
            GenericValue::Named(_) => self.named.contains(&resource),
        });
        if has {
            for resource in given {
                match resource.value {
                    GenericValue::Discrete(count) => {
                        if let Some(left) = self.discrete.get_mut(resource.kind.as_str()) {
                            *left -= count;
                        }
                    }
                    GenericValue::Named(_) => self.named.retain(|named| *named != resource),
                }
            }
        }
        has
    }
}
