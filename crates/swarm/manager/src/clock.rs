//! The leader's clock. It starts at the wall-clock time of the election and is monotonic from then on.

use model::Timestamp;
use std::time::{Duration, Instant, SystemTime};

/// A clock that ignores wall-clock steps. Otherwise a jump of an hour would make every node look silent.
pub(crate) struct Clock {
    started: Timestamp,
    since: Instant,
}

impl Clock {
    /// Starts at the current wall-clock time.
    pub(crate) fn start() -> Clock {
        Clock {
            started: wall(),
            since: Instant::now(),
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.at(Instant::now())
    }

    /// The time at an instant, or the start if that is later.
    pub(crate) fn at(&self, instant: Instant) -> Timestamp {
        self.started + instant.saturating_duration_since(self.since)
    }

    /// How long until `at`; zero when it is past.
    pub(crate) fn until(&self, at: Timestamp) -> Duration {
        at.since(self.now())
    }
}

/// The wall-clock time.
pub(crate) fn wall() -> Timestamp {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    Timestamp::default() + since.unwrap_or_default()
}
