//! Refuses cross-origin requests from web pages. A browser sends simple POSTs and opens websockets without a preflight
//! request, so without this check any page could use a daemon that the visitor's browser can reach.

use crate::ApiError;
use http::{Request, StatusCode, header};
use std::net::IpAddr;

/// Accepts a request without `Origin`, or whose `Origin` is the address that it was sent to, as in websocket libraries.
pub(crate) fn check<B>(request: &Request<B>) -> Result<(), ApiError> {
    let headers = request.headers();
    let host = match request.uri().authority() {
        Some(authority) => Some(authority.as_str()),
        None => headers.get(header::HOST).and_then(|it| it.to_str().ok()),
    };
    for origin in headers.get_all(header::ORIGIN) {
        let origin = String::from_utf8_lossy(origin.as_bytes());
        let is_own = |host: &str| is_same(&origin, host) && !may_be_rebound(request, host);
        if !host.is_some_and(is_own) {
            let text = format!(
                "requests from web pages are refused, and this one has the Origin {origin:?}: a proxy that has checked it must remove the header"
            );
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
    }
    Ok(())
}

/// Whether the request may be from a page whose own host name was pointed at the daemon (DNS rebinding).
///
/// Clients use any name for a daemon, so the name alone proves nothing. But only pages send `Origin` with a write, and
/// a page cannot hide its browser's `User-Agent` in a websocket. Its plain reads have no `Origin`, and look like those
/// that proxies such as Portainer pass on.
fn may_be_rebound<B>(request: &Request<B>, host: &str) -> bool {
    let is_fixed = notation::address::host_and_port(host).is_some_and(|(name, _)| {
        name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
    });
    let agent = request.headers().get(header::USER_AGENT);
    let is_browser = agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    !is_fixed && (is_browser || !request.method().is_safe())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_under_a_rebound_name_cannot_write_or_open_a_websocket() {
        let passes = |method: &str, host: &str, agent: &str| {
            let request = Request::builder()
                .method(method)
                .header(header::HOST, host)
                .header(header::ORIGIN, format!("http://{host}"))
                .header(header::USER_AGENT, agent);
            check(&request.body(()).unwrap()).is_ok()
        };
        for name in ["page.example:2375", "127.0.0.1.page.example"] {
            assert!(!passes("POST", name, "chosen by the page"));
            assert!(!passes("GET", name, "Mozilla/5.0"));
            assert!(passes("GET", name, "websocket-client"));
        }
        for address in ["127.0.0.1:2375", "[::1]:2375", "localhost"] {
            assert!(passes("POST", address, "Mozilla/5.0"));
        }
    }
}
