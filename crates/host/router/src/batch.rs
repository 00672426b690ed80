//! Joins the small responses of an HTTP/2 connection into one write. h2 flushes after nearly every frame with data, which
//! costs a TLS record, a system call and a packet for each.

use crate::client::ClientIo;
use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The most bytes that are joined into one write: one TLS record. Larger writes are passed on without a copy.
const BATCH_BYTES: usize = 16 << 10;

/// A client's connection that ignores flushes. Its owner must call [`Batched::poll_send`] after each poll of the protocol.
pub(crate) struct Batched {
    io: RefCell<ClientIo>,
    waiting: RefCell<Vec<u8>>,
}

impl Batched {
    pub(crate) fn new(io: ClientIo) -> Batched {
        Batched {
            io: RefCell::new(io),
            waiting: RefCell::default(),
        }
    }

    fn poll_drain(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut waiting = self.waiting.borrow_mut();
        while !waiting.is_empty() {
            match ready!(Pin::new(&mut *self.io.borrow_mut()).poll_write(cx, &waiting))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                size => drop(waiting.drain(..size)),
            }
        }
        Poll::Ready(Ok(()))
    }

    pub(crate) fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        // An idle connection keeps no buffer.
        self.waiting.take();
        Pin::new(&mut *self.io.borrow_mut()).poll_flush(cx)
    }
}

impl AsyncRead for &Batched {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io.borrow_mut()).poll_read(cx, buffer)
    }
}

impl AsyncWrite for &Batched {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let size: usize = slices.iter().map(|it| it.len()).sum();
        if self.waiting.borrow().len() + size > BATCH_BYTES {
            ready!(self.poll_drain(cx))?;
        }
        if size > BATCH_BYTES {
            return Pin::new(&mut *self.io.borrow_mut()).poll_write_vectored(cx, slices);
        }
        let mut waiting = self.waiting.borrow_mut();
        let room = BATCH_BYTES - waiting.len();
        waiting.reserve_exact(room);
        slices.iter().for_each(|it| waiting.extend_from_slice(it));
        Poll::Ready(Ok(size))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_drain(cx))?;
        Pin::new(&mut *self.io.borrow_mut()).poll_shutdown(cx)
    }
}
