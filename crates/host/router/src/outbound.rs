//! A request as a task gets it.

use crate::body::Upload;
use crate::client::Client;
use crate::decide::FORWARDED_FOR;
use crate::page::Failure;
use crate::service::Served;
use crate::upstream::{Caller, Http1Request, Http2Request, Task};
use http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, TE, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Version};
use http_body::Body;
use hyper::body::Incoming;
use routes::fields::{self, Passes};
use std::net::IpAddr;
use std::rc::Rc;

const FORWARDED_HOST: &str = "x-forwarded-host";
const FORWARDED_PORT: &str = "x-forwarded-port";
const FORWARDED_PREFIX: &str = "x-forwarded-prefix";

/// The fields that tell a task who has logged in.
pub(crate) type Identity = [(HeaderName, HeaderValue)];

/// Where a request comes from, with what trusted proxies say.
#[derive(Clone, Copy)]
pub(crate) struct Origin {
    /// Whether the peer is a trusted proxy.
    pub(crate) is_proxy: bool,
    /// The client; `None` if a proxy wrote something unreadable.
    pub(crate) address: Option<IpAddr>,
    /// Whether the client uses HTTPS.
    pub(crate) is_secure: bool,
}

#[allow(
    clippy::large_enum_variant,
    reason = "the large variant is the usual one"
)]
pub(crate) enum Message {
    Http1(Http1Request),
    Http2(Box<Http2Request>),
}

pub(crate) struct Outbound {
    pub(crate) served: Rc<Served>,
    /// The value of the route's cookie.
    pub(crate) sticky: Option<Box<[u8]>>,
    /// Whether the request is idempotent and has no body, so that it may be sent again.
    pub(crate) is_repeatable: bool,
    pub(crate) caller: Caller,
    pub(crate) message: Message,
    /// The task to try first. It is set only while the service's tasks differ in their protocol, because the message is
    /// then written for this task's protocol.
    pub(crate) first: Option<Rc<Task>>,
    /// Whether the request is for the tasks whose route has `protocol=h2c`.
    pub(crate) h2c: bool,
    /// Whether the request goes to a server for forward authentication.
    pub(crate) is_question: bool,
}

/// The head of a request, from which the message for HTTP/1.1 or for HTTP/2 is written.
pub(crate) struct Head<'a> {
    pub(crate) method: &'a Method,
    pub(crate) host: &'a str,
    pub(crate) path: &'a str,
    pub(crate) query: Option<&'a str>,
    /// The value of `Content-Length`, if one is sent.
    pub(crate) length: Option<u64>,
    /// The value of `Upgrade`; empty if none is sent.
    pub(crate) upgrade: Vec<u8>,
    headers: &'a HeaderMap,
    peer: &'a str,
    origin: Origin,
    prefix: Option<&'a str>,
    /// Fields that the router vouches for.
    added: &'a [(HeaderName, HeaderValue)],
}

fn values<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    headers.get_all(name).into_iter().map(HeaderValue::as_bytes)
}

/// Whether a field with this name lists `token`.
pub(crate) fn lists(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    values(headers, name).any(|it| fields::lists(it, token))
}

/// The protocols that a request offers, without those to which no connection may switch.
fn upgrade(version: Version, headers: &HeaderMap) -> Vec<u8> {
    if version != Version::HTTP_11 || !lists(headers, &CONNECTION, "upgrade") {
        return Vec::new();
    }
    let offered = values(headers, &UPGRADE).flat_map(fields::list);
    Vec::from_iter(offered.filter(|it| fields::may_upgrade_to(it))).join(&b", "[..])
}

impl Outbound {
    pub(crate) fn new(
        client: &Client,
        served: Rc<Served>,
        request: Request<Incoming>,
        origin: Origin,
        identity: &Identity,
    ) -> Result<Outbound, Failure> {
        let (
            Parts {
                method,
                uri,
                version,
                mut headers,
                ..
            },
            body,
        ) = request.into_parts();
        let (route, has_body) = (served.route(), !body.is_end_stream());
        let prefix = Some(route.path.as_str()).filter(|it| route.strip && *it != "/");
        let path = &uri.path()[prefix.map_or(0, str::len)..];
        let rewritten = route.rewrite.as_ref().map(|new| {
            format!(
                "{new}{}",
                routes::path::below(&route.path, path).unwrap_or_default()
            )
        });
        let path = rewritten.as_deref().unwrap_or(path);
        let host = uri
            .authority()
            .map(|it| it.as_str())
            .or_else(|| headers.get(HOST)?.to_str().ok());
        let needs_length = || {
            matches!(method, Method::POST | Method::PUT | Method::PATCH)
                || headers.contains_key(CONTENT_LENGTH)
        };
        let head = Head {
            method: &method,
            host: host.ok_or(Failure::Ambiguous)?,
            path: if path.is_empty() { "/" } else { path },
            query: uri.query(),
            length: if has_body {
                body.size_hint().exact()
            } else {
                needs_length().then_some(0)
            },
            upgrade: upgrade(version, &headers),
            headers: &headers,
            peer: &client.peer_text,
            origin,
            prefix,
            added: identity,
        };
        let caller = Caller::of(client, &headers, origin);
        let sticky = served
            .cookie
            .as_ref()
            .and_then(|name| values(&headers, &COOKIE).find_map(|it| fields::cookie(it, name)));
        let first = served.choose_protocol(sticky);
        let h2c = first
            .as_ref()
            .map_or(route.h2c, |it| served.upstream(it).h2c);
        let sticky = sticky.map(Box::from);
        let is_grpc = h2c
            && values(&headers, &CONTENT_TYPE)
                .any(|it| fields::begins_with(it, "application/grpc"));
        let limit = (!is_grpc).then_some(client.limits().stall);
        let upload = has_body.then(|| Upload::new(body, limit, client.is_http2, route));
        let message = if h2c && head.upgrade.is_empty() {
            Message::Http2(Box::new(
                Http2Request::new(&head, upload).ok_or(Failure::Ambiguous)?,
            ))
        } else {
            let mut request = Http1Request::new(&head, upload);
            // The response reuses this map for its headers. Clearing it also lets hyper reuse the buffer that the values
            // point into.
            headers.clear();
            request.spare = headers;
            Message::Http1(request)
        };
        Ok(Outbound {
            served,
            sticky,
            is_repeatable: !has_body && method.is_idempotent(),
            caller,
            message,
            first,
            h2c,
            is_question: false,
        })
    }

    /// Builds the request that asks a server for forward authentication. It has no body, and `served` is the server's route.
    pub(crate) fn question(
        client: &Client,
        served: Rc<Served>,
        (host, path): (&str, &str),
        headers: &HeaderMap,
        origin: Origin,
        added: &[(HeaderName, HeaderValue)],
    ) -> Option<Outbound> {
        // The server gets only the client's address, and nothing that a proxy may have passed on unchecked.
        let peer = origin.address?.to_string();
        let head = Head {
            method: &Method::GET,
            host,
            path,
            query: None,
            length: None,
            upgrade: Vec::new(),
            headers,
            peer: &peer,
            origin: Origin {
                is_proxy: false,
                ..origin
            },
            prefix: None,
            added,
        };
        let first = served.choose_protocol(None);
        let h2c = first
            .as_ref()
            .map_or(served.route().h2c, |it| served.upstream(it).h2c);
        let message = match h2c {
            true => Message::Http2(Box::new(Http2Request::new(&head, None)?)),
            false => Message::Http1(Http1Request::new(&head, None)),
        };
        Some(Outbound {
            served,
            sticky: None,
            is_repeatable: true,
            caller: Caller::of(client, headers, origin),
            message,
            first,
            h2c,
            is_question: true,
        })
    }
}

impl Head<'_> {
    /// Calls `put` with each field but `Host`, `Content-Length` and those for the connection to the task.
    pub(crate) fn fields(&self, put: &mut dyn FnMut(&str, &[u8])) {
        let Head {
            headers, origin, ..
        } = *self;
        let options = headers.get_all(CONNECTION);
        let has_options = options
            .iter()
            .any(|it| !it.as_bytes().eq_ignore_ascii_case(b"keep-alive"));
        let (mut has_host, mut has_port, mut cookies) = (false, false, 0);
        for (name, value) in headers {
            let text = name.as_str();
            match fields::passes(text) {
                Passes::Always
                    if has_options
                        && options.iter().any(|it| fields::lists(it.as_bytes(), text)) => {}
                Passes::Always if name == COOKIE => cookies += 1,

                Passes::Always => put(text, value.as_bytes()),
                Passes::FromProxy
                    if origin.is_proxy && !(self.prefix.is_some() && text == FORWARDED_PREFIX) =>
                {
                    has_host |= text == FORWARDED_HOST;
                    has_port |= text == FORWARDED_PORT;
                    put(text, value.as_bytes());
                }
                _ if name == TE && fields::lists(value.as_bytes(), "trailers") => {
                    put("te", b"trailers")
                }
                _ => {}
            }
        }
        match cookies {
            0 => {}
            1 => put("cookie", headers[COOKIE].as_bytes()),
            _ => put(
                "cookie",
                &values(headers, &COOKIE)
                    .collect::<Vec<_>>()
                    .join(&b"; "[..]),
            ),
        }

        if origin.is_proxy {
            let hops: Vec<_> = values(headers, &FORWARDED_FOR)
                .chain([self.peer.as_bytes()])
                .collect();
            put("x-forwarded-for", &hops.join(&b", "[..]));
            if let Some(address) = origin.address {
                put("x-real-ip", address.to_string().as_bytes());
            }
        } else {
            put("x-forwarded-for", self.peer.as_bytes());
            put("x-real-ip", self.peer.as_bytes());
        }
        let (scheme, usual_port) = if origin.is_secure {
            ("https", "443")
        } else {
            ("http", "80")
        };
        put("x-forwarded-proto", scheme.as_bytes());
        if !has_host {
            put(FORWARDED_HOST, self.host.as_bytes());
        }
        if !has_port {
            // The host is not an IPv6 address, because only names match a route. So a colon begins the port.
            let port = self
                .host
                .split_once(':')
                .map(|(_, port)| port)
                .filter(|it| !it.is_empty());
            put(FORWARDED_PORT, port.unwrap_or(usual_port).as_bytes());
        }
        if let Some(prefix) = self.prefix {
            put(FORWARDED_PREFIX, prefix.as_bytes());
        }
        for (name, value) in self.added {
            put(name.as_str(), value.as_bytes());
        }
    }
}
