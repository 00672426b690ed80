//! Deletes the tasks of removed services and removed slots, and tasks beyond the history limit.

use crate::Decision;
use crate::plan::{Member, PlacementState, ServicePlan};
use crate::{drain, jobs, updater};
use model::{Change, ClusterSpec, DesiredState, NodeState, ServiceId, Task, TaskState};
use std::collections::BTreeSet;
use store::Store;

/// The number of failed tasks kept per slot where the history limit does not apply. The tasks of a job's run are its
/// result and are not trimmed otherwise, and with limited attempts all of them are kept, as in Docker. But a task that
/// fails every five minutes forever needs some bound. Attempts are counted independently of their tasks.
const FAILURES_PER_SLOT: usize = 100;

/// Stops and deletes the tasks of a removed service.
pub(crate) fn remove_all(view: &Store, service: &ServiceId, decision: &mut Decision) {
    for task in view.tasks_of_service(service) {
        if may_be_removed(view, task) {
            decision.changes.push(Change::RemoveTask {
                id: task.id.clone(),
            });
            continue;
        }
        if task.desired != DesiredState::Remove {
            decision.changes.push(Change::SetDesired {
                id: task.id.clone(),
                desired: DesiredState::Remove,
            });
        }
        if task.is_stop_delayed() {
            let (id, at) = (task.id.clone(), None);
            decision.changes.push(Change::SetStopDelayed { id, at });
        }
    }
}

/// Whether the task has no process to stop. A down node catches up when it returns: it stops and removes any task that
/// its assignments do not name. A task with a claim is kept until it has stopped, so that the next task with that
/// volume can wait for it.
fn may_be_removed(view: &Store, task: &Task) -> bool {
    let Some(node) = task.placed_on() else {
        return true;
    };
    task.status.state.is_terminal()
        || view.node(node).is_none_or(|n| {
            n.status.state == NodeState::Down && view.claims_held_by(task).is_empty()
        })
}

/// How many tasks the cluster keeps per slot, including the live one; `None` if all are kept.
fn history_limit(plan: &ServicePlan<'_>) -> Option<usize> {
    let cluster = plan.view.cluster();
    let limit = cluster.map_or(ClusterSpec::default().task_history_limit, |c| {
        c.spec.task_history_limit
    });
    usize::try_from(limit).ok()
}

/// How many tasks a slot of a service keeps: the attempts that its policy allows are counted by their tasks.
fn limit(plan: &ServicePlan<'_>) -> Option<usize> {
    let limit = history_limit(plan)?;
    let attempts = plan.service.spec.task.restart_policy().max_attempts;
    let limit = match usize::try_from(attempts) {
        Ok(0) => limit,
        attempts => attempts.map_or(FAILURES_PER_SLOT, |n| n.min(FAILURES_PER_SLOT)) + 1,
    };
    // The newest task is always kept, because it shows whether the slot is done.
    Some(limit.max(1))
}

/// Deletes the tasks of removed slots, and each slot's oldest tasks beyond the history limit.
pub(crate) fn trim(plan: &mut ServicePlan<'_>) {
    let limit = limit(plan);
    let is_job = plan.service.spec.mode.is_job();
    let oldest_run = is_job.then(|| oldest_run(plan)).flatten();
    let under_way = plan.status().is_some_and(|s| s.state.is_under_way());
    let is_due = |m: &Member| m.is_leaving() || (m.is_wanted() && m.is_marked());
    let has_more_to_move = plan.slots.values().flatten().any(is_due);
    let mut forget = Vec::new();
    for members in plan.slots.values() {
        let (removed, kept): (Vec<&Member>, Vec<&Member>) = members
            .iter()
            .partition(|m| m.desired == DesiredState::Remove);
        forget.extend(removed.into_iter().filter(|m| is_only_a_record(m)));
        let Some(limit) = limit else { continue };
        if is_job {
            let (run, older): (Vec<&Member>, Vec<&Member>) = kept
                .into_iter()
                .partition(|m| jobs::is_of_this_run(plan, m));
            let failures: Vec<&Member> = run.into_iter().filter(|m| is_failure(m)).collect();
            let surplus = failures.len().saturating_sub(FAILURES_PER_SLOT);
            forget.extend(failures.into_iter().take(surplus));
            let history = history_limit(plan).unwrap_or(usize::MAX).saturating_sub(1);
            let surplus = older.len().saturating_sub(history);
            let older = older.into_iter().enumerate();
            let older = older.filter(|(at, m)| *at < surplus || run_of(m) < oldest_run);
            forget.extend(older.map(|(_, m)| m).filter(|m| is_only_a_record(m)));
            continue;
        }
        let surplus = kept.len().saturating_sub(limit);
        let youngest = kept.last().map(|m| m.id.clone());
        let newest_run = kept.iter().rposition(|m| m.has_run());
        // An update's progress is derived from when each slot first ran, and its deadline from the first attempt.
        let of_this_update = |m: &&Member| m.is_of(plan.service.spec_version) && m.has_run();
        let first_run = kept.iter().position(of_this_update).filter(|_| under_way);
        let first_attempt = updater::first_attempt(plan, members).filter(|_| under_way);
        let history = kept.into_iter().enumerate().filter(|(index, m)| {
            let is_turn = is_turn(plan, m) && newest_run.is_none_or(|run| run <= *index);
            // It tells the budget that a planned step has left the slot without a running task.
            let was_taken_out =
                has_more_to_move && newest_run == Some(*index) && m.state() == TaskState::Shutdown;
            let is_read = is_turn
                || was_taken_out
                || first_run == Some(*index)
                || first_attempt.is_some_and(|it| it.id == m.id);
            !m.is_wanted() && Some(&m.id) != youngest.as_ref() && is_only_a_record(m) && !is_read
        });
        forget.extend(history.take(surplus).map(|(_, m)| m));
    }
    let forget: Vec<Change> = forget
        .into_iter()
        .map(|m| Change::RemoveTask { id: m.id.clone() })
        .collect();
    plan.decision.changes.extend(forget);
}

/// The run of a job that a task belongs to.
fn run_of(member: &Member) -> Option<u64> {
    member.task.as_ref().and_then(|task| task.job_iteration)
}

/// The oldest run of a job whose tasks are kept; the history limit also limits the number of runs. Otherwise, a slot
/// that later runs do not have would keep its tasks forever.
fn oldest_run(plan: &ServicePlan<'_>) -> Option<u64> {
    let limit = history_limit(plan)?;
    let present = plan.service.job.map(|job| job.iteration);
    let members = plan.slots.values().flatten();
    let runs: BTreeSet<u64> = members.filter_map(run_of).chain(present).collect();
    runs.into_iter().rev().take(limit.max(1)).next_back()
}

/// Whether only the task's record is left.
fn is_only_a_record(member: &Member) -> bool {
    let over = member.is_over()
        || matches!(
            member.placement,
            PlacementState::None | PlacementState::Lost
        );
    member.task.is_some() && over
}

fn is_failure(member: &Member) -> bool {
    !member.is_wanted() && member.is_over() && member.state() != TaskState::Complete
}

/// Whether the task left a gradually drained node. Its turn lasts until its replacement has run, and is derived from
/// it.
fn is_turn(plan: &ServicePlan<'_>, member: &Member) -> bool {
    let drains_gradually = plan
        .node(member)
        .is_some_and(|node| drain::drains_gradually(node));
    drains_gradually && member.state() == TaskState::Shutdown
}
