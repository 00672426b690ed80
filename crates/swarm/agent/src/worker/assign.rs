//! Applies the manager's assignments.

use super::entry::Entry;
use super::{COMPLETE_RETRY, Worker};
use model::assignment::{AssignedTask, AssignmentChange, Assignments, digest};
use model::{DesiredState, SecretOrConfigId, TaskId, Timestamp};
use std::collections::BTreeSet;

impl Worker {
    /// Applies a message of the assignment stream, unless a newer one was applied before.
    pub(super) fn assign(&mut self, now: Timestamp, assignments: Assignments) {
        if assignments.index < self.index {
            // This leader lags behind our index. It sends the missing changes once it has caught up; if it has not
            // done so by the deadline, request them.
            if assignments.complete || self.awaits_first {
                self.ask_complete_at = Some(now + COMPLETE_RETRY);
            }
            return;
        }
        self.awaits_first = false;
        if assignments.index > self.index {
            self.index = assignments.index;
            self.index_unwritten = true;
        }
        if assignments.complete {
            self.unlist_others(&assignments.changes);
            self.forget_other_secrets_and_configs(&assignments.changes);
        }
        for change in assignments.changes {
            self.change(now, change);
        }
        if assignments.complete {
            self.synced = true;
            self.touch_all();
        }
        self.compare(now, assignments.digest, assignments.complete);
    }

    fn unlist_others(&mut self, changes: &[AssignmentChange]) {
        let named: BTreeSet<&TaskId> = changes
            .iter()
            .filter_map(|change| match change {
                AssignmentChange::Put(task) => Some(&task.id),
                AssignmentChange::SetDesired(id, _) | AssignmentChange::Remove(id) => Some(id),
                AssignmentChange::PutSecretOrConfig(_)
                | AssignmentChange::RemoveSecretOrConfig(_) => None,
            })
            .collect();
        for (id, entry) in &mut self.entries {
            if !named.contains(id) {
                entry.unlist();
            }
        }
    }

    fn forget_other_secrets_and_configs(&mut self, changes: &[AssignmentChange]) {
        let named: BTreeSet<&SecretOrConfigId> = changes
            .iter()
            .filter_map(|change| match change {
                AssignmentChange::PutSecretOrConfig(secret_or_config) => Some(&secret_or_config.id),
                _ => None,
            })
            .collect();
        self.secrets_and_configs.retain(|id, _| named.contains(id));
    }

    fn change(&mut self, now: Timestamp, change: AssignmentChange) {
        let id = match change {
            AssignmentChange::Put(task) => self.put(now, task),
            AssignmentChange::SetDesired(id, desired) => {
                if let Some(entry) = self.entries.get_mut(&id) {
                    entry.want(desired);
                }
                id
            }
            AssignmentChange::Remove(id) => {
                if let Some(entry) = self.entries.get_mut(&id) {
                    entry.unlist();
                }
                id
            }
            AssignmentChange::PutSecretOrConfig(secret_or_config) => {
                self.secrets_and_configs
                    .insert(secret_or_config.id.clone(), secret_or_config);
                self.touched.extend(self.lacking.iter().cloned());
                return;
            }
            AssignmentChange::RemoveSecretOrConfig(id) => {
                self.secrets_and_configs.remove(&id);
                return;
            }
        };
        self.touched.insert(id);
    }

    fn put(&mut self, now: Timestamp, task: AssignedTask) -> TaskId {
        let id = task.id.clone();
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.want(task.desired);
            // These fields may have changed, and are not in the journal.
            entry.task.registry_auth = task.registry_auth;
            entry.task.attachments = task.attachments;
            entry.task.ports = task.ports;
            return id;
        }
        let mut entry = Entry::new(task, now);
        entry.attempts = self.attempts.before(&entry.task);
        if let Some(container) = self.orphans.claim(&id) {
            entry.adopt(Some(container), now);
        } else if self.orphans.holds(&id) {
            // Its container is being removed, and a task that was given up never restarts.
            entry.task.desired = DesiredState::Remove;
        }
        self.entries.insert(id.clone(), entry);
        id
    }

    /// Compares digests. A mismatch means that a change was lost or could not be decoded.
    fn compare(&mut self, now: Timestamp, expected: u64, complete: bool) {
        let listed = self.entries.iter();
        let listed = listed.filter_map(|(id, entry)| Some((id, entry.listed?)));
        if digest(listed, self.secrets_and_configs.keys()) == expected {
            self.ask_complete_at = None;
        } else if complete {
            self.ask_complete_at = Some(now + COMPLETE_RETRY);
        } else if self.ask_complete_at.is_none() {
            self.ask_complete_at = Some(now);
        }
    }
}
