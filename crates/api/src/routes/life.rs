//! A container's lifecycle from start to removal. Clients match the statuses and texts, so they are Docker's.

use crate::ApiError;
use crate::body::{self, Body};
use crate::events::event;
use crate::query::Query;
use crate::router::Call;
use api_types::life::{ContainerPruneResponse, WaitError, WaitResponse};
use engine::{
    ContainerRecord, ContainerView, CreateError, FindError, PauseError, RemoveError, RemoveOptions,
    RenameError, RestartError, StartError, StopError, StopOptions, WaitCondition, signal,
};
use http::{Response, StatusCode, header};
use notation::error::with_causes;
use std::time::Duration;

type HandlerResult = Result<Response<Body>, ApiError>;

/// The size limit of a start request's body, in bytes. Old clients send `null` or `{}`.
const MAX_START_BODY: u64 = 7;

fn done() -> HandlerResult {
    Ok(body::empty(StatusCode::NO_CONTENT))
}

pub(crate) async fn start(call: Call, name: &str) -> HandlerResult {
    let length = call.headers.get(header::CONTENT_LENGTH);
    let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
    if length > Some(MAX_START_BODY) {
        return Err(ApiError::bad_request(
            "starting container with non-empty request body was deprecated since API v1.22 and removed in v1.24",
        ));
    }
    if !call.query.get("checkpoint").is_empty() {
        return Err(ApiError::not_built("starting from a checkpoint"));
    }
    let engine = call.engine()?;
    let view = engine.inspect(name)?;
    if view.state.is_up() && !view.state.paused {
        return Ok(body::empty(StatusCode::NOT_MODIFIED));
    }
    refuse_task(&view)?;
    engine.start(&view.record.id).await?;
    done()
}

/// Refuses to start a task's container. Its addresses, ports and slot may belong to another task by now.
fn refuse_task(view: &ContainerView) -> Result<(), ApiError> {
    if !view.record.config.managed {
        return Ok(());
    }
    let name = &view.record.config.name;
    let text = format!(
        "container {name} is a task of a service, and only the swarm starts those: stop it to have it replaced, or use 'service update --force'"
    );
    Err(ApiError::new(StatusCode::CONFLICT, text))
}

pub(crate) async fn stop(call: Call, name: &str) -> HandlerResult {
    let (options, engine) = (stop_options(&call.query)?, call.engine()?);
    let view = engine.inspect_recent(name)?;
    // Also stop a container that is not running yet, because its start may be in progress.
    match engine.stop_with(&view.record.id, options).await {
        // It was removed when it exited.
        Ok(()) | Err(StopError::Find(FindError::NotFound(_))) => {}
        Err(error) => {
            return Err(with_context(
                &format!("cannot stop container: {name}"),
                error,
            ));
        }
    }
    match view.state.is_up() {
        true => done(),
        false => Ok(body::empty(StatusCode::NOT_MODIFIED)),
    }
}

pub(crate) async fn restart(call: Call, name: &str) -> HandlerResult {
    let (options, engine) = (stop_options(&call.query)?, call.engine()?);
    let view = engine.inspect(name)?;
    refuse_task(&view)?;
    let what = format!("Cannot restart container {name}");
    match engine.restart(&view.record.id, options).await {
        Ok(()) => done(),
        Err(RestartError::Find(error)) => Err(error.into()),
        Err(RestartError::Stop(error)) => Err(with_context(&what, error)),
        Err(RestartError::Start(error)) => Err(with_context(&what, error)),
    }
}

pub(crate) async fn kill(call: Call, name: &str) -> HandlerResult {
    let signal = requested_signal(&call.query)?.unwrap_or(signal::KILL);
    let engine = call.engine()?;
    let killed = engine.kill(name, signal).await.map_err(|error| {
        match (error, engine.inspect_recent(name)) {
            (StopError::Find(_), Ok(removed)) => StopError::NotRunning(removed.record.id.clone()),
            (error, _) => error,
        }
    });
    killed.map_err(|error| with_context(&format!("cannot kill container: {name}"), error))?;
    done()
}

pub(crate) async fn pause(call: Call, name: &str) -> HandlerResult {
    call.engine()?.pause(name).await?;
    done()
}

pub(crate) async fn unpause(call: Call, name: &str) -> HandlerResult {
    call.engine()?.unpause(name).await?;
    done()
}

/// The headers are sent immediately. They signal that the client can start the container without missing its exit.
pub(crate) async fn wait(call: Call, name: &str) -> HandlerResult {
    let condition = match call.query.get("condition") {
        "" | "not-running" => WaitCondition::NotRunning,
        "next-exit" => WaitCondition::NextExit,
        "removed" => WaitCondition::Removed,
        other => {
            return Err(ApiError::bad_request(format!(
                "invalid condition: {other:?}"
            )));
        }
    };
    let engine = call.engine()?;
    if condition == WaitCondition::NotRunning {
        engine.finish_starting(name).await;
    }
    let met = engine.wait_for(name, condition)?;
    let answer = futures_util::stream::once(async {
        let state = met.await;
        let mut line = serde_json::to_vec(&WaitResponse {
            status_code: state.exit_code.into(),
            error: state.dead.then_some(WaitError {
                message: state.error,
            }),
        })?;
        line.push(b'\n');
        Ok(line.into())
    });
    Ok(body::stream("application/json", answer))
}

pub(crate) async fn remove(call: Call, name: &str) -> HandlerResult {
    if call.query.flag("link") {
        return Err(ApiError::not_built("removing a link (rm --link)"));
    }
    let options = RemoveOptions {
        force: call.query.flag("force"),
        volumes: call.query.flag("v"),
    };
    call.engine()?.remove_with(name, options).await?;
    done()
}

pub(crate) async fn rename(call: Call, name: &str) -> HandlerResult {
    let renamed = call.engine()?.rename(name, call.query.get("name")).await;
    let Err(error) = renamed else {
        return done();
    };
    let status = match error {
        RenameError::Find(error) => return Err(error.into()),
        RenameError::Name(CreateError::NameInUse { .. }) => StatusCode::CONFLICT,
        RenameError::Record(_) => StatusCode::INTERNAL_SERVER_ERROR,
        RenameError::Empty | RenameError::Same | RenameError::Name(_) => StatusCode::BAD_REQUEST,
    };
    Err(ApiError::new(status, error.to_string()))
}

/// Route `container.take_over`: Lets a container take over from the one that it succeeds, for an update without downtime.
/// Create it with the annotation `starling.succeeds=ID`, where `ID` is the full ID of the old one, and start it first. If
/// either container exits, the other one serves.
/// - Response 204
pub(crate) async fn take_over(call: Call, name: &str) -> HandlerResult {
    call.engine()?.take_over(name).await?;
    done()
}

pub(crate) async fn prune(call: Call) -> HandlerResult {
    let filters = call.query.filters(&["label", "label!", "until"])?;
    let until = crate::query::until(&filters)?;
    let should_remove = |record: &ContainerRecord| {
        let labels = &record.process.labels;
        until.is_none_or(|time| i128::from(record.created_at) <= i128::from(time))
            && filters.labels("label", labels)
            && !(filters.contains("label!") && filters.labels("label!", labels))
    };
    let (ids, bytes): (Vec<_>, Vec<_>) = call
        .engine()?
        .prune(should_remove)
        .await
        .into_iter()
        .unzip();
    let space_reclaimed = bytes.into_iter().fold(0, u64::saturating_add);
    let attributes = [("reclaimed".into(), space_reclaimed.to_string())].into();
    let pruned = event(
        "container",
        "prune",
        "",
        attributes,
        "local",
        call.api.host.now(),
    );
    call.api.events.publish(pruned);
    Ok(body::json(&ContainerPruneResponse {
        containers_deleted: (!ids.is_empty()).then_some(ids),
        space_reclaimed,
    }))
}

fn requested_signal(query: &Query) -> Result<Option<i32>, ApiError> {
    match query.get("signal") {
        "" => Ok(None),
        text => signal::parse(text).map(Some).map_err(ApiError::bad_request),
    }
}

fn stop_options(query: &Query) -> Result<StopOptions, ApiError> {
    let text = query.get("t");
    let timeout = match text.parse::<i64>() {
        Ok(seconds) => Some(u64::try_from(seconds).map_or(Duration::MAX, Duration::from_secs)),
        Err(_) if text.is_empty() => None,
        Err(_) => {
            return Err(ApiError::bad_request(format!(
                "invalid value '{text}' of t: send seconds, or -1 to wait forever"
            )));
        }
    };
    let signal = requested_signal(query)?;
    Ok(StopOptions { signal, timeout })
}

fn with_context(what: &str, error: impl Into<ApiError>) -> ApiError {
    let error = error.into();
    ApiError::new(error.status, format!("{what}: {error}"))
}

impl From<StartError> for ApiError {
    fn from(error: StartError) -> ApiError {
        let status = match error {
            StartError::Find(error) => return error.into(),
            StartError::Network(ref error) => crate::convert::local_network::status(error),
            StartError::Paused
            | StartError::Removing
            | StartError::AlreadyRan(_)
            | StartError::NoLease(_) => StatusCode::CONFLICT,
            // The command does not exist or cannot be executed.
            StartError::Failed {
                exit_code: 126 | 127,
                ..
            } => StatusCode::BAD_REQUEST,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, with_causes(&error))
    }
}

impl From<StopError> for ApiError {
    fn from(error: StopError) -> ApiError {
        let status = match error {
            StopError::Find(error) => return error.into(),
            StopError::NotRunning(_) => StatusCode::CONFLICT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, with_causes(&error))
    }
}

impl From<PauseError> for ApiError {
    fn from(error: PauseError) -> ApiError {
        let status = match error {
            PauseError::Find(error) => return error.into(),
            PauseError::NotRunning(_)
            | PauseError::Restarting(_)
            | PauseError::Paused(_)
            | PauseError::NoLease(_) => StatusCode::CONFLICT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, with_causes(&error))
    }
}

impl From<RemoveError> for ApiError {
    fn from(error: RemoveError) -> ApiError {
        let status = match error {
            RemoveError::Find(error) => return error.into(),
            RemoveError::Up { .. } | RemoveError::Paused(_) | RemoveError::InProgress(_) => {
                StatusCode::CONFLICT
            }
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, with_causes(&error))
    }
}
