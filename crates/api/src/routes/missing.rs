//! Requests that no handler accepts: the object does not exist, or the operation is not implemented.

use super::networks;
use crate::ApiError;
use crate::body::Body;
use crate::router::{self, Call};
use http::{Method, Response};

/// The top-level paths of Docker's API. An unrouted request below one is unimplemented rather than unknown.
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

/// Returns 404 for a nonexistent object or path, so that a typo is not mistaken for a missing feature, and 501
/// otherwise.
pub(crate) async fn refuse(call: Call) -> Result<Response<Body>, ApiError> {
    let (method, segments) = (&call.method, router::segments(&call.uri));
    let path: Vec<&str> = segments.iter().map(String::as_str).collect();
    match path.as_slice() {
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
            return Err(
                ApiError::not_found("page not found").with_code(model::reason::Code::NoSuchRoute)
            );
        }
        _ => {}
    }
    let route = format!("{method} /{}", path.join("/"));
    Err(ApiError::not_built(&match path.as_slice() {
        ["plugins", ..] => format!("support for plugins ({route})"),
        ["containers", _, "checkpoints", ..] => format!("support for checkpoints ({route})"),
        _ => route,
    }))
}

fn no_plugin(name: &[&str]) -> ApiError {
    ApiError::not_found(format!("plugin {:?} not found", name.join("/")))
}
