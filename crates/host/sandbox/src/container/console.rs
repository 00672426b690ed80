//! Creates a terminal from the container's own devpts and sends its master to the supervisor.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::path::Path;

use rustix::fs::OFlags;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};

use super::error::{Context, SetupError};
use super::root::{Kind, Root, attach, clone_mount};
use crate::streams::TerminalSize;
use crate::sys::check;

/// Opens the master and slave of a new terminal in the container with this root.
fn open(root: impl AsFd, size: TerminalSize) -> Result<(OwnedFd, OwnedFd), SetupError> {
    let steps = || -> io::Result<(OwnedFd, OwnedFd)> {
        let flags = OFlags::RDWR | OFlags::NOCTTY;
        let master = rooted::open(root, "dev/pts/ptmx", flags, rooted::Links::InRoot)?;
        rustix::pty::unlockpt(&master)?;
        resize(&master, size)?;
        // Open the slave through the master's descriptor, not through a path in the container.
        let flags = libc::O_RDWR | libc::O_NOCTTY | libc::O_CLOEXEC;
        // SAFETY: this ioctl takes flags and no pointers.
        let slave = check(unsafe { libc::ioctl(master.as_raw_fd(), libc::TIOCGPTPEER, flags) })?;
        // SAFETY: the kernel has just given us this descriptor.
        Ok((master, unsafe { OwnedFd::from_raw_fd(slave as i32) }))
    };
    steps().context(|| "cannot create a terminal in the container")
}

/// Resizes the terminal. The kernel signals the foreground process.
pub(crate) fn resize(master: &OwnedFd, size: TerminalSize) -> rustix::io::Result<()> {
    let size = rustix::termios::Winsize {
        ws_row: size.height,
        ws_col: size.width,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    rustix::termios::tcsetwinsize(master, size)
}

/// Creates a terminal for an exec process and makes it the standard streams. Standard input must be the socket on
/// which to send the master.
pub(super) fn make_inside(size: TerminalSize) -> Result<(), SetupError> {
    let root = std::fs::File::open("/").context(|| "cannot open the container's root")?;
    let (master, slave) = open(root, size)?;
    send(io::stdin().as_fd(), master.as_fd())
        .context(|| "cannot send the terminal to the supervisor")?;
    make_standard(&slave)
}

/// Creates a terminal, mounts it on `/dev/console` and sends its master through `socket`. Returns the slave.
pub(super) fn make(
    root: &Root,
    socket: BorrowedFd<'_>,
    size: TerminalSize,
) -> Result<OwnedFd, SetupError> {
    let (master, slave) = open(root.fd(), size)?;
    // SAFETY: all zeroes are valid; the pointers are valid for the calls.
    let number = unsafe {
        let mut number: libc::c_uint = 0;
        check(libc::ioctl(
            master.as_raw_fd(),
            libc::TIOCGPTN,
            &raw mut number,
        ))
        .context(|| "cannot read the number of the container's terminal")?;
        number
    };
    let mount_console = || -> rustix::io::Result<()> {
        let node = root.open(Path::new(&format!("dev/pts/{number}")), OFlags::PATH)?;
        let mount = clone_mount(node.as_fd(), false)?;
        let console = root.target(Path::new("/dev/console"), Kind::File);
        let console = console.map_err(|_| rustix::io::Errno::NOENT)?;
        attach(mount.as_fd(), console.as_fd())
    };
    mount_console().context(|| "cannot mount /dev/console")?;
    send(socket, master.as_fd()).context(|| "cannot send the terminal to the supervisor")?;
    Ok(slave)
}

/// Makes the terminal the controlling terminal, and standard input, output and error.
pub(super) fn take(slave: &OwnedFd) -> Result<(), SetupError> {
    make_standard(slave)?;
    control()
}

fn make_standard(slave: &OwnedFd) -> Result<(), SetupError> {
    for target in 0..=2 {
        // SAFETY: dup3 takes no pointers; the targets are standard streams, looked up by number.
        check(unsafe { libc::dup3(slave.as_raw_fd(), target, 0) })
            .context(|| "cannot redirect the standard streams to the terminal")?;
    }
    Ok(())
}

/// Makes the terminal on standard input the controlling terminal.
pub(super) fn control() -> Result<(), SetupError> {
    rustix::process::ioctl_tiocsctty(io::stdin()).context(|| "cannot set the controlling terminal")
}

/// Sends a descriptor through a Unix socket.
pub(crate) fn send(socket: BorrowedFd<'_>, fd: BorrowedFd<'_>) -> rustix::io::Result<()> {
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let fds = [fd];
    control.push(SendAncillaryMessage::ScmRights(&fds));
    let byte = [io::IoSlice::new(b"t")];
    rustix::net::sendmsg(socket, &byte, &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Receives a descriptor from [`send`] and makes it non-blocking. Returns `None` if the peer closed the socket
/// without sending it, and EAGAIN if nothing has arrived yet.
pub(crate) fn receive(socket: BorrowedFd<'_>) -> rustix::io::Result<Option<OwnedFd>> {
    let mut space = [std::mem::MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0];
    let mut into = [io::IoSliceMut::new(&mut byte)];
    rustix::net::recvmsg(socket, &mut into, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let fds = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(fds) => Some(fds),
        _ => None,
    });
    let Some(master) = fds.flatten().next() else {
        return Ok(None);
    };
    rustix::io::ioctl_fionbio(&master, true)?;
    Ok(Some(master))
}
