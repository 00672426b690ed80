//! Decides when this host announces an address, gives it up and takes it back. It does no I/O.

use std::time::Duration;
use tokio::time::Instant;

/// The number of announcements in quick succession, because a frame may be lost.
const BURST: u8 = 4;
/// The shortest time between two announcements, whatever other machines send.
const GAP: Duration = Duration::from_millis(250);
/// The time between later announcements, and so the longest that two holders remain after a partition has healed. A
/// former holder without a daemon cannot give way, and misleads a neighbour that asks for at most this long.
const PERIOD: Duration = Duration::from_secs(1);
/// How long a rival must be silent before the address is taken back. It exceeds an upgrade of the rival's daemon.
pub(super) const SILENCE: Duration = Duration::from_secs(30);

/// This host's claim to an address.
pub(super) struct Claim {
    generation: u64,
    /// Whether the leader has named the address to this daemon. An adopted claim that was given up stays so until then.
    is_confirmed: bool,
    rival: Option<Rival>,
    announced: Option<Instant>,
    /// The number of announcements left in the current burst.
    burst: u8,
}

/// Another machine that announces the address with a higher generation.
struct Rival {
    generation: u64,
    /// When it counts as gone, unless it is heard again.
    until: Instant,
}

impl Claim {
    /// A claim that is not confirmed yet.
    pub(super) fn new(generation: u64) -> Claim {
        Claim {
            generation,
            is_confirmed: false,
            rival: None,
            announced: None,
            burst: BURST,
        }
    }

    /// Delays the first announcement until a holder that has taken over meanwhile would have been heard.
    pub(super) fn listen_first(&mut self, now: Instant) {
        self.announced = Some(now + PERIOD);
    }

    /// Whether the host should have the address now.
    pub(super) fn holds(&self) -> bool {
        self.rival.is_none()
    }

    /// The leader wants the address here, with this generation.
    pub(super) fn confirm(&mut self, generation: u64) {
        if generation != self.generation {
            self.repeat();
        }
        (self.generation, self.is_confirmed) = (generation, true);
        self.rival.take_if(|rival| rival.generation < generation);
    }

    /// Another machine announced the address. An equal generation is this host's own, heard through another device.
    pub(super) fn hear(&mut self, generation: u64, until: Instant) {
        if generation > self.generation {
            let known = self.rival.as_ref().map_or(0, |rival| rival.generation);
            let generation = generation.max(known);
            self.rival = Some(Rival { generation, until });
        } else if generation < self.generation {
            // Neighbours believe the last announcement.
            self.repeat();
        }
    }

    /// Begins a burst of announcements.
    pub(super) fn repeat(&mut self) {
        self.burst = BURST;
    }

    /// When the address is taken back, if it was given up.
    pub(super) fn returns_at(&self) -> Option<Instant> {
        let rival = self.rival.as_ref().filter(|_| self.is_confirmed);
        rival.map(|rival| rival.until)
    }

    /// Takes the address back if that is due, and returns whether it did.
    pub(super) fn take_back(&mut self, now: Instant) -> bool {
        let is_due = self.returns_at().is_some_and(|at| at <= now);
        self.rival.take_if(|_| is_due).is_some()
    }

    /// When the next announcement is due, if there is one.
    pub(super) fn announces_at(&self, now: Instant) -> Option<Instant> {
        let pause = if self.burst > 0 { GAP } else { PERIOD };
        let at = self.announced.map_or(now, |last| last + pause);
        self.holds().then_some(at)
    }

    /// Returns the generation to announce if that is due, and counts it as sent.
    pub(super) fn announce(&mut self, now: Instant) -> Option<u64> {
        self.announces_at(now).filter(|at| *at <= now)?;
        (self.announced, self.burst) = (Some(now), self.burst.saturating_sub(1));
        Some(self.generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The milliseconds at which a claim of generation 5 announces, if it hears generation 4 at those in `stale`.
    fn announcements(stale: impl Fn(u64) -> bool, end: u64) -> Vec<u64> {
        let (start, mut claim) = (Instant::now(), Claim::new(5));
        let announces = |ms: &u64| {
            let now = start + Duration::from_millis(*ms);
            if stale(*ms) {
                claim.hear(4, now + SILENCE);
            }
            claim.announce(now) == Some(5)
        };
        (0..end).filter(announces).collect()
    }

    #[test]
    fn a_burst_is_followed_by_periodic_announcements() {
        let times = announcements(|_| false, 3000);
        assert_eq!(times, [0, 250, 500, 750, 1750, 2750]);
    }

    #[test]
    fn a_stale_holder_is_answered_at_once_and_at_a_limited_rate() {
        let times = announcements(|ms| ms == 2000, 3000);
        assert_eq!(times, [0, 250, 500, 750, 1750, 2000, 2250, 2500, 2750]);
        assert_eq!(announcements(|_| true, 10_000).len(), 40);
    }

    #[test]
    fn only_a_higher_generation_from_the_leader_overrides_a_rival() {
        let (now, mut claim) = (Instant::now(), Claim::new(5));
        claim.hear(5, now + SILENCE);
        assert!(claim.holds());
        claim.hear(7, now + SILENCE);
        claim.hear(6, now + SILENCE);
        for generation in [5, 7] {
            claim.confirm(generation);
            assert_eq!((claim.holds(), claim.announce(now)), (false, None));
        }
        claim.confirm(8);
        assert_eq!(claim.announce(now), Some(8));
    }

    #[test]
    fn only_a_confirmed_claim_returns_after_silence() {
        let (now, mut claim) = (Instant::now(), Claim::new(5));
        claim.hear(u64::MAX, now + SILENCE);
        assert!(!claim.take_back(now + SILENCE));
        claim.confirm(5);
        claim.hear(u64::MAX, now + SILENCE + PERIOD);
        assert!(!claim.take_back(now + SILENCE));
        assert!(claim.take_back(now + SILENCE + PERIOD) && claim.holds());
    }
}
