//! Sends a batch and interprets the kernel's replies.

use super::{Message, NftError};
use crate::netlink::Socket;
use nix::sys::socket::SockProtocol;
use std::io;

/// A message that the kernel rejected.
struct Refusal {
    sequence: u32,
    error: i32,
    words: Option<String>,
}

/// Opens a netfilter socket in the calling thread's network namespace.
pub(super) fn open() -> io::Result<Socket> {
    Socket::open(SockProtocol::NetlinkNetFilter)
}

/// Sends a batch, and returns once the kernel has applied or rejected all of it.
pub(super) fn exchange(socket: &Socket, message: &Message) -> Result<(), NftError> {
    socket.send(&message.bytes)?;
    // Messages before a bad one are acknowledged even though they are rolled back, so success means no errors at all.
    // Later messages often fail because of the first bad one.
    let mut acknowledged = false;
    let mut first: Option<Refusal> = None;
    socket.receive(|reply| match reply.error() {
        Some(0) => acknowledged = true,
        Some(error) => {
            let before = |first: &Refusal| reply.sequence < first.sequence;
            if first.as_ref().is_none_or(before) {
                first = Some(Refusal {
                    sequence: reply.sequence,
                    error,
                    words: reply.words(),
                });
            }
        }
        None => {}
    })?;
    match first {
        Some(refusal) => Err(refusal.of(message)),
        None if acknowledged => Ok(()),
        None => Err(NftError::Silent),
    }
}

impl Refusal {
    fn of(self, message: &Message) -> NftError {
        let what = message.about.get(self.sequence as usize).cloned();
        let words = self.words.map(|words| format!(" ({words})"));
        NftError::Refused {
            what: what.unwrap_or_else(|| format!("message {}", self.sequence)),
            error: io::Error::from_raw_os_error(self.error),
            words: words.unwrap_or_default(),
        }
    }
}
