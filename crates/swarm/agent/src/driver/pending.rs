//! The combined outputs of several worker steps.

use crate::worker::{Action, JournalRecord, JournalWrite};
use model::{TaskId, TaskState, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// Outputs that accumulate until the journal write succeeds.
#[derive(Default)]
pub(super) struct PendingWork {
    pub(super) writes: Writes,
    pub(super) actions: Vec<Action>,
    pub(super) sequence: u64,
    pub(super) statuses: BTreeMap<TaskId, TaskStatus>,
    pub(super) need_complete: bool,
    /// When the statuses are reported at the latest, if they wait for later states.
    pub(super) report_at: Option<Instant>,
}

/// The latest write of each record, which supersedes earlier ones.
#[derive(Default)]
pub(super) struct Writes {
    tasks: BTreeMap<TaskId, JournalWrite>,
    /// Written after the tasks that it covers.
    index: Option<JournalWrite>,
}

impl Writes {
    pub(super) fn add(&mut self, write: JournalWrite) {
        let task = match &write {
            JournalWrite::Put(JournalRecord::Task(record)) => record.task.id.clone(),
            JournalWrite::Delete(task) => task.clone(),
            JournalWrite::Put(JournalRecord::Index(_)) => {
                self.index = Some(write);
                return;
            }
        };
        self.tasks.insert(task, write);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.tasks.is_empty() && self.index.is_none()
    }

    pub(super) fn list(&self) -> Vec<JournalWrite> {
        self.tasks.values().chain(&self.index).cloned().collect()
    }

    /// Tasks whose records are deleted.
    pub(super) fn deleted(&self) -> impl Iterator<Item = &TaskId> {
        let deleted = |write: &JournalWrite| matches!(write, JournalWrite::Delete(_));
        let writes = self.tasks.iter();
        writes.filter_map(move |(task, write)| deleted(write).then_some(task))
    }
}

impl PendingWork {
    /// Whether it only reports the progress of tasks: no action depends on it, and no task has to be replaced.
    pub(super) fn is_only_progress(&self) -> bool {
        let mut statuses = self.statuses.values();
        self.actions.is_empty()
            && !self.need_complete
            && !self.statuses.is_empty()
            && statuses.all(|status| !status.state.is_terminal())
    }

    /// Whether it only reports states that a task leaves by itself, on which no decision of the leader depends.
    pub(super) fn is_intermediate(&self) -> bool {
        let passes =
            |it: &TaskStatus| it.state < TaskState::Running && it.state != TaskState::Ready;
        !self.need_complete && !self.statuses.is_empty() && self.statuses.values().all(passes)
    }

    /// Takes the stops and removals that no other action of their task precedes. They need no record: after a restart,
    /// nothing starts before a manager has listed it.
    pub(super) fn take_endings(&mut self) -> Vec<Action> {
        let mut waiting = BTreeSet::new();
        let may_begin = |action: &mut Action| {
            if !matches!(action, Action::Stop(_) | Action::Remove(_)) {
                waiting.insert(task_of(action).clone());
            }
            !waiting.contains(task_of(action))
        };
        self.actions.extract_if(.., may_begin).collect()
    }

    /// Tasks with a pending write, action or report.
    pub(super) fn tasks(&self) -> BTreeSet<&TaskId> {
        let acted = self.actions.iter().map(task_of);
        let written = self.writes.tasks.keys();
        written.chain(acted).chain(self.statuses.keys()).collect()
    }
}

fn task_of(action: &Action) -> &TaskId {
    match action {
        Action::Prepare(task, _) => &task.id,
        Action::Start(id) | Action::Stop(id) | Action::Remove(id) | Action::Reach(id, _) => id,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Timestamp;

    #[test]
    fn a_stop_does_not_overtake_the_start_of_its_task() {
        let mut pending = PendingWork {
            actions: vec![
                Action::Start("a".into()),
                Action::Stop("a".into()),
                Action::Stop("b".into()),
            ],
            ..PendingWork::default()
        };
        let taken = pending.take_endings();
        assert!(matches!(&taken[..], [Action::Stop(id)] if id.as_str() == "b"));
        assert!(matches!(
            pending.actions[..],
            [Action::Start(_), Action::Stop(_)]
        ));
    }

    #[test]
    fn exits_and_actions_are_never_held_back() {
        let with = |state, actions| PendingWork {
            statuses: [("a".into(), TaskStatus::new(state, Timestamp(0), ""))].into(),
            actions,
            ..PendingWork::default()
        };
        assert!(with(TaskState::Running, vec![]).is_only_progress());
        assert!(!with(TaskState::Failed, vec![]).is_only_progress());
        assert!(!with(TaskState::Running, vec![Action::Stop("b".into())]).is_only_progress());
        assert!(with(TaskState::Starting, vec![]).is_intermediate());
        for state in [TaskState::Ready, TaskState::Running, TaskState::Rejected] {
            assert!(!with(state, vec![]).is_intermediate());
        }
    }
}
