//! Bounded waits for a condition.

use std::future::ready;
use std::time::Duration;

/// The bound of every wait in a test. It ends a test that hangs and says nothing about speed, so it is far above what
/// any step needs on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
/// Between two polls: short against what tests wait for, long enough to leave the processor to it.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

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
    in_time(what, async {
        loop {
            if let Some(value) = poll().await {
                return value;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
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
    async fn a_wait_ends_and_says_what_it_was_for() {
        super::eventually("the impossible", || false).await;
    }
}
