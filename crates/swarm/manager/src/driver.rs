//! The event loop around the leader: one task that feeds inputs to [`Leader::step`] and executes its outputs.
//!
//! It uses group commit: while one entry is in flight, proposals accumulate for the next. [`crate::machine`] applies
//! entries to the replicated state and reports their events in order, along with the outcomes of our own proposals.

mod admission;
mod batch;
mod handle;
mod inbox;
mod pause;
mod slice;

use handle::Command;
pub(crate) use handle::{DriverHandle, ProposalError};

use crate::clock::Clock;
use crate::dispatcher::{Sessions, probe_host};
use crate::machine::{AppliedEntry, Machine};
use admission::Admission;
use batch::{Batch, InFlight, Origin};
use consensus::{Leadership, ProposeError, Raft};
use inbox::Inbox;
use leader::pacing::Swarm;
use leader::{Input, Leader, Limits, Output, ProposalToken, RequestToken};
use model::control::{ControlError, Written};
use model::node::ManagerStatus;
use model::{Change, NodeId, Proposal, Refusal, Timestamp};
use pause::ReportsPause;
use pki::random::OsIds;
use slice::TimeSlice;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event, MAX_STATE_BYTES};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use wire::log::formats;

/// The capacity of each command queue. Senders wait when it is full.
const COMMAND_QUEUE: usize = 4096;
/// The pause before this manager acts as leader again after Raft refused a proposal. The notification that it has lost
/// leadership may still be in transit.
const LEAD_AGAIN_PAUSE: Duration = Duration::from_millis(50);
/// The delay before a loop learns that older managers would not understand its proposal, which it retries immediately.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Driver {
    machine: Arc<Machine>,
    raft: Raft,
    sessions: Arc<Sessions>,
    leader: Leader,
    limits: Limits,
    clock: Clock,
    ids: OsIds,
    /// The term in which this manager is the leader.
    leading: Option<u64>,
    requests: BTreeMap<RequestToken, oneshot::Sender<Result<Written, ControlError>>>,
    next_request: u64,
    batch: Batch,
    in_flight: Option<InFlight>,
    reports_pause: ReportsPause,
    /// The maximum size of an entry in bytes.
    max_entry: usize,
    wake: Option<Timestamp>,
    finished: mpsc::Sender<(u64, ProposeError)>,
    /// The results of probing hosts whose daemon is unreachable.
    answers: mpsc::Sender<Input>,
    /// The most recently proposed format. Entries after that proposal may use it.
    raising: u32,
    /// Proposals that were not admitted and have not yet been reported to the leader.
    refused: Vec<(ProposalToken, Refusal)>,
    refused_later: mpsc::UnboundedSender<(ProposalToken, Refusal)>,
    routers_follow: watch::Sender<u64>,
}

impl Driver {
    /// Starts the driver. It stops when all handles are dropped.
    pub(crate) fn start(
        machine: Arc<Machine>,
        applied: mpsc::UnboundedReceiver<AppliedEntry>,
        raft: Raft,
        sessions: Arc<Sessions>,
        limits: Limits,
        max_entry: usize,
        own: NodeId,
    ) -> (DriverHandle, tokio::task::JoinHandle<()>) {
        let (commands, inbox) = inbox::channel(COMMAND_QUEUE);
        let (finished, failures) = mpsc::channel(1);
        let (answers, answering) = mpsc::channel(COMMAND_QUEUE);
        let (refused_later, refusals) = mpsc::unbounded_channel();
        let (routers_follow, followed) = watch::channel(0);
        let driver = Driver {
            leader: Leader::new(limits)
                .on_node(own)
                .checking_keys(crate::certificates::check_key)
                .isolating(|checks| isolation::catch(checks).map_err(|it| it.to_string())),
            limits,
            clock: Clock::start(),
            ids: OsIds,
            leading: None,
            requests: BTreeMap::new(),
            next_request: 0,
            batch: Batch::default(),
            in_flight: None,
            reports_pause: ReportsPause::new(Instant::now()),
            max_entry,
            wake: None,
            machine,
            raft,
            sessions,
            finished,
            answers,
            raising: 0,
            refused: Vec::new(),
            refused_later,
            routers_follow,
        };
        let task =
            isolation::plain::spawn(driver.run(inbox, applied, failures, answering, refusals));
        (DriverHandle::new(commands, limits, followed), task)
    }

    async fn run(
        mut self,
        mut inbox: Inbox<Command>,
        mut applied: mpsc::UnboundedReceiver<AppliedEntry>,
        mut failures: mpsc::Receiver<(u64, ProposeError)>,
        mut answering: mpsc::Receiver<Input>,
        mut refusals: mpsc::UnboundedReceiver<(ProposalToken, Refusal)>,
    ) {
        let mut common_format = self.raft.common_format();
        let mut leadership = self.raft.leadership();
        let mut members = self.raft.watch_members();
        // Members recovered from disk would not trigger a change notification.
        members.mark_changed();
        self.follow_leadership(&mut leadership);
        let mut slice = TimeSlice::default();
        loop {
            let now = Instant::now();
            let held = [
                self.flush(now),
                // Facts come first, or those of a lost host would wait for the end of a mass start.
                self.sessions.send_facts(now),
                self.sessions.send_held(now),
                self.sessions.send_routes(now),
            ];
            let held = held.into_iter().flatten().min();
            if self.sessions.are_facts_queued() {
                self.leader.facts_are_queued(self.clock.now());
            }
            slice.spend(now).await;
            self.note_if_all_read(&inbox);
            let sleep = self.wake.map(|at| self.clock.until(at));
            tokio::select! {
                // Handle applied entries first, because decisions depend on them.
                biased;
                entry = applied.recv() => match entry {
                    Some(entry) => self.applied(entry),
                    None => return,
                },
                Some((batch, error)) = failures.recv() => self.failed(batch, &error).await,
                Some(outcome) = answering.recv() => self.step(outcome),
                changed = leadership.changed() => match changed {
                    Ok(()) => {}
                    Err(_) => return,
                },
                Some(refusal) = refusals.recv() => self.refused.push(refusal),
                changed = common_format.changed() => match changed {
                    Ok(()) => self.raise_format(),
                    Err(_) => return,
                },
                changed = members.changed() => match changed {
                    Ok(()) => self.members_changed(),
                    Err(_) => return,
                },
                first = inbox.recv() => {
                    let Some(first) = first else {
                        return;
                    };
                    // The senders may have learned before this task that this manager is the leader.
                    self.follow_leadership(&mut leadership);
                    for (arrived, command) in inbox.batch(first) {
                        if let Some(arrived) = arrived {
                            self.leader.has_read_until(self.clock.at(arrived));
                        }
                        let began = Instant::now();
                        self.command(command);
                        slice.spend(began).await;
                    }
                }
                // Timers come last, because each step also does what is due.
                () = tokio::time::sleep(sleep.unwrap_or_default()), if sleep.is_some() => {
                    self.wake = None;
                    self.note_if_all_read(&inbox);
                    self.step(Input::Tick);
                }
                () = tokio::time::sleep_until(held.unwrap_or(now)), if held.is_some() => {}
            }
            if self.leading.is_some() && self.in_flight.is_none() && self.clock.is_outdated() {
                // Every time in the leader's memory is by the old clock, so it begins again as after an election.
                tracing::warn!(
                    "this host's clock was set: the leader begins again with the new time"
                );
                self.lose_leadership();
            }
            self.follow_leadership(&mut leadership);
            self.report_refused();
        }
    }

    fn note_if_all_read(&mut self, inbox: &Inbox<Command>) {
        if inbox.has_read_all_sessions() {
            self.leader.has_read_until(self.clock.now());
        }
    }

    /// Starts or stops acting as the leader, following Raft.
    fn follow_leadership(&mut self, leadership: &mut watch::Receiver<Leadership>) {
        let now = {
            let state = leadership.borrow_and_update();
            let serves = state.is_leader && self.machine.broken().is_none();
            serves.then_some(state.term)
        };
        if now == self.leading {
            return;
        }
        if self.leading.is_some() {
            self.lose_leadership();
        }
        if let Some(term) = now {
            tracing::info!(term, "this manager leads the cluster");
            self.leading = Some(term);
            self.clock = Clock::start();
            self.leader.has_read_until(self.clock.now());
            self.raise_format();
            self.step(Input::BecameLeader);
            // Members that come from a snapshot are announced before Raft lists them.
            self.members_changed();
        }
    }

    fn lose_leadership(&mut self) {
        tracing::info!("this manager is no longer the leader");
        self.leading = None;
        self.wake = None;
        self.raising = 0;
        self.refused.clear();
        self.step(Input::LostLeadership);
        self.routers_follow.send_replace(0);
        for origin in self.batch.clear() {
            origin.abandon();
        }
        for origin in self.in_flight.take().into_iter().flat_map(|f| f.origins) {
            origin.abandon();
        }
        for reply in std::mem::take(&mut self.requests).into_values() {
            let _ = reply.send(Err(ControlError::Unavailable(
                "the manager lost its leadership".into(),
            )));
        }
        self.sessions.close_all();
    }

    fn step(&mut self, input: Input) {
        // In this order, a pause between the two readings can only delay a scheduled run.
        let (wall, now) = (crate::clock::wall(), self.clock.now());
        let outputs = {
            let view = self.machine.view();
            self.leader.follow_wall_clock(now, wall, &view);
            self.leader.step(now, input, &view, &mut self.ids)
        };
        for output in outputs {
            self.execute(output);
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Propose { token, proposal } => match self.admit(&proposal) {
                Ok(()) => {
                    log_lost_nodes(&proposal);
                    self.batch.push(Origin::Leader(token), proposal);
                }
                Err(refusal) => self.refuse(token, refusal, proposal.request.is_some()),
            },
            Output::Reply { token, result } => {
                if let Some(reply) = self.requests.remove(&token) {
                    // The client may have disconnected.
                    let _ = reply.send(result);
                }
            }
            Output::Assign {
                session,
                assignments,
                ..
            } => self.sessions.assign(session, assignments),
            Output::Inform(update) => self.sessions.inform(update),
            Output::Route {
                session, update, ..
            } => self.sessions.route(session, update),
            Output::RoutersFollow(index) => {
                self.routers_follow.send_replace(index);
            }
            Output::Reported {
                session, sequence, ..
            } => self.sessions.reported(session, sequence),
            Output::CloseSession { session, .. } => self.sessions.close(session),
            Output::Left { session, .. } => self.sessions.left(session),
            Output::ProbeHost { node, addr, kind } => {
                probe_host(node, addr, kind, self.answers.clone())
            }
            Output::CheckRouter(check) => {
                let answers = self.answers.clone();
                isolation::plain::spawn(async move {
                    let answer = crate::check_router(check.router).await;
                    // The manager may be shutting down.
                    let _ = answers.send(Input::RouterChecked(check, answer)).await;
                });
            }
            Output::WakeAt(at) => self.wake = Some(at),
        }
    }

    /// The format that all managers can read by the time the next entry is applied.
    fn format(&self) -> u32 {
        self.machine.view().format().max(self.raising)
    }

    fn admit(&self, proposal: &Proposal) -> Result<(), Refusal> {
        let format = self.format();
        let behind = || {
            let members = self.raft.formats().into_iter();
            let behind = members.filter(|(_, reads)| *reads < formats::NEWEST);
            behind
                .map(|(member, _)| NodeId::from(member.node_id))
                .collect()
        };
        let admission = Admission {
            view: &self.machine.view(),
            format,
            max_state: MAX_STATE_BYTES,
            behind: &behind,
        };
        admission.admit(proposal)
    }

    /// Reports a refusal: to a client right after this step, to a loop after a pause.
    fn refuse(&mut self, token: ProposalToken, refusal: Refusal, is_request: bool) {
        if is_request {
            self.refused.push((token, refusal));
            return;
        }
        tracing::warn!(%refusal, "a proposal is postponed");
        let later = self.refused_later.clone();
        isolation::plain::spawn(async move {
            tokio::time::sleep(REFUSED_PAUSE).await;
            // The driver may have stopped.
            let _ = later.send((token, refusal));
        });
    }

    fn report_refused(&mut self) {
        while !self.refused.is_empty() {
            let refused = std::mem::take(&mut self.refused).into_iter();
            let outcomes = refused.map(|(token, refusal)| (token, Err(refusal)));
            self.settle(outcomes.collect());
        }
    }

    /// Reports the outcomes of proposals that never reached the log.
    fn settle(&mut self, outcomes: Vec<(ProposalToken, Result<(), Refusal>)>) {
        let index = self.machine.view().index();
        self.step(Input::Committed {
            index,
            outcomes,
            events: Vec::new(),
        });
    }

    /// Raises the log format once all managers can read a newer one. The floor's needs no such proof, and is the first
    /// proposal of a leadership: an old data root, a restored backup and a new swarm begin below it, and the leader's
    /// decisions rely on it.
    fn raise_format(&mut self) {
        let floor = model::feature::Release::OLDEST_IN_SWARM.format();
        let common_format = (*self.raft.common_format().borrow()).clamp(floor, formats::NEWEST);
        if self.leading.is_some() && common_format > self.format() {
            tracing::info!(
                format = common_format,
                "all managers support a newer log format"
            );
            self.raising = common_format;
            self.propose(
                vec![Change::RaiseFormat {
                    format: common_format,
                }],
                None,
            );
        }
    }

    fn command(&mut self, command: Command) {
        match command {
            Command::Write { request, reply } => {
                self.next_request += 1;
                let token = RequestToken(self.next_request);
                self.requests.insert(token, reply);
                self.step(Input::Request { token, request });
            }
            Command::Propose { changes, reply } => {
                if self.leading.is_some() {
                    self.propose(changes, Some(reply));
                } else {
                    let _ = reply.send(Err(ProposalError::Lost));
                }
            }
            Command::Session(input) if self.leading.is_some() => self.step(input),
            // The agent has to find the leader.
            Command::Session(Input::SessionOpened { session, .. }) => self.sessions.close(session),
            Command::Session(_) => {}
        }
    }

    fn propose(
        &mut self,
        changes: Vec<Change>,
        reply: Option<oneshot::Sender<Result<(), ProposalError>>>,
    ) {
        let proposal = Proposal {
            request: None,
            at: self.clock.now(),
            changes,
        };
        self.batch.push(Origin::Manager(reply), proposal);
    }

    /// Proposes the pending batch as one entry, unless one is in flight. Returns when to call again if it is too early.
    fn flush(&mut self, now: Instant) -> Option<Instant> {
        if self.in_flight.is_some() || self.leading.is_none() {
            return None;
        }
        if self.batch.has_only_statuses()
            && let Some(until) = self.reports_pause.end(now)
        {
            return Some(until);
        }
        let format = self.format();
        let (in_flight, entry) = self.batch.take(format, self.max_entry)?;
        let batch = in_flight.batch;
        self.in_flight = Some(in_flight);
        let (raft, finished) = (self.raft.clone(), self.finished.clone());
        isolation::plain::spawn(async move {
            if let Err(error) = raft.propose(entry).await {
                // The driver may have stopped.
                let _ = finished.send((batch, error)).await;
            }
        });
        None
    }

    fn applied(&mut self, entry: AppliedEntry) {
        if self.leading.is_none() {
            return;
        }
        let AppliedEntry {
            index,
            batch,
            outcomes,
            events,
        } = entry;
        let ours = self.in_flight.take_if(|f| f.batch == batch);
        let origins = ours.map(|f| f.origins).unwrap_or_default();
        let outcomes = origins.into_iter().zip(outcomes);
        let outcomes = outcomes.filter_map(|(origin, outcome)| origin.settle(outcome));
        let outcomes = outcomes.collect();
        self.send_role_changes(&events.events);
        self.send_pace();
        record_start_delays(&events.events);
        let began = Instant::now();
        self.step(Input::Committed {
            index,
            outcomes,
            events: events.events.clone(),
        });
        self.reports_pause.begin(began, Instant::now());
    }

    fn send_pace(&self) {
        let view = self.machine.view();
        self.sessions.follow(Swarm::of(&view, &self.limits));
    }

    /// Notifies nodes whose role changed, so that they renew their certificates.
    fn send_role_changes(&self, events: &[Event]) {
        for event in events {
            if let Event::Node(Changed {
                id,
                old: Some(old),
                new: Some(new),
                ..
            }) = event
                && old.role != new.role
                && let Some(session) = self.sessions.of_node(id)
            {
                self.sessions.role_changed(session, new.role);
            }
        }
    }

    /// Handles a batch that Raft rejected or whose outcome is unknown.
    async fn failed(&mut self, batch: u64, error: &ProposeError) {
        let Some(failed) = self.in_flight.take_if(|f| f.batch == batch) else {
            return;
        };
        tracing::warn!(%error, "a proposal failed");
        if let ProposeError::TooLarge { .. } = error {
            let refusal = Refusal::Invariant("the change is larger than a log entry may be");
            let origins = failed.origins.into_iter();
            let outcomes = origins.filter_map(|o| o.settle(Err(refusal.clone())));
            let outcomes = outcomes.collect();
            self.settle(outcomes);
            return;
        }
        self.in_flight = Some(failed);
        self.lose_leadership();
        tokio::time::sleep(LEAD_AGAIN_PAUSE).await;
    }

    fn members_changed(&mut self) {
        let addrs = self.raft.members().into_iter().map(|member| member.addr);
        self.sessions.managers_changed(addrs.collect());
        if self.leading.is_some() {
            self.sync_managers();
        }
    }

    /// Copies the Raft membership into the node objects. Raft owns the membership, and the leader that changed it may
    /// have failed before updating the nodes.
    fn sync_managers(&mut self) {
        let status = |member: consensus::Member| {
            let (raft_id, addr) = (member.raft_id, member.addr);
            (
                NodeId::from(member.node_id),
                ManagerStatus { raft_id, addr },
            )
        };
        let members: BTreeMap<NodeId, ManagerStatus> = self
            .raft
            .members()
            .into_iter()
            .filter(|m| m.voter)
            .map(status)
            .collect();
        let changes: Vec<Change> = {
            let view = self.machine.view();
            let stale = view.nodes().filter_map(|node| {
                let manager = members.get(&node.id);
                (node.manager.as_ref() != manager).then(|| Change::SetNodeManager {
                    id: node.id.clone(),
                    manager: manager.cloned(),
                })
            });
            stale.collect()
        };
        if !changes.is_empty() {
            self.propose(changes, None);
        }
    }
}

fn log_lost_nodes(proposal: &Proposal) {
    for change in &proposal.changes {
        if let Change::SetNodeStatus { id, status } = change
            && status.state == model::NodeState::Down
        {
            let probed = status.presence_port.is_some();
            tracing::warn!(node = %id, reason = %status.message, probed, "a node is down");
        }
    }
}

/// Records for each task that has begun to run how long ago it was created.
fn record_start_delays(events: &[Event]) {
    for event in events {
        if let Event::Task(Changed {
            old: Some(old),
            new: Some(new),
            ..
        }) = event
            && let (None, Some(at)) = (old.running_at, new.running_at)
        {
            let delay = at.since(new.meta.created_at).as_secs_f64();
            metrics::RECORDED.scheduling_delays.observe(delay);
        }
    }
}
