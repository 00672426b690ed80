//! Tells whether writers have spent most of the last minutes waiting.

use std::time::Duration;

/// The length of the periods that are judged. A first start that unpacks files for a minute or two fills none of them.
const PERIOD: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct WaitShare {
    period_began: Duration,
    /// The time in this period during which at least one writer has waited.
    waited: Duration,
    counted_until: Duration,
    /// The verdict on the previous period.
    was_most: bool,
}

impl WaitShare {
    /// Notes a wait that ends now.
    pub(crate) fn add(&mut self, since: Duration, now: Duration) {
        self.waited += now.saturating_sub(since.max(self.counted_until));
        self.counted_until = now;
    }

    pub(crate) fn is_most(&mut self, now: Duration) -> bool {
        let length = now.saturating_sub(self.period_began);
        if length >= PERIOD {
            self.was_most = std::mem::take(&mut self.waited) > length / 2;
            self.period_began = now;
        }
        self.was_most
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writers_that_wait_together_count_once_and_a_verdict_lasts_for_a_period() {
        let (mut share, at) = (WaitShare::default(), Duration::from_secs);
        (0..8).for_each(|_| share.add(at(0), at(100)));
        assert!(!share.is_most(at(300)));
        share.add(at(300), at(460));
        assert!(!share.is_most(at(599)));
        assert!(share.is_most(at(600)) && share.is_most(at(899)));
        assert!(!share.is_most(at(900)));
    }
}
