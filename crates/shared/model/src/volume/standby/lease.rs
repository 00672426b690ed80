//! A node's part in leases, which keep two primaries from acknowledging writes. Times are those of its own clock.
//!
//! A primary runs for [`LEASE`] from the time of a request that the leader, or each of its standbys, has granted. A
//! standby takes over only when both it and the leader have granted nothing for [`EXPIRY`].
//!
//! This also covers leases that an earlier set of standbys has granted. The primary sends a snapshot only to a
//! standby that it knows, so each lease after that snapshot needs this standby's grant. To cover the leases before it,
//! the standby acts as if it had granted one when it first sees a snapshot of the term, and also after a restart. A new
//! leader likewise acts as if it had granted one when it took office.
//!
//! For example, the primary `a` has the standby `b`, and loses first the leader and then `b`:
//!
//! ```text
//!  0 s    a asks the leader, which grants: a may write until 15 s. Then that link fails.
//!  5 s    Two renewals are missed, so a asks b, which grants: a may write until 20 s. Then that link fails too.
//! 16.5 s  The leader's grant has expired. It begins a failover, and b grants nothing from now on.
//! 20 s    The supervisor of a pauses the writers.
//! 21.5 s  The grant of b has expired too, and b takes over.
//! ```

use super::{Job, Orders, Peer, Primary, Snapshot};
use crate::{NodeId, StandbyId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The length of a lease. It outlasts an election and the restart of a daemon, and is most of a failover's time.
pub const LEASE: Duration = Duration::from_secs(15);
/// The time after a grant by which the lease has surely ended on the primary, even if the two clocks' rates differ by
/// 5% and pausing the writers takes half a second.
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
    /// The state after a restart, with the orders that were stored. Their grants do not count again: a primary that was
    /// off for an hour would otherwise write for 15 s beside the standby that has replaced it.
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

    /// Takes the leader's answer to a call that began at `asked`. The lease counts from then, so an answer that took
    /// 4 s leaves 11 s. The caller must first have replaced any older orders on the disk, because after a restart those
    /// could name too few standbys.
    pub fn follow(&mut self, orders: Orders, asked: Duration) {
        let leased = orders.primaries.iter().filter(|it| it.needs_lease);
        self.held = BTreeMap::from_iter(leased.filter_map(|group| {
            let end = self
                .end(group)
                .max(group.is_granted.then_some(asked + LEASE))?;
            Some((group.term.clone(), end))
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

    /// Takes the grants for requests that began at `asked`. They count only if all present standbys are among them:
    /// if only `b` of `b` and `c` has granted, the leader may be letting `c` take over.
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

    /// The time since the copy `id` last granted a lease, for a report with this snapshot. The first snapshot of a
    /// term counts as a grant: a standby that was added at 10 s cannot know that its predecessor granted a lease at 9 s.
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
    use crate::volume::moves::Pass;
    use crate::volume::standby::Standby;

    const MOMENT: Duration = Duration::from_nanos(1);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn peer(copy: &str, node: &str) -> Peer {
        Peer {
            copy: copy.into(),
            node: node.into(),
            addr: None,
        }
    }

    /// The node is the primary of the copies `one` on `a` and `two` on `c`, and keeps the copy `kept` for `b`.
    fn orders(edit: impl FnOnce(&mut Orders)) -> Orders {
        let mut orders = Orders::default();
        orders.primaries.push(Primary {
            is_sync: false,
            term: "t1".into(),
            volumes: Vec::new(),
            standbys: vec![peer("one", "a"), peer("two", "c")],
            every: LEASE,
            max_pause: LEASE,
            needs_lease: true,
            is_granted: true,
        });
        orders.standbys.push(Standby {
            is_sync: false,
            primary: peer("kept", "b"),
            term: "t2".into(),
            volumes: Vec::new(),
            every: LEASE,
            job: Job::Follow,
            images: Vec::new(),
        });
        edit(&mut orders);
        orders
    }

    /// The leader has granted a lease that ends at 115 s.
    fn leased() -> Leases {
        let mut leases = Leases::default();
        leases.follow(orders(|_| {}), at(100));
        leases
    }

    fn end(leases: &Leases) -> Option<Duration> {
        leases.end(&leases.orders().primaries[0])
    }

    fn since_grant(leases: &mut Leases, term: &str, now: u64) -> Duration {
        let snapshot = Snapshot {
            term: term.into(),
            age: Duration::ZERO,
            bytes: 0,
        };
        leases.since_grant(&"kept".into(), Some(&snapshot), at(now))
    }

    #[test]
    fn a_grant_expires_only_after_a_slow_primary_has_paused() {
        assert!(LEASE.mul_f64(1.05) + Duration::from_millis(500) <= EXPIRY);
    }

    #[test]
    fn only_the_ordered_nodes_get_snapshots_and_leases() {
        let mut leases = Leases::restarted(orders(|_| {}));
        assert_eq!(end(&leases), None);
        for asked in [("a", "one"), ("a", "kept"), ("b", "one"), ("b", "kept")] {
            let (node, copy) = (asked.0.into(), asked.1.into());
            assert_eq!(
                leases.served_to(&node, &copy).is_some(),
                asked == ("a", "one")
            );
            assert_eq!(leases.grant(&node, &copy, LEASE), asked == ("b", "kept"));
        }
    }

    #[test]
    fn a_lease_counts_from_the_request_and_lasts_until_its_term_ends() {
        assert_eq!(end(&leased()), Some(at(115)));
        for (term, needs_lease, is_granted, asked, expected) in [
            ("t1", true, true, 102, Some(117)),
            ("t1", true, true, 99, Some(115)),
            ("t1", true, false, 102, Some(115)),
            ("t1", false, true, 102, None),
            ("next", true, false, 102, None),
            ("next", true, true, 99, Some(114)),
        ] {
            let mut leases = leased();
            let next = orders(|orders| {
                let group = &mut orders.primaries[0];
                (group.term, group.needs_lease, group.is_granted) =
                    (term.into(), needs_lease, is_granted);
            });
            leases.follow(next, at(asked));
            assert_eq!(end(&leases), expected.map(at), "{leases:?}");
        }
    }

    #[test]
    fn the_standbys_are_asked_after_two_periods_without_a_renewal() {
        assert_eq!(leased().unrenewed(at(104)).count(), 0);
        assert_eq!(leased().unrenewed(at(104) + MOMENT).count(), 1);
        for needs_lease in [true, false] {
            let stored = orders(|it| it.primaries[0].needs_lease = needs_lease);
            let asked = Leases::restarted(stored).unrenewed(at(0)).count();
            assert_eq!(asked, usize::from(needs_lease));
        }
    }

    #[test]
    fn only_all_standbys_of_the_term_renew_a_lease() {
        for (term, granted, asked, expected) in [
            ("t1", &["one", "two"][..], 105, 120),
            ("t1", &["one", "two"], 99, 115),
            ("t1", &["one", "one", "kept"], 105, 115),
            ("t1", &[], 105, 115),
            ("former", &["one", "two"], 105, 115),
        ] {
            let (mut leases, granted) = (leased(), granted.iter().map(|id| StandbyId::from(*id)));
            leases.renew(term, &Vec::from_iter(granted), at(asked));
            assert_eq!(leases.held, [("t1".into(), at(expected))].into());
        }
        let mut manual = Leases::restarted(orders(|it| it.primaries[0].needs_lease = false));
        manual.renew("t1", &["one".into(), "two".into()], at(105));
        assert_eq!(end(&manual), None);
    }

    #[test]
    fn a_copy_grants_during_a_move_but_not_once_it_is_to_take_over() {
        let moving = Job::Move {
            id: "move".into(),
            pass: Pass::Last,
        };
        for (job, is_granted, since) in [
            (moving, true, 3),
            (Job::Reserve("failover".into()), false, 10),
        ] {
            let mut leases = leased();
            since_grant(&mut leases, "t2", 100);
            leases.follow(orders(|it| it.standbys[0].job = job), at(105));
            assert_eq!(
                leases.grant(&"b".into(), &"kept".into(), at(107)),
                is_granted
            );
            assert_eq!(since_grant(&mut leases, "t2", 110), at(since));
        }
    }

    #[test]
    fn a_standby_assumes_a_grant_with_a_new_term_a_restart_or_a_new_order() {
        let mut leases = leased();
        assert_eq!(since_grant(&mut leases, "t2", 100), at(0));
        assert_eq!(since_grant(&mut leases, "t2", 130), at(30));
        assert_eq!(since_grant(&mut leases, "t3", 140), at(0));
        assert_eq!(since_grant(&mut leases, "t3", 141), at(1));
        leases = Leases::restarted(leases.orders().clone());
        assert_eq!(since_grant(&mut leases, "t3", 150), at(0));
        leases.follow(
            orders(|it| it.standbys[0].primary.copy = "other".into()),
            at(155),
        );
        assert_eq!(since_grant(&mut leases, "t3", 160), at(0));
    }

    #[test]
    fn known_addresses_fill_in_only_those_that_the_leader_lacks() {
        let addr = |port| Some(std::net::SocketAddr::from(([10, 0, 0, 1], port)));
        let with = |one, two, kept| {
            orders(|orders| {
                let standbys = &mut orders.primaries[0].standbys;
                (standbys[0].addr, standbys[1].addr) = (one, two);
                orders.standbys[0].primary.addr = kept;
            })
        };
        let mut next = with(None, addr(9), None);
        Leases::restarted(with(addr(1), addr(2), addr(3))).complete(&mut next);
        assert_eq!(next, with(addr(1), addr(9), addr(3)));
    }
}
