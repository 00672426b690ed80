//! The details of containers that the log's format cannot hold yet. Nodes report a status again only to a new session, so
//! the leader keeps them until the format is raised.

use model::task::ContainerDetails;
use model::{Feature, TaskId, TaskStatus};
use std::collections::BTreeMap;
use store::Store;

#[derive(Default)]
pub(super) struct Withheld {
    details: BTreeMap<TaskId, ContainerDetails>,
    /// How many there were when those of deleted tasks were last dropped.
    pruned: usize,
}

impl Withheld {
    /// Takes the details out of a reported status, unless the log can hold them.
    pub(super) fn take(&mut self, view: &Store, id: &TaskId, status: &mut TaskStatus) {
        self.details.remove(id);
        if view.has(Feature::ContainerDetails) {
            return;
        }
        let details = status.container.as_mut().and_then(|it| it.details.take());
        if let Some(details) = details.filter(|_| !status.state.is_terminal()) {
            self.details.insert(id.clone(), details);
        }
        if self.details.len() > 2 * self.pruned {
            self.details.retain(|id, _| view.task(id).is_some());
            self.pruned = self.details.len();
        }
    }

    /// Adds the details to the `waiting` statuses once the log can hold them. No report may be in flight.
    pub(super) fn release(&mut self, view: &Store, waiting: &mut BTreeMap<TaskId, TaskStatus>) {
        if self.details.is_empty() || !view.has(Feature::ContainerDetails) {
            return;
        }
        for (id, details) in std::mem::take(&mut self.details) {
            let Some(task) = view.task(&id).filter(|it| it.may_run()) else {
                continue;
            };
            let status = waiting.entry(id).or_insert_with(|| task.status.clone());
            if let Some(container) = &mut status.container {
                container.details = Some(details);
            }
        }
    }
}
