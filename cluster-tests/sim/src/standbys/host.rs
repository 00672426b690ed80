//! A host: its disk, its supervisor, and a daemon that makes the calls of the real one.

use super::{Clock, LEADER, VOLUME, World, host_of, node};
use crate::rng::Rng;
use model::standby::lease::{Leases, RENEWAL};
use model::standby::{CopyReport, Failover, Fault, Job, Orders, Report, Snapshot};
use model::{MoveId, StandbyId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A call has the number of the daemon's period, and only the answers of the current one count.
pub(super) enum Message {
    Report(u64, Report),
    Orders(u64, Orders),
    AskLease(u64, StandbyId),
    Granted(u64, StandbyId),
    AskRound(StandbyId),
    /// A last round has the number of the primary's boot.
    Round(StandbyId, Copy, Option<u64>),
    Committed(StandbyId, u64),
}

pub(super) struct Copy {
    term: String,
    /// The true time of its snapshot.
    taken: Duration,
    reserved_for: Option<MoveId>,
}

pub(super) struct Host {
    clock: Clock,
    /// Whether it has a volume with a process that writes whenever it can.
    pub(super) is_primary: bool,
    /// When the supervisor freezes that process, if it needs a lease.
    deadline: Option<Duration>,
    /// While it shuts down, the standbys that have its last round.
    pub(super) complete: Option<Vec<StandbyId>>,
    /// Whether it reports that it cannot use the volume. It may still write.
    pub(super) is_broken: bool,
    /// Until when it is off, in the true time.
    pub(super) off_until: Duration,
    boots: u64,
    copies: BTreeMap<StandbyId, Copy>,
    leases: Leases,
    period: u64,
    /// When the period began, the term for which it has asked the standbys, and those that have granted.
    asked: (Duration, String, Vec<StandbyId>),
}

impl Host {
    pub(super) fn new(rng: &mut Rng) -> Host {
        Host {
            clock: Clock::new(rng, Duration::ZERO),
            is_primary: false,
            deadline: None,
            complete: None,
            is_broken: false,
            off_until: Duration::ZERO,
            boots: 0,
            copies: BTreeMap::new(),
            leases: Leases::default(),
            period: 0,
            asked: Default::default(),
        }
    }

    pub(super) fn can_write(&self, now: Duration) -> bool {
        self.is_primary
            && self.complete.is_none()
            && self.deadline.is_none_or(|it| self.clock.read(now) < it)
    }

    pub(super) fn restart(&mut self) {
        self.leases = Leases::restarted(self.leases.orders().clone());
        self.period += 1;
        self.asked = Default::default();
    }

    pub(super) fn reboot(&mut self, clock: Clock) {
        self.restart();
        (self.complete, self.is_broken) = (None, false);
        self.boots += 1;
        (self.clock, self.deadline) = (clock, self.deadline.and(Some(Duration::ZERO)));
    }

    /// Installs the copy, and returns the time of its snapshot.
    pub(super) fn promote(&mut self, failover: &Failover) -> Duration {
        let copy = self
            .copies
            .remove(&failover.to.id)
            .expect("a complete copy");
        assert_eq!(copy.reserved_for.as_ref(), Some(&failover.id));
        (self.is_primary, self.deadline) = (true, None);
        copy.taken
    }

    fn enforce(&mut self) {
        let group = self.leases.orders().primaries.first();
        self.deadline = self.deadline.max(group.and_then(|it| self.leases.end(it)));
    }

    fn report(&mut self, now: Duration) -> Report {
        let intact = Vec::from_iter(
            self.leases
                .orders()
                .primaries
                .iter()
                .map(|it| it.term.clone()),
        );
        let copies = self.copies.iter().map(|(id, copy)| {
            let snapshot = Some(Snapshot {
                term: copy.term.clone(),
                age: now - copy.taken,
                bytes: 0,
            });
            CopyReport {
                id: id.clone(),
                since_grant: self
                    .leases
                    .since_grant(id, snapshot.as_ref(), self.clock.read(now)),
                snapshot,
                reserved_for: copy.reserved_for.clone(),
                error: String::new(),
                is_blocked: false,
            }
        });
        let faults = intact.iter().filter(|_| self.is_broken).map(|term| Fault {
            term: term.clone(),
            error: "an I/O error".into(),
        });
        Report {
            faults: faults.collect(),
            complete: self.complete.clone().unwrap_or_default(),
            intact,
            copies: copies.collect(),
            leased: Vec::from_iter(self.deadline.map(|_| VOLUME.into())),
            ..Report::default()
        }
    }
}

impl World {
    pub(super) fn work(&mut self, host: usize) {
        let own = &mut self.hosts[host];
        let now = own.clock.read(self.now);
        // An event may cause an early call.
        if self.now < own.off_until || (now < own.asked.0 + RENEWAL && !self.rng.chance(5)) {
            return;
        }
        own.period += 1;
        own.asked = (now, String::new(), Vec::new());
        let mut calls = vec![(LEADER, Message::Report(own.period, own.report(self.now)))];
        for group in own.leases.unrenewed(now).filter(|_| own.complete.is_none()) {
            own.asked.1.clone_from(&group.term);
            for standby in &group.standbys {
                calls.push((
                    host_of(&standby.node),
                    Message::AskLease(own.period, standby.copy.clone()),
                ));
            }
        }
        for order in &own.leases.orders().standbys {
            let id = &order.primary.copy;
            if own
                .copies
                .get(id)
                .is_none_or(|it| it.term != order.term || self.now >= it.taken + order.every)
            {
                calls.push((host_of(&order.primary.node), Message::AskRound(id.clone())));
            }
        }
        for (to, call) in calls {
            self.send(host, to, call);
        }
    }

    pub(super) fn receive(&mut self, from: usize, to: usize, message: Message) {
        if let Some(answer) = self.answer(from, to, message) {
            self.send(to, from, answer);
        }
    }

    fn answer(&mut self, from: usize, to: usize, message: Message) -> Option<Message> {
        if let Message::Report(period, report) = message {
            let leader = self.leader.as_mut()?;
            let now = leader.clock.read(self.now);
            let orders = leader.coordinator.exchange(
                &self.store,
                &BTreeMap::new(),
                &node(from),
                report,
                now,
            )?;
            return Some(Message::Orders(period, orders));
        }
        let own = &mut self.hosts[to];
        match message {
            _ if self.now < own.off_until => {}
            Message::Committed(id, boots) if boots == own.boots => own.complete.as_mut()?.push(id),
            Message::Orders(period, orders) if period == own.period => self.follow(to, orders),
            Message::AskLease(period, id) => {
                let is_granted = own.leases.grant(&node(from), &id, own.clock.read(self.now));
                return is_granted.then_some(Message::Granted(period, id));
            }
            Message::Granted(period, id) if period == own.period => {
                let (at, term, granted) = &mut own.asked;
                granted.push(id);
                own.leases.renew(term, granted, *at);
                own.enforce();
            }
            Message::AskRound(id) => {
                let group = own.leases.served_to(&node(from), &id);
                let term = group
                    .filter(|it| !it.needs_lease || own.leases.end(it).is_some())?
                    .term
                    .clone();
                return Some(Message::Round(
                    id,
                    Copy {
                        term,
                        taken: self.now,
                        reserved_for: None,
                    },
                    own.complete.as_ref().map(|_| own.boots),
                ));
            }
            Message::Round(id, copy, boots) => {
                let order = own.leases.orders().standbys.first()?;
                let is_newer = own.copies.get(&id).is_none_or(|it| it.taken < copy.taken);
                if (
                    &order.primary.copy,
                    host_of(&order.primary.node),
                    &order.job,
                ) == (&id, from, &Job::Follow)
                    && is_newer
                {
                    own.copies.insert(id.clone(), copy);
                    return Some(Message::Committed(id, boots?));
                }
            }
            Message::Report(..)
            | Message::Orders(..)
            | Message::Granted(..)
            | Message::Committed(..) => {}
        }
        None
    }

    fn follow(&mut self, host: usize, orders: Orders) {
        let (is_revoked, is_deleted) = (!orders.revoke.is_empty(), !orders.delete.is_empty());
        let own = &mut self.hosts[host];
        if is_revoked || !orders.release.is_empty() {
            own.deadline = None;
        }
        own.is_primary &= !is_revoked;
        own.copies
            .retain(|id, _| !orders.delete.contains(id) && !orders.retire.contains(id));
        for order in &orders.standbys {
            if let Some(copy) = own.copies.get_mut(&order.primary.copy) {
                copy.reserved_for = match &order.job {
                    Job::Reserve(id) => Some(id.clone()),
                    Job::Follow | Job::Move { .. } => None,
                };
            }
        }
        own.leases.follow(orders, own.asked.0);
        own.enforce();
        for (kind, _) in [("revoked", is_revoked), ("deleted", is_deleted)]
            .into_iter()
            .filter(|it| it.1)
        {
            self.note(kind, host);
        }
    }
}
