//! Reads an HTTP/1 response from a buffer. The router frames it again, so a task's mistakes do not reach clients.

use crate::limits::BUFFER_BYTES;
use crate::page::Failure;
use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use http_body::Frame;
use routes::chunked::{self, ChunkStart};
use routes::fields;
use std::mem::MaybeUninit;

/// The maximum number of a response's headers, and of its trailers.
const MAX_FIELDS: usize = 128;
const INVALID: Failure = Failure::BadGateway;

/// What is next in a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Framing {
    /// This many bytes remain. The number is never 0.
    Length(u64),
    ChunkStart {
        is_first: bool,
    },
    ChunkData(u64),
    Trailers,
    UntilClose,
    Ended,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ResponseHead {
    pub(super) status: StatusCode,
    pub(super) framing: Framing,
    pub(super) keeps_alive: bool,
    /// The value of `Upgrade`.
    pub(super) upgrade: Option<HeaderValue>,
}

/// The offsets of one field's name and value. They fit, because a head is smaller than [`BUFFER_BYTES`].
type Span = [u16; 4];

fn spans(buffer: &[u8], parsed: &[httparse::Header<'_>]) -> [Span; MAX_FIELDS] {
    let mut spans = [[0; 4]; MAX_FIELDS];
    let offsets = |part: &[u8]| {
        let start = if part.is_empty() {
            0
        } else {
            part.as_ptr().addr() - buffer.as_ptr().addr()
        };
        (start as u16, (start + part.len()) as u16)
    };
    for (span, field) in spans.iter_mut().zip(parsed) {
        let (name, value) = (offsets(field.name.as_bytes()), offsets(field.value));
        *span = [name.0, name.1, value.0, value.1];
    }
    spans
}

/// Returns the field at `span`. Its value shares the memory of `head`.
fn field(head: &Bytes, span: Span) -> Result<(HeaderName, HeaderValue), Failure> {
    let [name, name_end, value, value_end] = span.map(usize::from);
    let name = HeaderName::from_bytes(&head[name..name_end]).map_err(|_| INVALID)?;
    let value = HeaderValue::from_maybe_shared(head.slice(value..value_end));
    Ok((name, value.map_err(|_| INVALID)?))
}

/// The part of `buffer` in which a head must end.
fn window(buffer: &[u8]) -> &[u8] {
    &buffer[..buffer.len().min(usize::from(u16::MAX))]
}

fn partial<T>(buffer: &[u8]) -> Result<Option<T>, Failure> {
    if buffer.len() < BUFFER_BYTES {
        Ok(None)
    } else {
        Err(INVALID)
    }
}

/// Takes a head from `buffer` if it is complete, and fills `headers` with the fields that go to the client.
pub(super) fn take_head(
    buffer: &mut BytesMut,
    headers: &mut HeaderMap,
    is_head: bool,
) -> Result<Option<ResponseHead>, Failure> {
    let mut slots = [const { MaybeUninit::uninit() }; MAX_FIELDS];
    let mut parsed = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    let status = parser.parse_response_with_uninit_headers(&mut parsed, window(buffer), &mut slots);
    let httparse::Status::Complete(size) = status.map_err(|_| INVALID)? else {
        return partial(buffer);
    };
    let status = parsed
        .code
        .and_then(|it| StatusCode::from_u16(it).ok())
        .ok_or(INVALID)?;
    let (spans, count, is_http11) = (
        spans(buffer, parsed.headers),
        parsed.headers.len(),
        parsed.version == Some(1),
    );
    let head = buffer.split_to(size).freeze();

    let (mut length, mut is_chunked, mut upgrade, mut closes) = (None, false, None, !is_http11);
    let mut named = Vec::new();
    headers.clear();
    for span in &spans[..count] {
        let (name, value) = field(&head, *span)?;
        let bytes = value.as_bytes();
        if name == CONTENT_LENGTH {
            let given = fields::length(bytes).ok_or(INVALID)?;
            match length.replace(given) {
                None => drop(headers.insert(name, value)),
                Some(earlier) if earlier == given => {}
                Some(_) => return Err(INVALID),
            }
        } else if name == TRANSFER_ENCODING {
            if std::mem::replace(&mut is_chunked, true)
                || !is_http11
                || !bytes.eq_ignore_ascii_case(b"chunked")
            {
                return Err(INVALID);
            }
        } else if name == CONNECTION {
            closes |= fields::lists(bytes, "close");
            let others = fields::list(bytes).filter(|it| !it.eq_ignore_ascii_case(b"keep-alive"));
            named.extend(others.filter_map(|it| HeaderName::from_bytes(it).ok()));
        } else if name == UPGRADE {
            upgrade = Some(value);
        } else if !fields::is_hop_by_hop(name.as_str()) {
            headers.append(name, value);
        }
    }
    for name in named {
        headers.remove(name);
    }
    let has_no_body = status.is_informational() || matches!(status.as_u16(), 204 | 304);
    let framing = match length {
        Some(_) if is_chunked => return Err(INVALID),
        _ if is_head || has_no_body => Framing::Ended,
        Some(0) => Framing::Ended,
        Some(length) => Framing::Length(length),
        None if is_chunked => Framing::ChunkStart { is_first: true },
        None => Framing::UntilClose,
    };
    if has_no_body {
        // A body that is announced in spite of the status may still arrive, and would begin the next response.
        closes |=
            status == StatusCode::NO_CONTENT && (is_chunked || length.is_some_and(|it| it > 0));
        headers.remove(CONTENT_LENGTH);
    }
    Ok(Some(ResponseHead {
        status,
        framing,
        keeps_alive: !closes && framing != Framing::UntilClose,
        upgrade,
    }))
}

impl Framing {
    /// Takes the next frame from `buffer`. `None` if more bytes are needed, or the body has ended.
    pub(super) fn take(&mut self, buffer: &mut BytesMut) -> Result<Option<Frame<Bytes>>, Failure> {
        while !buffer.is_empty() {
            let up_to = |left: u64| left.min(buffer.len() as u64);
            let size = match *self {
                Framing::Ended => break,
                Framing::UntilClose => buffer.len() as u64,
                Framing::Length(left) => {
                    let size = up_to(left);
                    *self = if size == left {
                        Framing::Ended
                    } else {
                        Framing::Length(left - size)
                    };
                    size
                }
                Framing::ChunkData(left) => {
                    let size = up_to(left);
                    *self = if size == left {
                        Framing::ChunkStart { is_first: false }
                    } else {
                        Framing::ChunkData(left - size)
                    };
                    size
                }
                Framing::ChunkStart { is_first } => match chunked::start(buffer, is_first) {
                    ChunkStart::Partial => break,
                    ChunkStart::Invalid => return Err(INVALID),
                    ChunkStart::Complete { skip, size } => {
                        buffer.advance(skip);
                        *self = if size == 0 {
                            Framing::Trailers
                        } else {
                            Framing::ChunkData(size)
                        };
                        continue;
                    }
                },
                Framing::Trailers => {
                    let Some(trailers) = take_trailers(buffer)? else {
                        break;
                    };
                    *self = Framing::Ended;
                    return Ok((!trailers.is_empty()).then(|| Frame::trailers(trailers)));
                }
            };
            return Ok(Some(Frame::data(buffer.split_to(size as usize).freeze())));
        }
        Ok(None)
    }
}

fn take_trailers(buffer: &mut BytesMut) -> Result<Option<HeaderMap>, Failure> {
    let mut trailers = HeaderMap::new();
    if buffer.starts_with(b"\r\n") {
        buffer.advance(2);
        return Ok(Some(trailers));
    }
    let mut slots = [httparse::EMPTY_HEADER; MAX_FIELDS];
    let status = httparse::parse_headers(window(buffer), &mut slots).map_err(|_| INVALID)?;
    let httparse::Status::Complete((size, parsed)) = status else {
        return partial(buffer);
    };
    let (spans, count) = (spans(buffer, parsed), parsed.len());
    let block = buffer.split_to(size).freeze();
    for span in &spans[..count] {
        let (name, value) = field(&block, *span)?;
        if name != CONTENT_LENGTH && !fields::is_hop_by_hop(name.as_str()) {
            trailers.append(name, value);
        }
    }
    Ok(Some(trailers))
}

#[cfg(test)]
mod tests;
