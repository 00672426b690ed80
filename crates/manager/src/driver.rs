//! The loop around the leader: one task that feeds [`Leader::step`] and carries out what it says.
//!
//! Group commit: while one entry is under way, proposals gather for the next one. The replicated state changes in
//! [`crate::machine`]; what an entry did comes from there, in order, and so does the outcome of our own proposals.

mod admission;
mod batch;
mod handle;

use handle::Command;
pub(crate) use handle::{DriverHandle, ProposalError};

use crate::clock::Clock;
use crate::dispatcher::{Sessions, ask_host};
use crate::leader::{Input, Leader, Limits, Output, ProposalToken, RequestToken};
use crate::machine::{AppliedEntry, Machine};
use crate::random::OsIds;
use admission::Admission;
use batch::{Batch, InFlight, Origin};
use consensus::{Leadership, ProposeError, Raft};
use model::control::{ControlError, Written};
use model::node::ManagerStatus;
use model::{Change, NodeId, Proposal, Refusal, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event, MAX_STATE_BYTES};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use wire::log::formats;

/// Commands that may wait for the driver; more make their senders wait.
const COMMAND_QUEUE: usize = 4096;
/// Commands that share a look at the queue of proposals: what arrives together is committed together.
const COMMANDS_AT_ONCE: usize = 256;
/// Pause before this manager believes that it leads again after Raft refused a proposal: the word that it does not
/// lead is on its way.
const BELIEVE_AGAIN: Duration = Duration::from_millis(50);
/// Pause before a loop hears that older managers would not understand what it wants: it wants the same again at once.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);
/// After an entry, agents' reports wait so many times as long as the leader needed for it, up to a limit. The loops look at whole
/// services, so the larger these are, and the busier the host is, the more reports share an entry.
const REPORTS_PAUSE_FACTOR: u32 = 10;
const LONGEST_REPORTS_PAUSE: Duration = Duration::from_millis(250);

pub(crate) struct Driver {
    machine: Arc<Machine>,
    raft: Raft,
    sessions: Arc<Sessions>,
    leader: Leader,
    clock: Clock,
    ids: OsIds,
    /// The term in which this manager leads.
    leading: Option<u64>,
    requests: BTreeMap<RequestToken, oneshot::Sender<Result<Written, ControlError>>>,
    next_request: u64,
    batch: Batch,
    in_flight: Option<InFlight>,
    /// No entry of reports alone is proposed earlier.
    next_reports: Instant,
    /// Bytes of the largest entry.
    max_entry: usize,
    wake: Option<Timestamp>,
    finished: mpsc::Sender<(u64, ProposeError)>,
    /// Hosts that answer though their daemon does not.
    answers: mpsc::Sender<Input>,
    /// The format that was proposed last; entries behind that proposal may have it.
    raising: u32,
    /// Proposals of the leader that were not admitted, until it is told.
    refused: Vec<(ProposalToken, Refusal)>,
    refused_later: mpsc::UnboundedSender<(ProposalToken, Refusal)>,
}

impl Driver {
    /// Starts the driver; it ends when all handles are gone.
    pub(crate) fn start(
        machine: Arc<Machine>,
        applied: mpsc::UnboundedReceiver<AppliedEntry>,
        raft: Raft,
        sessions: Arc<Sessions>,
        limits: Limits,
        max_entry: usize,
    ) -> (DriverHandle, tokio::task::JoinHandle<()>) {
        let (commands, inbox) = mpsc::channel(COMMAND_QUEUE);
        let (finished, failures) = mpsc::channel(1);
        let (answers, answering) = mpsc::channel(COMMAND_QUEUE);
        let (refused_later, refusals) = mpsc::unbounded_channel();
        let driver = Driver {
            leader: Leader::new(limits),
            clock: Clock::start(),
            ids: OsIds,
            leading: None,
            requests: BTreeMap::new(),
            next_request: 0,
            batch: Batch::default(),
            in_flight: None,
            next_reports: Instant::now(),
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
        };
        let task = tokio::spawn(driver.run(inbox, applied, failures, answering, refusals));
        (DriverHandle::new(commands, limits), task)
    }

    async fn run(
        mut self,
        mut inbox: mpsc::Receiver<Command>,
        mut applied: mpsc::UnboundedReceiver<AppliedEntry>,
        mut failures: mpsc::Receiver<(u64, ProposeError)>,
        mut answering: mpsc::Receiver<Input>,
        mut refusals: mpsc::UnboundedReceiver<(ProposalToken, Refusal)>,
    ) {
        let mut readable = self.raft.readable();
        let mut leadership = self.raft.leadership();
        let mut members = self.machine.members();
        // The members that were recovered from disk are no change.
        members.mark_changed();
        let mut commands = Vec::with_capacity(COMMANDS_AT_ONCE);
        self.follow_leadership(&mut leadership);
        loop {
            let now = Instant::now();
            let held = [self.flush(now), self.sessions.send_facts(now)];
            let held = held.into_iter().flatten().min();
            let sleep = self.wake.map(|at| self.clock.until(at));
            tokio::select! {
                // What was applied comes first: decisions are made on it.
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
                changed = readable.changed() => match changed {
                    Ok(()) => self.raise_format(),
                    Err(_) => return,
                },
                changed = members.changed() => match changed {
                    Ok(()) => self.members_changed(),
                    Err(_) => return,
                },
                () = tokio::time::sleep(sleep.unwrap_or_default()), if sleep.is_some() => {
                    self.wake = None;
                    self.step(Input::Tick);
                }
                () = tokio::time::sleep_until(held.unwrap_or(now)), if held.is_some() => {}
                count = inbox.recv_many(&mut commands, COMMANDS_AT_ONCE) => {
                    if count == 0 {
                        return;
                    }
                    // Whoever sent them may have heard before this task that this manager leads.
                    self.follow_leadership(&mut leadership);
                    commands.drain(..).for_each(|command| self.command(command));
                }
            }
            self.follow_leadership(&mut leadership);
            self.tell_refused();
        }
    }

    /// Begins or ends to lead, as Raft says.
    fn follow_leadership(&mut self, leadership: &mut watch::Receiver<Leadership>) {
        let now = {
            let state = leadership.borrow_and_update();
            let serves = state.i_lead && self.machine.broken().is_none();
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
            self.raise_format();
            self.step(Input::BecameLeader);
            self.sync_managers();
        }
    }

    fn lose_leadership(&mut self) {
        tracing::info!("this manager does not lead the cluster any more");
        self.leading = None;
        self.wake = None;
        self.raising = 0;
        self.refused.clear();
        self.step(Input::LostLeadership);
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
        let now = self.clock.now();
        let outputs = {
            let view = self.machine.view();
            self.leader.step(now, input, &view, &mut self.ids)
        };
        for output in outputs {
            self.carry_out(output);
        }
    }

    fn carry_out(&mut self, output: Output) {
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
                    // The client may be gone.
                    let _ = reply.send(result);
                }
            }
            Output::Assign {
                session,
                assignments,
                ..
            } => self.sessions.assign(session, &assignments),
            Output::Inform { session, facts, .. } => self.sessions.inform(session, facts),
            Output::Reported {
                session, sequence, ..
            } => self.sessions.reported(session, sequence),
            Output::CloseSession { session, .. } => self.sessions.close(session),
            Output::Left { session, .. } => self.sessions.left(session),
            Output::AskHost {
                node,
                addr,
                witness,
            } => ask_host(node, addr, witness, self.answers.clone()),
            Output::WakeAt(at) => self.wake = Some(at),
        }
    }

    /// The format that all managers read by the time that the next entry is applied.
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

    /// A client hears at once, when this step is over; a loop after a pause.
    fn refuse(&mut self, token: ProposalToken, refusal: Refusal, is_request: bool) {
        if is_request {
            self.refused.push((token, refusal));
            return;
        }
        tracing::warn!(%refusal, "a decision has to wait");
        let later = self.refused_later.clone();
        tokio::spawn(async move {
            tokio::time::sleep(REFUSED_PAUSE).await;
            // The driver may be gone.
            let _ = later.send((token, refusal));
        });
    }

    fn tell_refused(&mut self) {
        while !self.refused.is_empty() {
            let refused = std::mem::take(&mut self.refused).into_iter();
            let outcomes = refused.map(|(token, refusal)| (token, Err(refusal)));
            self.settle(outcomes.collect());
        }
    }

    /// Proposals that never got into the log.
    fn settle(&mut self, outcomes: Vec<(ProposalToken, Result<(), Refusal>)>) {
        let index = self.machine.view().index();
        self.step(Input::Committed {
            index,
            outcomes,
            events: Vec::new(),
        });
    }

    /// Once all managers read a newer format, it may be written.
    fn raise_format(&mut self) {
        let readable = (*self.raft.readable().borrow()).min(formats::NEWEST);
        if self.leading.is_some() && readable > self.format().max(formats::OLDEST) {
            tracing::info!(
                format = readable,
                "all managers read a newer format of the log"
            );
            self.raising = readable;
            self.propose(vec![Change::RaiseFormat { format: readable }], None);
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
            // The agent has to look for the leader.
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

    /// Makes one entry of what has gathered, unless one is under way. Returns when to call again, if it is too early.
    fn flush(&mut self, now: Instant) -> Option<Instant> {
        if self.in_flight.is_some() || self.leading.is_none() {
            return None;
        }
        if now < self.next_reports && self.batch.has_only_statuses() {
            return Some(self.next_reports);
        }
        let format = self.format();
        let (in_flight, entry) = self.batch.take(format, self.max_entry)?;
        let batch = in_flight.batch;
        self.in_flight = Some(in_flight);
        let (raft, finished) = (self.raft.clone(), self.finished.clone());
        tokio::spawn(async move {
            if let Err(error) = raft.propose(entry).await {
                // The driver may be gone.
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
        self.tell_roles(&events.events);
        let began = Instant::now();
        self.step(Input::Committed {
            index,
            outcomes,
            events: events.events.clone(),
        });
        let pause = (began.elapsed() * REPORTS_PAUSE_FACTOR).min(LONGEST_REPORTS_PAUSE);
        self.next_reports = Instant::now() + pause;
    }

    /// A node whose role changed has to renew its certificate.
    fn tell_roles(&self, events: &[Event]) {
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

    /// Raft did not take the batch, or cannot say what became of it.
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
        tokio::time::sleep(BELIEVE_AGAIN).await;
    }

    fn members_changed(&mut self) {
        let addrs = self.raft.members().into_iter().map(|member| member.addr);
        self.sessions.managers_changed(addrs.collect());
        if self.leading.is_some() {
            self.sync_managers();
        }
    }

    /// Writes into the nodes who is a member of the Raft group: membership itself is Raft's own, and the leader that
    /// changed it may be gone before it wrote it down.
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
