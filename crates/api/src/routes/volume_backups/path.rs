//! Restores or imports one path into a volume that may be in use. This host reads the backup, and the volume's node writes the files.

use super::restore::CHUNK_BYTES;
use super::{backend, files};
use crate::ApiError;
use crate::body::{self, Body, json};
use crate::router::Call;
use crate::routes::{node_engine, volume_archives};
use api_types::volume_backup::RestoredPath;
use engine::contents::PathContent;
use futures_util::TryStreamExt;
use http::{Request, Response, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::io::AsyncRead;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};

/// Route `volume.restore_path`: Puts a file or a directory of a backup back into the volume, with its owner and mode.
/// - Query `path` (`String`): A path from the volume's root.
/// - Query `at` (`String`): Takes the newest backup at or before this time, instead of the newest of all.
/// - Query `id` (`String`): Takes the backup whose ID begins with this.
/// - Query `node` (`String`): The node that has the volume. The default is the node of its claim, or else this host.
/// - Query `force` (`bool`): Replaces what is at the path, and keeps that under another name.
/// - Response 200 (`volume_backup::RestoredPath`)
pub(crate) async fn restore(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let files::ChosenBackup { access, backup, .. } = files::choose(&call, name).await?;
    let node = volume_archives::remote_node(&call, name).await?;
    let path = call.query.get("path").into();
    let tar = backend(&call.api)?
        .read_entry(access, backup.id, path)
        .await?;
    let Some(node) = node else {
        return put_here(call, name, PathContent::Entry, tar).await;
    };
    let chunks = ReaderStream::with_capacity(tar, CHUNK_BYTES).map_ok(Frame::data);
    let query = call.uri.query().unwrap_or_default();
    let request = Request::put(format!("/volumes/{name}/path?{query}"));
    let request = request.body(StreamBody::new(chunks).boxed_unsync());
    let mut request = request.map_err(|error| ApiError::internal(error.to_string()))?;
    call.headers.remove(header::CONTENT_LENGTH);
    *request.headers_mut() = call.headers;
    let response = node_engine::exchange(&call.api, &node.id, request).await?;
    node_engine::refuse_redirect(node.hostname(), response.status())?;
    Ok(response.map(|body| body.map_err(std::io::Error::other).boxed_unsync()))
}

/// Route `volume.put_path`: Puts the member `entry` of an archive at a path in a volume of this host, which may be in use.
/// - Query `path` (`String`): A path from the volume's root.
/// - Query `force` (`bool`): Replaces what is at the path, and keeps that under another name.
/// - Body (`application/x-tar`)
/// - Response 200 (`volume_backup::RestoredPath`)
pub(crate) async fn put(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let tar = StreamReader::new(Box::pin(body::incoming(call.body.detach())));
    put_here(call, name, PathContent::Entry, Box::new(tar)).await
}

/// Route `volume.import_directory`: Unpacks an archive into a missing or empty directory of a volume, which may be in use.
/// - Query `path` (`String`): The directory's path from the volume's root.
/// - Query `node` (`String`): The node that has the volume. The default is the node of its claim, or else this host.
/// - Query `noClaim` (`bool`): Ignores the volume's claim.
/// - Query `force` (`bool`): Replaces what is at the path, and keeps that under another name.
/// - Body (`application/x-tar`)
/// - Response 200 (`volume_backup::RestoredPath`)
pub(crate) async fn import(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let Some(node) = volume_archives::remote_node(&call, name).await? else {
        let tar = StreamReader::new(Box::pin(body::incoming(call.body.detach())));
        return put_here(call, name, PathContent::Directory, Box::new(tar)).await;
    };
    volume_archives::forward(call, &node).await
}

async fn put_here(
    call: Call,
    name: &str,
    content: PathContent,
    tar: Box<dyn AsyncRead + Send + Unpin>,
) -> Result<Response<Body>, ApiError> {
    let (engine, tar) = (call.engine()?, Box::new(SyncIoBridge::new(tar)));
    let (path, force) = (call.query.get("path"), call.query.flag("force"));
    let replaced = engine
        .put_in_volume(name, path, content, force, tar)
        .await?;
    Ok(json(&RestoredPath {
        replaced: replaced.unwrap_or_default(),
    }))
}
