//! A host's part in standby copies: leases, rounds and reservations.

use super::disk::{Directory, Lease, StandbyCopy};
use super::host::Host;
use super::network::Message;
use super::{Hosts, VOLUME};
use model::volume::moves::{News, Pass};
use model::volume::standby::{CopyReport, Fault, Job, Orders, Primary, Report, Snapshot, Standby};
use model::{MoveId, StandbyId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;

/// The least age of a snapshot. The log has the age zero only for a last round.
const ROUND_TIME: Duration = Duration::from_millis(1);

const DAMAGED: &str = "the copy is damaged";

impl Host {
    fn has_volume_of(&self, group: &Primary) -> bool {
        let own = self.disk.volumes.get(VOLUME).filter(|_| !self.disk.is_dead);
        let mut marks = group.volumes.iter().filter_map(|it| it.mark.as_ref());
        own.is_some_and(|own| marks.all(|mark| *mark == own.mark))
    }

    fn is_leased(&self) -> bool {
        (self.disk.volumes.get(VOLUME)).is_some_and(|it| it.lease != Lease::Unlimited)
    }

    /// Gives the supervisor the lease that the daemon holds.
    fn enforce(&mut self) {
        let leases = &self.daemon.leases;
        let end = (leases.orders().primaries.first()).and_then(|group| leases.end(group));
        if let (Some(end), Some(files)) = (end, self.disk.volumes.get_mut(VOLUME)) {
            files.lease = match files.lease {
                Lease::Until(earlier) => Lease::Until(end.max(earlier)),
                Lease::Unlimited => Lease::Until(end),
            };
        }
    }

    pub(super) fn report_standbys(&mut self, now: Timestamp) -> Report {
        let orders = self.daemon.leases.orders();
        let (intact, broken): (Vec<_>, Vec<_>) =
            (orders.primaries.iter()).partition(|it| self.has_volume_of(it) && !self.reports_fault);
        let faults = Vec::from_iter(broken.iter().map(|group| Fault {
            term: group.term.clone(),
            error: "its volume cannot be used".into(),
        }));
        if self.disk.is_dead {
            return Report {
                faults,
                ..Report::default()
            };
        }
        let intact = Vec::from_iter(intact.iter().map(|group| group.term.clone()));
        let ordered = orders.standbys.iter().map(|it| &it.primary.copy);
        let ids = BTreeSet::from_iter(self.disk.standbys.keys().chain(ordered).cloned());
        let to_reserve = (orders.standbys.iter()).filter(|it| matches!(it.job, Job::Reserve(_)));
        let to_reserve = BTreeSet::from_iter(to_reserve.map(|it| it.primary.copy.clone()));
        let (obstacle, own_time) = (self.obstacle(VOLUME), self.clock.read(now));
        let copies = Vec::from_iter(ids.into_iter().map(|id| {
            let copy = self.disk.standbys.get(&id);
            // The attempt to reserve a copy finds its damage.
            let is_damaged = copy.is_some_and(|it| it.is_damaged) && to_reserve.contains(&id);
            let damage = is_damaged.then(|| DAMAGED.to_owned());
            let snapshot = copy.filter(|_| !is_damaged).map(|it| Snapshot {
                term: it.term.clone(),
                age: now.since(it.taken) + ROUND_TIME,
                bytes: 1,
            });
            CopyReport {
                since_grant: (self.daemon.leases).since_grant(&id, snapshot.as_ref(), own_time),
                id,
                snapshot,
                reserved_for: copy.and_then(|it| it.reserved_for.clone()),
                silence: Duration::ZERO,
                is_blocked: obstacle.is_some(),
                is_failing: false,
                error: damage.or(obstacle.clone()).unwrap_or_default(),
            }
        }));
        Report {
            faults,
            intact,
            copies,
            complete: self.complete.clone().unwrap_or_default(),
            leased: Vec::from_iter(self.is_leased().then(|| VOLUME.into())),
            ..Report::default()
        }
    }
}

impl Hosts {
    /// Asks the standbys for the lease that the leader has not renewed.
    pub(super) fn ask_for_leases(&mut self, host: usize) {
        let own = &mut self[host];
        let (daemon, period) = (&mut own.daemon, own.period);
        let group = daemon.leases.unrenewed(daemon.asked).next().cloned();
        let Some(group) = group.filter(|_| own.complete.is_none()) else {
            return;
        };
        daemon.renewal = (group.term, Vec::new());
        for standby in group.standbys {
            if let Some(to) = self.host_of(&standby.node) {
                self.send(host, to, Message::AskLease(period, standby.copy));
            }
        }
    }

    pub(super) fn follow_standbys(&mut self, host: usize, orders: Orders) {
        let own = &mut self[host];
        own.daemon.leases.follow(orders.clone(), own.daemon.asked);
        own.enforce();
        if own.disk.is_dead {
            return;
        }
        let has_ended = !orders.release.is_empty() || !orders.revoke.is_empty();
        if let Some(files) = own.disk.volumes.get_mut(VOLUME).filter(|_| has_ended) {
            files.lease = Lease::Unlimited;
        }
        if !orders.revoke.is_empty() {
            own.users.clear();
            own.is_revoked = true;
            self.note("revoked", host);
        }
        for id in &orders.delete {
            let copy = self[host].disk.standbys.remove(id);
            self.check_deletion(id, copy);
        }
        for name in &orders.superseded {
            self.delete_superseded(host, name);
        }
        for id in &orders.retire {
            self.retire_standby(host, id);
        }
    }

    /// A real host keeps any copy that has changed since its last round. This one notices only the writes of an overruled
    /// task, so that the leader alone must be right about all others.
    pub(super) fn delete_superseded(&mut self, host: usize, name: &str) {
        let volumes = &mut self[host].disk.volumes;
        if !volumes
            .get(name)
            .is_some_and(Directory::has_overruled_write)
        {
            let files = volumes.remove(name);
            self.check_loss("deleted a superseded copy", files);
        }
    }

    pub(super) fn retire_standby(&mut self, host: usize, id: &StandbyId) {
        if self[host].disk.retire_standby(id) {
            self.note("retired a standby", host);
        }
    }

    pub(super) fn work_on_standby(&mut self, host: usize, order: &Standby) {
        let (own, id) = (&mut self.all[host], &order.primary.copy);
        if own.disk.is_dead {
            return;
        }
        let kept = match &order.job {
            Job::Follow => None,
            Job::Move { id, .. } | Job::Reserve(id) => Some(id),
        };
        let mut copy = own.disk.standbys.get_mut(id);
        if let Some(copy) = &mut copy {
            copy.reserved_for.take_if(|mark| Some(&*mark) != kept);
        }
        let needs_round = match &order.job {
            Job::Follow => {
                copy.is_none_or(|it| it.term != order.term || self.now >= it.taken + order.every)
            }
            Job::Reserve(failover) => {
                if own.disk.arrived(VOLUME, failover.as_str()).is_none() {
                    drop(self.reserve(host, id, failover));
                }
                false
            }
            Job::Move { id, pass } => {
                let is_plain = own.daemon.plain_move.as_ref() == Some(id);
                let news = match is_plain {
                    true => self.receive(host, id, VOLUME, &order.primary.node, *pass),
                    false => self.completed(host, id, VOLUME, *pass),
                };
                let needs_round = !is_plain && news.is_none();
                if let Some(news) = news {
                    self.tell_of_move(host, id, VOLUME, news);
                }
                needs_round
            }
        };
        if needs_round
            && self.rng.chance(50)
            && let Some(primary) = self.host_of(&order.primary.node)
        {
            let message = Message::AskRound(id.clone(), order.job.clone());
            self.send(host, primary, message);
        }
    }

    fn reserve(&mut self, host: usize, id: &StandbyId, mark: &MoveId) -> Result<(), String> {
        if (self[host].disk.standbys.get(id)).is_none_or(|it| it.is_damaged) {
            self.count("not reserved");
            return Err(DAMAGED.into());
        }
        self.vacate(host, VOLUME)?;
        let copy = self[host].disk.standbys.get_mut(id);
        copy.expect("a copy").reserved_for = Some(mark.clone());
        self.note("reserved", (host, mark));
        Ok(())
    }

    pub(super) fn answer_peer(&mut self, from: usize, to: usize, got: Message) -> Option<Message> {
        let (peer, is_heard) = (self[from].node.clone(), self[from].is_heard);
        let own = &mut self.all[to];
        match got {
            Message::AskLease(period, id) => {
                let is_granted = (own.daemon.leases).grant(&peer, &id, own.clock.read(self.now));
                return is_granted.then_some(Message::Granted(period, id));
            }
            Message::Granted(period, id) if period == own.period => {
                let (term, granted) = &mut own.daemon.renewal;
                granted.push(id);
                own.daemon.leases.renew(term, granted, own.daemon.asked);
                own.enforce();
                self.count("granted by a standby");
            }
            Message::AskRound(id, job) => return self.serve_round(from, to, id, job),
            Message::Round(id, job, mut copy, boots) => {
                let mut orders = own.daemon.leases.orders().standbys.iter();
                let order = orders.find(|it| it.primary.copy == id && it.primary.node == peer)?;
                if let Some(StandbyCopy { files, .. }) = &mut copy {
                    let old = own.disk.standbys.get(&id).map(|it| &it.files);
                    let is_known = old.is_some_and(|it| it.mark == files.mark && !it.is_unreported);
                    files.is_unreported = !is_known && !is_heard;
                }
                if order.job == job && !own.disk.is_dead && self.take_round(to, &id, &job, copy) {
                    return Some(Message::Committed(id, boots?));
                }
            }
            Message::Committed(id, boots) if boots == own.boots => own.complete.as_mut()?.push(id),
            Message::Report(..)
            | Message::Orders(..)
            | Message::Granted(..)
            | Message::Committed(..) => {}
        }
        None
    }

    /// Returns `None` while the primary has no order for this round.
    fn serve_round(&mut self, from: usize, to: usize, id: StandbyId, job: Job) -> Option<Message> {
        self[to].enforce();
        let own = &self[to];
        let group = own.daemon.leases.served_to(&self[from].node, &id)?;
        let files = own.disk.volumes.get(VOLUME);
        if let Job::Move { id, pass } = &job
            && (!own.serves(id, *pass) || (*pass == Pass::Last && !files?.is_leaving))
        {
            return None;
        }
        let is_fenced = match own.complete {
            Some(_) => own.is_leased(),
            None => own.daemon.leases.end(group).is_some(),
        };
        let works =
            own.has_volume_of(group) && !own.fails_snapshots && (is_fenced || !group.needs_lease);
        let copy = files.filter(|_| works).map(|files| StandbyCopy {
            files: files.clone(),
            term: group.term.clone(),
            taken: self.now,
            reserved_for: None,
            is_damaged: false,
        });
        let boots = own.complete.as_ref().map(|_| own.boots);
        Some(Message::Round(id, job, copy, boots))
    }

    /// Returns whether the round has replaced the standby's copy.
    fn take_round(
        &mut self,
        host: usize,
        id: &StandbyId,
        job: &Job,
        copy: Option<StandbyCopy>,
    ) -> bool {
        let moving = match job {
            Job::Move { id, pass } => Some((id, *pass)),
            Job::Follow | Job::Reserve(_) => None,
        };
        if let Some((moved, pass)) = moving
            && (self[host].daemon.plain_move.as_ref() == Some(moved)
                || self.completed(host, moved, VOLUME, pass).is_some())
        {
            return false;
        }
        let Some(copy) = copy else {
            match moving {
                Some((moved, Pass::First)) => self[host].daemon.plain_move = Some(moved.clone()),
                Some((moved, Pass::Last)) => {
                    self.tell_of_move(host, moved, VOLUME, News::Failed("no snapshot".into()));
                }
                None => {}
            }
            return false;
        };
        let standbys = &mut self[host].disk.standbys;
        if standbys.get(id).is_some_and(|it| it.taken > copy.taken) {
            return false;
        }
        let old = standbys.insert(id.clone(), copy);
        self.check_loss_of_standby("round", old);
        match moving {
            Some((moved, Pass::First)) => {
                (self[host].daemon.passes).insert((moved.clone(), VOLUME.into(), Pass::First));
            }
            Some((moved, Pass::Last)) => {
                if let Err(why) = self.reserve(host, id, moved) {
                    self.tell_of_move(host, moved, VOLUME, News::Failed(why));
                }
            }
            None => {}
        }
        true
    }
}
