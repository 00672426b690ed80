//! Jobs: tasks that run to completion. Each update of the service starts a new run, unless it has a [`schedule`]. Tasks
//! of older runs are stopped and kept as history.
//!
//! A slot of a run is done when one of its tasks has completed, and exhausted when its restart policy allows no more
//! attempts. A replicated job has one slot for each requested completion, and a global job has one for each node. Jobs
//! have no rolling updates, so an update in progress is marked as completed.

use crate::global::{self, NodeEligibility};
use crate::plan::{Member, PlacementState, ServicePlan, Start};
use crate::slot::{self, Refill};
use crate::{Context, replace, schedule};
use model::service::UpdateState;
use model::{DesiredState, SlotKey, TaskState};

/// Reconciles a job's tasks with its spec.
pub(crate) fn reconcile(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    close_update(ctx, plan);
    if schedule::is_between_runs(plan) {
        schedule::wait(plan);
    } else {
        run(ctx, plan);
    }
    slot::finish(ctx, plan, |ctx, plan| {
        replace::advance(ctx, plan, replace::leaving_slots(plan), |_, _| true);
    });
    schedule::advance(ctx, plan);
}

/// Keeps the current run going.
fn run(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    retire_older_runs(plan);
    let stopped = plan.service.spec.stopped.is_some();
    for key in plan.keys() {
        let eligibility = match key {
            SlotKey::Replica(_) => NodeEligibility::Takes,
            SlotKey::Node(_) => global::eligibility_of(plan, &key),
        };
        if let Some(done) = completed(plan, &key) {
            // A task that was given up with its node may still have succeeded. Its successor is then not needed.
            plan.dismiss(&key, DesiredState::Shutdown, Some(done));
            continue;
        }
        match eligibility {
            _ if stopped => plan.remove_all(&key),
            NodeEligibility::Gone => plan.remove_all(&key),
            NodeEligibility::Leaves => global::leave(plan, &key),
            NodeEligibility::Keeps => slot::renew(ctx, plan, &key, Refill::No),
            NodeEligibility::Takes => {
                slot::renew(ctx, plan, &key, Refill::Yes);
                replace_marked(ctx, plan, &key);
            }
        }
    }
    if !stopped && plan.service.dependency_wait.is_none() && !plan.service.is_skipped() {
        start(ctx, plan);
    }
}

/// Whether all slots of the current run have completed; `None` while it has tasks to finish or to start.
pub(crate) fn has_succeeded(plan: &ServicePlan<'_>) -> Option<bool> {
    let has_free_slot = match plan.service.spec.completions() {
        Some((_, total)) => (1..=total).any(|number| is_free(plan, &SlotKey::Replica(number))),
        None => global::wanted_slots(plan)
            .iter()
            .any(|key| is_free(plan, key)),
    };
    let of_this_run = |member: &Member| is_of_this_run(plan, member);
    let mut members = plan.slots.values().flatten();
    if has_free_slot || members.any(|member| of_this_run(member) && is_live(member)) {
        return None;
    }
    let tried = plan.slots.iter();
    let mut tried = tried
        .filter(|(_, members)| members.iter().any(of_this_run))
        .peekable();
    let found_no_node = plan.service.spec.mode.is_global() && tried.peek().is_none();
    Some(!found_no_node && tried.all(|(key, _)| completed(plan, key).is_some()))
}

/// A task that failed to prepare ahead of its turn is terminal, but its slot still waits for that turn.
fn is_live(member: &Member) -> bool {
    (member.is_wanted() && member.state() != TaskState::Complete) || member.may_run()
}

/// Completes an update in progress, such as a client's rollback. A job has nothing to replace step by step.
fn close_update(ctx: &Context<'_>, plan: &mut ServicePlan<'_>) {
    let Some(mut status) = plan.status().cloned().filter(|s| s.state.is_under_way()) else {
        return;
    };
    (status.state, status.message) = if status.state.is_rollback() {
        (UpdateState::RollbackCompleted, "rollback completed".into())
    } else {
        (UpdateState::Completed, "update completed".into())
    };
    status.completed_at = Some(ctx.now);
    plan.set_status(status);
}

pub(crate) fn is_of_this_run(plan: &ServicePlan<'_>, member: &Member) -> bool {
    let run = plan.service.job.map(|job| job.iteration);
    let task = member.task.as_ref();
    task.is_none_or(|task| task.job_iteration == run)
}

/// Stops the tasks of older runs but keeps them: operators read their results and logs before and after a rerun.
fn retire_older_runs(plan: &mut ServicePlan<'_>) {
    for key in plan.keys() {
        for index in 0..plan.slots[&key].len() {
            if !is_of_this_run(plan, &plan.slots[&key][index]) {
                plan.set_desired(&key, index, DesiredState::Shutdown);
            }
        }
    }
}

/// The task of this run that has completed in a slot.
pub(crate) fn completed(plan: &ServicePlan<'_>, slot: &SlotKey) -> Option<usize> {
    let members = plan.slots.get(slot)?;
    members
        .iter()
        .position(|m| m.state() == TaskState::Complete && is_of_this_run(plan, m))
}

/// Whether a slot has had no attempt in this run, or only attempts that the orchestrator stopped.
fn is_free(plan: &ServicePlan<'_>, slot: &SlotKey) -> bool {
    let Some(members) = plan.slots.get(slot) else {
        return true;
    };
    let of_this_run = members.iter().any(|m| is_of_this_run(plan, m));
    !(of_this_run && (slot::is_occupied(plan, slot) || completed(plan, slot).is_some()))
}

/// Starts the missing tasks, up to the concurrency limit of a replicated job. Tasks that are still stopping count as
/// running.
fn start(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    let Some((concurrent, total)) = plan.service.spec.completions() else {
        for key in global::wanted_slots(plan) {
            if is_free(plan, &key) {
                let start = slot::refill(ctx, plan, &key);
                plan.create(ctx, &key, start);
            }
        }
        return;
    };
    let live = |members: &Vec<Member>| members.iter().any(is_live);
    let mut running = plan.slots.values().filter(|members| live(members)).count() as u64;
    let mut room = ctx.room_for_slots(&plan.service.spec);
    for number in 1..=total {
        let key = SlotKey::Replica(number);
        if (room == 0 || running >= concurrent) && !plan.slots.contains_key(&key) {
            // Only slots that have tasks can still get another, and most of a long job's have none.
            match plan.slots.range(key..).next() {
                Some(_) => continue,
                None => break,
            }
        }
        if !is_free(plan, &key) {
            continue;
        }
        let members = plan.slots.get(&key);
        let is_counted = members.is_some_and(live);
        // Other slots may have taken this one's share while the node of its last task was down.
        let others = running - u64::from(is_counted);
        if others >= concurrent {
            continue;
        }
        running += u64::from(!is_counted);
        room -= u64::from(members.is_none());
        let start = slot::refill(ctx, plan, &key);
        plan.create(ctx, &key, start);
    }
}

/// Stops a task that is marked for replacement and starts its slot again. A task on a gradually drained node waits for
/// its turn. An update of a scheduled job starts no new run, so its outdated tasks that wait for a node or for their
/// start are replaced too: they might block the schedule forever.
fn replace_marked(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>, slot: &SlotKey) {
    let is_scheduled = plan.service.spec.schedule.is_some();
    let marked = |m: &Member| {
        let waits = m.placement == PlacementState::None || m.desired == DesiredState::Ready;
        let must_go = m.is_marked() || (is_scheduled && m.dirty && waits);
        m.is_wanted() && !m.is_over() && must_go && m.placement != PlacementState::Leaving
    };
    if plan.slots[slot].iter().any(marked) {
        plan.dismiss(slot, DesiredState::Shutdown, None);
        plan.create(ctx, slot, Start::default());
    }
}
