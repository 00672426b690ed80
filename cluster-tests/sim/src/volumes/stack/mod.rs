//! One protected stack, whose seeded histories cross all its changes with each other, and with a fault in the middle of any.
//!
//! The store, the leader, the planner of volumes and the steps of restores are real. Each running task writes a row in each
//! step, and the hosts know which rows each copy has. They lose power or fill their disks, but no message is late:
//! [`super::database`] has the partitions and the clocks.

mod history;
mod hosts;
mod restores;
mod rules;
mod standbys;
mod steps;

use super::agent::Agent;
use super::backups::set_destination;
use super::database::cluster;
use super::disk::{Directory, Disk};
use super::exchange::News;
use crate::rng::Rng;
use leader::volumes::orders::{Now, Planner};
use leader::{Input, Leader, Limits, Output, ProposalToken, RequestToken};
use model::change::RequestId;
use model::control::{Write, WriteRequest};
use model::volume::{backup, moves, standby};
use model::{Actor, Change, Meta, Node, NodeId, Proposal, Role, StandbyId, Timestamp};
use notation::conditions::Risk;
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

const STACK: &str = "shop";
const HOSTS: usize = 3;
const START: Timestamp = Timestamp(1_700_000_000_000_000_000);
const TICK: Duration = Duration::from_millis(500);
/// More entries in a row mean that the leader proposes the same thing forever.
const MAX_ENTRIES: usize = 100;

struct Host {
    node: NodeId,
    agent: Agent,
    disk: Disk,
    standbys: BTreeMap<StandbyId, standbys::Replica>,
    is_up: bool,
    is_full: bool,
    moves: Vec<moves::Order>,
    backups: Vec<backup::Order>,
    orders: standby::Orders,
    /// What it reports with its next call.
    news: Vec<News>,
}

struct World {
    ids: Rng,
    now: Timestamp,
    store: Store,
    leader: Leader,
    planner: Planner,
    elected_at: Timestamp,
    queue: Vec<(ProposalToken, Proposal)>,
    answer: Option<Result<(), String>>,
    hosts: Vec<Host>,
    bucket: restores::Bucket,
    runner: leader::restores::Runner,
    truth: rules::Truth,
    /// Counts rows, sessions and requests.
    serial: u64,
    trace: Vec<String>,
}

impl World {
    fn new(seed: u64) -> World {
        let mut world = World {
            ids: Rng::new(!seed),
            now: START,
            store: Store::new(),
            leader: Leader::new(Limits::default()),
            planner: Planner::default(),
            elected_at: START,
            queue: Vec::new(),
            answer: None,
            hosts: Vec::new(),
            bucket: Default::default(),
            runner: Default::default(),
            truth: Default::default(),
            serial: 0,
            trace: Vec::new(),
        };
        let format = model::feature::Release::CURRENT.format();
        let first = Change::CreateCluster(Box::new(cluster()));
        world.write(vec![first, Change::RaiseFormat { format }]);
        world.elect();
        (0..HOSTS).for_each(|number| world.join(number));
        let destination = Write::VolumeBackups(set_destination(false));
        world.ask(&[], destination).unwrap();
        world
    }

    fn join(&mut self, number: usize) {
        let (id, agent) = (NodeId::generate(&mut self.ids), Agent::new(number));
        let node = Node {
            id: id.clone(),
            meta: Meta::default(),
            spec: Default::default(),
            role: Role::Worker,
            description: Some(agent.description.clone()),
            status: Default::default(),
            certificate: None,
            manager: None,
            copies: Default::default(),
        };
        self.hosts.push(Host {
            node: id,
            agent,
            disk: Disk::default(),
            standbys: BTreeMap::new(),
            is_up: true,
            is_full: false,
            moves: Vec::new(),
            backups: Vec::new(),
            orders: Default::default(),
            news: Vec::new(),
        });
        self.write(vec![Change::CreateNode(Box::new(node))]);
    }

    fn serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn note(&mut self, what: String) {
        let at = self.now.since(START).as_secs_f32();
        self.trace.push(format!("{at:7.1} {what}"));
    }

    fn host_of(&self, node: &NodeId) -> usize {
        let mut all = self.hosts.iter();
        all.position(|it| it.node == *node).expect("a known node")
    }

    /// The files that a volume has on a host that is up.
    fn files(&self, host: usize, volume: &str) -> Option<&Directory> {
        let own = &self.hosts[host];
        own.disk.volumes.get(volume).filter(|_| own.is_up)
    }

    /// The new leader remembers nothing.
    fn elect(&mut self) {
        self.tell(Input::LostLeadership);
        (self.planner, self.runner, self.elected_at) =
            (Planner::default(), Default::default(), self.now);
        self.hosts.iter_mut().for_each(|it| it.agent.session = None);
        self.tell(Input::BecameLeader);
    }

    fn clocks(&self) -> Now {
        Now {
            in_office: self.now.since(self.elected_at),
            wall: self.now,
        }
    }

    fn step(&mut self, input: Input) {
        for output in (self.leader).step(self.now, input, &self.store, &mut self.ids) {
            let mut agents = self.hosts.iter_mut().map(|it| &mut it.agent);
            match output {
                Output::Propose { token, proposal } => self.queue.push((token, proposal)),
                Output::Reply { result, .. } => {
                    self.answer = Some(result.map(drop).map_err(|it| it.to_string()))
                }
                Output::Assign {
                    session,
                    assignments,
                    ..
                } => {
                    if let Some(agent) = agents.find(|it| it.session == Some(session)) {
                        agent.assign(assignments);
                    }
                }
                Output::CloseSession { session, .. } | Output::Left { session, .. } => {
                    agents.for_each(|it| it.session = it.session.filter(|own| *own != session));
                }
                Output::ProbeHost { node, kind, .. } => {
                    self.step(Input::ProbeFailed { node, kind })
                }
                _ => {}
            }
        }
    }

    /// Gives the leader an input, and commits all that follows from it.
    fn tell(&mut self, input: Input) {
        self.step(input);
        for _ in 0..MAX_ENTRIES {
            let (tokens, proposals): (Vec<_>, Vec<_>) = self.queue.drain(..).unzip();
            if proposals.is_empty() {
                return;
            }
            let committed = self.commit(tokens, &proposals);
            self.step(committed);
        }
        self.fail("the leader does not rest".into());
    }

    fn commit(&mut self, tokens: Vec<ProposalToken>, proposals: &[Proposal]) -> Input {
        let index = self.store.index() + 1;
        let applied = self.store.apply(index, proposals);
        self.note_events(&applied.events);
        Input::Committed {
            index,
            outcomes: tokens.into_iter().zip(applied.outcomes).collect(),
            events: applied.events,
        }
    }

    /// Commits changes that do not come from the leader's loops.
    fn write(&mut self, changes: Vec<Change>) {
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let committed = self.commit(Vec::new(), &[proposal]);
        self.tell(committed);
    }

    fn actor(risks: &[Risk]) -> Actor {
        Actor {
            accepted: risks.iter().map(|it| it.name().into()).collect(),
            ..Actor::root()
        }
    }

    fn ask(&mut self, risks: &[Risk], write: Write) -> Result<(), String> {
        let number = self.serial();
        let request = WriteRequest {
            id: RequestId(number.into()),
            actor: World::actor(risks).into(),
            write,
            retry_after: None,
        };
        let token = RequestToken(number);
        self.tell(Input::Request { token, request });
        self.answer.take().expect("an answer")
    }

    fn tick(&mut self) {
        self.now = self.now + TICK;
        for host in 0..HOSTS {
            if self.hosts[host].is_up {
                self.run_agent(host);
                self.work(host);
                self.call(host);
            }
        }
        self.tell(Input::Tick);
        let now = self.clocks();
        let decided = self
            .planner
            .decide_standbys(&self.store, now, &mut self.ids);
        decided.proposals.into_iter().for_each(|it| self.write(it));
        self.advance_restore();
        self.check_writers();
    }
}
