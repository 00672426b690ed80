//! How memory, and the place of a slot's earlier task, bear on the choice of a node.
//!
//! Weights are estimates. So they refuse a node only to a task that comes from another node or would run beside its
//! predecessor. They never stop a task, and a reservation of memory overrides them. They keep a service without any task only
//! if its start would get another task with data killed.

use super::{Awaited, Placer};
use crate::class::HostNo;
use crate::filter::Demand;
use crate::has_local_data;
use crate::index::Host;
use crate::memory::{clearly_less, is_half_full, may_have_lacked_memory, share};
use crate::one_host::sum;
use model::task::{ReplaceReason, Resources};
use model::usage::{MIN_WEIGHT, size};
use model::{NodeId, Service, ServiceId, Task, TaskState};
use store::Memory;

/// The most hosts among which each task with a weight is given the emptiest, by checking them all. In a larger swarm,
/// such a task goes to a host with room, and with the fewest tasks.
const MAX_COMPARED: usize = 256;
/// Hosts count as equally full within one of this many steps, so that the number of tasks decides.
const STEPS: u64 = 8;
/// From this step on, a host is the last choice for a task without a weight, which may turn out to be large.
const CROWDED: u64 = 6;

/// Why a task leaves the node of its slot's earlier task, or stays there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Motive {
    #[default]
    None,
    /// It has files there.
    Stay,
    /// An update was forced, which leaves a node only for a clearly emptier one.
    Forced,
    /// It was chosen to leave.
    Rebalance,
    /// Its earlier task may have been killed for lack of the host's memory.
    Killed,
    /// The weights support that, so it leaves even its stack.
    Crowded,
}

/// Whether a task that starts first prefers the node of the one that it replaces, as it would under stop-first. Nobody
/// who leaves the order unset expects an update to move the tasks.
pub(super) fn stays_at_home(service: &Service, task: &Task) -> bool {
    service.spec.update_config().order.is_none() && !task.spec.uses_host_network()
}

/// Where a task comes from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin<'a> {
    /// The node and the spec version of the slot's last task that had a node.
    last: Option<(&'a NodeId, u64)>,
    motive: Motive,
    /// Whether it waits rather than go to another node that lacks the memory.
    is_displaced: bool,
    /// Whether it would start while the slot's earlier task runs, and so waits rather than go to any such node.
    overlaps: bool,
    weight: u64,
}

/// What memory and the origin say against a node. The least is the best.
#[derive(Clone, Copy, Default)]
pub(super) struct Pressure {
    /// It comes before all else.
    pub(super) lacks_memory: bool,
    /// It comes after the spread of the service, and replaces the preference for a predecessor's node if it is present.
    pub(super) by_origin: Option<(bool, u64)>,
    /// It comes before the number of tasks.
    pub(super) fullness: u64,
}

impl<'a> Placer<'a> {
    fn awaited(&self) -> &Awaited {
        self.awaited.get_or_init(|| Awaited::of(self.view))
    }

    /// Notes that a task with volumes has got its node, which then no longer awaits it.
    pub(super) fn note_arrival(&mut self, node: &NodeId, service: &ServiceId) {
        self.awaited();
        if let Some(awaited) = self.awaited.get_mut() {
            awaited.note_placed(node, service);
        }
    }

    /// A host's memory, with the tasks of this decision.
    fn memory_of(&self, no: HostNo, host: &Host) -> Memory {
        let memory = self.view.memory(&host.node.id);
        let load = memory.load + self.added.get(&no).copied().unwrap_or(0);
        Memory { load, ..memory }
    }

    /// Whether the tasks of a group must be placed one by one, because of what the hosts hold or await.
    pub(super) fn compares_hosts(&self, service: &ServiceId, demand: &Demand<'_>) -> bool {
        if self.index.len() > MAX_COMPARED {
            return false;
        }
        let is_crowded = |(no, host)| fullness(self.memory_of(no, host), 0) > 0;
        self.view.weight(service) > 0
            || (self.view.has_weights() && self.index.hosts().any(is_crowded))
            || (demand.asked != Resources::default() && !self.awaited().is_empty())
    }

    /// For a search among many hosts: whether a host has the memory for one more task beside `tasks` new ones.
    pub(super) fn weigher(&self, service: &ServiceId) -> Option<Weigher> {
        let weight = Some(self.view.weight(service)).filter(|it| *it > 0)?;
        let mut added = self.added.clone();
        for node in self.awaited().nodes() {
            if let Some(no) = self.index.find(node) {
                *added.entry(no).or_default() += self.awaited().on(node).weight;
            }
        }
        Some(Weigher { weight, added })
    }

    pub(super) fn origin(&self, task: &'a Task) -> Origin<'a> {
        let view = self.view;
        let Some(service) = view.service(&task.service).filter(|_| task.node.is_none()) else {
            return Origin::default();
        };
        let limit = u64::try_from(task.spec.limits().memory_bytes)
            .ok()
            .filter(|it| *it > 0);
        let weight = view.weight(&service.id).min(limit.unwrap_or(u64::MAX));
        let earlier = view.tasks_in_slot(&service.id, &task.slot_key()).iter();
        let last = earlier.rev().find_map(|it| Some((it, it.placed_on()?)));
        // The task that it replaces may have left the history while it waited.
        let has_waited = !task.status.error.is_empty();
        let Some((last, node)) = last else {
            return Origin {
                is_displaced: has_waited,
                weight,
                ..Origin::default()
            };
        };
        let is_same = last.spec_version == task.spec_version;
        let was_killed = is_same && may_have_lacked_memory(last);
        let is_kept = last.is_wanted() && last.status.state == TaskState::Running;
        let overlaps = is_kept && task.predecessor.is_none();
        let has_predecessor =
            view.predecessor(task).is_some() || (overlaps && stays_at_home(service, task));
        let is_forced = has_predecessor && last.spec.force_update != task.spec.force_update;
        let is_rebalanced = last.replace == Some(ReplaceReason::Rebalance);
        let motive = match (is_forced || is_rebalanced || was_killed || weight > 0)
            .then(|| has_local_data(service))
        {
            Some(true) if weight > 0 && (has_predecessor || !last.is_wanted()) => Motive::Stay,
            Some(false) if was_killed && is_half_full(view.memory(node), weight) => Motive::Crowded,
            Some(false) if view.sharing_host(service).is_some() => Motive::None,
            Some(false) if is_rebalanced => Motive::Rebalance,
            Some(false) if is_forced => Motive::Forced,
            Some(false) if was_killed => Motive::Killed,
            _ => Motive::None,
        };
        Origin {
            last: Some((node, last.spec_version)),
            motive,
            is_displaced: is_same,
            overlaps,
            weight,
        }
    }

    /// Whether the kernel would have to kill another task with data for this one. It kills those without data first.
    fn endangers_data(&self, task: &Task, weight: u64, node: &NodeId) -> bool {
        let view = self.view;
        let has_data = |task: &Task| task.spec.written_data().next().is_some();
        if !has_data(task) {
            return false;
        }
        let others = view.tasks_on_node(node);
        let others = others.filter(|it| it.holds_resources() && has_data(it));
        let load =
            others.map(|it| view.weight(&it.service)).sum::<u64>() + self.awaited().on(node).weight;
        load > 0
            && Memory {
                load,
                ..view.memory(node)
            }
            .shortfall(weight)
                > 0
    }

    /// What speaks against a host for a task without claims, or why the task must not have it. `leaving` is an earlier
    /// task of the slot that still counts there. `is_first` says that its service has no other task on any node.
    pub(super) fn pressure(
        &self,
        task: &Task,
        origin: &Origin<'_>,
        (no, host): (HostNo, &Host),
        leaving: Option<&Task>,
        is_first: bool,
    ) -> Result<Pressure, String> {
        let (view, id, asked) = (self.view, &host.node.id, task.spec.reservations());
        if task.node.is_some() {
            return Ok(Pressure::default());
        }
        let (mut memory, mut usage) = (self.memory_of(no, host), host.usage);
        if let Some(old) = leaving {
            memory.load = memory.load.saturating_sub(view.weight(&old.service));
            usage.subtract(old);
        }
        let is_last = origin.last.is_some_and(|(node, _)| node == id);
        let awaited = match origin.weight > 0 || asked != Resources::default() {
            true => self.awaited().on(id),
            false => Default::default(),
        };
        let fits = |reserved, asked| store::fits(&host.node, reserved, asked);
        let crowds_out = fits(usage.reserved, awaited.reserved)
            && fits(usage.reserved, asked)
            && !fits(sum(usage.reserved, awaited.reserved), asked);
        if crowds_out && leaving.is_none() {
            let host = host.node.hostname();
            return Err(format!(
                "no suitable node ({host} keeps its room for a task whose volume is there, or is about to be)"
            ));
        }
        let filled = Memory {
            load: memory.load + awaited.weight,
            ..memory
        };
        let lacks_memory = filled.shortfall(origin.weight) > 0;
        if lacks_memory && asked.memory_bytes <= 0 {
            let used = || size(origin.weight);
            let order = || view.service(&task.service)?.spec.update_config().order;
            if origin.overlaps && (!origin.is_displaced || order().is_some()) {
                return Err(format!(
                    "no suitable node (insufficient memory): it has used {}, and no host has that beside the old task; the order stop-first needs less",
                    used()
                ));
            }
            let is_refused = origin.overlaps || (origin.is_displaced && !is_last);
            if is_refused && (!is_first || self.endangers_data(task, origin.weight, id)) {
                return Err(format!(
                    "no suitable node (insufficient memory): it has used {}; 'starling service update -f' starts it anyway",
                    used()
                ));
            }
        }
        let tasks = (usage.active + 1) * MIN_WEIGHT;
        let share = || share(view, id, memory.load + origin.weight + tasks);
        let was_unfit = |(_, version)| view.unfit_nodes(&task.service, version).contains(id);
        let by_origin = match origin.motive {
            Motive::None => None,
            Motive::Stay => Some((!is_last, 0)),
            Motive::Killed | Motive::Crowded => Some((is_last, 0)),
            Motive::Rebalance => Some((is_last, share())),
            Motive::Forced if is_last => Some((false, clearly_less(share()))),
            // The hosts have not been asked about the new spec yet.
            Motive::Forced => Some((origin.last.is_some_and(was_unfit), share() + 1)),
        };
        Ok(Pressure {
            lacks_memory: match origin.motive {
                Motive::Stay if is_last => false,
                Motive::Crowded if is_last => true,
                _ => lacks_memory,
            },
            by_origin,
            fullness: fullness(filled, origin.weight),
        })
    }
}

impl Origin<'_> {
    /// Whether it makes a task differ from the rest of its group.
    pub(super) fn matters(&self) -> bool {
        self.motive != Motive::None
    }
}

/// See [`Placer::weigher`].
pub(crate) struct Weigher {
    weight: u64,
    added: std::collections::BTreeMap<HostNo, u64>,
}

impl Weigher {
    pub(crate) fn fits(&self, memory: Memory, no: HostNo, tasks: u32) -> bool {
        let added = self.added.get(&no).copied().unwrap_or(0);
        memory.shortfall(added + self.weight * (u64::from(tasks) + 1)) == 0
    }
}

fn fullness(memory: Memory, weight: u64) -> u64 {
    let step = ((memory.load + weight) * STEPS)
        .checked_div(memory.capacity)
        .unwrap_or(0);
    match weight {
        0 => u64::from(step >= CROWDED),
        _ => step,
    }
}
