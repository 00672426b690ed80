//! Bounded waits for a condition.

use std::future::ready;
use std::time::Duration;

/// The timeout of every wait in a test. It only stops hung tests and does not measure speed, so it is far above what
/// any step needs on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
/// The first pause between polls: short compared to what tests wait for, but long enough to leave the CPU to that work.
const SHORTEST_PAUSE: Duration = Duration::from_millis(5);
/// Shorter than any state that a test waits for lasts.
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// The pause before the next poll. It grows with the wait, since each poll takes CPU time from the tests that run
/// beside this one, and adds at most a tenth to it.
pub fn poll_pause(waited: Duration) -> Duration {
    (waited / 10).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

/// The output of `future`. Panics after [`DEADLINE`].
pub async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(DEADLINE, future).await;
    result.unwrap_or_else(|_| panic!("waited {DEADLINE:?} for: {what}"))
}

/// Polls until `poll` returns a value. Panics after [`DEADLINE`].
pub async fn eventually_some<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut poll: impl FnMut() -> F,
) -> T {
    let start = tokio::time::Instant::now();
    in_time(what, async {
        loop {
            if let Some(value) = poll().await {
                return value;
            }
            tokio::time::sleep(poll_pause(start.elapsed())).await;
        }
    })
    .await
}

/// Polls until `condition` holds. Panics after [`DEADLINE`].
pub async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    eventually_some(what, || ready(condition().then_some(()))).await;
}

#[cfg(test)]
mod tests {
    #[tokio::test(start_paused = true)]
    #[should_panic(expected = "waited 90s for: the impossible")]
    async fn a_timeout_names_what_was_awaited() {
        super::eventually("the impossible", || false).await;
    }
}
