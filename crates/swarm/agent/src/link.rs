//! Maintains one session with the current leader.

use crate::driver::Event;
use crate::examining::Examining;
use crate::executor::Executor;
use crate::heartbeats::Heartbeats;
use crate::logs::Subscriptions;
use crate::session::{self, Connector, Resume, Session, SessionError, message};
use crate::status::{AgentStatus, Leave};
use crate::uplink::Uplink;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use model::network::Facts;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, watch};
use wire::facts::Summary;
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_agent::Message as ToAgent;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// Initial backoff after no session could be opened.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Maximum backoff, which bounds how late a node notices that a leader is back.
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Default heartbeat period: a quarter of the 2 s after which a node counts as silent.
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(500);
/// Minimum heartbeat period, whatever the leader requests.
const HEARTBEAT_FLOOR: Duration = Duration::from_millis(20);
/// How long managers must refuse this node before it counts as removed. A newly elected leader may not know of a node
/// that has just joined, and removal is irreversible.
const REFUSAL_PERIOD: Duration = Duration::from_secs(2);
/// Maximum wait for this node's turn at another manager, whatever the leader requests.
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(60);
/// Maximum managers to try concurrently. A cluster seldom has more than seven.
const MAX_ATTEMPTS: usize = 16;

pub(crate) struct Link {
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) resume: watch::Receiver<Resume>,
    pub(crate) status: watch::Sender<AgentStatus>,
    /// The shutdown to announce to the leader.
    pub(crate) leave: watch::Receiver<Leave>,
    pub(crate) events: mpsc::Sender<Event>,
}

/// The state of the leader's requests other than assignments. It is dropped with the session.
struct LeaderRequests {
    leader: String,
    logs: Subscriptions,
    examining: Examining,
    /// The summary of network facts that was sent to the leader, kept until the leader responds.
    known: Option<Summary>,
    period: watch::Sender<Duration>,
    /// The delay of this node's turn at the next leader, and the window of all turns.
    turn: (Duration, Duration),
}

type SentDuration = Option<wire::pb::objects::Duration>;

/// The leader's address, if a manager that is not the leader supplied it.
type Hint = Option<String>;

/// In a large swarm, nodes take turns at a new leader. Between its turns, a node keeps asking its last leader, because
/// only its own session may have ended.
struct Turn {
    /// It is forgotten when it says that it no longer leads.
    last_leader: Option<String>,
    /// When the last session ended.
    lost_at: Instant,
    at: Instant,
    /// The time from one turn of a node to its next, so that managers get attempts at an even rate even if all fail.
    window: Duration,
}

impl Turn {
    fn is_last_leader(&self, addr: &str) -> bool {
        self.last_leader.as_deref() == Some(addr)
    }
}

/// A stopped agent must not leave its connection open.
impl Drop for Link {
    fn drop(&mut self) {
        self.connector.note_session(None);
    }
}

impl Link {
    /// Runs until it is dropped or the driver stops.
    pub(crate) async fn run(self) {
        let mut pause = BACKOFF_MIN;
        let mut hint: Hint = None;
        let mut refused_since = None;
        let mut turn = Turn {
            last_leader: None,
            lost_at: Instant::now(),
            at: Instant::now(),
            window: Duration::ZERO,
        };
        // Facts change only in a session, so one summary serves all attempts to open the next.
        let summary = || self.executor.facts().map(|facts| Summary::of(&facts));
        let mut known = summary();
        // After leaving, another session would mark this node as up again.
        while !self.events.is_closed() && !self.status.borrow().left {
            match self
                .find_leader(hint.take(), known.as_ref(), &mut turn, &mut refused_since)
                .await
            {
                Some(session) => {
                    refused_since = None;
                    pause = BACKOFF_MIN;
                    (hint, turn) = self.keep(session, known).await;
                    known = summary();
                }
                None => {
                    // With a single manager, nothing has waited for the turn yet.
                    tokio::time::sleep_until(turn.at.into()).await;
                    turn.at = (turn.at + turn.window).max(Instant::now());
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(BACKOFF_MAX);
                }
            }
        }
    }

    /// Tries all known managers. In a small swarm it does so concurrently, so that hosts that are down cause no delay.
    async fn find_leader(
        &self,
        hint: Hint,
        facts: Option<&Summary>,
        turn: &mut Turn,
        refused_since: &mut Option<Instant>,
    ) -> Option<Session> {
        let mut asked = BTreeSet::new();
        let mut attempts = FuturesUnordered::new();
        let known = self.status.borrow().managers.clone();
        let mut heard = self.connector.hint();
        let announced = heard.borrow_and_update().clone();
        let mut waiting = Vec::from_iter(hint.into_iter().chain(announced).chain(known));
        waiting.sort_by_key(|addr| !turn.is_last_leader(addr));
        let mut waiting = VecDeque::from(waiting);
        let mut why = String::from("no manager is known");
        let (mut refused, mut is_asking) = (None, false);
        loop {
            // In a large swarm, the handshakes count for more than the delay, and the first manager names the leader.
            while (turn.window.is_zero() || !is_asking)
                && let Some(addr) = waiting.pop_front()
            {
                if asked.len() < MAX_ATTEMPTS && asked.insert(addr.clone()) {
                    is_asking |= !turn.is_last_leader(&addr);
                    attempts.push(self.ask(facts, turn, addr));
                }
            }
            let result = tokio::select! {
                result = attempts.next() => result,
                // Attempts at addresses that are gone take seconds to fail.
                Ok(()) = heard.changed() => {
                    if let Some(addr) = heard.borrow_and_update().clone() {
                        waiting.push_front(addr);
                        is_asking = false;
                    }
                    continue;
                }
            };
            let error = match result {
                Some((_, Ok(session))) => return Some(session),
                Some((is_last_leader, Err(error))) => {
                    is_asking &= is_last_leader;
                    if is_last_leader && matches!(error, SessionError::NotLeader { .. }) {
                        turn.last_leader = None;
                    }
                    error
                }
                None => break,
            };
            tracing::debug!(%error, "no session");
            match &error {
                SessionError::NotLeader { leader, .. } => {
                    refused = Some(false);
                    if !leader.is_empty() {
                        waiting.push_front(leader.clone());
                    }
                }
                SessionError::Refused { .. } => refused = refused.or(Some(true)),
                _ => {}
            }
            why = error.to_string();
        }
        match refused {
            Some(true) => *refused_since = refused_since.or(Some(Instant::now())),
            Some(false) => *refused_since = None,
            None => {}
        }
        let refused = refused_since.is_some_and(|since| since.elapsed() >= REFUSAL_PERIOD);
        self.status.send_if_modified(|status| {
            let news = status.error != why || status.refused != refused;
            status.error = why;
            status.refused = refused;
            news
        });
        None
    }

    /// Also returns whether the manager is the last leader.
    fn ask(
        &self,
        facts: Option<&Summary>,
        turn: &Turn,
        addr: String,
    ) -> BoxFuture<'_, (bool, Result<Session, SessionError>)> {
        let mut resume = self.resume.borrow().clone();
        resume.epoch = self.status.borrow().epoch;
        let facts = facts.map(Summary::message);
        let is_last_leader = turn.is_last_leader(&addr);
        let Turn {
            lost_at,
            at,
            window,
            ..
        } = *turn;
        let until_turn = move || at.saturating_duration_since(Instant::now());
        Box::pin(async move {
            if !is_last_leader && !until_turn().is_zero() {
                tokio::time::sleep(until_turn()).await;
            }
            loop {
                let (connector, executor) = (&*self.connector, &*self.executor);
                let attempt = session::open(
                    connector,
                    executor,
                    resume.clone(),
                    facts.clone(),
                    addr.clone(),
                    window,
                );
                // Each pause is as long as the loss so far, so the attempts of all nodes thin out.
                match attempt.await {
                    Err(
                        SessionError::Connect { .. }
                        | SessionError::Timeout { .. }
                        | SessionError::Broken { .. },
                    ) if lost_at.elapsed().max(BACKOFF_MIN) < until_turn() => {}
                    result => return (is_last_leader, result),
                }
                tokio::time::sleep(lost_at.elapsed().max(BACKOFF_MIN)).await;
            }
        })
    }

    /// Runs a session until it closes. Also returns this node's turn at the next leader.
    async fn keep(&self, session: Session, known: Option<Summary>) -> (Hint, Turn) {
        let Session {
            addr,
            channel,
            welcome,
            outbound,
            mut inbound,
            heard,
        } = session;
        tracing::info!(leader = %addr, "session with the leader");
        let older_leader = (!welcome.answers_heartbeats).then(|| channel.clone());
        self.connector.note_session(Some((addr.clone(), channel)));
        let uplink = Uplink::new(Arc::clone(&self.connector), &addr);
        self.status.send_modify(|status| {
            status.leader = Some(addr.clone());
            status.hears_leave = welcome.hears_leave;
            status.epoch = welcome.epoch;
            status.error.clear();
            status.refused = false;
        });
        self.learn(welcome.managers);
        self.learn_role(welcome.role);
        let up = Event::Up {
            node: welcome.node.into(),
            outbound: outbound.clone(),
        };
        let mut asked = LeaderRequests {
            leader: addr,
            logs: Subscriptions::new(uplink, Arc::clone(&self.executor)),
            examining: Examining::new(Arc::clone(&self.executor), outbound.clone()),
            known,
            period: watch::Sender::new(period(welcome.heartbeat_period)),
            turn: self.learn_turn(welcome.reconnect_delay, welcome.reconnect_window),
        };
        let announce_shutdown = announce_shutdown(self.leave.clone(), outbound.clone());
        let mut followed = self.executor.follows();
        // An index applied before this session does not acknowledge facts sent in it.
        followed
            .iter_mut()
            .for_each(watch::Receiver::mark_unchanged);
        let follows = follows(followed, outbound.clone());
        let disk = report_disk(self.executor.disk_nearly_full(), outbound.clone());
        let beats = Heartbeats {
            outbound,
            period: asked.period.subscribe(),
            heard,
            older_leader,
        };
        let listen = async {
            if self.events.send(up).await.is_err() {
                return (None, String::from("the agent is stopping"));
            }
            loop {
                match inbound.message().await {
                    Ok(Some(message)) => {
                        if let Some(leader) = self.take(message, &mut asked).await {
                            return (Some(leader), "the manager is no longer the leader".into());
                        }
                    }
                    Ok(None) => return (None, "the leader closed the session".into()),
                    Err(status) => return (None, status.message().to_owned()),
                }
            }
        };
        let (hint, why) = tokio::select! {
            end = listen => end,
            why = beats.run() => (None, why.into()),
            () = announce_shutdown => (None, "the agent is stopping".into()),
            () = follows => (None, "the agent is stopping".into()),
            () = disk => (None, "the agent is stopping".into()),
        };
        tracing::info!(%why, "the session was closed");
        self.connector.note_session(None);
        self.status.send_modify(|status| {
            status.leader = None;
            status.error = why;
        });
        // The receiver is only dropped at shutdown.
        let _ = self.events.send(Event::Down).await;
        let (lost_at, (delay, window)) = (Instant::now(), asked.turn);
        let turn = Turn {
            last_leader: Some(asked.leader),
            lost_at,
            at: lost_at + delay,
            window,
        };
        (hint.filter(|leader| !leader.is_empty()), turn)
    }

    /// Handles a message. Returns the new leader's address (possibly empty) if this manager is no longer the leader.
    async fn take(&self, message: pb::ToAgent, asked: &mut LeaderRequests) -> Option<String> {
        let event = match message.message? {
            ToAgent::NotLeader(pb::NotLeader { leader }) => return Some(leader),
            ToAgent::Managers(pb::Managers { addrs }) => {
                self.learn(addrs);
                return None;
            }
            ToAgent::RoleChanged(pb::RoleChanged { role }) => {
                self.learn_role(role);
                return None;
            }
            ToAgent::Pace(pace) => {
                asked.period.send_replace(period(pace.heartbeat_period));
                asked.turn = self.learn_turn(pace.reconnect_delay, pace.reconnect_window);
                return None;
            }
            ToAgent::LogsStart(start) => {
                asked.logs.start(start);
                return None;
            }
            ToAgent::LogsStop(stop) => {
                asked.logs.stop(stop.subscription);
                return None;
            }
            ToAgent::Examine(examine) => {
                asked.examining.start(examine);
                return None;
            }
            ToAgent::OpenTunnel(open) => {
                self.connector.answer_tunnel(&asked.leader, open.ticket);
                return None;
            }
            ToAgent::Assignments(assignments) => Event::Assignments(assignments),
            ToAgent::Facts(facts) => {
                self.inform(facts, asked.known.take());
                return None;
            }
            ToAgent::Reported(reported) => Event::Reported(reported.sequence),
            ToAgent::Left(_) => {
                self.status.send_modify(|status| status.left = true);
                return Some(String::new());
            }
            ToAgent::Welcome(_) | ToAgent::NeedInventory(_) | ToAgent::Alive(_) => return None,
        };
        // The receiver is only dropped at shutdown.
        let _ = self.events.send(event).await;
        None
    }

    /// Bypasses the driver's queue: facts must not wait for the journal, nor be missing from the next summary.
    fn inform(&self, facts: pb::Facts, known: Option<Summary>) {
        let facts = match known {
            Some(known) => known.read(facts),
            None => Facts::try_from(facts),
        };
        match facts {
            Ok(facts) => self.executor.inform(facts),
            Err(error) => tracing::error!(%error, "cannot decode network facts"),
        }
    }

    /// Records the node's role. An unknown role comes from a newer manager and is ignored.
    fn learn_role(&self, role: i32) {
        match wire::dispatcher::read_role(role) {
            Ok(role) => {
                self.status.send_if_modified(|status| {
                    let news = status.role != Some(role);
                    status.role = Some(role);
                    news
                });
            }
            Err(error) => tracing::debug!(%error, "the manager sent no known role for this node"),
        }
    }

    fn learn_turn(&self, delay: SentDuration, window: SentDuration) -> (Duration, Duration) {
        let [delay, window] = [delay, window].map(|it| duration(it).min(MAX_RECONNECT_DELAY));
        self.connector.note_turn(delay, window);
        (delay, window)
    }

    fn learn(&self, managers: Vec<String>) {
        if !managers.is_empty() {
            self.status.send_if_modified(|status| {
                let news = status.managers != managers;
                status.managers = managers;
                news
            });
        }
    }
}

fn duration(sent: SentDuration) -> Duration {
    let sent = sent.unwrap_or_default();
    Duration::new(sent.seconds, sent.nanos.min(999_999_999))
}

fn period(asked: SentDuration) -> Duration {
    let asked = Some(duration(asked)).filter(|period| !period.is_zero());
    asked.unwrap_or(HEARTBEAT_PERIOD).max(HEARTBEAT_FLOOR)
}

/// Reports to the leader which facts the host's networks have applied. Returns only when the sender is dropped.
async fn follows(newest: Option<watch::Receiver<u64>>, outbound: mpsc::Sender<pb::ToManager>) {
    let Some(mut newest) = newest else {
        return std::future::pending().await;
    };
    while newest.changed().await.is_ok() {
        let index = *newest.borrow_and_update();
        // When the queue is full or closed the session ends anyway.
        let _ = outbound.try_send(message(ToManager::Follows(pb::Follows { index })));
    }
}

/// Tells the leader whether the disk is nearly full: at once, since that may have changed during the handshake, and at
/// each change. Returns only when the sender is dropped.
async fn report_disk(
    is_full: Option<watch::Receiver<bool>>,
    outbound: mpsc::Sender<pb::ToManager>,
) {
    let Some(mut is_full) = is_full else {
        return std::future::pending().await;
    };
    is_full.mark_changed();
    while is_full.changed().await.is_ok() {
        let beat = pb::Heartbeat {
            disk_nearly_full: Some(*is_full.borrow_and_update()),
            ..Default::default()
        };
        // When the queue is closed the session ends anyway.
        let _ = outbound.send(message(ToManager::Heartbeat(beat))).await;
    }
}

/// Announces shutdowns to the leader. Returns only when the sender is dropped.
async fn announce_shutdown(
    mut leave: watch::Receiver<Leave>,
    outbound: mpsc::Sender<pb::ToManager>,
) {
    let mut announced = Leave::No;
    while let Ok(news) = leave.wait_for(|leave| *leave != announced).await {
        announced = *news;
        let what = match announced {
            Leave::No => pb::Leave::Unspecified,
            Leave::Daemon => pb::Leave::Daemon,
            Leave::Host => pb::Leave::Host,
        };
        let beat = pb::Heartbeat {
            leave: what.into(),
            ..Default::default()
        };
        // When the queue is full or closed the session ends anyway.
        let _ = outbound.try_send(message(ToManager::Heartbeat(beat)));
    }
}
