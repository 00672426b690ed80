//! A node's part in leases, which keep two primaries from acknowledging writes. Times are those of its own clock.
//!
//! A primary runs for [`LEASE`] from the time of a request that the leader, or each of its standbys, has granted. A
//! standby is promoted only when both it and the leader have granted nothing for [`EXPIRY`].
//!
//! That covers leases from other sets of standbys too. The primary sends a snapshot only to a standby that it knows, so
//! each later lease needs that standby. For the earlier ones, the standby assumes a grant when it first sees a snapshot
//! of the term, as it does after a restart. A new leader assumes one as well.

use super::{Job, Orders, Peer, Primary, Snapshot};
use crate::{NodeId, StandbyId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The length of a lease. It outlasts an election and the restart of a daemon, and is most of a failover's time.
pub const LEASE: Duration = Duration::from_secs(15);
/// When a grant has ended on the primary, even if the two clocks' rates differ by 5% and freezing takes half a second.
pub const EXPIRY: Duration = Duration::from_millis(16_500);
/// The time between two requests. Several can fail within one lease.
pub const RENEWAL: Duration = Duration::from_secs(2);

/// A node's orders, with the leases that it holds and has granted.
#[derive(Debug, Default)]
pub struct Leases {
    orders: Orders,
    /// When each lease ends, by the term of its group.
    held: BTreeMap<String, Duration>,
    granted: BTreeMap<StandbyId, Grant>,
}

#[derive(Debug, Default)]
struct Grant {
    at: Duration,
    /// The term of the copy's snapshot, when it was last reported.
    term: Option<String>,
}

impl Leases {
    /// The state after a restart, with the orders that were stored. Their grants do not count again.
    pub fn restarted(orders: Orders) -> Leases {
        Leases {
            orders,
            ..Leases::default()
        }
    }

    /// The last orders.
    pub fn orders(&self) -> &Orders {
        &self.orders
    }

    /// Fills in the addresses that a new leader does not know yet.
    pub fn complete(&self, orders: &mut Orders) {
        let known = self.orders.primaries.iter().flat_map(|it| &it.standbys);
        let known = known.chain(self.orders.standbys.iter().map(|it| &it.primary));
        let known = BTreeMap::from_iter(known.filter_map(|it| Some((&it.node, it.addr?))));
        let peers = orders.primaries.iter_mut().flat_map(|it| &mut it.standbys);
        for peer in peers.chain(orders.standbys.iter_mut().map(|it| &mut it.primary)) {
            peer.addr = peer.addr.or(known.get(&peer.node).copied());
        }
    }

    /// Takes the leader's answer to a call that began at `asked`. No older orders may be on the disk any more.
    pub fn follow(&mut self, orders: Orders, asked: Duration) {
        let leased = orders.primaries.iter().filter(|it| it.needs_lease);
        self.held = BTreeMap::from_iter(leased.filter_map(|it| {
            let end = self.end(it).max(it.is_granted.then_some(asked + LEASE))?;
            Some((it.term.clone(), end))
        }));
        self.granted
            .retain(|id, _| orders.standbys.iter().any(|it| it.primary.copy == *id));
        self.orders = orders;
    }

    /// When the lease of a group ends; `None` if it has got none since the restart.
    pub fn end(&self, group: &Primary) -> Option<Duration> {
        self.held.get(&group.term).copied()
    }

    /// The groups whose standbys must be asked, because the leader has missed a renewal.
    pub fn unrenewed(&self, now: Duration) -> impl Iterator<Item = &Primary> {
        let limit = Some(now + LEASE - 2 * RENEWAL);
        let all = self.orders.primaries.iter();
        all.filter(move |it| it.needs_lease && self.end(it) < limit)
    }

    /// Takes the grants for requests that began at `asked`. They count only if all present standbys are among them.
    pub fn renew(&mut self, term: &str, granted: &[StandbyId], asked: Duration) {
        let has_granted = |it: &Peer| granted.contains(&it.copy);
        let mut groups = self.orders.primaries.iter();
        if groups.any(|it| it.term == term && it.needs_lease && it.standbys.iter().all(has_granted))
        {
            let end = self.held.entry(term.into()).or_default();
            *end = (asked + LEASE).max(*end);
        }
    }

    /// The group of which `node` may get snapshots for the copy `id`.
    pub fn served_to(&self, node: &NodeId, id: &StandbyId) -> Option<&Primary> {
        let is_it = |it: &Peer| it.copy == *id && it.node == *node;
        self.orders
            .primaries
            .iter()
            .find(|it| it.standbys.iter().any(is_it))
    }

    /// Whether the copy `id` grants `node` a lease.
    pub fn grant(&mut self, node: &NodeId, id: &StandbyId, now: Duration) -> bool {
        let mut all = self.orders.standbys.iter();
        let order = all.find(|it| it.primary.copy == *id && it.primary.node == *node);
        let is_granted = order.is_some_and(|it| !matches!(it.job, Job::Reserve(_)));
        if is_granted {
            self.granted.entry(id.clone()).or_default().at = now;
        }
        is_granted
    }

    /// The time since the last grant, for a report of the copy `id` with this snapshot.
    pub fn since_grant(
        &mut self,
        id: &StandbyId,
        snapshot: Option<&Snapshot>,
        now: Duration,
    ) -> Duration {
        let (grant, term) = (
            self.granted.entry(id.clone()).or_default(),
            snapshot.map(|it| &it.term),
        );
        if grant.term.as_ref() != term {
            *grant = Grant {
                at: now,
                term: term.cloned(),
            };
        }
        now.saturating_sub(grant.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::standby::Standby;

    #[test]
    fn only_the_ordered_nodes_get_snapshots_and_leases() {
        let peer = |copy: &str, node: &str| Peer {
            copy: copy.into(),
            node: node.into(),
            addr: None,
        };
        let mut orders = Orders::default();
        orders.primaries.push(Primary {
            term: "t1".into(),
            volumes: Vec::new(),
            standbys: vec![peer("sent", "a")],
            every: LEASE,
            max_pause: LEASE,
            needs_lease: true,
            is_granted: true,
        });
        orders.standbys.push(Standby {
            primary: peer("kept", "b"),
            term: "t2".into(),
            volumes: Vec::new(),
            every: LEASE,
            job: Job::Follow,
            images: Vec::new(),
        });
        let mut leases = Leases::restarted(orders.clone());
        assert_eq!(leases.end(&orders.primaries[0]), None);
        for asked in [("a", "sent"), ("a", "kept"), ("b", "sent"), ("b", "kept")] {
            let (node, copy) = (asked.0.into(), asked.1.into());
            assert_eq!(
                leases.served_to(&node, &copy).is_some(),
                asked == ("a", "sent")
            );
            assert_eq!(leases.grant(&node, &copy, LEASE), asked == ("b", "kept"));
        }
    }
}
