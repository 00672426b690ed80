//! A small HTTP client for the daemon, over a Unix socket, TCP with or without TLS, or SSH.
#![forbid(unsafe_code)]

mod daemon;
mod error;
mod failover;
mod frames;
mod hijack;
mod host;
mod slow;
mod ssh;
pub use notation::text;
mod tls;
mod url;

pub use error::{Error, Result};
pub use failover::{Failover, Managers};
pub use frames::{Frame, FrameDecoder, Stream};
pub use hijack::Hijacked;
pub use host::{Connection, DEFAULT_CONTEXT, Environment, Host};
pub use slow::Notify;
pub use ssh::SharedSsh;
pub use tls::Tls;
pub use url::escape;

use api_types::{API_VERSION, ErrorResponse};
use bytes::Bytes;
use futures_util::TryStreamExt;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Empty, Full, Limited, StreamBody};
use hyper::body::{Frame as BodyFrame, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use notation::reason::Field;
use notation::reason::released::without_rpc_prefix;
use serde::Serialize;
use serde::de::DeserializeOwned;
use slow::SlowNotifier;
use std::cell::{Cell, OnceCell, RefCell};
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

/// The maximum size of a response that is not a stream. The largest real ones list tens of thousands of tasks.
const MAX_ANSWER_BYTES: usize = 512 << 20;
/// The API version of a daemon that sends no version header.
const OLDEST_VERSION: &str = "1.24";
/// How much of a file is sent at a time.
const UPLOAD_CHUNK_BYTES: usize = 64 << 10;

type Body = UnsyncBoxBody<Bytes, io::Error>;
type Content = Pin<Box<dyn tokio::io::AsyncRead + Send>>;

/// What large functions return to other crates. An `async fn` is compiled again in each crate that awaits it, with all
/// that it awaits; a boxed future only in its own.
pub type BoxedFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + 'a>>;

/// Query parameters.
pub type Query<'a> = &'a [(&'a str, &'a str)];

/// The query parameter that requests a dry run.
pub const DRY_RUN: (&str, &str) = ("dryRun", "1");

/// A client for one daemon. It keeps one connection open for plain requests.
pub struct Client {
    host: Host,
    /// Unknown until the first request.
    greeting: OnceCell<daemon::Greeting>,
    accepts_any_release: bool,
    fixed_version: Option<String>,
    idle: RefCell<Option<SendRequest<Body>>>,
    registry_auth: RefCell<Option<HeaderValue>>,
    /// Whether the credentials are only for image lookups, and must not be stored with services.
    lookup_only: Cell<bool>,
    slow: SlowNotifier,
    reword: Box<dyn Fn(Field, String) -> String>,
    /// The prefix of each path.
    prefix: String,
    /// Chooses the daemon instead of `host`, with the callback that reports a change.
    failover: Option<(Arc<Failover>, Rc<Notify>)>,
}

impl Client {
    /// Creates a client that connects lazily. `fixed_version` disables version negotiation.
    pub fn new(host: Host, fixed_version: Option<String>) -> Self {
        Client {
            host,
            greeting: OnceCell::new(),
            accepts_any_release: false,
            fixed_version,
            idle: RefCell::new(None),
            registry_auth: RefCell::new(None),
            lookup_only: Cell::new(false),
            slow: SlowNotifier::default(),
            reword: Box::new(|_, message| message),
            prefix: String::new(),
            failover: None,
        }
    }

    /// Calls `notify` with a status message when a plain request is slow. An interactive user is notified sooner.
    pub fn notify_when_slow(&self, notify: Notify, is_interactive: bool) {
        self.slow.set(Some(notify), is_interactive);
    }

    /// Passes the daemon's errors about a field of a plain request through `reword`.
    pub fn reword_errors(&mut self, reword: impl Fn(Field, String) -> String + 'static) {
        self.reword = Box::new(reword);
    }

    /// Returns the daemon's address.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// Lets any manager that the context knows serve the requests, and calls `notify` when another takes over.
    pub fn use_any_manager(&mut self, notify: Notify) {
        self.failover = Failover::of(&self.host).map(|it| (it, Rc::new(notify)));
    }

    /// Returns the managers, if they have turned out to differ from those of the context.
    pub fn changed_managers(&self) -> Option<Managers> {
        let managers = self.failover.as_ref()?.0.managers();
        (self.host.managers.as_deref() != Some(&managers)).then_some(managers)
    }

    /// Refuses `what` if another manager has taken over from the context's own host.
    pub fn require_own_host(&self, what: &str) -> Result<()> {
        match &self.failover {
            Some((failover, _)) => failover.require_own(&failover.current(), what),
            None => Ok(()),
        }
    }

    /// Returns whether the manager that has built is lost, and another can serve. Its images must then be built again.
    pub async fn leave_lost_builder(&self) -> bool {
        match &self.failover {
            Some((failover, _)) => failover.leave_lost_builder().await,
            None => false,
        }
    }

    fn report_failover(&self) {
        if let Some((failover, notify)) = &self.failover
            && let Some(notice) = failover.take_notice()
        {
            notify(&notice);
        }
    }

    /// Disables the notices about slow requests.
    pub fn disable_slow_notices(&self) {
        self.slow.set(None, false);
    }

    /// Sends this `X-Registry-Auth` value with every later request for which the daemon may contact a registry.
    pub fn use_registry_auth(&self, value: &str) -> Result<()> {
        let mut value = HeaderValue::from_str(value)
            .map_err(|_| Error::usage("the credentials for the registry cannot be sent"))?;
        value.set_sensitive(true);
        *self.registry_auth.borrow_mut() = Some(value);
        self.lookup_only.set(false);
        Ok(())
    }

    /// Whether there are credentials to send.
    pub fn has_registry_auth(&self) -> bool {
        self.registry_auth.borrow().is_some()
    }

    /// Stops sending credentials, since the next image may be in another registry.
    pub fn forget_registry_auth(&self) {
        self.registry_auth.take();
    }

    /// Like [`Client::use_registry_auth`], but only for image lookups. Does not replace credentials that are already
    /// set.
    pub fn use_registry_auth_for_lookup(&self, value: &str) -> Result<()> {
        if self.registry_auth.borrow().is_none() {
            self.use_registry_auth(value)?;
            self.lookup_only.set(true);
        }
        Ok(())
    }

    fn add_credentials(&self, path: &str, request: &mut Request<Body>) {
        let paths: &[&str] = match self.lookup_only.get() {
            true => &["/distribution/"],
            false => &["/distribution/", "/services/", "/images/"],
        };
        let asks_registry = paths.iter().any(|prefix| path.starts_with(prefix));
        if let Some(value) = self
            .registry_auth
            .borrow()
            .as_ref()
            .filter(|_| asks_registry)
        {
            request
                .headers_mut()
                .insert("x-registry-auth", value.clone());
        }
    }

    /// Returns the negotiated API version.
    pub fn version(&self) -> BoxedFuture<'_, String> {
        Box::pin(async move {
            if let Some(version) = &self.fixed_version {
                return Ok(version.clone());
            }
            let offered = self.greeting().await?.api_version;
            Ok(match is_older_version(&offered, API_VERSION) {
                true => offered,
                false => API_VERSION.into(),
            })
        })
    }

    /// Returns whether the negotiated API version is at least `wanted`.
    pub async fn supports_version(&self, wanted: &str) -> Result<bool> {
        Ok(!is_older_version(&self.version().await?, wanted))
    }

    /// Refuses `what` if the negotiated API version is below `wanted`, because the daemon would ignore it.
    pub async fn require_version(&self, wanted: &str, what: &str) -> Result<()> {
        let version = self.version().await?;
        if !is_older_version(&version, wanted) {
            return Ok(());
        }
        let remedy = match self.fixed_version {
            Some(_) => "unset DOCKER_API_VERSION",
            None => "upgrade the daemon",
        };
        Err(Error::usage(format!(
            "{what} requires API version {wanted}, but {version} is in use: {remedy}"
        )))
    }

    /// Sends a GET and decodes the JSON response.
    pub async fn get<T: DeserializeOwned>(&self, path: &str, query: Query<'_>) -> Result<T> {
        let bytes = self.get_bytes(path, query).await?;
        read_json(path, &bytes)
    }

    /// Sends a GET and returns the raw response body.
    pub async fn get_bytes(&self, path: &str, query: Query<'_>) -> Result<Bytes> {
        self.call(Method::GET, path, query, None).await
    }

    /// Sends a POST with an optional JSON body.
    pub async fn post(
        &self,
        path: &str,
        query: Query<'_>,
        body: Option<&impl Serialize>,
    ) -> Result<Bytes> {
        let json = body
            .map(serde_json::to_vec)
            .transpose()
            .map_err(|err| Error::Transport(err.to_string()))?;
        self.call(Method::POST, path, query, Some(json.unwrap_or_default()))
            .await
    }

    /// Like [`Client::post`], but decodes the JSON response.
    pub async fn post_json<T: DeserializeOwned>(
        &self,
        path: &str,
        query: Query<'_>,
        body: Option<&impl Serialize>,
    ) -> Result<T> {
        let bytes = self.post(path, query, body).await?;
        read_json(path, &bytes)
    }

    /// Sends a DELETE.
    pub async fn delete(&self, path: &str, query: Query<'_>) -> Result<Bytes> {
        self.call(Method::DELETE, path, query, None).await
    }

    /// Opens a streaming response on a new connection.
    pub fn stream<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        query: Query<'a>,
    ) -> BoxedFuture<'a, Download> {
        Box::pin(async move {
            let uri = self.uri(path, query).await?;
            let mut request = request(method, &uri, empty())?;
            self.add_credentials(path, &mut request);
            self.open(request).await
        })
    }

    /// Uploads an archive with POST and returns the streaming response.
    pub async fn upload(
        &self,
        path: &str,
        query: Query<'_>,
        content: impl tokio::io::AsyncRead + Send + 'static,
    ) -> Result<Download> {
        self.send_archive(Method::POST, path, query, content).await
    }

    /// Like [`Client::upload`], but with any method.
    pub async fn send_archive(
        &self,
        method: Method,
        path: &str,
        query: Query<'_>,
        content: impl tokio::io::AsyncRead + Send + 'static,
    ) -> Result<Download> {
        self.send_content(method, path, query, Box::pin(content))
            .await
    }

    fn send_content<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        query: Query<'a>,
        content: Content,
    ) -> BoxedFuture<'a, Download> {
        Box::pin(async move {
            let uri = self.uri(path, query).await?;
            let chunks = tokio_chunks(content).map_ok(BodyFrame::data);
            let mut request = request(method, &uri, StreamBody::new(chunks).boxed_unsync())?;
            request.headers_mut().insert(
                http::header::CONTENT_TYPE,
                HeaderValue::from_static("application/x-tar"),
            );
            self.open(request).await
        })
    }

    async fn open(&self, request: Request<Body>) -> Result<Download> {
        let mut sender = self.connect_for(request.method(), request.uri()).await?;
        let response = sender.send_request(request).await.map_err(transport)?;
        if !response.status().is_success() {
            return Err(self.explain(refusal(response.map(boxed)).await));
        }
        let multiplexed = response
            .headers()
            .get(http::header::CONTENT_TYPE)
            .is_some_and(|kind| {
                kind.as_bytes() == api_types::MEDIA_TYPE_MULTIPLEXED_STREAM.as_bytes()
            });
        Ok(Download {
            headers: response.headers().clone(),
            body: response.into_body(),
            multiplexed,
            _connection: sender,
        })
    }

    fn call<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        query: Query<'a>,
        body: Option<Vec<u8>>,
    ) -> BoxedFuture<'a, Bytes> {
        Box::pin(async move {
            let uri = self.uri(path, query).await?;
            let mut request = request(
                method,
                &uri,
                Full::new(body.unwrap_or_default().into())
                    .map_err(|never| match never {})
                    .boxed_unsync(),
            )?;
            self.add_credentials(path, &mut request);
            if request.method() == Method::POST {
                request.headers_mut().insert(
                    http::header::CONTENT_TYPE,
                    HeaderValue::from_static("application/json"),
                );
            }
            let exchange = async {
                let response = self.send(request).await?;
                if !response.status().is_success() {
                    let status = response.status();
                    let mut body = error_body(response).await;
                    let code = body.known_code(status.as_u16());
                    if let Some(field) = body.known_field() {
                        body.message = (self.reword)(field, body.message);
                    }
                    let (status, message) = (status.as_u16(), without_rpc_prefix(&body.message));
                    return Err(self.explain(Error::Api {
                        status,
                        code,
                        message,
                    }));
                }
                self.drain(response).await
            };
            self.slow
                .watch(slow::notice_for(path, query), exchange)
                .await
        })
    }

    async fn uri(&self, path: &str, query: Query<'_>) -> Result<String> {
        self.admit(query).await?;
        let version = self.version().await?;
        Ok(format!(
            "/v{version}{}{path}{}",
            self.prefix,
            url::query(query)
        ))
    }

    async fn send(&self, request: Request<Body>) -> Result<Response<Body>> {
        let Some((failover, _)) = &self.failover else {
            return Ok(self.send_to_host(request).await?.map(boxed));
        };
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let response = failover.send(Request::from_parts(head, body)).await;
        self.report_failover();
        Ok(response?.map(|body| {
            Full::new(body)
                .map_err(|never| match never {})
                .boxed_unsync()
        }))
    }

    /// Sends a request on the idle connection, or on a new one. If the idle connection was closed, a GET is retried on
    /// a new one. Other requests are retried only if they were not sent, so that nothing happens twice.
    async fn send_to_host(&self, request: Request<Body>) -> Result<Response<Incoming>> {
        let idle = self.idle.borrow_mut().take();
        let mut request = request;
        let question = (request.method() == Method::GET).then(|| {
            let mut question =
                Request::new(Empty::new().map_err(|never| match never {}).boxed_unsync());
            request.method().clone_into(question.method_mut());
            request.uri().clone_into(question.uri_mut());
            request.headers().clone_into(question.headers_mut());
            question
        });
        if let Some(mut sender) = idle
            && sender.ready().await.is_ok()
        {
            match sender.try_send_request(request).await {
                Ok(response) => {
                    *self.idle.borrow_mut() = Some(sender);
                    return Ok(response);
                }
                Err(mut failed) => match failed.take_message().or(question) {
                    Some(unsent) => request = unsent,
                    None => return Err(transport(failed.into_error())),
                },
            }
        }
        let mut sender = self.connect_for(request.method(), request.uri()).await?;
        let response = sender.send_request(request).await.map_err(transport)?;
        *self.idle.borrow_mut() = Some(sender);
        Ok(response)
    }

    async fn connect_for(&self, method: &Method, uri: &http::Uri) -> Result<SendRequest<Body>> {
        let stream = match &self.failover {
            Some((failover, _)) => failover.connect(method, uri).await?,
            None => self.host.connect().await?,
        };
        self.report_failover();
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(transport)?;
        // The task exits with the connection. Its errors are also returned by the requests.
        isolation::plain::spawn(connection.with_upgrades());
        Ok(sender)
    }

    async fn drain(&self, response: Response<Body>) -> Result<Bytes> {
        let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES)
            .collect()
            .await;
        body.map(http_body_util::Collected::to_bytes)
            .map_err(|err| Error::Transport(err.to_string()))
    }
}

/// A streaming response.
pub struct Download {
    body: Incoming,
    /// The response headers.
    pub headers: http::HeaderMap,
    /// Whether the daemon reported a multiplexed stream.
    pub multiplexed: bool,
    /// Dropping the sender would close the connection.
    _connection: SendRequest<Body>,
}

impl Download {
    /// Returns the next chunk, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while let Some(frame) = self.body.frame().await {
            if let Ok(data) = frame.map_err(transport)?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}

/// Splits a stream of JSON values into lines.
#[derive(Default)]
pub struct Lines {
    rest: Vec<u8>,
}

impl Lines {
    /// Adds bytes and returns the lines that are now complete.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<Vec<u8>> {
        self.rest.extend_from_slice(bytes);
        let mut lines = Vec::new();
        while let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.rest.drain(..=end).collect();
            if !line.iter().all(u8::is_ascii_whitespace) {
                lines.push(line);
            }
        }
        lines
    }

    /// Returns the last line if it has no line feed.
    pub fn finish(self) -> Option<Vec<u8>> {
        (!self.rest.iter().all(u8::is_ascii_whitespace)).then_some(self.rest)
    }
}

fn tokio_chunks(
    content: Content,
) -> impl futures_util::Stream<Item = io::Result<Bytes>> + Send + 'static {
    futures_util::stream::try_unfold(content, |mut content| async move {
        let mut chunk = bytes::BytesMut::with_capacity(UPLOAD_CHUNK_BYTES);
        let read = tokio::io::AsyncReadExt::read_buf(&mut content, &mut chunk).await?;
        Ok((read > 0).then(|| (chunk.freeze(), content)))
    })
}

fn boxed(body: Incoming) -> Body {
    body.map_err(io::Error::other).boxed_unsync()
}

fn empty() -> Body {
    Full::default()
        .map_err(|never| match never {})
        .boxed_unsync()
}

fn request(method: Method, uri: &str, body: Body) -> Result<Request<Body>> {
    let agent = concat!("starling/", env!("CARGO_PKG_VERSION"));
    let request = Request::builder()
        .method(method)
        .uri(uri)
        .header(http::header::HOST, "starling")
        .header(http::header::USER_AGENT, agent);
    request
        .body(body)
        .map_err(|err| Error::Usage(format!("cannot request {uri}: {err}")))
}

fn transport(err: hyper::Error) -> Error {
    tls::refusal(&err).unwrap_or_else(|| Error::Transport(err.to_string()))
}

async fn refusal(response: Response<Body>) -> Error {
    let status = response.status().as_u16();
    let body = error_body(response).await;
    Error::Api {
        status,
        code: body.known_code(status),
        message: without_rpc_prefix(&body.message),
    }
}

async fn error_body(response: Response<Body>) -> ErrorResponse {
    let status = response.status();
    let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES)
        .collect()
        .await
        .map(http_body_util::Collected::to_bytes)
        .unwrap_or_default();
    ErrorResponse {
        message: refusal_text(status, &body),
        ..api_types::from_json::<ErrorResponse>(&body).unwrap_or_default()
    }
}

fn refusal_text(status: StatusCode, body: &[u8]) -> String {
    match api_types::from_json::<ErrorResponse>(body) {
        Ok(error) if !error.message.is_empty() => error.message.trim_end().to_owned(),
        _ if body.is_empty() => format!("{status}, with no error message"),
        _ => String::from_utf8_lossy(body).trim().to_owned(),
    }
}

fn read_json<T: DeserializeOwned>(path: &str, bytes: &[u8]) -> Result<T> {
    api_types::from_json(bytes).map_err(|err| Error::Answer {
        path: path.to_owned(),
        why: err.to_string(),
    })
}

/// Compares versions like 1.9 and 1.41 number by number.
fn is_older_version(a: &str, b: &str) -> bool {
    let numbers = |version: &str| {
        version
            .split('.')
            .map(|part| part.parse::<u32>().unwrap_or(0))
            .collect::<Vec<_>>()
    };
    numbers(a) < numbers(b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions() {
        assert!(
            is_older_version("1.9", "1.41")
                && !is_older_version("1.50", "1.50")
                && !is_older_version("1.51", "1.50")
        );
    }

    #[test]
    fn lines_of_a_stream() {
        let mut lines = Lines::default();
        assert_eq!(lines.push(b"{\"a\":1}\n{\"b\""), [b"{\"a\":1}\n".to_vec()]);
        assert_eq!(lines.push(b":2}\n\r\n{}"), [b"{\"b\":2}\n".to_vec()]);
        assert_eq!(lines.finish(), Some(b"{}".to_vec()));
    }

    #[test]
    fn refusals() {
        assert_eq!(
            refusal_text(
                StatusCode::NOT_FOUND,
                br#"{"message":"service x not found"}"#
            ),
            "service x not found"
        );
        assert_eq!(
            refusal_text(StatusCode::BAD_GATEWAY, b""),
            "502 Bad Gateway, with no error message"
        );
        assert_eq!(refusal_text(StatusCode::BAD_GATEWAY, b"oops\n"), "oops");
    }
}
