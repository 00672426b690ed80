//! The real loops on a copy of the state, with simulated agents. A run also ends with the copy's [`store::Budget`].

use super::agents;
use crate::Limits;
use crate::agenda::Agenda;
use crate::loops::{self, Decided};
use model::id::ID_BYTES;
use model::{
    Change, DesiredState, IdSource, Proposal, ServiceId, SlotKey, Task, TaskId, TaskState,
    Timestamp,
};
use std::collections::BTreeSet;
use store::{Changed, Dirty, Event, Store};

/// The maximum number of decisions in a plan. A service update takes about four per batch of its parallelism; the
/// limit only stops plans that never converge.
pub const MAX_PASSES: usize = 20_000;

/// The maximum number of new slots in a plan, which takes about 30 MiB.
pub const MAX_NEW_SLOTS: u64 = 10_000;

/// A decision that adds slots counts as at least this many. A job may add one at a time, and each of its decisions goes
/// through all slots so far.
const MIN_SLOTS_PER_DECISION: u64 = 50;

/// How often the decisions of a plan may go through a task: some seconds. An update of 1,500 tasks, one at a time, fits.
const MAX_TASK_VISITS: usize = 20_000_000;

/// The number of consecutive wake-ups without a change after which the state counts as converged. Restart windows and
/// monitoring periods also expire without a change.
const MAX_IDLE: usize = 32;

/// Sequential IDs for simulated objects, so that the same state always yields the same plan.
#[derive(Clone, Default)]
pub(crate) struct SequentialIds(u64);

impl IdSource for SequentialIds {
    fn next_id(&mut self) -> [u8; ID_BYTES] {
        self.0 += 1;
        let mut bytes = [0; ID_BYTES];
        bytes[ID_BYTES - 8..].copy_from_slice(&self.0.to_be_bytes());
        bytes
    }
}

fn serves(view: &Store, task: &Task) -> bool {
    let node = task.placed_on().and_then(|id| view.node(id));
    node.is_some_and(|node| crate::facts::serves(task, node))
}

fn is_job(task: &Task) -> bool {
    task.desired == DesiredState::Complete
}

fn slot_of(task: &Task) -> (ServiceId, SlotKey) {
    (task.service.clone(), task.slot_key())
}

/// A copy of the state with its own clock.
pub(crate) struct Simulation<'a> {
    pub(crate) now: Timestamp,
    limits: &'a Limits,
    pub(crate) ids: SequentialIds,
    due: Agenda<ServiceId, Timestamp>,
    dirty: Dirty,
    loop_state: loops::LoopState,
    /// The tasks that changed since the agents last ran.
    changed_tasks: BTreeSet<TaskId>,
    /// The slots of the jobs that do not complete.
    kept_jobs: BTreeSet<(ServiceId, SlotKey)>,
    /// What is left of [`MAX_NEW_SLOTS`].
    pub(crate) room: u64,
    /// Counts towards [`MAX_TASK_VISITS`].
    pub(crate) visits: usize,
    /// The services that had no task to serve after one of theirs was stopped.
    pub(crate) interrupted: BTreeSet<ServiceId>,
    pub(crate) state: &'a mut Store,
}

impl Simulation<'_> {
    pub(crate) fn new<'a>(
        state: &'a mut Store,
        now: Timestamp,
        limits: &'a Limits,
        ids: SequentialIds,
    ) -> Simulation<'a> {
        Simulation {
            now,
            limits,
            ids,
            due: Agenda::default(),
            dirty: Dirty::everything(),
            loop_state: loops::LoopState::default(),
            changed_tasks: state.tasks().map(|task| task.id.clone()).collect(),
            kept_jobs: BTreeSet::new(),
            room: MAX_NEW_SLOTS,
            visits: 0,
            interrupted: BTreeSet::new(),
            state,
        }
    }

    /// Keeps the jobs that have a node running, and the tasks that replace them, instead of completing them.
    pub(crate) fn keep_jobs_running(&mut self) {
        let jobs = self.state.tasks().filter(|it| is_job(it));
        let running = jobs.filter(|it| it.placed_on().is_some() && !it.status.state.is_terminal());
        self.kept_jobs = running.map(|it| slot_of(it)).collect();
    }

    fn is_kept_running(&self, id: &TaskId) -> bool {
        self.state.task(id).is_some_and(|task| {
            is_job(task)
                && task.status.state == TaskState::Running
                && self.kept_jobs.contains(&slot_of(task))
        })
    }

    /// Runs until the state converges. If that is too much work, returns the passes after which it stopped.
    pub(crate) fn run(&mut self) -> Option<usize> {
        self.run_to(None)
    }

    /// Runs until its clock shows `end`. Returns `None` if that is too much work.
    pub(crate) fn run_until(&mut self, end: Timestamp) -> Option<()> {
        let has_ended = self.run_to(Some(end)).is_none() && self.room > 0;
        self.now = self.now.max(end);
        has_ended.then_some(())
    }

    fn run_to(&mut self, end: Option<Timestamp>) -> Option<usize> {
        let mut idle = 0;
        for pass in 0..MAX_PASSES {
            if self.visits > MAX_TASK_VISITS || self.state.is_out_of_budget() {
                return Some(pass);
            }
            let decided = self.decide();
            let mut changed_tasks = std::mem::take(&mut self.changed_tasks);
            changed_tasks.retain(|id| !self.is_kept_running(id));
            let reports = agents::reports(self.state, self.now, &changed_tasks);
            let moved = !reports.is_empty() || decided;
            if !reports.is_empty() {
                // Agents report only valid transitions. If one were refused, the loops would just see no change.
                let _ = self.apply(reports);
            }
            if moved {
                idle = 0;
                continue;
            }
            let next = self.due.first()?;
            idle += 1;
            if end.map_or(idle > MAX_IDLE, |end| next > end) {
                return None;
            }
            self.now = self.now.max(next);
        }
        Some(MAX_PASSES)
    }

    /// Runs the loops once. Returns whether anything changed.
    fn decide(&mut self) -> bool {
        loops::mark_due(&mut self.due, self.now, &mut self.dirty);
        if self.dirty.is_empty() {
            return false;
        }
        let dirty = self.dirty.take();
        let tasks = |id| self.state.tasks_of_service(id).count();
        self.visits += dirty.services.iter().map(tasks).sum::<usize>();
        let mut limits = *self.limits;
        let new_slots = &mut limits.orchestrator.new_slots_per_decision;
        *new_slots = self.room.min(*new_slots);
        let Decided {
            proposals,
            wake,
            postponed,
        } = loops::decide(
            self.now,
            None,
            self.state,
            &mut self.ids,
            &limits,
            &mut self.loop_state,
            &dirty,
        );
        self.due.extend(wake);
        self.dirty.services.extend(postponed);
        let added = proposals.iter().flatten().filter(|it| self.adds_slot(it));
        let added = added.count() as u64;
        if added > 0 {
            self.room = self.room.saturating_sub(added.max(MIN_SLOTS_PER_DECISION));
        }
        let mut changed = false;
        for changes in proposals {
            match self.apply(changes) {
                Ok(()) => changed = true,
                Err(_) => self.dirty.everything = true,
            }
        }
        changed
    }

    /// The slots of global services do not count, because the nodes limit them.
    fn adds_slot(&self, change: &Change) -> bool {
        let Change::CreateTask(new) = change else {
            return false;
        };
        let slot = SlotKey::Replica(new.slot);
        new.slot > 0 && self.state.tasks_in_slot(&new.service, &slot).is_empty()
    }

    /// Commits changes as one entry.
    pub(crate) fn apply(&mut self, changes: Vec<Change>) -> Result<(), model::Refusal> {
        let index = self.state.index() + 1;
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let applied = self.state.apply(index, &[proposal]);
        let mut with_stops = BTreeSet::new();
        for event in &applied.events {
            self.dirty.note(event);
            if let Event::Task(Changed { id, old, new, .. }) = event {
                self.changed_tasks.insert(id.clone());
                if let (Some(old), Some(new)) = (old, new)
                    && serves(self.state, old)
                    && !new.is_wanted()
                {
                    with_stops.insert(&old.service);
                }
            }
        }
        for id in with_stops {
            let mut tasks = self.state.tasks_of_service(id);
            if !tasks.any(|task| serves(self.state, task)) {
                self.interrupted.insert(id.clone());
            }
        }
        applied.outcomes.into_iter().collect()
    }
}
