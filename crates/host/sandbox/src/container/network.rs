//! The container's network namespace: a new one with only a loopback device, or an existing one.
//!
//! A new namespace is the most expensive one, so the supervisor creates it while the container's first process is busy
//! with its cgroups and its root.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::path::Path;

use rustix::net::Shutdown;

use super::console;
use super::namespaces::enter;
use crate::sys::check;

const OWN: &str = "/proc/self/ns/net";

/// Enters the network namespace that is mounted on a file.
pub(super) fn join(path: &Path) -> io::Result<()> {
    enter(File::open(path)?, libc::CLONE_NEWNET)
}

/// Creates a namespace in the supervisor and sends it to a container's first process.
pub(crate) fn provide(socket: BorrowedFd<'_>) {
    // After a failure the process reads the end of the stream, tries for itself, and reports its own error.
    if let Ok(namespace) = create() {
        let _ = console::send(socket, namespace.as_fd());
    }
    let _ = rustix::net::shutdown(socket, Shutdown::Write);
}

fn create() -> io::Result<File> {
    let home = File::open(OWN)?;
    unshare()?;
    let created = raise_loopback().and_then(|()| File::open(OWN));
    if let Err(error) = enter(home, libc::CLONE_NEWNET) {
        // Continuing would put all later containers of the host's network into that namespace.
        eprintln!("cannot return to the host's network namespace: {error}");
        std::process::abort();
    }
    created
}

/// Enters the new namespace from [`provide`].
pub(super) fn enter_new(socket: Option<&OwnedFd>) -> io::Result<()> {
    match socket.map(|socket| console::receive(socket.as_fd())) {
        Some(Ok(Some(namespace))) => enter(namespace, libc::CLONE_NEWNET),
        _ => unshare().and_then(|()| raise_loopback()),
    }
}

fn unshare() -> io::Result<()> {
    // SAFETY: takes no pointers.
    check(unsafe { libc::unshare(libc::CLONE_NEWNET) }).map(drop)
}

/// Brings up `lo` in this process's network namespace. The kernel then assigns 127.0.0.1 and ::1.
fn raise_loopback() -> io::Result<()> {
    // SAFETY: takes no pointers.
    let fd =
        check(unsafe { libc::socket(libc::AF_INET, libc::SOCK_DGRAM | libc::SOCK_CLOEXEC, 0) })?;
    // SAFETY: the kernel has just given us this descriptor.
    let socket = unsafe { OwnedFd::from_raw_fd(fd as i32) };
    // SAFETY: integers and arrays of them, for which zeroes are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name[0] = b'l' as libc::c_char;
    request.ifr_name[1] = b'o' as libc::c_char;
    request.ifr_ifru.ifru_flags = (libc::IFF_UP | libc::IFF_RUNNING) as libc::c_short;
    // SAFETY: SIOCSIFFLAGS reads an ifreq.
    check(unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &raw const request) })?;
    Ok(())
}
