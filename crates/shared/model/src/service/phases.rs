//! The first start of a task with new data, and the end of a service that is meant to exit.

use crate::container::{Mount, MountKind};
use crate::task::RestartCondition;
use crate::{Service, ServiceSpec, SlotKey, Task, TaskSpec, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long the first attempt of a task with data may fail its health check, from its container's start. Most recoveries take
/// seconds, and large ones minutes.
pub const RECOVERY_LIMIT: Duration = Duration::from_secs(10 * 60);
/// How long a task without a grace period may save its data, which is enough for the last checkpoint of a large database.
pub const SAVING_LIMIT: Duration = Duration::from_secs(5 * 60);

/// A task that exits with 0 after a longer time is taken for a server that has stopped.
const LONGEST_STEP: Duration = Duration::from_secs(3600);

impl Task {
    /// Whether its process has started, but has yet to pass its checks.
    pub fn awaits_checks(&self) -> bool {
        self.is_wanted()
            && self.status.state == TaskState::Starting
            && self.status.container.is_some()
    }

    /// Whether it writes to data with which no other task of its `slot` has been healthy. An entrypoint that is stopped
    /// while it creates a database takes the remains for a complete one.
    pub fn initializes(&self, slot: &[Arc<Task>]) -> bool {
        let mut written = self.spec.written_data().peekable();
        if written.peek().is_none() {
            return false;
        }
        // The slot is in the order of creation.
        let earlier = slot.iter().take_while(|it| it.id != self.id);
        let Some(last) = earlier.clone().filter(|it| it.running_at.is_some()).last() else {
            // Otherwise the healthy task may have left the history.
            return earlier.count() >= self.restarts.len();
        };
        if Arc::ptr_eq(&last.spec, &self.spec) {
            return false;
        }
        // Another path of a bind is often another release, whose failure must end its update.
        let used = last.spec.container.mounts.iter();
        let used = BTreeSet::from_iter(used.map(|it| &it.source));
        written.any(|it| matches!(it.kind, MountKind::Volume(_)) && !used.contains(&it.source))
    }
}

impl TaskSpec {
    /// The mounts in which the next task finds what this one writes.
    pub fn written_data(&self) -> impl Iterator<Item = &Mount> {
        let has_data =
            |it: &&Mount| !it.read_only && !it.source.is_empty() && !it.source.ends_with(".sock");
        self.container.mounts.iter().filter(has_data)
    }
}

impl ServiceSpec {
    /// Whether a task that exits with 0 has done its work. One with ports or routes is a server that has stopped.
    pub fn may_finish(&self) -> bool {
        !self.mode.is_job()
            && self.task.restart_policy().condition != RestartCondition::Any
            && self.routes.is_empty()
            && self.endpoint.iter().all(|it| it.ports.is_empty())
    }
}

impl Service {
    /// The slots that [have done their work](ServiceSpec::may_finish), and need no task. `tasks` are all its own.
    pub fn finished_slots(&self, tasks: &[Arc<Task>]) -> BTreeSet<SlotKey> {
        let mut newest = BTreeMap::<SlotKey, &Task>::new();
        for task in tasks.iter().filter(|_| self.spec.may_finish()) {
            let last = newest.entry(task.slot_key()).or_insert(task);
            if task.meta.created_at >= last.meta.created_at {
                *last = task;
            }
        }
        newest.retain(|_, it| {
            let ran = it.running_at.map(|at| it.status.applied_at.since(at));
            it.status.state == TaskState::Complete && ran.is_none_or(|it| it <= LONGEST_STEP)
        });
        newest.into_keys().collect()
    }
}
