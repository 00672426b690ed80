//! Tasks wait while the journal cannot be written. The reason is reported to the manager only once per task and
//! reason, because each report costs the manager a write.

use super::pending::PendingWork;
use crate::worker::Worker;
use model::{TaskId, TaskState, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// Pause before a journal write that failed is tried again.
const JOURNAL_RETRY: Duration = Duration::from_secs(1);
/// Maximum bytes of the OS error to report, so that it fits on a line of `service ps --no-trunc`.
const MAX_CAUSE: usize = 200;

/// The task statuses that the manager has, and the reason why tasks are blocked, if any.
#[derive(Default)]
pub(super) struct Blocked {
    /// Why the last write failed, and when the next one is due.
    cause: Option<(String, Instant)>,
    /// Tasks that have been reported as blocked.
    reported: BTreeSet<TaskId>,
    /// The last regular status reported for each task.
    sent: BTreeMap<TaskId, TaskStatus>,
}

impl Blocked {
    /// When the next write is due; None while writes succeed.
    pub(super) fn until(&self) -> Option<Instant> {
        self.cause.as_ref().map(|(_, retry_at)| *retry_at)
    }

    /// Records a failed write.
    pub(super) fn failed(&mut self, error: &io::Error, now: Instant) {
        let mut cause = error.to_string();
        let end = (0..=MAX_CAUSE.min(cause.len())).rfind(|at| cause.is_char_boundary(*at));
        cause.truncate(end.unwrap_or(0));
        let why = format!("this node cannot write its journal of tasks, and tries again: {cause}");
        if self.cause.as_ref().is_none_or(|(known, _)| *known != why) {
            // Log only once: the log may be on the same disk.
            tracing::error!(%error, "the agent's journal cannot be written; tasks wait");
            self.reported.clear();
        }
        self.cause = Some((why, now + JOURNAL_RETRY));
    }

    /// Records a successful write. Tasks that were reported as blocked and have no new status report their previous
    /// status again.
    pub(super) fn written(&mut self, pending: &mut PendingWork, worker: &Worker) {
        if self.cause.take().is_some() {
            tracing::info!("the agent's journal can be written again");
        }
        for task in std::mem::take(&mut self.reported) {
            if let Some(status) = worker.status(&task) {
                pending
                    .statuses
                    .entry(task)
                    .or_insert_with(|| status.clone());
            }
        }
        for task in pending.writes.deleted() {
            self.sent.remove(task);
        }
    }

    /// Records the statuses that were sent to the manager.
    pub(super) fn sent(&mut self, statuses: &[(TaskId, TaskStatus)]) {
        self.sent.extend(statuses.iter().cloned());
    }

    /// Forgets which tasks were reported as blocked: the next session may be with another manager.
    pub(super) fn forget_reported(&mut self) {
        self.reported.clear();
    }

    /// Returns statuses for blocked tasks that have not been reported yet. Each keeps the state that the manager
    /// already has, since a later state is not in the journal yet.
    pub(super) fn new_statuses(
        &mut self,
        pending: &PendingWork,
        worker: &Worker,
    ) -> Vec<(TaskId, TaskStatus)> {
        let Some((why, _)) = &self.cause else {
            return Vec::new();
        };
        let mut new_statuses = Vec::new();
        for task in pending.tasks() {
            let fresh = || worker.status(task).filter(|s| s.state < TaskState::Running);
            let known = self.sent.get(task).or_else(fresh);
            let Some(known) = known.filter(|known| !known.state.is_terminal()) else {
                continue;
            };
            if self.reported.insert(task.clone()) {
                let mut status = known.clone();
                status.error.clone_from(why);
                new_statuses.push((task.clone(), status));
            }
        }
        new_statuses
    }
}
