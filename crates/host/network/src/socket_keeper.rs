//! Keeps sockets open across daemon restarts, so that incoming traffic waits for the next daemon.

use futures_util::future::BoxFuture;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};

/// Holds copies of sockets while no daemon is running.
pub trait SocketKeeper: Send + Sync + 'static {
    /// Holds a copy under a name.
    fn keep<'a>(&'a self, name: &'a str, socket: BorrowedFd<'a>) -> BoxFuture<'a, io::Result<()>>;
    /// Returns copies of all held sockets.
    fn kept(&self) -> BoxFuture<'_, io::Result<Vec<(String, OwnedFd)>>>;
    /// Closes the socket held under a name.
    fn forget<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<()>>;
}
