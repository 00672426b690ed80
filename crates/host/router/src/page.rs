//! The responses that the router makes itself.

use crate::body::Content;
use bytes::Bytes;
use http::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderValue, Response, StatusCode};

/// Why a request gets no answer from a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    Ambiguous,
    AmbiguousForLogin,
    BrokenBody,
    Unauthorized,
    Forbidden,
    NoRoute,
    Connect,
    SlowBody,
    LargeBody,
    LongUri,
    Misdirected,
    TooManyRequests,
    LargeHead,
    UnknownCoding,
    BadGateway,
    NoTask,
    NoUsers,
    NoAuthServer,
    OutOfService,
    Timeout,
}

impl Failure {
    fn page(self) -> (u16, &'static str) {
        match self {
            Failure::Ambiguous => (
                400,
                "400 Bad Request: the host, path or length is missing or ambiguous.\n",
            ),
            Failure::AmbiguousForLogin => (
                400,
                "400 Bad Request: the login server and the service could read this path differently.\n",
            ),
            Failure::BrokenBody => (400, "400 Bad Request: the body is incomplete.\n"),
            Failure::Unauthorized => (
                401,
                "401 Unauthorized: a user name and password are required.\n",
            ),
            Failure::Forbidden => (403, "403 Forbidden: this address is not allowed.\n"),
            Failure::NoRoute => (404, "404 Not Found: no route has this host and path.\n"),
            Failure::Connect => (405, "405 Method Not Allowed: CONNECT is not supported.\n"),
            Failure::SlowBody => (408, "408 Request Timeout: the body stopped arriving.\n"),
            Failure::LargeBody => (
                413,
                "413 Content Too Large: the body exceeds the route's limit.\n",
            ),
            Failure::NoAuthServer => (503, "503 Service Unavailable: logins cannot be checked.\n"),
            Failure::OutOfService => (
                503,
                "503 Service Unavailable: this node should get no clients.\n",
            ),
            Failure::LongUri => (414, "414 URI Too Long\n"),
            Failure::Misdirected => (
                421,
                "421 Misdirected Request: use a new connection for this host.\n",
            ),
            Failure::TooManyRequests => (429, "429 Too Many Requests: try again in a moment.\n"),
            Failure::LargeHead => (431, "431 Request Header Fields Too Large\n"),
            Failure::UnknownCoding => (
                501,
                "501 Not Implemented: the only transfer coding is chunked.\n",
            ),
            Failure::BadGateway => (
                502,
                "502 Bad Gateway: the service gave no valid response.\n",
            ),
            Failure::NoTask => (
                503,
                "503 Service Unavailable: the service has no ready task.\n",
            ),
            Failure::NoUsers => (
                503,
                "503 Service Unavailable: passwords cannot be checked.\n",
            ),
            Failure::Timeout => (504, "504 Gateway Timeout: the service does not answer.\n"),
        }
    }

    /// Whether the rest of an HTTP/1 connection cannot be trusted.
    pub(crate) fn ends_connection(self) -> bool {
        use Failure::{Ambiguous, BrokenBody, Connect, LargeBody, SlowBody, UnknownCoding};
        matches!(
            self,
            Ambiguous | BrokenBody | Connect | LargeBody | SlowBody | UnknownCoding
        )
    }

    pub(crate) fn response(self) -> Response<Content> {
        let (status, page) = self.page();
        let mut response = text(Bytes::from_static(page.as_bytes()));
        *response.status_mut() =
            StatusCode::from_u16(status).expect("the statuses above are valid");
        let (name, value) = match self {
            Failure::Unauthorized => (
                WWW_AUTHENTICATE,
                r#"Basic realm="Restricted", charset="UTF-8""#,
            ),
            Failure::TooManyRequests => (RETRY_AFTER, "1"),
            _ => return response,
        };
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
        response
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.page().1.trim_end())
    }
}

impl std::error::Error for Failure {}

pub(crate) fn text(page: Bytes) -> Response<Content> {
    let mut response = Response::new(Content::Fixed(page));
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}

/// A permanent redirect. It has status 308, with which the client keeps the method and the body.
pub(crate) fn redirect(location: String) -> Result<Response<Content>, Failure> {
    let location = HeaderValue::try_from(location).map_err(|_| Failure::Ambiguous)?;
    let mut response = Response::new(Content::Fixed(Bytes::new()));
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    response.headers_mut().insert(LOCATION, location);
    Ok(response)
}
