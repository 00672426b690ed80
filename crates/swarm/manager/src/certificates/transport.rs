//! HTTPS to an ACME server, with limits on every answer. Like the registry client, it follows `HTTPS_PROXY` and
//! `NO_PROXY`.

use crate::clock::wall;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, RETRY_AFTER, USER_AGENT};
use http::{Method, Request, Response, StatusCode, Uri};
use http_body_util::BodyExt;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use notation::error::with_causes;
use reqwest::{Certificate, Client, redirect};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

/// The time for one request with its answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest answer in bytes. The largest real one is a chain of some 4 KiB, which is stored and sent to every router.
const MAX_ANSWER_BYTES: usize = 32 << 10;

/// What the latest answer said besides its body. `instant-acme` does not pass that on with its errors.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastAnswer {
    pub(super) status: StatusCode,
    pub(super) retry_after: Option<Duration>,
}

/// The connection for one step, which sends one request at a time. Cheap to clone.
#[derive(Clone)]
pub(super) struct Transport {
    client: Client,
    last: Arc<Mutex<LastAnswer>>,
}

impl Transport {
    /// Creates a client that trusts the host's root certificates and those in `roots_pem`. This blocks, because it reads
    /// the host's roots from disk.
    pub(super) fn new(directory: &str, roots_pem: &str) -> Result<Transport, String> {
        // The URL is checked here, because `instant-acme` panics on an invalid one.
        let uri: Uri = directory
            .parse()
            .map_err(|_| "the directory is not a valid URL: correct --acme-directory")?;
        // An error means that rustls has a cryptography provider already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let roots = notation::pem::read(roots_pem.as_bytes()).map_err(|fault| {
            format!("the server's CA is unusable, as {fault}: correct --acme-ca")
        })?;
        let roots = Certificate::from_pem_bundle(roots.certificates.concat().as_bytes());
        let roots = roots.map_err(|_| "the server's CA is damaged: correct --acme-ca")?;
        let mut builder = Client::builder()
            .https_only(true)
            .redirect(redirect::Policy::none())
            .timeout(REQUEST_TIMEOUT)
            .tls_certs_merge(roots);
        if is_loopback(uri.host().unwrap_or_default()) {
            builder = builder.no_proxy();
        }
        let client = builder.build().map_err(|error| {
            let why = with_causes(&error);
            format!("cannot set up TLS ({why}): check --acme-ca, and that the leader has the package ca-certificates")
        })?;
        let last = Arc::default();
        Ok(Transport { client, last })
    }

    pub(super) fn last(&self) -> LastAnswer {
        *isolation::lock(&self.last)
    }

    /// Reads a resource that needs no account.
    pub(super) async fn get_json(&self, url: &str) -> Result<serde_json::Value, String> {
        let request = Request::get(url).header(USER_AGENT, "starling");
        let request = request.body(BodyWrapper::default());
        let request = request.map_err(|_| "the ACME server has named an invalid URL")?;
        let answer = self.send(request).await?;
        serde_json::from_slice(answer.body()).map_err(|_| format!("{url} did not answer with JSON"))
    }

    async fn send(&self, request: Request<BodyWrapper<Bytes>>) -> Result<Response<Bytes>, String> {
        *isolation::lock(&self.last) = LastAnswer::default();
        let (head, body) = request.into_parts();
        let Ok(body) = body.collect().await;
        let is_post = head.method == Method::POST;
        let request = self.client.request(head.method, head.uri.to_string());
        let request = request.headers(head.headers).body(body.to_bytes());
        let broken = |error: reqwest::Error| {
            let why = with_causes(&error);
            format!(
                "{why}; check that the leader can reach the server, and give a private one's root with --acme-ca"
            )
        };
        let mut answer = request.send().await.map_err(broken)?;
        let (status, mut headers) = (answer.status(), std::mem::take(answer.headers_mut()));
        // The header is removed, because `instant-acme` panics on a huge value.
        let retry_after = headers.remove(RETRY_AFTER);
        let retry_after = retry_after.and_then(|it| parse_retry_after(it.to_str().ok()?));
        *isolation::lock(&self.last) = LastAnswer {
            status,
            retry_after,
        };
        let kind = headers.get(CONTENT_TYPE).map(|it| it.as_bytes());
        let is_problem = kind.is_some_and(|it| it.starts_with(b"application/problem+json"));
        if !(status.is_success() || (is_post && is_problem)) {
            return Err(format!("{} answered {status}", head.uri));
        }
        let mut body = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(broken)? {
            if body.len() + chunk.len() > MAX_ANSWER_BYTES {
                let uri = head.uri;
                return Err(format!(
                    "{uri} answered with more than {MAX_ANSWER_BYTES} bytes"
                ));
            }
            body.extend_from_slice(&chunk);
        }
        let (mut parts, ()) = Response::new(()).into_parts();
        (parts.status, parts.headers) = (status, headers);
        Ok(Response::from_parts(parts, body.into()))
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let transport = self.clone();
        Box::pin(async move {
            let answer = transport.send(request).await;
            let (parts, body) = answer.map_err(|why| Error::Other(why.into()))?.into_parts();
            let body = Box::new(body);
            Ok(BytesResponse { parts, body })
        })
    }
}

/// Whether a URL's host must bypass a proxy, which would connect to its own loopback address.
pub(crate) fn is_loopback(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

/// Parses the value of `Retry-After`, which is a number of seconds or a date.
pub(crate) fn parse_retry_after(text: &str) -> Option<Duration> {
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let at = httpdate::parse_http_date(text).ok()?;
    let at = model::Timestamp::default() + at.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(at.since(wall()))
}
