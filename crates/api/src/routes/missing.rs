//! Requests that no handler takes: what they are about does not exist, or what they ask for is not built.

use super::networks;
use crate::ApiError;
use crate::body::{self, Body};
use crate::frame::frame;
use crate::peer::is_docker_command_line;
use crate::router::Call;
use api_types::{MEDIA_TYPE_MULTIPLEXED_STREAM, MEDIA_TYPE_RAW_STREAM};
use http::{HeaderValue, Method, Response, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use model::logs::LogStream;
use tokio::io::AsyncWriteExt;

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
        ["containers", id, rest @ ..] => {
            let container = call.api.containers.inspect(id).await?;
            let has_terminal = container.config.is_some_and(|config| config.tty);
            if let (["attach"], Some(upgrade)) = (rest, call.upgrade)
                && is_docker_command_line(&call.headers)
            {
                return Ok(refuse_attach(upgrade, has_terminal));
            }
        }
        ["networks", id, ..] => drop(networks::find(&call.api, id, "").await?),
        ["volumes", name, ..] => drop(call.api.volumes.inspect(name).await?),
        // Nothing makes one yet.
        ["exec", id, ..] => {
            return Err(ApiError::not_found(format!("No such exec instance: {id}")));
        }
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

/// Docker's command line shows of a refused attach only its number. It shows what comes over the stream, and fails then, as
/// it waits for the container beside it.
fn refuse_attach(upgrade: OnUpgrade, has_terminal: bool) -> Response<Body> {
    tokio::spawn(async move {
        let text = "docker attach is not built yet in this version of Starling: 'docker service logs -f' shows what tasks write\r\n";
        let bytes = match has_terminal {
            true => text.into(),
            false => frame(LogStream::Stderr, text.as_bytes()),
        };
        // A client that has gone needs no words.
        if let Ok(stream) = upgrade.await {
            let mut stream = TokioIo::new(stream);
            let _ = stream.write_all(&bytes).await;
            let _ = stream.shutdown().await;
        }
    });
    let mut response = body::empty(StatusCode::SWITCHING_PROTOCOLS);
    let kind = match has_terminal {
        true => MEDIA_TYPE_RAW_STREAM,
        false => MEDIA_TYPE_MULTIPLEXED_STREAM,
    };
    for (name, value) in [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "tcp"),
        (header::CONTENT_TYPE, kind),
    ] {
        let headers = response.headers_mut();
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}
