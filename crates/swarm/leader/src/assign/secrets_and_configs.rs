//! Which secrets and configs a node has, and for which of its tasks.

use model::assignment::AssignmentChange;
use model::{SecretOrConfig, SecretOrConfigId, Task, TaskId, secret_or_config};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The secrets and configs that a node was sent, with the tasks that need them. Each is revoked with its last task.
#[derive(Default)]
pub(super) struct SecretsAndConfigs {
    users: BTreeMap<SecretOrConfigId, BTreeSet<TaskId>>,
}

impl SecretsAndConfigs {
    pub(super) fn clear(&mut self) {
        self.users.clear();
    }

    /// The IDs of the secrets and configs that the node has.
    pub(super) fn ids(&self) -> impl Iterator<Item = &SecretOrConfigId> {
        self.users.keys()
    }

    /// Registers a task that may run and returns the secrets and configs that the node still lacks. One that was
    /// removed (and is needed again after a rollback) cannot be sent; the agent reports that it is waiting for it.
    pub(super) fn take(&mut self, view: &Store, task: &Task) -> Vec<Arc<SecretOrConfig>> {
        let mut missing = Vec::new();
        for id in secret_or_config::used_by(&task.spec.container) {
            if let Some(users) = self.users.get_mut(&id) {
                users.insert(task.id.clone());
            } else if let Some(secret_or_config) = view.secret_or_config(&id) {
                missing.push(Arc::clone(secret_or_config));
                self.users.insert(id, BTreeSet::from([task.id.clone()]));
            }
        }
        missing
    }

    /// Unregisters a finished or removed task and returns the IDs that the node no longer needs.
    pub(super) fn release(&mut self, task: &Task) -> Vec<SecretOrConfigId> {
        let mut unused = Vec::new();
        for id in secret_or_config::used_by(&task.spec.container) {
            let Some(users) = self.users.get_mut(&id) else {
                continue;
            };
            users.remove(&task.id);
            if users.is_empty() {
                self.users.remove(&id);
                unused.push(id);
            }
        }
        unused
    }
}

/// The approximate size of a change in bytes. Only secrets and configs can be large, so only they count.
pub(super) fn weight(change: &AssignmentChange) -> usize {
    match change {
        AssignmentChange::PutSecretOrConfig(secret_or_config) => secret_or_config.spec.data.0.len(),
        _ => 0,
    }
}
