//! A simulation of one database with standbys, under one-way partitions, late messages, clocks of different rates,
//! restarts, shutdowns, failed disks, changes of the leader, the policy and the members, and a failure detector that may be wrong at any time.
//!
//! The store, the leader's coordinator and the nodes' leases are real. The rules: only the claim's node can write; no
//! promotion loses more than the policy allows, and none that is reported as
//! complete loses anything; once the faults end, the database runs, even without managers.

mod faults;
mod host;

use crate::rng::Rng;
use host::{Host, Message};
use leader::standbys::Coordinator;
use model::standby::lease::LEASE;
use model::{
    Change, Claim, ClaimState, Feature, Meta, Node, NodeDescription, NodeId, Proposal, Role,
    Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

const VOLUME: &str = "data";
const HOSTS: usize = 4;
/// The leader's place in the network.
const LEADER: usize = HOSTS;
/// The default number of seeds, and the steps with faults of each.
const SEEDS: u64 = 40;
const STEPS: usize = 6_000;
const STEP: Duration = Duration::from_millis(250);
const MAX_LOSS: Duration = Duration::from_secs(40);
/// The longest time that a message takes.
const MAX_DELAY_MS: u64 = 3_000;

struct World {
    rng: Rng,
    /// The true time, which no host knows.
    now: Duration,
    store: Store,
    /// Absent without a quorum.
    leader: Option<Leader>,
    hosts: Vec<Host>,
    /// The links that lose messages, each as sender and receiver.
    cut: BTreeSet<(usize, usize)>,
    /// The messages on their way: arrival, sender and receiver.
    network: Vec<(Duration, usize, usize, Message)>,
    is_calm: bool,
    /// When the database last could write.
    written: Duration,
    counts: BTreeMap<&'static str, u64>,
    trace: Vec<String>,
}

struct Leader {
    coordinator: Coordinator,
    clock: Clock,
    /// The proposals that are not committed yet.
    proposed: Vec<Vec<Change>>,
}

/// A clock that is 2.5% fast or slow.
struct Clock {
    started: Duration,
    per_mille: u32,
}

impl Clock {
    fn new(rng: &mut Rng, started: Duration) -> Clock {
        Clock {
            started,
            per_mille: *rng.pick(&[975, 1025]),
        }
    }

    fn read(&self, now: Duration) -> Duration {
        (now - self.started) * self.per_mille / 1000
    }
}

fn node(host: usize) -> NodeId {
    host.to_string().into()
}

fn host_of(node: &NodeId) -> usize {
    node.as_str().parse().expect("a number")
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let mut world = World {
            hosts: (0..HOSTS).map(|_| Host::new(&mut rng)).collect(),
            rng,
            now: Duration::ZERO,
            store: Store::new(),
            leader: None,
            cut: BTreeSet::new(),
            network: Vec::new(),
            is_calm: false,
            written: Duration::ZERO,
            counts: BTreeMap::new(),
            trace: vec![format!("seed {seed}")],
        };
        let nodes = Vec::from_iter((0..HOSTS).map(|host| Node {
            id: node(host),
            meta: Meta::default(),
            spec: Default::default(),
            role: Role::Worker,
            description: Some(NodeDescription {
                hostname: format!("host{host}"),
                features: model::feature::Release::CURRENT.features(),
                ..NodeDescription::default()
            }),
            status: Default::default(),
            certificate: None,
            manager: None,
            copies: Default::default(),
        }));
        let claim = Claim::with_mark(
            VOLUME.into(),
            "first".into(),
            "db",
            &nodes[0],
            ClaimState::Marked,
        );
        let format = Feature::Standbys.format();
        let mut changes = vec![
            Change::CreateCluster(Box::new(crate::copies::cluster())),
            Change::RaiseFormat { format },
        ];
        changes.extend(nodes.into_iter().map(|it| Change::CreateNode(Box::new(it))));
        changes.push(Change::CreateClaim(Box::new(claim)));
        assert!(world.commit(changes));
        world.hosts[0].is_primary = true;
        world.heal();
        world.deploy(1, "auto");
        world
    }

    fn note(&mut self, kind: &'static str, detail: impl std::fmt::Debug) {
        *self.counts.entry(kind).or_default() += 1;
        self.trace
            .push(format!("{:?} {kind}: {detail:?}", self.now));
    }

    fn check(&self, holds: bool, rule: &str) {
        assert!(
            holds,
            "{}\n{:?}\n{} at {:?}: {rule}",
            self.trace.join("\n"),
            self.claim(),
            self.trace[0],
            self.now
        );
    }

    fn claim(&self) -> &Claim {
        self.store.claim(VOLUME).expect("a claim")
    }

    fn primary(&self) -> usize {
        host_of(&self.claim().node)
    }

    fn commit(&mut self, changes: Vec<Change>) -> bool {
        let proposal = Proposal {
            request: None,
            at: Timestamp(0) + self.now,
            changes,
        };
        self.store
            .apply(self.store.index() + 1, &[proposal])
            .outcomes[0]
            .is_ok()
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let is_late = !self.is_calm && self.rng.chance(10);
        let delay = self.rng.millis(0, if is_late { MAX_DELAY_MS } else { 1 });
        if !self.cut.contains(&(from, to)) {
            self.network.push((self.now + delay, from, to, message));
        }
    }

    fn lead(&mut self) {
        let Some(leader) = &mut self.leader else {
            return;
        };
        if leader.proposed.is_empty() {
            let (now, wall) = (leader.clock.read(self.now), Timestamp(0) + self.now);
            leader.proposed = leader
                .coordinator
                .decide(&self.store, now, wall, &mut self.rng)
                .proposals;
        }
        // Leases are granted while a proposal is on its way.
        if self.rng.chance(50) {
            return;
        }
        for changes in std::mem::take(&mut leader.proposed) {
            let failover = self.claim().failing_over().cloned();
            self.note("proposed", &changes);
            self.commit(changes);
            let Some(it) = failover.filter(|_| self.claim().failing_over().is_none()) else {
                continue;
            };
            if self.claim().node != it.to.node {
                self.note("failover ended", ());
                continue;
            }
            let primary = self.primary();
            let lost = self
                .written
                .saturating_sub(self.hosts[primary].promote(&it));
            self.note("promoted", (primary, lost));
            self.check(lost < MAX_LOSS + 2 * LEASE, "too many writes are lost");
            let ended = self
                .claim()
                .standbys
                .as_ref()
                .and_then(|it| it.failover.as_ref());
            if ended.is_some_and(|it| it.age == Some(Duration::ZERO)) {
                self.note("handed over", ());
                self.check(lost.is_zero(), "a last round lacks writes");
            }
        }
    }

    /// Returns whether the database runs.
    fn step(&mut self) -> bool {
        self.now += STEP;
        (0..HOSTS).for_each(|host| self.work(host));
        let now = self.now;
        for (_, from, to, message) in Vec::from_iter(self.network.extract_if(.., |it| it.0 <= now))
        {
            self.receive(from, to, message);
        }
        self.lead();
        let primary = self.primary();
        let is_alone = (0..HOSTS).all(|it| it == primary || !self.hosts[it].can_write(now));
        self.check(is_alone, "a former primary can write");
        let runs = self.hosts[primary].can_write(now);
        if runs {
            self.written = now;
        }
        runs
    }

    /// Returns the time for which the database did not run.
    fn pass(&mut self, seconds: u32) -> Duration {
        let steps = 0..seconds * 1000 / STEP.subsec_millis();
        steps.filter(|_| !self.step()).map(|_| STEP).sum()
    }

    fn run(&mut self) {
        for _ in 0..STEPS {
            if self.rng.chance(4) {
                self.disturb();
            }
            self.step();
        }
        self.is_calm = true;
        self.heal();
        self.deploy(2, "auto");
        self.pass(60);

        self.leader = None;
        let mut outage = self.pass(30);
        self.hosts.iter_mut().for_each(Host::restart);
        outage += self.pass(30);
        self.check(
            outage.is_zero(),
            "the loss of the managers has stopped the database",
        );

        let lost = self.primary();
        self.isolate(lost);
        self.elect();
        self.set_down(lost, true);
        self.pass(25);
        self.check(
            self.primary() != lost,
            "no standby has taken over from the leader's host",
        );
    }
}

#[test]
fn there_are_never_two_primaries() {
    let mut total: BTreeMap<&str, u64> = BTreeMap::new();
    let seeds = crate::tests::seeds(SEEDS);
    for seed in seeds.clone() {
        let mut world = World::new(seed);
        world.run();
        for (kind, count) in world.counts {
            *total.entry(kind).or_default() += count;
        }
    }
    println!("{total:?}");
    let occurs = |kind| total.get(kind).is_some_and(|count| *count > SEEDS / 4);
    let kinds = [
        "promoted",
        "handed over",
        "failover ended",
        "revoked",
        "deleted",
    ];
    assert!(seeds.count() < SEEDS as usize || kinds.into_iter().all(occurs));
}
