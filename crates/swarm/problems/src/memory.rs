//! The hosts' memory, and how evenly they are loaded.

use crate::{Kind, SWARM, on_host};
use leader::weights::Reports;
use model::problem::Problem;
use model::usage::{HostUsage, size};
use model::{Availability, Node, NodeState, Timestamp};
use std::time::Duration;
use store::Store;

/// How long a kill is a problem. The process may have been a child, so that its task shows nothing.
const KILL_WARNING: Duration = Duration::from_secs(3600);
/// A host is low with less than this fraction of its memory. The scheduler fills it a little further.
const LOW_DIVISOR: u64 = 10;
/// How long the hosts must have been up before an imbalance counts as lasting.
const LASTING: Duration = Duration::from_secs(3600);
/// The most tasks among which moves are sought for each list, which takes some milliseconds.
const MAX_TASKS: usize = 2_000;

pub(crate) fn of_swarm(view: &Store, reports: &Reports, now: Timestamp) -> Vec<Problem> {
    let mut all = Vec::new();
    for (node, report) in reports
        .iter()
        .filter_map(|(id, it)| Some((view.node(id)?, it)))
    {
        all.extend(of_host(node.hostname(), report).map(|it| Problem {
            subject: node.id.to_string(),
            node: node.id.to_string(),
            ..on_host(node.hostname(), it)
        }));
    }
    let takes_tasks = |it: &&Node| {
        it.status.state == NodeState::Ready && it.spec.availability == Availability::Active
    };
    let nodes = Vec::from_iter(view.nodes().map(AsRef::as_ref).filter(takes_tasks));
    // While a host is away for its reboot, the others are meant to be full.
    if nodes.len() > 1 && view.reboots().current().is_none() {
        all.extend(of_loss(view, &nodes));
        all.extend(of_imbalance(view, &nodes, now));
    }
    all
}

fn of_host(host: &str, report: &HostUsage) -> Option<Problem> {
    let largest = report
        .largest
        .iter()
        .map(|it| format!("{} ({})", it.name, size(it.bytes)));
    let largest = match Vec::from_iter(largest).join(", ") {
        names if names.is_empty() => names,
        names => format!("; most is used by {names}"),
    };
    let remedy = "limit or stop what uses most, run 'starling service rebalance', or add memory; 'starling node ls --usage' compares the hosts";
    if let Some(kill) = report.kill.as_ref().filter(|it| it.age < KILL_WARNING) {
        let text = format!(
            "{host} has run out of memory, and its kernel has killed a process of {}{largest}",
            kill.name
        );
        return Some(Kind::MemoryKill.warning(host, text, remedy));
    }
    (report.spare() < report.memory_total / LOW_DIVISOR).then(|| {
        let (left, total) = (size(report.memory_available), size(report.memory_total));
        Kind::MemoryLow.warning(
            host,
            format!("{host} has only {left} of its {total} of memory left{largest}"),
            remedy,
        )
    })
}

/// Compares sums, which is cheap. `what-if` also tells which task would find no room.
fn of_loss(view: &Store, nodes: &[&Node]) -> Option<Problem> {
    if !view.has_weights() || nodes.iter().any(|it| view.memory(&it.id).capacity == 0) {
        return None;
    }
    let memories = nodes.iter().map(|it| view.memory(&it.id));
    let (load, usable) = memories.fold((0, 0), |sum, it| (sum.0 + it.load, sum.1 + it.usable()));
    let missing = |node: &Node| {
        // The tasks of global services are not replaced.
        let global = view
            .global_services()
            .map(|it| view.weight(&it.id) * view.active_on(&it.id, &node.id));
        load.saturating_sub(global.sum())
            .saturating_sub(usable - view.memory(&node.id).usable())
    };
    let worst = nodes
        .iter()
        .max_by_key(|it| missing(it))
        .filter(|it| missing(it) > 0)?;
    let others = match nodes.len() - 1 {
        1 => "host".into(),
        count => format!("{count} hosts"),
    };
    let text = format!(
        "without {}, the tasks would not fit on the other {others}: they use {} of memory, which is {} too much",
        worst.hostname(),
        size(load),
        size(missing(worst))
    );
    let remedy = "add memory or a host, or stop what you do not need; 'starling swarm what-if' names what would stop";
    Some(Kind::MemoryShort.warning(SWARM, text, remedy))
}

fn of_imbalance(view: &Store, nodes: &[&Node], now: Timestamp) -> Option<Problem> {
    let last_switch = view.relocations().next_back().map(|it| it.at);
    let mut changes = nodes.iter().map(|it| it.status.since).chain(last_switch);
    if view.tasks().len() > MAX_TASKS || changes.any(|at| now.since(at) < LASTING) {
        return None;
    }
    let load = |node: &&&Node| scheduler::fullness(view, &node.id);
    let (fullest, emptiest) = (
        nodes.iter().max_by_key(load)?,
        nodes.iter().min_by_key(load)?,
    );
    if load(&fullest) / 2 < load(&emptiest) {
        return None;
    }
    let moves = scheduler::balance(view, &|_| true, &[], true, now);
    let command = moves.command()?;
    let text = format!(
        "{} has at least twice as much to run as {}",
        fullest.hostname(),
        emptiest.hostname()
    );
    let remedy = format!("run {command}, which briefly pauses what it moves");
    Some(Kind::HostsUneven.note(SWARM, text, remedy))
}
