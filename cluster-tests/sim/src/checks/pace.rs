//! A slot counts against an update's parallelism until its new task has run for the configured delay.

use super::updates::{configs, is_dirty, is_restart, should_run, yields_its_turn};
use super::{CheckResult, Step, placement::suits};
use model::{ServiceId, SlotKey, Task, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{Changed, Event};

/// The states in which a task has ended by itself.
const ENDS: [TaskState; 3] = [TaskState::Complete, TaskState::Failed, TaskState::Rejected];

/// The slots whose healthy task is being replaced, start-first or stop-first.
#[derive(Default)]
pub(super) struct Pace {
    /// Per service, for its present spec version.
    begun: BTreeMap<ServiceId, (u64, BTreeSet<SlotKey>)>,
}

impl Pace {
    /// Checks that no slot's update starts while the maximum number of slots is updating or in the delay afterwards.
    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        self.settle(step);
        let mut now: BTreeMap<&ServiceId, BTreeSet<SlotKey>> = BTreeMap::new();
        for event in step.events {
            if let Event::Task(Changed {
                old: None,
                new: Some(new),
                ..
            }) = event
                && replaces_healthy_task(step, new)
            {
                let slots = now.entry(&new.service).or_default();
                slots.insert(new.slot_key());
            }
        }
        for (id, slots) in now {
            let version = step.view.service(id).map_or(0, |s| s.spec_version);
            let (of, begun) = self.begun.entry(id.clone()).or_default();
            if *of != version {
                begun.clear();
                *of = version;
            }
            begun.extend(slots.iter().cloned());
            let lately = |slot: &&SlotKey| {
                let tasks = step.view.tasks_in_slot(id, slot);
                tasks.iter().any(|t| step.is_fresh(t.meta.changed))
            };
            let restarts = |slot: &SlotKey| {
                let tasks = step.view.tasks_in_slot(id, slot);
                let mut wanted = tasks
                    .iter()
                    .filter(|t| t.is_wanted() || t.meta.changed == step.index);
                tasks.last().is_some_and(|new| {
                    wanted.all(|t| is_restart(step.view, t, new) || !t.may_run())
                })
            };
            // In one pass, updates get their turn before restarts, and each kind counts the earlier slots in its own way.
            for is_restart in [false, true] {
                if !slots.iter().any(|it| restarts(it) == is_restart) {
                    continue;
                }
                let counted = begun.iter().filter(|s| match slots.contains(*s) {
                    true if restarts(s) => is_restart,
                    true => !is_restart || !yields_its_turn(step.view, id, s, true),
                    false => !lately(s) && !yields_its_turn(step.view, id, s, is_restart),
                });
                let counted = counted.filter(|s| !repeats_attempt(step.view.tasks_in_slot(id, s)));
                let counted = counted.filter(|s| !(is_restart && removes_failure(step, id, s)));
                within_parallelism(step, id, counted.collect())?;
            }
        }
        Ok(())
    }

    fn settle(&mut self, step: &Step<'_>) {
        self.begun.retain(|id, (version, slots)| {
            let service = step.view.service(id);
            let Some(service) = service.filter(|s| s.spec_version == *version) else {
                return false;
            };
            let delays = configs(step, service).into_iter().map(|c| c.delay);
            let delay = delays.min().unwrap_or_default();
            slots.retain(|slot| {
                let tasks = step.view.tasks_in_slot(id, slot);
                let newest = tasks.iter().rfind(|t| t.is_wanted());
                newest.is_some_and(|task| {
                    let runs = task.status.state == TaskState::Running;
                    let pauses = task.running_at.is_some_and(|at| at + delay > step.at);
                    task.spec_version == *version && (!runs || pauses)
                })
            });
            !slots.is_empty()
        });
    }
}

/// Whether a marked task still runs beside its successor, and the attempt before that has failed. Failed tasks use no budget.
fn repeats_attempt(tasks: &[Arc<Task>]) -> bool {
    let [earlier @ .., new] = tasks else {
        return false;
    };
    let waits = |old: &Arc<Task>| {
        old.is_wanted() && old.replace.is_some() && old.status.state == TaskState::Running
    };
    let has_ended = earlier
        .last()
        .is_some_and(|it| ENDS.contains(&it.status.state));
    // The failed task may have been deleted, and is then only in the restarts of its successor.
    let is_counted = |old: &Arc<Task>| new.restarts.last() > old.restarts.last();
    (earlier.iter().filter(|it| waits(it)))
        .any(|old| has_ended || new.start_after.is_some() || is_counted(old))
}

/// Whether the step that repeats a failed attempt also removes that from the slot's history, so that nothing else shows it.
fn removes_failure(step: &Step<'_>, id: &ServiceId, slot: &SlotKey) -> bool {
    let next = step.view.tasks_in_slot(id, slot).last();
    step.events.iter().any(|event| {
        matches!(event, Event::Task(Changed { old: Some(old), new: None, .. })
            if old.service == *id
                && old.slot_key() == *slot
                && ENDS.contains(&old.status.state)
                && next.is_some_and(|it| it.meta.version == step.index && it.spec == old.spec))
    })
}

fn within_parallelism(step: &Step<'_>, id: &ServiceId, slots: Vec<&SlotKey>) -> CheckResult {
    let Some(service) = step.view.service(id) else {
        return Ok(());
    };
    let limits = configs(step, service).into_iter().map(|c| c.parallelism);
    let limits: Vec<u64> = limits.collect();
    let most = limits.iter().copied().max().unwrap_or(0);
    if !limits.contains(&0) && slots.len() as u64 > most {
        return Err(format!(
            "{} slots of {id} are replaced or in the pause after it under parallelism {most}: {slots:?}",
            slots.len()
        ));
    }
    Ok(())
}

/// Whether a new task replaces a healthy one that has another template or is marked for replacement.
fn replaces_healthy_task(step: &Step<'_>, new: &Task) -> bool {
    let Some(service) = step.view.service(&new.service) else {
        return false;
    };
    // The leader may have decided under the parallelism of the previous spec.
    let is_earlier = new.spec_version < service.spec_version && step.is_fresh(service.spec_version);
    if service.spec.mode.is_job() || is_earlier {
        return false;
    }
    let asked_to_stop_now = |task: &Task| {
        step.events.iter().any(|event| {
            matches!(event, Event::Task(Changed { old: Some(old), .. })
                if old.id == task.id && old.is_wanted())
        })
    };
    let tasks = step.view.tasks_in_slot(&new.service, &new.slot_key());
    let delays = configs(step, service).into_iter().map(|c| c.delay);
    let delay = delays.max().unwrap_or_default();
    // A retry in a slot that is already counted, including the delay after its last attempt.
    let tried = |task: &Arc<Task>| {
        let pauses = task.running_at.is_some_and(|at| at + delay > step.at);
        task.id != new.id
            && task.spec_version == new.spec_version
            && (task.status.state != TaskState::Running || pauses)
            && (task.is_wanted() || asked_to_stop_now(task))
    };
    if tasks.iter().any(tried) {
        return false;
    }
    let goes_for_an_update = |task: &&Arc<Task>| {
        let node = task.placed_on().and_then(|id| step.view.node(id));
        task.id != new.id
            && task.status.state == TaskState::Running
            && !super::claims::is_paused(step, task)
            && (should_run(task.desired) || asked_to_stop_now(task))
            && node.is_some_and(|node| {
                step.is_healthy(&node.id) && suits(step.view, service, task, node)
            })
            && (is_dirty(service, task) || task.replace.is_some())
    };
    tasks.iter().any(|task| goes_for_an_update(&task))
}
