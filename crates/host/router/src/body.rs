//! The bodies of requests and responses. Each frame is passed on as it arrives.

use crate::exchange::Exchange;
use crate::gzip::Gzip;
use crate::page::Failure;
use crate::stall::Stall;
use crate::upstream::{Http1Body, Http2Body};
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use routes::fields::{self, Passes};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// The error of a response's body. hyper searches it for the code with which a task has reset an HTTP/2 stream.
pub(crate) type BodyError = Box<dyn std::error::Error + Send + Sync>;
pub(crate) type Polled<E = BodyError> = Poll<Option<Result<Frame<Bytes>, E>>>;

/// The body of a request. The default is empty.
#[derive(Default)]
pub(crate) struct Upload {
    body: Option<Incoming>,
    /// How long the client may send nothing of the body; `None` for no limit.
    limit: Option<Duration>,
    is_http2: bool,
    /// The bytes that may still come.
    allowance: u64,
    /// Set if a trailer could pass for a header of forward authentication.
    drops_trailers: bool,
    stall: Stall,
}

impl Upload {
    pub(crate) fn new(
        body: Incoming,
        limit: Option<Duration>,
        is_http2: bool,
        route: &model::route::Route,
    ) -> Upload {
        Upload {
            body: Some(body),
            limit,
            is_http2,
            allowance: route.max_body.unwrap_or(u64::MAX),
            drops_trailers: route.forward_auth.is_some(),
            stall: Stall::default(),
        }
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Failure;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<Failure> {
        let Some(body) = &mut self.body else {
            return Poll::Ready(None);
        };
        let poll = Pin::new(body)
            .poll_frame(cx)
            .map_err(|_| Failure::BrokenBody);
        let mut next = match self.limit {
            Some(limit) => {
                ready!(self.stall.watch(cx, limit, poll)).unwrap_or(Some(Err(Failure::SlowBody)))
            }
            None => ready!(poll),
        };
        if next.is_none() && self.is_http2 && !self.is_end_stream() {
            // hyper reports a reset with NO_ERROR as the end of the body.
            next = Some(Err(Failure::BrokenBody));
        }
        if let Some(Ok(frame)) = &next
            && let Some(data) = frame.data_ref()
        {
            self.allowance = self
                .allowance
                .checked_sub(data.len() as u64)
                .ok_or(Failure::LargeBody)?;
        }
        // Trailers are filtered like headers, because some servers merge them into the headers.
        if let Some(Ok(frame)) = &mut next
            && let Some(trailers) = frame.trailers_mut()
        {
            let passing = trailers.iter().filter(|(name, _)| {
                !self.drops_trailers && fields::passes(name.as_str()) == Passes::Always
            });
            *trailers = passing
                .map(|(name, value)| (name.clone(), value.clone()))
                .collect();
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}

/// Where the body of a response comes from.
pub(crate) enum Content {
    Fixed(Bytes),
    Http1(Http1Body),
    Http2(Http2Body),
    Gzip(Box<Gzip>),
}

impl Content {
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Polled {
        match self {
            Content::Fixed(bytes) if bytes.is_empty() => Poll::Ready(None),
            Content::Fixed(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Content::Http1(body) => body.poll(cx).map_err(Into::into),
            Content::Http2(body) => {
                let next = ready!(Pin::new(&mut body.incoming).poll_frame(cx));
                // hyper reports a reset with NO_ERROR as the end of the body.
                if next.is_none() && !body.incoming.is_end_stream() {
                    return Poll::Ready(Some(Err(Failure::BadGateway.into())));
                }
                Poll::Ready(next).map_err(Into::into)
            }
            Content::Gzip(body) => body.poll(cx),
        }
    }

    /// The bytes that remain, if they are known.
    pub(crate) fn length(&self) -> Option<u64> {
        match self {
            Content::Fixed(bytes) => Some(bytes.len() as u64),
            Content::Http1(body) => body.length(),
            Content::Http2(body) => body.incoming.size_hint().exact(),
            Content::Gzip(_) => None,
        }
    }
}

/// The body of a response. Its request ends when hyper drops it.
pub(crate) struct Reply {
    pub(crate) content: Content,
    pub(crate) exchange: Exchange,
}

impl Body for Reply {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled {
        let poll = self.content.poll(cx);
        self.exchange.client.gave_frame.set(Some(poll.is_ready()));
        if let Poll::Ready(Some(Ok(frame))) = &poll {
            self.exchange.sent += frame.data_ref().map_or(0, |it| it.len() as u64);
        }
        poll
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            // Trailers may follow the last byte.
            Content::Http2(body) => body.incoming.is_end_stream(),
            content => content.length() == Some(0),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.content
            .length()
            .map(SizeHint::with_exact)
            .unwrap_or_default()
    }
}
