//! gRPC on one connection that has left HTTP/1. A call is two streams without a type: one method of the protocol carries
//! different messages at different times, which generated services cannot say.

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

use stream::Outgoing;
pub use stream::{Batch, Input, Output};

/// Bytes of one call that may be under way: enough to fill a fast link.
const STREAM_WINDOW: u32 = 2 << 20;
/// Bytes of all calls: many windows, so that calls which are not read hold up no other.
const CONNECTION_WINDOW: u32 = 256 << 20;
/// Bytes in one frame; the default of 16 KiB costs a system call for each.
const MAX_FRAME: u32 = 256 << 10;
/// Bytes of headers: they carry a whole .dockerignore, and trailers a whole Dockerfile.
const MAX_HEADERS: u32 = 8 << 20;
/// Calls at once: each build of a large project keeps three open.
const MAX_CALLS: u32 = 2048;
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// A connection.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A call that has come in.
pub struct Call {
    /// As in [`crate::names`].
    pub method: String,
    /// Its headers.
    pub metadata: HeaderMap,
    /// What the caller sends.
    pub input: Input,
    /// What he is answered.
    pub output: Output,
}

impl Call {
    /// The first value of a key of the metadata.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.metadata.get(key)?.to_str().ok()
    }
}

/// Answers a call, in a task of its own. The future is dropped when the caller gives up or the connection ends.
pub type Handler = Arc<dyn Fn(Call) -> BoxFuture<'static, Result<(), Status>> + Send + Sync>;

/// Answers calls until the connection ends.
pub fn serve(io: Box<dyn Io>, handler: Handler) -> BoxFuture<'static, ()> {
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let (head, body) = request.into_parts();
        let (output, mut outgoing) = stream::outgoing();
        let answer = handler(Call {
            method: head.uri.path().to_owned(),
            metadata: head.headers,
            input: Input::of_request(body),
            output: output.clone(),
        });
        let task = tokio::spawn(async move { output.conclude(answer.await).await });
        outgoing.task = Some(AbortOnDropHandle::new(task));
        std::future::ready(
            Response::builder()
                .header(CONTENT_TYPE, GRPC)
                .body(outgoing),
        )
    });
    let connection = server::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .max_header_list_size(MAX_HEADERS)
        .max_concurrent_streams(MAX_CALLS)
        .serve_connection(TokioIo::new(io), service);
    // Clients leave without a word; the calls that this breaks tell of it.
    Box::pin(async move { drop(connection.await) })
}

/// The calling end of a connection.
#[derive(Clone)]
pub struct Channel(client::SendRequest<Outgoing>);

/// Begins HTTP/2. Calls go on while the future is polled; it ends with the connection.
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
    /// Begins a call. It is cancelled when the output is dropped before [`Output::finish`], or the input after that.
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

    /// A call with one request and many answers.
    pub async fn ask(&self, method: &'static str, request: &impl Message) -> Input {
        let (output, input) = self.open(method, HeaderMap::new());
        // The input says why it could not be sent.
        let _ = output.send(request).await;
        output.finish().await;
        input
    }

    /// A call with one request and one answer.
    pub async fn unary<A: Message + Default>(
        &self,
        method: &'static str,
        request: &impl Message,
    ) -> Result<A, Status> {
        self.ask(method, request).await.only().await
    }
}
