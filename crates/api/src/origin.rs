//! Refuses cross-origin requests from web pages. A browser sends simple POSTs and opens websockets without a preflight
//! request, so without this check any page could use a daemon that the visitor's browser can reach.

use crate::ApiError;
use http::{Request, StatusCode, header};

/// Accepts a request without `Origin`, or whose `Origin` is the address that it was sent to, as in websocket libraries.
pub(crate) fn check<B>(request: &Request<B>) -> Result<(), ApiError> {
    let headers = request.headers();
    let host = match request.uri().authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(header::HOST).and_then(|it| it.to_str().ok()),
    };
    for origin in headers.get_all(header::ORIGIN) {
        let origin = String::from_utf8_lossy(origin.as_bytes());
        if !host.is_some_and(|host| is_same(&origin, host)) {
            let text = format!(
                "requests from web pages are refused, and this one has the Origin {origin:?}: a proxy that has checked it must remove the header"
            );
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
    }
    Ok(())
}

fn is_same(origin: &str, host: &str) -> bool {
    let (site, default_port) = match origin.split_once("://") {
        Some(("http", site)) => (site, ":80"),
        Some(("https", site)) => (site, ":443"),
        _ => return false,
    };
    let [site, host] = [site, host].map(|it| it.strip_suffix(default_port).unwrap_or(it));
    site.eq_ignore_ascii_case(host)
}
