//! A gradual drain moves no more tasks at once than the operator allows.

use super::{CheckResult, Step};
use model::node::{Availability, NodeState};
use model::{DesiredState, Node, NodeId, ServiceId, SlotKey, Task, TaskId, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{Changed, Event};

/// The slots that are moving off a node that is drained gradually.
#[derive(Default)]
pub(super) struct GradualDrains {
    moving: BTreeMap<NodeId, BTreeSet<(ServiceId, u64)>>,
    /// Tasks on such nodes whose successor has run, even if the successor has been deleted.
    moved: BTreeSet<TaskId>,
}

impl GradualDrains {
    /// Checks that a task only starts to move while fewer than the maximum are moving.
    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        let view = step.view;
        self.moved.retain(|id| view.task(id).is_some());
        self.moving
            .retain(|id, _| view.node(id).is_some_and(|node| is_drained_gradually(node)));
        for node in view.nodes().filter(|node| is_drained_gradually(node)) {
            let tasks = view.tasks_on_node(&node.id);
            let moved = &mut self.moved;
            let moving: BTreeSet<_> = tasks
                .filter(|task| match leaving(step, node, task) {
                    Leaving::Done => {
                        moved.insert(task.id.clone());
                        false
                    }
                    Leaving::Moves => !moved.contains(&task.id),
                    Leaving::No => false,
                })
                .map(|task| (task.service.clone(), task.slot))
                .collect();
            let most = node.spec.drain.map_or(0, |drain| drain.parallelism);
            let before = self.moving.insert(node.id.clone(), moving);
            let moving = &self.moving[&node.id];
            // A task that an update was replacing when the drain started is moving, too. That may only become visible
            // when its intended replacement on the same node is deleted.
            let forgotten: BTreeSet<_> = step
                .events
                .iter()
                .filter_map(|event| match event {
                    Event::Task(Changed {
                        old: Some(old),
                        new: None,
                        ..
                    }) => Some((old.service.clone(), old.slot)),
                    _ => None,
                })
                .collect();
            let begins = before.is_some_and(|before| {
                let mut new = moving.difference(&before);
                new.any(|(service, slot)| {
                    if forgotten.contains(&(service.clone(), *slot)) {
                        return false;
                    }
                    let tasks = view.tasks_in_slot(service, &SlotKey::Replica(*slot));
                    let mut changed = tasks.iter().filter(|t| t.meta.changed == step.index);
                    // A task that has exited is replaced at once, also beside one that is still to stop.
                    let is_restart = changed
                        .any(|t| matches!(t.status.state, TaskState::Complete | TaskState::Failed));
                    // A job's next run stops all tasks of the earlier one, wherever they are.
                    let is_next_run = view.service(service).is_some_and(|job| {
                        let mut here = tasks.iter().filter(|t| t.placed_on() == Some(&node.id));
                        job.spec.mode.is_job() && here.all(|t| t.spec_version != job.spec_version)
                    });
                    !is_restart
                        && !is_refill(step, node, tasks)
                        && !is_next_run
                        && tasks.iter().any(|t| t.meta.version == step.index)
                })
            });
            let fresh = step.is_fresh(node.meta.changed);
            // The leader may not have known that a slot which had passed its turn has another successor.
            let known = moving.iter().filter(|(service, slot)| {
                let tasks = view.tasks_in_slot(service, &SlotKey::Replica(*slot));
                let is_new = tasks.last().is_some_and(|t| step.is_fresh(t.meta.version));
                !(is_new && is_refill(step, node, tasks))
            });
            if begins && !fresh && most > 0 && known.count() as u64 > most {
                return Err(format!(
                    "{} tasks leave {} at once, and {most} may: {moving:?}",
                    moving.len(),
                    node.id
                ));
            }
        }
        Ok(())
    }
}

/// Whether the slot's task was stopped earlier, for a successor that has failed or has no node. Another successor takes nothing
/// off the node.
fn is_refill(step: &Step<'_>, node: &Node, slot: &[Arc<Task>]) -> bool {
    let mut here = slot.iter().filter(|t| t.placed_on() == Some(&node.id));
    here.all(|t| !t.is_wanted() && t.meta.changed != step.index)
        && slot.iter().any(|t| {
            t.status.state == TaskState::Rejected
                || (t.placed_on().is_none() && !t.status.error.is_empty())
        })
}

fn is_drained_gradually(node: &Node) -> bool {
    node.spec.drain.is_some()
        && node.spec.availability == Availability::Drain
        && node.status.state != NodeState::Down
}

/// Whether a task leaves a node.
enum Leaving {
    No,
    /// Its replacement has not run yet.
    Moves,
    /// Its replacement has run.
    Done,
}

fn leaving(step: &Step<'_>, node: &Node, task: &Task) -> Leaving {
    let stopped = task.status.state == TaskState::Shutdown
        && task.status.applied_at >= node.meta.updated_at
        && task.running_at.is_some();
    let runs = task.status.state == TaskState::Running;
    // A job's task that an operator restarts is restarted immediately, wherever it is.
    if task.job_iteration.is_some() && task.replace.is_some() {
        return Leaving::No;
    }
    // A task with a claim does not move.
    if super::claims::claimed_node(step.view, task) == Some(&node.id) {
        return Leaving::No;
    }
    let service = step.view.service(&task.service);
    // A job that runs again does not replace the tasks of its last run there.
    let run = service.and_then(|service| service.job.map(|job| job.iteration));
    if task.job_iteration.is_some() && task.job_iteration != run {
        return Leaving::No;
    }
    let SlotKey::Replica(_) = task.slot_key() else {
        return Leaving::No;
    };
    if !(stopped || runs) || task.desired == DesiredState::Remove || service.is_none() {
        return Leaving::No;
    }
    let slot = step.view.tasks_in_slot(&task.service, &task.slot_key());
    let mut after = slot.iter().skip_while(|t| t.id != task.id).skip(1);
    let elsewhere = after.clone().all(|t| t.placed_on() != Some(&node.id));
    // Another task may have run alongside it all the time, or kept running after it was asked to stop.
    let mut others = slot.iter().filter(|t| t.id != task.id);
    let goes = stopped || !task.is_wanted();
    let beside = goes && others.any(|t| t.status.state == TaskState::Running);
    let unproven = !beside && after.clone().all(|t| t.running_at.is_none());
    match (
        unproven,
        elsewhere && after.any(|t| t.is_wanted() && !t.is_refused()),
    ) {
        (false, _) => Leaving::Done,
        (true, true) => Leaving::Moves,
        // It was not replaced, or its successor has no node.
        (true, false) if stopped => Leaving::Done,
        (true, false) => Leaving::No,
    }
}
