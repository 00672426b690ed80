//! A task keeps running for its service's stop delay. `at_rest` checks that it stops in the end.

use super::super::events::Id;
use super::super::world::World;
use super::{CheckResult, Step};
use agent::worker::Health;
use model::{Task, TaskId, TaskState};
use store::{Changed, Event};

/// Checks that a delay begins with the dismissal and does not end early, while the service has other running tasks.
pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        let Event::Task(Changed {
            id, old: Some(old), ..
        }) = event
        else {
            continue;
        };
        let Some(task) = step.view.task(id).filter(|task| is_stopped_now(task)) else {
            continue;
        };
        let service = step.view.service(&task.service);
        let service = service.filter(|it| !step.is_fresh(it.meta.changed));
        let Some(delay) = service.and_then(|service| service.spec.stop_delay) else {
            continue;
        };
        let is_early = match old.stop_delayed_at {
            Some(at) => step.at < at + delay,
            None => old.is_wanted() && !step.is_fresh(old.meta.changed),
        };
        let others = step.view.tasks_of_service(&task.service);
        let has_others = others.into_iter().any(|other| {
            let runs = other.is_wanted() && other.status.state == TaskState::Running;
            runs && !step.is_fresh(other.meta.changed)
        });
        let stays = task.placed_on().is_some_and(|node| step.is_healthy(node));
        let is_claimed =
            !step.view.claims_held_by(task).is_empty() || super::claims::is_paused(step, task);
        if is_early && has_others && stays && !is_claimed {
            return Err(format!("task {id} is stopped before its stop delay"));
        }
    }
    Ok(())
}

fn is_stopped_now(task: &Task) -> bool {
    task.status.state == TaskState::Running && !task.is_wanted() && task.stop_delayed_at.is_none()
}

impl World {
    /// Checks that a host stops a task during its delay only because it is unhealthy.
    pub(crate) fn check_stop(&mut self, host: Id, id: &TaskId) {
        let (view, state) = (&self.checker.reference, &self.hosts[host]);
        let is_delayed = view.task(id).is_some_and(|task| task.is_stop_delayed());
        let is_well = state.containers.get(id).is_some_and(|container| {
            container.is_running() && !matches!(container.health, Some(Health::Unhealthy(_)))
        });
        if is_delayed && is_well && view.node(&state.node).is_some() {
            self.fail(|| format!("host {host} stops {id} during its stop delay"));
        }
    }
}
