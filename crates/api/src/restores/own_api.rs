//! The requests of a restore. They go to this daemon's own API, so they pass the checks and the audit that a client's do.

use crate::{Api, ApiError, Peer};
use api_types::starling::{RETIRED_LABEL, VolumeReinstated};
use api_types::volume_backup::Progress;
use futures_util::StreamExt;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use model::NodeId;
use model::stack::RestoredVolume;
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::codec::{FramedRead, LinesCodec};
use tokio_util::io::StreamReader;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// The bytes of an error or of a line of progress, and of a connection's buffer.
const MAX_BYTES: usize = 64 << 10;

/// The body of a response. Dropping it ends the request.
struct Answer(
    Incoming,
    #[expect(dead_code, reason = "it is only dropped")] AbortOnDropHandle<()>,
);

#[derive(Clone)]
pub(super) struct OwnApi(mpsc::Sender<DuplexStream>);

fn broken(error: impl std::fmt::Display) -> ApiError {
    ApiError::internal(error.to_string())
}

impl OwnApi {
    pub(super) fn start(api: Api, stop: CancellationToken) -> OwnApi {
        let (sender, connections) = mpsc::channel(1);
        let connections = ReceiverStream::new(connections).map(Ok);
        isolation::plain::spawn(crate::serve_connections(
            api,
            connections,
            Peer::Client,
            stop,
        ));
        OwnApi(sender)
    }

    /// Names of volumes and nodes need no escaping.
    async fn send(&self, method: Method, path: String) -> Result<Answer, ApiError> {
        let (near, far) = tokio::io::duplex(MAX_BYTES);
        self.0.send(far).await.map_err(broken)?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(near)).await.map_err(broken)?;
        let connection =
            AbortOnDropHandle::new(isolation::plain::spawn(async { drop(connection.await) }));
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(header::HOST, "localhost");
        let request = request.body(Empty::<bytes::Bytes>::new()).map_err(broken)?;
        let (parts, answer) = sender
            .send_request(request)
            .await
            .map_err(broken)?
            .into_parts();
        if parts.status.is_success() {
            return Ok(Answer(answer, connection));
        }
        let text = Limited::new(answer, MAX_BYTES)
            .collect()
            .await
            .map_err(broken)?;
        let error: api_types::ErrorResponse =
            api_types::from_json(&text.to_bytes()).map_err(broken)?;
        Err(ApiError::new(parts.status, error.message))
    }

    /// Restores the backup as a retired copy. `progress` gets its bytes and their total.
    pub(super) async fn copy(
        &self,
        volume: &RestoredVolume,
        progress: watch::Sender<(u64, u64)>,
    ) -> Result<(), ApiError> {
        let RestoredVolume {
            name,
            source,
            to,
            copy,
            ..
        } = volume;
        let query = format!(
            "id={source}&from={name}&node={to}&noClaim=1&noHold=1&force=1&label={RETIRED_LABEL}%3D{name}"
        );
        let mut answer = self
            .send(
                Method::POST,
                format!("/volume-backups/{copy}/restore?{query}"),
            )
            .await?;
        let bytes = futures_util::TryStreamExt::map_err(
            (&mut answer.0).into_data_stream(),
            std::io::Error::other,
        );
        let mut lines = FramedRead::new(
            StreamReader::new(bytes),
            LinesCodec::new_with_max_length(MAX_BYTES),
        );
        while let Some(line) = lines.next().await {
            let sent: Progress =
                api_types::from_json(line.map_err(broken)?.as_bytes()).map_err(broken)?;
            progress.send_replace((sent.bytes, sent.total));
            match sent.error.is_empty() {
                true if sent.done => return Ok(()),
                true => {}
                false => return Err(ApiError::new(StatusCode::BAD_GATEWAY, sent.error)),
            }
        }
        Err(broken("the copy has ended without a result"))
    }

    /// Deletes a restored backup that has not become the volume. It takes as much room as the volume.
    pub(super) async fn remove_copy(&self, node: &NodeId, copy: &str) {
        let path = format!("/nodes/{node}/engine/volumes/{copy}");
        let error = self.send(Method::DELETE, path).await.err();
        if let Some(error) = error.filter(|it| it.status != StatusCode::NOT_FOUND) {
            tracing::warn!(copy, %error, "the unused copy of a restore stays: see 'starling volume ls'");
        }
    }

    /// Whether the node answers. A lost one is declared down only some seconds later.
    pub(super) async fn reaches(&self, node: &NodeId) -> bool {
        let ping = self.send(Method::GET, format!("/nodes/{node}/engine/_ping"));
        matches!(
            tokio::time::timeout(super::LONG_PAUSE, ping).await,
            Ok(Ok(_))
        )
    }

    pub(super) async fn may_take(
        &self,
        volume: &RestoredVolume,
        node: &NodeId,
    ) -> Result<(), ApiError> {
        let RestoredVolume { name, copy, .. } = volume;
        let path = format!("/volumes/{name}/reinstate?copy={copy}&node={node}&force=1&dryRun=1");
        self.send(Method::POST, path).await.map(drop)
    }

    /// No task has the volume, so its claim may be taken from a lost node.
    pub(super) async fn switch(
        &self,
        volume: &RestoredVolume,
        node: &NodeId,
        copy: &str,
    ) -> Result<VolumeReinstated, ApiError> {
        let name = &volume.name;
        let path = match copy == name {
            true => format!("/swarm/claims/{name}?node={node}"),
            false => {
                format!("/volumes/{name}/reinstate?copy={copy}&node={node}&noHold=1&force=1")
            }
        };
        let mut answer = self.send(Method::POST, path).await?;
        let text = Limited::new(&mut answer.0, MAX_BYTES)
            .collect()
            .await
            .map_err(broken)?;
        Ok(api_types::from_json(&text.to_bytes()).unwrap_or_default())
    }
}
