//! A connection that a handler can take over from the HTTP server, which otherwise releases one only with status 101.

use std::any::Any;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, OwnedFd};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::time::{Sleep, sleep};

/// How long a handler goes on after its client has closed only its input. `nc` and `socat` do that right after the
/// request, and wait for the response. But a relay does the same when its own client is gone.
const HALF_CLOSE_GRACE: Duration = Duration::from_secs(3);

/// A bidirectional byte stream.
pub(crate) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin + Any {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + Any> Duplex for T {}

/// A connection shared by its clones. Once it is taken, all I/O on them fails.
#[derive(Clone)]
pub(crate) struct Connection(Arc<Shared>);

struct Shared {
    stream: Mutex<Option<Box<dyn Duplex>>>,
    handling: Mutex<Handling>,
}

/// Whether a request is waiting for its response.
enum Handling {
    No,
    Yes,
    /// The client's input has ended meanwhile. The server is told at this time.
    HalfClosed(Pin<Box<Sleep>>),
}

impl Connection {
    pub(crate) fn new(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Connection {
        Connection(Arc::new(Shared {
            stream: Mutex::new(Some(Box::new(stream))),
            handling: Mutex::new(Handling::No),
        }))
    }

    /// Notes that a handler has begun, or has returned its response.
    pub(crate) fn set_handling(&self, is_handling: bool) {
        *isolation::lock(&self.0.handling) = match is_handling {
            true => Handling::Yes,
            false => Handling::No,
        };
    }

    /// Resolves when the server may see the end of the input, at which it drops the handler.
    fn poll_end(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut handling = isolation::lock(&self.0.handling);
        if matches!(*handling, Handling::Yes) {
            // Sends nothing, but fails on a Unix socket whose other end is closed.
            *handling = match self.with(|stream| stream.poll_write(cx, &[])) {
                Poll::Ready(Err(_)) => Handling::No,
                _ => Handling::HalfClosed(Box::pin(sleep(HALF_CLOSE_GRACE))),
            };
        }
        match &mut *handling {
            Handling::HalfClosed(grace) => grace.as_mut().poll(cx),
            Handling::No | Handling::Yes => Poll::Ready(()),
        }
    }

    pub(super) fn take(&self) -> Option<Box<dyn Duplex>> {
        self.lock_stream().take()
    }

    /// A duplicate of the descriptor, if this is a Unix socket.
    pub(super) fn unix_socket(&self) -> Option<OwnedFd> {
        let stream = self.lock_stream();
        let stream: &dyn Any = stream.as_deref()?;
        let socket = stream.downcast_ref::<UnixStream>()?;
        socket.as_fd().try_clone_to_owned().ok()
    }

    fn lock_stream(&self) -> MutexGuard<'_, Option<Box<dyn Duplex>>> {
        isolation::lock(&self.0.stream)
    }

    fn with<T>(
        &self,
        poll: impl FnOnce(Pin<&mut Box<dyn Duplex>>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut *self.lock_stream() {
            Some(stream) => poll(Pin::new(stream)),
            None => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.remaining();
        ready!(self.with(|stream| stream.poll_read(cx, buf)))?;
        match buf.remaining() == before {
            true => self.poll_end(cx).map(Ok),
            false => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.with(|stream| stream.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.with(|stream| stream.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.lock_stream()
            .as_ref()
            .is_some_and(AsyncWrite::is_write_vectored)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(|stream| stream.poll_shutdown(cx))
    }
}
