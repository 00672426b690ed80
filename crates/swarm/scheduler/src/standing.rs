//! Cached rankings for services on many nodes. A ranking is kept between decisions and updated host by host, so the
//! cost of a decision depends on what changed, not on the size of the service.

use crate::class::HostNo;
use crate::filter::Demand;
use crate::index::{Index, count};
use crate::journal::Bookmark;
use crate::marks::Marks;
use crate::ranking::Ranking;
use crate::tree::Shape;
use model::ServiceId;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::Store;

/// The minimum number of hosts for caching a service's ranking. A smaller one is built in microseconds.
const MIN_HOSTS: usize = 64;
/// The service must also be on 1/`SHARE` of all hosts, because a cached ranking uses memory for every host.
const SHARE: usize = 8;
/// The maximum total of hosts in cached rankings, at about 50 bytes each. One ranking is always allowed.
const MAX_RANKED: usize = 1 << 19;
/// A ranking is rebuilt if more than about 1/`REBUILD_DIVISOR` of the service's hosts changed, because looking up one
/// host costs as much as reading several in order.
const REBUILD_DIVISOR: usize = 8;

/// A group's existing placements and failures.
pub(crate) struct GroupHistory<'a> {
    pub(crate) view: &'a Store,
    pub(crate) service: &'a ServiceId,
    /// The number of the service's tasks that this decision has already placed on each host.
    pub(crate) placed: &'a BTreeMap<HostNo, u32>,
    /// The hosts on which the service keeps failing, sorted.
    pub(crate) failing: Vec<HostNo>,
}

impl GroupHistory<'_> {
    /// Marks all hosts on which the group has tasks or keeps failing.
    pub(crate) fn mark(&self, index: &Index, own: &mut Marks) {
        own.clear();
        for (id, of_service) in self.view.active_nodes(self.service) {
            if let Some(no) = index.find(id) {
                own.entry(no).of_service = count(of_service);
            }
        }
        for (no, tasks) in self.placed {
            own.entry(*no).of_service += tasks;
        }
        for no in &self.failing {
            own.entry(*no).keeps_failing = true;
        }
    }

    fn of_service(&self, index: &Index, no: HostNo) -> u32 {
        let active = index.host(no).map_or(0, |host| {
            count(self.view.active_on(self.service, &host.node.id))
        });
        active + self.placed.get(&no).copied().unwrap_or(0)
    }
}

/// A ranking of all hosts that suit a group.
#[derive(Clone, Debug)]
pub(crate) struct CachedRanking {
    pub(crate) ranking: Ranking,
    shape: Arc<Shape>,
    /// The journal position that the ranking reflects.
    seen: Bookmark,
    failing: Vec<HostNo>,
    /// The number of hosts in the ranking when it was built.
    made_with: usize,
    /// The last use, on the clock of [`RankingCache`].
    used: u64,
}

impl CachedRanking {
    /// Ranks all hosts. `own` has the group's marked hosts.
    fn renew(
        &mut self,
        index: &Index,
        shape: &Arc<Shape>,
        demand: &Demand<'_>,
        own: Marks,
        failing: Vec<HostNo>,
    ) {
        self.ranking.own = own;
        self.ranking.begin(shape);
        self.ranking.add_all(index, shape, demand);
        self.ranking.count_all(index, shape);
        self.made_with = self.ranking.len();
        self.shape = shape.clone();
        self.seen = index.journal().end();
        self.failing = failing;
    }

    /// Updates the hosts that changed. Returns false if the ranking must be rebuilt.
    fn follow(
        &mut self,
        index: &Index,
        shape: &Arc<Shape>,
        demand: &Demand<'_>,
        past: &GroupHistory<'_>,
    ) -> bool {
        let Some(changed) = index.journal().since(self.seen) else {
            return false;
        };
        let too_many = MIN_HOSTS + self.ranking.own.len() / REBUILD_DIVISOR;
        // Stale entries stay in the ranking until they reach the top.
        let too_long = 2 * self.made_with + too_many;
        if !Arc::ptr_eq(&self.shape, shape)
            || changed.len() > too_many
            || self.ranking.len() > too_long
        {
            return false;
        }
        let mut hosts = [changed, &self.failing, &past.failing].concat();
        hosts.sort_unstable();
        hosts.dedup();
        for no in hosts {
            self.update_host(index, demand, past, no);
        }
        self.seen = index.journal().end();
        self.failing.clone_from(&past.failing);
        true
    }

    fn update_host(
        &mut self,
        index: &Index,
        demand: &Demand<'_>,
        past: &GroupHistory<'_>,
        no: HostNo,
    ) {
        let Some(host) = index.host(no) else {
            return;
        };
        let own = self.ranking.own.entry(no);
        let (before, after) = (own.of_service, past.of_service(index, no));
        own.of_service = after;
        own.keeps_failing = past.failing.binary_search(&no).is_ok();
        let (before, after) = (u64::from(before), u64::from(after));
        self.ranking
            .count(index, &self.shape, host.class, before, after);
        self.ranking.add(index, &self.shape, demand, no);
    }
}

/// The cached rankings, by service and spec version.
#[derive(Clone, Debug)]
pub(crate) struct RankingCache {
    all: BTreeMap<(ServiceId, u64), CachedRanking>,
    clock: u64,
    min_hosts: usize,
}

impl Default for RankingCache {
    fn default() -> Self {
        RankingCache {
            all: BTreeMap::new(),
            clock: 0,
            min_hosts: MIN_HOSTS,
        }
    }
}

impl RankingCache {
    /// Caches rankings even for services on only a few nodes.
    #[cfg(test)]
    pub(crate) fn of_all() -> RankingCache {
        RankingCache {
            min_hosts: 1,
            ..RankingCache::default()
        }
    }

    /// Updates a group's cached ranking. Returns false if there is none, or if it is no longer worth keeping.
    pub(crate) fn follow(
        &mut self,
        index: &Index,
        shape: &Arc<Shape>,
        demand: &Demand<'_>,
        (past, spec_version): (&GroupHistory<'_>, u64),
    ) -> bool {
        if self.all.is_empty() {
            return false;
        }
        let key = (past.service.clone(), spec_version);
        let Some(cached) = self.all.get_mut(&key) else {
            return false;
        };
        self.clock += 1;
        cached.used = self.clock;
        if cached.follow(index, shape, demand, past) {
            return true;
        }
        let mut own = std::mem::take(&mut cached.ranking.own);
        past.mark(index, &mut own);
        let is_kept = is_worth_caching(self.min_hosts, index, &own);
        if is_kept {
            cached.renew(index, shape, demand, own, past.failing.clone());
        } else {
            self.all.remove(&key);
        }
        is_kept
    }

    /// Starts caching a group's ranking if `own` has enough hosts, and takes `own` in that case.
    pub(crate) fn begin(
        &mut self,
        index: &Index,
        shape: &Arc<Shape>,
        demand: &Demand<'_>,
        (past, spec_version): (&GroupHistory<'_>, u64),
        own: &mut Marks,
    ) -> bool {
        if !is_worth_caching(self.min_hosts, index, own) {
            return false;
        }
        self.make_room(MAX_RANKED / index.len().max(1));
        self.clock += 1;
        let mut cached = CachedRanking {
            ranking: Ranking::default(),
            shape: shape.clone(),
            seen: index.journal().end(),
            failing: Vec::new(),
            made_with: 0,
            used: self.clock,
        };
        let own = std::mem::take(own);
        cached.renew(index, shape, demand, own, past.failing.clone());
        self.all
            .insert((past.service.clone(), spec_version), cached);
        true
    }

    /// A group's cached ranking, which must exist.
    pub(crate) fn ranking(
        &mut self,
        (past, spec_version): (&GroupHistory<'_>, u64),
    ) -> &mut Ranking {
        let key = (past.service.clone(), spec_version);
        let cached = self.all.get_mut(&key);
        &mut cached.expect("a ranking that is kept").ranking
    }

    pub(crate) fn forget(&mut self, service: &ServiceId, spec_version: u64) {
        self.all.remove(&(service.clone(), spec_version));
    }

    /// Evicts the least recently used rankings, so that one more fits within `limit`.
    fn make_room(&mut self, limit: usize) {
        while self.all.len() >= limit.max(1) {
            let oldest = self.all.iter().min_by_key(|(_, cached)| cached.used);
            let Some(key) = oldest.map(|(key, _)| key.clone()) else {
                return;
            };
            self.all.remove(&key);
        }
    }
}

fn is_worth_caching(min_hosts: usize, index: &Index, own: &Marks) -> bool {
    own.len() >= min_hosts && own.len() * SHARE >= index.len()
}

#[cfg(test)]
impl RankingCache {
    /// The number of cached rankings.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::Journal;

    #[test]
    fn least_recently_used_rankings_are_evicted() {
        let mut ranking_cache = RankingCache::default();
        for (used, service) in [(3, "a"), (1, "b"), (4, "c"), (2, "d")] {
            let cached = CachedRanking {
                ranking: Ranking::default(),
                shape: Arc::new(Shape::new::<std::iter::Empty<&str>>(
                    vec![],
                    std::iter::empty(),
                )),
                seen: Journal::default().end(),
                failing: vec![],
                made_with: 0,
                used,
            };
            ranking_cache.all.insert((service.into(), 1), cached);
        }
        ranking_cache.make_room(3);
        let left: Vec<_> = ranking_cache
            .all
            .keys()
            .map(|(id, _)| id.as_str())
            .collect();
        assert_eq!(left, ["a", "c"]);
        ranking_cache.make_room(0);
        assert_eq!(
            ranking_cache.len(),
            0,
            "there is always room for the next ranking"
        );
    }
}
