//! The streams of a container as messages of a websocket, for terminals in browsers.

use super::{LINGER, QUEUE, switching_to};
use crate::ApiError;
use crate::body::Body;
use crate::router::Call;
use crate::version::Version;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use engine::streams::{Piece, Relay};
use futures_util::{SinkExt, StreamExt};
use http::{HeaderValue, Response, header};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use std::future::ready;
use std::io;
use tokio::sync::{Notify, mpsc};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};
use tokio_util::io::StreamReader;

/// The suffix that RFC 6455 appends to a client's key.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// A connection that is about to be upgraded to a websocket.
pub(crate) struct Websocket {
    upgrade: OnUpgrade,
    accept: HeaderValue,
    is_binary: bool,
}

impl Websocket {
    pub(crate) fn of(call: &mut Call) -> Result<Websocket, ApiError> {
        let wrong = || {
            ApiError::bad_request(
                "this endpoint accepts only websockets: send Upgrade and Sec-WebSocket-Key",
            )
        };
        let key = call
            .headers
            .get(header::SEC_WEBSOCKET_KEY)
            .ok_or_else(wrong)?;
        let sum = digest(
            &SHA1_FOR_LEGACY_USE_ONLY,
            &[key.as_bytes(), KEY_SUFFIX].concat(),
        );
        Ok(Websocket {
            upgrade: call.upgrade.take().ok_or_else(wrong)?,
            accept: BASE64_STANDARD
                .encode(sum)
                .try_into()
                .map_err(|_| wrong())?,
            is_binary: call.version >= Version(1, 28),
        })
    }

    /// Returns the handler's response and runs the relay in the background.
    pub(crate) fn answer(self, relay: Relay) -> Response<Body> {
        let mut response = switching_to("websocket");
        response
            .headers_mut()
            .insert(header::SEC_WEBSOCKET_ACCEPT, self.accept);
        isolation::spawn(async move {
            if let Ok(stream) = self.upgrade.await {
                serve(stream, relay, self.is_binary).await;
            }
        });
        response
    }
}

async fn serve(stream: Upgraded, relay: Relay, is_binary: bool) {
    let socket = WebSocketStream::from_raw_socket(TokioIo::new(stream), Role::Server, None).await;
    let (mut writer, mut messages) = socket.split();
    // A websocket is never half closed, so the end of its input means that the client is gone.
    let gone = Notify::new();
    let input = messages.by_ref().filter_map(|message| {
        ready(match message {
            Ok(data @ (Message::Binary(_) | Message::Text(_))) => Some(Ok(data.into_data())),
            Ok(Message::Close(_)) | Err(_) => {
                gone.notify_one();
                Some(Err(io::ErrorKind::ConnectionAborted))
            }
            Ok(_) => None,
        })
    });
    let (sender, pieces) = mpsc::channel::<Piece>(QUEUE);
    let output = async {
        let mut pieces = pieces;
        while let Some((_, bytes)) =
            tokio::select! { piece = pieces.recv() => piece, () = gone.notified() => None }
        {
            let message = match is_binary {
                true => Message::binary(bytes),
                false => Message::text(String::from_utf8_lossy(&bytes).into_owned()),
            };
            writer.send(message).await?;
        }
        writer.close().await
    };
    let ((), written) = tokio::join!(relay.run(StreamReader::new(input), sender), output);
    if written.is_ok() {
        let _ = tokio::time::timeout(LINGER, messages.count()).await;
    }
}
