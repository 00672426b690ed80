//! The sessions that are open on this manager.

use super::held::{self, Budget};
use super::pace::{Agent, Swarm};
use super::unsent::{FactsBudget, UnsentFacts};
use leader::SessionId;
use model::assignment::Assignments;
use model::network::Facts;
use model::{NodeId, Role};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::dispatcher::{FactsSummary, Left, Managers, Pace, Reported, RoleChanged, ToAgent};

/// The capacity of an agent's outbound queue. An agent that falls further behind is disconnected. On reconnecting it
/// gets the complete set, which is smaller than the messages it missed.
const OUTBOUND_QUEUE: usize = 256;
/// The pause between rounds of facts per open session, and its maximum. A change affects all hosts, and this limits the
/// leader to 500 such messages a second. Changes during a pause are merged; an isolated change is sent immediately.
const FACTS_PAUSE: Duration = Duration::from_millis(2);
const MAX_FACTS_PAUSE: Duration = Duration::from_millis(250);
/// How often held messages are sent, as far as the budget has grown.
const HELD_PERIOD: Duration = Duration::from_millis(20);

/// The stream of messages to an agent.
pub(crate) type Outbound = mpsc::Receiver<Result<ToAgent, Status>>;

/// The open sessions.
#[derive(Default)]
pub(crate) struct Sessions {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    last: u64,
    open: BTreeMap<SessionId, Open>,
    managers: Vec<String>,
    /// Whether any session may have unsent facts.
    has_unsent: bool,
    /// The earliest start of the next round of facts.
    next_round: Option<Instant>,
    /// The sessions that the current round has not reached yet.
    round: Vec<SessionId>,
    facts_budget: FactsBudget,
    budget: Budget,
    /// The sessions with held messages, in the order of their turns. A session may have been served out of turn.
    holding: VecDeque<SessionId>,
    swarm: Swarm,
}

/// The capabilities that an agent reported at the start of its session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Capabilities {
    /// Whether the agent can probe the paths to other nodes.
    pub(crate) examines: bool,
    /// Whether the agent accepts tunnels to its API.
    pub(crate) tunnels: bool,
    /// The port on which the host accepts connections while tasks may be running.
    pub(crate) presence_port: Option<u16>,
}

struct Open {
    node: NodeId,
    capabilities: Capabilities,
    agent: Agent,
    outbound: mpsc::Sender<Result<ToAgent, Status>>,
    closed: CancellationToken,
    unsent: Option<UnsentFacts>,
    held: Option<Assignments>,
    /// A summary of the facts that the agent already had. Cleared when the first facts are sent.
    known: Option<FactsSummary>,
}

/// A session that was just opened.
pub(crate) struct Opened {
    pub(crate) id: SessionId,
    pub(crate) outbound: Outbound,
    pub(crate) closed: CancellationToken,
}

pub(crate) fn message(message: Message) -> ToAgent {
    ToAgent {
        message: Some(message),
    }
}

impl Sessions {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        isolation::lock(&self.inner)
    }

    /// Opens a session; `welcome` is its first message.
    pub(crate) fn open(
        &self,
        node: &NodeId,
        capabilities: Capabilities,
        known: Option<FactsSummary>,
        (agent, swarm): (Agent, Swarm),
        welcome: impl FnOnce(&[String], Pace) -> Message,
    ) -> Opened {
        let mut inner = self.lock();
        inner.follow(swarm);
        inner.last += 1;
        let id = SessionId(inner.last);
        let (outbound, receiver) = mpsc::channel(OUTBOUND_QUEUE);
        let first = message(welcome(&inner.managers, swarm.pace(agent, node)));
        outbound
            .try_send(Ok(first))
            .expect("an empty queue has room for one message");
        let closed = CancellationToken::new();
        inner.open.insert(
            id,
            Open {
                node: node.clone(),
                capabilities,
                agent,
                outbound,
                closed: closed.clone(),
                unsent: None,
                held: None,
                known,
            },
        );
        Opened {
            id,
            outbound: receiver,
            closed,
        }
    }

    pub(crate) fn capabilities(&self, session: SessionId) -> Option<Capabilities> {
        self.lock().open.get(&session).map(|open| open.capabilities)
    }

    /// The capabilities of each node that has a session with this manager.
    pub(crate) fn all_capabilities(&self) -> BTreeMap<NodeId, Capabilities> {
        let inner = self.lock();
        // A newer session overrides an older one.
        let sessions = inner.open.values();
        sessions
            .map(|open| (open.node.clone(), open.capabilities))
            .collect()
    }

    /// Tells the agents if their pace has changed. The caller holds the view, so that no older state follows a newer one.
    pub(crate) fn follow(&self, swarm: Swarm) {
        self.lock().follow(swarm);
    }

    pub(crate) fn assign(&self, session: SessionId, assignments: Assignments) {
        let mut inner = self.lock();
        if assignments.complete {
            inner.release(session);
            inner.assign(session, &assignments);
        } else {
            inner.hold(session, assignments);
        }
    }

    /// Sends held messages as far as the budget allows. Returns when to call again if some are still held.
    pub(crate) fn send_held(&self, now: Instant) -> Option<Instant> {
        let inner = &mut *self.lock();
        while let Some(&session) = inner.holding.front() {
            // Assignments whose facts must wait are left to the round that sends those.
            let may_send_facts = inner.facts_budget.used_up(now).is_none();
            let is_ready = |it: &Open| it.held.is_some() && (may_send_facts || it.unsent.is_none());
            if inner.open.get(&session).is_some_and(is_ready) {
                if !inner.budget.take(now, inner.open.len()) {
                    break;
                }
                inner.release(session);
            }
            inner.holding.pop_front();
        }
        inner.holding.front().map(|_| now + HELD_PERIOD)
    }

    pub(crate) fn inform(&self, session: SessionId, facts: Facts) {
        let mut inner = self.lock();
        if let Some(open) = inner.open.get_mut(&session) {
            open.unsent.get_or_insert_default().add(facts);
            inner.has_unsent = true;
        }
    }

    /// Sends pending facts if a round is due. Returns when to call again if some are still pending.
    pub(crate) fn send_facts(&self, now: Instant) -> Option<Instant> {
        let mut inner = self.lock();
        let is_due = inner.has_unsent && inner.next_round.is_none_or(|at| at <= now);
        if is_due && inner.round.is_empty() {
            // An agent that is behind gets one message once it has caught up, not one per round.
            let reads = |open: &Open| open.outbound.capacity() == OUTBOUND_QUEUE;
            let ready = inner
                .open
                .iter()
                .filter(|(_, open)| open.unsent.is_some() && reads(open));
            inner.round = ready.rev().map(|(id, _)| *id).collect();
        }
        if is_due {
            while let Some(&session) = inner.round.last() {
                if let Some(later) = inner.facts_budget.used_up(now) {
                    return Some(later);
                }
                inner.round.pop();
                // Its assignments may have been waiting for these facts.
                inner.release(session);
                inner.send_unsent(session);
            }
            inner.has_unsent = inner.open.values().any(|open| open.unsent.is_some());
            let pause = FACTS_PAUSE * u32::try_from(inner.open.len()).unwrap_or(u32::MAX);
            inner.next_round = Some(now + pause.min(MAX_FACTS_PAUSE));
        }
        inner.next_round.filter(|_| inner.has_unsent)
    }

    /// Whether the last [`Sessions::send_facts`] ran out of its budget.
    pub(crate) fn are_facts_queued(&self) -> bool {
        !self.lock().round.is_empty()
    }

    /// This is never held back, because an agent repeats a report that is not acknowledged.
    pub(crate) fn reported(&self, session: SessionId, sequence: u64) {
        self.send(session, Message::Reported(Reported { sequence }));
    }

    /// Sends the last message of a session and closes it.
    pub(crate) fn left(&self, session: SessionId) {
        self.lock().release(session);
        self.lock().send_unsent(session);
        self.send(session, Message::Left(Left {}));
        self.close(session);
    }

    pub(crate) fn role_changed(&self, session: SessionId, role: Role) {
        let role = wire::dispatcher::role(role);
        self.send(session, Message::RoleChanged(RoleChanged { role }));
    }

    /// Sends a message. Returns `false` if the session is not open.
    pub(crate) fn send(&self, session: SessionId, content: Message) -> bool {
        self.lock().send(session, content)
    }

    /// The newest session of a node.
    pub(crate) fn of_node(&self, node: &NodeId) -> Option<SessionId> {
        let inner = self.lock();
        let mut sessions = inner.open.iter().rev();
        sessions
            .find(|(_, open)| open.node == *node)
            .map(|(id, _)| *id)
    }

    pub(crate) fn close(&self, session: SessionId) {
        self.lock().close(session);
    }

    pub(crate) fn close_all(&self) {
        let mut inner = self.lock();
        for (_, open) in std::mem::take(&mut inner.open) {
            open.closed.cancel();
        }
    }

    /// Sends the new list of managers to all agents.
    pub(crate) fn managers_changed(&self, addrs: Vec<String>) {
        let sessions: Vec<SessionId> = {
            let mut inner = self.lock();
            inner.managers.clone_from(&addrs);
            inner.open.keys().copied().collect()
        };
        for session in sessions {
            let addrs = addrs.clone();
            self.send(session, Message::Managers(Managers { addrs }));
        }
    }

    /// Addresses of all managers.
    pub(crate) fn managers(&self) -> Vec<String> {
        self.lock().managers.clone()
    }
}

impl Inner {
    fn follow(&mut self, swarm: Swarm) {
        if std::mem::replace(&mut self.swarm, swarm) == swarm {
            return;
        }
        let current = self.open.iter().filter(|(_, it)| it.agent != Agent::Older);
        let paces = current.map(|(session, it)| (*session, swarm.pace(it.agent, &it.node)));
        for (session, pace) in Vec::from_iter(paces) {
            self.send(session, Message::Pace(pace));
        }
    }

    fn send(&mut self, session: SessionId, content: Message) -> bool {
        let Some(open) = self.open.get(&session) else {
            return false;
        };
        match open.outbound.try_send(Ok(message(content))) {
            Ok(()) => return true,
            Err(TrySendError::Full(_)) => {
                tracing::warn!(node = %open.node, "an agent is not reading its messages: closing its session");
            }
            Err(TrySendError::Closed(_)) => {}
        }
        self.close(session);
        false
    }

    /// Adds to what the next [`Sessions::send_held`] sends.
    fn hold(&mut self, session: SessionId, assignments: Assignments) {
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
            self.release(session);
        }
    }

    fn release(&mut self, session: SessionId) {
        let open = self.open.get_mut(&session);
        if let Some(assignments) = open.and_then(|open| open.held.take()) {
            self.assign(session, &assignments);
        }
    }

    fn assign(&mut self, session: SessionId, assignments: &Assignments) {
        // Send the facts first, because a task needs its networks.
        self.send_unsent(session);
        self.send(session, Message::Assignments(assignments.into()));
    }

    fn send_unsent(&mut self, session: SessionId) {
        let Some(open) = self.open.get_mut(&session) else {
            return;
        };
        let Some(facts) = open.unsent.take().map(UnsentFacts::into_facts) else {
            return;
        };
        let facts = match open.known.take() {
            Some(known) => wire::facts::resume(&facts, &known),
            None => (&facts).into(),
        };
        let count = facts.put.len() + facts.removed.len();
        self.facts_budget.spend(Instant::now(), count);
        self.send(session, Message::Facts(facts));
    }

    fn close(&mut self, session: SessionId) {
        if let Some(open) = self.open.remove(&session) {
            open.closed.cancel();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::assignment::AssignmentChange;

    fn open(sessions: &Sessions, swarm: Swarm) -> Opened {
        let welcome = |_: &[String], _| Message::Welcome(Default::default());
        let pace = (Agent::Current, swarm);
        sessions.open(&"a".into(), Capabilities::default(), None, pace, welcome)
    }

    #[test]
    fn an_agent_keeps_within_the_deadlines_of_a_swarm_that_shrinks() {
        let swarm = |nodes| Swarm {
            period: leader::HEARTBEAT_PERIOD * if nodes > 1000 { 2 } else { 1 },
            window: super::super::pace::window(nodes, wire::log::formats::NEWEST),
        };
        let sessions = Sessions::default();
        let mut agent = open(&sessions, swarm(5000));
        let (mut pace, mut messages) = (swarm(5000).pace(Agent::Current, &"a".into()), 0);
        for nodes in (1..5000).rev() {
            sessions.follow(swarm(nodes));
            while let Ok(Ok(next)) = agent.outbound.try_recv() {
                if let Some(Message::Pace(next)) = next.message {
                    (pace, messages) = (next, messages + 1);
                }
            }
            let turns = u32::try_from(nodes.saturating_sub(leader::PROMPT_SESSIONS)).unwrap();
            let delay = Duration::try_from(pace.reconnect_delay.unwrap()).unwrap();
            assert!(2 * delay <= leader::TIME_PER_SESSION * turns);
            assert_eq!(pace.heartbeat_period, Some(swarm(nodes).period.into()));
        }
        assert!(messages < 30, "{messages}");
    }

    #[test]
    fn facts_for_a_slow_agent_are_merged_and_sent_before_assignments() {
        let sessions = Sessions::default();
        let mut agent = open(&sessions, Swarm::default());
        let facts = |index| Facts {
            index,
            ..Facts::default()
        };
        let mut now = Instant::now();
        let last = 10 * OUTBOUND_QUEUE as u64;
        for index in 1..=last {
            sessions.inform(agent.id, facts(index));
            now = sessions.send_facts(now).expect("they wait");
        }
        let assignments = Assignments {
            index: last,
            complete: false,
            changes: Vec::new(),
            digest: 0,
        };
        sessions.assign(agent.id, assignments);
        assert_eq!(sessions.send_held(now), None);
        let sent = std::iter::from_fn(|| agent.outbound.try_recv().ok()?.ok()?.message);
        let sent: Vec<Message> = sent.collect();
        let [
            Message::Welcome(_),
            Message::Facts(folded),
            Message::Assignments(_),
        ] = &sent[..]
        else {
            panic!("{sent:?}");
        };
        assert_eq!(folded.index, last);

        sessions.inform(agent.id, facts(last + 1));
        assert_eq!(sessions.send_facts(now), None, "alone they do not wait");
        assert!(agent.outbound.try_recv().is_ok());
    }

    #[tokio::test(start_paused = true)]
    async fn many_facts_are_sent_at_a_limited_rate_and_reach_every_agent() {
        let sessions = Sessions::default();
        let mut agents = [(); 4].map(|()| open(&sessions, Swarm::default()));
        let key = |n: usize| model::network::FactKey::Member("net".into(), n.to_string().into());
        let facts = Facts {
            removed: (0..10_000).map(key).collect(),
            ..Facts::default()
        };
        for agent in &mut agents {
            agent.outbound.try_recv().unwrap().unwrap();
        }
        for agent in &agents[..3] {
            sessions.inform(agent.id, facts.clone());
        }
        let assignments = Assignments {
            index: 1,
            complete: false,
            changes: Vec::new(),
            digest: 0,
        };
        // The last agent has no facts to wait for.
        sessions.assign(agents[2].id, assignments.clone());
        sessions.assign(agents[3].id, assignments);
        let began = Instant::now();
        for expected in [[1, 0, 0, 1], [1, 1, 0, 1], [1, 1, 2, 1]] {
            let later = sessions.send_facts(Instant::now());
            sessions.send_held(Instant::now());
            assert_eq!(agents.each_ref().map(|it| it.outbound.len()), expected);
            assert_eq!(sessions.are_facts_queued(), expected[2] == 0);
            // More facts for the first agent do not make the others wait.
            sessions.inform(agents[0].id, facts.clone());
            tokio::time::sleep_until(later.unwrap()).await;
        }
        assert!(began.elapsed() >= Duration::from_millis(140));
    }

    #[test]
    fn a_flood_of_assignments_is_merged_and_arrives_in_order() {
        let sessions = Sessions::default();
        let mut agent = open(&sessions, Swarm::default());
        let (mut received, mut messages, mut digest) = (Vec::new(), 0, 0);
        let mut read = || {
            while let Ok(Ok(next)) = agent.outbound.try_recv() {
                if let Some(Message::Assignments(next)) = next.message {
                    let next = Assignments::try_from(next).unwrap();
                    received.extend(next.changes);
                    (messages, digest) = (messages + 1, next.digest);
                }
            }
        };
        let change = |index: u64| AssignmentChange::Remove(index.to_string().into());
        let (now, last) = (Instant::now(), 5000);
        let mut again = None;
        for index in 1..=last {
            let assignments = Assignments {
                index,
                complete: false,
                changes: vec![change(index)],
                digest: index,
            };
            sessions.assign(agent.id, assignments);
            again = sessions.send_held(now);
            read();
        }
        assert_eq!(sessions.send_held(again.unwrap()), None);
        read();
        assert_eq!(received, Vec::from_iter((1..=last).map(change)));
        assert_eq!(digest, last);
        assert!((1000..1100).contains(&messages), "{messages}");
    }
}
