//! Ends the connections to a host that has died, even if no leader reports that.
//!
//! `TCP_USER_TIMEOUT` is not used, because it would also end the connections to a live task that reads nothing for a while,
//! although its kernel answers each probe of the closed window.

use sandbox::tcp::{self, Contact};
use std::cell::{Cell, RefCell};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::net::TcpStream;

/// How often a connection is checked within the limit on silence.
pub(super) const CHECKS: u32 = 10;
/// The unanswered probes that count as silence. A single one may be lost, or on its way.
const LOST_PROBES: u8 = 2;

/// A connection to a task.
pub(super) struct Watched {
    pub(super) stream: RefCell<TcpStream>,
    /// Whether the router has ended the connection for its silence. That end must not be taken for the task's end of a response.
    pub(super) has_timed_out: Cell<bool>,
}

impl Watched {
    pub(super) fn new(stream: TcpStream) -> Watched {
        Watched {
            stream: RefCell::new(stream),
            has_timed_out: Cell::new(false),
        }
    }

    pub(super) fn end_if_silent(&self, limit: Duration) {
        let stream = self.stream.borrow();
        if tcp::contact(stream.as_fd()).is_ok_and(|it| is_silent(it, limit)) {
            self.has_timed_out.set(true);
            let socket = socket2::SockRef::from(&*stream);
            // The unsent rest of the request is discarded, because it must not reach the host if that returns.
            let _ = socket.set_linger(Some(Duration::ZERO));
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// Whether the peer has said nothing for `limit`, although it was asked. Probes of a closed window can be two minutes apart.
fn is_silent(contact: Contact, limit: Duration) -> bool {
    let is_overdue = |sent: Duration| (limit / CHECKS..=contact.since_heard).contains(&sent);
    contact.since_heard >= limit
        && (contact.probes >= LOST_PROBES || contact.since_sent.is_some_and(is_overdue))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peer_that_was_asked_in_vain_is_silent() {
        for (heard, sent, probes, expected, why) in [
            (30, None, 3, true, "keepalive has no answer"),
            (30, Some(5), 0, true, "data has no answer"),
            (29, Some(5), 3, false, "it is too early"),
            (100, None, 0, false, "the last probe was answered"),
            (100, None, 1, false, "a probe is on its way"),
            (100, Some(0), 0, false, "data is on its way"),
            (100, Some(101), 0, false, "it had no room for the data"),
        ] {
            let contact = Contact {
                since_heard: Duration::from_secs(heard),
                since_sent: sent.map(Duration::from_secs),
                probes,
            };
            let limit = Duration::from_secs(30);
            assert_eq!(is_silent(contact, limit), expected, "{why}");
        }
    }
}
