//! The labels that assign an object to a stack, or share it with stacks, and the history of stacks.

mod code;
pub mod disposable;
mod history;
pub mod host_name;
mod restore;
mod rollback;
mod settings;
mod switches;
mod variables;

pub use history::*;
pub use restore::{MAX_RESTORED_VOLUMES, RestorePhase, RestoredVolume, StackRestore};
pub use rollback::RollbackStep;
pub use settings::{Claims, Origin, StackMount, StackOptions, StackSettings, StackVolume};
pub use switches::{switched_volume, switches};
pub use variables::{StackVariable, VariableEdit};

use crate::actor::STACK_LABEL;
use crate::task::Placement;
use crate::{Labels, Mode, ServiceSpec};
use notation::mounts::{HOST_LABEL, SHARED_HOST};
pub use notation::stack_options::is_protected;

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

/// Whether the spec says where its tasks run.
pub fn has_placement(spec: &ServiceSpec) -> bool {
    let is_set = |it: &Placement| {
        !it.constraints.is_empty() || !it.preferences.is_empty() || it.max_replicas > 0
    };
    spec.task.placement.as_ref().is_some_and(is_set)
}

/// The stack whose one host the service is to share. Replicas or a placement, also from a later `service update`, end that.
pub fn sharing_host(spec: &ServiceSpec) -> Option<&str> {
    let shares = spec.labels.get(HOST_LABEL)? == SHARED_HOST
        && matches!(spec.mode, Mode::Replicated { .. })
        && spec.concurrent_tasks() <= 1
        && !has_placement(spec);
    of(&spec.labels).filter(|_| shares)
}

/// Whether `granted` has the name `stack`, or a pattern for it. A final `*` stands for small letters, digits and hyphens.
/// With an underscore or a capital, one stack could form the names of another's objects.
pub fn is_among(granted: impl IntoIterator<Item = impl AsRef<str>>, stack: &str) -> bool {
    let is_plain = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    granted
        .into_iter()
        .any(|own| match own.as_ref().strip_suffix('*') {
            Some(start) => stack
                .strip_prefix(start)
                .is_some_and(|rest| !rest.is_empty() && rest.bytes().all(is_plain)),
            None => own.as_ref() == stack,
        })
}

/// The entries of [`SHARED_LABEL`].
pub fn shared_with(labels: &Labels) -> impl Iterator<Item = &str> {
    let lists = labels.get(SHARED_LABEL).into_iter();
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// Whether an admin has shared the object with `stack`.
pub fn is_shared_with(labels: &Labels, stack: &str) -> bool {
    shared_with(labels).any(|named| named == "*" || is_among([named], stack))
}

/// Whether a service's aliases and host names resolve on a network. They do not on one that is shared with its stack,
/// where an alias such as `db` would attract the connections of other stacks.
pub fn has_aliases_on(network: &Labels, service: &Labels) -> bool {
    of(service).is_none_or(|stack| of(network) == Some(stack) || !is_shared_with(network, stack))
}
