//! A netlink socket to one kernel subsystem.

use super::HEADER;
use super::attributes::{find, u16_at, u32_at};
use nix::errno::Errno;
use nix::sys::socket::{
    AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, recv, sendto,
    setsockopt, socket, sockopt,
};
use std::ffi::CStr;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::LazyLock;
use std::sync::mpsc::{Sender, channel};
use std::thread;

/// The message type that carries an error, or 0 as an acknowledgement.
const ERROR: u16 = 2;
/// The flag for an error that has attributes after the header of the failed message.
const HAS_ATTRIBUTES: u16 = 0x200;
/// The offset of those attributes: after the error code and that header.
const ATTRIBUTES: usize = 4 + 16;
/// The attribute with the kernel's error message.
const WORDS: u16 = 1;

/// The size of the largest datagram that the kernel sends.
const LONGEST: usize = 32 << 10;

/// A socket in the network namespace of the thread that opens it.
#[derive(Debug)]
pub(crate) struct Socket(Option<OwnedFd>);

/// Closes sockets in the background. Closing a netfilter socket blocks until the kernel has freed the objects replaced
/// in its namespace, which takes tens of milliseconds.
static CLOSER: LazyLock<Option<Sender<OwnedFd>>> = LazyLock::new(|| {
    let (sender, sockets) = channel::<OwnedFd>();
    let close = move || sockets.into_iter().for_each(drop);
    let thread = thread::Builder::new().name("nft-closer".into());
    thread.spawn(close).ok().map(|_| sender)
});

impl Drop for Socket {
    fn drop(&mut self) {
        if let (Some(socket), Some(closer)) = (self.0.take(), &*CLOSER) {
            // If the thread has exited, the socket is closed here.
            let _ = closer.send(socket);
        }
    }
}

/// One message from the kernel.
pub(crate) struct Reply<'a> {
    pub(crate) kind: u16,
    flags: u16,
    pub(crate) sequence: u32,
    /// The payload after the header.
    pub(crate) data: &'a [u8],
}

impl Socket {
    pub(crate) fn open(protocol: SockProtocol) -> io::Result<Socket> {
        let socket = socket(
            AddressFamily::Netlink,
            SockType::Raw,
            SockFlag::SOCK_CLOEXEC,
            protocol,
        )?;
        // Request error messages, without a copy of the whole failed message.
        for option in [libc::NETLINK_EXT_ACK, libc::NETLINK_CAP_ACK] {
            let on: libc::c_int = 1;
            // SAFETY: the pointer and the length are those of `on`, which outlives the call.
            let done = unsafe {
                libc::setsockopt(
                    socket.as_raw_fd(),
                    libc::SOL_NETLINK,
                    option,
                    (&raw const on).cast(),
                    size_of_val(&on) as libc::socklen_t,
                )
            };
            Errno::result(done)?;
        }
        Ok(Socket(Some(socket)))
    }

    pub(crate) fn descriptor(&self) -> io::Result<BorrowedFd<'_>> {
        Ok(self.0.as_ref().ok_or(Errno::EBADF)?.as_fd())
    }

    /// Sends `bytes` as one datagram, however long. The kernel has processed it when this returns.
    pub(crate) fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let socket = self.0.as_ref().ok_or(Errno::EBADF)?;
        setsockopt(socket, sockopt::SndBufForce, &bytes.len())?;
        let kernel = NetlinkAddr::new(0, 0);
        sendto(socket.as_raw_fd(), bytes, &kernel, MsgFlags::empty())?;
        Ok(())
    }

    /// Reads all replies to what was sent.
    pub(crate) fn receive(&self, mut each: impl FnMut(Reply<'_>)) -> io::Result<()> {
        let socket = self.0.as_ref().ok_or(Errno::EBADF)?;
        let mut buffer = vec![0; LONGEST];
        loop {
            match recv(socket.as_raw_fd(), &mut buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(length) => replies(buffer.get(..length).unwrap_or_default()).for_each(&mut each),
                Err(Errno::EAGAIN) => return Ok(()),
                // The errors overflowed the buffer; the first ones are kept.
                Err(Errno::EINTR | Errno::ENOBUFS) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }
}

fn replies(mut bytes: &[u8]) -> impl Iterator<Item = Reply<'_>> {
    std::iter::from_fn(move || {
        let length = u32_at(bytes, 0)? as usize;
        let reply = Reply {
            kind: u16_at(bytes, 4)?,
            flags: u16_at(bytes, 6)?,
            sequence: u32_at(bytes, 8)?,
            data: bytes.get(HEADER..length)?,
        };
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some(reply)
    })
}

impl Reply<'_> {
    /// The errno of an error reply; 0 is an acknowledgement.
    pub(crate) fn error(&self) -> Option<i32> {
        let error = u32_at(self.data, 0).filter(|_| self.kind == ERROR)?;
        Some((error as i32).wrapping_neg())
    }

    /// The kernel's message for an error.
    pub(crate) fn words(&self) -> Option<String> {
        let attributes = self.data.get(ATTRIBUTES..);
        let attributes = attributes.filter(|_| self.flags & HAS_ATTRIBUTES != 0)?;
        let words = CStr::from_bytes_until_nul(find(attributes, WORDS)?).ok()?;
        Some(words.to_string_lossy().into_owned())
    }
}
