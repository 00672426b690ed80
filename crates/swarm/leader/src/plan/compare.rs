//! Compares two states slot by slot.

use model::plan::{PlannedReplacement, PlannedTask, Unplaced, WritePlan};
use model::route::Route;
use model::service::UpdateState;
use model::{ServiceId, SlotKey, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// A note about a service, such as that its update would not complete.
#[derive(PartialEq)]
pub(crate) struct Note {
    /// The name of the service.
    pub(crate) service: String,
    pub(crate) text: String,
    /// A wait for a promotion is not a failure.
    pub(crate) is_failure: bool,
}

impl Note {
    /// One that reports no failure.
    pub(super) fn about(service: &str, text: String) -> Note {
        Note {
            service: service.into(),
            text,
            is_failure: false,
        }
    }
}

/// Keyed by name first, so that a plan is sorted as readers expect. IDs distinguish services with the same name.
type Slots = BTreeMap<(Arc<str>, ServiceId, SlotKey), Arc<Task>>;

/// The tasks of one stack that stay as they are.
pub(crate) fn unchanged_in(stack: &str, before: &Store, after: &Store) -> u64 {
    let is_own = |task: &Task| model::stack::of(&task.service_labels) == Some(stack);
    unchanged(&is_own, before, after)
}

/// The tasks of these services that stay as they are.
pub(crate) fn unchanged_of(services: &BTreeSet<&str>, before: &Store, after: &Store) -> u64 {
    unchanged(&|it| services.contains(&*it.service_name), before, after)
}

fn unchanged(is_own: &dyn Fn(&Task) -> bool, before: &Store, after: &Store) -> u64 {
    let stays = |task: &Arc<Task>| {
        is_own(task)
            && before
                .task(&task.id)
                .is_some_and(|it| it.placed_on().is_some())
    };
    slots(after, |_| true).into_values().filter(stays).count() as u64
}

/// Describes how the slots change from `before` to the converged state `after`.
pub(crate) fn compare(before: &Store, after: &Store) -> WritePlan {
    let (was, is) = (slots(before, Task::may_run), slots(after, |_| true));
    let mut plan = WritePlan::default();
    let keys: BTreeSet<_> = was.keys().chain(is.keys()).collect();
    for key in keys {
        match (was.get(key), is.get(key)) {
            (Some(old), Some(new)) if old.id == new.id => {
                if new.placed_on().is_none() {
                    plan.unplaced.push(unplaced(new));
                } else if old.placed_on().is_none() {
                    plan.start.push(planned(new, true));
                } else {
                    plan.unchanged += 1;
                }
            }
            (Some(old), Some(new)) => {
                plan.replace.push(PlannedReplacement {
                    old: planned(old, true),
                    new_node: new.placed_on().cloned(),
                });
                if new.placed_on().is_none() {
                    plan.unplaced.push(unplaced(new));
                }
            }
            (None, Some(new)) if before.task(&new.id).is_some() => {
                // The task has finished and is not replaced: it is a completed job, or its restart policy forbids it.
                plan.unchanged += 1;
            }
            (None, Some(new)) if new.placed_on().is_none() => plan.unplaced.push(unplaced(new)),
            (None, Some(new)) => plan.start.push(planned(new, false)),
            (Some(old), None) => plan.stop.push(planned(old, true)),
            (None, None) => {}
        }
    }
    plan
}

/// Removes the changes that would also happen `without` the write, except those of the write's `own` services.
pub(crate) fn leave_out(plan: &mut WritePlan, without: &WritePlan, own: &BTreeSet<&str>) {
    let slots = |tasks: &[PlannedTask]| -> BTreeSet<(String, SlotKey)> {
        let slot = |t: &PlannedTask| (t.service_name.clone(), t.slot.clone());
        tasks.iter().map(slot).collect()
    };
    let replaced = |plan: &WritePlan| {
        plan.replace
            .iter()
            .map(|r| r.old.clone())
            .collect::<Vec<_>>()
    };
    let anyway = [
        slots(&without.start),
        slots(&without.stop),
        slots(&replaced(without)),
        without
            .unplaced
            .iter()
            .map(|u| (u.service_name.clone(), u.slot.clone()))
            .collect(),
    ];
    let [starts, stops, replaces, waits] = anyway;
    let is_new = |anyway: &BTreeSet<(String, SlotKey)>, name: &str, slot: &SlotKey| {
        own.contains(name) || !anyway.contains(&(name.to_owned(), slot.clone()))
    };
    plan.start
        .retain(|t| is_new(&starts, &t.service_name, &t.slot));
    plan.stop
        .retain(|t| is_new(&stops, &t.service_name, &t.slot));
    plan.replace
        .retain(|r| is_new(&replaces, &r.old.service_name, &r.old.slot));
    plan.unplaced
        .retain(|u| is_new(&waits, &u.service_name, &u.slot));
}

/// Removes what only looks like a failure because the simulation ended early, in the state `after`.
pub(super) fn leave_out_unfinished(plan: &mut WritePlan, notes: &mut Vec<Note>, after: &Store) {
    let is_refused = |name: &str, slot: &SlotKey| {
        let service = after.service_by_name(name);
        let mut tasks = service
            .into_iter()
            .flat_map(|it| after.tasks_in_slot(&it.id, slot));
        tasks.any(|it| it.is_wanted() && it.placed_on().is_none() && !it.status.error.is_empty())
    };
    plan.unplaced
        .retain(|it| is_refused(&it.service_name, &it.slot));
    plan.replace
        .retain(|it| it.new_node.is_some() || is_refused(&it.old.service_name, &it.old.slot));
    notes.retain(|note| {
        let service = after.service_by_name(&note.service);
        let status = service.and_then(|it| it.update_status.as_ref());
        !status.is_some_and(|it| {
            matches!(
                it.state,
                UpdateState::Updating | UpdateState::RollbackStarted
            )
        })
    });
}

/// The newest wanted task of each slot, among those accepted by `counts`.
fn slots(state: &Store, counts: impl Fn(&Task) -> bool) -> Slots {
    let mut slots = Slots::new();
    for service in state.services_with_tasks() {
        for (slot, tasks) in state.slots_of_service(service) {
            let mut newest_first = tasks
                .iter()
                .rev()
                .filter(|it| it.spec.one_off_of().is_none());
            if let Some(task) = newest_first.find(|task| task.is_wanted() && counts(task)) {
                let name = Arc::clone(&task.service_name);
                slots.insert((name, service.clone(), slot), Arc::clone(task));
            }
        }
    }
    slots
}

fn planned(task: &Task, exists: bool) -> PlannedTask {
    PlannedTask {
        service: task.service.clone(),
        service_name: task.service_name.to_string(),
        slot: task.slot_key(),
        task: exists.then(|| task.id.clone()),
        node: task.placed_on().cloned(),
    }
}

fn unplaced(task: &Task) -> Unplaced {
    let status = &task.status;
    let reason = if status.error.is_empty() {
        &status.message
    } else {
        &status.error
    };
    Unplaced {
        service_name: task.service_name.to_string(),
        slot: task.slot_key(),
        reason: reason.clone(),
    }
}

/// Notes about the routes that the service `name` would gain, change and lose.
pub(super) fn routes(before: &Store, after: &Store, name: &str) -> Vec<String> {
    // A route's name is only the spelling of its label.
    let of = |state: &Store| -> BTreeMap<String, Route> {
        let service = state.service_by_name(name).into_iter();
        let routes = service.flat_map(|it| &it.spec.routes);
        let unnamed = |it: &Route| Route {
            name: String::new(),
            ..it.clone()
        };
        routes.map(|it| (it.key(), unnamed(it))).collect()
    };
    let (was, is) = (of(before), of(after));
    let keys: BTreeSet<_> = was.keys().chain(is.keys()).collect();
    let note = |key: &String| {
        let (route, change) = match (was.get(key), is.get(key)) {
            (None, Some(new)) => (new, "added"),
            (Some(old), None) => (old, "removed"),
            (Some(old), Some(new)) if old != new => (new, "changed"),
            _ => return None,
        };
        Some(format!("route {} would be {change}", route.url()))
    };
    keys.into_iter().filter_map(note).collect()
}

/// Notes about updates that would not complete.
pub(crate) fn notes(before: &Store, after: &Store) -> Vec<Note> {
    let mut notes = Vec::new();
    for service in after.services() {
        let Some(status) = &service.update_status else {
            continue;
        };
        let known = before.service(&service.id);
        if known.is_some_and(|known| known.update_status == service.update_status) {
            continue;
        }
        let says = if status.message.is_empty() {
            String::new()
        } else {
            format!(": {}", status.message)
        };
        let (outcome, is_failure) = match status.state {
            UpdateState::Completed => continue,
            UpdateState::AwaitingPromotion => {
                ("wait for a promotion of its canaries".to_owned(), false)
            }
            UpdateState::Paused if status.is_behind_promotion() => {
                ("wait for a promotion of a dependency".to_owned(), false)
            }
            UpdateState::RollbackCompleted
                if !rolled_back_by_itself(before, after, &service.id) =>
            {
                continue;
            }
            UpdateState::Updating | UpdateState::RollbackStarted => (
                format!("not finish: it waits for tasks that never start{says}"),
                true,
            ),
            UpdateState::Paused | UpdateState::RollbackPaused => (format!("pause{says}"), true),
            UpdateState::RollbackCompleted => (format!("fail and be rolled back{says}"), true),
        };
        notes.push(Note {
            service: service.spec.name.clone(),
            text: format!("the update of {} would {outcome}", service.spec.name),
            is_failure,
        });
    }
    notes
}

/// Whether the service has a new revision that a failed update caused.
fn rolled_back_by_itself(before: &Store, after: &Store, id: &ServiceId) -> bool {
    use model::service::RevisionCause;
    let last = |state: &Store| {
        let service = state.service(id)?;
        let revision = service.history.last()?;
        Some((revision.number, revision.cause))
    };
    let (was, is) = (last(before), last(after));
    was != is && is.is_some_and(|(_, cause)| cause == RevisionCause::FailedUpdate)
}
