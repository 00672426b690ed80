//! The event loop around the worker: feeds it inputs, writes the journal and runs its actions.

mod blocked;
mod pending;

use crate::actions::{Actions, STARTS_PER_CORE, now};
use crate::executor::Executor;
use crate::journal::Journal;
use crate::link::Link;
use crate::session::{Connector, Resume, message};
use crate::status::{AgentStatus, Leave};
use crate::worker::{Action, Existing, Input, Outcome, Output, Worker};
use blocked::Blocked;
use model::assignment::Assignments;
use model::{NodeId, TaskId, TaskStatus};
use pending::PendingWork;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wire::pb::dispatcher as pb;
use wire::pb::dispatcher::to_manager::Message as ToManager;

/// Events that can queue up while the driver writes the journal. Beyond that, senders block.
const EVENT_QUEUE: usize = 4096;
/// Events that share one journal write.
const EVENT_BATCH: usize = 1024;
/// How long the progress of tasks is held back while others are starting, so that they share one journal write, one
/// report and one entry of the Raft log. An entry costs the managers about as much as a start costs the node. The last
/// start ends the wait.
pub(crate) const PROGRESS_HOLD: Duration = Duration::from_millis(100);
/// How long a stopping daemon waits for the leader to commit its departure. A commit takes milliseconds, or some
/// hundred with busy disks. After the timeout, closing the session has the same effect.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Sequence number for reports that need no acknowledgement. The worker's numbers start at 1.
const NO_ACK_SEQUENCE: u64 = 0;

/// The agent's configuration and dependencies.
pub struct AgentConfig {
    /// This node's ID, for logging. The leader sends it again.
    pub node: NodeId,
    /// The stored value of [`AgentStatus::epoch`].
    pub epoch: u64,
    /// Initial manager addresses, as `host:port`.
    pub managers: Vec<String>,
    /// Opens connections to managers.
    pub connector: Arc<dyn Connector>,
    /// Creates and runs containers.
    pub executor: Arc<dyn Executor>,
    /// Stores the state that survives a restart.
    pub journal: Arc<dyn Journal>,
}

/// An input to the driver.
pub(crate) enum Event {
    Up {
        node: NodeId,
        outbound: mpsc::Sender<pb::ToManager>,
    },
    Down,
    Assignments(pb::Assignments),
    Reported(u64),
    Outcome(TaskId, Outcome),
    /// A start has ended, but its outcome follows later. The work that was held for it need not wait any longer.
    StartEnded,
}

/// Why the agent did not start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The journal cannot be read.
    #[error("the agent's journal cannot be read")]
    Journal(#[source] io::Error),
}

/// A running agent. Dropping it stops the agent; tasks keep running.
#[derive(Debug)]
pub struct AgentHandle {
    status: watch::Sender<AgentStatus>,
    leave: watch::Sender<Leave>,
    end: CancellationToken,
    work: Option<(JoinHandle<()>, JoinHandle<()>)>,
}

impl AgentHandle {
    /// The status of the session with the leader.
    pub fn status(&self) -> watch::Receiver<AgentStatus> {
        self.status.subscribe()
    }

    /// Notifies the leader of a shutdown. For [`Leave::Daemon`], returns once the leader has committed it, or cannot.
    /// When that follows [`Leave::Host`], it means that all tasks have stopped.
    pub async fn leave(&self, what: Leave) {
        let mut status = self.status.subscribe();
        self.leave.send_replace(what);
        if what != Leave::Daemon {
            return;
        }
        let over = |status: &AgentStatus| status.left || status.leader.is_none();
        if tokio::time::timeout(LEAVE_TIMEOUT, status.wait_for(over))
            .await
            .is_err()
        {
            tracing::warn!("the leader did not acknowledge the daemon's shutdown");
        }
    }

    /// Stops the agent and waits until it no longer calls the executor. Tasks keep running.
    pub async fn shutdown(mut self) {
        self.end.cancel();
        if let Some((link, driver)) = self.work.take() {
            // A task that panicked has stopped too.
            let _ = link.await;
            let _ = driver.await;
        }
    }
}

impl Drop for AgentHandle {
    fn drop(&mut self) {
        self.end.cancel();
    }
}

/// Starts an agent: restores its state from the journal and the executor, then keeps a session with the leader.
///
/// # Errors
/// When the journal cannot be read.
pub async fn run(config: AgentConfig) -> Result<AgentHandle, RunError> {
    let journal = Arc::clone(&config.journal);
    let records = isolation::plain::spawn_blocking(move || journal.load()).await;
    let records = records
        .map_err(io::Error::other)
        .and_then(|loaded| loaded)
        .map_err(RunError::Journal)?;
    let (events, inbox) = mpsc::channel(EVENT_QUEUE);
    let status = watch::Sender::new(AgentStatus {
        managers: config.managers,
        epoch: config.epoch,
        ..AgentStatus::default()
    });
    let leave = watch::Sender::new(Leave::No);
    let end = CancellationToken::new();
    let worker = Worker::new(records);
    let (resume, resumed) = watch::channel(Resume::between_sessions(&worker));
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let actions = Actions::new(
        Arc::clone(&config.executor),
        events.clone(),
        cores * STARTS_PER_CORE,
    );
    let driver = Driver {
        worker,
        actions,
        journal: config.journal,
        resume,
        outbound: None,
        wake: None,
        held_until: None,
        blocked: Blocked::default(),
        end: end.clone(),
    };
    let link = Link {
        connector: config.connector,
        executor: Arc::clone(&config.executor),
        resume: resumed,
        status: status.clone(),
        leave: leave.subscribe(),
        events,
    };
    tracing::debug!(node = %config.node, "starting the agent");
    let found = config.executor.existing().await;
    let driver = isolation::plain::spawn(driver.run(found, inbox));
    let ended = end.clone();
    let link = isolation::plain::spawn(async move {
        // Dropping a session closes it.
        ended.run_until_cancelled(link.run()).await;
    });
    Ok(AgentHandle {
        status,
        leave,
        end,
        work: Some((link, driver)),
    })
}

struct Driver {
    worker: Worker,
    actions: Actions,
    journal: Arc<dyn Journal>,
    resume: watch::Sender<Resume>,
    outbound: Option<mpsc::Sender<pb::ToManager>>,
    /// When the worker's next tick is due. Monotonic, because the wall clock may be set back by hours.
    wake: Option<Instant>,
    /// When the pending work is done at the latest, if it is held back.
    held_until: Option<Instant>,
    blocked: Blocked,
    end: CancellationToken,
}

impl Driver {
    async fn run(mut self, found: Vec<(TaskId, Existing)>, inbox: mpsc::Receiver<Event>) {
        let end = self.end.clone();
        end.run_until_cancelled(self.serve(found, inbox)).await;
        self.actions.end().await;
    }

    async fn serve(&mut self, found: Vec<(TaskId, Existing)>, mut inbox: mpsc::Receiver<Event>) {
        for (id, container) in &found {
            if matches!(container, Existing::Running(_) | Existing::Checked(..)) {
                self.actions.watch(id);
                self.actions.watch_health(id);
                self.actions.watch_listeners(id, self.worker.status(id));
            }
        }
        let mut pending = PendingWork::default();
        self.step(Input::Found(found), &mut pending);
        self.execute(&mut pending).await;
        let mut events = Vec::with_capacity(EVENT_BATCH);
        loop {
            let due = [
                self.wake,
                self.held_until
                    .or(self.blocked.until())
                    .or(pending.report_at),
            ];
            let sleep = due.into_iter().flatten().min();
            tokio::select! {
                count = inbox.recv_many(&mut events, EVENT_BATCH) => {
                    if count == 0 {
                        return;
                    }
                }
                () = tokio::time::sleep_until(sleep.unwrap_or_else(Instant::now)), if sleep.is_some() => {}
            }
            for event in events.drain(..) {
                self.take(event, &mut pending);
            }
            if self.wake.is_some_and(|at| at <= Instant::now()) {
                self.wake = None;
                self.step(Input::Tick, &mut pending);
            }
            if !self.holds(&pending) {
                self.execute(&mut pending).await;
            }
        }
    }

    /// Whether the pending work waits for the starts in progress: see [`PROGRESS_HOLD`].
    fn holds(&mut self, pending: &PendingWork) -> bool {
        let now = Instant::now();
        let until = self.held_until.unwrap_or(now + PROGRESS_HOLD);
        let holds = until > now && self.actions.is_starting() && pending.is_only_progress();
        self.held_until = holds.then_some(until);
        holds
    }

    fn take(&mut self, event: Event, pending: &mut PendingWork) {
        match event {
            Event::Up { node, outbound } => {
                self.outbound = Some(outbound);
                self.step(Input::SessionUp { node }, pending);
            }
            Event::Down => {
                self.outbound = None;
                pending.statuses.clear();
                pending.need_complete = false;
                self.blocked.forget_reported();
                self.step(Input::SessionDown, pending);
                self.resume
                    .send_replace(Resume::between_sessions(&self.worker));
            }
            Event::Assignments(assignments) => match Assignments::try_from(assignments) {
                Ok(assignments) => {
                    self.step(Input::Assignments(assignments), pending);
                    self.resume.send_replace(Resume::of(&self.worker));
                }
                Err(error) => {
                    // A newer manager sent something that this version does not support. The next digest will differ.
                    tracing::error!(%error, "cannot decode assignments");
                }
            },
            Event::Reported(sequence) => self.step(Input::Reported { sequence }, pending),
            Event::Outcome(id, outcome) => {
                match &outcome {
                    Outcome::Started(_) => {
                        self.actions.watch(&id);
                        self.actions.watch_listeners(&id, None);
                    }
                    Outcome::Checked(_) => {
                        self.actions.watch(&id);
                        self.actions.watch_health(&id);
                        self.actions.watch_listeners(&id, None);
                    }
                    Outcome::Exited(_) => self.actions.end_reach(&id),
                    Outcome::Removed => self.actions.forget(&id),
                    _ => {}
                }
                self.step(Input::Did(id, outcome), pending);
            }
            Event::StartEnded => {}
        }
    }

    fn step(&mut self, input: Input, pending: &mut PendingWork) {
        let mut waits = false;
        let now = now();
        for output in self.worker.step(now, input) {
            match output {
                Output::Journal(writes) => {
                    waits = true;
                    writes
                        .into_iter()
                        .for_each(|write| pending.writes.add(write));
                }
                // A start that needs no write of its own does not wait for other tasks' writes.
                Output::Do(action @ Action::Start(_)) if !waits => self.actions.begin(action),
                Output::Do(action) => pending.actions.push(action),
                Output::Report { sequence, statuses } => {
                    pending.sequence = sequence;
                    pending.statuses.extend(statuses);
                }
                Output::NeedComplete => pending.need_complete = true,
                Output::WakeAt(at) => self.wake = Some(Instant::now() + at.since(now)),
            }
        }
    }

    /// Persists all steps of the pass in one write, then runs the rest of the batch. If the write fails, the batch is
    /// kept and grows until a write succeeds, and only stops and removals go on.
    async fn execute(&mut self, pending: &mut PendingWork) {
        if !pending.writes.is_empty() && !self.write(pending).await {
            let new_statuses = self.blocked.new_statuses(pending, &self.worker);
            self.report(NO_ACK_SEQUENCE, &new_statuses);
            // The task that has filled the disk must still be able to end.
            for action in pending.take_endings() {
                self.actions.begin(action);
            }
            return;
        }
        self.blocked.written(pending, &self.worker);
        pending.writes = Default::default();
        for action in pending.actions.drain(..) {
            self.actions.begin(action);
        }
        // Each report costs the leader two messages, and the next state usually follows within milliseconds.
        let now = Instant::now();
        if pending.is_intermediate() && *pending.report_at.get_or_insert(now + PROGRESS_HOLD) > now
        {
            return;
        }
        let pending = std::mem::take(pending);
        let statuses: Vec<_> = pending.statuses.into_iter().collect();
        self.report(pending.sequence, &statuses);
        self.blocked.sent(&statuses);
        if pending.need_complete {
            self.send(ToManager::NeedComplete(pb::NeedComplete {}));
        }
    }

    /// Writes the batch to the journal and returns whether that succeeded. After a failure, retries wait for a delay.
    async fn write(&mut self, pending: &PendingWork) -> bool {
        if self.blocked.until().is_some_and(|at| at > Instant::now()) {
            return false;
        }
        let (journal, writes) = (Arc::clone(&self.journal), pending.writes.list());
        let written = isolation::plain::spawn_blocking(move || journal.write(&writes)).await;
        match written.map_err(io::Error::other).and_then(|result| result) {
            Ok(()) => true,
            Err(error) => {
                self.blocked.failed(&error, Instant::now());
                false
            }
        }
    }

    fn report(&self, sequence: u64, statuses: &[(TaskId, TaskStatus)]) {
        if !statuses.is_empty() {
            let report = wire::dispatcher::report(sequence, statuses);
            self.send(ToManager::Report(report));
        }
    }

    /// A full queue means that the leader is not reading. The link detects that too and closes the session. Messages
    /// dropped here are sent again in the next session.
    fn send(&self, text: ToManager) {
        if let Some(outbound) = &self.outbound
            && let Err(error) = outbound.try_send(message(text))
        {
            tracing::debug!(%error, "a message to the leader is dropped");
        }
    }
}
