//! What a deploy says about disposable stacks. An admin has chosen this, so none of it is a problem.

use model::actor::Grant;
use model::user::Users;
use model::{ServiceSpec, stack};

/// The warning for a service whose labels are ignored.
pub fn of_labels(users: &Users, spec: &ServiceSpec) -> Option<String> {
    let name = stack::of(&spec.labels).filter(|it| users.disposable.contains_key(*it))?;
    spec.asks_for_protection().then(|| {
        format!(
            "WARNING: the labels of service {} for backups and standbys are ignored, because stack {name} is disposable",
            spec.name
        )
    })
}

/// The warning for a caller who may expect the opposite of the service's stack.
pub fn of_stack(users: &Users, caller: &Grant, spec: &ServiceSpec) -> Option<String> {
    let name = stack::of(&spec.labels)?;
    match users.disposable.contains_key(name) {
        true => (!caller.disposable).then(|| {
            format!(
                "WARNING: stack {name} is disposable: it gets no backups or standbys, and 'stack rm' deletes its volumes; use another name for data that matters"
            )
        }),
        false => users.mark_covers(name).then(|| {
            format!(
                "WARNING: stack {name} is not disposable, and keeps its volumes, but a user for disposable stacks may change and remove it; an admin sees which in 'starling user ls'"
            )
        }),
    }
}
