//! Decides when the dispatcher sends what the leader has for each agent. Messages wait and are merged while the leader
//! would exceed its rate, or while an agent is behind.
//!
//! [`Pacer::step`] is the same code in production and in the simulator. Times count from any fixed moment.

mod facts_budget;
mod held;
mod pace;

pub use pace::{Agent, Pace, Swarm, window};

use crate::SessionId;
use crate::feed::{Delivery, Feed, Held, Update};
use facts_budget::FactsBudget;
use model::NodeId;
use model::assignment::Assignments;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The pause between passes of facts per open session, and its maximum. A change affects all hosts, and this limits the
/// leader to 500 such messages a second. Changes during a pause are merged; an isolated change is sent immediately.
const FACTS_PAUSE: Duration = Duration::from_millis(2);
const MAX_FACTS_PAUSE: Duration = Duration::from_millis(250);
/// How often held messages are sent, as far as the budget has grown.
const HELD_PERIOD: Duration = Duration::from_millis(20);

/// An event that the pacer handles.
pub enum Input<'a> {
    /// A session was opened, and its welcome had the pace of the last [`Input::Swarm`].
    Opened(SessionId, NodeId, Agent, Held),
    /// A session was closed. Its waiting messages are dropped.
    Closed(SessionId),
    /// The current state of the swarm.
    Swarm(Swarm),
    /// The leader has assignments for a session.
    Assign(SessionId, Assignments),
    /// The leader has facts.
    Inform(Update),
    /// Send all that waits for a session, whatever the budget is.
    Flush(SessionId),
    /// Serve the next session of a pass of facts, if one is due. The function tells whether an agent has read all of its
    /// messages.
    SendFacts(&'a dyn Fn(SessionId) -> bool),
    /// Serve the next session with held assignments, if the budget allows it.
    SendHeld,
    /// An [`Output::Facts`] was sent, at the cost of encoding this many facts.
    FactsSent(usize),
}

/// An action for the dispatcher.
#[derive(Debug)]
pub enum Output {
    /// Send a new pace.
    Pace(SessionId, Pace),
    /// Send assignments.
    Assignments(SessionId, Assignments),
    /// Send facts, and answer with [`Input::FactsSent`].
    Facts(SessionId, Delivery),
    /// Repeat the input at this time, which may be the time of the step.
    RepeatAt(Duration),
}

/// The messages that wait for each session, and the budgets that all sessions share.
#[derive(Default)]
pub struct Pacer {
    open: BTreeMap<SessionId, Open>,
    feed: Feed,
    /// The earliest start of the next pass of facts.
    next_pass: Duration,
    /// The sessions that the current pass has not reached yet.
    pass: Vec<SessionId>,
    facts_budget: FactsBudget,
    budget: held::Budget,
    /// The sessions with held messages, in the order of their turns. A session may have been served out of turn.
    holding: VecDeque<SessionId>,
    swarm: Swarm,
}

struct Open {
    node: NodeId,
    agent: Agent,
    held: Option<Assignments>,
}

impl Pacer {
    /// Handles one input.
    pub fn step(&mut self, now: Duration, input: Input<'_>) -> Vec<Output> {
        let mut out = Vec::new();
        match input {
            Input::Opened(session, node, agent, held) => {
                self.feed.open(session, held);
                let open = Open {
                    node,
                    agent,
                    held: None,
                };
                self.open.insert(session, open);
            }
            Input::Closed(session) => {
                self.open.remove(&session);
                self.feed.close(session);
            }
            Input::Swarm(swarm) => self.follow(swarm, &mut out),
            Input::Assign(session, assignments) if assignments.complete => {
                self.flush(session, &mut out);
                out.push(Output::Assignments(session, assignments));
            }
            Input::Assign(session, assignments) => self.hold(session, assignments, &mut out),
            Input::Inform(update) => self.feed.update(update),
            Input::Flush(session) => self.flush(session, &mut out),
            Input::SendFacts(has_read) => {
                let again = self.send_facts(now, has_read, &mut out);
                out.extend(again.map(Output::RepeatAt));
            }
            Input::SendHeld => {
                let again = self.send_held(now, &mut out);
                out.extend(again.map(Output::RepeatAt));
            }
            Input::FactsSent(count) => self.facts_budget.spend(now, count),
        }
        out
    }

    /// Whether a pass of facts is unfinished.
    pub fn are_facts_queued(&self) -> bool {
        !self.pass.is_empty()
    }

    fn follow(&mut self, swarm: Swarm, out: &mut Vec<Output>) {
        if std::mem::replace(&mut self.swarm, swarm) == swarm {
            return;
        }
        let open = self.open.iter();
        out.extend(open.map(|(id, it)| Output::Pace(*id, swarm.pace(it.agent, &it.node))));
    }

    fn hold(&mut self, session: SessionId, assignments: Assignments, out: &mut Vec<Output>) {
        let Some(open) = self.open.get_mut(&session) else {
            return;
        };
        match &mut open.held {
            Some(earlier) => held::append(earlier, assignments),
            None => {
                open.held = Some(assignments);
                self.holding.push_back(session);
            }
        }
        if open.held.as_ref().is_some_and(held::is_full) {
            self.flush(session, out);
        }
    }

    fn send_held(&mut self, now: Duration, out: &mut Vec<Output>) -> Option<Duration> {
        // Assignments whose facts must wait are left to the pass that sends those.
        let may_send_facts = self.facts_budget.used_up(now).is_none();
        while let Some(session) = self.holding.pop_front() {
            let is_held = self.open.get(&session).is_some_and(|it| it.held.is_some());
            if !is_held || (!may_send_facts && self.feed.due().contains(&session)) {
                continue;
            }
            if !self.budget.take(now, self.open.len()) {
                self.holding.push_front(session);
                return Some(now + HELD_PERIOD);
            }
            self.flush(session, out);
            return Some(now);
        }
        None
    }

    fn send_facts(
        &mut self,
        now: Duration,
        has_read: &dyn Fn(SessionId) -> bool,
        out: &mut Vec<Output>,
    ) -> Option<Duration> {
        if self.feed.due().is_empty() {
            self.pass.clear();
            return None;
        } else if now < self.next_pass {
            return Some(self.next_pass);
        }
        if self.pass.is_empty() {
            // An agent that is behind gets one message once it has caught up, not one per pass.
            let waiting = self.feed.due().iter().rev().copied();
            self.pass = waiting.filter(|id| has_read(*id)).collect();
        }
        if let Some(&session) = self.pass.last() {
            if let Some(later) = self.facts_budget.used_up(now) {
                return Some(later);
            }
            self.pass.pop();
            // Its assignments may have been waiting for these facts.
            self.flush(session, out);
        }
        if !self.pass.is_empty() {
            return Some(now);
        }
        let pause = FACTS_PAUSE * u32::try_from(self.open.len()).unwrap_or(u32::MAX);
        self.next_pass = now + pause.min(MAX_FACTS_PAUSE);
        (!self.feed.due().is_empty()).then_some(self.next_pass)
    }

    /// The facts come first, because a task needs its networks.
    fn flush(&mut self, session: SessionId, out: &mut Vec<Output>) {
        if let Some(open) = self.open.get_mut(&session) {
            let (facts, held) = (self.feed.read(session), open.held.take());
            out.extend(facts.map(|it| Output::Facts(session, it)));
            out.extend(held.map(|it| Output::Assignments(session, it)));
        }
    }
}
