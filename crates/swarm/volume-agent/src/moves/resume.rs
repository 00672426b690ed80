//! Decides whether a move tries again after its connection has failed.

use engine::Transfer;
use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the first connection to a source is tried. The source's daemon may be restarting, but more likely a firewall
/// blocks the port.
pub(crate) const CONNECT_LIMIT: Duration = Duration::from_secs(20);
/// How long a source that was reached before is tried. While the tasks are stopped, the leader gives up sooner.
const RECONNECT_LIMIT: Duration = Duration::from_secs(120);
/// The pause between attempts.
const CONNECT_AGAIN: Duration = Duration::from_millis(250);
/// How many connections in a row may break without bringing any data. Without a limit the move would never fail, because
/// the leader takes each attempt for progress.
const MAX_FRUITLESS: u32 = 5;

/// The error for a source that cannot be reached, or refuses.
pub(crate) fn unreachable(why: String) -> io::Error {
    io::Error::new(ErrorKind::NotConnected, why)
}

pub(crate) struct Resumption {
    connects_until: Instant,
    fruitless: u32,
    /// [`Transfer::bytes`] when a connection last broke.
    bytes: u64,
}

impl Resumption {
    /// The source has `limit` to accept a first connection.
    pub(crate) fn new(limit: Duration) -> Resumption {
        Resumption {
            connects_until: Instant::now() + limit,
            fruitless: 0,
            bytes: 0,
        }
    }

    fn allows(&mut self, error: ErrorKind, bytes: u64, now: Instant) -> bool {
        match error {
            ErrorKind::NotConnected => now < self.connects_until,
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
                let is_fruitless = std::mem::replace(&mut self.bytes, bytes) == bytes;
                self.fruitless = if is_fruitless { self.fruitless + 1 } else { 0 };
                self.connects_until = now + RECONNECT_LIMIT;
                self.fruitless <= MAX_FRUITLESS
            }
            _ => false,
        }
    }

    /// Waits until the next attempt, or returns the error if there is none.
    pub(crate) async fn pause_after(
        &mut self,
        error: io::Error,
        transfer: &Transfer,
    ) -> io::Result<()> {
        if !self.allows(error.kind(), transfer.bytes.load(Relaxed), Instant::now()) {
            return Err(error);
        } else if error.kind() != ErrorKind::NotConnected {
            tracing::info!(%error, "resuming the move of a volume");
        }
        sleep(CONNECT_AGAIN).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorKind::{NotConnected, StorageFull, UnexpectedEof};

    #[test]
    fn a_source_that_was_reached_gets_more_time() {
        let mut resumption = Resumption::new(CONNECT_LIMIT);
        let late = resumption.connects_until;
        assert!(resumption.allows(NotConnected, 0, late - CONNECT_AGAIN));
        assert!(!resumption.allows(NotConnected, 0, late));
        assert!(resumption.allows(UnexpectedEof, 0, late));
        assert!(resumption.allows(NotConnected, 0, late + CONNECT_LIMIT));
        assert!(!resumption.allows(NotConnected, 0, late + RECONNECT_LIMIT));
        assert!(!resumption.allows(StorageFull, 1, late));
    }

    #[test]
    fn connections_may_break_for_as_long_as_they_bring_data() {
        let (mut resumption, now) = (Resumption::new(CONNECT_LIMIT), Instant::now());
        assert!((1..=100).all(|bytes| resumption.allows(UnexpectedEof, bytes, now)));
        assert!((0..MAX_FRUITLESS).all(|_| resumption.allows(UnexpectedEof, 100, now)));
        assert!(!resumption.allows(UnexpectedEof, 100, now));
    }
}
