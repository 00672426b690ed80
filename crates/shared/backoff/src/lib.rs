//! Pauses between attempts, and random numbers that need not be secret.

#![forbid(unsafe_code)]

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// Pauses that double up to a limit.
#[derive(Debug)]
pub struct Backoff {
    first: Duration,
    next: Duration,
    longest: Duration,
}

impl Backoff {
    /// Begins with `first`.
    pub fn new(first: Duration, longest: Duration) -> Backoff {
        Backoff {
            first,
            next: first,
            longest,
        }
    }

    /// Returns the pause before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = pause.saturating_mul(2).min(self.longest);
        pause
    }

    /// Begins again with the first pause.
    pub fn reset(&mut self) {
        self.next = self.first;
    }
}

/// A random time up to `limit`, so that hosts that began together do not continue together.
pub fn jitter(limit: Duration) -> Duration {
    limit.mul_f64(random() as f64 / u64::MAX as f64)
}

/// A number that no other host or call is likely to choose. It is not fit for keys or tokens.
pub fn random() -> u64 {
    // Each `RandomState` has its own keys, initially seeded by the kernel.
    RandomState::new().hash_one(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
        let pauses = [(); 5].map(|()| backoff.next_pause().as_secs());
        assert_eq!(pauses, [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_secs(), 1);
    }

    #[test]
    fn jitter_covers_its_range_and_no_more() {
        let limit = Duration::from_secs(1);
        let times = [(); 1000].map(|()| jitter(limit));
        assert!(times.iter().all(|time| *time <= limit));
        assert!(times.iter().any(|time| *time < limit / 4));
        assert!(times.iter().any(|time| *time > limit * 3 / 4));
        assert_eq!(jitter(Duration::ZERO), Duration::ZERO);
    }
}
