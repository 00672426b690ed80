//! The first assignments of a session, for a node that still holds those of its previous session.

use model::TaskState;
use model::assignment::{AssignmentChange, HeldAssignments};
use store::Store;

/// The changes that turn `held` into the `complete` set.
pub(super) fn difference(
    view: &Store,
    mut held: HeldAssignments,
    complete: Vec<AssignmentChange>,
) -> Vec<AssignmentChange> {
    let mut changes = Vec::new();
    for change in complete {
        match &change {
            AssignmentChange::PutSecretOrConfig(secret_or_config)
                if held.secrets_and_configs.remove(&secret_or_config.id) => {}
            AssignmentChange::Put(task) => {
                // A task that may still pull its image gets the service's current credentials.
                let stored = view.task(&task.id);
                let may_pull = stored.is_some_and(|t| t.status.state < TaskState::Running);
                match held.tasks.remove(&task.id).filter(|_| !may_pull) {
                    None => changes.push(change),
                    Some(desired) if desired == task.desired => {}
                    Some(_) => {
                        changes.push(AssignmentChange::SetDesired(task.id.clone(), task.desired))
                    }
                }
            }
            _ => changes.push(change),
        }
    }
    changes.extend(held.tasks.into_keys().map(AssignmentChange::Remove));
    changes.extend(
        held.secrets_and_configs
            .into_iter()
            .map(AssignmentChange::RemoveSecretOrConfig),
    );
    changes
}
