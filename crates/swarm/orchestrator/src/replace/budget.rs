//! How many slots of a service are being replaced. All planned steps share its parallelism, and the count is derived from
//! its tasks, so it does not matter who has begun a replacement.

use super::{has_running, trial};
use crate::plan::{Member, PlacementState, ServicePlan};
use crate::{drain, updater};
use model::service::UpdateConfig;
use model::{SlotKey, Task, TaskState, Timestamp};
use std::collections::BTreeSet;

/// The most slots that are replaced at the same time. Each adds over 100 bytes to a log entry, which is limited to 8 MiB.
const MAX_PARALLELISM: usize = 20_000;

/// What a slot's replacement is for, which decides what it waits for. Earlier kinds get their turn first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// A drain with the order stop-first, which must end even if no successor ever runs.
    Eviction,
    /// The task leaves its node.
    Move,
    /// The task leaves its node, and its successor has another spec.
    MoveWithUpdate,
    /// The successor has another spec.
    Update,
    /// The task is marked for a restart or a rebalance.
    Restart,
}

impl Step {
    pub(super) fn of(plan: &ServicePlan<'_>, members: &[Member]) -> Step {
        let wanted = || members.iter().filter(|m| m.is_wanted());
        let is_dirty = wanted().any(|m| m.dirty);
        match members.iter().find(|m| m.is_leaving()) {
            Some(old) if plan.node(old).is_some_and(|it| drain::evicts(it)) => Step::Eviction,
            Some(old) if old.dirty && !updater::is_paused(plan) => Step::MoveWithUpdate,
            Some(_) => Step::Move,
            None if !is_dirty && wanted().any(Member::is_marked) => Step::Restart,
            None => Step::Update,
        }
    }

    /// Whether it would spread the service's spec, and so waits for each task of that spec, even one that keeps failing.
    fn updates(self) -> bool {
        matches!(self, Step::Update | Step::MoveWithUpdate)
    }

    /// Whether it waits for the update's delay. That may be hours, and somebody is waiting for the node.
    fn is_paced(self) -> bool {
        matches!(self, Step::Update | Step::Restart)
    }
}

enum Occupation {
    Idle,
    Busy,
    /// Its new task is running, and its trial or the update delay lasts until this time.
    Pausing(Timestamp),
}

/// The slots that use a service's parallelism, as one kind of step sees them.
pub(crate) struct Budget {
    step: Step,
    config: UpdateConfig,
    parallelism: usize,
    is_on_trial: bool,
    busy: BTreeSet<SlotKey>,
    /// The busy slots that are out of service, because no old task runs in them any more, or that are pausing.
    out: BTreeSet<SlotKey>,
    wake_at: Option<Timestamp>,
}

impl Budget {
    pub(crate) fn of(
        plan: &ServicePlan<'_>,
        step: Step,
        counts: fn(&ServicePlan<'_>, &SlotKey) -> bool,
    ) -> Budget {
        let config = updater::config(plan);
        let parallelism = match usize::try_from(config.parallelism) {
            Ok(asked @ 1..) if !plan.service.spec.mode.is_job() => asked.min(MAX_PARALLELISM),
            _ => MAX_PARALLELISM,
        };
        let mut budget = Budget {
            step,
            config,
            parallelism,
            is_on_trial: step.updates() && trial::is_open(plan),
            busy: BTreeSet::new(),
            out: BTreeSet::new(),
            wake_at: None,
        };
        for slot in plan.slots.keys().filter(|slot| counts(plan, slot)) {
            budget.count(plan, slot);
        }
        budget
    }

    pub(super) fn step(&self) -> Step {
        self.step
    }

    /// When the first pause ends.
    pub(crate) fn wake_at(&self) -> Option<Timestamp> {
        self.wake_at
    }

    /// Whether no slot is being replaced.
    pub(crate) fn is_unused(&self) -> bool {
        self.busy.is_empty()
    }

    /// Whether the slot's replacement may begin or go on.
    pub(super) fn has_room_for(&self, slot: &SlotKey) -> bool {
        self.busy.len() < self.parallelism || self.busy.contains(slot)
    }

    /// Whether the slot's running task may stop before its successor runs.
    pub(super) fn may_take_out(&self, slot: &SlotKey) -> bool {
        self.out.len() - usize::from(self.out.contains(slot)) < self.parallelism
    }

    /// Counts a slot as it is now.
    pub(super) fn count(&mut self, plan: &ServicePlan<'_>, slot: &SlotKey) {
        let (is_busy, is_out) = match self.occupation(plan, slot) {
            Occupation::Idle => (false, false),
            Occupation::Busy => (true, !has_running(&plan.slots[slot])),
            Occupation::Pausing(until) => {
                self.wake_at = Some(self.wake_at.map_or(until, |other| other.min(until)));
                (true, true)
            }
        };
        for (set, is_member) in [(&mut self.busy, is_busy), (&mut self.out, is_out)] {
            match is_member {
                true => set.insert(slot.clone()),
                false => set.remove(slot),
            };
        }
    }

    fn occupation(&self, plan: &ServicePlan<'_>, slot: &SlotKey) -> Occupation {
        let members = &plan.slots[slot];
        // An update replaces outdated tasks anyway, whether they run or not. Other steps must wait for those that start.
        let counts = |m: &Member| m.is_wanted() && !(m.dirty && self.step.updates());
        let Some(index) = members.iter().rposition(counts) else {
            return Occupation::Idle;
        };
        let new = &members[index];
        if !new.is_running() {
            return match self.waits_for(plan, members, index) {
                true => Occupation::Busy,
                false => Occupation::Idle,
            };
        }
        let mut until = None;
        if self.is_on_trial && new.current {
            until = trial::end(&self.config, new);
            if until.is_none() {
                return Occupation::Busy;
            }
        }
        // A pause would give a slot whose restart is due a turn of its own.
        let is_due = self.step == Step::Restart && new.is_marked();
        let task = new.task.as_deref().filter(|_| !is_due);
        // The task may predate this update and still match its spec.
        let task =
            task.filter(|it| self.step.is_paced() && it.spec_version == plan.version_of(slot));
        let delayed = task
            .and_then(|it| it.running_at)
            .map(|at| at + self.config.delay);
        match until.max(delayed) {
            Some(until) if until > plan.now => Occupation::Pausing(until),
            _ => Occupation::Idle,
        }
    }

    /// Whether the slot's newest task, which does not run yet, uses the budget.
    fn waits_for(&self, plan: &ServicePlan<'_>, members: &[Member], index: usize) -> bool {
        let new = &members[index];
        let old = members.iter().find(|m| m.is_in_service());
        if self.step.updates() {
            // A task that cannot move says nothing about the new spec.
            return !(new.is_refused() && old.is_some_and(|m| m.is_leaving() || !m.dirty));
        }
        let task = new.task.as_deref();
        if new.is_refused() {
            let is_paused = |task| plan.view.claims_of(task).iter().any(|it| it.is_paused());
            return task.is_some_and(is_paused);
        }
        let was_taken_out = old.is_none() && was_stopped_on_purpose(members);
        let paused_at = plan.status().filter(|_| updater::is_paused(plan));
        let paused_at = paused_at.and_then(|status| status.completed_at);
        let has_failed = new.start_after.is_some()
            || task.is_some_and(Task::is_out_of_reach)
            || members[..index].last().is_some_and(|before| {
                has_ended_by_itself(before)
                    && (before.dirty, before.current) == (new.dirty, new.current)
            });
        if has_failed {
            // If a planned step has led to that, the next one would probably cost another replica.
            return was_taken_out && paused_at.is_none() && self.step != Step::Eviction;
        }
        let is_of_paused_update =
            new.current && task.is_some_and(|it| Some(it.meta.created_at) < paused_at);
        !is_of_paused_update && (self.step != Step::Eviction || was_taken_out || old.is_some())
    }
}

/// Whether a planned step has stopped the slot's task, and the first attempt to succeed it is still starting.
pub(crate) fn awaits_successor(members: &[Member]) -> bool {
    let [earlier @ .., new] = members else {
        return false;
    };
    let is_first = new.start_after.is_none() && !earlier.last().is_some_and(has_ended_by_itself);
    let is_starting = new.is_wanted() && !new.has_run() && !new.is_refused();
    is_first && is_starting && (new.predecessor.is_some() || was_stopped_on_purpose(members))
}

fn has_ended_by_itself(member: &Member) -> bool {
    matches!(
        member.state(),
        TaskState::Complete | TaskState::Failed | TaskState::Rejected
    )
}

/// Whether the slot's last task that ran has neither exited nor been lost.
fn was_stopped_on_purpose(members: &[Member]) -> bool {
    let last = members.iter().rfind(|m| m.has_run());
    last.is_some_and(|m| {
        matches!(m.state(), TaskState::Running | TaskState::Shutdown)
            && m.placement != PlacementState::Lost
    })
}
