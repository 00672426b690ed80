//! Which tasks should exist: services of all modes, updates, restarts, reaping, drained and lost nodes. Pure.
//!
//! [`reconcile_services`] examines the [`dirty::services`] and returns the necessary changes. It may be called at any time and any
//! number of times: if nothing has to change, it returns no changes. All progress is stored in the objects themselves,
//! so a new leader resumes where the old one stopped.
//!
//! Each slot has one owner: a single pass over a service decides on the restart, move, update and removal of each slot,
//! so these cannot race. [`replicated`], [`global`] and [`jobs`] decide which slots should exist. They share the rules
//! for a slot's task: [`slot`], [`restart`], [`replace`], [`updater`], [`drain`], [`enforcer`] and [`reaper`].
//!
//! The caller keeps a map from service to wake-up time. [`Decision::wake`] holds the next time, if any, of each
//! reconciled service, and replaces its entry in that map. When a time is reached, the caller marks the service in
//! [`store::Dirty`]. A stale entry only costs an extra pass. A new leader marks everything.
#![forbid(unsafe_code)]

mod calendar;
mod claims;
mod dependencies;
pub mod dirty;
mod drain;
mod enforcer;
mod fallback;
mod global;
mod jobs;
mod one_off;
mod plan;
mod readiness;
mod reaper;
mod reason;
mod replace;
mod replicated;
mod restart;
mod schedule;
mod silence;
mod slot;
mod stack_order;
mod stop_delay;
mod suits;
mod updater;
mod words;

pub use calendar::Calendar;
pub use claims::claims_to_adopt;
pub use dependencies::circular;
pub use readiness::{Readiness, failed_tasks, initializes, readiness};
pub use reason::waits_for;
pub use replace::order::exclusive_mounts;
pub use replace::trial::{has_open_trial, is_too_young};
pub use restart::{backs_off, waiting_reason};
pub use silence::silence_reason;
pub use stack_order::{START_WAIT, STOP_WAIT, is_ordered, stack_order_reason};
pub use stop_delay::stop_delay_reason;

use drain::Moves;
use enforcer::CapacityCache;
use model::{Change, IdSource, Mode, ServiceId, Timestamp};
use plan::ServicePlan;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// The orchestrator's limits.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum changes in one decision, so that a log entry stays well below the largest message between managers
    /// (4 MiB, at about 200 bytes per change). The rest is left for the next decision.
    pub changes_per_decision: usize,
    /// The maximum slots that one service gains in one decision, for the same reason. Their tasks make it dirty again.
    pub new_slots_per_decision: u64,
    /// How long a node may be down before its tasks count as permanently lost: Docker's 24 hours.
    pub orphan_after: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            changes_per_decision: 10_000,
            new_slots_per_decision: 20_000,
            orphan_after: Duration::from_secs(24 * 3600),
        }
    }
}

/// The inputs of a decision, besides the state.
pub struct Context<'a> {
    /// The leader's clock.
    pub now: Timestamp,
    /// The wall-clock time, which schedules follow. Absent in a dry run, where they would never come to rest.
    pub wall: Option<Timestamp>,
    /// The source of IDs for new tasks.
    pub ids: &'a mut dyn IdSource,
    /// The limits.
    pub limits: &'a Limits,
}

impl Context<'_> {
    /// How many slots the service may gain in this decision.
    fn room_for_slots(&self, spec: &model::ServiceSpec) -> u64 {
        match spec.has_too_many_tasks() {
            Some(_) => 0,
            None => self.limits.new_slots_per_decision,
        }
    }
}

/// The necessary changes, and when to reconcile again even if nothing happens.
#[derive(Debug, Default)]
pub struct Decision {
    /// The changes, in the order in which they are applied.
    pub changes: Vec<Change>,
    /// The index at which each service's changes start. One service's changes belong together, and their refusal must
    /// not block other services.
    begins: Vec<usize>,
    /// The earliest time in `wake`.
    pub wake_at: Option<Timestamp>,
    /// The next wake-up time of each reconciled service that has one.
    pub wake: BTreeMap<ServiceId, Timestamp>,
    /// Services that were skipped because the decision was full. They are still dirty.
    pub postponed: Vec<ServiceId>,
}

impl Decision {
    /// The changes of each service.
    pub fn into_parts(mut self) -> Vec<Vec<Change>> {
        let mut parts = Vec::with_capacity(self.begins.len());
        for begin in self.begins.into_iter().rev() {
            parts.push(self.changes.split_off(begin));
        }
        parts.reverse();
        parts
    }

    fn wake_at(&mut self, service: &ServiceId, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |other| other.min(at)));
        let due = self.wake.entry(service.clone()).or_insert(at);
        *due = at.min(*due);
    }
}

/// Reconciles everything that is dirty.
#[cfg(test)]
fn reconcile(ctx: &mut Context<'_>, view: &Store, dirty: &store::Dirty) -> Decision {
    reconcile_services(ctx, view, dirty::services(view, dirty))
}

/// Reconciles these services. A caller may spread [`dirty::services`] over several decisions.
pub fn reconcile_services(
    ctx: &mut Context<'_>,
    view: &Store,
    services: BTreeSet<ServiceId>,
) -> Decision {
    let mut decision = Decision::default();
    let mut moves = Moves::default();
    let mut capacity = CapacityCache::default();
    let mut verdicts = dependencies::Verdicts::default();
    for id in services {
        let one_off = view.service(&id).filter(|it| it.spec.is_one_off_job());
        if one_off.is_some_and(|job| !one_off::goes_on(ctx.now, view, job, &mut decision)) {
            continue;
        }
        if view.is_frozen(&id) {
            continue;
        }
        if decision.changes.len() >= ctx.limits.changes_per_decision {
            decision.postponed.push(id);
            continue;
        }
        let begin = decision.changes.len();
        let service = view.service(&id);
        match service.map(|service| {
            dependencies::admit(ctx.now, view, service, &mut decision, &mut verdicts)
        }) {
            Some(None) => {}
            Some(Some(service)) => {
                let mut plan = ServicePlan::new(
                    ctx.now,
                    view,
                    &service,
                    &mut decision,
                    &mut moves,
                    &mut capacity,
                );
                stack_order::order_stops(&mut plan);
                match service.spec.mode {
                    Mode::Replicated { .. } => replicated::reconcile(ctx, &mut plan),
                    Mode::Global => global::reconcile(ctx, &mut plan),
                    Mode::ReplicatedJob { .. } | Mode::GlobalJob => jobs::reconcile(ctx, &mut plan),
                }
            }
            None => reaper::remove_all(view, &id, &mut decision),
        }
        if decision.changes.len() > begin {
            decision.begins.push(begin);
        }
    }
    decision
}

#[cfg(test)]
mod tests;
