//! An index of all nodes by class and load. It tracks the store and can be rebuilt from it at any time. The current
//! decision's placements are also counted here until the decision ends.

use crate::addresses::{Addresses, address};
use crate::class::{Class, ClassNo, ClassPosition, Classes, HostNo, write_traits};
use crate::filter::{Demand, Named, PlacementRules, takes_tasks};
use crate::journal::Journal;
use crate::labels::LabelKey;
use crate::order;
use crate::ports::{self, HostPort};
use crate::tree::Shape;
use model::task::{GenericResource, Resources};
use model::{Node, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{GenericUse, Store, Usage};

/// A node with its usage, including the placements of this decision.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) node: Arc<Node>,
    /// The node's resources, stored next to the usage so that most checks need not read the node.
    pub(crate) has: Resources,
    pub(crate) usage: Usage,
    /// The usage before the last decision. That decision is normally applied, after which the store agrees with what
    /// is already counted here.
    before: Option<Usage>,
    /// The tasks that count for `position` although the host does not have them.
    penalty: u64,
    /// The host's position within its class.
    pub(crate) position: ClassPosition,
    pub(crate) class: ClassNo,
    pub(crate) is_open: bool,
}

impl Host {
    /// Overwrites the task count in `position`.
    fn new(
        view: &Store,
        node: &Arc<Node>,
        class: ClassNo,
        position: ClassPosition,
        penalty: u64,
    ) -> Host {
        let description = node.description.as_ref();
        let usage = view.node_usage(&node.id);
        Host {
            has: description.map(|d| d.resources).unwrap_or_default(),
            node: node.clone(),
            usage,
            before: None,
            penalty,
            position: ClassPosition {
                in_all: count(usage.active + penalty),
                ..position
            },
            class,
            is_open: takes_tasks(node) && !node.disk_nearly_full(),
        }
    }

    fn has_generic(&self) -> bool {
        let description = self.node.description.as_ref();
        description.is_some_and(|d| !d.generic.is_empty())
    }
}

/// The tree cache size. There is one per set of constraints and preferences in use, at about 100 bytes per class.
const MAX_SHAPES: usize = 4_096;

/// Above this many labels, only those currently in use define classes, because each label can add classes.
const MAX_KEYS: usize = 64;

/// The tasks that are added to the load of an awaited node. Evenly loaded nodes differ by one, so this puts it behind the
/// others. More would pile a mass start on the first nodes that return, and tasks stay where they are placed.
const AWAITED_PENALTY: u64 = 2;

/// All nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    /// The log index that this reflects, or `None` before the first build.
    seen: Option<u64>,
    /// The labels that define classes, sorted.
    keys: Vec<LabelKey>,
    /// The numbers of the placement rules whose labels are all in `keys`.
    known: BTreeSet<u64>,
    hosts: Vec<Option<Host>>,
    free: Vec<HostNo>,
    by_id: BTreeMap<NodeId, HostNo>,
    by_address: Addresses,
    /// By lower-case host name. `None` until a constraint names a host.
    by_name: Option<BTreeMap<String, BTreeSet<HostNo>>>,
    classes: Classes,
    /// The cached trees by placement rules number, valid as long as the classes do not change.
    shapes: BTreeMap<u64, Arc<Shape>>,
    /// The class generation that `shapes` belongs to.
    shapes_of: u64,
    /// Hosts that the last decision has changed.
    changed: Vec<HostNo>,
    /// The generic resources in use on the hosts where this decision assigned some.
    generic: BTreeMap<HostNo, GenericUse>,
    /// The host ports that this decision assigned.
    ports: BTreeSet<(HostNo, HostPort)>,
    journal: Journal,
    /// See [`crate::Scheduler::awaiting`]. The store does not have this.
    awaited: BTreeSet<NodeId>,
    /// A reusable buffer for one node's traits.
    text: String,
}

impl Index {
    pub(crate) fn awaiting(awaited: BTreeSet<NodeId>) -> Index {
        Index {
            awaited,
            ..Index::default()
        }
    }

    pub(crate) fn node_returned(&mut self, id: &NodeId) {
        if self.awaited.remove(id)
            && let Some(no) = self.find(id)
            && let Some(host) = &mut self.hosts[no as usize]
        {
            host.penalty = 0;
            self.reposition(no);
        }
    }

    /// Updates the index to `view`, with classes that distinguish all labels in `rules`.
    pub(crate) fn follow<'w>(
        &mut self,
        view: &Store,
        rules: impl Iterator<Item = &'w Arc<PlacementRules>> + Clone,
    ) {
        let knows_all = rules.clone().all(|rules| self.knows(rules));
        let seen = self.seen.filter(|_| knows_all);
        if seen.is_none_or(|seen| self.follow_from(view, seen).is_none()) {
            let labels = rules.flat_map(|rules| rules.labels());
            self.rebuild(view, labels.cloned().collect());
        }
        self.seen = Some(view.index());
    }

    /// Updates the index incrementally. Returns `None` if it must be rebuilt.
    fn follow_from(&mut self, view: &Store, seen: u64) -> Option<()> {
        let (mut known, mut new) = (Vec::new(), Vec::new());
        for (id, itself) in view.nodes_touched_since(seen)? {
            match self.find(id) {
                // The usage is read again in either case.
                Some(no) => known.push((no, !itself)),
                None => new.push(id),
            }
        }
        known.sort_unstable();
        known.dedup_by_key(|(no, _)| *no);
        for (no, is_same) in known {
            self.refresh(view, no, is_same);
        }
        self.forget_decision();
        for id in new {
            // It may have become a node since, or be listed twice.
            if let Some(node) = view.node(id).filter(|_| self.find(id).is_none()) {
                self.insert(view, node)?;
            }
        }
        Some(())
    }

    fn rebuild(&mut self, view: &Store, mut keys: BTreeSet<LabelKey>) {
        if self.keys.len() < MAX_KEYS {
            keys.extend(std::mem::take(&mut self.keys));
        }
        let mut journal = std::mem::take(&mut self.journal);
        journal.invalidate();
        *self = Index {
            keys: keys.into_iter().collect(),
            journal,
            awaited: std::mem::take(&mut self.awaited),
            ..Index::default()
        };
        let mut last = None;
        for node in view.nodes() {
            last = order::between(last, None);
            let order = last.expect("millions of nodes are numbered upwards");
            self.put(view, node, order);
        }
        // The hosts were numbered in the same order.
        let ids = view.nodes().map(|node| node.id.clone());
        self.by_id = ids.zip(0..).collect();
    }

    /// `is_same` means that only the node's tasks have changed.
    fn refresh(&mut self, view: &Store, no: HostNo, is_same: bool) {
        let Some(host) = &mut self.hosts[no as usize] else {
            return;
        };
        host.before = None;
        let has_generic = host.has_generic();
        let id = &host.node.id;
        if is_same {
            let usage = view.node_usage(id);
            // The services on the node may have changed even if their total usage has not.
            self.journal.note(no);
            if has_generic {
                self.journal.note_room();
            }
            return self.set_usage(no, usage);
        }
        match view.node(id) {
            Some(node) => self.update(view, no, node),
            None => self.remove(no),
        }
    }

    /// Returns `None` if no order number is left between those of its neighbours.
    fn insert(&mut self, view: &Store, node: &Arc<Node>) -> Option<()> {
        let before = self.by_id.range::<NodeId, _>(..&node.id).next_back();
        let after = self.by_id.range::<NodeId, _>(&node.id..).next();
        let [before, after] = [before, after].map(|neighbour| {
            let host = neighbour.and_then(|(_, no)| self.host(*no));
            host.map(|host| host.position.order)
        });
        let order = order::between(before, after)?;
        let no = self.put(view, node, order);
        self.by_id.insert(node.id.clone(), no);
        Some(())
    }

    /// Creates a host, without adding it to `by_id`.
    fn put(&mut self, view: &Store, node: &Arc<Node>, order: u64) -> HostNo {
        let no = self.free.pop().unwrap_or_else(|| {
            self.hosts.push(None);
            HostNo::try_from(self.hosts.len() - 1).expect("fewer nodes than 2^32")
        });
        let class = self.class_for(node);
        let position = ClassPosition {
            in_all: 0,
            order,
            host: no,
        };
        let penalty = AWAITED_PENALTY * u64::from(self.awaited.contains(&node.id));
        let host = Host::new(view, node, class, position, penalty);
        self.classes.add_to(class, host.position, host.is_open);
        self.hosts[no as usize] = Some(host);
        self.by_address.insert(address(&node.id), no);
        self.add_name(node, no);
        self.journal.note(no);
        self.journal.note_room();
        no
    }

    fn class_for(&mut self, node: &Node) -> ClassNo {
        self.text.clear();
        write_traits(node, &self.keys, &mut self.text);
        let generation = self.classes.generation();
        let class = self.classes.class_for(node, &self.keys, &self.text);
        if self.classes.generation() != generation {
            self.journal.invalidate();
        }
        class
    }

    /// Replaces a host's node with a new version.
    fn update(&mut self, view: &Store, no: HostNo, node: &Arc<Node>) {
        let Some(old) = self.hosts[no as usize].take() else {
            return;
        };
        let class = self.class_for(node);
        let host = Host::new(view, node, class, old.position, old.penalty);
        self.classes.take_from(old.class, old.position, old.is_open);
        self.classes.add_to(class, host.position, host.is_open);
        if class != old.class {
            self.classes.end_if_empty(old.class);
            self.journal.invalidate();
        }
        self.by_address.remove(address(&old.node.id));
        self.by_address.insert(address(&node.id), no);
        if host_name(&old.node) != host_name(node) {
            self.remove_name(&old.node, no);
            self.add_name(node, no);
        }
        self.hosts[no as usize] = Some(host);
        self.journal.note(no);
        self.journal.note_room();
    }

    fn remove(&mut self, no: HostNo) {
        let Some(host) = self.hosts[no as usize].take() else {
            return;
        };
        self.classes
            .take_from(host.class, host.position, host.is_open);
        self.classes.end_if_empty(host.class);
        self.by_id.remove(&host.node.id);
        self.by_address.remove(address(&host.node.id));
        self.remove_name(&host.node, no);
        self.free.push(no);
        self.journal.invalidate();
    }

    fn add_name(&mut self, node: &Node, no: HostNo) {
        let Some(by_name) = &mut self.by_name else {
            return;
        };
        if let Some(name) = host_name(node) {
            let name = name.to_ascii_lowercase();
            by_name.entry(name).or_default().insert(no);
        }
    }

    fn remove_name(&mut self, node: &Node, no: HostNo) {
        let Some(by_name) = &mut self.by_name else {
            return;
        };
        let Some(name) = host_name(node).map(str::to_ascii_lowercase) else {
            return;
        };
        if let Some(with_name) = by_name.get_mut(&name) {
            with_name.remove(&no);
            if with_name.is_empty() {
                by_name.remove(&name);
            }
        }
    }

    /// Builds the index of host names, unless it exists.
    fn index_host_names(&mut self) {
        if self.by_name.is_some() {
            return;
        }
        self.by_name = Some(BTreeMap::new());
        let hosts = self.hosts().map(|(no, host)| (no, host.node.clone()));
        for (no, node) in hosts.collect::<Vec<_>>() {
            self.add_name(&node, no);
        }
    }

    fn set_usage(&mut self, no: HostNo, usage: Usage) {
        let Some(host) = &mut self.hosts[no as usize] else {
            return;
        };
        if usage == host.usage {
            return;
        }
        host.usage = usage;
        self.journal.note_room();
        self.reposition(no);
    }

    /// Moves a host to the position for its load.
    fn reposition(&mut self, no: HostNo) {
        let Some(host) = &mut self.hosts[no as usize] else {
            return;
        };
        self.journal.note(no);
        let in_all = count(host.usage.active + host.penalty);
        if in_all != host.position.in_all {
            let (class, is_open) = (host.class, host.is_open);
            self.classes.take_from(class, host.position, is_open);
            host.position.in_all = in_all;
            self.classes.add_to(class, host.position, is_open);
        }
    }

    /// Adds `tasks` tasks that each reserve `asked` to a host's usage.
    pub(crate) fn take(&mut self, no: HostNo, asked: Resources, tasks: u64) {
        let Some(host) = &mut self.hosts[no as usize] else {
            return;
        };
        let times = i64::try_from(tasks).unwrap_or(i64::MAX);
        let mut usage = host.usage;
        usage.reserved.nano_cpus += asked.nano_cpus * times;
        usage.reserved.memory_bytes += asked.memory_bytes * times;
        usage.active += tasks;
        if host.before.is_none() {
            host.before = Some(host.usage);
            self.changed.push(no);
        }
        self.set_usage(no, usage);
    }

    /// Counts generic resources as in use on a host.
    pub(crate) fn give(&mut self, view: &Store, no: HostNo, given: &[GenericResource]) {
        if given.is_empty() {
            return;
        }
        let Some(host) = &self.hosts[no as usize] else {
            return;
        };
        let in_use = self.generic.entry(no).or_insert_with(|| {
            let in_use = view.generic_use(&host.node.id);
            in_use.cloned().unwrap_or_default()
        });
        in_use.add(given);
        self.journal.note_room();
    }

    /// Counts ports of a host as in use.
    pub(crate) fn take_ports(&mut self, no: HostNo, taken: &[HostPort]) {
        self.ports.extend(taken.iter().map(|port| (no, *port)));
    }

    /// Whether one of these ports of a host is in use, as of this decision.
    pub(crate) fn ports_taken(&self, view: &Store, no: HostNo, asked: &[HostPort]) -> bool {
        let mut here = asked.iter();
        let host = self.host(no);
        here.any(|port| self.ports.contains(&(no, *port)))
            || host.is_some_and(|host| ports::taken(view, &host.node.id, asked))
    }

    /// Reverts the usage that the last decision counted but that never reached the store.
    fn forget_decision(&mut self) {
        self.ports.clear();
        if !self.generic.is_empty() {
            self.generic.clear();
            self.journal.note_room();
        }
        for no in std::mem::take(&mut self.changed) {
            let host = self.hosts[no as usize].as_mut();
            if let Some(before) = host.and_then(|host| host.before.take()) {
                self.set_usage(no, before);
            }
        }
    }

    pub(crate) fn host(&self, no: HostNo) -> Option<&Host> {
        self.hosts.get(no as usize)?.as_ref()
    }
    /// How many hosts there are.
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }
    pub(crate) fn hosts(&self) -> impl Iterator<Item = (HostNo, &Host)> {
        let numbered = (0..).zip(&self.hosts);
        numbered.filter_map(|(no, host)| Some((no, host.as_ref()?)))
    }
    pub(crate) fn find(&self, id: &NodeId) -> Option<HostNo> {
        let found = self.by_address.get(address(id));
        found.or_else(|| self.by_id.get(id).copied())
    }
    pub(crate) fn classes(&self) -> &Classes {
        &self.classes
    }
    pub(crate) fn class(&self, no: ClassNo) -> Option<&Class> {
        self.classes.get(no)
    }
    /// The journal of changes.
    pub(crate) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Generic resources of a host that are in use, as of this decision.
    pub(crate) fn generic_use<'a>(&'a self, view: &'a Store, no: HostNo) -> Option<&'a GenericUse> {
        self.generic
            .get(&no)
            .or_else(|| view.generic_use(&self.host(no)?.node.id))
    }

    /// The hosts that a constraint names, ignoring case.
    pub(crate) fn named(&self, name: Named<'_>) -> Vec<HostNo> {
        match name {
            // Generated IDs are in lower case. Any other ID needs a full scan.
            Named::Id(id) => match self.by_id.get(id.to_ascii_lowercase().as_str()) {
                Some(no) => vec![*no],
                None => {
                    let same = |h: &Host| h.node.id.as_str().eq_ignore_ascii_case(id);
                    let all = self.hosts().filter(|(_, host)| same(host));
                    all.map(|(no, _)| no).collect()
                }
            },
            Named::Host(name) => {
                let by_name = self.by_name.as_ref();
                let with_name = by_name.and_then(|all| all.get(&name.to_ascii_lowercase()));
                with_name.into_iter().flatten().copied().collect()
            }
        }
    }

    /// The tree for `demand`, valid until a class is created or removed. Also prepares any other index that the search
    /// needs.
    pub(crate) fn shape(&mut self, demand: &Demand<'_>) -> Arc<Shape> {
        if let Some(Named::Host(_)) = demand.names_node() {
            self.index_host_names();
        }
        if self.shapes_of != self.classes.generation() || self.shapes.len() >= MAX_SHAPES {
            self.shapes.clear();
            self.shapes_of = self.classes.generation();
        }
        let number = demand.number();
        if let Some(shape) = self.shapes.get(&number) {
            return shape.clone();
        }
        let shape = Arc::new(self.make_shape(demand));
        self.shapes.insert(number, shape.clone());
        shape
    }

    fn make_shape(&self, demand: &Demand<'_>) -> Shape {
        let labels = self.positions(demand.spread_keys());
        let classes = self.classes_for(demand).into_iter();
        let classes = classes.filter_map(|no| {
            let class = self.classes.get(no)?;
            let sample = self.host(class.sample()?)?;
            let suits = demand.suits_class_of(&sample.node, &class.traits.kinds);
            let values = labels.iter().map(|l| class.traits.labels[*l].as_str());
            suits.then_some((no, values))
        });
        Shape::new(labels.clone(), classes)
    }

    /// The classes that may satisfy the label constraints of `demand`: all of them, or those that match the most
    /// selective label. Sorted by number.
    fn classes_for(&self, demand: &Demand<'_>) -> Vec<ClassNo> {
        let mut fewest: Option<Option<&BTreeSet<ClassNo>>> = None;
        for (key, value) in demand.label_values() {
            let Ok(label) = self.keys.binary_search(&key) else {
                continue;
            };
            let classes = self.classes.with_value(label, value);
            let count = classes.map_or(0, BTreeSet::len);
            if fewest.is_none_or(|f| count < f.map_or(0, BTreeSet::len)) {
                fewest = Some(classes);
            }
        }
        match fewest {
            Some(classes) => classes.into_iter().flatten().copied().collect(),
            None => self.classes.numbers().collect(),
        }
    }

    /// The positions of `labels` in `keys`.
    fn positions(&self, labels: &[LabelKey]) -> Vec<usize> {
        let positions = labels.iter().map(|l| self.keys.binary_search(l).ok());
        positions.flatten().collect()
    }

    /// Whether the classes distinguish all labels in `rules`.
    fn knows(&mut self, rules: &PlacementRules) -> bool {
        if self.known.contains(&rules.number()) {
            return true;
        }
        let has = |label: &LabelKey| self.keys.binary_search(label).is_ok();
        let knows = rules.labels().all(has);
        if knows {
            if self.known.len() >= MAX_SHAPES {
                self.known.clear();
            }
            self.known.insert(rules.number());
        }
        knows
    }
}

/// Converts a task count to `u32`, saturating.
pub(crate) fn count(tasks: u64) -> u32 {
    u32::try_from(tasks).unwrap_or(u32::MAX)
}

fn host_name(node: &Node) -> Option<&str> {
    Some(node.description.as_ref()?.hostname.as_str())
}
