//! The worker state machine: what a node does with its assignments. Pure; the same code runs in production and in
//! the simulator.
//!
//! Each task advances through ASSIGNED, ACCEPTED, PREPARING, READY (waits until it should run), STARTING and RUNNING,
//! and ends as COMPLETE, FAILED, REJECTED or SHUTDOWN. STARTING lasts until the health check passes, if there is one,
//! and until the task answers on its routes and listens where its predecessor did.
//! A container that becomes unhealthy later is stopped, and its task fails. With the label
//! `starling.unhealthy=unready` it keeps running instead, and its task is unready until the check passes again. A task
//! with data that has not been healthy yet is [spared for a while](patience).
//!
//! Invariants
//! - An older assignment is never applied after a newer one, also across restarts: the index is in the journal.
//! - A task that was given up (desired SHUTDOWN or higher, or no longer listed) is never started again.
//! - After a restart nothing is prepared or started until a manager has sent a complete set, because earlier tasks may
//!   have been replaced elsewhere. Running containers keep running.
//! - A start or an exit is journaled before it is reported to the manager.
//! - Secrets, configs and credentials are in memory only. A task that uses any is prepared once they have arrived, and
//!   again after a restart, since the executor also keeps them only in memory.

mod assign;
mod entry;
mod orphans;
mod outbox;
mod patience;
#[cfg(test)]
pub(crate) mod tests;
mod types;

pub use types::{
    Action, Checks, Existing, Exit, Failure, Health, Input, JournalRecord, JournalWrite, Listeners,
    Outcome, Output, SecretsAndConfigs, TaskRecord,
};

use entry::{Entry, Next, ReportState};
use model::assignment::HeldAssignments;
use model::{TaskId, TaskStatus, Timestamp};
use orphans::Orphans;
use outbox::Outbox;
use patience::Attempts;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Delay before the complete assignments are requested again, if they did not arrive or could not be applied.
const COMPLETE_RETRY: Duration = Duration::from_secs(1);

/// A node's tasks.
#[derive(Debug)]
pub struct Worker {
    /// The time of the last step on this host's clock.
    last: Timestamp,
    /// Log index of the newest applied assignments.
    index: u64,
    index_unwritten: bool,
    entries: BTreeMap<TaskId, Entry>,
    /// Secrets and configs of this node's tasks: in memory only, never in the journal.
    secrets_and_configs: SecretsAndConfigs,
    /// Tasks that wait for a secret or a config.
    lacking: BTreeSet<TaskId>,
    orphans: Orphans,
    attempts: Attempts,
    /// Whether the containers that existed at startup are known.
    found: bool,
    /// Whether a complete set has been applied since this process started.
    synced: bool,
    /// No assignments of the current session have been applied yet.
    awaits_first: bool,
    /// A session is up.
    session: bool,
    outbox: Outbox,
    /// When to request the complete set, after a digest mismatch or a stale set.
    ask_complete_at: Option<Timestamp>,
    /// Tasks affected by this step.
    touched: BTreeSet<TaskId>,
    /// Tasks that wait for a retry, or that their health check spares for now.
    waiting: BTreeSet<TaskId>,
    /// Tasks whose records must be deleted from the journal.
    deleted: Vec<TaskId>,
}

impl Worker {
    /// Restores a worker from its journal. It waits for [`Input::Found`].
    pub fn new(journal: Vec<JournalRecord>) -> Worker {
        let mut worker = Worker {
            last: Timestamp::default(),
            index: 0,
            index_unwritten: false,
            entries: BTreeMap::new(),
            secrets_and_configs: SecretsAndConfigs::new(),
            lacking: BTreeSet::new(),
            orphans: Orphans::default(),
            attempts: Attempts::default(),
            found: false,
            synced: false,
            awaits_first: false,
            session: false,
            outbox: Outbox::default(),
            ask_complete_at: None,
            touched: BTreeSet::new(),
            waiting: BTreeSet::new(),
            deleted: Vec::new(),
        };
        for record in journal {
            match record {
                JournalRecord::Index(index) => worker.index = worker.index.max(index),
                JournalRecord::Task(task) => {
                    worker
                        .entries
                        .insert(task.task.id.clone(), Entry::restored(*task));
                }
            }
        }
        worker.attempts = Attempts::restore(&mut worker.entries);
        worker
    }

    /// Log index of the newest applied assignments, sent at the start of a session.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The assignments that a new session need not resend. `None` after a restart, because the journal lacks
    /// credentials and secrets.
    pub fn held(&self) -> Option<HeldAssignments> {
        let entries = self.entries.iter();
        let tasks = entries.filter_map(|(id, entry)| Some((id.clone(), entry.listed?)));
        self.synced.then(|| HeldAssignments {
            tasks: tasks.collect(),
            secrets_and_configs: self.secrets_and_configs.keys().cloned().collect(),
        })
    }

    /// The tasks that this node has, without their registry credentials.
    pub fn inventory(&self) -> model::assignment::Inventory {
        let tasks = self.entries.iter().map(|(id, entry)| {
            let mut task = entry.task.clone();
            task.registry_auth = None;
            (id.clone(), (task, entry.status.clone()))
        });
        let tasks = tasks.collect();
        model::assignment::Inventory { tasks }
    }

    /// The current status of every known task.
    pub fn statuses(&self) -> impl Iterator<Item = (&TaskId, &TaskStatus)> {
        self.entries.iter().map(|(id, entry)| (id, &entry.status))
    }

    /// The current status of a task, if it is known.
    pub fn status(&self, task: &TaskId) -> Option<&TaskStatus> {
        self.entries.get(task).map(|entry| &entry.status)
    }

    /// Processes one input and returns the outputs in order. `now` is this host's clock, which may be set back.
    pub fn step(&mut self, now: Timestamp, input: Input) -> Vec<Output> {
        let back = self.last.since(now);
        if !back.is_zero() {
            self.shift_deadlines(back);
        }
        self.last = now;
        match input {
            Input::Found(containers) => self.found(now, containers),
            Input::SessionUp { .. } => self.session_up(),
            Input::SessionDown => self.session_down(),
            Input::Assignments(assignments) => self.assign(now, assignments),
            Input::Reported { sequence } => {
                let done = self.outbox.acknowledge(now, sequence);
                self.mark_reported(done, ReportState::Acknowledged);
            }
            Input::Did(id, outcome) => self.apply_outcome(now, id, outcome),
            Input::Tick => {}
        }
        let overdue = self.outbox.overdue(now);
        self.mark_reported(overdue, ReportState::Due);
        self.outputs(now)
    }

    /// Shifts all deadlines after the clock was set back, so that no wait gets longer.
    fn shift_deadlines(&mut self, by: Duration) {
        let retries = self.entries.values_mut().map(|entry| &mut entry.retry_at);
        let times = retries.chain([&mut self.ask_complete_at]);
        for at in times.flatten() {
            *at = *at - by;
        }
        for entry in self.entries.values_mut() {
            entry.checked_at = entry.checked_at - by;
        }
        self.orphans.shift_deadlines(by);
        self.outbox.shift_deadlines(by);
    }

    fn found(&mut self, now: Timestamp, containers: Vec<(TaskId, Existing)>) {
        if std::mem::replace(&mut self.found, true) {
            return;
        }
        let mut containers: BTreeMap<_, _> = containers.into_iter().collect();
        for (id, entry) in &mut self.entries {
            entry.adopt(containers.remove(id), now);
        }
        for (id, container) in containers {
            self.orphans.keep(id, container);
        }
        self.touch_all();
    }

    fn session_up(&mut self) {
        self.session = true;
        self.awaits_first = true;
        self.outbox.clear();
        self.ask_complete_at = None;
        // The new leader may never have seen what the old one acknowledged.
        for entry in self.entries.values_mut() {
            entry.report_state = ReportState::Due;
        }
        self.touch_all();
    }

    fn session_down(&mut self) {
        self.session = false;
        self.outbox.lose_session();
        self.ask_complete_at = None;
    }

    fn apply_outcome(&mut self, now: Timestamp, id: TaskId, outcome: Outcome) {
        if self.orphans.apply_outcome(&id, &outcome, now) {
            return;
        }
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.apply_outcome(outcome, now);
            self.touched.insert(id);
        }
    }

    fn mark_reported(&mut self, tasks: Vec<(TaskId, u64)>, report_state: ReportState) {
        for (id, sequence) in tasks {
            let Some(entry) = self.entries.get_mut(&id) else {
                continue;
            };
            // A later report covers any change since then.
            if entry.report_state == ReportState::Sent(sequence) {
                entry.report_state = report_state;
                self.touched.insert(id);
            }
        }
    }

    fn touch_all(&mut self) {
        self.touched = self.entries.keys().cloned().collect();
    }

    fn outputs(&mut self, now: Timestamp) -> Vec<Output> {
        if !self.found {
            self.touched.clear();
            return Vec::new();
        }
        let touched = self.take_touched(now);
        let actions = self.actions(now, &touched);
        let mut outputs = Vec::new();
        let writes = self.writes(&touched);
        if !writes.is_empty() {
            outputs.push(Output::Journal(writes));
        }
        outputs.extend(actions.into_iter().map(Output::Do));
        outputs.extend(self.report(now, &touched));
        if self.session && self.ask_complete_at.is_some_and(|at| at <= now) {
            self.ask_complete_at = Some(now + COMPLETE_RETRY);
            outputs.push(Output::NeedComplete);
        }
        outputs.extend(self.deadline().map(Output::WakeAt));
        outputs
    }

    fn take_touched(&mut self, now: Timestamp) -> BTreeSet<TaskId> {
        let mut touched = std::mem::take(&mut self.touched);
        let due = |entry: &Entry| entry.due().is_none_or(|at| at <= now);
        let entries = &self.entries;
        self.waiting.retain(|id| {
            let waits = entries.get(id).is_some_and(|entry| !due(entry));
            if !waits {
                touched.insert(id.clone());
            }
            waits
        });
        touched
    }

    /// Stops come first, because they may free resources that a start needs.
    fn actions(&mut self, now: Timestamp, touched: &BTreeSet<TaskId>) -> Vec<Action> {
        let mut actions = Vec::new();
        for id in touched {
            let Some(entry) = self.entries.get_mut(id) else {
                continue;
            };
            let next = entry.next(now, self.synced, &self.secrets_and_configs);
            self.attempts.note(entry);
            if entry.lacks_secret_or_config {
                self.lacking.insert(id.clone());
            } else {
                self.lacking.remove(id);
            }
            match next {
                Next::Wait => {}
                Next::Do(action) => actions.push(action),
                Next::Forget => {
                    self.entries.remove(id);
                    self.deleted.push(id.clone());
                    continue;
                }
            }
            if entry.due().is_some() {
                self.waiting.insert(id.clone());
            }
        }
        if !self.deleted.is_empty() {
            self.attempts.trim(&self.entries);
        }
        if self.synced {
            actions.extend(self.orphans.take_down(now));
        }
        actions.sort_by_key(|action| !matches!(action, Action::Stop(_)));
        actions
    }

    fn writes(&mut self, touched: &BTreeSet<TaskId>) -> Vec<JournalWrite> {
        let mut writes = Vec::new();
        for id in touched {
            if let Some(entry) = self.entries.get_mut(id).filter(|entry| entry.unwritten) {
                entry.unwritten = false;
                let record = JournalRecord::Task(Box::new(entry.record()));
                writes.push(JournalWrite::Put(record));
            }
        }
        writes.extend(self.deleted.drain(..).map(JournalWrite::Delete));
        if std::mem::take(&mut self.index_unwritten) {
            writes.push(JournalWrite::Put(JournalRecord::Index(self.index)));
        }
        writes
    }

    fn report(&mut self, now: Timestamp, touched: &BTreeSet<TaskId>) -> Option<Output> {
        if !self.session {
            return None;
        }
        let due = |id: &&TaskId| {
            let entry = self.entries.get(*id);
            entry.is_some_and(|entry| {
                entry.report_state == ReportState::Due && entry.listed.is_some()
            })
        };
        let tasks: Vec<TaskId> = touched.iter().filter(due).cloned().collect();
        if tasks.is_empty() {
            return None;
        }
        let sequence = self.outbox.send(now, tasks.clone());
        let mut statuses = Vec::with_capacity(tasks.len());
        for id in tasks {
            if let Some(entry) = self.entries.get_mut(&id) {
                entry.report_state = ReportState::Sent(sequence);
                // The texts quote the spec and the image, and Docker's client prints them as they are.
                let mut status = entry.status.clone();
                status.error = notation::text::printable(&status.error);
                status.message = notation::text::printable(&status.message);
                statuses.push((id, status));
            }
        }
        Some(Output::Report { sequence, statuses })
    }

    fn deadline(&self) -> Option<Timestamp> {
        let retry = self.waiting.iter().filter_map(|id| self.entries.get(id));
        let retry = retry.filter_map(Entry::due).min();
        let ask = self.ask_complete_at.filter(|_| self.session);
        [retry, self.orphans.deadline(), self.outbox.deadline(), ask]
            .into_iter()
            .flatten()
            .min()
    }
}
