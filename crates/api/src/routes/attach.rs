//! `/containers/{id}/attach` and `/resize`.

use crate::ApiError;
use crate::body::{self, Body};
use crate::hijack::{Hijack, Websocket};
use crate::query::Query;
use crate::router::Call;
use crate::version::Version;
use api_types::MEDIA_TYPE_RAW_STREAM;
use engine::streams::{AttachOptions, StreamError, TerminalSize, Wanted};
use http::{HeaderValue, Response, StatusCode, header};

/// Errors are plain text, as in Docker.
pub(crate) async fn attach(call: Call, id: &str) -> Response<Body> {
    try_attach(call, id).await.unwrap_or_else(|error| {
        let mut response = Response::new(body::full(format!("{error}\r\n")));
        *response.status_mut() = error.status;
        let kind = HeaderValue::from_static(MEDIA_TYPE_RAW_STREAM);
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        response
    })
}

async fn try_attach(mut call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let hijack = Hijack::of(&mut call)?;
    let record = engine.inspect_recent(id)?.record;
    let relay = engine.attach(&record.id, &options(&call.query)).await?;
    Ok(hijack.answer(relay, record.config.tty))
}

pub(crate) async fn websocket(mut call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let websocket = Websocket::of(&mut call)?;
    let mut options = options(&call.query);
    if call.version < Version(1, 42) {
        options.wanted = Wanted {
            stdin: true,
            stdout: true,
            stderr: true,
        };
    }
    Ok(websocket.answer(call.engine()?.attach(id, &options).await?))
}

fn options(query: &Query) -> AttachOptions {
    AttachOptions {
        wanted: Wanted {
            stdin: query.flag("stdin"),
            stdout: query.flag("stdout"),
            stderr: query.flag("stderr"),
        },
        logs: query.flag("logs"),
        stream: query.flag("stream"),
        detach_keys: query.get("detachKeys").into(),
    }
}

pub(crate) async fn resize(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    call.engine()?.resize(id, size(&call.query)?).await?;
    Ok(body::empty(StatusCode::OK))
}

pub(super) fn size(query: &Query) -> Result<TerminalSize, ApiError> {
    let side = |key, name| {
        let text = query.get(key);
        text.parse().map_err(|_| {
            ApiError::bad_request(format!(
                "invalid resize {name} {text:?}: give {key} as a number from 0 to 65535"
            ))
        })
    };
    Ok(TerminalSize {
        height: side("h", "height")?,
        width: side("w", "width")?,
    })
}

impl From<StreamError> for ApiError {
    fn from(error: StreamError) -> ApiError {
        let status = match error {
            StreamError::Find(error) => return error.into(),
            StreamError::Log(error) => return error.into(),
            StreamError::NoSuchExec(_) => StatusCode::NOT_FOUND,
            StreamError::Invalid(_) | StreamError::NotExecuted(_) => StatusCode::BAD_REQUEST,
            StreamError::Conflict(_) | StreamError::Started(_) => StatusCode::CONFLICT,
            StreamError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, error.to_string())
    }
}
