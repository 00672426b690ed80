//! All agents lose their leader, which steps down, crashes or falls silent, and look for the next one, which may be slow.
//!
//! The rules: each agent has a session before the new leader would count its node as down. It asks a manager other than
//! its last leader at most once per turn, and its last leader ever more rarely. No attempt is given up while it waits in
//! the leader's queue, where its repetition would add to the load.

use crate::rng::Rng;
use agent::search::{Failure, Input, Output, Search};
use leader::pacing::{self, Pace, Swarm};
use leader::{Limits, PROMPT_SESSIONS, TIME_PER_SESSION};
use model::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

const SEEDS: u64 = 60;
const MANAGERS: [&str; 3] = ["a", "b", "c"];
/// The attempts at the last leader in one pass. Pauses that double reach the longest window with fewer.
const MAX_RETRIES: u32 = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    StepsDown,
    Crashes,
    FallsSilent,
}

enum Event {
    Step(Input),
    /// Only an agent's latest wake-up time counts.
    Wake,
    Welcome,
}

struct Agent {
    search: Search,
    pace: Pace,
    lost_at: Duration,
    wake: Option<Duration>,
    /// The attempts at each manager. Those at the last leader count from the start of the pass.
    attempts: [u32; MANAGERS.len()],
    has_session: bool,
}

struct World {
    rng: Rng,
    /// The seed and what it chose, for failures.
    name: String,
    now: Duration,
    /// By time and order of creation.
    events: BTreeMap<(Duration, u64), (usize, Event)>,
    created: u64,
    agents: Vec<Agent>,
    loss: Loss,
    old_leader: usize,
    new_leader: usize,
    elected_at: Duration,
    /// What one handshake costs the new leader, and when it will have done those in its queue.
    handshake: Duration,
    busy_until: Duration,
}

fn begin() -> Event {
    Event::Step(Input::Begin(MANAGERS.map(String::from).into()))
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let most = *rng.pick(&[PROMPT_SESSIONS, 1000, 5000]);
        let nodes = 1 + rng.below(most);
        let loss = *rng.pick(&[Loss::StepsDown, Loss::Crashes, Loss::FallsSilent]);
        let old_leader = rng.below(MANAGERS.len());
        let new_leader = (old_leader + 1 + rng.below(MANAGERS.len() - 1)) % MANAGERS.len();
        let longest_election = *rng.pick(&[300, 2000]);
        let elected_at = rng.millis(0, longest_election);
        // A slow leader needs longer than a turn for a handshake.
        let handshake = rng.millis(1, if nodes > PROMPT_SESSIONS { 5 } else { 3 });
        let mut world = World {
            rng,
            name: format!(
                "seed {seed}: {nodes} nodes, {loss:?}, elected at {elected_at:?}, {handshake:?} each"
            ),
            now: Duration::ZERO,
            events: BTreeMap::new(),
            created: 0,
            agents: Vec::new(),
            loss,
            old_leader,
            new_leader,
            elected_at,
            handshake,
            busy_until: Duration::ZERO,
        };
        let swarm = Swarm {
            period: leader::HEARTBEAT_PERIOD,
            window: pacing::window(nodes),
        };
        for index in 0..nodes {
            let pace = swarm.pace(pacing::Agent::Current, &NodeId::generate(&mut world.rng));
            let lost_at = match loss {
                Loss::FallsSilent => world.rng.millis(1500, 2000),
                Loss::StepsDown | Loss::Crashes => world.rng.millis(0, 20),
            };
            let last = MANAGERS[old_leader].to_owned();
            world.agents.push(Agent {
                search: Search::after_session(lost_at, last, pace.delay, pace.window),
                pace,
                lost_at,
                wake: None,
                attempts: [0; MANAGERS.len()],
                has_session: false,
            });
            world.schedule(lost_at, index, begin());
        }
        world
    }

    fn schedule(&mut self, at: Duration, agent: usize, event: Event) {
        self.created += 1;
        self.events.insert((at, self.created), (agent, event));
    }

    fn check(&self, holds: bool, agent: usize, what: &str) {
        assert!(
            holds,
            "{}: at {:?}, agent {agent} {what}",
            self.name, self.now
        );
    }

    fn run(&mut self) {
        // The least that a new leader waits. It waits longer from 1,024 nodes.
        let turns = self.agents.len().saturating_sub(PROMPT_SESSIONS) as u32;
        let deadline =
            self.elected_at + Limits::default().new_leader_grace + TIME_PER_SESSION * turns;
        while let Some(((at, _), (index, event))) = self.events.pop_first() {
            self.now = at;
            if self.agents[index].has_session {
                continue;
            }
            self.check(at <= deadline, index, "counts as down");
            match event {
                Event::Step(input) => self.step(index, input),
                Event::Wake if self.agents[index].wake == Some(at) => self.step(index, Input::Tick),
                Event::Wake => {}
                Event::Welcome => self.agents[index].has_session = true,
            }
        }
        for (index, agent) in self.agents.iter().enumerate() {
            self.check(agent.has_session, index, "has stopped looking");
        }
    }

    fn step(&mut self, index: usize, input: Input) {
        self.agents[index].wake = None;
        for output in self.agents[index].search.step(self.now, input) {
            match output {
                Output::Ask { addr, timeout } => self.ask(index, addr, timeout),
                Output::WakeAt(at) => {
                    self.agents[index].wake = Some(at);
                    self.schedule(at, index, Event::Wake);
                }
                Output::PassFailed {
                    is_refused,
                    next_at,
                } => {
                    self.check(!is_refused, index, "counts as removed");
                    self.agents[index].attempts[self.old_leader] = 0;
                    self.schedule(next_at, index, begin());
                }
            }
        }
    }

    fn ask(&mut self, index: usize, addr: String, timeout: Duration) {
        let manager = MANAGERS.iter().position(|it| *it == addr).unwrap();
        let agent = &mut self.agents[index];
        let earlier = agent.attempts[manager];
        agent.attempts[manager] += 1;
        let turn = agent.lost_at + agent.pace.delay + agent.pace.window * earlier;
        match manager == self.old_leader {
            true => self.check(
                earlier < MAX_RETRIES,
                index,
                "asks its last leader too often",
            ),
            false => self.check(turn <= self.now, index, "asks before its turn"),
        }
        let arrives_at = self.now + self.rng.millis(1, 5);
        let leader = (self.elected_at <= arrives_at).then_some(self.new_leader);
        if leader == Some(manager) {
            self.busy_until = self.busy_until.max(arrives_at) + self.handshake;
            self.check(
                self.busy_until < self.now + timeout,
                index,
                "gives up in the queue",
            );
            return self.schedule(self.busy_until, index, Event::Welcome);
        }
        let (at, failure) = match (manager == self.old_leader, self.loss) {
            (true, Loss::Crashes) => (arrives_at, Failure::NoAnswer),
            (true, Loss::FallsSilent) => (self.now + timeout, Failure::NoAnswer),
            _ => {
                // A follower may not have noticed the loss yet.
                let named = leader.or(self.rng.chance(50).then_some(self.old_leader));
                (
                    arrives_at,
                    Failure::NotLeader(named.map(|it| MANAGERS[it].to_owned())),
                )
            }
        };
        self.schedule(at, index, Event::Step(Input::Failed(addr, failure)));
    }
}

#[test]
fn every_agent_reaches_a_new_leader_in_time_and_in_its_turn() {
    for seed in crate::tests::seeds(SEEDS) {
        World::new(seed).run();
    }
}
