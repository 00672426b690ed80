//! Hand-written conversion between JSON and the model. A field that is not converted is refused, not dropped.

mod additions;
mod cluster;
mod container_in;
mod container_out;
pub(crate) mod local_network;
mod merge;
mod mount;
mod network;
mod objects;
mod order;
pub(crate) mod own_labels;
mod plan;
mod routing;
mod schedule;
mod secret_or_config;
mod service_in;
mod service_out;
mod settings;
pub(crate) mod stack;
mod standbys;
mod tolerate;

pub(crate) use additions::{history, rollback_warning, settle as settle_additions};
pub(crate) use cluster::{cluster_info, cluster_spec, network_defaults, swarm};
pub(crate) use merge::{is_missing, keep_unknown, node as keep_unknown_of_node};
pub(crate) use network::{network, network_spec, swarm_network};
pub(crate) use objects::{
    availability as node_availability, generic_resources, node, node_spec, node_spec_out, role,
    task,
};
pub(crate) use order::keep_order;
pub(crate) use plan::{differences, moves, plan};
pub(crate) use routing::{address_spec, route};
pub(crate) use secret_or_config::{config, secret, secret_or_config_spec};
pub(crate) use service_in::{keep_default_mode, service_spec};
pub(crate) use service_out::{service, service_spec as service_spec_out};
pub(crate) use standbys::standbys;
pub(crate) use tolerate::tolerate;

use crate::ApiError;
use model::Labels;
use model::control::ControlError;
use model::reason::Field;
use std::time::Duration;

/// Nanoseconds as Go sends them, which must not be negative.
fn duration(nanos: i64, field: &str) -> Result<Duration, ApiError> {
    let nanos = u64::try_from(nanos).map_err(|_| {
        invalid(format!(
            "{field}: a duration cannot be negative ({nanos} ns)"
        ))
        .about(Field::named(field))
    })?;
    Ok(Duration::from_nanos(nanos))
}

/// Like [`duration`], with Docker's error text for this field.
fn duration_or(nanos: i64, text: &str) -> Result<Duration, ApiError> {
    let nanos = u64::try_from(nanos).map_err(|_| invalid(text))?;
    Ok(Duration::from_nanos(nanos))
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}

pub(crate) fn timestamp(at: model::Timestamp) -> api_types::Timestamp {
    api_types::Timestamp::from_unix_nanos(at.0)
}

/// Strips the Windows line ending that shells leave on text read from a file.
fn line(text: String) -> String {
    match text.strip_suffix("\r\n").or(text.strip_suffix('\r')) {
        Some(line) => line.into(),
        None => text,
    }
}

/// Strips Windows line endings from labels. See [`line`].
pub(crate) fn labels(sent: Labels) -> Labels {
    if !sent
        .iter()
        .any(|(k, v)| k.contains('\r') || v.contains('\r'))
    {
        return sent;
    }
    let sent = sent.into_iter();
    sent.map(|(key, value)| (line(key), line(value))).collect()
}

/// A warning if a service asks for an SELinux label. It has no effect on any node, with or without SELinux.
pub(crate) fn selinux_warning(spec: &model::ServiceSpec) -> Option<String> {
    let context = spec.task.container.privileges.as_ref()?.selinux.as_ref()?;
    (!context.disable && *context != Default::default()).then(|| {
        format!(
            "the SELinux label of service {} is ignored: Starling labels neither processes nor files",
            spec.name
        )
    })
}

/// A warning about the values of a service that [`line`] has changed.
fn line_end_warning(sent: &api_types::service::ServiceSpec) -> Option<String> {
    let template = &sent.task_template;
    let of_container = template.container_spec.as_ref().map(|c| &c.labels);
    let of_log = template.log_driver.as_ref().map(|driver| &driver.options);
    let maps = [Some(&sent.labels), of_container, of_log].into_iter();
    let pairs = maps.flatten().flatten();
    let constraints = template.placement.iter().flat_map(|p| &p.constraints);
    let texts = pairs.flat_map(|(k, v)| [k, v]).chain(constraints);
    let changed = texts.filter(|text| text.ends_with('\r') || text.ends_with("\r\n"));
    let changed: Vec<String> = changed
        .map(|text| format!("'{}'", text.trim_end()))
        .collect();
    (!changed.is_empty()).then(|| {
        format!(
            "the carriage return at the end of {} was removed: it looks like the line ending of a file saved on Windows",
            changed.join(", ")
        )
    })
}

/// An error as Docker's manager reports it: 400, with gRPC's prefix.
fn invalid(text: impl Into<String>) -> ApiError {
    ControlError::InvalidArgument(text.into()).into()
}

/// Refuses a field that is set but not implemented.
fn unless(asked: bool, field: &str) -> Result<(), ApiError> {
    if asked {
        Err(ApiError::not_built(field))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod clients;
#[cfg(test)]
mod random;
#[cfg(test)]
mod reference;
#[cfg(test)]
mod tests;
