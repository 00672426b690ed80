//! The outages, and the check of availability after the last one.

use super::World;
use super::remedies::PATIENCE;
use super::tasks::DISPATCHER;
use crate::volumes::VOLUME;
use crate::volumes::disk::{Directory, Disk};
use crate::volumes::network::LEADER;
use leader::Input;
use model::control::Write;
use model::node::Away;
use model::{Availability, Change, NodeId, NodeState};
use std::time::Duration;

/// Long enough for a standby to be replaced.
const LONG_ABSENCE: Duration = Duration::from_secs(600);

/// The outage that `docs/reference/outages.md` allows for a primary that is lost together with the leader.
const FAILOVER_SECONDS: u32 = 25;

type Disturbance = fn(&mut World);

/// The kinds of disturbance, each with the most steps of an outage in which it prevails, and the percentage of those
/// steps that have one. Leases need quiet times to run out.
const KINDS: [(Disturbance, usize, u64); 3] = [
    (World::operate, 900, 25),
    (World::disturb_disks, 200, 20),
    (World::disturb_network, 900, 8),
];

impl World {
    /// One kind of disturbance prevails, so that its rare sequences occur too.
    pub(super) fn suffer_outage(&mut self) {
        self.hosts.is_calm = false;
        let (prevailing, steps, percent) = *self.rng.pick(&KINDS);
        if self.rng.chance(50) {
            self.repair();
        }
        if self.rng.chance(50) {
            self.relabel();
        }
        for _ in 0..self.rng.below(steps) {
            if self.hosts.violation.is_none() && self.rng.chance(percent) {
                match self.rng.chance(70) {
                    true => prevailing(self),
                    false => self.rng.pick(&KINDS).0(self),
                }
            }
            self.interfere();
            self.pass_time();
        }
    }

    /// The end of a move and a failover are short, so they get commands of their own.
    fn interfere(&mut self) {
        let claim = self.store.claim(VOLUME);
        let is_ending = claim.is_some_and(|it| {
            (it.moving().is_some() && it.is_paused()) || it.failing_over().is_some()
        });
        if !is_ending || self.office.is_none() || self.hosts.violation.is_some() {
            return;
        }
        let is_sealed = self.hosts.all.iter().any(|it| !it.disk.sealed.is_empty());
        let host = self.rng.below(self.agents.len());
        let primary = self.primary().unwrap_or(host);
        let is_failing_over = claim.is_some_and(|it| it.failing_over().is_some());
        match self.rng.below(100) {
            0..3 => self.backup = self.store.snapshot(),
            3..5 => self.restore(),
            5..7 => drop(self.request(Write::CancelMove(VOLUME.into()))),
            7..11 if is_failing_over => {
                let files = self.hosts.stored.clone();
                drop(self.import(host, files, true));
            }
            // The sealed copy may be the only one by the time that the move fails.
            chance @ 11..31 if is_sealed => {
                match chance {
                    11..17 => self.set_disk(primary, true),
                    17..21 => self.lose_volume(primary),
                    _ => {}
                }
                self.request(Write::CancelMove(VOLUME.into()));
            }
            _ => {}
        }
    }

    fn disturb_disks(&mut self) {
        let host = self.rng.below(self.agents.len());
        let (primary, is_on) = (self.primary().unwrap_or(host), self.rng.chance(40));
        match self.rng.below(100) {
            0..25 => self.operate(),
            25..33 => self.lose_power(primary),
            33..47 => self.leave_stray(host, is_on),
            47..55 => {
                let copies = self.hosts[host].disk.standbys.values_mut();
                copies.for_each(|it| it.is_damaged = true);
            }
            55..65 => self.hosts[primary].fails_snapshots = is_on,
            65..68 => self.lose_volume(primary),
            68..72 => self.set_disk(primary, true),
            72..74 if self.hosts[primary].disk.is_dead => self.replace_disk(primary),
            72..76 => self.set_disk(host, false),
            76..83 => drop(self.fail_over(None, true)),
            83..90 => self.relabel(),
            90..93 => drop(self.set_availability(host, Availability::Drain)),
            _ => drop(self.set_availability(host, Availability::Active)),
        }
    }

    fn disturb_network(&mut self) {
        let any = self.rng.below(self.agents.len());
        let primary = self.primary().unwrap_or(any);
        let host = *self.rng.pick(&[primary, any]);
        let (kind, other) = (self.rng.below(122), *self.rng.pick(&self.places()));
        self.hosts.note("fault", (kind, host, other));
        match kind {
            0..10 => self.cut([(host, other)]),
            10..20 => self.cut([(other, host)]),
            20..32 => self.cut([(primary, LEADER), (primary, DISPATCHER)]),
            32..38 => self.isolate(host),
            38..42 => self.cut([(host, DISPATCHER)]),
            42..46 => self.prolong_absence(&self.hosts[any].node.clone()),
            46..54 => self.restart_daemon(any),
            54..57 => self.reboot(host),
            57..63 => self.elect(),
            63..65 => self.lose_quorum(),
            65..75 => {
                let failover = *self.rng.pick(&["auto", "auto", "auto", "manual"]);
                self.ask_for_standbys(None, failover);
                self.deploy(1);
            }
            75..80 => self.hosts.network.cut.clear(),
            80..100 => self.heal(),
            100..106 => self.shut_down(primary),
            106..111 if self.hosts[primary].complete.is_some() => self.reboot(primary),
            106..111 => {}
            111..114 => self.hosts[primary].reports_fault = true,
            _ => drop(self.move_to(any)),
        }
    }

    fn places(&self) -> Vec<usize> {
        Vec::from_iter(self.hosts.numbers().chain([LEADER, DISPATCHER]))
    }

    fn cut(&mut self, links: impl IntoIterator<Item = (usize, usize)>) {
        self.hosts.network.cut.extend(links);
        for (host, agent) in self.agents.iter_mut().enumerate() {
            (agent.session).take_if(|_| !self.hosts.network.connects(host, DISPATCHER));
        }
    }

    fn isolate(&mut self, host: usize) {
        let places = self.places().into_iter();
        self.cut(places.flat_map(|other| [(host, other), (other, host)]));
    }

    /// Makes a node that is down seem to have been so for long.
    fn prolong_absence(&mut self, node: &NodeId) {
        let node = self.store.node(node);
        let node = node.filter(|it| it.status.state == NodeState::Down && self.office.is_some());
        if let Some((id, mut status)) = node.map(|it| (it.id.clone(), it.status.clone())) {
            status.since = self.hosts.now - LONG_ABSENCE;
            self.write(vec![Change::SetNodeStatus { id, status }]);
        }
    }

    pub(super) fn restart_daemon(&mut self, host: usize) {
        self.hosts[host].restart_daemon();
        self.agents[host].session = None;
    }

    pub(super) fn lose_power(&mut self, host: usize) {
        self.hosts.note("lost power", host);
        self.hosts.lose_power(host);
        self.agents[host].session = None;
        self.agents[host].end_tasks(self.hosts.now);
    }

    fn reboot(&mut self, host: usize) {
        self.lose_power(host);
        self.hosts[host].is_up = true;
    }

    /// The host stops its tasks, and serves last rounds until it loses power.
    pub(super) fn shut_down(&mut self, host: usize) {
        if !self.hosts.is_on(host) {
            return;
        }
        self.hosts.note("shut down", host);
        self.agents[host].end_tasks(self.hosts.now);
        let own = &mut self.hosts[host];
        own.users.clear();
        own.complete.get_or_insert_default();
        if let Some(session) = self.agents[host].session.take() {
            let (node, away) = (own.node.clone(), Away::Host);
            self.step(Input::Leaves {
                node,
                session,
                away,
            });
            self.commit();
        }
    }

    /// Restores the links and the quorum, and completes the shutdowns.
    fn reconnect(&mut self) {
        self.hosts.network.cut.clear();
        for host in self.hosts.numbers() {
            self.hosts[host].reports_fault = false;
            if self.hosts[host].complete.is_some() {
                self.lose_power(host);
            }
        }
        if self.office.is_none() {
            self.elect();
        }
    }

    pub(super) fn calm_down(&mut self) {
        self.hosts.is_calm = true;
        self.reconnect();
        self.hosts.note("calm", ());
    }

    /// All hosts are up and in the swarm again.
    fn heal(&mut self) {
        self.reconnect();
        for host in self.hosts.numbers() {
            self.hosts[host].is_up = true;
            if self.store.node(&self.hosts[host].node).is_none() {
                self.join(host);
            }
        }
    }

    /// `run -v data:/d` on a host without such a volume. With `is_kept`, the container is not removed.
    fn leave_stray(&mut self, host: usize, is_kept: bool) {
        let (now, own) = (self.hosts.tick(), &mut self.hosts[host]);
        if own.is_up && !own.disk.volumes.contains_key(VOLUME) && !own.disk.is_arriving(VOLUME) {
            let stray = Directory {
                writes: [(now, now)].into(),
                ..Directory::default()
            };
            own.disk.volumes.insert(VOLUME.into(), stray);
            own.holds_stray = is_kept;
            self.hosts.note("stray", (host, is_kept));
        }
    }

    /// The disk of one host at a time returns errors, until it is repaired with its files.
    pub(super) fn set_disk(&mut self, host: usize, is_dead: bool) {
        if !is_dead || self.hosts.all.iter().all(|it| !it.disk.is_dead) {
            if is_dead {
                self.hosts.note_fault_of_disk(host);
            }
            let (disk, agent) = (&mut self.hosts[host].disk, &mut self.agents[host]);
            // The next session has the new description.
            agent.session.take_if(|_| disk.is_dead != is_dead);
            (disk.is_dead, agent.description.disk_nearly_full) = (is_dead, is_dead);
            (self.hosts).note(if is_dead { "dead disk" } else { "good disk" }, host);
        }
    }

    /// The host restarts with an empty disk in the place of its dead one.
    pub(super) fn replace_disk(&mut self, host: usize) {
        self.shut_down(host);
        self.set_disk(host, false);
        self.lose_volume(host);
        self.hosts[host].disk = Disk::default();
        self.hosts.note("remedy: disk", host);
    }

    /// The volume's directory is lost while the host restarts.
    fn lose_volume(&mut self, host: usize) {
        self.reboot(host);
        self.hosts.note_fault_of_disk(host);
        self.hosts[host].disk.volumes.remove(VOLUME);
        self.hosts.give_up_all("lost the volume", host);
    }

    /// Ends every fault.
    fn repair(&mut self) {
        self.heal();
        for host in self.hosts.numbers() {
            self.set_disk(host, false);
            drop(self.set_availability(host, Availability::Active));
            let own = &mut self.hosts[host];
            (own.fails_snapshots, own.holds_stray) = (false, false);
        }
    }

    /// Without faults, the database must run without managers, and fail over when its host is cut off.
    pub(super) fn check_availability(&mut self) {
        self.repair();
        self.ask_for_standbys(Some(2), "auto");
        self.pass(10);
        self.remove_other_services();
        self.bring_back(true);
        let has_ended = (0..PATIENCE).any(|_| {
            self.pass_time();
            (self.store.claim(VOLUME)).is_some_and(|it| it.moving().is_none() && !it.is_paused())
        });
        if !has_ended {
            self.hosts.fail("a move or a backup's pause has not ended");
        }
        // A restored swarm may have a standby on a node whose host has joined again as another.
        for node in Vec::from_iter(self.store.nodes().map(|it| it.id.clone())) {
            self.prolong_absence(&node);
        }
        self.pass(40);

        self.hosts.note("lost the managers", ());
        self.lose_quorum();
        let has_run = self.pass(30);
        (self.hosts.numbers()).for_each(|host| self.restart_daemon(host));
        if !(has_run && self.pass(30)) {
            (self.hosts).fail("the loss of the managers has stopped the database");
        }
        self.check_failover();
    }

    /// Cuts off the primary, under a new leader whose entries are not held up.
    pub(super) fn check_failover(&mut self) {
        let lost = self.primary();
        self.isolate(lost.unwrap_or(0));
        self.elect();
        self.office.as_mut().expect("a leader").is_prompt = true;
        self.pass(FAILOVER_SECONDS);
        if self.primary() == lost {
            let standbys = self.standbys();
            (self.hosts).fail(format!("no standby has taken over: {standbys:?}"));
        }
    }
}
