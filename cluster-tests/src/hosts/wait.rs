//! Waiting for a condition, never for a time.

use std::fmt::Display;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use test_support::poll_pause;

/// The first poll interval: short compared to the times that tests measure, long compared to the cost of one poll.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Calls `look` until it returns `Ok`, for at most `limit`. An `Err` describes what was seen instead; the last one is
/// included in the timeout error.
pub fn eventually<T, E: Display>(
    what: &str,
    limit: Duration,
    mut look: impl FnMut() -> std::result::Result<T, E>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        let asked = Instant::now();
        match look() {
            Ok(found) => return Ok(found),
            Err(seen) if start.elapsed() >= limit => {
                bail!(
                    "waited {:.1} s for: {what}; last seen: {seen:#}",
                    start.elapsed().as_secs_f64()
                )
            }
            Err(_) => {
                // A poll that starts a client would otherwise take most of a core from the work that it waits for.
                let rest = (2 * asked.elapsed()).clamp(LOOK_EVERY, poll_pause(Duration::MAX));
                std::thread::sleep(poll_pause(start.elapsed()).max(rest));
            }
        }
    }
}
