//! Detects slots that stay empty because their last task exited and the restart policy allows no replacement.
//!
//! The orchestrator creates a replacement in the same log entry that shuts down the old task. A slot without a desired
//! task therefore gets none, unless something else changes.

use super::super::running::stopped;
use api_types::service::Service;
use api_types::swarm::Node;
use api_types::task::Task;
use console::table::short_id;
use std::collections::{BTreeMap, BTreeSet};

/// A replica's slot, or the node of a global service's task.
type Slot<'a> = (i64, &'a str);

/// Returns the last task of an abandoned slot. `tasks` are all tasks to consider, of which only `current` have the
/// current spec.
pub(super) fn find<'a>(
    service: &Service,
    nodes: &[Node],
    tasks: &'a [Task],
    current: &[Task],
) -> Option<&'a Task> {
    if stopped(service).is_some() || has_its_own_end(service) {
        return None;
    }
    let of_this_run: Vec<&Task> = tasks
        .iter()
        .filter(|task| is_of_this_run(service, task))
        .collect();
    let mut newest = newest(service, of_this_run.iter().copied());
    let wanted: BTreeSet<Slot<'_>> = of_this_run
        .iter()
        .filter(|task| is_wanted(task))
        .map(|task| slot(service, task))
        .collect();
    let current: BTreeSet<&str> = current.iter().map(|task| task.id.as_str()).collect();
    newest.retain(|slot, task| {
        !wanted.contains(slot) && current.contains(task.id.as_str()) && is_final(service, task)
    });
    if is_about_to_shrink(service, wanted.len() + newest.len()) {
        return None;
    }
    newest
        .into_values()
        .find(|task| !is_global(service) || takes_tasks(nodes, &task.node_id))
}

fn newest<'a>(
    service: &Service,
    tasks: impl Iterator<Item = &'a Task>,
) -> BTreeMap<Slot<'a>, &'a Task> {
    let mut newest = BTreeMap::new();
    for task in tasks {
        let last = newest.entry(slot(service, task)).or_insert(task);
        if task.created_at > last.created_at {
            *last = task;
        }
    }
    newest
}

/// Returns the last task of each slot, if it has exited and will not be replaced.
pub(super) fn finished<'a>(service: &Service, tasks: &'a [Task]) -> Vec<&'a Task> {
    newest(service, tasks.iter())
        .into_values()
        .filter(|task| is_final(service, task))
        .collect()
}

/// Returns the error message that ends the wait.
pub(super) fn reason(service: &Service, task: &Task) -> String {
    let what = match task.status.state.as_str() {
        "rejected" => "was rejected",
        "complete" => "is complete",
        state => state,
    };
    let err = match task.status.err.as_str() {
        "" => String::new(),
        err => format!(": {err}"),
    };
    format!(
        "task {} {what} and will not be started again (restart policy){err}",
        name(service, task)
    )
}

pub(super) fn name(service: &Service, task: &Task) -> String {
    let slot = if is_global(service) {
        short_id(&task.node_id)
    } else {
        (task.slot + first_slot_of_job(service)).to_string()
    };
    format!("{}.{slot}.{}", service.spec.name, short_id(&task.id))
}

/// Docker's API numbers job slots from 0, but task names start at 1.
fn first_slot_of_job(service: &Service) -> i64 {
    i64::from(service.spec.mode.replicated_job.is_some())
}

fn is_global(service: &Service) -> bool {
    service.spec.mode.global.is_some() || service.spec.mode.global_job.is_some()
}

fn is_job(service: &Service) -> bool {
    service.spec.mode.replicated_job.is_some() || service.spec.mode.global_job.is_some()
}

pub(super) fn slot<'a>(service: &Service, task: &'a Task) -> Slot<'a> {
    if is_global(service) {
        (0, &task.node_id)
    } else {
        (task.slot, "")
    }
}

/// An update reports its own outcome, since it may tolerate the failed tasks.
fn has_its_own_end(service: &Service) -> bool {
    let status = service.update_status.as_ref();
    let over = ["", "completed", "rollback_completed"];
    status.is_some_and(|status| !over.contains(&status.state.as_str()))
}

/// Tasks from earlier runs of a job are irrelevant to the current run.
fn is_of_this_run(service: &Service, task: &Task) -> bool {
    let Some(job) = service.job_status.as_ref().filter(|_| is_job(service)) else {
        return true;
    };
    let run = task.job_iteration.as_ref().map(|run| run.index);
    run == Some(job.job_iteration.index)
}

pub(super) fn is_wanted(task: &Task) -> bool {
    matches!(
        task.desired_state.as_str(),
        "ready" | "running" | "complete"
    )
}

/// Returns whether a task exited by itself, was shut down, and has a restart policy that may leave it unreplaced. Other
/// tasks were shut down for another reason, such as a drain, and are replaced once that no longer applies.
fn is_final(service: &Service, task: &Task) -> bool {
    let policy = task.spec.restart_policy.as_ref();
    let condition = policy.map_or("", |policy| policy.condition.as_str());
    let limited = policy
        .and_then(|policy| policy.max_attempts)
        .is_some_and(|most| most > 0);
    let left = match task.status.state.as_str() {
        "failed" | "rejected" => condition == "none" || limited,
        "complete" => !is_job(service) && (matches!(condition, "none" | "on-failure") || limited),
        _ => false,
    };
    left && task.desired_state == "shutdown"
}

/// Returns whether there are more slots than replicas. Slots without a running task are removed first.
fn is_about_to_shrink(service: &Service, slots: usize) -> bool {
    let replicated = service.spec.mode.replicated.as_ref();
    let replicas = replicated.map(|replicated| replicated.replicas.unwrap_or(1));
    replicas.is_some_and(|replicas| slots as u64 > replicas)
}

/// A paused, drained or down node gets no task, regardless of the restart policy.
fn takes_tasks(nodes: &[Node], id: &str) -> bool {
    nodes.iter().any(|node| {
        node.id == id
            && node.status.state != "down"
            && !matches!(node.spec.availability.as_str(), "pause" | "drain")
    })
}

#[cfg(test)]
mod tests;
