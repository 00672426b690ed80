//! A client's connection: what its requests share, and its bytes.

use crate::input::Input;
use crate::limits::Limits;
use crate::stall::Stall;
use crate::upstream::{Kept, Tunnel};
use crate::worker::Worker;
use http::Request;
use http_body::Body;
use routes::admission;
use routes::head::Seen;
use std::cell::{Cell, RefCell};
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
    /// The requests in progress on all of this thread's connections from the client's address.
    pub(crate) active_of_address: Rc<Cell<usize>>,
    /// When the last request ended; `None` before the first.
    pub(crate) idle_since: Cell<Option<Instant>>,
    /// What has arrived of HTTP/1 requests.
    pub(crate) input: RefCell<Input>,
    /// The responses with status 1xx that wait to be written. hyper's server cannot send them.
    pub(crate) interim: RefCell<Vec<u8>>,
    /// The idle connections to tasks that have carried this client's NTLM or Negotiate logins, and so serve no other client.
    pub(crate) logins: RefCell<Vec<Rc<Kept>>>,
    /// Whether the last poll of a response's body gave hyper a frame. The HTTP/2 stream that has polled the body takes this
    /// value, to learn whether it now waits for the client or for the task.
    pub(crate) gave_frame: Cell<Option<bool>>,
    /// The connection to the task, once the task has answered 101 to switch protocols.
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
            input: RefCell::default(),
            interim: RefCell::default(),
            logins: RefCell::default(),
            gave_frame: Cell::new(None),
            tunnel: Cell::new(None),
        }
    }

    /// Returns what the scan has seen in the head that hyper has just parsed. Returns `None` if the scan and hyper disagree
    /// about where that head ends, so that the connection cannot be trusted.
    pub(crate) fn end_head(&self, request: &Request<impl Body>) -> Option<Seen> {
        if self.is_http2 {
            return Some(Seen::default());
        }
        let length = request.body().size_hint().exact();
        self.input.borrow_mut().scan.end_head(length)
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.worker.shared.limits
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // With two references, this is the address's last connection, because the other reference is in the thread's map.
        if Rc::strong_count(&self.active_of_address) == 2 {
            let mut requests = self.worker.requests.borrow_mut();
            requests.remove(&admission::client(self.peer));
        }
    }
}

/// A TCP or TLS stream. It is used as a trait object, so that hyper is compiled only once for both.
pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Transport for T {}

/// The stream of a client's connection. Writing fails if the client stops reading.
pub(crate) struct ClientIo {
    transport: Box<dyn Transport>,
    client: Rc<Client>,
    writing: Stall,
    flushing: Stall,
    /// The unwritten rest of the interim responses (status 1xx). Nothing else may be written before it.
    interim: Vec<u8>,
}

impl ClientIo {
    pub(crate) fn new(transport: Box<dyn Transport>, client: Rc<Client>) -> ClientIo {
        ClientIo {
            transport,
            client,
            writing: Stall::default(),
            flushing: Stall::default(),
            interim: Vec::new(),
        }
    }

    fn poll_interim(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.interim.is_empty() {
            let poll = Pin::new(&mut *self.transport).poll_write(cx, &self.interim);
            match ready!(self.wrote(cx, poll))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                size => drop(self.interim.drain(..size)),
            }
        }
        Poll::Ready(Ok(()))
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
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let ClientIo {
            transport, client, ..
        } = self.get_mut();
        let transport = Pin::new(&mut **transport);
        if client.is_http2 {
            return transport.poll_read(cx, buffer);
        }
        client.input.borrow_mut().poll_read(cx, transport, buffer)
    }
}

impl AsyncWrite for ClientIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        let poll = Pin::new(&mut *self.transport).poll_write(cx, bytes);
        self.wrote(cx, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_interim(cx))?;
        let poll = Pin::new(&mut *self.transport).poll_write_vectored(cx, slices);
        self.wrote(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Interim responses are written here. hyper flushes once it has written all that it has, so they never land inside
        // another response.
        ready!(self.poll_interim(cx))?;
        self.interim = self.client.interim.take();
        ready!(self.poll_interim(cx))?;
        let poll = Pin::new(&mut *self.transport).poll_flush(cx);
        self.flushed(cx, poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut *self.transport).poll_shutdown(cx);
        self.flushed(cx, poll)
    }
}
