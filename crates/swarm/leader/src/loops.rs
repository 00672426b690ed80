//! The loops: orchestrator, allocator, scheduler, one proposal at a time.

use super::agenda::Agenda;
use super::backlog::Backlog;
use super::volumes::backups::Backups;
use super::{Leader, Limits, Step};
use model::{Change, DesiredState, IdSource, Proposal, ServiceId, TaskState, Timestamp};
use scheduler::Scheduler;
use std::collections::BTreeMap;
use std::time::Duration;
use store::{Changed, Dirty, Event, Store};

/// The smallest step of the wall clock that counts. Two clocks are never read at exactly the same time.
const MIN_CLOCK_STEP: Duration = Duration::from_millis(500);

/// In a swarm with this many tasks, an entry with this many events is part of a mass start. The tasks of each service
/// then start a few at a time, and a pass over the whole service for each few would take most of the leader's time.
const MANY_TASKS: usize = 10_000;
const MANY_EVENTS: usize = 100;
/// How long such progress accumulates before a pass, which is how late a service that depends on it may start.
const PROGRESS_DELAY: Duration = Duration::from_secs(5);

/// Where nodes take turns, a new leader places no task until it has this many sessions, which is more than there are
/// managers. Before that, it cannot tell a node that returns first from one that returns last.
const FIRST_SESSIONS: usize = 16;
/// The limit of that wait. Agents notice the loss of their leader sooner.
const FIRST_SESSIONS_WAIT: Duration = Duration::from_secs(3);

/// The state that the loops keep between runs. It is reset when leadership changes.
#[derive(Default)]
pub(crate) struct LoopState {
    pub(crate) scheduler: Scheduler,
    /// Present while the scheduler waits for [`FIRST_SESSIONS`].
    pub(crate) places_from: Option<Timestamp>,
    pub(crate) allocator: allocator::Memory,
    /// When the first time limit of a move ends.
    pub(crate) moves_due: Option<Timestamp>,
    pub(crate) backups: Backups,
    pub(crate) backlog: Backlog,
    pub(crate) stacks: crate::stacks::Stacks,
    /// Whether the state was searched for times in the future.
    pub(crate) has_checked_times: bool,
    /// The [`Store::weights_version`] that the loops have seen.
    weights_version: u64,
    /// When to look for public addresses, and for the nodes that wait for encryption.
    pub(crate) encryption_due: Option<Timestamp>,
}

impl LoopState {
    pub(crate) fn of_new_leader(now: Timestamp, view: &Store) -> LoopState {
        let has_turns = !crate::liveness::turns(view).is_zero();
        LoopState {
            scheduler: Scheduler::awaiting(view.nodes().map(|node| node.id.clone())),
            places_from: has_turns.then(|| now + FIRST_SESSIONS_WAIT),
            encryption_due: Some(now),
            ..LoopState::default()
        }
    }
}

/// The changes that the loops propose, and when they must run again without an event.
pub(crate) struct Decided {
    /// One proposal per service and one for each other loop. All are based on the same view, so if one invalidates
    /// another, only the later one is refused and decided again.
    pub(crate) proposals: Vec<Vec<Change>>,
    /// The next wake-up time of each service.
    pub(crate) wake: BTreeMap<ServiceId, Timestamp>,
    /// The services that are still dirty.
    pub(crate) postponed: Vec<ServiceId>,
}

/// Runs the loops over the dirty objects. `loop_state` is kept between calls.
pub(crate) fn decide(
    now: Timestamp,
    wall: Option<Timestamp>,
    view: &Store,
    ids: &mut dyn IdSource,
    limits: &Limits,
    loop_state: &mut LoopState,
    dirty: &Dirty,
) -> Decided {
    let mut context = orchestrator::Context {
        now,
        wall,
        ids,
        limits: &limits.orchestrator,
    };
    let mut services = orchestrator::dirty::services(view, dirty);
    // A dry run delays nothing else.
    if wall.is_some() {
        services = (loop_state.backlog).select(now, view, &dirty.services, &services);
    }
    let mut decision = orchestrator::reconcile_services(&mut context, view, services);
    let wake = std::mem::take(&mut decision.wake);
    let mut postponed = std::mem::take(&mut decision.postponed);
    let mut proposals = decision.into_parts();

    let mut context = allocator::Context {
        now,
        memory: &mut loop_state.allocator,
        limits: &limits.allocator,
    };
    let allocated = allocator::reconcile(&mut context, view, dirty);
    postponed.extend(allocated.postponed);
    proposals.push(allocated.changes);

    if loop_state.places_from.is_none() {
        let mut context = scheduler::Context {
            now,
            limits: &limits.scheduler,
        };
        let placed = loop_state.scheduler.reconcile(&mut context, view, dirty);
        postponed.extend(placed.postponed);
        proposals.push(placed.changes);
    }
    proposals.push(scheduler::gather(view, dirty));
    proposals.retain(|changes| !changes.is_empty());
    Decided {
        proposals,
        wake,
        postponed,
    }
}

/// Marks the services that are due as dirty, and clears their wake-up times.
pub(crate) fn mark_due(due: &mut Agenda<ServiceId, Timestamp>, now: Timestamp, dirty: &mut Dirty) {
    for service in Vec::from_iter(due.due_by(now)) {
        due.remove(&service);
        dirty.services.insert(service);
    }
}

/// The service of a task that has only come closer to running, if it replaces no other and no update waits for it.
pub(crate) fn plain_progress<'a>(view: &Store, event: &'a Event) -> Option<&'a ServiceId> {
    let Event::Task(Changed {
        old: Some(old),
        new: Some(new),
        ..
    }) = event
    else {
        return None;
    };
    let update = view.service(&new.service)?.update_status.as_ref();
    let is_plain = (old.desired, new.desired) == (DesiredState::Running, DesiredState::Running)
        && old.status.state < new.status.state
        && (TaskState::Assigned..=TaskState::Running).contains(&new.status.state)
        && !update.is_some_and(|status| status.state.is_under_way())
        && view.tasks_in_slot(&new.service, &new.slot_key()).len() == 1;
    is_plain.then_some(&new.service)
}

impl Leader {
    /// Marks what the events of an entry have touched, for the next run of the loops or a later one.
    pub(super) fn mark_dirty(&mut self, step: &Step<'_>, events: &[Event]) {
        let is_mass = events.len() >= MANY_EVENTS && step.view.tasks().len() >= MANY_TASKS;
        let later = step.now + PROGRESS_DELAY;
        for event in events {
            if crate::encryption::matters(step.view, event) {
                self.loop_state.encryption_due = Some(step.now);
            }
            self.loop_state.backups.note(step.view, event);
            self.loop_state.stacks.note(step.now, step.view, event);
            match is_mass.then(|| plain_progress(step.view, event)).flatten() {
                Some(service) if self.due.get(service).is_some_and(|at| *at <= later) => {}
                Some(service) => {
                    self.due.insert(service.clone(), later);
                    self.loop_state.backlog.progressed.insert(service.clone());
                }
                None => self.dirty.note(event),
            }
        }
    }

    /// Notes the wall-clock time at the leader's time `now`. Only schedules follow its steps, from the next input on.
    pub fn follow_wall_clock(&mut self, now: Timestamp, wall: Timestamp, view: &Store) {
        let ahead = wall.0.saturating_sub(now.0);
        if Duration::from_nanos(ahead.abs_diff(self.wall_ahead)) >= MIN_CLOCK_STEP {
            self.wall_ahead = ahead;
            let scheduled = view.services().filter(|it| it.spec.schedule.is_some());
            self.dirty
                .services
                .extend(scheduled.map(|it| it.id.clone()));
        }
    }

    /// Whether the loops must wait for a proposal in flight. The store would accept an assignment that follows a claim
    /// which has just been given up, and the task would then start without a claim. It would also accept the progress of
    /// canaries that have just been promoted, and the whole update would then be judged by their number.
    pub(super) fn awaits_outcome(&self) -> bool {
        !self.deciding.is_empty() || self.requests.blocks_loops()
    }

    /// Runs the loops over the dirty objects and proposes their changes. The loops see the result once it is applied.
    pub(super) fn run_loops(&mut self, step: &mut Step<'_>) {
        let is_over = |at: &mut Timestamp| *at <= step.now || self.sessions.len() >= FIRST_SESSIONS;
        self.dirty.room |= self.loop_state.places_from.take_if(is_over).is_some();
        let weights = step.view.weights_version();
        self.dirty.room |=
            std::mem::replace(&mut self.loop_state.weights_version, weights) != weights;
        if self.awaits_outcome()
            || self.corrects_times(step)
            || self.awaits_nodes(step)
            || self.judges_stacks(step)
        {
            return;
        }
        for changed in &self.dirty.services {
            self.loop_state.backlog.progressed.remove(changed);
        }
        mark_due(&mut self.due, step.now, &mut self.dirty);
        self.dirty.moves |= self.loop_state.moves_due.is_some_and(|at| at <= step.now)
            || self.loop_state.backups.is_due(step.now);
        let backlog = self.loop_state.backlog.due();
        if self.dirty.is_empty() && backlog.is_none_or(|at| at > step.now) {
            self.rebalance(step);
            return;
        }
        if self.settles_copies(step, false) {
            return;
        }
        let dirty = self.dirty.take();
        if dirty.everything {
            self.due = Agenda::default();
            self.loop_state.backlog.progressed.clear();
        }
        let decided = decide(
            step.now,
            Some(self.wall(step.now)),
            step.view,
            step.ids,
            &self.limits,
            &mut self.loop_state,
            &dirty,
        );
        self.due.extend(decided.wake);
        self.dirty.services.extend(decided.postponed);
        for changes in decided.proposals {
            self.propose_decision(step, changes);
        }
        for change in crate::volumes::copies::mark_reported(step.view) {
            self.propose_decision(step, vec![change]);
        }
        let moves = crate::volumes::moves::decide(step.view, step.now, step.ids);
        self.loop_state.moves_due = moves.wake;
        for change in moves.changes {
            self.propose_decision(step, vec![change]);
        }
        for changes in crate::volumes::disposable::claims_to_give_up(step.view, step.now) {
            self.propose_decision(step, changes);
        }
        let backups = &mut self.loop_state.backups;
        for changes in backups.decide(step.view, step.now, step.ids, dirty.everything) {
            self.propose_decision(step, changes);
        }
        if (dirty.everything || dirty.cluster || !dirty.nodes.is_empty())
            && let Some(changes) = crate::rotation::advance(step.view)
        {
            self.propose_decision(step, changes);
        }
    }

    /// Proposes the decisions about unsettled copies of volumes. Returns whether there are any: the loops must see them.
    pub(super) fn settles_copies(&mut self, step: &mut Step<'_>, is_recovering: bool) -> bool {
        let proposals = crate::volumes::copies::decide(step.view, is_recovering);
        let has_any = !proposals.is_empty();
        for changes in proposals {
            self.propose_decision(step, changes);
        }
        has_any
    }

    /// Proposes a loop's changes. No loop runs until the outcome is known.
    pub(super) fn propose_decision(&mut self, step: &mut Step<'_>, changes: Vec<Change>) {
        let proposal = Proposal {
            request: None,
            at: step.now,
            changes,
        };
        let token = self.propose(step, proposal);
        self.deciding.insert(token);
    }
}
