//! The TCP ports on which a task must listen before it counts as running: those at which its predecessor was reached.
//!
//! The leader chooses them from what the nodes have reported, and the task's node waits. A release may drop a side port,
//! such as that of a debugger, so only some of the ports hold a task up beyond [`LISTEN_LIMIT`].

#[cfg(test)]
mod tests;

use crate::network::Protocol;
use crate::task::ContainerDetails;
use crate::{Task, TaskSpec, TaskState, route};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// How long a task has to open its ports. It is a route's default, and enough for a JVM on a busy host.
pub const LISTEN_LIMIT: Duration = Duration::from_secs(60);
/// The ports from which the kernel chooses if a program asks for any. The next task then gets another one.
pub const EPHEMERAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;
/// The most tasks of a service that are compared with a new one, so that the leader's work for a task is bounded.
const MAX_SIBLINGS: usize = 128;

/// What a new task is to listen on. The default awaits nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AwaitedPorts {
    /// All of the ports, in ascending order.
    pub ports: Vec<u16>,
    /// Those without which it does not serve. If there are none, any one of `ports` will do.
    pub required: Vec<u16>,
    /// Whether it counts as running after [`LISTEN_LIMIT`] even if it does not serve.
    pub is_optional: bool,
}

impl AwaitedPorts {
    /// The ports that `task` is to await. `slot` and `siblings` are the tasks of its slot, oldest first, and of its
    /// service. `is_lost` says whether a task's node is down.
    pub fn of<'a>(
        task: &Task,
        slot: &'a [Arc<Task>],
        siblings: impl Iterator<Item = &'a Arc<Task>>,
        is_lost: impl Fn(&Task) -> bool,
    ) -> AwaitedPorts {
        let earlier = &slot[..slot.iter().take_while(|it| it.id != task.id).count()];
        let newest_first = || earlier.iter().rev().map(|it| &**it);
        let last = newest_first().find(|it| it.running_at.is_some());
        let Some(last) = last.filter(|_| task.job_iteration.is_none()) else {
            return AwaitedPorts::default();
        };
        // The same program knows best where it listens, as in a rollback.
        let same = newest_first().find(|it| {
            let was_held_up = it.status.state != TaskState::Failed && it.status.had_process();
            (it.running_at.is_some() || was_held_up) && is_same_program(&it.spec, &task.spec)
        });
        let has_ports = |it: &Task| details(it).is_some_and(|it| !it.ports.is_empty());
        if !has_ports(last) && !same.is_some_and(has_ports) {
            return AwaitedPorts::default();
        }
        let running = siblings.take(MAX_SIBLINGS).map(|it| &**it);
        let running = Vec::from_iter(running.filter(|it| it.status.state == TaskState::Running));
        let is_insisted = same.is_some_and(|it| {
            it.running_at.is_none() && it.spec.force_update != task.spec.force_update
        });
        // A task that has waited for long shows which ports its spec lacks, so the other slots need not wait for them.
        let has_waited = |it: &&Task| {
            Arc::ptr_eq(&it.spec, &task.spec)
                && !Arc::ptr_eq(&last.spec, &task.spec)
                && it.start_time.is_some_and(|time| time >= LISTEN_LIMIT / 2)
        };
        let example = (running.iter().copied().find(has_waited))
            .or(same.filter(|it| it.running_at.is_some() && details(it).is_some()))
            .unwrap_or(last);
        let Some(known) = details(example) else {
            return AwaitedPorts::default();
        };
        // Among replicas that elect one of them to serve, the others listen on side ports at most. Only the example's
        // spec counts, because the example shows that it can open the required ports.
        let mut required = AwaitedPorts::after(example, example, known, false).required;
        required.extend(AwaitedPorts::after(task, example, known, false).required);
        required.retain(|it| known.ports.contains(it));
        let stands_by = |it: &ContainerDetails| {
            it.ports.is_empty() || required.iter().any(|port| !it.ports.contains(port))
        };
        let has_standby = running.iter().any(|it| {
            let age = it.running_at.map(|at| task.meta.created_at.since(at));
            Arc::ptr_eq(&it.spec, &example.spec)
                && age.is_some_and(|age| age >= LISTEN_LIMIT)
                && details(it).is_some_and(stands_by)
        });
        let is_restart =
            (!last.may_run() || is_lost(last)) && is_same_program(&last.spec, &task.spec);
        AwaitedPorts::after(
            task,
            example,
            known,
            is_insisted || has_standby || is_restart,
        )
    }

    /// The ports of `task` that correspond to the `known` ones of `example`.
    fn after(
        task: &Task,
        example: &Task,
        known: &ContainerDetails,
        is_optional: bool,
    ) -> AwaitedPorts {
        let (old, new) = (declared(example), declared(task));
        let mut ports = BTreeSet::from_iter(known.ports.iter().copied());
        let dropped = Vec::from_iter(old.difference(&new).filter(|it| ports.contains(it)));
        let added = Vec::from_iter(new.difference(&old).copied());
        let follows = |new: &u16| {
            let had_its_port = |(port, _)| {
                published(example).any(|(it, target)| it == port && dropped.contains(&&target))
            };
            let mut own = published(task).filter(|(port, target)| *port != 0 && target == new);
            (added.len() == 1 && !dropped.is_empty()) || own.any(had_its_port)
        };
        let moved = Vec::from_iter(added.iter().copied().filter(follows));
        if !moved.is_empty() {
            ports.retain(|it| !dropped.contains(&it));
            ports.extend(moved);
        }
        // Only tasks on the same network can connect to any other port.
        if task.spec.joined_networks().next().is_none() {
            ports.retain(|it| new.contains(it));
        }
        let mut required = Vec::from_iter(ports.intersection(&new).copied());
        if required.is_empty() {
            let is_fixed = |it: &u16| ports.contains(it) && !EPHEMERAL_PORTS.contains(it);
            required.extend(known.busiest_port.filter(is_fixed));
        }
        AwaitedPorts {
            is_optional: is_optional && !ports.is_empty(),
            ports: ports.into_iter().collect(),
            required,
        }
    }

    /// The ports that a task lacks if it listens on `open`. One ephemeral port can stand for another.
    pub fn missing(&self, open: &BTreeSet<u16>) -> Vec<u16> {
        let is_any = |it: &u16| EPHEMERAL_PORTS.contains(it) && !self.required.contains(it);
        let others = open.iter().filter(|it| !self.ports.contains(it));
        let mut spare = others.filter(|it| is_any(it));
        let closed = self.ports.iter().copied().filter(|it| !open.contains(it));
        Vec::from_iter(closed.filter(|it| !is_any(it) || spare.next().is_none()))
    }

    /// Those of the [missing](AwaitedPorts::missing) ports for lack of which it does not serve.
    pub fn indispensable(&self, mut missing: Vec<u16>) -> Vec<u16> {
        if !self.required.is_empty() || missing.len() < self.ports.len() {
            missing.retain(|it| self.required.contains(it));
        }
        missing
    }
}

impl Task {
    /// See [`ContainerDetails::awaits_ports`].
    pub fn awaits_ports(&self) -> bool {
        self.awaits_checks() && details(self).is_some_and(|it| it.awaits_ports)
    }
}

fn details(task: &Task) -> Option<&ContainerDetails> {
    task.status.container.as_ref()?.details.as_ref()
}

/// Whether the specs differ at most by a forced update.
fn is_same_program(one: &TaskSpec, other: &TaskSpec) -> bool {
    let forced_alike = || TaskSpec {
        force_update: other.force_update,
        ..one.clone()
    };
    std::ptr::eq(one, other) || (one.container == other.container && forced_alike() == *other)
}

/// The task's published TCP ports, each with its target.
fn published(task: &Task) -> impl Iterator<Item = (u16, u16)> {
    let ports = task.endpoint.iter().flat_map(|it| &it.ports);
    let tcp = ports.filter(|it| it.protocol == Protocol::Tcp);
    tcp.map(|it| (it.published, it.target))
}

/// The ports to which the task's spec sends clients.
fn declared(task: &Task) -> BTreeSet<u16> {
    let routed = route::to_check(&task.service_labels);
    let targets = published(task).map(|(_, target)| target);
    targets.chain(routed.iter().map(|it| it.port)).collect()
}
