//! Moves of volumes: which volumes must move together, and which nodes can run the tasks that mount them.

use crate::explain::{Tally, refusal};
use crate::filter::{Demand, Filter, NodeWithUsage};
use crate::ports;
use crate::protection::{self, Protection, VolumeGroups};
use model::{Claim, Node, NodeId, Service, ServiceSpec, SlotKey, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{MAX_EMPTY_SLOTS, Store, templated_volumes};

/// A slot of a service that mounts local volumes. It need not have a task: the service may be stopped or scheduled.
/// If the names of the volumes have no templates, one `Mounter` stands for all slots that are alike.
pub struct Mounter<'a> {
    /// The service.
    pub service: &'a Service,
    /// The spec of its next task.
    pub spec: &'a ServiceSpec,
    /// The names of its local volumes.
    pub volumes: BTreeSet<String>,
    /// The volumes that the slot may write to.
    pub written: BTreeSet<String>,
    /// What the service's labels ask for, without what a deployer may not ask.
    pub protection: Protection,
    /// Whether it has a task on some node, whose reservations move with it.
    is_placed: bool,
    /// The slots that it stands for.
    slots: u64,
    /// What a task of the slot needs from a node. All slots of a spec share it.
    demand: Arc<Demand<'a>>,
}

impl Mounter<'_> {
    /// The tasks that these slots have all the time, unlike those of a job or of a stopped service.
    pub fn lasting_tasks(&self) -> u64 {
        let lasts = !self.service.is_idle() && !self.spec.mode.is_job();
        self.slots * u64::from(lasts)
    }
}

/// The slots that mount one of `volumes`, those without a task first.
pub fn mounters<'a>(view: &'a Store, volumes: &BTreeSet<String>) -> Vec<Mounter<'a>> {
    let mut found = all_mounters(view);
    found.retain(|it| !it.volumes.is_disjoint(volumes));
    found.sort_by_key(|it| it.is_placed);
    found
}

/// The slots that mount any local volume.
pub fn all_mounters(view: &Store) -> Vec<Mounter<'_>> {
    let mut found = Vec::<Mounter<'_>>::new();
    for service in view.services() {
        let first = view.volumes_of_slot(&service.id, 1);
        // A one-off task is stopped with the others, but needs no place afterwards.
        if first.is_empty() || service.spec.is_one_off_job() {
            continue;
        }
        let spec: &ServiceSpec = service.in_force().map_or(&service.spec, |(spec, _)| spec);
        let total = spec
            .completions()
            .map_or(spec.replicas(), |(_, total)| total);
        let fills_slots = service.held_back().is_none();
        let last = match fills_slots && first.iter().any(|volume| volume.per_slot) {
            true => total.max(spec.stopped.unwrap_or(0)),
            false => 1,
        };
        let mut slots: BTreeSet<u64> = (1..=last.clamp(1, MAX_EMPTY_SLOTS)).collect();
        slots.extend(view.tasks_of_service(&service.id).map(|task| task.slot));
        let asked = match view.is_disposable(&service.id) {
            true => Protection::default(),
            false => Protection::asked_by(&service.spec),
        };
        let is_plain = (service.specs_in_use()).all(|it| templated_volumes(&it.task) == 0);
        let (mut alike, mut demands) = (BTreeMap::<_, usize>::new(), BTreeMap::new());
        for slot in slots {
            let tasks = view.tasks_in_slot(&service.id, &SlotKey::Replica(slot));
            let canary = service.canary.as_ref();
            let stable = canary.filter(|it| tasks.last().is_none_or(|t| t.spec_version < it.since));
            let spec: &ServiceSpec = stable.map_or(spec, |canary| &canary.stable);
            let is_placed = tasks.iter().any(|task| {
                (task.is_wanted() && task.holds_resources()) || is_stopped_by_move(view, task)
            });
            let tasks = || {
                tasks
                    .iter()
                    .filter(|task| task.is_wanted() && task.may_run())
            };
            if is_plain {
                let templates = Vec::from_iter(tasks().map(|task| Arc::as_ptr(&task.spec)));
                let key = (std::ptr::from_ref(spec), is_placed, slot == 0, templates);
                if let Some(at) = alike.get(&key) {
                    found[*at].slots += 1;
                    continue;
                }
                if tasks().all(|task| templated_volumes(&task.spec) == 0) {
                    alike.insert(key, found.len());
                }
            }
            let mut lists = vec![view.volumes_of_slot(&service.id, slot)];
            lists.extend(tasks().map(|task| view.local_volumes(task)));
            lists.dedup();
            let volumes = || lists.iter().flat_map(|list| list.iter());
            let written = volumes().filter(|volume| volume.writable);
            let demand = demands.entry(std::ptr::from_ref(spec));
            found.push(Mounter {
                service,
                spec,
                written: written.map(|volume| volume.name.clone()).collect(),
                volumes: volumes().map(|volume| volume.name.clone()).collect(),
                protection: asked.clone(),
                is_placed,
                slots: 1,
                demand: Arc::clone(demand.or_insert_with(|| Arc::new(Demand::of(spec)))),
            });
        }
    }
    protection::confine(view, &mut found);
    found
}

/// Whether the task was on its node when a move that is still under way stopped the tasks of one of its volumes.
fn is_stopped_by_move(view: &Store, task: &Task) -> bool {
    let claims = view.claims_held_by(task);
    let mut stops = claims.iter().filter_map(|it| it.moving()?.stopped_at);
    stops.any(|at| task.may_run() || task.status.applied_at >= at)
}

/// The volumes of `claims`, which are on one node, and the claimed volumes there that share a task or a stack's
/// [one host](crate::OneHost) with one of them, directly or through others.
pub fn tied_volumes(view: &Store, claims: &[&Claim]) -> BTreeSet<String> {
    let is_there = |name: &&String| view.claim(name).is_some_and(|it| it.node == claims[0].node);
    let mut tied = BTreeSet::from_iter(claims.iter().map(|it| it.volume.clone()));
    if claims.is_empty() {
        return tied;
    }
    let all = all_mounters(view);
    let ties = all
        .iter()
        .map(|it| Vec::from_iter(it.volumes.iter().filter(is_there)));
    let mut of_stacks = BTreeMap::<_, Vec<_>>::new();
    for mounter in &all {
        if let Some(stack) = view.sharing_host(mounter.service) {
            let own = mounter.failing_over_together();
            // A group keeps the volumes that have left the stack.
            let states = own
                .iter()
                .filter_map(|it| view.claim(it)?.standbys.as_deref());
            let states = states.filter(|it| !it.members.is_empty());
            let parts = BTreeMap::from_iter(states.map(|it| (&it.term, &it.volumes)));
            let kept = parts.into_values().flatten();
            let volumes = own.iter().copied().chain(kept);
            (of_stacks.entry(stack).or_default()).extend(volumes.filter(is_there));
        }
    }
    let groups = VolumeGroups::of(ties.chain(of_stacks.into_values()));
    let numbers = BTreeSet::from_iter(tied.iter().filter_map(|it| groups.number(it)));
    for number in numbers {
        tied.extend(groups.volumes(number).iter().map(|it| (*it).clone()));
    }
    tied
}

/// The volumes that are on their way to a node.
pub fn incoming_volumes(view: &Store, node: &NodeId) -> BTreeSet<String> {
    let claims = view.claims();
    let incoming = claims.filter(|claim| claim.moving().is_some_and(|it| it.receiver == *node));
    incoming.map(|claim| claim.volume.clone()).collect()
}

/// Tests whether `node` could run all of `mounters` together. For the first one that does not fit, returns the result
/// of `refused`.
fn try_node<'m, E>(
    view: &Store,
    mounters: impl Iterator<Item = &'m Mounter<'m>>,
    node: &Node,
    refused: impl FnOnce(&'m Mounter<'m>, Filter, &NodeWithUsage<'_>) -> E,
) -> Result<(), E> {
    let mut reserved = view.node_usage(&node.id).reserved;
    let mut generic = view.generic_use(&node.id).cloned().unwrap_or_default();
    let (mut added, mut added_ports) = (BTreeMap::new(), BTreeSet::new());
    // Slots without a task reserve nothing, so it is enough to test one of them.
    let slots = |it: &'m Mounter<'m>| (0..if it.is_placed { it.slots } else { 1 }).map(move |_| it);
    for mounter in mounters.flat_map(slots) {
        let (service, demand) = (&mounter.service.id, &mounter.demand);
        view.count_steps(demand.checks());
        let added: &mut u64 = added.entry(service).or_default();
        let seen = NodeWithUsage {
            node,
            reserved,
            generic: Some(&generic),
            of_service: view.active_on(service, &node.id) + *added,
            ports_taken: ports::taken(view, &node.id, &demand.ports)
                || demand.ports.iter().any(|port| added_ports.contains(port)),
        };
        if let Some(filter) = demand.refused_by(&seen) {
            return Err(refused(mounter, filter, &seen));
        }
        if mounter.is_placed {
            let given = demand.claim(node, Some(&generic)).unwrap_or_default();
            generic.add(&given);
            reserved.nano_cpus += demand.asked.nano_cpus;
            reserved.memory_bytes += demand.asked.memory_bytes;
            added_ports.extend(demand.ports.iter().copied());
            *added += 1;
        }
    }
    Ok(())
}

/// Why `node` could not run the tasks that mount `volumes`, if it could not.
pub fn misfit(view: &Store, volumes: &BTreeSet<String>, node: &Node) -> Option<String> {
    misfit_of(view, &Vec::from_iter(&mounters(view, volumes)), node)
}

/// Why `node` could not run these slots, if it could not.
pub fn misfit_of(view: &Store, mounters: &[&Mounter<'_>], node: &Node) -> Option<String> {
    let mut mounters = mounters.to_vec();
    mounters.sort_by_key(|it| it.is_placed);
    let explained = try_node(view, mounters.into_iter(), node, |mounter, filter, seen| {
        let (service, host) = (&mounter.spec.name, node.hostname());
        let why = refusal(filter, &mounter.demand, seen);
        format!("service {service} cannot run on {host}: {why}")
    });
    explained.err()
}

/// The best of `candidates` for `volumes`: with memory for their tasks, then with the fewest incoming volumes and tasks
/// of the same services, then with the fewest tasks.
///
/// # Errors
/// Explains why none can run the tasks that mount them, beside those that are already on their way there.
pub fn choose_receiver<'a>(
    view: &'a Store,
    volumes: &BTreeSet<String>,
    candidates: impl Iterator<Item = &'a Node>,
) -> Result<&'a Node, String> {
    let mut all = all_mounters(view);
    all.sort_by_key(|it| it.is_placed);
    let own = all.iter().filter(|it| !it.volumes.is_disjoint(volumes));
    let services: BTreeSet<_> = own.map(|it| &it.service.id).collect();
    let mut tally = Tally::default();
    let mut fitting = Vec::new();
    for node in candidates {
        let incoming = incoming_volumes(view, &node.id);
        let comes = |mounter: &&Mounter<'_>| {
            !mounter.volumes.is_disjoint(volumes)
                || (mounter.is_placed && !mounter.volumes.is_disjoint(&incoming))
        };
        let tried = try_node(
            view,
            all.iter().filter(comes),
            node,
            |mounter, filter, seen| {
                tally.add(filter, &mounter.demand, seen);
            },
        );
        if tried.is_ok() {
            let same: u64 = services.iter().map(|id| view.active_on(id, &node.id)).sum();
            let tasks = view.node_usage(&node.id).active;
            let lack = view
                .memory(&node.id)
                .shortfall(crate::weight_of(view, all.iter().filter(comes)));
            fitting.push(((lack, same + incoming.len() as u64, tasks, &node.id), node));
        }
    }
    let best = fitting.into_iter().min_by_key(|(rank, _)| *rank);
    best.map(|(_, node)| node).ok_or_else(|| tally.explain())
}
