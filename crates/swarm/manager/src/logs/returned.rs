//! The task whose failure returned a deploy. The return may remove its service, but its log is the evidence, so it stays
//! for as long as the stack's history has that revision.

use model::stack::{StackFailure, StackOutcome};
use model::{ServiceSpec, TaskId};
use std::sync::Arc;
use store::Store;

/// Each such task with its service's spec, oldest first within a stack.
pub(crate) fn failed_tasks(view: &Store) -> impl Iterator<Item = (&TaskId, &Arc<ServiceSpec>)> {
    let revisions = view.stacks().flat_map(|it| &it.revisions);
    let returned = revisions.filter(|it| it.outcome == StackOutcome::Returned);
    returned.filter_map(|revision| {
        let StackFailure { service, task, .. } = revision.failure.as_ref()?;
        Some((task.as_ref()?, &revision.service(service)?.spec))
    })
}
