//! Limits how fast one client can try passwords.
//!
//! A remembered password is accepted at once, so any delay tells a client that its guess was wrong, and it need not wait
//! for the answer. A check therefore counts from its start, and is taken back only if it succeeds.

use routes::admission::client;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// The time in which one guess is forgotten.
const PERIOD: Duration = Duration::from_secs(1);
/// How many clients are remembered. A new client replaces the one with the fewest guesses, so that a full table refuses nobody.
const MAX_CLIENTS: usize = 4096;

/// The checks that have not succeeded.
#[derive(Default)]
pub(crate) struct Guesses {
    /// For each client, when all of its guesses will be forgotten. Each guess adds one [`PERIOD`].
    until: BTreeMap<IpAddr, Instant>,
}

impl Guesses {
    /// Whether one more guess by this client would exceed `limit`.
    pub(crate) fn are_spent(&self, address: IpAddr, limit: u32, now: Instant) -> bool {
        let until = self.until.get(&client(address));
        until.is_some_and(|until| *until + PERIOD > now + PERIOD * limit)
    }

    pub(crate) fn count(&mut self, address: IpAddr, now: Instant) {
        let until = self.until.remove(&client(address)).unwrap_or(now);
        if self.until.len() >= MAX_CLIENTS
            && let Some((&fewest, _)) = self.until.iter().min_by_key(|(_, until)| **until)
        {
            self.until.remove(&fewest);
        }
        self.until.insert(client(address), until.max(now) + PERIOD);
    }

    /// Takes back one guess after a successful check. It is only one, so that a client with a password of its own cannot
    /// clear its count.
    pub(crate) fn take_back(&mut self, address: IpAddr) {
        if let Some(until) = self.until.get_mut(&client(address)) {
            *until = until.checked_sub(PERIOD).unwrap_or(*until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guesses_end_with_time_or_success_but_not_with_other_clients() {
        let (mut guesses, now) = (Guesses::default(), Instant::now());
        let address = |number: usize| IpAddr::from((number as u32).to_be_bytes());
        guesses.count(address(0), now);
        for number in 0..=MAX_CLIENTS {
            assert!(!guesses.are_spent(address(number), 2, now));
            guesses.count(address(number), now);
        }
        assert_eq!(guesses.until.len(), MAX_CLIENTS);
        assert!(guesses.are_spent(address(0), 2, now));
        assert!(!guesses.are_spent(address(0), 2, now + PERIOD));
        guesses.take_back(address(0));
        assert!(!guesses.are_spent(address(0), 2, now) && guesses.are_spent(address(0), 1, now));
    }
}
