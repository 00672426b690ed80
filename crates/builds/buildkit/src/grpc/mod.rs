//! gRPC on a single connection of HTTP/2. A call is a pair of untyped streams, because one method
//! of the protocol carries different message types at different times, which generated services cannot express.

mod stream;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderMap, HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2 as client;
use hyper::server::conn::http2 as server;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

pub use stream::{Batch, Input, Outgoing, Output};

/// The bytes in flight per call: enough to fill a fast link.
const STREAM_WINDOW: u32 = 2 << 20;
/// The bytes in flight per connection: many stream windows, so that unread calls do not block others.
const CONNECTION_WINDOW: u32 = 256 << 20;
/// The frame size in bytes. The default of 16 KiB would cost a system call per frame.
const MAX_FRAME: u32 = 256 << 10;
/// The size limit of headers in bytes. Headers carry a whole .dockerignore, and trailers a whole Dockerfile.
const MAX_HEADERS: u32 = 8 << 20;
/// The limit of concurrent calls. Each build of a large project keeps three open.
pub const MAX_CALLS: u32 = 2048;
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// A connection.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// An incoming call.
pub struct Call {
    /// As in [`crate::names`].
    pub method: String,
    /// The call's headers.
    pub metadata: HeaderMap,
    /// The stream from the caller.
    pub input: Input,
    /// The stream to the caller.
    pub output: Output,
}

impl Call {
    /// The first value of a key of the metadata.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.metadata.get(key)?.to_str().ok()
    }
}

/// Handles a call in its own task. The future is dropped when the caller cancels or the connection closes.
pub type Handler = Arc<dyn Fn(Call) -> BoxFuture<'static, Result<(), Status>> + Send + Sync>;

/// Starts a call. It is cancelled when the response's body is dropped.
pub fn respond(handler: &Handler, request: Request<Incoming>) -> Response<Outgoing> {
    let (head, body) = request.into_parts();
    let (output, mut outgoing) = stream::outgoing();
    let answer = handler(Call {
        method: head.uri.path().to_owned(),
        metadata: head.headers,
        input: Input::of_request(body),
        output: output.clone(),
    });
    let task = isolation::plain::spawn(async move { output.conclude(answer.await).await });
    outgoing.task = Some(AbortOnDropHandle::new(task));
    let mut response = Response::new(outgoing);
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

/// Serves calls until the connection closes.
pub fn serve(io: Box<dyn Io>, handler: Handler) -> BoxFuture<'static, ()> {
    let service = hyper::service::service_fn(move |request| {
        std::future::ready(Ok::<_, std::convert::Infallible>(respond(
            &handler, request,
        )))
    });
    let connection = server::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .max_header_list_size(MAX_HEADERS)
        .max_concurrent_streams(MAX_CALLS)
        .serve_connection(TokioIo::new(io), service);
    // Clients disconnect without notice. The calls that this breaks report the error.
    Box::pin(async move { drop(connection.await) })
}

/// The calling end of a connection.
#[derive(Clone)]
pub struct Channel(client::SendRequest<Outgoing>);

/// Performs the HTTP/2 handshake. Calls make progress while the future is polled; it ends with the connection.
pub async fn connect(io: Box<dyn Io>) -> Result<(Channel, BoxFuture<'static, ()>), Status> {
    let handshake = client::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .max_header_list_size(MAX_HEADERS)
        .handshake(TokioIo::new(io));
    let (sender, connection) = handshake.await.map_err(|_| stream::broken())?;
    Ok((
        Channel(sender),
        Box::pin(async move { drop(connection.await) }),
    ))
}

impl Channel {
    /// Starts a call. It is cancelled if the output is dropped before [`Output::finish`], or the input after that.
    pub fn open(&self, method: &'static str, metadata: HeaderMap) -> (Output, Input) {
        let (output, outgoing) = stream::outgoing();
        let mut request = Request::new(outgoing);
        *request.method_mut() = http::Method::POST;
        *request.uri_mut() = format!("http://localhost{method}")
            .parse()
            .unwrap_or_default();
        let headers = request.headers_mut();
        *headers = metadata;
        headers.insert(CONTENT_TYPE, GRPC);
        headers.insert(TE, HeaderValue::from_static("trailers"));
        let response = self.0.clone().send_request(request);
        (output, Input::of_response(Box::pin(response)))
    }

    /// Makes a call with one request and a stream of responses.
    pub async fn ask(&self, method: &'static str, request: &impl Message) -> Input {
        let (output, input) = self.open(method, HeaderMap::new());
        // If sending fails, the input reports the reason.
        let _ = output.send(request).await;
        output.finish().await;
        input
    }

    /// Makes a call with one request and one response.
    pub async fn unary<A: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<A, Status> {
        self.ask(method, request).await.only().await
    }
}
