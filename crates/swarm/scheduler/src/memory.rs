//! How tasks count against their hosts' memory; see [`model::usage`].

use crate::Mounter;
use model::usage::MIN_WEIGHT;
use model::volume::storage::{Declared, Storage};
use model::{NodeId, Service, ServiceId, Task, TaskState};
use store::{Memory, Store};

/// A host is clearly emptier if it would have less than this many eighths of the other's share, with the task.
const CLEARLY_LESS: u64 = 7;
/// The exit code of a process that got SIGKILL.
const KILLED: i64 = 137;
/// A share is in units of this fraction of a host.
const WHOLE: u128 = 1 << 32;
/// The capacity of each host while nothing is measured, so that shares compare like counts of tasks.
const NOMINAL_CAPACITY: u64 = 1 << 32;

/// What a task of the service counts when hosts are compared. Each also counts for itself, because small tasks need
/// the processor too.
pub fn size_of_task(view: &Store, service: &ServiceId) -> u64 {
    view.weight(service) + MIN_WEIGHT
}

/// The sizes of the active tasks on a node together.
pub(crate) fn size_on(view: &Store, node: &NodeId) -> u64 {
    view.memory(node).load + view.node_usage(node).active * MIN_WEIGHT
}

/// The part of a node that tasks of this size fill.
pub(crate) fn share(view: &Store, node: &NodeId, size: u64) -> u64 {
    let capacity = Some(view.memory(node).capacity).filter(|it| *it > 0 && view.has_weights());
    let share = u128::from(size) * WHOLE / u128::from(capacity.unwrap_or(NOMINAL_CAPACITY));
    u64::try_from(share).unwrap_or(u64::MAX)
}

/// How much a node has to run for its size, in a unit that serves only for comparisons.
pub fn fullness(view: &Store, node: &NodeId) -> u64 {
    share(view, node, size_on(view, node))
}

/// The share below which another host is clearly emptier than one with `share`.
pub(crate) fn clearly_less(share: u64) -> u64 {
    share / 8 * CLEARLY_LESS
}

/// Whether a task of the service would leave files behind on its host, in a local volume or a bind.
pub fn has_local_data(service: &Service) -> bool {
    let mounts = &service.spec.task.container.mounts;
    !mounts.is_empty() && {
        let declared = Declared::of(&service.spec.labels);
        let mut storages = mounts.iter().map(|it| declared.storage(it, false));
        storages.any(|it| matches!(it, Storage::Host | Storage::Claimable))
    }
}

/// The memory that the tasks of these slots need on the host of their volumes.
pub fn weight_of<'a>(view: &Store, mounters: impl IntoIterator<Item = &'a Mounter<'a>>) -> u64 {
    let each = |it: &Mounter<'_>| {
        view.weight(&it.service.id)
            .saturating_mul(it.lasting_tasks())
    };
    mounters.into_iter().map(each).fold(0, u64::saturating_add)
}

/// Whether the task was killed, and not by a limit of its own. Its status does not say who did that.
pub(crate) fn may_have_lacked_memory(task: &Task) -> bool {
    task.status.state == TaskState::Failed
        && (task.status.container.as_ref()).is_some_and(|it| it.exit_code == KILLED)
        && task.spec.limits().memory_bytes <= 0
}

/// Whether a host is full enough to explain a kill. The killed task was measured before it had all that it needs.
pub(crate) fn is_half_full(memory: Memory, weight: u64) -> bool {
    memory.capacity > 0 && memory.load + weight >= memory.capacity / 2
}
