//! HTTP bodies: size-limited JSON requests, and JSON and streaming responses.

use crate::{ApiError, limits};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Body as _, Frame, Incoming, SizeHint};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// A response body.
pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;

/// The size limit of a JSON request. A service spec has a few KiB, and managers accept messages of up to 4 MiB.
pub(crate) const MAX_JSON: usize = 4 << 20;

/// A request body. If no handler reads it, it is drained and discarded. Otherwise a client that is still sending would
/// see a broken pipe instead of the error response.
pub(crate) struct RequestBody(Option<Incoming>);

impl RequestBody {
    pub(crate) fn new(body: Incoming) -> RequestBody {
        RequestBody(Some(body))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(Incoming::is_end_stream)
    }

    /// Moves the body out of a request whose other parts are still needed. It must not be read again.
    pub(crate) fn detach(&mut self) -> RequestBody {
        RequestBody(self.0.take())
    }

    pub(crate) fn take(mut self) -> Incoming {
        self.0
            .take()
            .expect("the body is present until the value is consumed")
    }
}

impl Drop for RequestBody {
    fn drop(&mut self) {
        let left = self.0.take().filter(|body| !body.is_end_stream());
        // If the runtime is gone, the connection closes anyway.
        if let (Some(body), Ok(runtime)) = (left, Handle::try_current()) {
            runtime.spawn(isolation::plain::boxed(async move {
                let mut chunks = Limited::new(body, MAX_JSON).into_data_stream();
                while let Some(Ok(_)) = chunks.next().await {}
            }));
        }
    }
}

/// Turns a panic of a streaming body into an error, which breaks off the response.
pub(crate) fn isolated(body: Body) -> Body {
    Isolated(body).boxed_unsync()
}

struct Isolated(Body);

impl hyper::body::Body for Isolated {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        isolation::catch(|| Pin::new(&mut self.0).poll_frame(context))
            .unwrap_or_else(|panicked| Poll::Ready(Some(Err(io::Error::other(panicked)))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

/// A body that consists of `bytes`.
pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

/// A value as JSON, followed by a line feed as in Docker.
pub(crate) fn json_bytes(value: &impl Serialize) -> Body {
    let mut text = serde_json::to_vec(value).expect("types of api-types have string keys only");
    text.push(b'\n');
    full(text)
}

/// 200 with JSON.
pub(crate) fn json(value: &impl Serialize) -> Response<Body> {
    json_with(StatusCode::OK, value)
}

/// Any status with JSON.
pub(crate) fn json_with(status: StatusCode, value: &impl Serialize) -> Response<Body> {
    let mut response = Response::new(json_bytes(value));
    *response.status_mut() = status;
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/json"),
    );
    response
}

/// A status without a body.
pub(crate) fn empty(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(full(Bytes::new()));
    *response.status_mut() = status;
    response
}

/// A streaming response with the given content type. The headers are sent immediately.
pub(crate) fn stream(
    content_type: &'static str,
    items: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
) -> Response<Body> {
    let body = BodyExt::boxed_unsync(StreamBody::new(items.map(|item| item.map(Frame::data))));
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Reads a JSON body. An empty one is an error.
pub(crate) async fn read_json<T: DeserializeOwned>(
    headers: &HeaderMap,
    body: RequestBody,
) -> Result<T, ApiError> {
    parse(&read(headers, body).await?)
}

/// Reads a JSON body that may be empty.
pub(crate) async fn read_json_if_any<T: DeserializeOwned>(
    headers: &HeaderMap,
    body: RequestBody,
) -> Result<Option<T>, ApiError> {
    match read(headers, body).await? {
        bytes if bytes.iter().all(u8::is_ascii_whitespace) => Ok(None),
        bytes => parse(&bytes).map(Some),
    }
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ApiError> {
    let sent = parse_unchecked(bytes)?;
    limits::check(&sent)?;
    api_types::from_value(sent).map_err(malformed)
}

fn parse_unchecked(bytes: &[u8]) -> Result<Value, ApiError> {
    limits::check_text(bytes)?;
    api_types::parse_json(bytes).map_err(malformed)
}

/// A body that replaces a stored object. Its limits depend on that object.
pub(crate) struct Update(Value);

impl Update {
    /// Reads the body. An empty one is an error.
    pub(crate) async fn read(headers: &HeaderMap, body: RequestBody) -> Result<Update, ApiError> {
        let update = Update::read_if_any(headers, body).await?;
        update.ok_or_else(|| malformed(api_types::DecodeError::Empty))
    }

    pub(crate) async fn read_if_any(
        headers: &HeaderMap,
        body: RequestBody,
    ) -> Result<Option<Update>, ApiError> {
        match read(headers, body).await? {
            bytes if bytes.iter().all(u8::is_ascii_whitespace) => Ok(None),
            bytes => Ok(Some(Update(parse_unchecked(&bytes)?))),
        }
    }

    /// Decodes a body that replaces several objects, each the `field` of an item of `list`. Those are returned apart, and
    /// leave only their names.
    pub(crate) fn with_parts<T: DeserializeOwned>(
        self,
        list: &str,
        field: &str,
    ) -> Result<(T, Vec<Update>), ApiError> {
        let mut rest = self.0;
        let items = rest.get_mut(list).and_then(Value::as_array_mut);
        let parts = items
            .into_iter()
            .flatten()
            .filter_map(|it| it.get_mut(field));
        let parts = parts
            .map(|it| {
                let name = serde_json::json!({"Name": it["Name"]});
                Update(std::mem::replace(it, name))
            })
            .collect();
        limits::check(&rest)?;
        Ok((api_types::from_value(rest).map_err(malformed)?, parts))
    }

    /// The JSON, if it exceeds no limit that the `stored` specs keep.
    pub(crate) fn replacing<T: Serialize>(
        self,
        stored: impl IntoIterator<Item = T>,
    ) -> Result<Value, ApiError> {
        let json = |it| serde_json::to_value(it).expect("types of api-types have string keys only");
        limits::check_update(&self.0, || stored.into_iter().map(json).collect())?;
        Ok(self.0)
    }
}

/// The error for JSON that does not match the expected type.
pub(crate) fn malformed(error: api_types::DecodeError) -> ApiError {
    ApiError::bad_request(error.to_string())
}

async fn read(headers: &HeaderMap, body: RequestBody) -> Result<Bytes, ApiError> {
    check_content_type(headers)?;
    let collected = Limited::new(body.take(), MAX_JSON).collect().await;
    let collected = collected.map_err(|error| {
        if error
            .downcast_ref::<http_body_util::LengthLimitError>()
            .is_some()
        {
            let text = format!(
                "the request body is too large: at most {} MiB of JSON are accepted",
                MAX_JSON >> 20
            );
            ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
        } else {
            ApiError::bad_request(format!("the request body could not be read: {error}"))
        }
    })?;
    Ok(collected.to_bytes())
}

fn check_content_type(headers: &HeaderMap) -> Result<(), ApiError> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else {
        return Ok(());
    };
    let text = value.to_str().unwrap_or_default();
    let media_type = text.split(';').next().unwrap_or_default().trim();
    if media_type.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "unsupported Content-Type header ({media_type}): must be 'application/json'"
    )))
}

/// How many body chunks are buffered for the reader. The number is small because each has about 10 KiB.
const WAITING_CHUNKS: usize = 16;

/// The body as a byte stream, for tar archives. If the reader stops early, the rest is drained and discarded. Otherwise
/// a client that is still sending would see a broken pipe instead of the error response.
pub(crate) fn incoming(body: RequestBody) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let (sender, receiver) = mpsc::channel(WAITING_CHUNKS);
    isolation::plain::spawn(async move {
        let mut chunks = body.take().into_data_stream();
        let mut is_wanted = true;
        while let Some(chunk) = chunks.next().await {
            let is_broken = chunk.is_err();
            if is_wanted {
                is_wanted = sender.send(chunk.map_err(io::Error::other)).await.is_ok();
            }
            if is_broken {
                return;
            }
        }
    });
    ReceiverStream::new(receiver)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_in_a_stream_is_an_error_and_not_its_end() {
        let chunks = futures_util::stream::iter([true, false]).map(|is_fine| {
            assert!(is_fine);
            Ok(Bytes::from_static(b"a"))
        });
        let mut body = isolated(stream("text/plain", chunks).into_body());
        assert!(body.frame().await.unwrap().is_ok());
        assert!(body.frame().await.unwrap().is_err());
        assert_eq!(isolated(full("ab")).size_hint().exact(), Some(2));
    }
}
