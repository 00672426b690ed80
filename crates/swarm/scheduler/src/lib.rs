//! Assigns each pending task to a node, or explains why none is suitable. Pure.
//!
//! Tasks are scheduled in groups of one service and spec version. Nodes are ranked as in Docker: first the branch of
//! the spread preferences with the fewest tasks of the service, then nodes without repeated recent failures of this
//! version, then nodes with fewer tasks of the service, then nodes with fewer tasks in total, then by ID.
//! A node that has said that the task cannot start there ranks like one with such failures.
//! Unlike in Docker, a task that is being replaced does not count, or an update could end with all tasks on one node.
//! Running tasks are never moved; [`rebalance`], [`balance`] and [`gather`] only report which ones should be.
//! A stack that runs on [one host](OneHost) ranks that above all else, except a lack of memory.
//! A task whose service has a [weight](model::usage) goes to a node with room for that, and among equals to the emptiest.
//! A task with a claimed volume runs on that volume's node or waits. Its first placement creates the claim.
//!
//! [`reconcile`] scans all nodes for each decision. A [`Scheduler`] keeps them indexed between decisions and gives the
//! same results, except that it prefers nodes that have reached a new leader.
#![forbid(unsafe_code)]

mod addresses;
mod balance;
mod class;
mod explain;
mod filter;
mod index;
mod journal;
mod labels;
mod marks;
mod memory;
mod moves;
mod one_host;
mod order;
mod place;
mod ports;
mod protection;
mod ranking;
mod rebalance;
mod search;
mod standing;
mod sync_volumes;
mod tree;

pub use balance::{Balance, balance};
pub use memory::{fullness, has_local_data, size_of_task, weight_of};
pub use moves::{
    Mounter, all_mounters, choose_receiver, incoming_volumes, misfit, misfit_of, mounters,
    tied_volumes,
};
pub use one_host::{OneHost, gather, too_large};
pub use place::next_chance;
pub use protection::{Protection, VolumeGroups};
pub use rebalance::rebalance;
pub use sync_volumes::{SyncVolumes, asks_for_sync, is_sync};

use filter::PlacementRules;
use index::Index;
use labels::push_part;
use model::task::{GenericValue, TaskSpec};
use model::{Change, Features, NodeId, ServiceId, Task, Timestamp};
use place::{Group, Memory, Placer};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use store::{Dirty, Store};

/// The status message of a task that was just assigned to a node. The text is Docker's.
pub const ASSIGNED_MESSAGE: &str = "scheduler assigned task to node";

/// A node is avoided after this many failures of a service version within [`FAILURE_WINDOW`], as in Docker.
pub const MAX_FAILURES: usize = 5;
const _: () = assert!(
    MAX_FAILURES <= store::MAX_FAILURES_PER_NODE,
    "the store must remember as many"
);

/// How long a failure counts against a node, as in Docker.
pub const FAILURE_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The scheduler's limits.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of changes in one decision. It keeps a log entry well below the largest message between
    /// managers (4 MiB, at about 250 bytes per change). The rest is left for the next decision.
    pub changes_per_decision: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            changes_per_decision: 10_000,
        }
    }
}

/// The inputs of a decision, other than the state.
pub struct Context<'a> {
    /// The leader's clock.
    pub now: Timestamp,
    /// The limits that apply.
    pub limits: &'a Limits,
}

/// The changes that the scheduler proposes.
#[derive(Debug, Default)]
pub struct Decision {
    /// The changes, to be applied together and in this order.
    pub changes: Vec<Change>,
    /// Services that were skipped, wholly or partly, because the decision was full. They remain dirty.
    pub postponed: Vec<ServiceId>,
}

/// A scheduler with cached node data. It can be recreated at any time, because the caches only affect speed. Use each
/// instance with a single store and its later versions.
#[derive(Clone, Debug, Default)]
pub struct Scheduler {
    index: Index,
    memory: Memory,
    rules: RulesCache,
}

/// A cache of parsed constraints and preferences.
#[derive(Clone, Debug, Default)]
struct RulesCache {
    /// By the key from [`write_key`].
    all: BTreeMap<String, Arc<PlacementRules>>,
    /// The number of entries ever created.
    numbers: u64,
    /// A reusable buffer for one spec's key.
    key: String,
}

/// The number of cached sets of constraints and preferences: enough for those in use, and some older ones.
const MAX_CACHED_RULES: usize = 4_096;

/// The nodes whose labels, platform, version and policy suit the tasks of `spec`, whatever their state and load.
pub fn suitable_nodes<'a, 's>(
    view: &'a Store,
    spec: &'s model::ServiceSpec,
) -> impl Iterator<Item = &'a model::Node> + use<'a, 's> {
    let demand = filter::Demand::of(spec);
    view.nodes()
        .map(AsRef::as_ref)
        .filter(move |node| demand.suits(node))
}

/// Assigns pending tasks to nodes where possible, and sets an explanation on the others.
///
/// A task without a suitable node is retried when a node changes or another task releases its resources.
pub fn reconcile(ctx: &mut Context<'_>, view: &Store, dirty: &Dirty) -> Decision {
    Scheduler::default().reconcile(ctx, view, dirty)
}

impl Scheduler {
    /// The scheduler of a new leader, to which these nodes have yet to connect. Until then a task would wait there, so
    /// they count as slightly more loaded. The spread of a service still comes first, and tasks with claims ignore this.
    pub fn awaiting(nodes: impl IntoIterator<Item = NodeId>) -> Scheduler {
        Scheduler {
            index: Index::awaiting(nodes.into_iter().collect()),
            ..Scheduler::default()
        }
    }

    /// Notes that a node has connected.
    pub fn node_returned(&mut self, node: &NodeId) {
        self.index.node_returned(node);
    }

    /// Like the function [`reconcile`], and with the same result unless nodes are awaited.
    pub fn reconcile(&mut self, ctx: &mut Context<'_>, view: &Store, dirty: &Dirty) -> Decision {
        let mut decision = Decision::default();
        let mut tasks = Vec::new();
        let mut groups = self.groups(ctx, view, dirty, &mut tasks, &mut decision);
        if groups.is_empty() {
            return decision;
        }
        if view.has_weights() {
            // Small tasks fit into what large ones leave, but not the other way round.
            groups.sort_by_key(|(service, ..)| std::cmp::Reverse(view.weight(service)));
        }
        let rules = groups.iter().map(|(_, _, rules, _)| rules);
        self.index.follow(view, rules);
        let mut placer = Placer::new(view, &mut self.index, &mut self.memory, ctx.now);
        placer.changes.reserve(tasks.len());
        for (service, spec_version, rules, of_group) in groups {
            placer.place(&Group {
                service,
                spec_version,
                rules,
                tasks: &tasks[of_group],
            });
        }
        placer.changes.append(&mut decision.changes);
        decision.changes = placer.changes;
        decision.postponed.extend(placer.postponed);
        decision
    }

    /// A scheduler that also caches the rankings that are normally rebuilt each time.
    #[cfg(test)]
    fn caching_all_rankings() -> Scheduler {
        let mut scheduler = Scheduler::default();
        scheduler.memory.ranking_cache = standing::RankingCache::of_all();
        scheduler
    }

    /// The groups to schedule, up to the limit of one decision, each with the range of its tasks in `all_tasks`. A task
    /// causes at most one change, apart from its claims. Tasks that are held back only get their explanation.
    fn groups<'a>(
        &mut self,
        ctx: &Context<'_>,
        view: &'a Store,
        dirty: &Dirty,
        all_tasks: &mut Vec<&'a Arc<Task>>,
        decision: &mut Decision,
    ) -> Vec<(&'a ServiceId, u64, Arc<PlacementRules>, Range<usize>)> {
        let all = dirty.everything || dirty.cluster || dirty.room || !dirty.nodes.is_empty();
        let limit = ctx.limits.changes_per_decision;
        let mut groups = Vec::new();
        for (service, spec_version, tasks) in view.pending_groups() {
            if !all && !dirty.services.contains(service) {
                continue;
            }
            let begin = all_tasks.len();
            let room = limit - begin - decision.changes.len();
            let mut tasks = tasks.peekable();
            if let Some(why) = tasks.peek().and_then(|task| why_held(view, task)) {
                let mut errors = tasks.filter_map(|task| place::set_error(task, &why, ctx.now));
                decision.changes.extend(errors.by_ref().take(room));
                (decision.postponed).extend(errors.next().map(|_| service.clone()));
                continue;
            }
            if room < tasks.len() {
                decision.postponed.push(service.clone());
            }
            all_tasks.extend(tasks.take(room));
            if let Some(first) = all_tasks.get(begin) {
                let rules = self.rules.of(&first.spec, filter::needed_features(view));
                groups.push((service, spec_version, rules, begin..all_tasks.len()));
            }
        }
        groups
    }
}

/// Why no node may get the task.
fn why_held(view: &Store, task: &Task) -> Option<String> {
    if let Some(why) = task.spec.held_back() {
        return Some(why.to_string());
    }
    let way_out = || model::closed::way_out(&task.spec, &task.service_labels);
    let why = view.is_closed().then(way_out).flatten()?;
    Some(format!(
        "this swarm is a closed clone, and {why}: it starts after 'starling route resume'"
    ))
}

impl RulesCache {
    fn of(&mut self, spec: &TaskSpec, features: Features) -> Arc<PlacementRules> {
        self.key.clear();
        write_key(spec, features, &mut self.key);
        if let Some(rules) = self.all.get(&self.key) {
            return rules.clone();
        }
        if self.all.len() >= MAX_CACHED_RULES {
            self.all.clear();
        }
        self.numbers += 1;
        let rules = Arc::new(PlacementRules::new(spec, features, self.numbers));
        self.all.insert(self.key.clone(), rules.clone());
        rules
    }
}

/// Writes a key for everything that determines which node classes are suitable, and how tasks are spread over them.
fn write_key(spec: &TaskSpec, features: Features, key: &mut String) {
    let mut add = |mark: char, parts: &[&str]| {
        key.push(mark);
        parts.iter().for_each(|part| push_part(key, part));
    };
    if let Some(placement) = &spec.placement {
        for constraint in &placement.constraints {
            add('c', &[constraint]);
        }
        for preference in &placement.preferences {
            add('p', &[preference]);
        }
    }
    for platform in spec.platforms() {
        add('o', &[&platform.os, &platform.architecture]);
    }
    for resource in spec.generic_reservations() {
        let is_asked = !matches!(resource.value, GenericValue::Discrete(n) if n <= 0);
        add(if is_asked { 'g' } else { 'n' }, &[&resource.kind]);
    }
    if filter::needs_privileges(spec) {
        add('a', &[]);
    }
    for feature in features.iter() {
        add('f', &[feature.name()]);
    }
}

#[cfg(test)]
mod tests;
