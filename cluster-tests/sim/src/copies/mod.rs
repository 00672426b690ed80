//! A second simulation, of one database whose volume is moved, released, imported and removed, while hosts fail and
//! return and the swarm is restored from backups. The first one cannot lose entries of its log, as a restore does.
//!
//! The store and the leader are real. The hosts keep the truth that the swarm never sees: when each copy was last written.
//! The rule is that no task starts on a copy while a host that has reported has one with later writes, unless the
//! operator has given that one up. [`protected`] adds standbys and backups, with further rules.

mod host;
mod operator;
mod protected;
mod remedies;
mod standbys;

use crate::rng::Rng;
use host::{Directory, Host};
use leader::standbys::Coordinator;
use leader::{Input, Leader, Limits, Output, ProposalToken, RequestToken};
use model::change::RequestId;
use model::cluster::{JoinSecret, RootCa};
use model::control::{Write, WriteRequest};
use model::snapshot::Snapshot;
use model::standby::StandbyChange;
use model::{
    Actor, Change, Cluster, ClusterSpec, Labels, Meta, NodeId, Proposal, StandbyId, Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

const VOLUME: &str = "data";
const HOSTS: usize = 3;
/// The default number of seeds, and the steps of each.
const SEEDS: u64 = 200;
const STEPS: usize = 1_000;
const STEP: Duration = Duration::from_millis(500);
/// More entries in a row mean that the leader proposes the same thing forever.
const MAX_ENTRIES: usize = 100;

struct World {
    rng: Rng,
    ids: Rng,
    now: Timestamp,
    store: Store,
    leader: Leader,
    coordinator: Coordinator,
    took_office: Timestamp,
    queue: Vec<(ProposalToken, Proposal)>,
    /// The answer to the last request.
    answer: Option<Result<(), String>>,
    hosts: Vec<Host>,
    /// The labels of the service.
    labels: Labels,
    /// The last backup of the swarm, and that of the volume.
    backup: Snapshot,
    stored: Option<Directory>,
    /// Has the writes that the operator has deleted.
    removed: Directory,
    /// The standby copies that the operator has given up by removing the label.
    unwanted: BTreeSet<StandbyId>,
    /// Counts writes, sessions and requests, so it also orders the writes.
    clock: u64,
    /// How often each kind of event has happened.
    counts: BTreeMap<&'static str, u64>,
    trace: Vec<String>,
}

/// A cluster with volume claims.
pub(crate) fn cluster() -> Cluster {
    Cluster {
        id: "swarm".into(),
        meta: Meta::default(),
        spec: ClusterSpec {
            volume_claims: true,
            ..ClusterSpec::default()
        },
        ca: RootCa {
            cert_pem: String::new(),
            key_pem: String::new(),
        },
        trust: Default::default(),
        users: Default::default(),
        backups: Default::default(),
        volume_backups: Default::default(),
        receivers: Vec::new(),
        routing: Default::default(),
        worker_token: JoinSecret("worker".into()),
        manager_token: JoinSecret("manager".into()),
        tokens: Vec::new(),
    }
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            rng: Rng::new(seed),
            ids: Rng::new(!seed),
            now: Timestamp(1_700_000_000_000_000_000),
            store: Store::new(),
            leader: Leader::new(Limits::default()),
            coordinator: Coordinator::default(),
            took_office: Timestamp(0),
            queue: Vec::new(),
            answer: None,
            hosts: (0..HOSTS).map(Host::new).collect(),
            labels: Labels::new(),
            backup: Snapshot::default(),
            stored: None,
            removed: Directory::default(),
            unwanted: BTreeSet::new(),
            clock: 0,
            counts: BTreeMap::new(),
            trace: vec![format!("seed {seed}")],
        };
        let format = model::feature::Release::CURRENT.format();
        let first = Change::CreateCluster(Box::new(cluster()));
        world.write(vec![first, Change::RaiseFormat { format }]);
        world.take_office();
        (0..HOSTS).for_each(|host| world.join(host));
        world.backup = world.store.snapshot();
        world
    }

    fn take_office(&mut self) {
        (self.coordinator, self.took_office) = (Coordinator::default(), self.now);
        self.step(Input::BecameLeader);
        self.commit();
    }

    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn note(&mut self, kind: &'static str, detail: impl std::fmt::Debug) {
        *self.counts.entry(kind).or_default() += 1;
        self.trace.push(format!("{kind}: {detail:?}"));
    }

    fn fail(&self, what: &str) -> ! {
        let disks = Vec::from_iter(
            self.hosts
                .iter()
                .map(|it| (it.is_up, &it.disk, &it.standbys)),
        );
        let (claim, trace) = (self.store.claim(VOLUME), self.trace.join("\n"));
        let tasks = self
            .store
            .tasks()
            .map(|it| (&it.node, it.desired, &it.status));
        let tasks = Vec::from_iter(tasks);
        panic!(
            "{trace}\n{disks:?}\n{claim:?}\n{tasks:?}\n{}: {what}",
            self.trace[0]
        );
    }

    fn host_of(&self, node: &NodeId) -> Option<usize> {
        self.hosts.iter().position(|host| host.node == *node)
    }

    fn step(&mut self, input: Input) {
        let mut answers = Vec::new();
        for output in (self.leader).step(self.now, input, &self.store, &mut self.ids) {
            match output {
                Output::Propose { token, proposal } => self.queue.push((token, proposal)),
                Output::Reply { result, .. } => {
                    self.answer = Some(result.map(drop).map_err(|it| it.to_string()));
                }
                Output::Assign {
                    session,
                    assignments,
                    ..
                } => {
                    let mut hosts = self.hosts.iter_mut();
                    if let Some(host) = hosts.find(|it| it.session == Some(session)) {
                        host.assign(assignments);
                    }
                }
                Output::CloseSession { session, .. } | Output::Left { session, .. } => {
                    for host in &mut self.hosts {
                        host.session.take_if(|own| *own == session);
                    }
                }
                Output::ProbeHost { node, target, .. } => {
                    answers.push(Input::ProbeFailed { node, target });
                }
                Output::Reported { .. }
                | Output::Inform { .. }
                | Output::Route { .. }
                | Output::RoutersFollow(_)
                | Output::CheckRouter(_)
                | Output::WakeAt(_) => {}
            }
        }
        answers.into_iter().for_each(|answer| self.step(answer));
    }

    /// Commits changes that do not come from the leader's loops, and all that follows from them.
    fn write(&mut self, changes: Vec<Change>) {
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        self.apply(Vec::new(), &[proposal]);
        self.commit();
    }

    fn apply(&mut self, tokens: Vec<ProposalToken>, proposals: &[Proposal]) {
        let index = self.store.index() + 1;
        let applied = self.store.apply(index, proposals);
        let accepted = proposals
            .iter()
            .zip(&applied.outcomes)
            .filter(|it| it.1.is_ok());
        for change in accepted.flat_map(|it| &it.0.changes) {
            if let Change::Standbys(StandbyChange::Promote { id, .. }) = change {
                self.check_promotion(id.as_str());
            }
            if let Change::CreateClaim(claim) = change {
                let is_found = claim.state == model::ClaimState::Marked;
                let kind = if is_found {
                    "claimed a report"
                } else {
                    "claimed"
                };
                self.note(kind, (&claim.host, &claim.task, &claim.follows));
            }
        }
        self.step(Input::Committed {
            index,
            outcomes: tokens.into_iter().zip(applied.outcomes).collect(),
            events: applied.events,
        });
    }

    fn commit(&mut self) {
        for _ in 0..MAX_ENTRIES {
            let (tokens, proposals): (Vec<_>, Vec<_>) = self.queue.drain(..).unzip();
            if proposals.is_empty() {
                return;
            }
            self.apply(tokens, &proposals);
        }
        self.fail(&format!("the leader does not rest: {:?}", self.queue));
    }

    /// Returns whether the request was carried out.
    fn request(&mut self, write: Write) -> bool {
        self.ask(write).is_ok()
    }

    /// Fails with the refusal of the request.
    fn ask(&mut self, write: Write) -> Result<(), String> {
        let number = self.tick();
        let request = WriteRequest {
            id: RequestId(number.into()),
            actor: Actor::root().into(),
            write,
            retry_after: None,
        };
        let token = RequestToken(number);
        self.step(Input::Request { token, request });
        self.commit();
        self.answer.take().unwrap_or(Err("no answer".into()))
    }

    fn pass_time(&mut self) {
        self.now = self.now + STEP;
        (0..HOSTS).for_each(|host| self.work(host));
        self.step(Input::Tick);
        self.commit();
        self.decide_standbys();
    }

    fn run(&mut self) {
        for _ in 0..STEPS {
            if self.rng.chance(25) {
                self.operate();
            }
            self.pass_time();
            *self.counts.entry("in doubt").or_default() +=
                u64::from(self.store.is_in_doubt(VOLUME));
        }
    }
}

#[test]
fn no_task_starts_on_an_older_copy_while_a_newer_one_is_known() {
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
    let kinds = [
        "started",
        "moved",
        "retired for a move",
        "released",
        "imported",
        "taken over",
        "chosen",
        "removed",
        "restored",
        "joined",
        "claimed a report",
        "in doubt",
    ];
    let occurs = |kind: &&str| total.get(kind).is_some_and(|count| *count > 0);
    assert!(seeds.count() < SEEDS as usize || kinds.iter().all(occurs));
}
