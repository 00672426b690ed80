//! Hijacked connections, which leave HTTP and then carry the streams of a process.

mod connection;
mod head;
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
use head::Head;
use http::{HeaderValue, Response, StatusCode, header};
use hyper::ext::ReasonPhrase;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_util::io::InspectReader;

/// The number of chunks queued for the client: one is read while another is written.
const QUEUE: usize = 2;
/// The bytes that are copied at a time: the size of one tunnel message.
const CHUNK_BYTES: usize = 64 << 10;
/// The output that may wait for a client, in bytes, as in Docker. Some clients read only after the process has exited.
const BUFFER_BYTES: usize = 2 << 20;
/// How often to probe whether the client of a silent process is still connected. EOF on its input proves nothing,
/// because clients close that half and keep reading.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// How long input is discarded after the output ends. Closing with unread input resets the connection, which can make
/// the client lose the last output.
pub(crate) const LINGER: Duration = Duration::from_secs(2);

/// A connection that is about to be hijacked.
pub(crate) struct Hijack {
    hijack_kind: HijackKind,
    version: Version,
    head: Option<Head>,
}

enum HijackKind {
    Upgrade(OnUpgrade),
    /// Status 200, and a body without length or chunks.
    Plain(Connection),
}

impl Hijack {
    pub(crate) fn of(call: &mut Call) -> Result<Hijack, ApiError> {
        let head = Head::of(&call.headers, call.connection.as_ref());
        let hijack_kind = match (call.upgrade.take(), call.connection.take()) {
            (Some(upgrade), _) => HijackKind::Upgrade(upgrade),
            (None, Some(connection)) => HijackKind::Plain(connection),
            (None, None) => {
                return Err(ApiError::bad_request(
                    "streams need a dedicated connection: use HTTP/1.1",
                ));
            }
        };
        Ok(Hijack {
            hijack_kind,
            version: call.version,
            head,
        })
    }

    /// Returns the handler's response and runs the relay in the background. A terminal's output has no frames.
    pub(crate) fn answer(self, relay: Relay, is_terminal: bool) -> Response<Body> {
        let serve = move |stream| serve(stream, self.head, relay, is_terminal);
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
                let stream = Connection::take(&connection);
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

async fn serve(stream: Box<dyn Duplex>, head: Option<Head>, relay: Relay, is_terminal: bool) {
    let (reader, writer) = tokio::io::split(stream);
    let has_input = Notify::new();
    let mut reader = InspectReader::new(reader, |_| has_input.notify_one());
    let (sender, pieces) = mpsc::channel(QUEUE);
    let (buffered, buffer) = tokio::io::simplex(BUFFER_BYTES);
    let output = async {
        if let Some(head) = head {
            head.read(has_input.notified()).await;
        }
        pass_output(buffered, writer).await
    };
    let output = async { tokio::try_join!(encode(pieces, buffer, is_terminal), output) };
    let ((), written) = tokio::join!(relay.run(&mut reader, sender), output);
    if written.is_ok() {
        let _ = timeout(LINGER, tokio::io::copy(&mut reader, &mut tokio::io::sink())).await;
    }
}

async fn encode(
    mut pieces: mpsc::Receiver<Piece>,
    mut to: impl AsyncWrite + Unpin,
    is_terminal: bool,
) -> io::Result<()> {
    while let Some((stream, bytes)) = pieces.recv().await {
        match is_terminal {
            true => to.write_all(&bytes).await?,
            false => to.write_all(&frame(stream, &bytes)).await?,
        }
    }
    to.shutdown().await
}

/// Forwards output until it ends. Fails when the client is gone, which is also detected while there is no output.
pub(crate) async fn pass_output(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(CHUNK_BYTES);
    loop {
        bytes.clear();
        match timeout(PROBE_INTERVAL, from.read_buf(&mut bytes)).await {
            Ok(Ok(1..)) => send(&mut to, &bytes).await?,
            Ok(_) => return to.shutdown().await,
            // Sends nothing, but fails on a socket whose other end is closed.
            Err(_) => to.write(&[]).await.map(drop)?,
        }
    }
}

pub(crate) async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}
