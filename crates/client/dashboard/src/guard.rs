//! Keeps other pages out, and confines our own.

use crate::answer::Refusal;
use http::{HeaderMap, HeaderValue, StatusCode, header};

/// The names of loopback. Any other name may be one that a foreign page has pointed here (DNS rebinding).
const HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];

/// The application loads only its own files, and runs no inline script or style.
pub(crate) const PAGE_POLICY: &str = "default-src 'none'; script-src 'self'; connect-src 'self'; img-src 'self'; \
    style-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
/// Everything else is data, in which nothing may run.
pub(crate) const DATA_POLICY: &str = "default-src 'none'; frame-ancestors 'none'; sandbox";

/// Refuses a request for another host's name, or from another origin. The port may be any, since it may be forwarded.
pub(crate) fn check(headers: &HeaderMap) -> Result<(), Refusal> {
    let refuse = |why| Err(Refusal::new(StatusCode::FORBIDDEN, why));
    let host = headers.get(header::HOST).and_then(|it| it.to_str().ok());
    let host = host.unwrap_or_default();
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    if !HOSTS.contains(&name) {
        return refuse(
            "the dashboard answers only as 127.0.0.1 or localhost: open the address that `starling ui` printed",
        );
    }
    let own = format!("http://{host}");
    let mut origins = headers.get_all(header::ORIGIN).iter();
    // Browsers send the origin with every websocket.
    let lacks_origin =
        headers.contains_key(header::UPGRADE) && !headers.contains_key(header::ORIGIN);
    if lacks_origin || origins.any(|origin| origin != own.as_str()) {
        return refuse("requests from other web pages are refused");
    }
    Ok(())
}

/// Adds the headers that every response has.
pub(crate) fn protect(headers: &mut HeaderMap, policy: &'static str) {
    for (name, value) in [
        ("content-security-policy", policy),
        ("x-content-type-options", "nosniff"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        // With `no-referrer`, browsers may send `Origin: null` for the page's own requests.
        ("referrer-policy", "same-origin"),
        ("cache-control", "no-store"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
