//! A connection to a task, with or without TLS.

use super::silence::Watched;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

/// A connection to a task. The [`super::Task`] has a weak reference to the stream, so that it can end the connection.
pub(super) struct Socket {
    tcp: Tcp,
    tls: Option<Box<TlsStream<Tcp>>>,
    pub(super) port: u16,
}

#[derive(Clone)]
struct Tcp(Rc<Watched>);

impl Socket {
    pub(super) fn new(stream: TcpStream, port: u16) -> Socket {
        Socket {
            tcp: Tcp(Rc::new(Watched::new(stream))),
            tls: None,
            port,
        }
    }

    pub(super) async fn encrypt(&mut self, address: IpAddr) -> io::Result<()> {
        self.tls = Some(Box::new(
            super::tls::connect(address, self.tcp.clone()).await?,
        ));
        Ok(())
    }

    pub(super) fn watched(&self) -> Weak<Watched> {
        Rc::downgrade(&self.tcp.0)
    }

    /// Whether the task has neither closed the connection nor sent anything. This needs no system call unless epoll has
    /// reported the socket as readable.
    pub(super) fn is_quiet(&self) -> bool {
        let session = self.tls.as_ref().map(|it| it.get_ref().1);
        session.is_none_or(|it| it.wants_read() && !it.wants_write())
            && self
                .tcp
                .0
                .stream
                .borrow()
                .try_read(&mut [0])
                .is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
    }

    fn writer(&mut self) -> Pin<&mut (dyn AsyncWrite + Unpin)> {
        Pin::new(match &mut self.tls {
            Some(tls) => tls,
            None => &mut self.tcp,
        })
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(tls) = &mut self.tls else {
            return Pin::new(&mut self.tcp).poll_read(cx, buffer);
        };
        // The end of a request may still be in the buffer of TLS, so that is flushed first. An error is ignored, because a
        // task may answer without reading the whole request.
        let _ = Pin::new(&mut *tls).poll_flush(cx);
        match Pin::new(tls).poll_read(cx, buffer) {
            // Many servers close the connection without the `close_notify` alert of TLS, so that counts as a normal end.
            Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            poll => poll,
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writer().poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.writer().poll_shutdown(cx)
    }
}

impl AsyncRead for Tcp {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.0.has_timed_out.get() {
            return Poll::Ready(Err(ErrorKind::TimedOut.into()));
        }
        Pin::new(&mut *self.0.stream.borrow_mut()).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Tcp {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.stream.borrow_mut()).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.stream.borrow_mut()).poll_shutdown(cx)
    }
}
