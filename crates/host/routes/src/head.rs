//! Follows the requests of an HTTP/1 connection as they arrive, before hyper reads them.
//!
//! hyper hides `Content-Length` if `Transfer-Encoding` is present too, does not tell when a head has begun, refuses some
//! characters of URLs that other servers accept, and reports a very long URL as large headers. So the router scans each
//! head, and edits its URL. The scan stops at the end of a head until hyper has said how the body is framed, and so never
//! takes a part of a body for a head.

/// The maximum bytes of a path with its query, as in most servers.
pub const MAX_URI_BYTES: usize = 8 << 10;
/// The bytes of a request's target that hyper gets. A target may also have a scheme, a host and a port.
const MAX_TARGET_BYTES: usize = MAX_URI_BYTES + 300;
const LENGTH: &[u8] = b"content-length:";

/// What hyper does not tell of a head.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// Whether a line begins with `Content-Length:`.
    pub has_length: bool,
    /// Whether the target was too long, and has lost its end.
    pub is_cut: bool,
}

/// What to do with a byte that cannot go to hyper as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Feed these bytes in its place.
    Escape([u8; 3]),
    /// Leave it out.
    Omit,
    /// Keep it until [`HeadScan::end_head`] or [`HeadScan::resume`] was called.
    Wait,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum RequestPart {
    /// Before a head. Empty lines may come first.
    #[default]
    Start,
    Method,
    Target {
        length: usize,
        in_query: bool,
    },
    /// In a line of the head. The number says how many bytes of [`LENGTH`] the line has matched so far; `None` once the
    /// rest of the line does not matter.
    Line(Option<usize>),
    /// After a head, which hyper has not parsed yet.
    HeadEnd,
    /// This many bytes of a body remain.
    Body(u64),
    ChunkSize {
        size: u64,
        in_digits: bool,
    },
    /// This many bytes of a chunk remain, with its line break.
    Chunk(u64),
    Trailers {
        is_line_empty: bool,
        after_cr: bool,
    },
    /// After an upgrade.
    Tunnel,
}

/// The position in a connection's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeadScan {
    part: RequestPart,
    seen: Seen,
    /// Whether a request is being answered. What follows it may belong to another protocol.
    is_paused: bool,
}

impl HeadScan {
    /// Whether a part of the next head has arrived.
    pub fn has_begun(&self) -> bool {
        use RequestPart::{Line, Method, Target};
        matches!(self.part, Method | Target { .. } | Line(_))
    }

    /// Takes the next bytes, and returns how many pass unchanged. [`HeadScan::edit`] decides about the one after those.
    pub fn feed(&mut self, bytes: &[u8]) -> usize {
        let mut at = 0;
        while let rest @ [byte, ..] = &bytes[at..] {
            let skip = match &mut self.part {
                RequestPart::Tunnel => rest.len(),
                // The last byte is not skipped, because `after` must see it to end the part.
                RequestPart::Body(left) | RequestPart::Chunk(left) => {
                    let skip = (*left - 1).min(rest.len() as u64);
                    *left -= skip;
                    skip as usize
                }
                RequestPart::Line(None) => rest.iter().take_while(|it| **it != b'\n').count(),
                _ => 0,
            };
            if skip == 0 {
                if self.edit(*byte).is_some() {
                    break;
                }
                self.part = self.after(*byte);
            }
            at += skip.max(1);
        }
        at
    }

    /// What to do with `byte`, if it is next and cannot pass.
    pub fn edit(&mut self, byte: u8) -> Option<Edit> {
        match self.part {
            RequestPart::HeadEnd => Some(Edit::Wait),
            RequestPart::Start if self.is_paused => Some(Edit::Wait),
            RequestPart::Target { .. } if matches!(byte, b' ' | b'\n') => None,
            RequestPart::Target { length, in_query } => {
                // The URL is cut only at the start of a character, because hyper refuses incomplete UTF-8.
                self.seen.is_cut |= length >= MAX_TARGET_BYTES && !(0x80..0xc0).contains(&byte);
                match byte {
                    _ if self.seen.is_cut => Some(Edit::Omit),
                    b'<' => Some(Edit::Escape(*b"%3C")),
                    b'>' => Some(Edit::Escape(*b"%3E")),
                    b'"' if in_query => Some(Edit::Escape(*b"%22")),
                    b'`' if !in_query => Some(Edit::Escape(*b"%60")),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// Returns the part of the request that follows `byte`. This must agree with hyper only for valid framing, because
    /// hyper ends the connection after any other.
    fn after(&mut self, byte: u8) -> RequestPart {
        use RequestPart::*;
        const CHUNK: RequestPart = ChunkSize {
            size: 0,
            in_digits: true,
        };
        let trailers = |is_line_empty| Trailers {
            is_line_empty,
            after_cr: false,
        };
        match (self.part, byte) {
            (Start, b'\r' | b'\n') | (Body(_), _) => Start,
            (Start | Method, b' ') => Target {
                length: 0,
                in_query: false,
            },
            (Start | Method, _) => Method,
            (Line(Some(0)), b'\r') => self.part,
            (Line(Some(0)), b'\n') => HeadEnd,
            (Target { .. } | Line(_), b'\n') => Line(Some(0)),
            (Target { .. }, b' ') | (Line(None), _) => Line(None),
            (Target { length, in_query }, _) => Target {
                length: length + 1,
                in_query: in_query || byte == b'?',
            },
            (Line(Some(matched)), _) => {
                let next = (byte.to_ascii_lowercase() == LENGTH[matched]).then_some(matched + 1);
                self.seen.has_length |= next == Some(LENGTH.len());
                Line(next.filter(|it| *it < LENGTH.len()))
            }
            (ChunkSize { size: 0, .. }, b'\n') => trailers(true),
            (ChunkSize { size, .. }, b'\n') => Chunk(size.saturating_add(2)),
            (ChunkSize { size, in_digits }, _) => {
                let digit = char::from(byte).to_digit(16).filter(|_| in_digits);
                let more = |digit: u32| size.saturating_mul(16).saturating_add(digit.into());
                ChunkSize {
                    size: digit.map_or(size, more),
                    in_digits: digit.is_some(),
                }
            }
            (Chunk(_), _) => CHUNK,
            // Here hyper ends a line only at CRLF.
            (Trailers { is_line_empty, .. }, b'\r') => Trailers {
                is_line_empty,
                after_cr: true,
            },
            (
                Trailers {
                    is_line_empty,
                    after_cr,
                },
                b'\n',
            ) if is_line_empty && after_cr => Start,
            (Trailers { after_cr, .. }, _) => trailers(after_cr),
            (HeadEnd | Tunnel, _) => self.part,
        }
    }

    /// Notes that hyper has parsed a head whose body has this length, or is chunked. Returns `None` if the scan has not
    /// just seen a head end. The scan and hyper have then read the connection differently, and it must be closed.
    pub fn end_head(&mut self, length: Option<u64>) -> Option<Seen> {
        if self.part != RequestPart::HeadEnd {
            return None;
        }
        self.is_paused = true;
        self.part = match length {
            Some(0) => RequestPart::Start,
            Some(length) => RequestPart::Body(length),
            None => RequestPart::ChunkSize {
                size: 0,
                in_digits: true,
            },
        };
        Some(std::mem::take(&mut self.seen))
    }

    /// Lets the next head pass, because the last request was answered.
    pub fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Lets everything pass from now on.
    pub fn upgrade(&mut self) {
        self.part = RequestPart::Tunnel;
    }
}
