//! HTTP/2 without TLS to a task. Requests share connections.

use super::Failed;
use super::login::Owner;
use super::replay::{Attempt, Replay};
use super::socket::Socket;
use super::task::Lease;
use crate::body::{Content, Upload};
use crate::limits::{BUFFER_BYTES, MAX_STREAMS, STREAM_WINDOW_BYTES};
use crate::outbound::Head;
use crate::page::Failure;
use crate::worker::{self, Local};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, Connection, SendRequest};
use hyper_util::rt::TokioIo;
use std::cell::{Cell, RefCell};
use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::time::Instant;

pub(super) struct Link {
    pub(super) port: u16,
    sender: SendRequest<Attempt>,
    /// The connection, which the Tokio task that drives it owns. It is kept here because only it knows the peer's limit on
    /// streams.
    connection: Weak<RefCell<Connection<TokioIo<Socket>, Attempt, Local>>>,
    streams: Cell<usize>,
    last_used: Cell<Instant>,
    /// Whether a request has failed, after which the connection is not used again. The task may have sent GOAWAY, which
    /// hyper reports only by failing requests.
    has_failed: Cell<bool>,
}

impl Link {
    async fn open(socket: Socket) -> hyper::Result<Rc<Link>> {
        let port = socket.port;
        let (sender, connection) = Builder::new(Local)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            // Clients that stop reading must not use up the window of the others.
            .initial_connection_window_size(MAX_STREAMS * STREAM_WINDOW_BYTES)
            .max_header_list_size(BUFFER_BYTES as u32)
            .max_send_buf_size(BUFFER_BYTES)
            .handshake(TokioIo::new(socket))
            .await?;
        let driven = Rc::new(RefCell::new(connection));
        let connection = Rc::downgrade(&driven);
        worker::spawn(poll_fn(move |cx| {
            Pin::new(&mut *driven.borrow_mut()).poll(cx)
        }));
        Ok(Rc::new(Link {
            port,
            sender,
            connection,
            streams: Cell::new(0),
            last_used: Cell::new(Instant::now()),
            has_failed: Cell::new(false),
        }))
    }

    pub(super) fn is_closed(&self) -> bool {
        self.has_failed.get() || self.sender.is_closed()
    }

    /// Whether the connection can take another stream. Beyond the task's limit, a request would wait for streams that may
    /// never end.
    pub(super) fn has_room(&self) -> bool {
        let limit = self
            .connection
            .upgrade()
            .map_or(0, |it| it.borrow().current_max_send_streams());
        !self.is_closed() && self.streams.get() < limit.min(MAX_STREAMS as usize)
    }

    pub(super) fn idle_for(&self, now: Instant) -> Duration {
        if self.streams.get() > 0 {
            Duration::ZERO
        } else {
            now - self.last_used.get()
        }
    }
}

/// Counts one stream of a connection.
struct Stream {
    link: Rc<Link>,
    lease: Lease,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.link.streams.set(self.link.streams.get() - 1);
        self.link.last_used.set(Instant::now());
    }
}

pub(crate) struct Http2Body {
    pub(crate) incoming: Incoming,
    _stream: Stream,
}

pub(crate) struct Http2Request {
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Replay,
}

impl Http2Request {
    pub(crate) fn new(head: &Head<'_>, upload: Option<Upload>) -> Option<Http2Request> {
        let Head {
            host, path, query, ..
        } = head;
        let mark = if query.is_some() { "?" } else { "" };
        let uri = Uri::try_from(format!(
            "http://{host}{path}{mark}{}",
            query.unwrap_or_default()
        ))
        .ok()?;
        let mut headers = HeaderMap::new();
        head.fields(&mut |name, value| {
            // These conversions do not fail, because the fields were valid when they arrived.
            if let (Ok(name), Ok(value)) =
                (HeaderName::try_from(name), HeaderValue::from_bytes(value))
            {
                headers.append(name, value);
            }
        });
        if let Some(length) = head.length {
            headers.insert(CONTENT_LENGTH, length.into());
        }
        Some(Http2Request {
            method: head.method.clone(),
            uri,
            headers,
            body: Replay::new(upload.unwrap_or_default()),
        })
    }

    pub(super) async fn send(
        &mut self,
        lease: Lease,
        link: super::Link,
        owner: Option<Box<Owner>>,
    ) -> Result<Response<Content>, Failed> {
        let link = match link {
            super::Link::Http2(link) => link,
            super::Link::New(socket) => {
                let link = Link::open(socket).await.map_err(|_| Failed::Unsent)?;
                if owner.is_none() {
                    lease.keep_http2(link.clone());
                }
                link
            }
            super::Link::Http1(_) => unreachable!("the link was chosen by the message"),
        };
        link.streams.set(link.streams.get() + 1);
        let stream = Stream { link, lease };
        let body = self.body.attempt();
        let mut request = Request::new(body.ok_or(Failed::Finally(Failure::BadGateway))?);
        *request.method_mut() = self.method.clone();
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        let mut response = match stream.link.sender.clone().try_send_request(request).await {
            Ok(response) => response,
            Err(mut error) => {
                if let Some(failure) = self.body.abandon() {
                    return Err(Failed::Finally(failure));
                }
                stream.link.has_failed.set(true);
                return Err(if error.take_message().is_some() {
                    Failed::Unsent
                } else if self.body.is_whole() && is_refusal(&error.into_error()) {
                    Failed::Refused
                } else {
                    Failed::Unanswered
                });
            }
        };
        if response.status().is_informational() {
            return Err(Failed::Finally(Failure::BadGateway));
        }
        if let Some(owner) = owner.filter(|it| it.may_keep(response.status(), response.headers())) {
            owner.keep(&stream.lease, super::Link::Http2(stream.link.clone()));
        }
        // Only this hop-by-hop field must be removed here, because h2 refuses responses with the others.
        response
            .headers_mut()
            .remove(http::header::PROXY_AUTHENTICATE);
        *response.version_mut() = http::Version::HTTP_11;
        Ok(response.map(|incoming| {
            Content::Http2(Http2Body {
                incoming,
                _stream: stream,
            })
        }))
    }
}

/// Whether the task has said that it did not process the stream. h2 reports GOAWAY only to streams above its last ID.
fn is_refusal(error: &hyper::Error) -> bool {
    let cause = error.source().and_then(|it| it.downcast_ref::<h2::Error>());
    cause.is_some_and(|cause| {
        cause.is_remote()
            && (cause.is_go_away() || cause.reason() == Some(h2::Reason::REFUSED_STREAM))
    })
}
