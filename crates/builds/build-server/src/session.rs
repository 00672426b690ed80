//! A session: a connection on which the daemon makes gRPC calls and the client serves them.

use crate::{BuildServer, report};
use builder::Error;
use buildkit::grpc::{self, Channel, Input, Io, Output};
use buildkit::proto::Empty;
use buildkit::{Status, names};
use http::HeaderMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The interval between health checks. A client whose machine has disappeared never closes the connection.
const HEALTH_INTERVAL: Duration = Duration::from_secs(10);
/// The timeout of a health check. On a slow link, the response queues behind the build context.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);
/// The buffer size in bytes between a writer and the call that carries its data: a few messages.
pub(crate) const PIPE: usize = 512 << 10;

/// An open session.
#[derive(Clone)]
pub(crate) struct Link {
    pub(crate) channel: Channel,
    /// Identical in all sessions for the same directory; may be empty.
    pub(crate) key: String,
    pub(crate) closed: CancellationToken,
}

/// `Control/Session`: a session tunnelled through a call. Bake uses it for a directory that several targets share.
pub(crate) async fn tunnel(
    server: BuildServer,
    metadata: &HeaderMap,
    mut input: Input,
    output: Output,
) -> Result<(), Status> {
    let session = NewSession::new(server, metadata).map_err(report::status)?;
    let (near, far) = tokio::io::duplex(PIPE);
    let (mut reader, mut writer) = tokio::io::split(far);
    tokio::select! {
        () = session.serve(near) => Ok(()),
        ended = input.copy_to(&mut writer) => ended,
        ended = output.copy_from(&mut reader) => ended,
    }
}

/// A session that a client has requested, and that has no connection yet.
pub struct NewSession {
    server: BuildServer,
    id: String,
    key: String,
}

impl NewSession {
    /// Reads the session's ID and key from `headers`. Fails if the ID is missing or in use.
    pub fn new(server: BuildServer, headers: &HeaderMap) -> Result<NewSession, Error> {
        let [id, key] = [names::SESSION_ID, names::SESSION_KEY].map(|name| {
            let value = headers
                .get(name)
                .map(|value| String::from_utf8_lossy(value.as_bytes()));
            value.unwrap_or_default().into_owned()
        });
        if id.is_empty() || server.sessions.get(&id).is_some() {
            return Err(Error::invalid(format!(
                "a session needs a unique id in the header {}",
                names::SESSION_ID
            )));
        }
        Ok(NewSession { server, id, key })
    }

    /// Keeps the session registered for builds until this future completes.
    pub async fn serve(self, io: impl Io + 'static) {
        let NewSession { server, id, key } = self;
        let Ok((channel, connection)) = grpc::connect(Box::new(io)).await else {
            return;
        };
        let closed = CancellationToken::new();
        let _closes = closed.clone().drop_guard();
        let link = Link {
            channel: channel.clone(),
            key,
            closed,
        };
        if let Ok(_registration) = server.sessions.register(&id, link) {
            tokio::select! {
                () = connection => {}
                () = until_unresponsive(channel) => {}
            }
        }
    }
}

/// Completes when the client stops responding. An error response counts as a response.
async fn until_unresponsive(channel: Channel) {
    loop {
        sleep(HEALTH_INTERVAL).await;
        let answer = channel.unary::<Empty>(names::HEALTH, &Empty {});
        if timeout(HEALTH_TIMEOUT, answer).await.is_err() {
            return;
        }
    }
}
