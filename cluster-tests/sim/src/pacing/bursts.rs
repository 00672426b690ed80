//! The leader has bursts of facts and assignments for its agents, some of which read slowly or reconnect.
//!
//! The rules: merging loses no change and keeps the order of assignments, which never overtake earlier facts. What may
//! wait is sent within the rates, and nothing waits for long.

use crate::rng::Rng;
use leader::SessionId;
use leader::feed::{Changes, Delivery, Update};
use leader::pacing::{self, Input, Output, Pacer};
use model::assignment::{AssignmentChange, Assignments};
use model::network::{Fact, FactKey, ServiceFact};
use model::{NetworkId, TaskId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

const SEEDS: u64 = 8;
const BURSTS: u64 = 30;
/// The agents whose facts are compared in full, which is costly. Of the others, only the index is compared.
const COMPARED: usize = 20;
/// The promised rates: 125,000 facts and 500 messages with assignments a second.
const TIME_PER_FACT: Duration = Duration::from_micros(8);
const TIME_PER_MESSAGE: Duration = Duration::from_millis(2);
const FACTS_AT_ONCE: u32 = 5000;
/// The longest wait of a change, besides the time for one message to each agent.
const MAX_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Agent {
    /// How long it takes to read a message, and when it will have read all.
    lag: Duration,
    reads_until: Duration,
    /// The assignments that it has not received, each with the index of the facts before it.
    assigned: VecDeque<(AssignmentChange, u64)>,
    /// The indexes of the last facts that the leader had for it, and that it received.
    informed: u64,
    received: u64,
    network: Option<NetworkId>,
    facts: BTreeMap<FactKey, Fact>,
    waits_since: Option<Duration>,
}

#[derive(Default)]
struct World {
    seed: u64,
    now: Duration,
    pacer: Pacer,
    networks: BTreeMap<NetworkId, Changes>,
    /// By the number of their session.
    agents: Vec<Agent>,
    /// When the facts of passes and the held messages so far would have been sent at the promised rates.
    facts_until: Duration,
    messages_until: Duration,
}

fn fact(rng: &mut Rng, network: &NetworkId) -> Fact {
    Fact::Service(Arc::new(ServiceFact {
        service: format!("service{}", rng.below(30)).into(),
        network: network.clone(),
        names: vec![format!("name{}", rng.below(1000))],
        mode: Default::default(),
        addresses: Vec::new(),
        ports: Vec::new(),
        routed_ports: Vec::new(),
        expects_task: false,
        task_ports: Vec::new(),
    }))
}

fn count(facts: &Delivery) -> usize {
    facts.batches.iter().map(|it| it.changes()).sum()
}

impl World {
    fn check(&self, holds: bool, what: &str) {
        assert!(holds, "seed {}: at {:?}, {what}", self.seed, self.now);
    }

    fn open(&mut self, index: usize, rng: &mut Rng) {
        let session = SessionId(index as u64);
        self.step(Input::Closed(session));
        self.step(Input::Opened(
            session,
            index.to_string().into(),
            pacing::Agent::Current,
            Default::default(),
        ));
        let slowest = *rng.pick(&[0, 0, 5, 500]);
        self.agents[index] = Agent {
            lag: rng.millis(0, slowest),
            ..Agent::default()
        };
    }

    fn burst(&mut self, rng: &mut Rng, number: u64) {
        let (network, task) = (
            NetworkId::from(format!("net{}", rng.below(3))),
            TaskId::generate(rng),
        );
        let changes = Changes::from_iter((0..rng.below(20)).map(|_| {
            let fact = fact(rng, &network);
            (fact.key(), rng.chance(80).then_some(fact))
        }));
        self.networks
            .entry(network.clone())
            .or_default()
            .extend(changes.clone());
        self.step(Input::Inform(Update {
            index: number,
            changes: [(network.clone(), changes)].into(),
            ..Update::default()
        }));
        let (joins, assigns) = (*rng.pick(&[0, 10, 100]), *rng.pick(&[0, 10, 100, 100]));
        for index in 0..self.agents.len() {
            let session = SessionId(index as u64);
            if rng.below(500) == 0 {
                self.open(index, rng);
            }
            if rng.chance(joins) {
                self.agents[index].network = Some(network.clone());
                let sessions = vec![(session, Arc::new([network.clone()].into()))];
                self.step(Input::Inform(Update {
                    sessions,
                    ..Update::default()
                }));
            }
            let agent = &mut self.agents[index];
            if agent.network.as_ref() == Some(&network) {
                agent.waits_since.get_or_insert(self.now);
                agent.informed = number;
            }
            if rng.chance(assigns) {
                let (agent, change) = (
                    &mut self.agents[index],
                    AssignmentChange::Remove(task.clone()),
                );
                agent.waits_since.get_or_insert(self.now);
                agent.assigned.push_back((change.clone(), agent.informed));
                let assignments = Assignments {
                    index: number,
                    complete: rng.chance(1),
                    changes: vec![change],
                    digest: number,
                };
                self.step(Input::Assign(session, assignments));
            }
        }
    }

    fn step(&mut self, input: Input<'_>) {
        let outputs = self.pacer.step(self.now, input);
        self.deliver(outputs);
    }

    /// Returns when to repeat the step.
    fn deliver(&mut self, outputs: Vec<Output>) -> Option<Duration> {
        for output in outputs {
            let index = match output {
                Output::Facts(session, facts) => {
                    self.step(Input::FactsSent(count(&facts)));
                    let index = session.0 as usize;
                    let agent = &mut self.agents[index];
                    agent.received = facts.index;
                    let mut is_current = agent.received >= agent.informed;
                    if index < COMPARED {
                        facts.to_facts().update(&mut agent.facts);
                        let expected = agent
                            .network
                            .iter()
                            .flat_map(|id| self.networks[id].values().flatten());
                        is_current &= agent.facts.values().eq(expected);
                    }
                    self.check(is_current, "merged facts differ from their parts");
                    index
                }
                Output::Assignments(session, assignments) => {
                    let index = session.0 as usize;
                    for change in assignments.changes {
                        let (next, needs) = self.agents[index].assigned.pop_front().unwrap();
                        self.check(change == next, "an assignment is lost or out of order");
                        self.check(
                            needs <= self.agents[index].received,
                            "an assignment overtook facts",
                        );
                    }
                    index
                }
                Output::Pace(..) => unreachable!("the swarm does not change"),
                Output::RepeatAt(at) => return Some(at),
            };
            let agent = &mut self.agents[index];
            agent.reads_until = self.now + agent.lag;
            let is_served = agent.assigned.is_empty() && agent.received >= agent.informed;
            let since = agent.waits_since.take_if(|_| is_served).unwrap_or(self.now);
            let limit = MAX_WAIT + TIME_PER_MESSAGE * self.agents.len() as u32;
            self.check(
                self.now - since <= limit,
                "a change has waited for too long",
            );
        }
        None
    }

    fn send_facts(&mut self) -> Option<Duration> {
        let (agents, now) = (&self.agents, self.now);
        let has_read = |session: SessionId| agents[session.0 as usize].reads_until <= now;
        let outputs = self.pacer.step(now, Input::SendFacts(&has_read));
        if let Some(Output::Facts(_, facts)) = outputs.first() {
            self.check(
                self.facts_until <= now + TIME_PER_FACT * FACTS_AT_ONCE,
                "facts exceed their rate",
            );
            let count = count(facts) as u32;
            self.facts_until = self.facts_until.max(now) + TIME_PER_FACT * count;
        }
        self.deliver(outputs)
    }

    fn send_held(&mut self) -> Option<Duration> {
        let outputs = self.pacer.step(self.now, Input::SendHeld);
        if outputs
            .iter()
            .any(|it| matches!(it, Output::Assignments(..)))
        {
            let at_once = 1000 + 2 * self.agents.len() as u32;
            let limit = self.now + TIME_PER_MESSAGE * at_once;
            self.check(
                self.messages_until <= limit,
                "assignments exceed their rate",
            );
            self.messages_until = self.messages_until.max(self.now) + TIME_PER_MESSAGE;
        }
        self.deliver(outputs)
    }

    /// Steps the pacer only at the times that it asks for, as the leader's driver does when nothing else happens.
    fn run_until(&mut self, end: Duration) {
        while self.now < end {
            let mut next = end;
            for send in [World::send_facts, World::send_held] {
                let now = self.now;
                let later = std::iter::from_fn(|| send(self)).find(|at| *at > now);
                next = next.min(later.unwrap_or(end));
            }
            self.now = next;
        }
    }
}

#[test]
fn bursts_reach_every_agent_in_order_and_within_the_rates() {
    for seed in crate::tests::seeds(SEEDS) {
        let mut rng = Rng::new(seed);
        let mut world = World {
            seed,
            ..World::default()
        };
        let agents = 100 + rng.below(1900);
        world.agents.resize_with(agents, Agent::default);
        (0..agents).for_each(|index| world.open(index, &mut rng));
        for number in 1..=BURSTS {
            world.burst(&mut rng, number);
            let longest_pause = *rng.pick(&[10, 100, 1000]);
            world.run_until(world.now + rng.millis(1, longest_pause));
        }
        world.run_until(world.now + Duration::from_secs(60));
        let is_served = world.agents.iter().all(|it| it.waits_since.is_none());
        world.check(is_served, "a change was never sent");
    }
}
