//! Streams and terminals as websockets. A browser opens only six HTTP connections to a host for all its tabs, and
//! websockets do not count towards them.

use crate::answer::{Answer, Refusal};
use crate::daemon::Daemon;
use crate::{State, routes};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::{Bytes, BytesMut};
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt, Either, Full};
use hyper::body::Incoming;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};

/// The suffix that RFC 6455 appends to a client's key.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// The bytes of a terminal's output in one message.
const CHUNK_BYTES: usize = 32 << 10;
/// The key presses and pastes that may wait for a process. A held key fills this in two minutes.
const MAX_UNREAD_INPUTS: usize = 4096;
/// The size of an error message of the daemon that is read.
const MAX_ERROR_BYTES: usize = 64 << 10;
/// How long the browser has to confirm the end. Closing sooner could discard the last output.
const LINGER: Duration = Duration::from_secs(5);

type Socket = WebSocketStream<TokioIo<Upgraded>>;
type Output = SplitSink<Socket, Message>;
type Input = SplitStream<Socket>;

pub(crate) enum Kind {
    /// The response to a GET: its status as a text message, then its body as binary messages.
    Stream,
    /// An exec with a TTY: binary messages in both directions.
    Terminal,
}

/// Accepts a websocket for the path of its ticket. A failure of the daemon is the last message, as text.
pub(crate) fn open(
    state: Arc<State>,
    mut request: Request<Incoming>,
    kind: Kind,
) -> Result<Answer, Refusal> {
    let query = request.uri().query().unwrap_or_default();
    let ticket = query.strip_prefix("ticket=").unwrap_or_default();
    let unknown = "the ticket was used already, or has expired: request another";
    let path = state.tickets.take(ticket);
    let path = path.ok_or_else(|| Refusal::new(StatusCode::UNAUTHORIZED, unknown))?;
    let key = request.headers().get(header::SEC_WEBSOCKET_KEY);
    let key = key.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "open a websocket"))?;
    let keyed = [key.as_bytes(), KEY_SUFFIX].concat();
    let accept = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &keyed));

    let upgrade = hyper::upgrade::on(&mut request);
    isolation::plain::spawn(async move {
        let Ok(stream) = upgrade.await else { return };
        let socket = Socket::from_raw_socket(TokioIo::new(stream), Role::Server, None).await;
        let (mut output, mut input) = socket.split();
        let ended = match kind {
            Kind::Stream => tokio::select! {
                ended = stream_body(&state.daemon, path, &mut output) => ended,
                _ = input.by_ref().count() => Ok(()),
            },
            Kind::Terminal => terminal(&state.daemon, path, &mut output, &mut input).await,
        };
        // Errors here mean that the browser is gone.
        let closing = async {
            if let Err(Refusal { status, message }) = ended {
                let text = json!({ "Status": status.as_u16(), "Message": message });
                let _ = output.send(Message::text(text.to_string())).await;
            }
            let _ = output.close().await;
            input.count().await
        };
        let _ = tokio::time::timeout(LINGER, closing).await;
    });
    let answer = Response::builder()
        .status(StatusCode::SWITCHING_PROTOCOLS)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "websocket")
        .header(header::SEC_WEBSOCKET_ACCEPT, accept)
        .body(Either::Left(Full::default()));
    Ok(answer.expect("base64 is a valid header value"))
}

async fn stream_body(daemon: &Daemon, path: Uri, output: &mut Output) -> Result<(), Refusal> {
    let mut request = Request::new(Full::default());
    *request.uri_mut() = path;
    let response = daemon.send(request).await?;
    if !response.status().is_success() {
        return Err(refusal(response).await);
    }
    let status = json!({ "Status": response.status().as_u16() });
    let mut message = Message::text(status.to_string());
    let mut body = response.into_body();
    while output.send(message).await.is_ok() {
        let Some(frame) = body.frame().await else {
            break;
        };
        let frame = frame.map_err(|err| daemon.lost(err))?;
        message = Message::binary(frame.into_data().unwrap_or_default());
    }
    Ok(())
}

async fn terminal(
    daemon: &Daemon,
    path: Uri,
    output: &mut Output,
    input: &mut Input,
) -> Result<(), Refusal> {
    let mut request = Request::new(Full::new(Bytes::from_static(br#"{"Tty":true}"#)));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = path;
    let headers = [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "tcp"),
        (header::CONTENT_TYPE, "application/json"),
    ];
    request
        .headers_mut()
        .extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    let response = daemon.send(request).await?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(refusal(response).await);
    }
    let process = hyper::upgrade::on(response).await;
    let process = TokioIo::new(process.map_err(|err| daemon.lost(err))?);
    let (mut from_process, mut to_process) = tokio::io::split(process);
    // The browser is read even while the process is not reading, because its end comes after its input.
    let (queue, mut queued) = mpsc::channel(MAX_UNREAD_INPUTS);
    let typing = async {
        while let Some(Ok(message)) = input.next().await {
            if let Message::Binary(bytes) = message {
                let unread = "the process does not read its input: open another terminal";
                let sent = queue.try_send(bytes);
                sent.map_err(|_| Refusal::new(StatusCode::CONFLICT, unread))?;
            }
        }
        Ok(())
    };
    let writing = async {
        while let Some(bytes) = queued.recv().await {
            // If the process has exited, the rest of its output is still to be shown.
            let _ = to_process.write_all(&bytes).await;
            let _ = to_process.flush().await;
        }
        Ok(())
    };
    let showing = async {
        loop {
            let mut bytes = BytesMut::with_capacity(CHUNK_BYTES);
            let read = from_process.read_buf(&mut bytes).await;
            let has_ended = read.map_err(|err| daemon.lost(err))? == 0;
            if has_ended || output.send(Message::binary(bytes.freeze())).await.is_err() {
                return Ok::<(), Refusal>(());
            }
        }
    };
    tokio::select! {
        ended = typing => ended,
        ended = writing => ended,
        ended = showing => ended,
    }
}

/// Returns the daemon's error.
async fn refusal(response: Response<Incoming>) -> Refusal {
    let status = response.status();
    let body = routes::read(response.into_body(), MAX_ERROR_BYTES).await;
    let error: Value = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
    match error["message"].as_str() {
        Some(message) => Refusal::new(status, message),
        None => Refusal::new(status, format!("the daemon responded with {status}")),
    }
}
