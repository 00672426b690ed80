//! The writes that a service has answered from its memory, and that no copy of its volumes has.

use crate::ServiceSpec;
use notation::conditions::{ACCEPTED_LABEL, Condition};
use notation::stores::{Program, Unsaved};

/// What the loss of its host may take along; `None` if we know of nothing.
pub fn of(spec: &ServiceSpec) -> Option<Unsaved> {
    let it = &spec.task.container;
    let unsaved = Program::new(&it.image, [&it.command, &it.args], &it.env).unsaved();
    unsaved.filter(|_| !spec.mode.is_job())
}

/// Whether somebody has accepted that. A protected service is deployed only then.
pub fn is_accepted(spec: &ServiceSpec) -> bool {
    crate::stack::is_protected(&spec.labels) || Condition::UnsavedWrites.is_in(&spec.labels)
}

/// The cause in words.
pub fn describe(unsaved: &Unsaved) -> String {
    format!("{} answers before it writes", unsaved.store.name())
}

/// The ways on for a service that is not protected.
pub fn remedy(service: &str) -> String {
    let accepted = Condition::UnsavedWrites.name();
    format!(
        "deploy its stack with --protect, or accept that with 'starling service update --label-add {ACCEPTED_LABEL}={accepted} {service}'"
    )
}
