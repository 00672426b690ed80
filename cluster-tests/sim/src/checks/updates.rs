//! Rolling updates and rollbacks: which tasks are stopped, and how many slots are unavailable.

use super::placement::{satisfies, suits};
use super::{CheckResult, Step, jobs};
use model::node::{Availability, NodeState};
use model::service::{Mode, Service, UpdateConfig, UpdateOrder, UpdateState};
use model::{Change, DesiredState, Node, ServiceId, SlotKey, Task, TaskSpec, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{Changed, Event, Store};

/// What the rules remember of services.
#[derive(Default)]
pub(super) struct Updates {
    /// Services that may still have two tasks in a slot after a start-first update or drain.
    overlapping: BTreeSet<ServiceId>,
    /// Slots whose running task the current update has stopped and not yet replaced.
    out: BTreeMap<ServiceId, (u64, BTreeSet<SlotKey>)>,
}

/// Whether a global service has no canary on this node any more, and its stable spec excludes the node.
fn has_lost_its_canary(step: &Step<'_>, service: &Service, task: &Task, node: &Node) -> bool {
    let in_slot = step.view.tasks_in_slot(&service.id, &task.slot_key());
    let is_canary = |t: &Arc<Task>| t.is_wanted() && !is_dirty(service, t);
    let stable = service.canary.as_ref().map(|canary| &canary.stable.task);
    service.spec.mode.is_global()
        && stable.is_some_and(|stable| !satisfies(stable, node))
        && is_dirty(service, task)
        && !in_slot.iter().any(is_canary)
}

impl Updates {
    /// Whether two tasks of a slot may run at once.
    pub(super) fn may_overlap(&self, view: &Store, service: &ServiceId) -> bool {
        self.overlapping.contains(service)
            || view
                .service(service)
                .is_some_and(|s| is_start_first(view, s))
    }

    /// Records which services may have overlapping tasks. Must run before the slots are checked.
    pub(super) fn note(&mut self, step: &Step<'_>) {
        for event in step.events {
            match event {
                Event::Service(Changed { id, old, new, .. }) => {
                    let mut services = old.iter().chain(new);
                    if services.any(|s| is_start_first(step.view, s)) {
                        self.overlapping.insert(id.clone());
                    }
                }
                Event::Node(Changed { id, old, new, .. })
                    if old.iter().chain(new).any(|n| is_drained_start_first(n)) =>
                {
                    let tasks = step.view.tasks_on_node(id);
                    self.overlapping.extend(tasks.map(|t| t.service.clone()));
                }
                Event::Task(Changed { new: Some(new), .. }) => {
                    let node = new.node.as_ref().and_then(|id| step.view.node(id));
                    if node.is_some_and(|node| is_drained_start_first(node)) {
                        self.overlapping.insert(new.service.clone());
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        let mut taken_out = BTreeMap::new();
        for event in step.events {
            if let Event::Task(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) = event
                && self.task(step, old, new)?
            {
                let mut slot = step
                    .view
                    .tasks_in_slot(&new.service, &new.slot_key())
                    .iter();
                let is_restart = slot.all(|t| !t.is_wanted() || is_restart(step.view, new, t));
                *taken_out.entry(&new.service).or_insert(true) &= is_restart;
            }
        }
        self.settle(step);
        taken_out
            .into_iter()
            .try_for_each(|(id, is_restart)| self.count(step, id, is_restart))
    }

    /// Checks the stop of a healthy task on a healthy node. Returns whether an update made its slot unavailable.
    fn task(&mut self, step: &Step<'_>, old: &Task, new: &Task) -> Result<bool, String> {
        let stopped = should_run(old.desired) && new.desired > DesiredState::Complete;
        let well = old.status.state == TaskState::Running
            && new.status.state == TaskState::Running
            && !step.is_fresh(old.meta.changed)
            && !super::claims::is_paused(step, old)
            && old.node.as_ref().is_some_and(|node| step.is_healthy(node));
        let Some(service) = step.view.service(&old.service) else {
            return Ok(false);
        };
        if !stopped || !well || !leader_saw_spec(step, service) {
            return Ok(false);
        }
        let node = new.node.as_ref().and_then(|id| step.view.node(id));
        let may_stay = |node: &Arc<Node>| {
            suits(step.view, service, new, node) && !has_lost_its_canary(step, service, new, node)
        };
        if !node.is_some_and(may_stay) {
            return Ok(false);
        }
        if service.spec.mode.is_job() {
            return jobs::stops(step, service, new).map(|()| false);
        }
        let others = step.view.tasks_in_slot(&new.service, &new.slot_key());
        let others = || others.iter().filter(|t| t.id != new.id && t.is_wanted());
        if new.desired == DesiredState::Remove {
            return check_scale_down(step, service).map(|()| false);
        }
        if !is_dirty(service, new) && old.replace.is_none() {
            // One of two tasks in a slot must stop.
            let alone = others().next().is_none();
            let created_now = others().all(|t| t.meta.version == step.index);
            if alone || created_now {
                return Err(format!(
                    "task {} was stopped although it is up to date and runs",
                    new.id
                ));
            }
            return Ok(false);
        }
        let configs = configs(step, service);
        let keeps_order = old.replace.is_some() && others().any(|t| may_stop_first(service, t));
        if !keeps_order
            && configs
                .iter()
                .all(|c| c.order == Some(UpdateOrder::StartFirst))
        {
            // The successor may have exited just after the leader saw it running.
            let runs = |t: &Task| {
                t.status.state == TaskState::Running
                    || (t.running_at.is_some() && step.is_fresh(t.meta.changed))
            };
            if !others().any(|t| runs(t)) {
                return Err(format!(
                    "start-first: task {} was stopped before its successor ran",
                    new.id
                ));
            }
            return Ok(false);
        }
        let is_unprepared = |t: &Arc<Task>| {
            let waits = t.predecessor.is_some() && t.status.state < TaskState::Ready;
            waits || t.meta.version == step.index
        };
        if old.replace.is_none() && others().all(is_unprepared) {
            return Err(format!(
                "task {} was stopped before its successor had the image",
                new.id
            ));
        }
        let (version, slots) = self.out.entry(new.service.clone()).or_default();
        if *version != service.spec_version {
            *version = service.spec_version;
            slots.clear();
        }
        slots.insert(new.slot_key());
        Ok(true)
    }

    /// Forgets the slots whose successor runs or that have no desired task.
    fn settle(&mut self, step: &Step<'_>) {
        for (id, (_, slots)) in &mut self.out {
            slots.retain(|slot| {
                let tasks = step.view.tasks_in_slot(id, slot);
                let mut wanted = tasks.iter().filter(|t| t.is_wanted()).peekable();
                wanted.peek().is_some() && !wanted.any(|t| t.status.state == TaskState::Running)
            });
        }
        self.out.retain(|id, (version, _)| {
            step.view
                .service(id)
                .is_some_and(|s| s.spec_version == *version)
        });
        self.overlapping.retain(|id| {
            let Some(service) = step.view.service(id) else {
                return false;
            };
            // The leader may have decided under the order of the previous spec.
            if step.is_fresh(service.spec_version) {
                return true;
            }
            let leaves_gently = |task: &Arc<Task>| {
                let node = task.node.as_ref().and_then(|id| step.view.node(id));
                // The leader may have decided just before the drain ended.
                node.is_some_and(|it| is_drained_start_first(it) || step.is_fresh(it.meta.changed))
            };
            let crowded = |tasks: &[Arc<Task>]| {
                // A decision in this commit may have been made before a task ended.
                let alive = tasks
                    .iter()
                    .filter(|t| !t.status.state.is_terminal() || step.is_fresh(t.meta.changed));
                alive.clone().count() > 1 || alive.clone().any(leaves_gently)
            };
            is_start_first(step.view, service)
                || step
                    .view
                    .slots_of_service(id)
                    .any(|(_, tasks)| crowded(tasks))
        });
    }

    /// Checks that an update, rollback or restart makes at most `parallelism` slots unavailable.
    fn count(&self, step: &Step<'_>, id: &ServiceId, is_restart: bool) -> CheckResult {
        let (Some((_, slots)), Some(service)) = (self.out.get(id), step.view.service(id)) else {
            return Ok(());
        };
        let counts = |slot: &&SlotKey| !yields_its_turn(step.view, id, slot, is_restart);
        let slots = Vec::from_iter(slots.iter().filter(counts));
        let limits = configs(step, service).into_iter().map(|c| c.parallelism);
        let limits: Vec<u64> = limits.collect();
        let most = limits.iter().copied().max().unwrap_or(0);
        if !limits.contains(&0) && slots.len() as u64 > most {
            return Err(format!(
                "{} slots of {id} are unavailable under parallelism {most}: {slots:?}",
                slots.len()
            ));
        }
        Ok(())
    }
}

/// Whether the task has an earlier spec, which does not ask for start-first.
fn may_stop_first(service: &Service, task: &Task) -> bool {
    let stable = service.canary.as_ref().map(|it| &*it.stable);
    let mut revisions = service.history.iter().map(|it| &*it.spec);
    let spec = stable.or_else(|| revisions.rfind(|it| it.task == task.spec));
    is_dirty(service, task)
        && spec.is_none_or(|it| it.update_config().order != Some(UpdateOrder::StartFirst))
}

/// Whether `new` only restarts `old`. A marked task gets its slot's spec, even if no update would have replaced it for
/// that: because only the placement differs, or because canaries hold the other slots.
pub(super) fn is_restart(view: &Store, old: &Task, new: &Task) -> bool {
    let canary = view.service(&old.service).and_then(|it| it.canary.as_ref());
    let with_old_placement = TaskSpec {
        placement: old.spec.placement.clone(),
        ..TaskSpec::clone(&new.spec)
    };
    old.spec == new.spec
        || (old.replace.is_some()
            && (*old.spec == with_old_placement
                || canary.is_some_and(|it| it.stable.task == new.spec)))
}

/// Whether a slot that is being replaced leaves its turn to another one. It does so for a restart if its task has failed or has
/// no node, or the update is paused. It does so for an update only if its task just moves, and has found no node.
pub(super) fn yields_its_turn(
    view: &Store,
    id: &ServiceId,
    slot: &SlotKey,
    is_restart: bool,
) -> bool {
    let tasks = view.tasks_in_slot(id, slot);
    let Some(new) = tasks.iter().rfind(|t| t.is_wanted()) else {
        return false;
    };
    if !is_restart {
        let moves = |old: &Arc<Task>| {
            old.is_wanted()
                && old.status.state == TaskState::Running
                && (old.spec == new.spec || super::placement::must_leave(view, old))
        };
        return new.is_refused() && tasks.iter().any(moves);
    }
    let has_failed = |t: &Arc<Task>| {
        t.spec == new.spec
            && matches!(
                t.status.state,
                TaskState::Complete | TaskState::Failed | TaskState::Rejected
            )
    };
    let status = view.service(id).and_then(|it| it.update_status.as_ref());
    new.is_refused()
        || new.start_after.is_some()
        || tasks.iter().rev().take(2).any(has_failed)
        || status
            .is_some_and(|it| matches!(it.state, UpdateState::Paused | UpdateState::RollbackPaused))
}

/// Whether a task with this desired state should run now.
pub(super) fn should_run(desired: DesiredState) -> bool {
    matches!(desired, DesiredState::Running | DesiredState::Complete)
}

/// Whether the leader saw the current spec: the spec is old enough, or the same step creates a task from it.
fn leader_saw_spec(step: &Step<'_>, service: &Service) -> bool {
    let creates = |change: &Change| {
        matches!(change, Change::CreateTask(new)
            if new.service == service.id && new.spec_version == service.spec_version)
    };
    !step.is_fresh(service.meta.version) || step.changes.iter().any(creates)
}

/// The configuration in force, which is the rollback's during a rollback.
pub(super) fn config_of(service: &Service) -> UpdateConfig {
    match service.update_status.as_ref().map(|s| s.state) {
        Some(UpdateState::RollbackStarted) => service.spec.rollback_config(),
        _ => service.spec.update_config(),
    }
}

/// The configurations before and after the step: an update may end in it.
pub(super) fn configs(step: &Step<'_>, service: &Service) -> Vec<UpdateConfig> {
    let before = step.events.iter().find_map(|event| match event {
        Event::Service(Changed {
            id, old: Some(old), ..
        }) if *id == service.id => Some(old),
        _ => None,
    });
    let before = before.filter(|old| old.spec_version == service.spec_version);
    let both = before.map(|old| config_of(old)).into_iter();
    both.chain([config_of(service)]).collect()
}

/// The order that is written. A rollback without one takes that of updates.
pub(super) fn order_of(service: &Service) -> Option<UpdateOrder> {
    config_of(service)
        .order
        .or(service.spec.update_config().order)
}

/// Whether start-first is written, or may be chosen.
fn is_start_first(view: &Store, service: &Service) -> bool {
    let spec = &service.spec;
    match order_of(service) {
        Some(order) => order == UpdateOrder::StartFirst,
        None => {
            view.has(model::Feature::ContainerDetails)
                && spec.replicas() > 1
                && spec.task.container.mounts.iter().all(|it| it.read_only)
        }
    }
}

/// Whether the node is being drained start-first.
fn is_drained_start_first(node: &Node) -> bool {
    let drain = node.spec.drain;
    node.spec.availability == Availability::Drain
        && node.status.state != NodeState::Down
        && drain.is_some_and(|drain| drain.order == Some(UpdateOrder::StartFirst))
}

/// Whether the task's template or endpoint differs from the service's. Such a task may still be up to date if only
/// the placement differs, which depends on its node.
pub(super) fn is_dirty(service: &Service, task: &Task) -> bool {
    service.spec.task != task.spec || service.spec.endpoint != task.endpoint
}

/// Checks that a service is not scaled below its replica count.
fn check_scale_down(step: &Step<'_>, service: &Service) -> CheckResult {
    let Mode::Replicated { .. } = service.spec.mode else {
        // An existing node keeps its task's history, unless the service is stopped.
        return match service.spec.stopped {
            Some(_) => Ok(()),
            None => Err(format!("a task of {} was taken from its node", service.id)),
        };
    };
    let slots = step.view.slots_of_service(&service.id);
    // With per-slot volumes the lowest slots are kept, even if their task has exited permanently.
    let volumes = service.spec.local_volumes(&service.id);
    let keeps_lowest = step.view.claims_are_on() && volumes.iter().any(|v| v.per_slot);
    let stays =
        |t: &Arc<Task>| t.is_wanted() || (keeps_lowest && t.desired != DesiredState::Remove);
    let left = slots.filter(|(_, tasks)| tasks.iter().any(stays)).count() as u64;
    let asked = service.spec.replicas();
    if left < asked {
        return Err(format!(
            "{left} slots of {} are left of {asked} after it was scaled down",
            service.id
        ));
    }
    Ok(())
}
