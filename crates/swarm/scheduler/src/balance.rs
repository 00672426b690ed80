//! Finds the moves that even out the hosts across services, by the [sizes](crate::size_of_task) of their tasks.

use crate::filter::{Demand, NodeWithUsage, takes_tasks};
use crate::labels::LabelKey;
use crate::memory::{clearly_less, share, size_on};
use crate::one_host::sum;
use crate::place::failing_nodes;
use crate::{OneHost, all_mounters, has_local_data, misfit, ports, size_of_task, tied_volumes};
use model::task::Resources;
use model::volume::relocation::SuggestedMove;
use model::{Intent, Mode, Node, NodeId, Service, ServiceId, Task, TaskId, TaskState, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// The moves of each kind in one answer. Each is a restart, and a later call finds the rest.
const MAX_MOVES: usize = 100;
/// The emptiest hosts that are tried as receivers, which bounds the work in a large swarm.
const RECEIVERS: usize = 16;
/// The claims of a host among which a move is sought. Finding what moves with one examines all services.
const MAX_CLAIMS: usize = 128;

/// The moves that would even out the hosts.
#[derive(Debug, Default)]
pub struct Balance {
    /// The tasks to replace.
    pub tasks: Vec<TaskId>,
    /// The volumes to move afterwards.
    pub volumes: Vec<SuggestedMove>,
}

impl Balance {
    /// The command that makes these moves, if there are any.
    pub fn command(&self) -> Option<&'static str> {
        match (self.tasks.is_empty(), self.volumes.is_empty()) {
            (true, true) => None,
            (false, true) => Some("'starling service rebalance'"),
            (_, false) => Some("'starling service rebalance --move-volumes'"),
        }
    }
}

/// What moves in one step: a task, or volumes with all the tasks that follow them.
struct Unit<'a> {
    what: What<'a>,
    size: u64,
    weight: u64,
}

enum What<'a> {
    Task(&'a Service, &'a Task),
    Volumes(BTreeSet<String>),
}

/// A host, with the moves so far.
struct Host<'a> {
    node: &'a Node,
    size: u64,
    added_weight: u64,
    added_reservations: Resources,
    /// What may still leave it. It is found when the host is first asked for a move.
    units: Option<Vec<Unit<'a>>>,
}

struct Planner<'a, 'f> {
    view: &'a Store,
    now: Timestamp,
    may_move: &'f dyn Fn(&Service) -> bool,
    hosts: Vec<Host<'a>>,
    /// The tasks that each service gains or loses on a node.
    counts: BTreeMap<(&'a ServiceId, &'a NodeId), i64>,
}

/// The moves after which no single one makes a host clearly emptier than its source was. They come after `earlier`,
/// the result of [`rebalance`](crate::rebalance), and keep the spread of each service. A task stays with its stack and
/// its data, so those move only as [`Balance::volumes`], which are sought if `with_volumes`.
pub fn balance(
    view: &Store,
    may_move: &dyn Fn(&Service) -> bool,
    earlier: &[(TaskId, NodeId, NodeId)],
    with_volumes: bool,
    now: Timestamp,
) -> Balance {
    let mut balance = Balance::default();
    let nodes = view
        .nodes()
        .map(AsRef::as_ref)
        .filter(|it: &&Node| takes_tasks(it));
    let hosts = nodes.map(|node| Host {
        node,
        size: size_on(view, &node.id),
        added_weight: 0,
        added_reservations: Resources::default(),
        units: None,
    });
    let mut planner = Planner {
        view,
        now,
        may_move,
        hosts: hosts.collect(),
        counts: BTreeMap::new(),
    };
    let mut moved = BTreeSet::new();
    for (id, from, to) in earlier {
        let position = |id: &NodeId| planner.hosts.binary_search_by(|it| it.node.id.cmp(id)).ok();
        let unit = view
            .task(id)
            .and_then(|task| Some(of_task(view, view.service(&task.service)?, task)));
        if let (Some(unit), Some(from), Some(to)) = (unit, position(from), position(to)) {
            planner.apply(&unit, from, to);
            moved.insert(id);
        }
    }
    for (unit, ..) in planner.even_out(&|planner, node| planner.tasks_on(node, &moved)) {
        if let What::Task(_, task) = unit.what {
            balance.tasks.push(task.id.clone());
        }
    }
    if with_volumes {
        for (unit, from, to) in planner.even_out(&Planner::volumes_on) {
            if let What::Volumes(volumes) = unit.what {
                let volumes = volumes.into_iter().collect();
                balance.volumes.push(SuggestedMove { volumes, from, to });
            }
        }
    }
    balance
}

fn of_task<'a>(view: &Store, service: &'a Service, task: &'a Task) -> Unit<'a> {
    Unit {
        what: What::Task(service, task),
        size: size_of_task(view, &service.id),
        weight: view.weight(&service.id),
    }
}

/// Whether the service's next task would be like its present ones.
fn is_at_rest(view: &Store, service: &Service) -> bool {
    let update = service.update_status.as_ref().map(|it| it.state);
    !update.is_some_and(|it| it.is_under_way() || it.is_paused())
        && service.dependency_wait.is_none()
        && service.canary.is_none()
        && service.held_back().is_none()
        && !view.is_frozen(&service.id)
}

impl<'a> Planner<'a, '_> {
    fn share(&self, at: usize, size: u64) -> u64 {
        share(self.view, &self.hosts[at].node.id, size)
    }

    /// Moves one unit after another off the fullest host that has a useful move.
    fn even_out(
        &mut self,
        find: &dyn Fn(&Self, &'a Node) -> Vec<Unit<'a>>,
    ) -> Vec<(Unit<'a>, NodeId, NodeId)> {
        self.hosts.iter_mut().for_each(|it| it.units = None);
        let mut moves = Vec::new();
        while moves.len() < MAX_MOVES && !self.view.is_out_of_budget() {
            let mut order = Vec::from_iter(0..self.hosts.len());
            order.sort_by_cached_key(|at| self.share(*at, self.hosts[*at].size));
            let receivers = &order[..order.len().min(RECEIVERS)];
            let next = order.iter().rev().find_map(|from| {
                let limit = clearly_less(self.share(*from, self.hosts[*from].size));
                if limit <= self.share(order[0], self.hosts[order[0]].size) {
                    return None;
                }
                let known = self.hosts[*from].units.take();
                let mut units = known.unwrap_or_else(|| find(self, self.hosts[*from].node));
                let best = self.best_move(&units, *from, receivers, limit);
                let found = best.map(|(at, to)| (units.swap_remove(at), *from, to));
                // Receivers only get fuller, so a host without a move will have none later.
                self.hosts[*from].units = Some(if found.is_some() { units } else { Vec::new() });
                found
            });
            let Some((unit, from, to)) = next else { break };
            self.apply(&unit, from, to);
            let [from, to] = [from, to].map(|at| self.hosts[at].node.id.clone());
            moves.push((unit, from, to));
        }
        moves
    }

    /// The unit and the receiver that leave the fuller of both hosts emptiest.
    fn best_move(
        &self,
        units: &[Unit<'a>],
        from: usize,
        receivers: &[usize],
        limit: u64,
    ) -> Option<(usize, usize)> {
        let mut useful = Vec::new();
        for (at, unit) in units.iter().enumerate() {
            let left = self.share(from, self.hosts[from].size.saturating_sub(unit.size));
            for to in receivers.iter().filter(|to| **to != from) {
                let filled = self.share(*to, self.hosts[*to].size + unit.size);
                useful.extend((filled < limit).then_some((left.max(filled), filled, at, *to)));
            }
        }
        useful.sort_unstable();
        let mut moves = useful.into_iter().map(|(.., at, to)| (at, to));
        moves.find(|(at, to)| self.takes(&units[*at], self.hosts[from].node, &self.hosts[*to]))
    }

    fn takes(&self, unit: &Unit<'a>, from: &'a Node, to: &Host<'a>) -> bool {
        let (view, node) = (self.view, to.node);
        if unit.weight > 0
            && view
                .memory(&node.id)
                .shortfall(to.added_weight + unit.weight)
                > 0
        {
            return false;
        }
        let service = match &unit.what {
            What::Volumes(volumes) => return misfit(view, volumes, node).is_none(),
            What::Task(service, _) => *service,
        };
        let count = |node: &'a Node| {
            let change = self.counts.get(&(&service.id, &node.id)).copied();
            (view.active_on(&service.id, &node.id)).saturating_add_signed(change.unwrap_or(0))
        };
        let demand = Demand::of(&service.spec);
        let seen = NodeWithUsage {
            node,
            reserved: sum(view.node_usage(&node.id).reserved, to.added_reservations),
            generic: view.generic_use(&node.id),
            of_service: count(node),
            ports_taken: ports::taken(view, &node.id, &demand.ports),
        };
        let is_alike = |label: &LabelKey| label.value(from) == label.value(node);
        seen.of_service < count(from)
            && demand.spread_keys().iter().all(is_alike)
            && demand.refused_by(&seen).is_none()
            && failing_nodes(view, &service.id, service.spec_version, self.now)
                .all(|it| *it != node.id)
    }

    fn apply(&mut self, unit: &Unit<'a>, from: usize, to: usize) {
        self.hosts[from].size = self.hosts[from].size.saturating_sub(unit.size);
        let source = self.hosts[from].node;
        let receiver = &mut self.hosts[to];
        receiver.size += unit.size;
        receiver.added_weight += unit.weight;
        if let What::Task(service, task) = unit.what {
            receiver.added_reservations =
                sum(receiver.added_reservations, task.spec.reservations());
            *self.counts.entry((&service.id, &source.id)).or_default() -= 1;
            *self
                .counts
                .entry((&service.id, &receiver.node.id))
                .or_default() += 1;
        }
    }

    fn tasks_on(&self, node: &Node, moved: &BTreeSet<&TaskId>) -> Vec<Unit<'a>> {
        let view = self.view;
        let unit = |task: &'a Task| {
            let service = view.service(&task.service)?;
            let is_free = task.is_wanted()
                && task.status.state == TaskState::Running
                && task.replace.is_none()
                && !moved.contains(&task.id)
                && matches!(service.spec.mode, Mode::Replicated { .. })
                && is_at_rest(view, service)
                && view.sharing_host(service).is_none()
                && !has_local_data(service)
                && view.claims_held_by(task).is_empty()
                && (self.may_move)(service);
            is_free.then(|| of_task(view, service, task))
        };
        view.tasks_on_node(&node.id)
            .map(AsRef::as_ref)
            .filter_map(unit)
            .collect()
    }

    fn volumes_on(&self, node: &'a Node) -> Vec<Unit<'a>> {
        let (view, mounters) = (self.view, all_mounters(self.view));
        let (mut units, mut seen) = (Vec::new(), BTreeSet::new());
        for claim in view
            .claims()
            .filter(|it| it.node == node.id)
            .take(MAX_CLAIMS)
        {
            if seen.contains(&claim.volume) || view.is_out_of_budget() {
                continue;
            }
            let volumes = tied_volumes(view, &[claim]);
            seen.extend(volumes.iter().cloned());
            let own = Vec::from_iter(
                mounters
                    .iter()
                    .filter(|it| !it.volumes.is_disjoint(&volumes)),
            );
            let mut tasks = Vec::from_iter(own.iter().map(|it| (it.service, it.lasting_tasks())));
            for stack in
                BTreeSet::from_iter(own.iter().filter_map(|it| view.sharing_host(it.service)))
            {
                let stack = OneHost::of(view, stack);
                let stateless = stack
                    .stateless()
                    .iter()
                    .filter(|it| own.iter().all(|own| own.service.id != it.id));
                tasks.extend(stateless.map(|it| (*it, view.active_on(&it.id, &node.id))));
            }
            let is_idle = |name: &String| {
                view.claim(name).is_some_and(|it| it.allows(Intent::Change))
                    && !view.is_in_doubt(name)
            };
            let total = |each: fn(&Store, &ServiceId) -> u64| {
                tasks
                    .iter()
                    .map(|(it, count)| each(view, &it.id) * count)
                    .sum()
            };
            let size = total(size_of_task);
            if size > 0
                && volumes.iter().all(is_idle)
                && tasks.iter().all(|(it, _)| is_at_rest(view, it))
                && tasks.iter().any(|(it, _)| (self.may_move)(it))
            {
                units.push(Unit {
                    size,
                    weight: total(Store::weight),
                    what: What::Volumes(volumes),
                });
            }
        }
        units
    }
}
