//! Maintains one session with the current leader.

use crate::driver::Event;
use crate::examining::Examining;
use crate::executor::Executor;
use crate::facts;
use crate::heartbeats::Heartbeats;
use crate::logs::{Subscriptions, kept};
use crate::routing::Routing;
use crate::search::{Input, Output, Search};
use crate::session::{self, Connector, Resume, Session, SessionError, message};
use crate::status::{AgentStatus, Leave};
use crate::uplink::Uplink;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use model::network::Facts;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_agent::Message as ToAgent;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// Default heartbeat period: a quarter of the 2 s after which a node counts as silent.
const HEARTBEAT_PERIOD: Duration = Duration::from_millis(500);
/// Minimum heartbeat period, whatever the leader requests.
const HEARTBEAT_FLOOR: Duration = Duration::from_millis(20);
/// Maximum wait for this node's turn at another manager, whatever the leader requests.
const MAX_RECONNECT_DELAY: Duration = Duration::from_secs(60);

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
    outbound: mpsc::Sender<pb::ToManager>,
    logs: Subscriptions,
    examining: Examining,
    routing: Routing,
    facts: facts::Receiver,
    period: watch::Sender<Duration>,
    /// The delay of this node's turn at the next leader, and the window of all turns.
    turn: (Duration, Duration),
}

type SentDuration = Option<wire::pb::objects::Duration>;

/// The leader's address, if a manager that is not the leader supplied it.
type Hint = Option<String>;

/// A stopped agent must not leave its connection open.
impl Drop for Link {
    fn drop(&mut self) {
        self.connector.note_session(None);
    }
}

impl Link {
    /// Runs until it is dropped or the driver stops.
    pub(crate) async fn run(self) {
        let origin = Instant::now();
        let mut hint: Hint = None;
        let mut search = Search::default();
        let mut held = pb::HeldFacts::default();
        // After leaving, another session would mark this node as up again.
        while !self.events.is_closed() && !self.status.borrow().left {
            let found = self
                .find_leader(&mut search, origin, hint.take(), &held)
                .await;
            match found {
                Ok(session) => {
                    (hint, search) = self.keep(session, &mut held, origin).await;
                }
                Err(next_at) => sleep_until(next_at).await,
            }
        }
    }

    /// Runs one pass of the search, whose times count from `origin`. If it fails, returns when to begin the next.
    async fn find_leader(
        &self,
        search: &mut Search,
        origin: Instant,
        hint: Hint,
        facts: &pb::HeldFacts,
    ) -> Result<Session, Instant> {
        let mut attempts = FuturesUnordered::new();
        let known = self.status.borrow().managers.clone();
        let mut heard = self.connector.hint();
        let announced = heard.borrow_and_update().clone();
        let mut input = Input::Begin(hint.into_iter().chain(announced).chain(known).collect());
        let mut why = String::from("no manager is known");
        loop {
            let mut wake = None;
            for output in search.step(origin.elapsed(), input) {
                match output {
                    Output::Ask { addr, timeout } => attempts.push(self.ask(facts, addr, timeout)),
                    Output::WakeAt(at) => wake = Some(origin + at),
                    Output::PassFailed {
                        is_refused,
                        next_at,
                    } => {
                        self.status.send_if_modified(|status| {
                            let news = status.error != why || status.refused != is_refused;
                            status.error = why;
                            status.refused = is_refused;
                            news
                        });
                        return Err(origin + next_at);
                    }
                }
            }
            input = tokio::select! {
                Some((addr, result)) = attempts.next() => match result {
                    Ok(session) => return Ok(session),
                    Err(error) => {
                        tracing::debug!(%error, "no session");
                        why = error.to_string();
                        let is_news = || self.status.borrow().error != why;
                        if matches!(error, SessionError::BelowFloor { .. }) && is_news() {
                            tracing::error!("{why}");
                        }
                        Input::Failed(addr, error.into_failure())
                    }
                },
                Ok(()) = heard.changed() => {
                    let announced = heard.borrow_and_update().clone();
                    announced.map_or(Input::Tick, Input::Announced)
                }
                () = sleep_until(wake.unwrap_or(origin)), if wake.is_some() => Input::Tick,
            };
        }
    }

    fn ask(
        &self,
        facts: &pb::HeldFacts,
        addr: String,
        timeout: Duration,
    ) -> BoxFuture<'_, (String, Result<Session, SessionError>)> {
        let mut resume = self.resume.borrow().clone();
        resume.epoch = self.status.borrow().epoch;
        let facts = facts.clone();
        Box::pin(async move {
            let (connector, executor) = (&*self.connector, &*self.executor);
            let attempt = session::open(connector, executor, resume, facts, addr.clone(), timeout);
            (addr, attempt.await)
        })
    }

    /// Runs a session until it closes. Also returns the search for the next leader.
    async fn keep(
        &self,
        session: Session,
        held: &mut pb::HeldFacts,
        origin: Instant,
    ) -> (Hint, Search) {
        let Session {
            addr,
            channel,
            welcome,
            outbound,
            mut inbound,
            heard,
        } = session;
        tracing::info!(leader = %addr, "session with the leader");
        let kept_logs = kept::report(&*self.executor, channel.clone(), welcome.kept_logs_limit);
        self.connector.note_session(Some((addr.clone(), channel)));
        let uplink = Uplink::new(Arc::clone(&self.connector), &addr);
        self.status.send_modify(|status| {
            status.leader = Some(addr.clone());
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
            outbound: outbound.clone(),
            logs: Subscriptions::new(uplink, Arc::clone(&self.executor)),
            examining: Examining::new(Arc::clone(&self.executor), outbound.clone()),
            routing: Routing::new(Arc::clone(&self.executor), outbound.clone()),
            facts: facts::Receiver::new(std::mem::take(held)),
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
        let usage =
            crate::usage::report(&*self.executor, outbound.clone(), asked.period.subscribe());
        let beats = Heartbeats {
            outbound,
            period: asked.period.subscribe(),
            heard,
        };
        let listen = async {
            if self.events.send(up).await.is_err() {
                return (None, String::from("the agent is stopping"));
            }
            loop {
                match inbound.message().await {
                    Ok(Some(message)) => {
                        if let Some((hint, why)) = self.take(message, &mut asked).await {
                            return (hint, why.into());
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
            () = usage => (None, "the agent is stopping".into()),
            () = kept_logs => (None, "the agent is stopping".into()),
        };
        tracing::info!(%why, "the session was closed");
        self.connector.note_session(None);
        self.status.send_modify(|status| {
            status.leader = None;
            status.error = why;
        });
        // The receiver is only dropped at shutdown.
        let _ = self.events.send(Event::Down).await;
        *held = asked.facts.into_held();
        let (delay, window) = asked.turn;
        let search = Search::after_session(origin.elapsed(), asked.leader, delay, window);
        (hint.filter(|leader| !leader.is_empty()), search)
    }

    /// Handles a message. If that ends the session, returns whom to ask next, and the reason.
    async fn take(
        &self,
        message: pb::ToAgent,
        asked: &mut LeaderRequests,
    ) -> Option<(Hint, &'static str)> {
        let event = match message.message? {
            ToAgent::NotLeader(pb::NotLeader { leader }) => {
                return Some((Some(leader), "the manager is no longer the leader"));
            }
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
            ToAgent::CopyLogsStart(_) => {
                asked.logs.copy();
                return None;
            }
            ToAgent::Examine(examine) => {
                asked.examining.start(examine);
                return None;
            }
            ToAgent::CanStart(questions) => {
                asked.examining.answer(questions);
                return None;
            }
            ToAgent::Reboot(pb::Reboot { order }) => {
                let status = self
                    .executor
                    .reboot(order.and_then(|order| order.try_into().ok()));
                // Without an answer, the leader asks again.
                let _ = asked
                    .outbound
                    .try_send(session::message(ToManager::RebootStatus((&status).into())));
                return None;
            }
            ToAgent::OpenTunnel(open) => {
                self.connector.answer_tunnel(&asked.leader, open.ticket);
                return None;
            }
            ToAgent::Assignments(assignments) => Event::Assignments(assignments),
            ToAgent::FactBatches(mut part) => {
                if !self.executor.reads_facts() {
                    part.chunks.clear();
                }
                let was_current = asked.facts.is_current();
                let facts = asked.facts.take(part, &|| self.executor.facts());
                // The next session begins with all facts. If those fail too, asking again would only load the leader.
                let needs_all = was_current && facts.is_err();
                self.inform(facts);
                return needs_all.then(|| {
                    (
                        Some(asked.leader.clone()),
                        "a change of network facts cannot be decoded",
                    )
                });
            }
            ToAgent::Routing(part) => {
                asked.routing.take(part);
                return None;
            }
            ToAgent::Reported(reported) => Event::Reported(reported.sequence),
            ToAgent::Left(_) => {
                self.status.send_modify(|status| status.left = true);
                return Some((None, "the leader knows that this node shuts down"));
            }
            ToAgent::Welcome(_) | ToAgent::NeedInventory(_) | ToAgent::Alive(_) => return None,
        };
        // The receiver is only dropped at shutdown.
        let _ = self.events.send(event).await;
        None
    }

    /// Bypasses the driver's queue: facts must not wait for the journal.
    fn inform(&self, facts: std::io::Result<Option<Facts>>) {
        match facts {
            Ok(Some(facts)) => self.executor.inform(facts),
            Ok(None) => {}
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
        self.connector.note_window(window);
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
