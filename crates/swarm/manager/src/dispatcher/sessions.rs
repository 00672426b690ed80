//! The sessions that are open on this manager. [`Pacer`] decides when their assignments and facts are sent.
//! Updates of routes never overtake those, and are merged while they wait.

use super::routing::UnsentRouting;
use leader::SessionId;
use leader::feed::{Delivery, Held, Update};
use leader::pacing::{self, Agent, Input, Output, Pacer, Swarm};
use model::assignment::Assignments;
use model::reboot::{HostStatus, Order};
use model::routing::RoutingUpdate;
use model::{NodeId, Role};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use wire::pb::dispatcher::to_agent::Message;
use wire::pb::dispatcher::{
    CanStart, Left, Managers, Pace, Reboot, Reported, RoleChanged, StartAnswered, StartAnswers,
    StartQuestion, ToAgent,
};

/// The capacity of an agent's outbound queue. An agent that falls further behind is disconnected. On reconnecting it
/// gets the complete set, which is smaller than the messages it missed.
const OUTBOUND_QUEUE: usize = 256;
/// The pause between passes of updates of routes. An isolated update is sent immediately.
const ROUTING_PAUSE: Duration = Duration::from_millis(20);
/// The items and the sessions after which a pass ends. No heartbeat is answered during a pass, and an item with a
/// certificate has some kilobytes.
const ROUTING_PASS_ITEMS: usize = 1000;
const ROUTING_PASS_SESSIONS: usize = 100;
/// The characters of each text in a host's answer about reboots, which may get into the log.
const MAX_REBOOT_TEXT: usize = 200;

/// The stream of messages to an agent.
pub(crate) type Outbound = mpsc::Receiver<Result<ToAgent, Status>>;

/// The open sessions.
#[derive(Default)]
pub(crate) struct Sessions {
    inner: Mutex<Inner>,
}

struct Inner {
    last: u64,
    open: BTreeMap<SessionId, Open>,
    managers: Vec<String>,
    pacer: Pacer,
    /// The pacer's times count from here.
    origin: Instant,
    /// The sessions with unsent routes, in the order of their turns. A session may have been served out of turn.
    routing_turns: VecDeque<SessionId>,
    next_routing_pass: Option<Instant>,
}

impl Default for Inner {
    fn default() -> Inner {
        Inner {
            last: 0,
            open: BTreeMap::new(),
            managers: Vec::new(),
            pacer: Pacer::default(),
            origin: Instant::now(),
            routing_turns: VecDeque::new(),
            next_routing_pass: None,
        }
    }
}

struct Open {
    node: NodeId,
    /// The port on which the host accepts connections while tasks may be running.
    presence_port: Option<u16>,
    outbound: mpsc::Sender<Result<ToAgent, Status>>,
    closed: CancellationToken,
    routing: Option<UnsentRouting>,
    /// Those who wait for its host's next answer about reboots.
    askers: Vec<oneshot::Sender<HostStatus>>,
    /// Those who wait for its answers about starts, by the number of their questions.
    start_askers: BTreeMap<u64, oneshot::Sender<Option<StartAnswers>>>,
    last_question: u64,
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

fn encode_pace(pace: pacing::Pace) -> Pace {
    Pace {
        heartbeat_period: Some(pace.period.into()),
        reconnect_delay: Some(pace.delay.into()),
        reconnect_window: Some(pace.window.into()),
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
        presence_port: Option<u16>,
        held: Held,
        (agent, swarm): (Agent, Swarm),
        welcome: impl FnOnce(&[String], Pace) -> Message,
    ) -> Opened {
        let mut inner = self.lock();
        inner.step(Input::Swarm(swarm));
        inner.last += 1;
        let id = SessionId(inner.last);
        let (outbound, receiver) = mpsc::channel(OUTBOUND_QUEUE);
        let first = message(welcome(
            &inner.managers,
            encode_pace(swarm.pace(agent, node)),
        ));
        outbound
            .try_send(Ok(first))
            .expect("an empty queue has room for one message");
        let closed = CancellationToken::new();
        inner.open.insert(
            id,
            Open {
                node: node.clone(),
                presence_port,
                outbound,
                closed: closed.clone(),
                routing: None,
                askers: Vec::new(),
                start_askers: BTreeMap::new(),
                last_question: 0,
            },
        );
        inner.step(Input::Opened(id, node.clone(), agent, held));
        Opened {
            id,
            outbound: receiver,
            closed,
        }
    }

    /// Each node that has a session with this manager, and its presence port.
    pub(crate) fn presence_ports(&self) -> BTreeMap<NodeId, Option<u16>> {
        let inner = self.lock();
        // A newer session overrides an older one.
        let sessions = inner.open.values();
        sessions
            .map(|open| (open.node.clone(), open.presence_port))
            .collect()
    }

    /// Tells the agents if their pace has changed. The caller holds the view, so that no older state follows a newer one.
    pub(crate) fn follow(&self, swarm: Swarm) {
        self.lock().step(Input::Swarm(swarm));
    }

    pub(crate) fn assign(&self, session: SessionId, assignments: Assignments) {
        self.lock().step(Input::Assign(session, assignments));
    }

    /// Sends held messages as far as the budget allows. Returns when to call again if some are still held.
    pub(crate) fn send_held(&self, now: Instant) -> Option<Instant> {
        self.lock()
            .repeat(now, |inner, now| inner.pacer.step(now, Input::SendHeld))
    }

    pub(crate) fn inform(&self, update: Update) {
        self.lock().step(Input::Inform(update));
    }

    /// Sends pending facts if a pass is due. Returns when to call again if some are still pending.
    pub(crate) fn send_facts(&self, now: Instant) -> Option<Instant> {
        self.lock().repeat(now, |inner, now| {
            let open = &inner.open;
            let has_read = |session: SessionId| {
                open.get(&session)
                    .is_some_and(|it| it.outbound.capacity() == OUTBOUND_QUEUE)
            };
            inner.pacer.step(now, Input::SendFacts(&has_read))
        })
    }

    pub(crate) fn route(&self, session: SessionId, update: RoutingUpdate) {
        let inner = &mut *self.lock();
        if let Some(open) = inner.open.get_mut(&session) {
            if open.routing.is_none() {
                inner.routing_turns.push_back(session);
            }
            open.routing.get_or_insert_default().add(update);
        }
    }

    /// Sends pending routes if a pass is due. Returns when to call again if some are still pending.
    pub(crate) fn send_routes(&self, now: Instant) -> Option<Instant> {
        let mut inner = self.lock();
        if !inner.routing_turns.is_empty() && inner.next_routing_pass.is_none_or(|at| at <= now) {
            inner.next_routing_pass = Some(now + ROUTING_PAUSE);
            inner.routing_pass();
        }
        let is_pending = !inner.routing_turns.is_empty();
        inner.next_routing_pass.filter(|_| is_pending)
    }

    /// Whether the last [`Sessions::send_facts`] ran out of its budget.
    pub(crate) fn are_facts_queued(&self) -> bool {
        self.lock().pacer.are_facts_queued()
    }

    /// This is never held back, because an agent repeats a report that is not acknowledged.
    pub(crate) fn reported(&self, session: SessionId, sequence: u64) {
        self.send(session, Message::Reported(Reported { sequence }));
    }

    /// Sends the last message of a session and closes it.
    pub(crate) fn left(&self, session: SessionId) {
        self.lock().flush(session);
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

    /// Asks a host for its status, with or without an order. Returns `None` if it has no session.
    pub(crate) fn ask_about_reboot(
        &self,
        node: &NodeId,
        order: Option<&Order>,
    ) -> Option<oneshot::Receiver<HostStatus>> {
        let (session, (asker, answer)) = (self.of_node(node)?, oneshot::channel());
        let mut inner = self.lock();
        let askers = &mut inner.open.get_mut(&session)?.askers;
        askers.retain(|asker| !asker.is_closed());
        askers.push(asker);
        let order = order.map(Into::into);
        inner
            .send(session, Message::Reboot(Reboot { order }))
            .then_some(answer)
    }

    pub(crate) fn answer_about_reboot(&self, session: SessionId, mut status: HostStatus) {
        for text in [&mut status.boot_id, &mut status.obeyed, &mut status.error] {
            *text = text
                .chars()
                .filter(|c| !c.is_control())
                .take(MAX_REBOOT_TEXT)
                .collect();
        }
        let mut inner = self.lock();
        for asker in inner
            .open
            .get_mut(&session)
            .into_iter()
            .flat_map(|open| open.askers.drain(..))
        {
            // It may have given up.
            let _ = asker.send(status.clone());
        }
    }

    /// Asks a host whether tasks could start there. Returns `None` if it has no session, or is behind with its messages.
    pub(crate) fn ask_about_starts(
        &self,
        session: SessionId,
        questions: Vec<StartQuestion>,
    ) -> Option<oneshot::Receiver<Option<StartAnswers>>> {
        let (mut inner, (asker, answer)) = (self.lock(), oneshot::channel());
        let open = inner
            .open
            .get_mut(&session)
            .filter(|it| it.outbound.capacity() >= OUTBOUND_QUEUE / 2)?;
        open.start_askers.retain(|_, asker| !asker.is_closed());
        open.last_question += 1;
        let number = open.last_question;
        open.start_askers.insert(number, asker);
        inner
            .send(session, Message::CanStart(CanStart { number, questions }))
            .then_some(answer)
    }

    pub(crate) fn answer_about_starts(
        &self,
        session: SessionId,
        StartAnswered { number, answers }: StartAnswered,
    ) {
        let mut inner = self.lock();
        if let Some(asker) = inner
            .open
            .get_mut(&session)
            .and_then(|it| it.start_askers.remove(&number))
        {
            // It may have given up.
            let _ = asker.send(answers);
        }
    }

    /// The newest session of each node.
    pub(crate) fn by_node(&self) -> BTreeMap<NodeId, SessionId> {
        self.lock()
            .open
            .iter()
            .map(|(id, open)| (open.node.clone(), *id))
            .collect()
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

    /// Also drops the facts of this leadership.
    pub(crate) fn close_all(&self) {
        let mut inner = self.lock();
        for session in Vec::from_iter(inner.open.keys().copied()) {
            inner.close(session);
        }
        inner.pacer = Pacer::default();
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
    fn step(&mut self, input: Input<'_>) {
        let outputs = self.pacer.step(self.origin.elapsed(), input);
        self.execute(outputs);
    }

    /// Repeats a step until it must wait. `now` stays the same while facts are paid for by the clock, so the time that
    /// sending takes uses up the budget too, and the lock is not held for longer than one burst.
    fn repeat(
        &mut self,
        now: Instant,
        step: fn(&mut Inner, Duration) -> Vec<Output>,
    ) -> Option<Instant> {
        let now = now.saturating_duration_since(self.origin);
        loop {
            let outputs = step(self, now);
            let at = self.execute(outputs)?;
            if at > now {
                return Some(self.origin + at);
            }
        }
    }

    /// Returns when to repeat the step.
    fn execute(&mut self, outputs: Vec<Output>) -> Option<Duration> {
        let mut repeat_at = None;
        for output in outputs {
            match output {
                Output::Pace(session, pace) => {
                    self.send(session, Message::Pace(encode_pace(pace)));
                }
                Output::Assignments(session, assignments) => {
                    self.send(session, Message::Assignments((&assignments).into()));
                }
                Output::Facts(session, facts) => {
                    self.send_facts(session, &facts);
                    // The facts may list a task as ready that the routes mark as a canary. A full set waits for its
                    // pass, because all sessions need one after an election.
                    let unsent = self.open.get(&session).and_then(|it| it.routing.as_ref());
                    if unsent.is_some_and(|it| !it.is_complete()) {
                        self.send_routing(session);
                    }
                }
                Output::RepeatAt(at) => repeat_at = Some(at),
            }
        }
        repeat_at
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

    fn send_facts(&mut self, session: SessionId, facts: &Delivery) {
        if !self.open.contains_key(&session) {
            return;
        }
        let (facts, cost) = super::facts::encode(facts);
        self.step(Input::FactsSent(cost));
        self.send(session, facts);
    }

    fn routing_pass(&mut self) {
        let (mut items, mut sessions) = (0, 0);
        for _ in 0..self.routing_turns.len() {
            if items >= ROUTING_PASS_ITEMS || sessions >= ROUTING_PASS_SESSIONS {
                return;
            }
            let Some(session) = self.routing_turns.pop_front() else {
                return;
            };
            let Some(open) = self.open.get(&session) else {
                continue;
            };
            let Some(unsent) = &open.routing else {
                continue;
            };
            // An agent that is behind gets one update once it has caught up.
            if open.outbound.capacity() < OUTBOUND_QUEUE / 2 {
                self.routing_turns.push_back(session);
                continue;
            }
            (items, sessions) = (items + unsent.changes(), sessions + 1);
            self.flush(session);
        }
    }

    /// Sends all that waits for a session. The facts come first, because a route needs its tasks.
    fn flush(&mut self, session: SessionId) {
        self.step(Input::Flush(session));
        self.send_routing(session);
    }

    fn send_routing(&mut self, session: SessionId) {
        let open = self.open.get_mut(&session);
        if let Some(unsent) = open.and_then(|open| open.routing.take()) {
            for part in wire::routing::split(&unsent.into_update()) {
                self.send(session, Message::Routing(part));
            }
        }
    }

    fn close(&mut self, session: SessionId) {
        if let Some(open) = self.open.remove(&session) {
            open.closed.cancel();
            self.step(Input::Closed(session));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::assignment::AssignmentChange;
    use std::sync::Arc;

    impl Sessions {
        pub(crate) fn open_for_test(&self, swarm: Swarm) -> Opened {
            let welcome = |_: &[String], _| Message::Welcome(Default::default());
            let pace = (Agent::Current, swarm);
            self.open(&"a".into(), None, Held::default(), pace, welcome)
        }
    }

    fn facts(session: SessionId, index: u64) -> Update {
        Update {
            index,
            sessions: vec![(session, Arc::new(["net".into()].into()))],
            ..Update::default()
        }
    }

    #[test]
    fn an_agent_keeps_within_the_deadlines_of_a_swarm_that_shrinks() {
        let swarm = |nodes| Swarm {
            period: leader::HEARTBEAT_PERIOD * if nodes > 1000 { 2 } else { 1 },
            window: pacing::window(nodes),
        };
        let sessions = Sessions::default();
        let mut agent = sessions.open_for_test(swarm(5000));
        let (mut pace, mut messages) = (
            encode_pace(swarm(5000).pace(Agent::Current, &"a".into())),
            0,
        );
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
        let mut agent = sessions.open_for_test(Swarm::default());
        let mut now = Instant::now();
        let last = 10 * OUTBOUND_QUEUE as u64;
        for index in 1..=last {
            sessions.inform(facts(agent.id, index));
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
            Message::FactBatches(folded),
            Message::Assignments(_),
        ] = &sent[..]
        else {
            panic!("{sent:?}");
        };
        assert_eq!(folded.end.as_ref().map(|it| it.index), Some(last));

        sessions.inform(facts(agent.id, last + 1));
        assert_eq!(sessions.send_facts(now), None, "alone they do not wait");
        assert!(agent.outbound.try_recv().is_ok());
    }

    #[test]
    fn routes_follow_earlier_facts_and_are_merged_for_a_slow_agent() {
        let sessions = Sessions::default();
        let mut agent = sessions.open_for_test(Swarm::default());
        let update = |index| RoutingUpdate {
            index,
            complete: index == 1,
            ..RoutingUpdate::default()
        };
        let mut now = Instant::now();
        sessions.inform(facts(agent.id, 0));
        let last = 10 * OUTBOUND_QUEUE as u64;
        for index in 1..=last {
            sessions.route(agent.id, update(index));
            now = sessions.send_routes(now).unwrap_or(now);
        }
        let mut read = || {
            let sent = std::iter::from_fn(|| agent.outbound.try_recv().ok()?.ok()?.message);
            sent.collect::<Vec<Message>>()
        };
        let routing = |index| Message::Routing((&update(index)).into());
        let sent = read();
        assert!(matches!(sent[1], Message::FactBatches(_)), "{sent:?}");
        assert_eq!(sent[2], routing(1), "the first does not wait");
        assert_eq!(sessions.send_routes(now), None);
        assert_eq!(read(), [routing(last)]);
    }

    #[test]
    fn a_full_set_of_routes_waits_for_its_pass() {
        let sessions = Sessions::default();
        let agent = sessions.open_for_test(Swarm::default());
        let update = RoutingUpdate {
            complete: true,
            ..RoutingUpdate::default()
        };
        sessions.route(agent.id, update);
        sessions.inform(facts(agent.id, 0));
        sessions.lock().step(Input::Flush(agent.id));
        assert_eq!(agent.outbound.len(), 2, "the welcome and the facts");
        sessions.send_routes(Instant::now());
        assert_eq!(agent.outbound.len(), 3);
    }

    #[test]
    fn routes_for_many_agents_are_sent_in_passes() {
        let sessions = Sessions::default();
        let agents =
            [(); ROUTING_PASS_SESSIONS + 1].map(|()| sessions.open_for_test(Swarm::default()));
        for agent in &agents {
            sessions.route(agent.id, RoutingUpdate::default());
        }
        let served = || agents.iter().filter(|it| it.outbound.len() == 2).count();
        let now = Instant::now();
        let later = sessions.send_routes(now).unwrap();
        assert_eq!(sessions.send_routes(now), Some(later));
        assert_eq!(served(), ROUTING_PASS_SESSIONS);
        assert_eq!(sessions.send_routes(later), None);
        assert_eq!(served(), agents.len());
    }

    #[test]
    fn a_flood_of_assignments_is_merged_and_arrives_in_order() {
        let sessions = Sessions::default();
        let mut agent = sessions.open_for_test(Swarm::default());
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
