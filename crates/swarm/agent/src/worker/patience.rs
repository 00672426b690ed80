//! How long a failing health check spares a task with data that has not been healthy yet. A database that is stopped
//! in its recovery begins that again, so the time doubles with each attempt in a slot.

use super::entry::Entry;
use model::assignment::AssignedTask;
use model::service::RECOVERY_LIMIT;
use model::{ServiceId, TaskId, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The doublings that lead to nearly two days. No recovery that takes longer goes without an operator.
const MAX_DOUBLINGS: u32 = 8;

/// The time for a task after this many failed attempts.
pub(super) fn after(attempts: u32) -> Duration {
    RECOVERY_LIMIT * (1 << attempts.min(MAX_DOUBLINGS))
}

/// The attempts that have used up their time, for each slot that has had no healthy task on this node since.
#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<(ServiceId, u64), u32>);

fn slot(task: &AssignedTask) -> (ServiceId, u64) {
    (task.service.clone(), task.slot)
}

impl Attempts {
    /// The journal does not say why a task has failed. All failures count, so that a restart of the daemon does not
    /// shorten a recovery's time.
    pub(super) fn restore(entries: &mut BTreeMap<TaskId, Entry>) -> Attempts {
        let mut attempts = Attempts::default();
        for entry in entries.values() {
            if entry.status.state == TaskState::Failed && entry.has_data() {
                *attempts.0.entry(slot(&entry.task)).or_default() += 1;
            }
        }
        for entry in entries.values_mut() {
            entry.attempts = attempts.before(&entry.task);
        }
        attempts
    }

    pub(super) fn before(&self, task: &AssignedTask) -> u32 {
        self.0.get(&slot(task)).copied().unwrap_or(0)
    }

    pub(super) fn note(&mut self, entry: &mut Entry) {
        if std::mem::take(&mut entry.has_used_up_time) {
            let count = entry.attempts.saturating_add(1);
            self.0.insert(slot(&entry.task), count);
        } else if entry.status.state == TaskState::Running && !self.0.is_empty() {
            self.0.remove(&slot(&entry.task));
        }
    }

    /// Forgets the services that have no task here any more.
    pub(super) fn trim(&mut self, entries: &BTreeMap<TaskId, Entry>) {
        if !self.0.is_empty() {
            let services = BTreeSet::from_iter(entries.values().map(|it| &it.task.service));
            self.0.retain(|(service, _), _| services.contains(service));
        }
    }
}
