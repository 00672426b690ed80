//! What the monitor role sees: the fields that service discovery reads. Variables, commands, health checks, mounts, log
//! options and error texts may contain secrets. The fields that stay are listed, so a new field is hidden.

use crate::ApiError;
use crate::body::{Body, json_bytes};
use api_types::Filters;
use api_types::events::Event;
use http::Response;
use http_body_util::BodyExt;
use model::actor::{Actor, UserRole};
use model::volume::backup::COMMAND_LABELS;
use serde_json::Value;
use std::sync::Arc;

const SERVICE: &str = "ID Version CreatedAt UpdatedAt Endpoint ServiceStatus JobStatus \
    UpdateStatus.State UpdateStatus.StartedAt UpdateStatus.CompletedAt \
    Spec.Name Spec.Labels Spec.Mode Spec.EndpointSpec Spec.Networks Spec.TaskTemplate.Networks \
    Spec.TaskTemplate.ContainerSpec.Image Spec.TaskTemplate.ContainerSpec.Labels";
const TASK: &str = "ID Version CreatedAt UpdatedAt Name Labels ServiceID Slot NodeID DesiredState NetworksAttachments \
    Status.Timestamp Status.State Status.Unready Status.ContainerStatus Status.PortStatus \
    Spec.ContainerSpec.Image Spec.ContainerSpec.Labels";
const LISTED_CONTAINER: &str = "Id Names Image ImageID Created Ports Labels State Status Health NetworkSettings \
    HostConfig.NetworkMode";
const CONTAINER: &str = "Id Name Image Created RestartCount NetworkSettings HostConfig.NetworkMode \
    State.Status State.Running State.Paused State.Restarting State.ExitCode State.StartedAt State.FinishedAt \
    State.Health.Status Config.Image Config.Labels Config.ExposedPorts";

/// Trims the response of the route with this name.
pub(crate) async fn trim(
    route: &str,
    response: Response<Body>,
) -> Result<Response<Body>, ApiError> {
    let fields = match route {
        "service.list" => SERVICE,
        "task.list" => TASK,
        "container.list" => LISTED_CONTAINER,
        "container.inspect" => CONTAINER,
        _ => return Ok(response),
    };
    let (parts, body) = response.into_parts();
    let bytes = body
        .collect()
        .await
        .map_err(|e| ApiError::internal(e.to_string()))?;
    let value = serde_json::from_slice(&bytes.to_bytes());
    let mut value = value.map_err(|e| ApiError::internal(e.to_string()))?;
    keep(&mut value, &Vec::from_iter(fields.split_whitespace()));
    Ok(Response::from_parts(parts, json_bytes(&value)))
}

fn is_command(label: &str) -> bool {
    COMMAND_LABELS.contains(&label)
}

/// Removes all but the fields at these dotted paths, and the labels that hold commands.
fn keep(value: &mut Value, paths: &[&str]) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| keep(item, paths)),
        Value::Object(fields) => fields.retain(|name, field| {
            if paths.contains(&name.as_str()) {
                if let ("Labels", Value::Object(labels)) = (name.as_str(), field) {
                    labels.retain(|key, _| !is_command(key));
                }
                return true;
            }
            let below = paths
                .iter()
                .filter_map(|path| path.strip_prefix(name.as_str())?.strip_prefix('.'));
            let below = Vec::from_iter(below);
            keep(field, &below);
            !below.is_empty()
        }),
        _ => {}
    }
}

/// Refuses a monitor the filters that test a hidden field.
pub(crate) fn admit_filters(actor: &Actor, filters: &Filters) -> Result<(), ApiError> {
    let mut hidden = ["volume", "annotation"].into_iter();
    let mut labels = filters.values("label");
    let tests_command = labels.any(|it| it.split('=').next().is_some_and(is_command));
    let label = tests_command.then_some("label");
    match hidden.find(|name| filters.contains(name)).or(label) {
        Some(name) if actor.grant.role == UserRole::Monitor => {
            let why = format!("the filter {name} tests a field that this role cannot see: omit it");
            Err(access::denied(actor, &why).into())
        }
        _ => Ok(()),
    }
}

/// An event without the command of an exec or a label, and the error of a task. Those of volumes show mounts, and are dropped.
pub(crate) fn event(mut event: Arc<Event>) -> Option<Arc<Event>> {
    if event.action.starts_with("exec_") {
        let event = Arc::make_mut(&mut event);
        for text in [&mut event.action, &mut event.status] {
            text.truncate(text.find(':').unwrap_or(text.len()));
        }
    }
    if event.kind == crate::events::TASK {
        Arc::make_mut(&mut event).actor.attributes.remove("error");
    }
    if event.actor.attributes.keys().any(|key| is_command(key)) {
        let attributes = &mut Arc::make_mut(&mut event).actor.attributes;
        attributes.retain(|key, _| !is_command(key));
    }
    (event.kind != "volume").then_some(event)
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::actor::Grant;
    use model::volume::backup::{BEFORE_LABEL, VERIFY_LABEL};
    use serde_json::json;

    #[test]
    fn the_command_before_a_snapshot_is_neither_shown_nor_testable() {
        for fields in [SERVICE, TASK, LISTED_CONTAINER, CONTAINER] {
            let paths = Vec::from_iter(fields.split_whitespace());
            for path in paths.iter().filter(|it| it.ends_with("Labels")) {
                let at = |labels| {
                    path.rsplit('.')
                        .fold(labels, |it: Value, key| json!({key: it}))
                };
                let mut value = at(json!({BEFORE_LABEL: "psql", VERIFY_LABEL: "psql", "a": "b"}));
                keep(&mut value, &paths);
                assert_eq!(value, at(json!({"a": "b"})));
            }
        }
        let mut sent = Event::default();
        (sent.actor.attributes).insert(BEFORE_LABEL.into(), "psql".into());
        assert!(event(Arc::new(sent)).unwrap().actor.attributes.is_empty());

        let admits = |role, label: &str| {
            let actor = Actor::new("ann", Grant::of(role));
            admit_filters(&actor, Filters::new().add("label", label)).is_ok()
        };
        let guess = format!("{BEFORE_LABEL}=psql");
        assert!(!admits(UserRole::Monitor, &guess));
        assert!(admits(UserRole::Monitor, "a=b") && admits(UserRole::Viewer, &guess));
    }
}
