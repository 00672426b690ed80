//! A client's connection: what its requests share, and its bytes.

use crate::limits::Limits;
use crate::stall::Stall;
use crate::upstream::Tunnel;
use crate::worker::Worker;
use routes::admission;
use routes::head::HeadScan;
use std::cell::Cell;
use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

pub(crate) struct Client {
    pub(crate) worker: Rc<Worker>,
    pub(crate) peer: IpAddr,
    pub(crate) peer_text: String,
    /// The name for which the certificate was chosen; `None` without TLS.
    pub(crate) server_name: Option<String>,
    pub(crate) is_http2: bool,
    /// The requests in progress.
    pub(crate) active: Cell<usize>,
    /// Those of all connections from its address to this thread.
    pub(crate) active_of_address: Rc<Cell<usize>>,
    /// When the last request ended; `None` before the first.
    pub(crate) idle_since: Cell<Option<Instant>>,
    /// What has arrived of the next HTTP/1 request.
    pub(crate) scan: Cell<HeadScan>,
    /// Set when a response's body is polled: whether it gave hyper a frame. The HTTP/2 stream that polled takes it.
    pub(crate) gave_frame: Cell<Option<bool>>,
    /// The task's side, once it has answered 101.
    pub(crate) tunnel: Cell<Option<Box<Tunnel>>>,
}

impl Client {
    pub(crate) fn new(
        worker: Rc<Worker>,
        peer: IpAddr,
        server_name: Option<String>,
        is_http2: bool,
    ) -> Client {
        let active_of_address = worker
            .requests
            .borrow_mut()
            .entry(admission::client(peer))
            .or_default()
            .clone();
        Client {
            worker,
            peer,
            peer_text: peer.to_string(),
            server_name,
            is_http2,
            active: Cell::new(0),
            active_of_address,
            idle_since: Cell::new(None),
            scan: Cell::default(),
            gave_frame: Cell::new(None),
            tunnel: Cell::new(None),
        }
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.worker.shared.limits
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The other reference is the thread's.
        if Rc::strong_count(&self.active_of_address) == 2 {
            let mut requests = self.worker.requests.borrow_mut();
            requests.remove(&admission::client(self.peer));
        }
    }
}

/// TCP or TLS. As a trait object, hyper is compiled once for both.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Transport for T {}

/// The bytes of a client. Writing fails if the client stops reading.
pub(crate) struct ClientIo {
    transport: Box<dyn Transport>,
    client: Rc<Client>,
    writing: Stall,
    flushing: Stall,
}

impl ClientIo {
    pub(crate) fn new(transport: Box<dyn Transport>, client: Rc<Client>) -> ClientIo {
        ClientIo {
            transport,
            client,
            writing: Stall::default(),
            flushing: Stall::default(),
        }
    }

    fn wrote(
        &mut self,
        cx: &mut Context<'_>,
        poll: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if poll.is_ready() {
            self.flushing.clear();
        }
        self.writing
            .watch(cx, self.client.limits().stall, poll)
            .map(or_timed_out)
    }

    fn flushed(
        &mut self,
        cx: &mut Context<'_>,
        poll: Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        self.flushing
            .watch(cx, self.client.limits().stall, poll)
            .map(or_timed_out)
    }
}

fn or_timed_out<T>(result: Option<io::Result<T>>) -> io::Result<T> {
    result.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}

impl AsyncRead for ClientIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut *self.transport).poll_read(cx, buffer))?;
        if !self.client.is_http2 && self.client.active.get() == 0 {
            let mut scan = self.client.scan.get();
            scan.feed(&buffer.filled()[before..]);
            self.client.scan.set(scan);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut *self.transport).poll_write(cx, bytes);
        self.wrote(cx, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut *self.transport).poll_write_vectored(cx, slices);
        self.wrote(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut *self.transport).poll_flush(cx);
        self.flushed(cx, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut *self.transport).poll_shutdown(cx);
        self.flushed(cx, poll)
    }
}
