//! The leader's clock. It starts at the wall-clock time of the election and is monotonic from then on. If the wall
//! clock moves away from it for good, one of the two was wrong, and its user begins again with a new one.

use model::Timestamp;
use std::time::{Duration, Instant, SystemTime};

/// The difference from the wall clock that is tolerated. It is less than [`model::time::FUTURE_TOLERANCE`], so that
/// the times of one clock are not in the future by the other.
const MAX_DIFFERENCE: Duration = Duration::from_secs(30);
/// How long a step back must last to be followed, so that a short fault of a time server changes nothing.
const BACK_WAIT: Duration = Duration::from_secs(2 * 60);
/// The same for a step forward. It is longer, because following a wrong one ends waits and deadlines early.
const FORWARD_WAIT: Duration = Duration::from_secs(10 * 60);

/// A clock that ignores wall-clock steps. Otherwise a jump of an hour would make every node look silent.
pub(crate) struct Clock {
    started: Timestamp,
    since: Instant,
    /// Since when the wall clock has differed, and the wait for its direction.
    differs: Option<(Instant, Duration)>,
}

impl Clock {
    /// Starts at the current wall-clock time.
    pub(crate) fn start() -> Clock {
        Clock {
            started: wall(),
            since: Instant::now(),
            differs: None,
        }
    }

    /// Whether the wall clock has differed for so long that this clock must be replaced.
    pub(crate) fn is_outdated(&mut self) -> bool {
        self.is_outdated_at(Instant::now(), wall())
    }

    fn is_outdated_at(&mut self, instant: Instant, wall: Timestamp) -> bool {
        let own = self.at(instant);
        if own.since(wall).max(wall.since(own)) <= MAX_DIFFERENCE {
            self.differs = None;
            return false;
        }
        let wait = if wall < own { BACK_WAIT } else { FORWARD_WAIT };
        self.differs.take_if(|it| it.1 != wait);
        instant >= self.differs.get_or_insert((instant, wait)).0 + wait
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_step_of_the_wall_clock_outdates_the_clock() {
        const HOURS: i64 = 8 * 3600;
        let mut clock = Clock::start();
        for (second, step, is_outdated) in [
            (0, -30, false),
            (1000, -30, false),
            (1001, HOURS, false),
            (1600, HOURS, false),
            (1601, 0, false),
            (1602, HOURS, false),
            (2201, HOURS, false),
            (2202, HOURS, true),
            (2203, -HOURS, false),
            (2322, -HOURS, false),
            (2323, -HOURS, true),
        ] {
            let instant = clock.since + Duration::from_secs(second);
            let wall = Timestamp(clock.at(instant).0 + step * 1_000_000_000);
            assert_eq!(clock.is_outdated_at(instant, wall), is_outdated, "{second}");
        }
    }
}
