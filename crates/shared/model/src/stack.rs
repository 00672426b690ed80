//! The labels that assign an object to a stack, or share it with stacks, and the history of stacks.

mod code;
mod history;
mod rollback;
mod switches;

pub use history::*;
pub use rollback::RollbackStep;
pub use switches::switches;

use crate::Labels;
use crate::actor::STACK_LABEL;

/// An admin's label for a network, secret, config or volume. It lists the stacks whose deployers may use the object,
/// separated by commas, or is `*` for all.
pub const SHARED_LABEL: &str = "starling.shared-with";

/// Compose selects its containers, volumes and networks by labels with this prefix.
const COMPOSE_LABELS: &str = "com.docker.compose.";

/// Whether a label assigns its object to a stack or a Compose project, shares it, or makes it a copy of another volume.
/// Neither a deployer nor an image may choose these freely.
pub fn is_reserved_label(key: &str) -> bool {
    use crate::volume::copies::{DAMAGED_LABEL, RETIRED_LABEL};
    [STACK_LABEL, SHARED_LABEL, RETIRED_LABEL, DAMAGED_LABEL].contains(&key)
        || key.starts_with(COMPOSE_LABELS)
}

/// The stack of an object with these labels.
pub fn of(labels: &Labels) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str)
}

/// Whether an admin has shared the object with `stack`.
pub fn is_shared_with(labels: &Labels, stack: &str) -> bool {
    let mut stacks = labels
        .get(SHARED_LABEL)
        .into_iter()
        .flat_map(|list| list.split(','));
    stacks.any(|named| ["*", stack].contains(&named.trim()))
}

/// Whether a service's aliases and host names resolve on a network. They do not on one that is shared with its stack,
/// where an alias such as `db` would attract the connections of other stacks.
pub fn has_aliases_on(network: &Labels, service: &Labels) -> bool {
    of(service).is_none_or(|stack| of(network) == Some(stack) || !is_shared_with(network, stack))
}
