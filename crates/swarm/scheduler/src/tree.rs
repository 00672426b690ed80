//! The decision tree of spread preferences: one level per label, and one branch per value. At each level, a task goes
//! to the branch with the fewest tasks of its service. Ties are broken by the best host in each branch.

use crate::class::{ClassNo, ClassPosition};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// A host's rank for the next task. The lowest wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    pub(crate) keeps_failing: bool,
    pub(crate) of_service: u32,
    pub(crate) position: ClassPosition,
}

/// The number of a pool. A pool has the hosts of one class, and the tree knows only the best of them.
pub(crate) type PoolNo = usize;

const ROOT: usize = 0;

/// What the trees of all services with the same placement share. All leaves are at the same depth; without
/// preferences the root is the only one.
#[derive(Debug)]
pub(crate) struct Shape {
    parents: Vec<Option<usize>>,
    children: Vec<Vec<usize>>,
    /// The pools of each leaf.
    pools_of: Vec<Vec<PoolNo>>,
    by_value: BTreeMap<(usize, String), usize>,
    /// The positions of the preferred labels in the index's keys, outermost first.
    pub(crate) labels: Vec<usize>,
    /// The class and the leaf of each pool.
    pub(crate) pools: Vec<(ClassNo, usize)>,
}

impl Shape {
    /// Builds the shape for these classes, each with its values of the preferred labels, outermost first. `labels` has
    /// the positions of those labels.
    pub(crate) fn new<'a, V: Iterator<Item = &'a str>>(
        labels: Vec<usize>,
        classes: impl Iterator<Item = (ClassNo, V)>,
    ) -> Shape {
        let mut shape = Shape {
            parents: vec![None],
            children: vec![Vec::new()],
            pools_of: vec![Vec::new()],
            by_value: BTreeMap::new(),
            labels,
            pools: Vec::new(),
        };
        for (class, values) in classes {
            let leaf = values.fold(ROOT, |at, value| shape.child(at, value));
            shape.pools_of[leaf].push(shape.pools.len());
            shape.pools.push((class, leaf));
        }
        shape
    }

    fn child(&mut self, at: usize, value: &str) -> usize {
        let next = self.parents.len();
        let child = *self.by_value.entry((at, value.into())).or_insert(next);
        if child == next {
            self.parents.push(Some(at));
            self.children.push(Vec::new());
            self.pools_of.push(Vec::new());
            self.children[at].push(child);
        }
        child
    }

    /// The pool of a class.
    pub(crate) fn pool_of(&self, class: ClassNo) -> Option<PoolNo> {
        let found = self.pools.binary_search_by_key(&class, |(class, _)| *class);
        found.ok()
    }
}

/// The tree of one group. All of its methods must be given the same shape.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tree {
    /// The service's active tasks in each branch, across all nodes of the branch.
    counts: Vec<u64>,
    /// For each branch, the child to descend into; for a leaf, the pool.
    best: Vec<Option<usize>>,
    /// For each pool, an optimistic bound on the rank of its best host.
    bounds: Vec<Option<Rank>>,
}

impl Tree {
    /// Resets the tree to zero counts and no hosts.
    pub(crate) fn begin(&mut self, shape: &Shape) {
        self.counts.clear();
        self.counts.resize(shape.parents.len(), 0);
        self.best.clear();
        self.best.resize(shape.parents.len(), None);
        self.bounds.clear();
    }

    /// Changes the task count from `before` to `after` in those branches for `values` that exist.
    pub(crate) fn count<'v>(
        &mut self,
        shape: &Shape,
        values: impl Iterator<Item = &'v str>,
        before: u64,
        after: u64,
    ) {
        let mut at = ROOT;
        for value in values {
            let Some(next) = shape.by_value.get(&(at, value.into())) else {
                return;
            };
            at = *next;
            self.counts[at] = self.counts[at] + after - before;
        }
    }

    /// Computes the best child of every branch, once the counts are set. `bounds` has each pool's best rank.
    pub(crate) fn settle(&mut self, shape: &Shape, bounds: impl Iterator<Item = Option<Rank>>) {
        self.bounds.clear();
        self.bounds.extend(bounds);
        for at in (0..self.best.len()).rev() {
            self.choose(shape, at);
        }
    }

    /// The pool that may have the best host overall, and that host's rank.
    pub(crate) fn best(&self, shape: &Shape) -> Option<(PoolNo, Rank)> {
        let mut at = ROOT;
        while !shape.children[at].is_empty() {
            at = self.best[at]?;
        }
        let pool = self.best[at]?;
        Some((pool, self.bounds[pool]?))
    }

    /// Updates a pool's best host, and adds `placed` tasks to the branches above it.
    pub(crate) fn set_best(
        &mut self,
        shape: &Shape,
        pool: PoolNo,
        best: Option<Rank>,
        placed: u64,
    ) {
        self.bounds[pool] = best;
        let mut at = Some(shape.pools[pool].1);
        while let Some(branch) = at {
            // The root needs no count, because it has no siblings.
            self.counts[branch] += if branch == ROOT { 0 } else { placed };
            self.choose(shape, branch);
            at = shape.parents[branch];
        }
    }

    fn choose(&mut self, shape: &Shape, at: usize) {
        let children = &shape.children[at];
        self.best[at] = if children.is_empty() {
            let pools = shape.pools_of[at].iter().copied();
            let pools = pools.filter_map(|pool| Some((self.bounds[pool]?, pool)));
            pools.min().map(|(_, pool)| pool)
        } else {
            let usable = children.iter().filter(|child| self.best[**child].is_some());
            usable.min_by(|a, b| self.compare(shape, **a, **b)).copied()
        };
    }

    /// Compares two branches at the same depth. Both must have hosts.
    fn compare(&self, shape: &Shape, a: usize, b: usize) -> Ordering {
        self.counts[a].cmp(&self.counts[b]).then_with(|| {
            let (Some(one), Some(other)) = (self.best[a], self.best[b]) else {
                return Ordering::Equal;
            };
            if shape.children[a].is_empty() {
                self.bounds[one].cmp(&self.bounds[other])
            } else {
                self.compare(shape, one, other)
            }
        })
    }
}
