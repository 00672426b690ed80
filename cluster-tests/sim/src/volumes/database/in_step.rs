//! Synchronous standbys. The servers' outboxes, the leader's planner and the store are real.
//!
//! Each step is one random event. Any message may wait for any time, each direction of each link fails on its own, and each
//! clock runs at a speed of its own. No lease or task's end stops an old primary. The one rule is that the claimed
//! volume has every acknowledged commit, so an old primary acknowledges none that its successor lacks. With output commit, a
//! commit is acknowledged when it leaves the gate.

use super::{START, World};
use crate::rng::Rng;
use crate::volumes::VOLUME;
use leader::volumes::orders::{Now, Planner};
use model::volume::orders::{Answer, Part};
use model::volume::standby::{
    CopyReport, InStep, Job, Orders, Report, STANDBY_LABEL, Served, Snapshot,
};
use model::{Change, Claim, NodeId, Proposal, StandbyId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use store::Store;
use volume_fs::outbox::{Kind, List, Order, Outbox, Replication};

const STEPS: u32 = 30_000;
/// The leader's place in the network.
const LEADER: usize = 100;
/// In a frame, this ends catching up. Any other number is a commit.
const COMPLETION: u64 = 0;
/// In a frame, this bit and the number of a sync make its barrier.
const SYNC_ENDED: u64 = 1 << 62;
/// The bit of a commit that its writer does not sync. Such writers run only with `sync=write`.
const UNSYNCED: u64 = 1 << 63;

type Commits = BTreeSet<u64>;

struct Server {
    /// Names its copy of the volume.
    mark: String,
    outbox: Outbox,
    /// The records and commits that are not acknowledged.
    waiting: Vec<(u64, u64)>,
    /// The marks and commits that were answered early, and wait at the gate.
    gated: Vec<(u64, u64)>,
}

#[derive(Default)]
struct Stream {
    primary: usize,
    session: u64,
    term: String,
    applied: u64,
    /// The new tree, while it catches up.
    next: Option<Commits>,
    is_completed: bool,
    records: VecDeque<(u64, u64)>,
    syncing: Vec<(u64, u64)>,
    /// Each with whether it is for the end of a sync.
    answers: VecDeque<(u64, bool)>,
}

#[derive(Default)]
struct Host {
    clock: Duration,
    server: Option<Server>,
    orders: Orders,
    /// Counts its calls. Only the answer to the last one is followed.
    call: u64,
    /// The term and the synced commits of its standby copies.
    copies: BTreeMap<StandbyId, (String, Commits)>,
    stream: Option<Stream>,
    heard: Duration,
}

enum Message {
    Report(usize, u64, Report),
    Orders(usize, u64, Orders),
    Proposal(Vec<Change>),
}

struct Run {
    rng: Rng,
    store: Store,
    planner: Planner,
    now: Now,
    nodes: Vec<NodeId>,
    hosts: Vec<Host>,
    messages: Vec<Message>,
    cut: BTreeSet<(usize, usize)>,
    /// The primaries' disks, by their marks.
    volumes: BTreeMap<String, Commits>,
    acknowledged: Commits,
    serial: u64,
    each_write: bool,
    has_gate: bool,
    /// The commits that have left the gate.
    passed: usize,
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut world = World::new(seed);
        world.hosts.is_calm = true;
        world.labels.clear();
        world.deploy(1);
        world.pass(20);
        let each_write = seed % 8 < 6;
        let mode = if each_write { "write" } else { "commit" };
        let label = format!("sync={mode},failover=auto,copies={}", 1 + seed % 2);
        world.labels.insert(STANDBY_LABEL.into(), label);
        world.deploy(1);
        let nodes = Vec::from_iter(world.hosts.all.iter().map(|it| it.node.clone()));
        Run {
            volumes: [(
                world.store.claim(VOLUME).unwrap().mark.to_string(),
                Commits::new(),
            )]
            .into(),
            rng: world.rng,
            store: world.store,
            planner: Planner::default(),
            now: Now {
                in_office: Duration::ZERO,
                wall: START,
            },
            hosts: nodes.iter().map(|_| Host::default()).collect(),
            nodes,
            messages: Vec::new(),
            cut: BTreeSet::new(),
            acknowledged: Commits::new(),
            serial: 0,
            each_write,
            has_gate: seed % 8 < 4,
            passed: 0,
        }
    }

    fn claim(&self) -> &Claim {
        self.store.claim(VOLUME).unwrap()
    }

    fn host_of(&self, node: &NodeId) -> usize {
        self.nodes.iter().position(|it| it == node).unwrap()
    }

    fn step(&mut self) {
        let [at, other] = [(); 2].map(|()| self.rng.below(self.hosts.len()));
        self.serial += 1;
        match self.rng.below(2000) {
            0 => (self.planner, self.now.in_office) = Default::default(),
            1 | 2 => (self.hosts[at].server, self.hosts[at].stream) = (None, None),
            3..=5 => self.cut.clear(),
            6..=9 => self
                .cut
                .extend([[(at, other), (at, LEADER), (LEADER, at)][self.rng.below(3)]]),
            10..=12 => self
                .cut
                .extend((0..self.hosts.len()).chain([LEADER]).map(|to| (at, to))),
            13..=16 => self.hosts[at].clock += self.rng.millis(0, 30_000),
            17..=19 => self.now.in_office += self.rng.millis(0, 10_000),
            20..=99 => {
                self.now.in_office += self.rng.millis(0, 500);
                self.hosts
                    .iter_mut()
                    .for_each(|it| it.clock += self.rng.millis(0, 500));
            }
            100..=159 => {
                let decided = self
                    .planner
                    .decide_standbys(&self.store, self.now, &mut self.rng);
                for changes in decided.proposals {
                    // A leader awaits its proposals, but a request may have been on its way before.
                    match changes[..] {
                        [
                            Change::Standbys(model::volume::standby::StandbyChange::List {
                                ..
                            }),
                        ] => self.messages.push(Message::Proposal(changes)),
                        _ => self.apply(changes),
                    }
                }
            }
            160..=279 => self.report(at),
            280..=399 => self.commit(at),
            400..=799 => self.deliver(),
            _ => drop(self.stream(at)),
        }
    }

    fn commit(&mut self, at: usize) {
        let is_synced = !self.each_write || self.rng.chance(50);
        let (mark, is_primary, commit) = (
            self.claim().mark.to_string(),
            self.claim().node == self.nodes[at],
            self.serial | if is_synced { 0 } else { UNSYNCED },
        );
        let host = &mut self.hosts[at];
        if is_primary && host.server.as_ref().is_none_or(|it| it.mark != mark) {
            host.server = Some(Server {
                mark: mark.clone(),
                outbox: Outbox::new(commit.to_string()),
                waiting: Vec::new(),
                gated: Vec::new(),
            });
        }
        let Some(Server {
            mark: own,
            outbox,
            waiting,
            gated,
        }) = &mut host.server
        else {
            return;
        };
        let confirmed = outbox.confirmed();
        let passed = gated.extract_if(.., |it| Some(it.0) <= confirmed);
        let passed = passed.inspect(|_| self.passed += 1);
        for (_, commit) in waiting
            .extract_if(.., |it| outbox.is_confirmed(it.0))
            .chain(passed)
        {
            assert!(
                self.volumes[&mark].contains(&commit),
                "an old primary acknowledges {commit}"
            );
            self.acknowledged.insert(commit);
        }
        self.volumes.get_mut(own).unwrap().insert(commit);
        let kind = if is_synced { Kind::Sync } else { Kind::Change };
        let number = outbox.push(None, kind, host.clock, |number| frame(number, commit));
        if self.has_gate && outbox.may_answer_early(host.clock) {
            let barrier = |own| frame(own, SYNC_ENDED | number);
            let mark = is_synced.then(|| outbox.push(None, Kind::Barrier, host.clock, barrier));
            gated.push((mark.unwrap_or(number), commit));
        } else if is_synced || outbox.delays_changes(host.clock, false) {
            waiting.push((number, commit));
        } else {
            self.acknowledged.insert(commit);
        }
    }

    fn report(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let copies = host.orders.standbys.iter().map(|order| CopyReport {
            id: order.primary.copy.clone(),
            snapshot: host.copies.get(&order.primary.copy).map(|it| Snapshot {
                term: it.0.clone(),
                age: Duration::from_secs(1),
                bytes: 1,
            }),
            reserved_for: match &order.job {
                Job::Reserve(id) => Some(id.clone()),
                _ => None,
            },
            since_grant: host.clock - host.heard,
            silence: host.clock - host.heard,
            error: String::new(),
            is_blocked: false,
            is_failing: false,
        });
        let served = host.server.iter_mut().map(|server| Served {
            volume: VOLUME.into(),
            wait_reason: String::new(),
            request: server.outbox.request(host.clock).map(
                |List {
                     term,
                     version,
                     server,
                     standbys,
                 }| {
                    InStep {
                        term,
                        version,
                        server,
                        standbys: standbys.into_iter().map(Into::into).collect(),
                    }
                },
            ),
        });
        let intact = host
            .orders
            .primaries
            .iter()
            .map(|it| it.term.clone())
            .collect();
        let report = Report {
            copies: copies.collect(),
            served: served.collect(),
            intact,
            ..Report::default()
        };
        host.call += 1;
        self.messages.push(Message::Report(at, host.call, report));
    }

    fn deliver(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        match self
            .messages
            .swap_remove(self.rng.below(self.messages.len()))
        {
            Message::Proposal(changes) if self.rng.chance(15) => self.apply(changes),
            late @ Message::Proposal(_) => self.messages.push(late),
            Message::Report(at, call, report) if !self.cut.contains(&(at, LEADER)) => {
                let taken = self.planner.take(
                    &self.store,
                    &self.nodes[at],
                    &Part::Standbys(report),
                    self.now,
                );
                if let Some(Answer::Standbys(orders)) = taken.answer {
                    self.messages.push(Message::Orders(at, call, orders));
                }
            }
            Message::Orders(at, call, orders)
                if !self.cut.contains(&(LEADER, at)) && call == self.hosts[at].call =>
            {
                self.follow(at, orders)
            }
            Message::Report(..) | Message::Orders(..) => {}
        }
    }

    fn follow(&mut self, at: usize, orders: Orders) {
        let (host, ids) = (&mut self.hosts[at], |all: &[StandbyId]| {
            all.iter().map(ToString::to_string).collect()
        });
        if orders.standbys != host.orders.standbys {
            host.stream = None;
        }
        // A reservation retires the host's own volume.
        host.server
            .take_if(|_| orders.standbys.iter().any(|it| it.job != Job::Follow));
        if let Some((server, order)) = host.server.as_mut().zip(orders.serve.first()) {
            let InStep {
                term,
                version,
                server: name,
                standbys,
            } = order.list.clone();
            let list = List {
                term,
                version,
                server: name,
                standbys: ids(&standbys),
            };
            server.outbox.follow(match order.policy.is_sync {
                true => Order::Replicate(Replication {
                    each_write: order.policy.each_write,
                    members: ids(&order.members),
                    incomplete: ids(&order.incomplete),
                    list,
                    ..Replication::default()
                }),
                false => Order::Alone,
            });
        }
        host.orders = orders;
    }

    fn apply(&mut self, changes: Vec<Change>) {
        self.store.apply(
            self.store.index() + 1,
            &[Proposal {
                request: None,
                at: self.now.wall,
                changes,
            }],
        );
        let claim = self.claim();
        if !self.volumes.contains_key(claim.mark.as_str()) {
            let to = &claim
                .standbys
                .as_ref()
                .unwrap()
                .failover
                .as_ref()
                .unwrap()
                .to;
            let commits = self.hosts[self.host_of(&to.node)].copies[&to.id].1.clone();
            assert!(
                self.acknowledged.is_subset(&commits),
                "a failover loses {:?}",
                &self.acknowledged - &commits
            );
            self.volumes.insert(claim.mark.to_string(), commits);
        }
    }

    /// One event of a standby's stream.
    fn stream(&mut self, at: usize) -> Option<()> {
        let order = self.hosts[at]
            .orders
            .standbys
            .first()
            .filter(|it| it.job == Job::Follow)?;
        let (id, primary) = (
            order.primary.copy.clone(),
            self.host_of(&order.primary.node),
        );
        let [down, up] = [(primary, at), (at, primary)].map(|link| !self.cut.contains(&link));
        let [
            own,
            Host {
                server,
                clock,
                orders,
                ..
            },
        ] = self.hosts.get_disjoint_mut([at, primary]).ok()?;
        let Server { mark, outbox, .. } = server.as_mut()?;
        if down
            && up
            && own
                .stream
                .as_ref()
                .is_none_or(|it| it.primary != primary || outbox.queue(it.session).is_none())
        {
            let term = orders.primaries.first()?.term.clone();
            let queue = outbox.begin(id.as_str(), self.serial, *clock)?;
            (queue.has_barriers, queue.is_connected) = (true, true);
            own.stream = Some(Stream {
                primary,
                session: self.serial,
                term,
                next: Some(self.volumes[mark].clone()),
                ..Stream::default()
            });
        }
        let stream = own.stream.as_mut()?;
        if !stream.is_completed && self.rng.chance(10) {
            stream.is_completed = true;
            outbox.push(Some(stream.session), Kind::Completion, *clock, |number| {
                frame(number, COMPLETION)
            });
        }
        let queue = outbox.queue(stream.session)?;
        stream.records.extend(
            queue
                .take(usize::MAX)
                .iter()
                .map(|it| {
                    [0, 1]
                        .map(|at| u64::from_be_bytes(it.as_chunks().0[at]))
                        .into()
                })
                .collect::<Vec<(u64, u64)>>(),
        );
        match self.rng.below(30) {
            0..=9 if down => {
                own.heard = own.clock;
                let is_barred =
                    |commit| (stream.syncing.iter()).any(|it| commit == SYNC_ENDED | it.0);
                if let Some(&(number, commit)) =
                    stream.records.front().filter(|it| !is_barred(it.1))
                {
                    stream.records.pop_front();
                    stream.applied = number;
                    stream.next.iter_mut().for_each(|it| it.extend([commit]));
                    match commit {
                        COMPLETION => drop(
                            own.copies
                                .insert(id, (stream.term.clone(), stream.next.take()?)),
                        ),
                        _ if commit & SYNC_ENDED != 0 => {}
                        _ if commit & UNSYNCED == 0 => stream.syncing.push((number, commit)),
                        _ if stream.next.is_none() => {
                            own.copies.get_mut(&id)?.1.insert(commit);
                        }
                        _ => {}
                    }
                }
                stream.answers.push_back((stream.applied, false));
            }
            10..=16 if !stream.syncing.is_empty() => {
                let (number, commit) = stream
                    .syncing
                    .swap_remove(self.rng.below(stream.syncing.len()));
                if stream.next.is_none() {
                    own.copies.get_mut(&id)?.1.insert(commit);
                }
                stream.answers.push_back((number, true));
            }
            17..=28 if up => {
                for (number, is_synced) in stream
                    .answers
                    .drain(..=self.rng.below(stream.answers.len().checked_sub(1)? + 1))
                {
                    if is_synced {
                        queue.synced(number, *clock)
                    } else {
                        queue.applied(number, *clock)
                    }
                }
            }
            29 if down && up && stream.syncing.is_empty() => {
                (stream.records, stream.answers) = Default::default();
                queue.resume(stream.applied, *clock);
            }
            _ => {}
        }
        Some(())
    }
}

fn frame(number: u64, commit: u64) -> Vec<u8> {
    [number, commit].map(u64::to_be_bytes).concat()
}

#[test]
fn no_acknowledged_commit_is_lost_under_any_clocks_and_partitions() {
    let (mut runs, mut commits, mut failovers, mut passed) = (0, 0, 0, 0);
    for seed in crate::tests::seeds(40) {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        (0..STEPS).for_each(|_| run.step());
        passed += run.passed;
        (runs, commits, failovers) = (
            runs + 1,
            commits + run.acknowledged.len(),
            failovers + run.volumes.len() - 1,
        );
    }
    println!("{runs} runs, {commits} commits, {passed} through the gate, {failovers} failovers");
    assert!(commits > 100 * runs && passed > 10 * runs && failovers > runs / 2);
}
