//! Waits until the peer of a Unix stream socket has read what was written.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Resolves once the peer has read everything, or has closed its end. `socket` should be a duplicate, so that its
/// readiness is separate from the stream's.
///
/// # Errors
/// When the kernel cannot tell.
pub async fn all_read(socket: OwnedFd) -> io::Result<()> {
    // SAFETY: the descriptor is owned, so it stays open and the same.
    let socket = unsafe { AsyncFd::register_with_interest(socket, Interest::WRITABLE) }?;
    // The kernel wakes writers whenever it frees a message, and still counts one byte of it at that moment.
    let check = |socket: &OwnedFd| match queued(socket.as_fd())? {
        ..=1 => Ok(()),
        _ => Err(io::ErrorKind::WouldBlock.into()),
    };
    socket.async_io(Interest::WRITABLE, check).await
}

/// The bytes of memory that unread messages take, which are hundreds for each.
fn queued(socket: BorrowedFd<'_>) -> io::Result<libc::c_int> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: this request, which is also SIOCOUTQ, writes one int through the pointer.
    crate::sys::check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) })?;
    Ok(bytes)
}
