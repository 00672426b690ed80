//! Shares a thread between the driver and the connections.

use std::time::Duration;
use tokio::time::Instant;

/// The driver works for as long as it last had to wait, within these limits. Agents leave a leader that does not answer,
/// but with a fixed slice, thousands of connections would leave no time for the work that they bring.
const SHORTEST: Duration = Duration::from_millis(10);
const LONGEST: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct TimeSlice {
    used: Duration,
    waited: Duration,
}

impl TimeSlice {
    /// Counts the work since `began`, and yields if the slice is used up.
    pub(super) async fn spend(&mut self, began: Instant) {
        let now = Instant::now();
        self.used += now - began;
        if self.used >= self.waited.clamp(SHORTEST, LONGEST) {
            tokio::task::yield_now().await;
            (self.used, self.waited) = (Duration::ZERO, now.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn a_slice_is_as_long_as_the_last_wait() {
        for (wait, steps) in [(Duration::ZERO, 1), (SHORTEST * 20, 20), (LONGEST * 5, 100)] {
            let (mut slice, began) = (TimeSlice::default(), || Instant::now() - SHORTEST);
            tokio::join!(slice.spend(began()), tokio::time::advance(wait));
            let yielded = (1..1000).find(|_| slice.spend(began()).now_or_never().is_none());
            assert_eq!(yielded, Some(steps));
        }
    }
}
