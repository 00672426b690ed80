//! Scheduled jobs: decides when a run starts and when it has ended. In between, [`crate::jobs`] runs it like any other.
//!
//! The change that starts a run also moves the schedule's next time past it, so neither a new leader nor a clock that
//! is set back by up to [`MAX_CLOCK_ERROR`] repeats a run. Of several times that are due, only the latest one runs.
//!
//! A time of a schedule starts at most one run. The change that starts it moves `ScheduleStatus::next` past it, and the
//! store refuses to move that back. Only the leader evaluates expressions and time zones. Schedules alone follow steps
//! of the wall clock.

use crate::calendar::Calendar;
use crate::global::{self, NodeEligibility};
use crate::plan::{Member, PlacementState, ServicePlan};
use crate::{Context, jobs};
use model::schedule::{
    DEFAULT_WINDOW, JobRun, JobSchedule, Overlap, RunState, ScheduleStatus, SkipReason,
};
use model::{Change, DesiredState, SlotKey, TaskState, Timestamp};
use std::time::Duration;

/// A schedule does not repeat times that are up to this far ahead of the clock. Later ones were reached with a wrong
/// clock, and waiting for them could stop the job for years.
const MAX_CLOCK_ERROR: Duration = Duration::from_secs(3600);

/// Whether the service has a schedule and no run that continues.
pub(crate) fn is_between_runs(plan: &ServicePlan<'_>) -> bool {
    let (spec, status) = (&plan.service.spec, plan.service.schedule_status);
    spec.schedule.is_some() && (spec.stopped.is_some() || !status.is_running())
}

/// Starts no task, but lets the running ones finish. They come from before a restore, or before the job had a schedule.
pub(crate) fn wait(plan: &mut ServicePlan<'_>) {
    let is_stopped = plan.service.spec.stopped.is_some();
    for key in plan.keys() {
        let is_gone = matches!(key, SlotKey::Node(_))
            && global::eligibility_of(plan, &key) == NodeEligibility::Gone;
        for index in 0..plan.slots[&key].len() {
            let member = &plan.slots[&key][index];
            let finishes = member.desired == DesiredState::Complete
                && member.placement == PlacementState::Held
                && !member.is_over();
            if member.state() == TaskState::Complete {
                continue;
            } else if is_gone {
                plan.set_desired(&key, index, DesiredState::Remove);
            } else if is_stopped || !finishes {
                plan.set_desired(&key, index, DesiredState::Shutdown);
            }
        }
    }
}

/// Records the end of a run and starts the next one. It is the last step of a pass: its change invalidates the plan.
pub(crate) fn advance(ctx: &Context<'_>, plan: &mut ServicePlan<'_>) {
    let service = plan.service;
    let (Some(schedule), Some(wall)) = (&service.spec.schedule, ctx.wall) else {
        return;
    };
    let mut status = service.schedule_status;
    if status.is_running()
        && let Some(state) = end_of_run(plan, schedule)
    {
        status.last_run = status.last_run.map(|run| JobRun { state, ..run });
        status.has_failed = matches!(state, RunState::Failed | RunState::TimedOut);
        if state == RunState::Succeeded {
            status.last_success = Some(wall);
        }
    }
    status
        .last_success
        .iter_mut()
        .for_each(|at| at.clamp_to(wall));
    let mut starts_run = false;
    // A task that this pass has created causes another pass, which sees it as part of its run.
    let is_settled = plan.slots.values().flatten().all(|m| m.task.is_some());
    if service.spec.stopped.is_none() && is_settled {
        if is_misdated(schedule, &status, wall) {
            // The store lets no time go back, but the next pass computes an absent one.
            status.next = None;
        } else if status.next.is_none_or(|next| next <= wall)
            && let Ok(calendar) = Calendar::of(schedule)
        {
            starts_run = take_due_times(plan, schedule, &calendar, &mut status, wall);
        }
        if let Some(next) = status.next.filter(|next| *next > wall) {
            plan.wake_at(ctx.now + next.since(wall));
        }
    }
    if status != service.schedule_status {
        plan.decision.changes.push(Change::SetScheduleStatus {
            id: service.id.clone(),
            if_spec_version: service.spec_version,
            status,
            starts_run,
        });
    }
}

/// Whether the schedule would pass over a time that is more than [`MAX_CLOCK_ERROR`] ahead.
fn is_misdated(schedule: &JobSchedule, status: &ScheduleStatus, wall: Timestamp) -> bool {
    let limit = wall + MAX_CLOCK_ERROR;
    status.next.is_some_and(|next| {
        let first = || Calendar::of(schedule).ok()?.after(limit);
        next > limit && first().is_some_and(|first| first < next)
    })
}

/// Runs, skips or postpones the times up to `wall`. Returns whether a run starts.
fn take_due_times(
    plan: &mut ServicePlan<'_>,
    schedule: &JobSchedule,
    calendar: &Calendar,
    status: &mut ScheduleStatus,
    wall: Timestamp,
) -> bool {
    let Some(first) = status.next else {
        let passed = status.last_due.filter(|due| *due <= wall + MAX_CLOCK_ERROR);
        status.next = calendar.after(passed.map_or(wall, |due| due.max(wall)));
        return false;
    };
    let is_busy = status.is_running() || plan.slots.values().flatten().any(Member::may_run);
    let is_blocked = is_busy && schedule.overlap == Overlap::Forbid;
    let reason = match is_blocked {
        true => SkipReason::Overlap,
        false => SkipReason::Missed,
    };
    let due = calendar.last(first, wall);
    if due > first {
        let skipped = calendar.last(first, due - Duration::from_nanos(1));
        (status.last_due, status.last_skip) = (Some(skipped), Some((skipped, reason)));
    }
    let following = calendar.after(wall);
    let too_late = due + schedule.window.unwrap_or(DEFAULT_WINDOW);
    if is_blocked && wall < too_late {
        status.next = Some(due);
        let until = following.map_or(too_late, |at| at.min(too_late));
        plan.wake_at(plan.now + until.since(wall));
        return false;
    }
    (status.last_due, status.next) = (Some(due), following);
    if wall >= too_late {
        status.last_skip = Some((due, reason));
        return false;
    }
    status.last_run = Some(JobRun::started(Some(due)));
    true
}

/// How the current run has ended; `None` while it continues. Stops its tasks at the time limit.
fn end_of_run(plan: &mut ServicePlan<'_>, schedule: &JobSchedule) -> Option<RunState> {
    if plan.service.spec.stopped.is_some() {
        return Some(RunState::Stopped);
    }
    match jobs::has_succeeded(plan) {
        Some(true) => return Some(RunState::Succeeded),
        Some(false) => return Some(RunState::Failed),
        None => {}
    }
    let limit = plan.service.job?.last_execution + schedule.timeout?;
    if plan.now < limit {
        plan.wake_at(limit);
        return None;
    }
    for key in plan.keys() {
        plan.dismiss(&key, DesiredState::Shutdown, jobs::completed(plan, &key));
    }
    Some(RunState::TimedOut)
}
