//! Points in time as the leader's clock gives them; durations are `std::time::Duration`.

use std::ops::{Add, Sub};
use std::time::Duration;

/// How far a stored time may be ahead of the clock before it counts as coming from a wrong one. Less only delays work by
/// as much, and the managers' clocks never agree exactly.
pub const FUTURE_TOLERANCE: Duration = Duration::from_secs(60);

/// Nanoseconds since the Unix epoch, UTC. Never read from a clock in this crate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub i64);

impl Timestamp {
    /// The time that passed from `earlier` to `self`; zero when the clock went back.
    pub fn since(self, earlier: Timestamp) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Whether the time of a past event is too far after `now`, so that one of the two clocks was wrong.
    pub fn is_future(self, now: Timestamp) -> bool {
        self > now + FUTURE_TOLERANCE
    }

    /// Sets the time of a past event to `now` if it [is in the future](Timestamp::is_future).
    pub fn clamp_to(&mut self, now: Timestamp) {
        if self.is_future(now) {
            *self = now;
        }
    }
}

impl Add<Duration> for Timestamp {
    type Output = Timestamp;
    fn add(self, rhs: Duration) -> Timestamp {
        Timestamp(
            self.0
                .saturating_add(i64::try_from(rhs.as_nanos()).unwrap_or(i64::MAX)),
        )
    }
}

impl Sub<Duration> for Timestamp {
    type Output = Timestamp;
    fn sub(self, rhs: Duration) -> Timestamp {
        Timestamp(
            self.0
                .saturating_sub(i64::try_from(rhs.as_nanos()).unwrap_or(i64::MAX)),
        )
    }
}
