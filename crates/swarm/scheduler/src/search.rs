//! Finds the best node for each task of a group without scanning all nodes.
//!
//! Nodes are grouped into classes and ordered by load. On most nodes the service has no task, so the class order is
//! also the order of preference: these nodes are visited from the least loaded up, each at most once per group. The few
//! others, where the service has tasks or keeps failing, are ranked individually. For a service that is on many nodes,
//! all nodes are ranked, and the ranking is kept for the next decision (see `standing`).

use crate::class::{ClassPosition, HostNo};
use crate::filter::Demand;
use crate::index::{Host, Index};
use crate::place::Weigher;
use crate::ranking::{Ranking, rank_of};
use crate::tree::{PoolNo, Rank, Shape};
use model::task::{GenericResource, Resources};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::ops::Bound;
use store::{GenericUse, Store};

/// A search for the tasks of one group. The index does not change during the search.
pub(crate) struct Search<'a> {
    view: &'a Store,
    index: &'a Index,
    demand: &'a Demand<'a>,
    shape: &'a Shape,
    ranking: &'a mut Ranking,
    /// By pool number. Empty if all hosts are ranked individually.
    walks: Vec<Walk<'a>>,
    /// The generic resources in use on the hosts where this search assigned some.
    generic: BTreeMap<HostNo, GenericUse>,
    /// The last placement. Its pool advances only when the next host is requested.
    last: Option<(PoolNo, Rank)>,
    /// Hosts that got tasks.
    took: Vec<HostNo>,
    /// Present if the tasks have a weight.
    pub(crate) weigher: Option<&'a Weigher>,
    /// Whether a host was skipped only for its memory.
    pub(crate) has_lacked_memory: Cell<bool>,
}

/// An iterator over the hosts of a class, least loaded first. It includes individually ranked hosts, which are skipped.
struct Walk<'a> {
    /// The next host.
    next: Option<ClassPosition>,
    /// The remaining hosts. Created lazily, because most walks end at the first host.
    rest: Option<Box<btree_set::Range<'a, ClassPosition>>>,
}

impl<'a> Walk<'a> {
    fn advance(&mut self, open: impl FnOnce() -> Option<&'a BTreeSet<ClassPosition>>) {
        let Some(position) = self.next.take() else {
            return;
        };
        if self.rest.is_none() {
            let after = (Bound::Excluded(position), Bound::Unbounded);
            self.rest = open().map(|open| Box::new(open.range(after)));
        }
        let rest = self.rest.as_mut();
        self.next = rest.and_then(|rest| rest.next().copied());
    }
}

/// The hosts that a search considers in addition to those already ranked.
pub(crate) enum ExtraHosts {
    /// All hosts of the suitable classes.
    All,
    /// No other hosts.
    None,
}

impl<'a> Search<'a> {
    /// `ranking` must already have its hosts and counts. Its tree is initialized here.
    pub(crate) fn new(
        view: &'a Store,
        index: &'a Index,
        demand: &'a Demand<'a>,
        shape: &'a Shape,
        ranking: &'a mut Ranking,
        others: ExtraHosts,
    ) -> Search<'a> {
        let classes = index.classes();
        let walks: Vec<Walk<'_>> = match others {
            ExtraHosts::None => Vec::new(),
            ExtraHosts::All => {
                let firsts = shape
                    .pools
                    .iter()
                    .map(|(class, _)| classes.first_of(*class));
                firsts.map(|next| Walk { next, rest: None }).collect()
            }
        };
        // Most pools are never used, so an optimistic bound from the first host is enough to start with.
        let walked = |pool: PoolNo| walks.get(pool)?.next.map(plain);
        ranking.settle(shape, walked);
        Search {
            view,
            index,
            demand,
            shape,
            ranking,
            walks,
            generic: BTreeMap::new(),
            last: None,
            took: Vec::new(),
            weigher: None,
            has_lacked_memory: Cell::new(false),
        }
    }

    /// The next unranked host of a pool. Unranked hosts come before ranked ones.
    fn walked(&self, pool: PoolNo) -> Option<ClassPosition> {
        self.walks.get(pool)?.next
    }

    /// The rank of a pool's first host, whether or not it can accept a task.
    fn bound(&self, pool: PoolNo) -> Option<Rank> {
        let walked = self.walked(pool).map(plain);
        walked.or_else(|| self.ranking.bound(pool))
    }

    /// Skips the first host of a pool.
    fn pass(&mut self, pool: PoolNo) {
        if self.walked(pool).is_some() {
            let (index, class) = (self.index, self.shape.pools[pool].0);
            self.walks[pool].advance(|| index.class(class).map(|class| &class.open));
        } else {
            self.ranking.pass(pool);
        }
    }

    /// The best host of a pool that can accept a task now. The others are skipped permanently: hosts only get fuller
    /// during a search, and are ranked again if they change later.
    fn best_of(&mut self, pool: PoolNo) -> Option<Rank> {
        loop {
            let rank = self.bound(pool)?;
            let host = self.index.host(rank.position.host);
            if host.is_some_and(|host| self.takes(pool, rank, host)) {
                return Some(rank);
            }
            self.pass(pool);
        }
    }

    fn takes(&self, pool: PoolNo, rank: Rank, host: &Host) -> bool {
        let no = rank.position.host;
        let own = self.ranking.own.get(no).copied();
        if self.walked(pool).is_some() {
            // A marked host is also among the ranked ones.
            return own.is_none()
                && self.has_room(no, host, 0)
                && self.demand.suits_itself(&host.node);
        }
        let own = own.unwrap_or_default();
        host.is_open
            && rank == rank_of(host, own)
            && self.demand.allows_another(u64::from(own.of_service))
            && self.has_room(no, host, own.taken)
    }

    /// Whether one more task fits beside the `tasks` that this search placed there.
    fn has_room(&self, no: HostNo, host: &Host, tasks: u32) -> bool {
        let taken = times(self.demand.asked, tasks);
        let reserved = Resources {
            nano_cpus: host.usage.reserved.nano_cpus + taken.nano_cpus,
            memory_bytes: host.usage.reserved.memory_bytes + taken.memory_bytes,
        };
        let ports = &self.demand.ports;
        // A second task of the group cannot use the same host-mode ports.
        (ports.is_empty() || tasks == 0 && !self.index.ports_taken(self.view, no, ports))
            && store::leaves_room(host.has, reserved, self.demand.asked)
            && (self.demand.generic.is_empty() || self.claim(no, host).is_some())
            && self.weigher.is_none_or(|weigher| {
                let fits = weigher.fits(self.view.memory(&host.node.id), no, tasks);
                self.has_lacked_memory
                    .set(self.has_lacked_memory.get() || !fits);
                fits
            })
    }

    fn claim(&self, no: HostNo, host: &Host) -> Option<Vec<GenericResource>> {
        let in_use = self.generic.get(&no);
        let in_use = in_use.or_else(|| self.index.generic_use(self.view, no));
        self.demand.claim(&host.node, in_use)
    }

    /// Places one more task.
    pub(crate) fn next(&mut self) -> Option<(&'a Host, Vec<GenericResource>)> {
        self.leave_last();
        let (pool, rank) = loop {
            let (pool, bound) = self.ranking.tree.best(self.shape)?;
            let best = self.best_of(pool);
            if best == Some(bound) {
                break (pool, bound);
            }
            self.ranking.tree.set_best(self.shape, pool, best, 0);
        };
        let no = rank.position.host;
        let host = self.index.host(no)?;
        let given = self.give(no, host);
        let own = self.ranking.own.entry(no);
        if own.taken == 0 {
            self.took.push(no);
        }
        own.taken += 1;
        own.of_service += 1;
        self.last = Some((pool, rank));
        Some((host, given))
    }

    /// Ranks the host of the last placement again.
    fn leave_last(&mut self) {
        let Some((pool, rank)) = self.last.take() else {
            return;
        };
        self.pass(pool);
        let again = Rank {
            of_service: rank.of_service + 1,
            position: ClassPosition {
                in_all: rank.position.in_all + 1,
                ..rank.position
            },
            ..rank
        };
        self.ranking.put(pool, again);
        let bound = self.bound(pool);
        self.ranking.tree.set_best(self.shape, pool, bound, 1);
    }

    fn give(&mut self, no: HostNo, host: &Host) -> Vec<GenericResource> {
        if self.demand.generic.is_empty() {
            return Vec::new();
        }
        let given = self.claim(no, host).unwrap_or_default();
        let in_use = self.generic.entry(no).or_insert_with(|| {
            let in_use = self.index.generic_use(self.view, no);
            in_use.cloned().unwrap_or_default()
        });
        in_use.add(&given);
        given
    }

    /// The number of tasks placed on each host.
    pub(crate) fn into_taken(mut self) -> Vec<(HostNo, u32)> {
        self.leave_last();
        let own = &mut self.ranking.own;
        let taken = self.took.iter();
        taken
            .map(|no| (*no, std::mem::take(&mut own.entry(*no).taken)))
            .collect()
    }
}

/// The rank of an unmarked host.
fn plain(position: ClassPosition) -> Rank {
    Rank {
        keeps_failing: false,
        of_service: 0,
        position,
    }
}

fn times(asked: Resources, tasks: u32) -> Resources {
    let tasks = i64::from(tasks);
    Resources {
        nano_cpus: asked.nano_cpus * tasks,
        memory_bytes: asked.memory_bytes * tasks,
    }
}
