//! Requests that no handler takes: what they are about does not exist, or what they ask for is not built.

use super::networks;
use crate::ApiError;
use crate::body::Body;
use crate::router::Call;
use http::{Method, Response};

/// Areas of Docker's API that exist there: here, what is not routed in them is not built rather than unknown.
const DOCKER_AREAS: [&str; 24] = [
    "auth",
    "build",
    "commit",
    "configs",
    "containers",
    "debug",
    "distribution",
    "events",
    "exec",
    "grpc",
    "images",
    "info",
    "networks",
    "nodes",
    "plugins",
    "secrets",
    "services",
    "session",
    "swarm",
    "system",
    "tasks",
    "version",
    "volumes",
    "_ping",
];

/// Says 404 of what is not there, so that a typing error is not taken for a missing part of Starling, and 501 of the rest.
pub(crate) async fn refuse(
    call: Call,
    method: &Method,
    path: &[&str],
) -> Result<Response<Body>, ApiError> {
    match path {
        ["containers", "create" | "prune"] => {}
        ["containers", id, ..] => drop(call.engine()?.inspect(id)?),
        ["networks", id, ..] => drop(networks::find(&call.api, id, "").await?),
        ["volumes", name, ..] => drop(call.api.volumes.inspect(name).await?),
        ["exec", id, ..] => drop(call.engine()?.inspect_exec(id)?),
        ["plugins", "create" | "privileges" | "pull"] => {}
        ["plugins", name @ .., _] if method != Method::DELETE && !name.is_empty() => {
            return Err(no_plugin(name));
        }
        ["plugins", name @ ..] if !name.is_empty() => return Err(no_plugin(name)),
        [area, ..] if !DOCKER_AREAS.contains(area) => {
            return Err(ApiError::not_found("page not found"));
        }
        _ => {}
    }
    Err(ApiError::not_built(&format!(
        "{method} /{}",
        path.join("/")
    )))
}

fn no_plugin(name: &[&str]) -> ApiError {
    ApiError::not_found(format!("plugin {:?} not found", name.join("/")))
}
