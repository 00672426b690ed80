//! While an update is paused, a task that is moved or restarted is replaced by a copy, because the service's spec has failed.

use crate::Store;
use crate::tables::Tables;
use model::service::UpdateState;
use model::{Feature, NewTask, Service, SlotKey, Task};
use std::sync::Arc;

/// Canaries and a wait for dependencies have an earlier spec of their own. Other mounts may have passed to another service.
fn allows_copy(service: &Service, task: &Task) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state);
    matches!(
        state,
        Some(UpdateState::Paused | UpdateState::RollbackPaused)
    ) && service.canary.is_none()
        && service.dependency_wait.is_none()
        && task.spec_version != service.spec_version
        && task.spec.container.mounts == service.spec.task.container.mounts
}

impl Store {
    /// Whether the task's successor may have its spec version, although that is no longer the service's.
    pub fn may_copy(&self, task: &Task) -> bool {
        self.has(Feature::CopiedTasks)
            && (self.service(&task.service)).is_some_and(|service| allows_copy(service, task))
    }
}

impl Tables {
    /// The task that `new` is a copy of, if it is one.
    pub(crate) fn original_of(&self, new: &NewTask) -> Option<Arc<Task>> {
        let service = self.services.get(&new.service)?;
        let slots = &self.indexes.services.get(&new.service)?.slots;
        let mut tasks = slots.get(&SlotKey::Replica(new.slot))?.iter();
        let original = tasks.rfind(|task| task.spec_version == new.spec_version)?;
        allows_copy(service, original).then(|| Arc::clone(original))
    }
}
