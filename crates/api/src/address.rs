//! Accepts request URIs with unescaped quotes in filters, as Go's server does.
//!
//! Docker's users write `curl --unix-socket … 'http://d/events?filters={"type":["service"]}'`, but hyper rejects quotes
//! in a URI. This module percent-encodes them first, on the first line of a connection only: curl and scripts send
//! their request there, and only hyper knows where later requests start.

use hyper::rt::{Read, ReadBuf, ReadBufCursor, Write};
use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

/// The read size in bytes while the first line is scanned.
const CHUNK: usize = 4096;

/// A connection on whose first line quotes and angle brackets are encoded.
pub(crate) struct LenientConnection<S> {
    inner: S,
    line: FirstLine,
}

impl<S> LenientConnection<S> {
    pub(crate) fn new(inner: S) -> LenientConnection<S> {
        let line = FirstLine {
            ended: false,
            ready: Vec::new(),
        };
        LenientConnection { inner, line }
    }
}

struct FirstLine {
    ended: bool,
    /// Bytes that were read but not yet passed on.
    ready: Vec<u8>,
}

impl FirstLine {
    fn append_bytes(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.ended |= *byte == b'\n';
            match byte {
                b'"' | b'<' | b'>' if !self.ended => {
                    self.ready
                        .extend_from_slice(format!("%{byte:02X}").as_bytes());
                }
                _ => self.ready.push(*byte),
            }
        }
    }
}

impl<S: Read + Unpin> Read for LenientConnection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if self.line.ready.is_empty() {
            if self.line.ended {
                return Pin::new(&mut self.inner).poll_read(cx, buf);
            }
            let mut chunk = [MaybeUninit::uninit(); CHUNK];
            let mut chunk = ReadBuf::uninit(&mut chunk);
            ready!(Pin::new(&mut self.inner).poll_read(cx, chunk.unfilled()))?;
            self.line.append_bytes(chunk.filled());
        }
        let count = self.line.ready.len().min(buf.remaining());
        buf.put_slice(&self.line.ready[..count]);
        self.line.ready.drain(..count);
        Poll::Ready(Ok(()))
    }
}

impl<S: Write + Unpin> Write for LenientConnection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_line_is_touched() {
        let mut line = FirstLine {
            ended: false,
            ready: Vec::new(),
        };
        line.append_bytes(b"POST /a?f={\"x\":[\"y\"]} HT");
        line.append_bytes(b"TP/1.1\r\nX: \"q\"\r\n\r\n{\"a\":1}");
        assert_eq!(
            String::from_utf8(line.ready).unwrap(),
            "POST /a?f={%22x%22:[%22y%22]} HTTP/1.1\r\nX: \"q\"\r\n\r\n{\"a\":1}"
        );
    }
}
