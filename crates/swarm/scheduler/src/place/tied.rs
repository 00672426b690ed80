//! Tasks whose placement depends on more than their template: on a volume claim, on their stack's host, on an older
//! task of their slot, or on the hosts' memory.
//! They are placed one by one, by checking each candidate node.

use super::stacks::Candidate;
use super::weights::{Origin, stays_at_home};
use super::{Group, Placer, assign, unclaimed};
use crate::class::HostNo;
use crate::explain::{Tally, refusal};
use crate::filter::{Demand, Filter, NodeWithUsage};
use crate::index::Host;
use crate::{SyncVolumes, asks_for_sync, ports};
use model::task::GenericResource;
use model::volume::claim::LocalVolume;
use model::{
    Availability, Change, Claim, ClaimState, DesiredState, Node, NodeId, NodeState, Operation, Task,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The bytes of new claims in one decision, which must fit into a log entry with its other changes.
const MAX_CLAIM_BYTES: usize = 2 << 20;
/// The bytes of a claim in the log, without its volume's name.
const CLAIM_BYTES: usize = 200;
/// The checks of nodes after which a decision leaves further tied tasks to the next one. They take about 0.2 s.
const MAX_CHECKS: usize = 2_000_000;

/// The volumes and the predecessor that constrain a task.
pub(super) struct PlacementTies<'a> {
    task: &'a Task,
    predecessor: Option<&'a Task>,
    /// The volumes that it claims, that are already claimed, or that have unsettled copies.
    volumes: Arc<[LocalVolume]>,
    /// The stack whose host it goes to.
    stack: Option<&'a str>,
    origin: Origin<'a>,
}

/// What the choice of a node depends on, besides the group. If one task is refused, so are the others with the same likeness.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Likeness<'a> {
    /// The node that the task already has.
    node: Option<&'a NodeId>,
    /// The node and the spec version of its predecessor.
    predecessor: Option<(Option<&'a NodeId>, u64)>,
    has_volumes: bool,
    /// The number of synchronous volumes that it would newly claim.
    sync_volumes: usize,
    origin: Origin<'a>,
}

impl<'a> PlacementTies<'a> {
    /// Returns `None` if the task's predecessor has generic resources. The task may reuse those, so no other task is like it.
    fn likeness(&self, sync_volumes: usize) -> Option<Likeness<'a>> {
        let old = self
            .predecessor
            .map(|it| (it.node.as_ref(), it.spec_version));
        let is_ordinary = self.predecessor.is_none_or(|it| it.generic.is_empty());
        is_ordinary.then_some(Likeness {
            node: self.task.node.as_ref(),
            predecessor: old,
            has_volumes: !self.volumes.is_empty(),
            sync_volumes,
            origin: self.origin,
        })
    }
}

/// A service's task counts once predecessors have stopped, by node and by branch of the spread preferences.
#[derive(Default)]
struct Spread {
    nodes: BTreeMap<NodeId, u64>,
    /// The number of each branch, by the number of its parent and its label's value.
    branches: BTreeMap<(Option<usize>, String), usize>,
    /// The tasks in each branch, by its number.
    counts: Vec<u64>,
    /// For each node, the predecessors whose replacement is not there. It may need that place, or never become ready.
    held: BTreeMap<NodeId, u64>,
    /// For each node, the tasks that stop once their replacement runs (start-first). They count only for the limit.
    overlapping: BTreeMap<NodeId, u64>,
}

impl Spread {
    fn add(&mut self, demand: &Demand<'_>, node: &Node, tasks: u64) {
        *self.nodes.entry(node.id.clone()).or_default() += tasks;
        let mut parent = None;
        for label in demand.spread_keys() {
            let branch = self.branches.entry((parent, label.value(node).into()));
            let branch = *branch.or_insert_with(|| {
                self.counts.push(0);
                self.counts.len() - 1
            });
            self.counts[branch] += tasks;
            parent = Some(branch);
        }
    }

    /// Whether the service has no task on any node.
    fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.held.is_empty() && self.overlapping.is_empty()
    }

    fn on(&self, node: &Node) -> u64 {
        self.nodes.get(&node.id).copied().unwrap_or(0)
    }

    fn overlapping_on(&self, node: &Node) -> u64 {
        self.overlapping.get(&node.id).copied().unwrap_or(0)
    }

    /// The counts of the branches that a node is in, outermost first. It ends before the first branch without tasks,
    /// and so sorts as if zeros followed.
    fn around(&self, demand: &Demand<'_>, node: &Node) -> Vec<u64> {
        let mut parent = None;
        let counts = demand.spread_keys().iter().map_while(|label| {
            let branch = *self.branches.get(&(parent, label.value(node).into()))?;
            parent = Some(branch);
            Some(self.counts[branch]).filter(|count| *count > 0)
        });
        counts.collect()
    }
}

/// The node that was chosen for a task.
struct Chosen {
    no: HostNo,
    node: Arc<Node>,
    /// The generic resources that the task gets there.
    given: Vec<GenericResource>,
}

/// The chosen node, or the reason why the task waits.
type Choice = Result<Chosen, String>;

impl<'a> Placer<'a> {
    /// See [`PlacementTies::volumes`].
    pub(super) fn tying_volumes(&self, task: &Task) -> Arc<[LocalVolume]> {
        if !self.view.claims_are_on() || task.spec.container.mounts.is_empty() {
            return Arc::default();
        }
        let service = self.view.service(&task.service);
        let ties = |volume: &&LocalVolume| {
            self.claim(&volume.name).is_some()
                || self.view.is_in_doubt(&volume.name)
                || self.view.awaited_deletion(&volume.name).is_some()
                || service.is_some_and(|s| {
                    volume.is_claimed_by(&s.spec)
                        && !(volume.is_shared_in(&s.spec)
                            && self.hosts_of_shared(task, &volume.name)[1].is_some())
                })
        };
        let volumes = self.view.local_volumes(task);
        volumes.iter().filter(ties).cloned().collect()
    }

    /// Returns `None` for a task that can be placed like the rest of its group.
    pub(super) fn ties(
        &self,
        task: &'a Task,
        volumes: &Arc<[LocalVolume]>,
        stack: Option<&'a str>,
        compares_hosts: bool,
    ) -> Option<PlacementTies<'a>> {
        let predecessor = self.view.predecessor(task).map(AsRef::as_ref);
        let overlaps = || {
            task.node.is_none()
                && self
                    .view
                    .tasks_in_slot(&task.service, &task.slot_key())
                    .iter()
                    .any(|old| old.is_wanted() && old.holds_resources())
        };
        let origin = self.origin(task);
        let is_tied = predecessor.is_some()
            || !volumes.is_empty()
            || stack.is_some()
            || origin.matters()
            || (compares_hosts && task.node.is_none());
        (is_tied || overlaps()).then(|| PlacementTies {
            task,
            predecessor,
            volumes: Arc::clone(volumes),
            stack,
            origin,
        })
    }

    /// The claim on a volume, including those created in this decision.
    fn claim(&self, volume: &str) -> Option<&Claim> {
        let known = self.view.claim(volume).map(AsRef::as_ref);
        known.or_else(|| self.claimed.get(volume))
    }

    /// The first two hosts that may have data in a volume that the task shares with other replicas.
    fn hosts_of_shared(&self, task: &Task, volume: &str) -> [Option<&'a Node>; 2] {
        let (view, mut known) = (self.view, self.shared.borrow_mut());
        *known.entry(volume.into()).or_insert_with(|| {
            let mut hosts = view.hosts_of_volume(&task.service, volume);
            [hosts.next(), hosts.next()]
        })
    }

    /// The claims that the task will make where its volumes already have data, or why it waits. `claims` are those that exist.
    fn expected_claims(
        &self,
        ties: &PlacementTies<'_>,
        claims: &[&Claim],
    ) -> Result<Vec<Claim>, String> {
        let (task, service) = (ties.task, self.view.service(&ties.task.service));
        let new = ties
            .volumes
            .iter()
            .filter(|it| self.claim(&it.name).is_none());
        let (shared, own): (Vec<_>, Vec<_>) =
            new.partition(|volume| service.is_some_and(|s| volume.is_shared_in(&s.spec)));
        let mut expected = Vec::from_iter(shared.into_iter().filter_map(|volume| {
            let node = self.hosts_of_shared(task, &volume.name)[0]?;
            Some(Claim::new(volume.name.clone(), task, node, ClaimState::New))
        }));
        let others = Vec::from_iter(claims.iter().copied().chain(&expected));
        let of_own = unclaimed::expected_claim(self.view, task, own.into_iter(), &others)?;
        expected.extend(of_own);
        Ok(expected)
    }

    /// The synchronous volumes that the task would claim. One that its slot has run with is not new, even if its claim was given up.
    fn new_sync_volumes(&self, PlacementTies { task, volumes, .. }: &PlacementTies<'_>) -> usize {
        let view = self.view;
        if !view
            .service(&task.service)
            .is_some_and(|it| asks_for_sync(&it.spec) && !view.is_disposable(&it.id))
        {
            return 0;
        }
        let earlier = view.tasks_in_slot(&task.service, &task.slot_key());
        let is_new = |volume: &&LocalVolume| {
            self.claim(&volume.name).is_none()
                && !(earlier.iter())
                    .any(|it| it.running_at.is_some() && view.mounts(it, &volume.name))
        };
        volumes.iter().filter(is_new).count()
    }

    pub(super) fn place_tied(
        &mut self,
        group: &Group<'a>,
        demand: &Demand<'_>,
        tied: &[PlacementTies<'a>],
    ) {
        let mut spread = self.spread(group, demand);
        let failing = self.failing_hosts(group);
        // Until the next placement, a task that is like a refused one is refused too.
        let mut refused = BTreeMap::<_, String>::new();
        let earlier_checks = self.checks;
        for ties in tied {
            // Each group may make at least one change before the limit applies, so that a large group does not delay
            // the others.
            let has_had_turn = self.checks > earlier_checks && self.checks >= MAX_CHECKS;
            if self.claim_bytes >= MAX_CLAIM_BYTES || has_had_turn {
                return self.postponed.push(group.service.clone());
            }
            if let Some(doubt) = ties.volumes.iter().find_map(|v| self.view.doubt(&v.name)) {
                self.set_error(ties.task, &format!("{}: {}", doubt.problem, doubt.remedy));
                continue;
            }
            let mut names = ties.volumes.iter().map(|it| &it.name);
            if let Some(due) = names.find_map(|name| self.view.awaited_deletion(name)) {
                let (name, host) = (due.name, due.node.hostname());
                let why = format!(
                    "waiting until {host} has disposed of volume {name} of a removed stack"
                );
                self.set_error(ties.task, &why);
                continue;
            }
            let (view, added) = (self.view, self.new_sync_volumes(ties));
            if added > 0 {
                self.sync_volumes
                    .get_or_insert_with(|| SyncVolumes::of(view));
            }
            let lack = |node: &Node| self.sync_volumes.as_ref()?.lack(node, added);
            let claims = Vec::from_iter(ties.volumes.iter().filter_map(|v| self.claim(&v.name)));
            let (likeness, mut checks) = (ties.likeness(added), 0);
            let stack = ties.stack.and_then(|name| self.stacks.get(name));
            let stack = stack.filter(|it| ties.volumes.iter().any(|v| it.has_volume(&v.name)));
            let follow = |claims: &[&Claim]| {
                let chosen = self.follow(ties, claims, demand, &spread)?;
                lack(&chosen.node).map_or(Ok(chosen), Err)
            };
            let choice = self.expected_claims(ties, &claims).and_then(|expected| {
                let all = Vec::from_iter(claims.iter().copied().chain(&expected));
                match (all.as_slice(), stack.and_then(|it| it.anchor())) {
                    ([], Some(anchor)) => follow(&[anchor]).map_err(|why| {
                        format!("{why}; its stack stays on one host, unless it is deployed with --spread")
                    }),
                    ([], None) => match likeness.and_then(|it| refused.get(&it)) {
                        Some(why) => Err(why.clone()),
                        None => {
                            let nodes = ties.task.node.as_ref().map_or(view.nodes().len(), |_| 1);
                            checks = nodes * demand.checks();
                            let choice = self.choose(ties, demand, &spread, &failing, &lack);
                            refused.extend(likeness.zip(choice.as_ref().err().cloned()));
                            choice
                        }
                    },
                    (claims, _) => follow(claims),
                }
            });
            view.count_steps(checks);
            // Checks count only if they change something. Otherwise each decision would reach the limit at the same task.
            if choice.as_ref().err() != Some(&ties.task.status.error) {
                self.checks += checks;
            }
            let Chosen { no, node, given } = match choice {
                Ok(choice) => choice,
                Err(why) => {
                    self.set_error(ties.task, &why);
                    continue;
                }
            };
            refused.clear();
            if let Some(counts) = &mut self.sync_volumes {
                counts.add(&node.id, added);
            }
            for LocalVolume { name, .. } in ties.volumes.iter() {
                if self.claim(name).is_none() {
                    let claim = Claim::new(name.clone(), ties.task, &node, ClaimState::New);
                    self.claim_bytes += CLAIM_BYTES + name.len();
                    self.claimed.insert(name.clone(), claim.clone());
                    self.changes.push(Change::CreateClaim(Box::new(claim)));
                }
            }
            if let Some(name) = ties.stack {
                self.note_in_stack(name, (ties.task, &ties.volumes), &node);
            }
            if !ties.volumes.is_empty() {
                self.note_arrival(&node.id, group.service);
            }
            let change = assign(ties.task, &node, given.clone(), self.now);
            self.changes.push(change);
            self.count(demand, &[(no, 1)], &[(no, given)]);
            spread.add(demand, &node, 1);
        }
    }

    fn spread(&self, group: &Group<'a>, demand: &Demand<'_>) -> Spread {
        let mut spread = Spread::default();
        for (_, tasks) in self.view.slots_of_service(group.service) {
            let wanted = || tasks.iter().filter(|task| task.is_wanted());
            // A successor that has failed replaces nothing, even before the orchestrator has dismissed it.
            let leaves = |old: &Task| {
                wanted().any(|t| t.may_run() && t.predecessor.as_ref() == Some(&old.id))
            };
            let staying = wanted().filter(|task| task.holds_resources() && !leaves(task));
            let newest = wanted().rfind(|task| task.may_run()).map(|task| &task.id);
            for (task, node) in
                staying.filter_map(|task| Some((task, self.view.node(task.node.as_ref()?)?)))
            {
                match newest == Some(&task.id) {
                    true => spread.add(demand, node, 1),
                    false => *spread.overlapping.entry(node.id.clone()).or_default() += 1,
                }
            }
            let held = wanted().filter_map(|task| {
                let node = self.view.predecessor(task)?.node.clone();
                node.filter(|it| task.may_run() && task.node.as_ref() != Some(it))
            });
            for node in held {
                *spread.held.entry(node).or_default() += 1;
            }
        }
        for (no, tasks) in &self.placed {
            if let Some(host) = self.index.host(*no) {
                spread.add(demand, &host.node, u64::from(*tasks));
            }
        }
        spread
    }

    /// The best node by the ranking described in [`crate`]. Among nodes with equal spread, the predecessor's wins,
    /// because it has most of the image and any data that the task left there, unless the [`Origin`] says otherwise.
    fn choose(
        &self,
        ties: &PlacementTies<'_>,
        demand: &Demand<'_>,
        spread: &Spread,
        failing: &[HostNo],
        lack: &dyn Fn(&Node) -> Option<String>,
    ) -> Choice {
        let own = ties.task.node.as_ref();
        let hosts: Vec<(HostNo, &Host)> = match own {
            Some(id) => self.host(id).into_iter().collect(),
            None => self.index.hosts().collect(),
        };
        let old_node = ties.predecessor.and_then(|old| old.node.as_ref());
        let home = old_node.or_else(|| self.home_beside(ties.task));
        let mut tally = Tally::default();
        let (mut best, mut full) = (None, None);
        let stack = ties.stack.and_then(|name| self.stacks.get(name));
        for (no, host) in hosts {
            let node = &host.node;
            let in_stack = stack.map(|stack| {
                let mut usage = host.usage;
                if let Some(old) = ties.predecessor.filter(|_| old_node == Some(&node.id)) {
                    usage.subtract(old);
                }
                let candidate = Candidate {
                    node,
                    reserved: usage.reserved,
                    is_failing: failing.contains(&no),
                    overlaps: spread.overlapping_on(node) > 0,
                };
                self.penalties_in_stack(stack, ties.task, &candidate)
            });
            let in_stack = match in_stack.transpose() {
                Ok(penalties) => penalties,
                Err(why) => {
                    full = Some(why);
                    continue;
                }
            };
            let leaving = ties.predecessor.filter(|_| old_node == Some(&node.id));
            let pressure = match self.pressure(
                ties.task,
                &ties.origin,
                (no, host),
                leaving,
                spread.is_empty(),
            ) {
                Ok(pressure) => pressure,
                Err(why) => {
                    // A host that rejects the task for another reason is explained by that.
                    let refused =
                        |filter, seen: &NodeWithUsage<'_>| tally.add(filter, demand, seen);
                    if self
                        .try_host(ties, demand, spread, (no, host), refused)
                        .is_ok()
                    {
                        full = Some(why);
                    }
                    continue;
                }
            };
            let rank = (
                (pressure.lacks_memory, in_stack),
                spread.around(demand, node),
                failing.contains(&no),
                spread.on(node),
                (pressure.by_origin).unwrap_or((home != Some(&node.id), 0)),
                // On the host's network, two tasks would need the same port.
                spread.overlapping_on(node),
                (pressure.fullness, host.usage.active),
                &node.id,
            );
            if best.as_ref().is_some_and(|(other, _)| *other < rank) {
                continue;
            }
            let refused = |filter, seen: &NodeWithUsage<'_>| tally.add(filter, demand, seen);
            if let Ok(given) = self.try_host(ties, demand, spread, (no, host), refused) {
                match lack(node) {
                    None => {
                        best = Some((
                            rank,
                            Chosen {
                                no,
                                node: node.clone(),
                                given,
                            },
                        ))
                    }
                    why => full = why,
                }
            }
        }
        best.map(|(_, choice)| choice)
            .ok_or_else(|| full.unwrap_or_else(|| tally.explain()))
    }

    /// The node of the task beside which this one starts, if it [prefers](stays_at_home) that.
    fn home_beside(&self, task: &Task) -> Option<&'a NodeId> {
        let view = self.view;
        let service = view.service(&task.service)?;
        let mut slot = view.tasks_in_slot(&task.service, &task.slot_key()).iter();
        let old = slot.find(|old| old.is_wanted() && old.holds_resources())?;
        old.placed_on().filter(|_| stays_at_home(service, task))
    }

    /// Chooses the node that has the task's claimed volumes. `claims` must not be empty.
    fn follow(
        &self,
        ties: &PlacementTies<'_>,
        claims: &[&Claim],
        demand: &Demand<'_>,
        spread: &Spread,
    ) -> Choice {
        let claim = claims[0];
        let place = |claim: &Claim| {
            let node = self.view.node(&claim.node);
            let host = node.map_or(claim.host.as_str(), |node| node.hostname());
            format!("volume {} on host {host}", claim.volume)
        };
        // The cause comes first, because tables show only the beginning.
        let waits = |why: &str| format!("{why} (waits for {})", place(claim));
        if let Some(other) = claims.iter().find(|other| other.node != claim.node) {
            // A volume with standbys has probably failed over, and left the other one behind.
            let (left, to) = match claim.standbys.is_none() && other.standbys.is_some() {
                true => (claim, *other),
                false => (*other, claim),
            };
            let why = format!(
                "it needs {} too; run 'starling volume move {} {}'",
                place(other),
                left.volume,
                to.host
            );
            return Err(waits(&why));
        }
        if claims
            .iter()
            .any(|it| self.view.is_being_restored(&it.volume))
        {
            return Err(waits("the volume is being restored"));
        }
        match claims.iter().find_map(|claim| claim.paused_for()) {
            Some(Operation::Move(moving)) => {
                return Err(waits(&format!(
                    "the volume is being moved to {}",
                    moving.to
                )));
            }
            Some(_) => return Err(waits("a snapshot is being taken for a backup")),
            None => {}
        }
        let Some((no, host)) = self.host(&claim.node) else {
            return Err(waits(&format!(
                "the node was removed; {}; 'starling volume release {}' lets the task start without the data",
                model::volume::restore::advice(&claim.volume),
                claim.volume
            )));
        };
        let (node, name) = (&host.node, host.node.hostname());
        let refused = |filter, seen: &NodeWithUsage<'_>| match (filter, node.spec.availability) {
            (Filter::Ready, _) if node.status.state != NodeState::Ready => {
                format!("{name} is {}", node.status.state.name())
            }
            (Filter::Ready, Availability::Pause) => format!("{name} is paused"),
            (Filter::Ready, _) => format!("{name} is drained"),
            (Filter::Disk, _) => format!("disk nearly full on {name}"),
            _ => refusal(filter, demand, seen),
        };
        let given = self.try_host(ties, demand, spread, (no, host), refused);
        let given = given.map_err(|why| waits(&why))?;
        if let Some(later) = claims
            .iter()
            .find_map(|it| self.view.later_writer(ties.task, it))
        {
            let stack = model::stack::of(&later.spec.labels).unwrap_or_default();
            return Err(waits(&format!(
                "service {} has its volume now; deploy the file with that service again, or run 'starling stack rollback {stack}'",
                later.spec.name
            )));
        }
        let mut former = (claims.iter()).filter_map(|it| self.view.former_writer(ties.task, it));
        let leftover = self.leftover(node, claims).map(AsRef::as_ref);
        match leftover.or_else(|| former.next()) {
            Some(old) => Err(waits(&format!(
                "task {} has not stopped on that node yet",
                old.name()
            ))),
            None => Ok(Chosen {
                no,
                node: node.clone(),
                given,
            }),
        }
    }

    /// A task of a removed service or slot that may still write to one of the volumes. Within a slot, the orchestrator
    /// prevents concurrent writers.
    fn leftover(&self, node: &Node, claims: &[&Claim]) -> Option<&'a Arc<Task>> {
        let (view, mut known) = (self.view, self.leftovers.borrow_mut());
        let of_volume = known.entry(node.id.clone()).or_insert_with(|| {
            let left = view.tasks_on_node(&node.id).filter(|task| {
                task.holds_resources()
                    && (task.desired == DesiredState::Remove
                        || view.service(&task.service).is_none())
            });
            let mut of_volume = BTreeMap::new();
            for task in left {
                for volume in view.local_volumes(task).iter().filter(|it| it.writable) {
                    of_volume.entry(volume.name.clone()).or_insert(task);
                }
            }
            of_volume
        });
        let tasks = claims.iter().filter_map(|it| of_volume.get(&it.volume));
        tasks.min_by_key(|task| &task.id).copied()
    }

    fn host(&self, id: &NodeId) -> Option<(HostNo, &Host)> {
        let no = self.index.find(id)?;
        Some((no, self.index.host(no)?))
    }

    /// The generic resources that the task gets on a host, or the result of `refused` for the filter that rejects it.
    fn try_host<E>(
        &self,
        ties: &PlacementTies<'_>,
        demand: &Demand<'_>,
        spread: &Spread,
        (no, host): (HostNo, &Host),
        refused: impl FnOnce(Filter, &NodeWithUsage<'_>) -> E,
    ) -> Result<Vec<GenericResource>, E> {
        let node = &host.node;
        let mut usage = host.usage;
        let in_use = self.index.generic_use(self.view, no);
        let mut in_use = in_use.cloned().unwrap_or_default();
        let mut asked_ports = demand.ports.clone();
        if let Some(old) = ties.predecessor
            && old.node.as_ref() == Some(&node.id)
        {
            usage.subtract(old);
            in_use.subtract(&old.generic);
            let own = BTreeSet::from_iter(ports::wanted(old.endpoint.as_ref()));
            asked_ports.retain(|port| !own.contains(port));
        }
        // On its predecessor's node, the task takes one of the places that are held.
        let is_at_home = (ties.predecessor).is_some_and(|it| it.node.as_ref() == Some(&node.id));
        let held = spread.held.get(&node.id).filter(|_| !is_at_home);
        let held = held.copied().unwrap_or(0);
        let seen = NodeWithUsage {
            node,
            reserved: usage.reserved,
            generic: Some(&in_use),
            of_service: spread.on(node) + spread.overlapping_on(node) + held,
            ports_taken: self.index.ports_taken(self.view, no, &asked_ports),
        };
        // A task that can run only beside its data is better started on a nearly full disk than left down.
        let is_claimed = |volume: &LocalVolume| self.view.claim(&volume.name).is_some();
        let ignores_disk = ties.predecessor.is_none() && ties.volumes.iter().any(is_claimed);
        let counts = |filter: &Filter| !(ignores_disk && *filter == Filter::Disk);
        match demand.refusals(&seen).find(counts) {
            Some(filter) => Err(refused(filter, &seen)),
            None => Ok(demand.claim(node, Some(&in_use)).unwrap_or_default()),
        }
    }
}
