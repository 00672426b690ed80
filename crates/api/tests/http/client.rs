//! A client of the API's socket.

use api::{Api, serve};
use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixStream};
use tokio_util::sync::CancellationToken;

/// An API server in its own directory. It stops when dropped.
pub(crate) struct Server {
    directory: tempfile::TempDir,
    stop: CancellationToken,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// An HTTP response.
pub(crate) struct TestResponse {
    pub(crate) status: StatusCode,
    pub(crate) content_type: String,
    pub(crate) body: Bytes,
}

impl TestResponse {
    /// The body as JSON; null when there is none.
    pub(crate) fn json(&self) -> Value {
        if self.body.is_empty() {
            return Value::Null;
        }
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The text of an error.
    pub(crate) fn message(&self) -> String {
        self.json()["message"]
            .as_str()
            .unwrap_or_else(|| panic!("no error: {}", self.text()))
            .to_owned()
    }

    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> TestResponse {
        assert_eq!(self.status.as_u16(), status, "{}", self.text());
        self
    }
}

impl Server {
    pub(crate) fn start(api: Api, directory: tempfile::TempDir) -> Server {
        Server::with(directory, |listener, stop| serve(api, listener, stop))
    }

    /// Runs `serve` on a socket in `directory`.
    pub(crate) fn with<F: Future<Output = ()> + Send + 'static>(
        directory: tempfile::TempDir,
        serve: impl FnOnce(UnixListener, CancellationToken) -> F,
    ) -> Server {
        let listener = UnixListener::bind(directory.path().join("api.sock")).expect("a socket");
        let stop = CancellationToken::new();
        tokio::spawn(serve(listener, stop.clone()));
        Server { directory, stop }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        self.directory.path().join("api.sock")
    }

    pub(crate) async fn get(&self, path: &str) -> TestResponse {
        self.send("GET", path, &[], None).await
    }

    pub(crate) async fn post(&self, path: &str, body: Value) -> TestResponse {
        self.send("POST", path, &[], Some(body.to_string())).await
    }

    pub(crate) async fn delete(&self, path: &str) -> TestResponse {
        self.send("DELETE", path, &[], None).await
    }

    /// Creates a replicated service with this name.
    pub(crate) async fn create(&self, name: &str) {
        let spec = crate::spec(name, serde_json::json!({}));
        self.post("/services/create", spec).await.expect(201);
    }

    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<String>,
    ) -> TestResponse {
        send(&self.socket(), method, path, headers, body).await
    }
}

async fn send(
    socket: &Path,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: Option<String>,
) -> TestResponse {
    let stream = UnixStream::connect(socket).await.expect("a connection");
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .expect("HTTP");
    tokio::spawn(connection);
    let mut request = Request::builder()
        .method(method)
        .uri(
            path.replace('"', "%22")
                .replace('{', "%7B")
                .replace('}', "%7D")
                .replace(' ', "%20"),
        )
        .header("Host", "api");
    if body.is_some() {
        request = request.header("Content-Type", "application/json");
    }
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request
        .body(Full::new(Bytes::from(body.unwrap_or_default())))
        .expect("a request");
    let response = sender.send_request(request).await.expect("a response");
    let status = response.status();
    let content_type = response.headers().get("Content-Type");
    let content_type = content_type.map_or(String::new(), |v| v.to_str().expect("text").to_owned());
    let body = response
        .into_body()
        .collect()
        .await
        .expect("a body")
        .to_bytes();
    TestResponse {
        status,
        content_type,
        body,
    }
}
