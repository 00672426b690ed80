//! Compresses responses as they pass.

use crate::body::{Content, Polled};
use crate::outbound::lists;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE,
    CONTENT_TYPE, ETAG, RANGE, VARY,
};
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use http_body::Frame;
use routes::{compress, fields};
use std::io::Write;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Higher levels save little, and take time from the other requests of the thread.
const LEVEL: Compression = Compression::new(3);

pub(crate) fn is_wanted<B>(request: &Request<B>) -> bool {
    let mut accepted = request.headers().get_all(ACCEPT_ENCODING).into_iter();
    request.method() != Method::HEAD
        && !request.headers().contains_key(RANGE)
        && accepted.any(|it| compress::accepts_gzip(it.as_bytes()))
}

/// Compresses `response` if that helps, the client wants it, and one of the `encoders` is free.
pub(crate) fn apply(
    mut response: Response<Content>,
    is_wanted: bool,
    encoders: &Arc<Semaphore>,
) -> Response<Content> {
    let (status, known) = (response.status().as_u16(), response.body().length());
    let headers = response.headers_mut();
    let length = headers
        .get(CONTENT_LENGTH)
        .and_then(|it| fields::length(it.as_bytes()))
        .or(known);
    let content_type = headers
        .get(CONTENT_TYPE)
        .map_or(&[][..], HeaderValue::as_bytes);
    if !compress::is_worthwhile(status, content_type, length)
        || headers.contains_key(CONTENT_ENCODING)
        || headers.contains_key(CONTENT_RANGE)
        || lists(headers, &CACHE_CONTROL, "no-transform")
    {
        return response;
    }
    if !lists(headers, &VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    if !is_wanted {
        return response;
    }
    let Ok(permit) = encoders.clone().try_acquire_owned() else {
        return response;
    };
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    if let Some(tag) = headers
        .get_mut(ETAG)
        .filter(|it| !it.as_bytes().starts_with(b"W/"))
        && let Ok(weak) = HeaderValue::from_bytes(&[b"W/", tag.as_bytes()].concat())
    {
        *tag = weak;
    }
    let encoder = Some(GzEncoder::new(Vec::new(), LEVEL));
    response.map(|source| {
        Content::Gzip(Box::new(Gzip {
            source,
            encoder,
            is_flushed: true,
            trailers: None,
            _permit: permit,
        }))
    })
}

pub(crate) struct Gzip {
    source: Content,
    /// `None` after the end of the source.
    encoder: Option<GzEncoder<Vec<u8>>>,
    is_flushed: bool,
    trailers: Option<HeaderMap>,
    _permit: OwnedSemaphorePermit,
}

impl Gzip {
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Polled {
        while let Some(encoder) = &mut self.encoder {
            let mut has_ended = false;
            match self.source.poll(cx)? {
                Poll::Pending if self.is_flushed => return Poll::Pending,
                // While the task sends nothing, the encoder is flushed, so that the client gets all that the task has sent
                // so far.
                Poll::Pending => {
                    encoder.flush()?;
                    self.is_flushed = true;
                }
                Poll::Ready(Some(frame)) => match frame.into_data() {
                    Ok(data) => {
                        encoder.write_all(&data)?;
                        self.is_flushed = false;
                    }
                    Err(frame) => (self.trailers, has_ended) = (frame.into_trailers().ok(), true),
                },
                Poll::Ready(None) => has_ended = true,
            }
            let output = match self.encoder.take_if(|_| has_ended) {
                Some(encoder) => encoder.finish()?,
                None => self
                    .encoder
                    .as_mut()
                    .map(|it| std::mem::take(it.get_mut()))
                    .unwrap_or_default(),
            };
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output.into()))));
            }
        }
        Poll::Ready(self.trailers.take().map(|it| Ok(Frame::trailers(it))))
    }
}
