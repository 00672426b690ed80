//! Agent reports. They accumulate while a batch is being committed, and are acknowledged once committed.

mod withheld;

use super::io::{Output, ProposalToken, SessionId};
use super::{Leader, Step};
use model::{
    Change, DesiredState, NodeId, Proposal, Task, TaskId, TaskState, TaskStatus, Timestamp,
};
use std::collections::BTreeMap;
use std::time::Duration;
use withheld::Withheld;

/// The maximum number of statuses per proposal. It keeps an entry well below the message size limit.
const MAX_BATCH: usize = 4_000;
/// The maximum bytes of all errors in a proposal, for the same reason.
const MAX_BATCH_ERRORS: usize = 2 << 20;
/// The bytes that are kept of a task's error. A node may quote a long value of the spec, for each task.
const MAX_ERROR: usize = 4 << 10;
/// How long the intermediate states of a starting task are held back. No decision depends on them, and most tasks are
/// running by then.
const PROGRESS_DELAY: Duration = Duration::from_millis(200);

/// The reports that are waiting or in flight.
#[derive(Default)]
pub(super) struct Reports {
    waiting: BTreeMap<TaskId, TaskStatus>,
    /// The last waiting report of each session.
    waiting_acks: BTreeMap<NodeId, (SessionId, u64)>,
    /// Set if all waiting reports are intermediate states, which can wait until this time.
    not_before: Option<Timestamp>,
    under_way: Option<Batch>,
    withheld: Withheld,
}

/// A proposal of reports.
struct Batch {
    token: ProposalToken,
    changes: Vec<Change>,
    acks: BTreeMap<NodeId, (SessionId, u64)>,
}

impl Reports {
    /// When the waiting reports must be proposed even without another event.
    pub(super) fn due(&self) -> Option<Timestamp> {
        self.not_before.filter(|_| self.under_way.is_none())
    }

    pub(super) fn is_under_way(&self, token: ProposalToken) -> bool {
        self.under_way.as_ref().is_some_and(|b| b.token == token)
    }

    /// Acknowledges an applied batch. A refused batch (one of its tasks was deleted meanwhile) is queued again, and its
    /// outdated statuses are dropped later.
    pub(super) fn settle(&mut self, applied: bool, out: &mut Vec<Output>) {
        let Some(batch) = self.under_way.take() else {
            return;
        };
        if applied {
            for (node, (session, sequence)) in batch.acks {
                out.push(Output::Reported {
                    node,
                    session,
                    sequence,
                });
            }
            return;
        }
        self.not_before = None;
        for change in batch.changes {
            if let Change::SetTaskStatus { id, status } = change {
                self.waiting.entry(id).or_insert(status);
            }
        }
        for (node, ack) in batch.acks {
            self.waiting_acks.entry(node).or_insert(ack);
        }
    }
}

impl Leader {
    /// Queues a report. Ignores statuses that are not new or whose task is not on this node.
    pub(super) fn report(
        &mut self,
        step: &mut Step<'_>,
        node: NodeId,
        session: SessionId,
        sequence: u64,
        updates: Vec<(TaskId, TaskStatus)>,
    ) {
        if self.sessions.get(&node).is_none_or(|s| s.id != session) {
            return;
        }
        for (id, mut status) in updates {
            let Some(task) = step.view.task(&id) else {
                continue;
            };
            let known = self.reports.waiting.get(&id).unwrap_or(&task.status);
            shorten(&mut status.error);
            status.unready &= matches!(status.state, TaskState::Starting | TaskState::Running);
            if task.node.as_ref() == Some(&node) {
                self.reports.withheld.take(step.view, &id, &mut status);
            }
            keep_reason(task, known, &mut status);
            if task.node.as_ref() != Some(&node) || !is_new_status(known, &status) {
                continue;
            }
            status.applied_at = step.now;
            if !is_progress(task, &status) {
                self.reports.not_before = None;
            } else if self.reports.waiting.is_empty() {
                self.reports.not_before = Some(step.now + PROGRESS_DELAY);
            }
            self.reports.waiting.insert(id, status);
        }
        self.reports.waiting_acks.insert(node, (session, sequence));
    }

    pub(super) fn propose_reports(&mut self, step: &mut Step<'_>) {
        let is_early = self.reports.not_before.is_some_and(|at| at > step.now);
        if self.reports.under_way.is_some() || is_early {
            return;
        }
        self.reports.not_before = None;
        (self.reports.withheld).release(step.view, &mut self.reports.waiting);
        let (mut changes, mut errors) = (Vec::new(), 0);
        while changes.len() < MAX_BATCH && errors < MAX_BATCH_ERRORS {
            let Some((id, mut status)) = self.reports.waiting.pop_first() else {
                break;
            };
            // The state may have changed since the report arrived: the status may be outdated or the task deleted.
            let Some(task) = step.view.task(&id) else {
                continue;
            };
            keep_reason(task, &task.status, &mut status);
            if is_new_status(&task.status, &status) {
                errors += status.error.len();
                changes.push(Change::SetTaskStatus { id, status });
            }
        }
        let acks = if self.reports.waiting.is_empty() {
            std::mem::take(&mut self.reports.waiting_acks)
        } else {
            BTreeMap::new()
        };
        if changes.is_empty() {
            for (node, (session, sequence)) in acks {
                step.out.push(Output::Reported {
                    node,
                    session,
                    sequence,
                });
            }
            return;
        }
        let proposal = Proposal {
            request: None,
            at: step.now,
            changes: changes.clone(),
        };
        let token = self.propose(step, proposal);
        self.reports.under_way = Some(Batch {
            token,
            changes,
            acks,
        });
    }
}

pub(crate) fn shorten(error: &mut String) {
    if error.len() > MAX_ERROR {
        let end = (0..=MAX_ERROR).rfind(|end| error.is_char_boundary(*end));
        *error = format!("{}…", &error[..end.unwrap_or(0)]);
    }
}

/// Preserves the reason a task is being stopped, such as a node that no longer suits it. Only the leader knows the
/// reason, so the agent's report lacks it.
fn keep_reason(task: &Task, known: &TaskStatus, status: &mut TaskStatus) {
    let is_stopped = !task.is_wanted() && status.state != TaskState::Complete;
    if is_stopped && status.error.is_empty() {
        status.error.clone_from(&known.error);
    }
}

/// Whether this is an intermediate state, from which the task advances by itself.
fn is_progress(task: &Task, status: &TaskStatus) -> bool {
    match status.state {
        TaskState::Ready => task.desired > DesiredState::Ready,
        state => state < TaskState::Running,
    }
}

/// Whether the status has a later state, or the same state with different details.
fn is_new_status(known: &TaskStatus, status: &TaskStatus) -> bool {
    status.state > known.state
        || (status.state == known.state
            && (status.message != known.message
                || status.error != known.error
                || status.unready != known.unready
                || status.container != known.container))
}
