//! A host: its power, its clock, and a daemon that reports and follows orders.

use super::disk::{DEAD_DISK, Disk, Lease};
use super::exchange::{News, Orders, Report};
use super::network::{LEADER, MAX_DELAY, Message};
use super::{Hosts, VOLUME};
use crate::rng::Rng;
use model::volume::backup::{self as volume_backup, Phase};
use model::volume::moves::{self, Pass, retired_name};
use model::volume::standby::lease::{Leases, RENEWAL};
use model::{BackupRunId, MoveId, NodeId, StandbyId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// The longest time that news about an order takes, in milliseconds.
const MAX_NEWS_DELAY_MS: u64 = 20_000;

/// A clock that is 2.5% fast or slow.
pub(super) struct Clock {
    started: Timestamp,
    per_mille: u32,
}

impl Clock {
    pub(super) fn new(rng: &mut Rng, started: Timestamp) -> Clock {
        let per_mille = *rng.pick(&[975, 1025]);
        Clock { started, per_mille }
    }

    pub(super) fn read(&self, now: Timestamp) -> Duration {
        now.since(self.started) * self.per_mille / 1000
    }
}

pub(super) struct Host {
    number: usize,
    pub(super) node: NodeId,
    pub(super) disk: Disk,
    pub(super) is_up: bool,
    /// Its daemon does not run before this time, even if it is up.
    off_until: Timestamp,
    pub(super) boots: u64,
    pub(super) clock: Clock,
    pub(super) daemon: Daemon,
    /// The volumes that tasks use, each with the time of its task's start.
    pub(super) users: BTreeMap<String, u64>,
    /// The number of its last call, and of the last one that has arrived.
    pub(super) period: u64,
    pub(super) listed: u64,
    /// The news for its next calls, each with the time from which it is sent.
    outbox: Vec<(Timestamp, News)>,
    /// While it shuts down, the standbys that have its last round.
    pub(super) complete: Option<Vec<StandbyId>>,
    /// A revocation has killed its writers and their starts, which its agent has yet to notice.
    pub(super) is_revoked: bool,
    pub(super) fails_snapshots: bool,
    /// Whether it reports that it cannot use the volume. It may still write.
    pub(super) reports_fault: bool,
    /// Whether a standalone container mounts its volume that never had a claim.
    pub(super) holds_stray: bool,
    /// Whether it has reported its copies since it joined, and since the last restore.
    pub(super) is_heard: bool,
    /// Whether an operator has decided about the volume, and accepted that this host's tasks may not know.
    pub(super) is_overruled: bool,
}

/// What a restart forgets, except for the orders in `leases`.
#[derive(Default)]
pub(super) struct Daemon {
    pub(super) leases: Leases,
    pub(super) moves: Vec<moves::Order>,
    backups: Vec<volume_backup::Order>,
    /// When the period began.
    pub(super) asked: Duration,
    is_answered: bool,
    /// The term for which it has asked the standbys in this period, and those that have granted.
    pub(super) renewal: (String, Vec<StandbyId>),
    /// The passes that it has completed, by move and volume.
    pub(super) passes: BTreeSet<(MoveId, String, Pass)>,
    /// The move whose rounds have failed.
    pub(super) plain_move: Option<MoveId>,
    /// The last phase that it has reported, by run and volume.
    pub(super) phases: BTreeMap<(BackupRunId, String), Phase>,
}

impl Host {
    pub(super) fn new(number: usize, rng: &mut Rng, now: Timestamp) -> Host {
        Host {
            number,
            node: "".into(),
            disk: Disk::default(),
            is_up: true,
            off_until: now,
            boots: 0,
            clock: Clock::new(rng, now),
            daemon: Daemon::default(),
            users: BTreeMap::new(),
            period: 0,
            listed: 0,
            outbox: Vec::new(),
            complete: None,
            is_revoked: false,
            fails_snapshots: false,
            reports_fault: false,
            holds_stray: false,
            is_heard: false,
            is_overruled: false,
        }
    }

    pub(super) fn restart_daemon(&mut self) {
        self.daemon = Daemon {
            leases: Leases::restarted(self.daemon.leases.orders().clone()),
            ..Daemon::default()
        };
        self.period += 1;
    }

    pub(super) fn can_write(&self, volume: &str, now: Timestamp) -> bool {
        self.users.contains_key(volume) && self.has_lease(volume, now)
    }

    /// Whether the supervisor lets writers of the volume run.
    pub(super) fn has_lease(&self, volume: &str, now: Timestamp) -> bool {
        let files = self.disk.volumes.get(volume);
        files.is_some_and(|it| match it.lease {
            Lease::Unlimited => true,
            Lease::Until(end) => self.clock.read(now) < end,
        })
    }

    /// Why its volume cannot be retired, if so.
    pub(super) fn obstacle(&self, volume: &str) -> Option<String> {
        if self.disk.volumes.get(volume)?.mark.is_empty() && self.holds_stray {
            return Some(format!("remove the container own{}", self.number));
        }
        (self.users.contains_key(volume)).then(|| "a container uses the copy".into())
    }
}

impl Hosts {
    pub(super) fn is_on(&self, host: usize) -> bool {
        self[host].is_up && self.now >= self[host].off_until
    }

    pub(super) fn lose_power(&mut self, host: usize) {
        let own = &mut self.all[host];
        if own.complete.take().is_some() {
            // The leader relies on a reboot taking longer than any call.
            own.off_until = self.now + MAX_DELAY + Duration::from_secs(1);
        }
        own.restart_daemon();
        own.users.clear();
        own.boots += 1;
        (own.is_up, own.reports_fault) = (false, false);
        own.clock = Clock::new(&mut self.rng, self.now);
        for files in own.disk.volumes.values_mut() {
            if files.lease != Lease::Unlimited {
                files.lease = Lease::Until(Duration::ZERO);
            }
        }
    }

    /// One step of each daemon. The caller then answers each [`Hosts::next_call`].
    pub(super) fn work(&mut self, view: &Store) {
        for host in self.numbers() {
            if !self.is_on(host) {
                continue;
            }
            for order in self[host].daemon.moves.clone() {
                self.work_on_move(host, order);
            }
            for order in self[host].daemon.leases.orders().standbys.clone() {
                self.work_on_standby(host, &order);
            }
            for order in self[host].daemon.backups.clone() {
                self.work_on_backup(host, order, view);
            }
            self.call(host);
        }
    }

    pub(super) fn tell(&mut self, host: usize, news: News) {
        let delay = match self.goes_wrong(15) {
            true => self.rng.millis(1, MAX_NEWS_DELAY_MS),
            false => Duration::ZERO,
        };
        let (due, outbox) = (self.now + delay, &mut self.all[host].outbox);
        if !outbox.iter().any(|(at, it)| *at <= due && *it == news) {
            outbox.push((due, news));
        }
    }

    /// Reports once in each period. An event may cause an early call, rarely even before the answer to the last one.
    fn call(&mut self, host: usize) {
        let own = &mut self.all[host];
        let now = own.clock.read(self.now);
        let is_early = self.rng.chance(if own.daemon.is_answered { 40 } else { 5 });
        if now < own.daemon.asked + RENEWAL && !is_early {
            return;
        }
        own.period += 1;
        (own.daemon.asked, own.daemon.is_answered) = (now, false);
        let news = own.outbox.extract_if(.., |(due, _)| *due <= self.now);
        let report = Report {
            news: news.map(|(_, news)| news).collect(),
            node: own.node.clone(),
            copies: (self.rng.chance(70) && !own.disk.is_dead).then(|| own.disk.copies()),
            standbys: own.report_standbys(self.now),
        };
        let period = own.period;
        self.send(host, LEADER, Message::Report(period, report));
        self.ask_for_leases(host);
    }

    /// Takes the leader's answer. Work that takes time follows in [`Hosts::work`], even if the leader is lost by then.
    pub(super) fn follow(&mut self, host: usize, orders: Orders) {
        self[host].daemon.is_answered = true;
        self[host].daemon.backups = orders.backups;
        if let Some(standbys) = orders.standbys {
            self.follow_standbys(host, standbys);
        }
        if let Some(moves) = orders.moves {
            moves.iter().for_each(|order| self.obey(host, order));
            self[host].daemon.moves = moves;
        }
    }

    /// Retires the host's volume, because the claimed one comes here.
    pub(super) fn vacate(&mut self, host: usize, volume: &str) -> Result<(), String> {
        if self[host].disk.is_dead {
            return Err(DEAD_DISK.into());
        }
        if let Some(why) = self[host].obstacle(volume) {
            return Err(why);
        }
        if let Some(files) = self[host].disk.volumes.get(volume) {
            let (kind, mark) = match files.mark.clone() {
                mark if mark.is_empty() => ("retired a stray", self.tick().to_string()),
                mark => ("retired for a move", mark),
            };
            self[host].disk.retire(volume, retired_name(volume, &mark));
            self.note(kind, (host, mark));
        }
        Ok(())
    }

    /// The host leaves its swarm. It keeps its volumes, and its standby copies become retired ones.
    pub(super) fn leave(&mut self, host: usize) {
        for id in Vec::from_iter(self[host].disk.standbys.keys().cloned()) {
            self.retire_standby(host, &id);
        }
        let own = &mut self[host];
        own.restart_daemon();
        (own.daemon, own.users, own.is_heard) = Default::default();
        if let Some(files) = own.disk.volumes.get_mut(VOLUME) {
            files.lease = Lease::Unlimited;
        }
    }
}
