//! Places the groups of tasks one at a time.

mod awaited;
mod stacks;
mod tied;
mod unclaimed;
mod weights;

pub(crate) use awaited::Awaited;
pub(crate) use weights::Weigher;

use crate::class::HostNo;
use crate::explain::{Reasons, describe_rejections, refusal};
use crate::filter::{Demand, Filter, NodeWithUsage, PlacementRules};
use crate::index::Index;
use crate::ranking::Ranking;
use crate::search::{ExtraHosts, Search};
use crate::standing::{GroupHistory, RankingCache};
use crate::tree::Shape;
use crate::{ASSIGNED_MESSAGE, FAILURE_WINDOW, MAX_FAILURES, OneHost, SyncVolumes};
use model::task::GenericResource;
use model::{
    Change, Claim, Node, NodeId, Service, ServiceId, Task, TaskState, TaskStatus, Timestamp,
};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::Store;

/// Tasks of one service and spec version, which all have the same requirements.
pub(crate) struct Group<'a> {
    pub(crate) service: &'a ServiceId,
    pub(crate) spec_version: u64,
    pub(crate) rules: Arc<PlacementRules>,
    /// Sorted by slot.
    pub(crate) tasks: &'a [&'a Arc<Task>],
}

/// The caches kept between decisions, other than the index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory {
    pub(crate) ranking_cache: RankingCache,
    reasons: Reasons,
    /// Reused for each group that has no cached ranking.
    scratch: Ranking,
}

/// A decision in progress.
pub(crate) struct Placer<'a> {
    view: &'a Store,
    index: &'a mut Index,
    memory: &'a mut Memory,
    now: Timestamp,
    /// The last group's service, and where this decision placed its tasks. Another version of it may come next.
    last: Option<&'a ServiceId>,
    placed: BTreeMap<HostNo, u32>,
    /// The claims that this decision creates, by volume.
    claimed: BTreeMap<String, Claim>,
    claim_bytes: usize,
    /// The checks of nodes that were made for the changes of tied tasks.
    checks: usize,
    /// For each node, the first task that is left over with each volume. Finding them visits all of its tasks.
    leftovers: RefCell<BTreeMap<NodeId, BTreeMap<String, &'a Arc<Task>>>>,
    /// Counted when the first task needs it, and with the claims of this decision.
    sync_volumes: Option<SyncVolumes>,
    /// The first two hosts of each shared volume of the last group's service. Finding them visits all of its tasks.
    shared: RefCell<BTreeMap<String, [Option<&'a Node>; 2]>>,
    /// The stacks on one host that have had a task to place, by name.
    stacks: BTreeMap<&'a str, OneHost<'a>>,
    /// The weights that this decision has placed on each host.
    added: BTreeMap<HostNo, u64>,
    awaited: OnceCell<Awaited>,
    pub(crate) changes: Vec<Change>,
    /// The services with tied tasks that did not fit into this decision.
    pub(crate) postponed: Vec<ServiceId>,
}

impl<'a> Placer<'a> {
    pub(crate) fn new(
        view: &'a Store,
        index: &'a mut Index,
        memory: &'a mut Memory,
        now: Timestamp,
    ) -> Placer<'a> {
        Placer {
            view,
            index,
            memory,
            now,
            last: None,
            placed: BTreeMap::new(),
            claimed: BTreeMap::new(),
            claim_bytes: 0,
            checks: 0,
            leftovers: RefCell::default(),
            sync_volumes: None,
            shared: RefCell::default(),
            stacks: BTreeMap::new(),
            added: BTreeMap::new(),
            awaited: OnceCell::new(),
            changes: Vec::new(),
            postponed: Vec::new(),
        }
    }

    /// Places as many tasks as fit, and sets an explanation on the rest.
    pub(crate) fn place(&mut self, group: &Group<'a>) {
        let Some(first) = group.tasks.first() else {
            return;
        };
        if self.last.replace(group.service) != Some(group.service) {
            self.placed.clear();
            self.shared.get_mut().clear();
        }
        let demand = Demand::with(&first.spec, first.endpoint.as_ref(), group.rules.clone());
        let (mut tied, mut free) = (Vec::new(), Vec::new());
        let (mut before, mut volumes) = (None::<&Task>, Arc::default());
        let compares_hosts = self.compares_hosts(group.service, &demand);
        for &task in group.tasks {
            if !before.is_some_and(|other| self.view.share_volumes(other, task)) {
                volumes = self.tying_volumes(task);
            }
            before = Some(task);
            let stack = self.stack_of(task, &volumes);
            match self.ties(task, &volumes, stack, compares_hosts) {
                Some(ties) => tied.push(ties),
                None if task.node.is_some() => self.place_bound(task, &demand),
                None => free.push(task),
            }
        }
        if !free.is_empty() {
            let left = self.place_free(group, &demand, &free);
            tied.extend(
                left.iter()
                    .filter_map(|it| self.ties(it, &Arc::default(), None, true)),
            );
        }
        // Place these last, because the claims that they create were unknown when the others were classified as free.
        if !tied.is_empty() {
            self.place_tied(group, &demand, &tied);
        }
    }

    /// Returns the tasks for which it has found no host with the memory. Some of those may run without it.
    fn place_free<'t>(
        &mut self,
        group: &Group<'a>,
        demand: &Demand<'_>,
        tasks: &'t [&'a Arc<Task>],
    ) -> &'t [&'a Arc<Task>] {
        if let Some(text) = self.memory.reasons.known(self.index, demand) {
            let text = text.to_owned();
            tasks.iter().for_each(|task| self.set_error(task, &text));
            return &[];
        }
        let weigher = self.weigher(group.service);
        let shape = self.index.shape(demand);
        let past = GroupHistory {
            view: self.view,
            service: group.service,
            placed: &self.placed,
            failing: self.failing_hosts(group),
        };
        let memory = &mut *self.memory;
        let version = group.spec_version;
        let (ranking, others) = rank(memory, self.index, &shape, demand, &past, version);
        let mut search = Search::new(self.view, self.index, demand, &shape, ranking, others);
        search.weigher = weigher.as_ref();
        let (mut given_to, mut left) = (Vec::new(), tasks);
        while let [task, rest @ ..] = left
            && let Some((host, given)) = search.next()
        {
            left = rest;
            if !given.is_empty() {
                given_to.push((host.position.host, given.clone()));
            }
            let change = assign(task, &host.node, given, self.now);
            self.changes.push(change);
        }
        let has_lacked_memory = search.has_lacked_memory.get();
        let taken = search.into_taken();
        self.count(demand, &taken, &given_to);
        if has_lacked_memory {
            // The search has dropped the hosts without memory, and no change of a weight would bring them back.
            self.memory.ranking_cache.forget(group.service, version);
            return left;
        }
        if !left.is_empty() {
            self.explain(group, demand, left.iter());
        }
        &[]
    }

    /// Adds the placements to the index.
    fn count(
        &mut self,
        demand: &Demand<'_>,
        taken: &[(HostNo, u32)],
        given: &[(HostNo, Vec<GenericResource>)],
    ) {
        let weight = self.last.map_or(0, |service| self.view.weight(service));
        for (no, tasks) in taken {
            if weight > 0 {
                *self.added.entry(*no).or_default() += weight * u64::from(*tasks);
            }
            self.index.take(*no, demand.asked, u64::from(*tasks));
            self.index.take_ports(*no, &demand.ports);
            *self.placed.entry(*no).or_default() += tasks;
        }
        for (no, given) in given {
            self.index.give(self.view, *no, given);
        }
    }

    /// Places a task that is bound to one node. The replica limit is skipped, because its predecessor would count.
    fn place_bound(&mut self, task: &Task, demand: &Demand<'_>) {
        let no = task.node.as_ref().and_then(|id| self.index.find(id));
        let Some((no, host)) = no.and_then(|no| Some((no, self.index.host(no)?))) else {
            return self.set_error(task, &describe_rejections(Filter::Ready, 1));
        };
        let in_use = self.index.generic_use(self.view, no);
        let seen = NodeWithUsage {
            node: &host.node,
            reserved: host.usage.reserved,
            generic: in_use,
            of_service: 0,
            ports_taken: self.index.ports_taken(self.view, no, &demand.ports),
        };
        if let Some(filter) = demand.refused_by(&seen) {
            return self.set_error(task, &refusal(filter, demand, &seen));
        }
        let given = demand.claim(&host.node, in_use).unwrap_or_default();
        let change = assign(task, &host.node, given.clone(), self.now);
        self.changes.push(change);
        self.count(demand, &[(no, 1)], &[(no, given)]);
    }

    /// The hosts on which the group keeps failing, sorted.
    fn failing_hosts(&self, group: &Group<'a>) -> Vec<HostNo> {
        let failing = failing_nodes(self.view, group.service, group.spec_version, self.now);
        let mut hosts: Vec<HostNo> = failing.filter_map(|id| self.index.find(id)).collect();
        hosts.sort_unstable();
        hosts.dedup();
        hosts
    }

    fn explain<'t>(
        &mut self,
        group: &Group<'_>,
        demand: &Demand<'_>,
        tasks: impl Iterator<Item = &'t &'t Arc<Task>>,
    ) {
        let (view, placed) = (self.view, &self.placed);
        let of_service = |no: HostNo, id: &NodeId| {
            let placed = placed.get(&no).copied().unwrap_or(0);
            view.active_on(group.service, id) + u64::from(placed)
        };
        let reasons = &mut self.memory.reasons;
        let text = reasons.explain(view, self.index, demand, of_service);
        for task in tasks {
            self.set_error(task, &text);
        }
    }

    fn set_error(&mut self, task: &Task, text: &str) {
        self.changes.extend(set_error(task, text, self.now));
    }
}

/// The change that sets the task's error to `text`, unless it already has that error.
pub(crate) fn set_error(task: &Task, text: &str, now: Timestamp) -> Option<Change> {
    (task.status.error != text).then(|| Change::SetTaskStatus {
        id: task.id.clone(),
        status: TaskStatus {
            timestamp: now,
            error: text.into(),
            ..task.status.clone()
        },
    })
}

/// The ranking of a group's hosts, and which other hosts the search must consider.
fn rank<'m>(
    memory: &'m mut Memory,
    index: &Index,
    shape: &Arc<Shape>,
    demand: &Demand<'_>,
    past: &GroupHistory<'_>,
    spec_version: u64,
) -> (&'m mut Ranking, ExtraHosts) {
    let Memory {
        ranking_cache,
        scratch,
        ..
    } = memory;
    let group = (past, spec_version);
    if let Some(name) = demand.names_node() {
        past.mark(index, &mut scratch.own);
        scratch.begin(shape);
        for no in index.named(name) {
            scratch.add(index, shape, demand, no);
        }
    } else if ranking_cache.follow(index, shape, demand, group) {
        return (ranking_cache.ranking(group), ExtraHosts::None);
    } else {
        past.mark(index, &mut scratch.own);
        if ranking_cache.begin(index, shape, demand, group, &mut scratch.own) {
            return (ranking_cache.ranking(group), ExtraHosts::None);
        }
        scratch.begin(shape);
        scratch.add_own(index, shape, demand);
    }
    scratch.count_all(index, shape);
    let others = match demand.names_node() {
        Some(_) => ExtraHosts::None,
        None => ExtraHosts::All,
    };
    (scratch, others)
}

fn assign(task: &Task, node: &Node, generic: Vec<GenericResource>, now: Timestamp) -> Change {
    Change::AssignTask {
        id: task.id.clone(),
        node: node.id.clone(),
        generic,
        status: TaskStatus::new(TaskState::Assigned, now, ASSIGNED_MESSAGE),
    }
}

/// The nodes to avoid because this version of the service recently failed there too often, or because they have said that it
/// cannot start. A node may appear twice.
pub(crate) fn failing_nodes<'a>(
    view: &'a Store,
    service: &ServiceId,
    spec_version: u64,
    now: Timestamp,
) -> impl Iterator<Item = &'a NodeId> {
    let failures = view.failures_of(service, spec_version);
    let failing = failures.filter(move |(_, times)| failing_until(times) > Some(now));
    failing
        .map(|(id, _)| id)
        .chain(view.unfit_nodes(service, spec_version))
}

/// The time until which a node is avoided, given one service version's failures on it, oldest first.
fn failing_until(times: &[Timestamp]) -> Option<Timestamp> {
    let first_that_counts = times.len().checked_sub(MAX_FAILURES)?;
    Some(times[first_that_counts] + FAILURE_WINDOW)
}

/// The next time at which a node that is avoided for the service's failures becomes eligible again.
pub fn next_chance(view: &Store, service: &Service, now: Timestamp) -> Option<Timestamp> {
    let failures = view.failures_of(&service.id, service.spec_version);
    let ends = failures.filter_map(|(_, times)| failing_until(times));
    ends.filter(|end| *end > now).min()
}
