//! Orphans: task containers that are not in the journal, because it was lost or a crash preceded the write. They are
//! kept until a manager sends this node's assignments. Those not assigned are then stopped and removed.

use super::entry::ACTION_RETRY;
use super::types::{Action, Existing, Health, Outcome};
use model::{TaskId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// Containers without a task.
#[derive(Debug, Default)]
pub(super) struct Orphans(BTreeMap<TaskId, Orphan>);

#[derive(Debug)]
struct Orphan {
    found: Existing,
    step: Step,
    retry_at: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Untouched,
    Stopping,
    Stopped,
    Removing,
}

impl Orphans {
    /// Records a container that has no known task.
    pub(super) fn keep(&mut self, id: TaskId, found: Existing) {
        let orphan = Orphan {
            found,
            step: Step::Untouched,
            retry_at: None,
        };
        self.0.insert(id, orphan);
    }

    /// Hands over the container of a task that turned out to be assigned, unless its removal has started.
    pub(super) fn claim(&mut self, id: &TaskId) -> Option<Existing> {
        self.0
            .get(id)
            .filter(|orphan| orphan.step == Step::Untouched)?;
        self.0.remove(id).map(|orphan| orphan.found)
    }

    /// Whether the task's container is still held as an orphan.
    pub(super) fn holds(&self, id: &TaskId) -> bool {
        self.0.contains_key(id)
    }

    /// Applies an outcome from the executor. Returns false if the task is not an orphan.
    pub(super) fn apply_outcome(&mut self, id: &TaskId, outcome: &Outcome, now: Timestamp) -> bool {
        let Some(orphan) = self.0.get_mut(id) else {
            return false;
        };
        match outcome {
            Outcome::Stopped if orphan.step == Step::Stopping => orphan.step = Step::Stopped,
            Outcome::StopFailed(_) => orphan.again(Step::Untouched, now),
            Outcome::RemoveFailed(_) => orphan.again(Step::Stopped, now),
            Outcome::Removed => {
                self.0.remove(id);
            }
            Outcome::Exited(exit) => {
                if let Existing::Running(container) | Existing::Checked(container, _) =
                    &orphan.found
                {
                    orphan.found = Existing::Exited(container.clone(), exit.clone());
                }
            }
            Outcome::Health(health) => orphan.health(health),
            _ => {}
        }
        true
    }

    /// Returns the next actions for stopping and removing all orphans.
    pub(super) fn take_down(&mut self, now: Timestamp) -> Vec<Action> {
        let due = |orphan: &Orphan| orphan.retry_at.is_none_or(|at| at <= now);
        let mut actions = Vec::new();
        for (id, orphan) in self.0.iter_mut().filter(|(_, orphan)| due(orphan)) {
            orphan.retry_at = None;
            match orphan.step {
                Step::Untouched => {
                    orphan.step = Step::Stopping;
                    actions.push(Action::Stop(id.clone()));
                }
                Step::Stopped => {
                    orphan.step = Step::Removing;
                    actions.push(Action::Remove(id.clone()));
                }
                Step::Stopping | Step::Removing => {}
            }
        }
        actions
    }

    /// Shifts the retry times after the clock was set back.
    pub(super) fn shift_deadlines(&mut self, by: Duration) {
        let retries = self.0.values_mut().filter_map(|s| s.retry_at.as_mut());
        retries.for_each(|at| *at = *at - by);
    }

    /// The time of the next retry.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.0.values().filter_map(|orphan| orphan.retry_at).min()
    }
}

impl Orphan {
    fn health(&mut self, health: &Health) {
        if let Existing::Running(container) | Existing::Checked(container, _) = &self.found {
            let container = container.clone();
            self.found = match health {
                Health::Healthy => Existing::Running(container),
                other => Existing::Checked(container, other.clone()),
            };
        }
    }

    fn again(&mut self, step: Step, now: Timestamp) {
        self.step = step;
        self.retry_at = Some(now + ACTION_RETRY);
    }
}
