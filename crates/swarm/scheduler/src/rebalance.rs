//! Finds the running tasks to move so that each service is spread as if it were scheduled now.

use crate::filter::{Demand, NodeWithUsage, takes_tasks};
use crate::has_local_data;
use crate::labels::LabelKey;
use crate::one_host::sum;
use crate::place::failing_nodes;
use crate::ports;
use model::task::Resources;
use model::{Mode, Node, NodeId, Service, ServiceId, Task, TaskId, TaskState, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use store::Store;

/// The smallest difference in task count between sibling branches or nodes that a move can reduce.
const UNEVEN: u64 = 2;

/// A host as a service sees it.
struct Host<'a> {
    node: &'a Node,
    /// The values of the labels that the service spreads over, outermost first.
    path: Vec<&'a str>,
    of_service: u64,
    in_all: u64,
    /// The tasks that may move away, in the order to move them. Empty if the tasks must stay.
    movable: VecDeque<&'a Arc<Task>>,
    /// Whether the host can accept a task of the service.
    takes: bool,
}

/// The resources and tasks that the moves chosen so far add to each node, across all services.
type IncomingLoad<'a> = BTreeMap<&'a NodeId, Incoming>;

#[derive(Clone, Copy, Default)]
struct Incoming {
    reserved: Resources,
    tasks: u64,
    weight: u64,
}

/// Returns at most `limit` moves, as (task, source, destination), that spread each of `services` evenly over its
/// eligible nodes. Afterwards, sibling preference branches and the nodes of a branch differ by at most one task, as far
/// as filters and capacity allow, and no move is redundant. Only running tasks of replicated services move, except
/// those that have data on their host or are already marked for replacement. A node must have room for incoming tasks before any
/// task leaves it. Nodes where the service keeps failing get no tasks: the scheduler would place the task elsewhere,
/// and the next call would propose the same move again.
pub fn rebalance(
    view: &Store,
    services: &[ServiceId],
    limit: usize,
    now: Timestamp,
) -> Vec<(TaskId, NodeId, NodeId)> {
    let mut moves = Vec::new();
    let mut coming = IncomingLoad::new();
    for id in services {
        if let Some(service) = view.service(id)
            && moves.len() < limit
        {
            rebalance_one(view, service, limit, now, &mut coming, &mut moves);
        }
    }
    moves
}

fn rebalance_one<'a>(
    view: &'a Store,
    service: &'a Service,
    limit: usize,
    now: Timestamp,
    coming: &mut IncomingLoad<'a>,
    moves: &mut Vec<(TaskId, NodeId, NodeId)>,
) {
    if service.held_back().is_some() {
        return;
    }
    let labels = LabelKey::spread_keys(service.spec.task.placement.as_ref());
    // A service that waits for a dependency, has canaries or a paused update would be placed by a template that its tasks do not have.
    let is_paused = (service.update_status.as_ref()).is_some_and(|it| it.state.is_paused());
    let waits = service.dependency_wait.is_some() || service.canary.is_some() || is_paused;
    let movable =
        matches!(service.spec.mode, Mode::Replicated { .. }) && !waits && !has_local_data(service);
    if !movable || is_even(view, service, &labels) {
        return;
    }
    let demand = Demand::of(&service.spec);
    let mut hosts = hosts(view, service, &demand, &labels, now, coming);
    while moves.len() < limit {
        let all: Vec<usize> = (0..hosts.len()).collect();
        let Some((from, to)) = find(&hosts, &all, 0, labels.len()) else {
            return;
        };
        let Some(task) = hosts[from].movable.pop_front() else {
            return;
        };
        hosts[from].of_service -= 1;
        let target = &mut hosts[to];
        target.of_service += 1;
        target.in_all += 1;
        let incoming = coming.entry(&target.node.id).or_default();
        incoming.reserved = sum(incoming.reserved, demand.asked);
        incoming.tasks += 1;
        incoming.weight += view.weight(&service.id);
        moves.push((
            task.id.clone(),
            hosts[from].node.id.clone(),
            hosts[to].node.id.clone(),
        ));
        hosts[to].takes = takes(view, service, &demand, &hosts[to], coming);
    }
}

/// Whether the service has no preferences and no node has two of its tasks, so that there is nothing to even out.
fn is_even(view: &Store, service: &Service, labels: &[LabelKey]) -> bool {
    labels.is_empty() && view.active_nodes(&service.id).all(|(_, n)| n < UNEVEN)
}

fn hosts<'a>(
    view: &'a Store,
    service: &'a Service,
    demand: &Demand<'_>,
    labels: &[LabelKey],
    now: Timestamp,
    coming: &IncomingLoad<'_>,
) -> Vec<Host<'a>> {
    let host = |node: &'a Arc<Node>| {
        let more = coming.get(&node.id).map_or(0, |it| it.tasks);
        Host {
            node,
            path: labels.iter().map(|label| label.value(node)).collect(),
            of_service: view.active_on(&service.id, &node.id),
            in_all: view.node_usage(&node.id).active + more,
            movable: VecDeque::new(),
            takes: false,
        }
    };
    let mut hosts: Vec<Host<'a>> = view.nodes().map(host).collect();
    let failing: BTreeSet<&NodeId> =
        failing_nodes(view, &service.id, service.spec_version, now).collect();
    for host in &mut hosts {
        host.takes = !failing.contains(&host.node.id) && takes(view, service, demand, host, coming);
    }
    let tasks: u64 = hosts.iter().map(|h| h.of_service).sum();
    keep_best_empty(&mut hosts, usize::try_from(tasks).unwrap_or(usize::MAX));
    let at: BTreeMap<&NodeId, usize> = (0..).zip(&hosts).map(|(i, h)| (&h.node.id, i)).collect();
    let mut movable: Vec<(usize, &'a Arc<Task>)> = Vec::new();
    for task in view.tasks_of_service(&service.id) {
        let host = task.placed_on().and_then(|id| at.get(id));
        let Some(host) = host.filter(|_| task.is_wanted() && task.may_run()) else {
            continue;
        };
        // Skip tasks that are already moving, and those that must stay.
        let node = hosts[*host].node;
        if task.status.state == TaskState::Running
            && task.replace.is_none()
            && view.claims_held_by(task).is_empty()
            && takes_tasks(node)
            && demand.suits(node)
        {
            movable.push((*host, task));
        }
    }
    movable.sort_by_key(|(_, task)| std::cmp::Reverse((task.meta.version, &task.id)));
    let marked = view.tasks_of_service(&service.id);
    let marked = marked.filter(|t| t.is_wanted() && t.may_run() && t.replace.is_some());
    let leaving: Vec<usize> = marked
        .filter_map(|t| at.get(t.placed_on()?).copied())
        .collect();
    drop(at);
    for (host, task) in movable {
        hosts[host].movable.push_back(task);
    }
    settle_leaving(&mut hosts, &leaving);
    hosts
}

/// Counts the tasks marked for replacement on the hosts where the scheduler would place them.
fn settle_leaving(hosts: &mut [Host<'_>], leaving: &[usize]) {
    for from in leaving {
        hosts[*from].of_service = hosts[*from].of_service.saturating_sub(1);
        let all: Vec<usize> = (0..hosts.len()).collect();
        let to = emptiest(hosts, &all, 0).unwrap_or(*from);
        hosts[to].of_service += 1;
    }
}

/// Of the hosts without a task of the service, keeps only the best `tasks` in each branch.
fn keep_best_empty(hosts: &mut Vec<Host<'_>>, tasks: usize) {
    let empty = |h: &Host<'_>| h.of_service == 0;
    let mut order: Vec<usize> = (0..hosts.len()).filter(|i| empty(&hosts[*i])).collect();
    order.sort_by_key(|i| (hosts[*i].in_all, &hosts[*i].node.id));
    let mut kept: BTreeMap<Vec<&str>, usize> = BTreeMap::new();
    let mut keep = vec![true; hosts.len()];
    for i in order {
        let count = kept.entry(hosts[i].path.clone()).or_default();
        keep[i] = hosts[i].takes && *count < tasks;
        *count += usize::from(keep[i]);
    }
    let mut keep = keep.into_iter();
    hosts.retain(|_| keep.next().unwrap_or(false));
}

fn takes(
    view: &Store,
    service: &Service,
    demand: &Demand<'_>,
    host: &Host<'_>,
    coming: &IncomingLoad<'_>,
) -> bool {
    let (id, weight) = (&host.node.id, view.weight(&service.id));
    let incoming = coming.get(id).copied().unwrap_or_default();
    let seen = NodeWithUsage {
        node: host.node,
        reserved: sum(view.node_usage(id).reserved, incoming.reserved),
        generic: view.generic_use(id),
        of_service: host.of_service,
        ports_taken: ports::taken(view, id, &demand.ports),
    };
    // A task's generic resources are only known once it is placed, so allow only one incoming task.
    demand.refused_by(&seen).is_none()
        && (demand.generic.is_empty() || incoming.tasks == 0)
        && (weight == 0 || view.memory(id).shortfall(incoming.weight + weight) == 0)
}

/// The most useful move among hosts that share the values of the first `level` labels.
fn find(hosts: &[Host<'_>], among: &[usize], level: usize, depth: usize) -> Option<(usize, usize)> {
    if level == depth {
        let from = fullest(hosts, among, level)?;
        let to = emptiest(hosts, among, level)?;
        return (hosts[from].of_service >= hosts[to].of_service + UNEVEN).then_some((from, to));
    }
    let branches = branches(hosts, among, level);
    let count = |b: &&Vec<usize>| tasks_of(hosts, b);
    let has_movable = |b: &&Vec<usize>| b.iter().any(|i| !hosts[*i].movable.is_empty());
    let has_taker = |b: &&Vec<usize>| b.iter().any(|i| hosts[*i].takes);
    let full = branches.values().filter(has_movable).max_by_key(count)?;
    let empty = branches.values().filter(has_taker).min_by_key(count)?;
    if count(&full) >= count(&empty) + UNEVEN {
        let from = fullest(hosts, full, level + 1)?;
        let to = emptiest(hosts, empty, level + 1)?;
        return Some((from, to));
    }
    let mut inner = branches.values();
    inner.find_map(|branch| find(hosts, branch, level + 1, depth))
}

fn branches<'a>(
    hosts: &[Host<'a>],
    among: &[usize],
    level: usize,
) -> BTreeMap<&'a str, Vec<usize>> {
    let mut branches: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for i in among {
        branches.entry(hosts[*i].path[level]).or_default().push(*i);
    }
    branches
}

fn tasks_of(hosts: &[Host<'_>], among: &[usize]) -> u64 {
    among.iter().map(|i| hosts[*i].of_service).sum()
}

/// The host to move a task away from, found by descending the fullest branches.
fn fullest(hosts: &[Host<'_>], among: &[usize], level: usize) -> Option<usize> {
    let movable = |i: &&usize| !hosts[**i].movable.is_empty();
    if hosts.first()?.path.len() > level {
        let branches = branches(hosts, among, level);
        let usable = branches.values().filter(|b| b.iter().any(|i| movable(&i)));
        let fullest_branch = usable.max_by_key(|b| tasks_of(hosts, b))?;
        return fullest(hosts, fullest_branch, level + 1);
    }
    let rank = |i: &&usize| {
        (
            hosts[**i].of_service,
            hosts[**i].in_all,
            &hosts[**i].node.id,
        )
    };
    among.iter().filter(movable).max_by_key(rank).copied()
}

/// The host that the scheduler would choose, found by descending the emptiest branches.
fn emptiest(hosts: &[Host<'_>], among: &[usize], level: usize) -> Option<usize> {
    if hosts.first()?.path.len() > level {
        let branches = branches(hosts, among, level);
        let usable = branches
            .values()
            .filter(|b| b.iter().any(|i| hosts[*i].takes));
        // Each branch is searched once. A second search of the winner would double the work with each level.
        let bests =
            usable.filter_map(|b| Some((tasks_of(hosts, b), emptiest(hosts, b, level + 1)?)));
        let best = bests.min_by_key(|(tasks, i)| (*tasks, hosts[*i].of_service, hosts[*i].in_all));
        return best.map(|(_, i)| i);
    }
    let rank = |i: &&usize| {
        (
            hosts[**i].of_service,
            hosts[**i].in_all,
            &hosts[**i].node.id,
        )
    };
    among
        .iter()
        .filter(|i| hosts[**i].takes)
        .min_by_key(rank)
        .copied()
}
