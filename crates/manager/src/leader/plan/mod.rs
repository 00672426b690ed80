//! What a write would lead to: the real loops on a copy of the state, with agents that do at once what they are told.
//! Pure. Of nodes that are equally good, another one may be taken in the end: that depends on which agent is faster.

mod agents;
pub(super) mod compare;

use super::Limits;
use super::loops::{self, Decided};
use super::requests::{self, Desk, Rejected};
use model::control::{ControlError, Write};
use model::id::ID_BYTES;
use model::plan::Plan;
use model::{Change, IdSource, NodeId, Proposal, ServiceId, TaskId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use store::{Changed, Dirty, Event, Store};

/// Decisions that a plan looks ahead at most. An update of a service takes about four for each step of its
/// parallelism; the bound is for what never comes to rest.
pub const MAX_ROUNDS: usize = 20_000;

/// Times in a row at which something was due and nothing changed, after which nothing is expected any more: windows
/// and monitoring times end without a change, too.
const MAX_IDLE: usize = 32;

/// What `write` would lead to, if nothing else happens. `state` is a copy.
///
/// # Errors
/// As the write itself, and for kinds of write that cannot be planned.
pub fn plan(
    mut state: Store,
    now: Timestamp,
    limits: &Limits,
    write: Write,
) -> Result<Plan, ControlError> {
    let subject = Subject::of(&write)?;
    let before = state.clone();
    let mut ids = Imagined::default();
    let mut desk = Desk {
        now,
        view: &state,
        ids: &mut ids,
    };
    let (changes, _) = requests::decide(&mut desk, write).map_err(|Rejected(e)| e)?;
    if matches!(subject, Subject::NoTask) {
        return Ok(Plan::default());
    }
    // What others wait for or replace anyway is not the write's doing.
    let mut without = before.clone();
    World::new(&mut without, now, limits, Imagined::default()).run();
    let without = compare::compare(&before, &without);

    let mut world = World::new(&mut state, now, limits, ids);
    world
        .apply(changes)
        .map_err(|refusal| ControlError::FailedPrecondition(refusal.to_string()))?;
    let came_to_rest = world.run();
    let mut plan = compare::compare(&before, &state);
    compare::leave_out(&mut plan, &without, subject.service(&before));
    plan.version = subject.version(&before);
    plan.fails = !plan.unplaced.is_empty() || !plan.notes.is_empty();
    if !came_to_rest {
        plan.notes.push(format!(
            "only the first {MAX_ROUNDS} steps are shown: there would be more"
        ));
    }
    Ok(plan)
}

/// What a write is about.
enum Subject {
    /// By its name.
    NewService(String),
    Service(ServiceId),
    Node(NodeId),
    Cluster,
    /// It is only checked.
    NoTask,
}

impl Subject {
    fn of(write: &Write) -> Result<Subject, ControlError> {
        match write {
            Write::CreateService(spec) => Ok(Subject::NewService(spec.name.clone())),
            Write::UpdateService { id, .. } | Write::RollbackService { id, .. } => {
                Ok(Subject::Service(id.clone()))
            }
            Write::UpdateNode { id, .. } => Ok(Subject::Node(id.clone())),
            Write::Rebalance(_) => Ok(Subject::Cluster),
            Write::CreateSecretOrConfig { .. } | Write::UpdateSecretOrConfig { .. } | Write::CreateNetwork(_) => {
                Ok(Subject::NoTask)
            }
            Write::RemoveService(_)
            | Write::RestartTasks(_)
            | Write::ReleaseClaim(_)
            | Write::RemoveSecretOrConfig { .. }
            | Write::RemoveNetwork(_)
            | Write::RemoveNode { .. }
            | Write::UpdateCluster { .. }
            | Write::CreateToken { .. }
            | Write::RemoveToken { .. } => Err(ControlError::InvalidArgument(
                "a dry run is there for creating, updating and rolling back services, for updating nodes, for rebalancing, and for making networks, secrets and configs".into(),
            )),
        }
    }

    fn version(&self, before: &Store) -> u64 {
        let version = match self {
            Subject::Service(id) => before.service(id).map(|s| s.meta.version),
            Subject::Node(id) => before.node(id).map(|n| n.meta.version),
            Subject::NewService(_) | Subject::Cluster | Subject::NoTask => None,
        };
        version.unwrap_or(0)
    }

    /// The name of the service, when it is about one.
    fn service<'a>(&'a self, before: &'a Store) -> Option<&'a str> {
        match self {
            Subject::NewService(name) => Some(name),
            Subject::Service(id) => before.service(id).map(|s| s.spec.name.as_str()),
            Subject::Node(_) | Subject::Cluster | Subject::NoTask => None,
        }
    }
}

/// Ids of what does not exist: counted, so that a plan of the same state is the same.
#[derive(Default)]
struct Imagined(u64);

impl IdSource for Imagined {
    fn next_id(&mut self) -> [u8; ID_BYTES] {
        self.0 += 1;
        let mut bytes = [0; ID_BYTES];
        bytes[ID_BYTES - 8..].copy_from_slice(&self.0.to_be_bytes());
        bytes
    }
}

/// The copy with its own time.
struct World<'a> {
    now: Timestamp,
    limits: &'a Limits,
    ids: Imagined,
    due: BTreeMap<ServiceId, Timestamp>,
    dirty: Dirty,
    minds: loops::Minds,
    /// Tasks that changed since the agents last looked.
    stirred: BTreeSet<TaskId>,
    state: &'a mut Store,
}

impl World<'_> {
    fn new<'a>(
        state: &'a mut Store,
        now: Timestamp,
        limits: &'a Limits,
        ids: Imagined,
    ) -> World<'a> {
        World {
            now,
            limits,
            ids,
            due: BTreeMap::new(),
            dirty: Dirty::everything(),
            minds: loops::Minds::default(),
            stirred: state.tasks().map(|task| task.id.clone()).collect(),
            state,
        }
    }

    /// Runs until nothing changes any more; false when that takes too long.
    fn run(&mut self) -> bool {
        let mut idle = 0;
        for _ in 0..MAX_ROUNDS {
            let decided = self.decide();
            let stirred = std::mem::take(&mut self.stirred);
            let reports = agents::reports(self.state, self.now, &stirred);
            let moved = !reports.is_empty() || decided;
            if !reports.is_empty() {
                // An agent says only what the state allows; were it refused, the loops would see no change.
                let _ = self.apply(reports);
            }
            if moved {
                idle = 0;
                continue;
            }
            let Some(next) = self.due.values().min().copied() else {
                return true;
            };
            idle += 1;
            if idle > MAX_IDLE {
                return true;
            }
            self.now = self.now.max(next);
        }
        false
    }

    /// One pass of the loops; whether it changed anything.
    fn decide(&mut self) -> bool {
        loops::mark_due(&mut self.due, self.now, &mut self.dirty);
        if self.dirty.is_empty() {
            return false;
        }
        let dirty = self.dirty.take();
        let Decided {
            proposals,
            wake,
            postponed,
        } = loops::decide(
            self.now,
            self.state,
            &mut self.ids,
            self.limits,
            &mut self.minds,
            &dirty,
        );
        self.due.extend(wake);
        self.dirty.services.extend(postponed);
        let mut changed = false;
        for changes in proposals {
            match self.apply(changes) {
                Ok(()) => changed = true,
                Err(_) => self.dirty.everything = true,
            }
        }
        changed
    }

    /// Commits changes as one entry.
    fn apply(&mut self, changes: Vec<Change>) -> Result<(), model::Refusal> {
        let index = self.state.index() + 1;
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let applied = self.state.apply(index, &[proposal]);
        for event in &applied.events {
            self.dirty.note(event);
            if let Event::Task(Changed { id, .. }) = event {
                self.stirred.insert(id.clone());
            }
        }
        applied.outcomes.into_iter().collect()
    }
}
