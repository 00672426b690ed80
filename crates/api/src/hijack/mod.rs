//! Hijacked connections, which leave HTTP and then carry the streams of a process.

mod connection;
mod websocket;

pub(crate) use connection::Connection;
pub(crate) use websocket::Websocket;

use crate::ApiError;
use crate::body::{self, Body};
use crate::frame::frame;
use crate::router::Call;
use crate::version::Version;
use api_types::{MEDIA_TYPE_MULTIPLEXED_STREAM, MEDIA_TYPE_RAW_STREAM};
use connection::Duplex;
use engine::streams::{Piece, Relay};
use http::{HeaderValue, Response, StatusCode, header};
use hyper::ext::ReasonPhrase;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The number of chunks queued for the client: one is read while another is written.
const QUEUE: usize = 2;
/// How often to probe whether the client of a silent process is still connected. EOF on its input proves nothing,
/// because clients close that half and keep reading.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long input is discarded after the output ends. Closing with unread input resets the connection, which can make
/// the client lose the last output.
pub(crate) const LINGER: Duration = Duration::from_secs(2);
/// Docker's Python library reads the response head through a buffer but the stream directly, so it loses data that
/// arrives with the head. It relies on the time that dockerd needs to start a process, which is about this long.
const PYTHON_PAUSE: Duration = Duration::from_millis(40);

/// A connection that is about to be hijacked.
pub(crate) struct Hijack {
    hijack_kind: HijackKind,
    version: Version,
    is_python: bool,
}

enum HijackKind {
    Upgrade(OnUpgrade),
    /// Status 200, and a body without length or chunks.
    Plain(Connection),
}

impl Hijack {
    pub(crate) fn of(call: &mut Call) -> Result<Hijack, ApiError> {
        let hijack_kind = match (call.upgrade.take(), call.connection.take()) {
            (Some(upgrade), _) => HijackKind::Upgrade(upgrade),
            (None, Some(connection)) => HijackKind::Plain(connection),
            (None, None) => {
                return Err(ApiError::bad_request(
                    "streams need a dedicated connection: use HTTP/1.1",
                ));
            }
        };
        let agent = call.headers.get(header::USER_AGENT);
        let is_python =
            agent.is_some_and(|agent| agent.as_bytes().starts_with(b"docker-sdk-python"));
        Ok(Hijack {
            hijack_kind,
            version: call.version,
            is_python,
        })
    }

    /// Returns the handler's response and runs the relay in the background. A terminal's output has no frames.
    pub(crate) fn answer(self, relay: Relay, is_terminal: bool) -> Response<Body> {
        let serve = async move |stream: Box<dyn Duplex>| {
            if self.is_python {
                tokio::time::sleep(PYTHON_PAUSE).await;
            }
            serve(stream, relay, is_terminal).await;
        };
        match self.hijack_kind {
            HijackKind::Upgrade(upgrade) => {
                isolation::spawn(async move {
                    if let Ok(stream) = upgrade.await {
                        serve(Box::new(TokioIo::new(stream))).await;
                    }
                });
                upgraded(!is_terminal && self.version >= Version(1, 42))
            }
            HijackKind::Plain(connection) => {
                let stream = connection.take();
                let head =
                    format!("HTTP/1.1 200 OK\r\nContent-Type: {MEDIA_TYPE_RAW_STREAM}\r\n\r\n");
                isolation::spawn(async move {
                    if let Some(mut stream) = stream
                        && send(&mut stream, head.as_bytes()).await.is_ok()
                    {
                        serve(stream).await;
                    }
                });
                // The server fails to write this response and drops the connection.
                body::empty(StatusCode::OK)
            }
        }
    }
}

/// The connection of a request that must ask for an upgrade.
pub(crate) fn upgrade(call: &mut Call) -> Result<OnUpgrade, ApiError> {
    let missing =
        || ApiError::bad_request("send the headers 'Connection: Upgrade' and 'Upgrade: tcp'");
    call.upgrade.take().ok_or_else(missing)
}

/// Copies in both directions, and passes the end of each on. An error ends both.
pub(crate) async fn join(mut one: impl Duplex, mut other: impl Duplex) {
    /// The bytes that are copied at a time: the size of one tunnel message.
    const CHUNK_BYTES: usize = 64 << 10;
    let _ =
        tokio::io::copy_bidirectional_with_sizes(&mut one, &mut other, CHUNK_BYTES, CHUNK_BYTES)
            .await;
}

pub(crate) fn switching_to(protocol: &'static str) -> Response<Body> {
    let mut response = body::empty(StatusCode::SWITCHING_PROTOCOLS);
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static(protocol));
    response
}

fn upgraded(says_multiplexed: bool) -> Response<Body> {
    let kind = HeaderValue::from_static(match says_multiplexed {
        true => MEDIA_TYPE_MULTIPLEXED_STREAM,
        false => MEDIA_TYPE_RAW_STREAM,
    });
    let mut response = switching_to("tcp");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
        .extensions_mut()
        .insert(ReasonPhrase::from_static(b"UPGRADED"));
    response
}

async fn serve(stream: Box<dyn Duplex>, relay: Relay, is_terminal: bool) {
    let (mut reader, writer) = tokio::io::split(stream);
    let (sender, pieces) = mpsc::channel(QUEUE);
    let ((), written) = tokio::join!(
        relay.run(&mut reader, sender),
        write(pieces, writer, is_terminal)
    );
    if written.is_ok() {
        let _ = timeout(LINGER, tokio::io::copy(&mut reader, &mut tokio::io::sink())).await;
    }
}

/// Fails when the client is gone.
async fn write(
    mut pieces: mpsc::Receiver<Piece>,
    mut to: impl AsyncWrite + Unpin,
    is_terminal: bool,
) -> io::Result<()> {
    loop {
        match timeout(PROBE_INTERVAL, pieces.recv()).await {
            Ok(Some((_, bytes))) if is_terminal => send(&mut to, &bytes).await?,
            Ok(Some((stream, bytes))) => send(&mut to, &frame(stream, &bytes)).await?,
            Ok(None) => return to.shutdown().await,
            // Sends nothing, but fails on a socket whose other end is closed.
            Err(_) => to.write(&[]).await.map(drop)?,
        }
    }
}

pub(crate) async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}
