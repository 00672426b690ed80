//! A container's files: `archive`, `export` and `changes`.

use crate::ApiError;
use crate::body::{self, Body};
use crate::error::image_error;
use crate::router::Call;
use api_types::Timestamp;
use api_types::files::{FileChange, PATH_STAT_HEADER, PathStat};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use engine::VolumeError;
use engine::contents::{self, ChangeKind, CopyIn, FilesError, TarStream};
use futures_util::TryStreamExt;
use http::{HeaderValue, Response, StatusCode};
use tokio_util::io::{StreamReader, SyncIoBridge};

pub(crate) async fn stat(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let stat = call.engine()?.stat_path(id, call.query.get("path")).await?;
    Ok(with_stat(body::empty(StatusCode::OK), stat))
}

pub(crate) async fn copy_out(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let (stat, pieces) = call.engine()?.copy_out(id, call.query.get("path")).await?;
    Ok(with_stat(tar(pieces), stat))
}

pub(crate) async fn copy_in(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let engine = call.engine()?;
    let how = CopyIn {
        keep_kinds: call.query.flag("noOverwriteDirNonDir"),
        for_its_user: call.query.flag("copyUIDGID"),
    };
    let tar = SyncIoBridge::new(StreamReader::new(Box::pin(body::incoming(call.body))));
    engine.copy_in(id, call.query.get("path"), how, tar).await?;
    Ok(body::empty(StatusCode::OK))
}

pub(crate) async fn export(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    Ok(tar(call.engine()?.export(id).await?))
}

pub(crate) async fn changes(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let changes = call.engine()?.changes(id).await?;
    let changes = Vec::from_iter(changes.iter().map(|change| FileChange {
        path: format!("/{}", String::from_utf8_lossy(&change.path)),
        kind: match change.kind {
            ChangeKind::Changed => 0,
            ChangeKind::Added => 1,
            ChangeKind::Deleted => 2,
        },
    }));
    Ok(body::json(&(!changes.is_empty()).then_some(changes)))
}

pub(super) fn tar(pieces: TarStream) -> Response<Body> {
    body::stream("application/x-tar", pieces.map_ok(Into::into))
}

fn with_stat(mut response: Response<Body>, stat: contents::PathStat) -> Response<Body> {
    let stat = PathStat {
        name: stat.name,
        size: stat.size.cast_signed(),
        mode: PathStat::mode_of(stat.mode),
        mtime: Timestamp::new(stat.modified.0, stat.modified.1),
        link_target: stat.link_target,
    };
    let text = STANDARD.encode(serde_json::json!(stat).to_string());
    let value = HeaderValue::try_from(text).expect("base64 is plain text");
    response.headers_mut().insert(PATH_STAT_HEADER, value);
    response
}

impl From<FilesError> for ApiError {
    fn from(error: FilesError) -> ApiError {
        match error {
            FilesError::Find(error) => error.into(),
            FilesError::NoSuchPath { .. } => ApiError::not_found(error.to_string()),
            FilesError::Invalid(text) => ApiError::bad_request(text),
            FilesError::Conflict(text) => ApiError::new(StatusCode::CONFLICT, text),
            FilesError::Volume(error) => {
                let status = match &error {
                    VolumeError::NotFound(_) => StatusCode::NOT_FOUND,
                    VolumeError::Invalid(_) => StatusCode::BAD_REQUEST,
                    _ => StatusCode::INTERNAL_SERVER_ERROR,
                };
                ApiError::new(status, notation::error::with_causes(&error))
            }
            FilesError::Image(error) => image_error(error.kind(), error.to_string()),
            FilesError::Host(error) => ApiError::internal(error.to_string()),
        }
    }
}
