//! The pause between an entry and the next one that contains only reports, in which more reports accumulate.

use std::time::Duration;
use tokio::time::Instant;

/// The pause is this multiple of the time the leader spent on the entry, up to a limit. The loops process entire
/// services, so larger services and a busier host batch more reports into one entry.
const FACTOR: u32 = 10;
const LONGEST: Duration = Duration::from_millis(250);
/// In each period, pauses that add up to this share of it are skipped. Otherwise one step that was preempted would
/// delay the last reports of a small service, which nothing follows.
const SKIP_PERIOD: Duration = Duration::from_secs(3);
const SKIPPED_SHARE: u32 = 10;

pub(super) struct ReportsPause {
    until: Instant,
    /// When the pauses that were skipped no longer count.
    skipped_until: Instant,
}

impl ReportsPause {
    pub(super) fn new(now: Instant) -> ReportsPause {
        ReportsPause {
            until: now,
            skipped_until: now,
        }
    }

    /// Begins the pause after an entry on which the leader has worked since `began`.
    pub(super) fn begin(&mut self, began: Instant, now: Instant) {
        self.until = now + ((now - began) * FACTOR).min(LONGEST);
    }

    /// Ends the pause if it may be skipped, or returns when it ends.
    pub(super) fn end(&mut self, now: Instant) -> Option<Instant> {
        let rest = self.until.saturating_duration_since(now);
        let skipped_until = self.skipped_until.max(now) + rest * SKIPPED_SHARE;
        if skipped_until > now + SKIP_PERIOD {
            return Some(self.until);
        }
        (self.until, self.skipped_until) = (now, skipped_until);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rare_pause_is_skipped_and_a_busy_leader_keeps_its_pauses() {
        let mut now = Instant::now();
        let mut pause = ReportsPause::new(now);
        let (step, mut kept) = (Duration::from_millis(8), 0);
        for number in 0..100 {
            pause.begin(now, now + step);
            now += step;
            if let Some(until) = pause.end(now) {
                assert!(number > 0 && until == now + step * FACTOR);
                (now, kept) = (until, kept + 1);
                assert_eq!(pause.end(now), None);
            }
        }
        assert!((80..100).contains(&kept), "{kept}");
    }
}
