//! Validation of client requests, with Docker's texts where tools match them. It never modifies a request.
//!
//! Docker checks some of this on the manager (`swarmkit/manager/controlapi`, `swarmkit/api/validation`) and the rest
//! only on the node, where the task is then REJECTED. Every error that can be detected without the node is caught here.

mod cluster;
mod container;
mod files;
mod fluentd;
mod gelf;
mod limits;
mod log;
mod mount;
mod name;
mod network;
mod route;
mod routing;
mod secret_or_config;
mod service;
mod size;
mod syslog;
mod task;
mod template;
mod user;

pub use cluster::{MIN_CERT_EXPIRY, cluster, node, token};
pub use gelf::GelfEncoding;
pub use limits::CAPABILITIES;
pub use log::{
    LOG_DRIVERS, LogSettings, LogTiming, MAX_LOG_FILES, log_settings, log_warning, unbuilt_log,
};
pub use mount::is_volume_name;
pub use name::{MAX_NAME_LEN, secret_or_config_name, service_name};
pub use network::network;
pub(crate) use route::{invalid_route, route, routes};
pub use secret_or_config::secret_or_config;
pub use service::{MAX_DEPENDENCIES, MAX_REPLICAS, backup_labels, service};
pub use size::{MAX_COPIES, MAX_SPEC_BYTES, MAX_TASKS, allowed_bytes, not_held_back, size};
pub use syslog::{LogAddress, LogFormat, SyslogFormat};
pub use task::{MIN_MEMORY_BYTES, MIN_NANO_CPUS};
pub use template::{has_costly_templates, templated_data};
pub use user::user;

use notation::reason::Field;

/// An invalid request, with a message for the user and the field that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String, pub Option<Field>);

pub(crate) fn invalid<T>(text: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid(text.into(), None))
}

pub(crate) fn invalid_field<T>(field: Field, text: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid(text.into(), Some(field)))
}

/// The first item that repeats an earlier one.
fn first_duplicate<T: Ord>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut seen = std::collections::BTreeSet::new();
    items.into_iter().find_map(|item| seen.replace(item))
}

#[cfg(test)]
mod tests;
