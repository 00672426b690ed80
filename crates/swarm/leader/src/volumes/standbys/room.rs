//! Whether a standby's host has room for the tasks of a failover, and who has taken it.

use super::groups::Wanted;
use model::usage::{self, MAX_LARGEST};
use model::{Node, Task};
use scheduler::Mounter;
use std::collections::BTreeMap;
use store::Store;

/// The services whose tasks on `node` are largest by `size`, each with its total.
fn largest(view: &Store, node: &Node, size: impl Fn(&Task) -> u64) -> Vec<String> {
    let mut sizes = BTreeMap::<&str, u64>::new();
    for task in view
        .tasks_on_node(&node.id)
        .filter(|it| it.is_wanted() && it.holds_resources())
    {
        *sizes.entry(&task.service_name).or_default() += size(task);
    }
    let mut sizes = Vec::from_iter(sizes.into_iter().filter(|(_, size)| *size > 0));
    sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
    let named = sizes.into_iter().take(MAX_LARGEST);
    named
        .map(|(name, bytes)| format!("{name} ({})", usage::size(bytes)))
        .collect()
}

/// Names the tasks whose reservations leave no room for the group's, if that is why it does not fit.
pub(super) fn in_the_way(view: &Store, wanted: &Wanted<'_>, node: &Node) -> String {
    let reserved = view.node_usage(&node.id).reserved;
    let lacks_room = |it: &&Mounter<'_>| !store::fits(node, reserved, it.spec.task.reservations());
    if !wanted.mounters.iter().any(lacks_room) {
        return String::new();
    }
    match largest(view, node, |it| {
        it.spec.reservations().memory_bytes.unsigned_abs()
    })[..]
    {
        [] => String::new(),
        ref names => format!(", which is reserved for {}", names.join(", ")),
    }
}

/// Why the group must not come to `node`: the kernel would kill a task with data there. Other tasks give way.
pub(super) fn lack_of_memory(view: &Store, wanted: &Wanted<'_>, node: &Node) -> Option<String> {
    let (memory, weight) = (
        view.memory(&node.id),
        scheduler::weight_of(view, wanted.mounters.iter().copied()),
    );
    if memory.shortfall(weight) == 0 {
        return None;
    }
    let with_data = |task: &Task| {
        view.weight(&task.service)
            * u64::from(!view.claims_held_by(task).is_empty() && !view.is_disposable(&task.service))
    };
    let tasks = view
        .tasks_on_node(&node.id)
        .filter(|it| it.is_wanted() && it.holds_resources());
    let taken: u64 = tasks.map(|it| with_data(it)).sum();
    let missing =
        Some((taken + weight).saturating_sub(memory.capacity)).filter(|it| taken > 0 && *it > 0)?;
    Some(format!(
        "{} lacks {} of memory beside {}",
        node.hostname(),
        usage::size(missing),
        largest(view, node, with_data).join(", ")
    ))
}
