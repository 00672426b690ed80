//! Divides the plan of a deploy among the services that it writes.

use super::compare::Note;
use model::plan::WritePlan;
use std::collections::BTreeMap;
use store::Store;

/// See [`WritePlan::parts`].
pub(super) fn of(
    whole: &WritePlan,
    notes: Vec<Note>,
    names: &[&str],
    (before, after): (&Store, &Store),
) -> Vec<WritePlan> {
    let mut parts = Vec::from_iter(names.iter().map(|name| {
        let old = before.service_by_name(name);
        let tasks = old
            .into_iter()
            .flat_map(|it| before.tasks_of_service(&it.id));
        let staying = tasks.filter(|task| {
            task.may_run()
                && after
                    .task(&task.id)
                    .is_some_and(|it| it.is_wanted() && it.placed_on().is_some())
        });
        WritePlan {
            service: (*name).into(),
            version: old.map_or(0, |it| it.meta.version),
            unchanged: staying.count() as u64,
            ..WritePlan::default()
        }
    }));
    let positions = BTreeMap::from_iter(names.iter().copied().zip(0..));
    let position = |name: &str| positions.get(name).copied();
    for task in &whole.start {
        if let Some(at) = position(&task.service_name) {
            parts[at].start.push(task.clone());
        }
    }
    for task in &whole.stop {
        if let Some(at) = position(&task.service_name) {
            parts[at].stop.push(task.clone());
        }
    }
    for replacement in &whole.replace {
        if let Some(part) = parts.get_mut(position(&replacement.old.service_name).unwrap_or(0)) {
            part.replace.push(replacement.clone());
        }
    }
    for task in &whole.unplaced {
        if let Some(part) = parts.get_mut(position(&task.service_name).unwrap_or(0)) {
            part.fails = true;
            part.unplaced.push(task.clone());
        }
    }
    for note in notes {
        if let Some(part) = parts.get_mut(position(&note.service).unwrap_or(0)) {
            part.fails |= note.is_failure;
            part.notes.push(note.text);
        }
    }
    parts
}
