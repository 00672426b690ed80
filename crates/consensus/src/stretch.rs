//! Adaptive timeouts: they grow while members are slow or leaders change frequently, and then shrink again.
//!
//! Each member scales its own timeouts from its own observations, so no agreement is needed and older members are not
//! affected. Safety does not depend on them. A leader whose process is known to be gone is never waited for.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The maximum factor. A silent leader is still replaced within five seconds.
const LONGEST: u32 = 8;
/// The factor is halved after each such period without trouble.
const CALM: Duration = Duration::from_secs(10);
/// A shorter term indicates instability, unless its leader's process exited.
const LASTING: Duration = Duration::from_secs(60);

/// By how much this member's time-outs are stretched.
pub(crate) struct Stretch {
    /// A delay beyond two thirds of the minimum election timeout has nearly caused an election.
    near_miss: Duration,
    state: Mutex<State>,
}

struct State {
    /// The factor at the time of the last trouble.
    factor: u32,
    trouble: Instant,
    /// When this member saw the current term start.
    term_began: Option<Instant>,
}

impl State {
    fn factor(&self, now: Instant) -> u32 {
        let halvings = now.duration_since(self.trouble).as_secs() / CALM.as_secs();
        self.factor >> halvings.min(self.factor.ilog2().into())
    }

    fn set(&mut self, now: Instant, factor: u32, why: &str) {
        let factor = factor.min(LONGEST);
        if factor > self.factor(now) {
            tracing::info!(factor, "temporarily increasing election timeouts: {why}");
        }
        (self.factor, self.trouble) = (factor, now);
    }
}

impl Stretch {
    pub(crate) fn new(election_min: Duration, now: Instant) -> Self {
        Self {
            near_miss: election_min * 2 / 3,
            state: Mutex::new(State {
                factor: 1,
                trouble: now,
                term_began: None,
            }),
        }
    }

    pub(crate) fn factor(&self, now: Instant) -> u32 {
        self.state().factor(now)
    }

    /// Records a `gap` in contact with the leader or its quorum within one term. It may have been a partition, so the
    /// factor at most doubles.
    pub(crate) fn note_gap(&self, now: Instant, gap: Duration) {
        let mut state = self.state();
        let factor = state.factor(now);
        let needed = self.needed(gap);
        if needed >= factor {
            state.set(now, needed.min(factor * 2), "heartbeats are late");
        }
    }

    /// Records that this member was scheduled `late`.
    pub(crate) fn note_stall(&self, now: Instant, late: Duration) {
        let mut state = self.state();
        let needed = self.needed(late);
        if needed >= state.factor(now) {
            state.set(now, needed, "this manager is short of CPU time");
        }
    }

    /// Records a new term. `leader_is_gone` is true if the previous leader's process exited or it handed over.
    pub(crate) fn note_term(&self, now: Instant, leader_is_gone: bool) {
        let mut state = self.state();
        let last = state.term_began.replace(now);
        if !leader_is_gone && last.is_some_and(|began| now.duration_since(began) < LASTING) {
            let factor = state.factor(now);
            state.set(now, factor * 2, "the leader changes frequently");
        }
    }

    /// The smallest factor at which `delay` is harmless.
    fn needed(&self, delay: Duration) -> u32 {
        let mut factor = 1;
        while factor < LONGEST && delay > self.near_miss * factor {
            factor *= 2;
        }
        factor
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while it is locked")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ELECTION_MIN, HEARTBEAT};

    fn stretch() -> (Stretch, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let at = move |seconds| start + Duration::from_secs(seconds);
        (Stretch::new(ELECTION_MIN, start), at)
    }

    #[test]
    fn timeouts_grow_while_leaders_change_and_shrink_again() {
        let (stretch, at) = stretch();
        let factors = [1, 2, 3, 4, 5].map(|second| {
            stretch.note_term(at(second), false);
            stretch.factor(at(second))
        });
        assert_eq!(factors, [1, 2, 4, 8, 8]);
        let factors = [14, 15, 25, 35, 9999].map(|second| {
            stretch.note_gap(at(second), HEARTBEAT);
            stretch.factor(at(second))
        });
        assert_eq!(factors, [8, 4, 2, 1, 1]);
    }

    #[test]
    fn a_leader_that_lasted_or_whose_process_ended_changes_nothing() {
        let (stretch, at) = stretch();
        for (second, is_gone) in [(1, false), (2, true), (3, true), (100, false)] {
            stretch.note_term(at(second), is_gone);
            assert_eq!(stretch.factor(at(second)), 1);
        }
    }

    #[test]
    fn timeouts_stay_long_while_delays_persist() {
        let (stretch, at) = stretch();
        stretch.note_gap(at(0), Duration::from_secs(60));
        assert_eq!(stretch.factor(at(0)), 2, "a cut is one step");
        for second in 1..100 {
            stretch.note_gap(at(second), Duration::from_millis(500));
            assert_eq!(stretch.factor(at(second)), 4);
        }
        stretch.note_stall(at(200), Duration::from_secs(1));
        assert_eq!(stretch.factor(at(200)), 8);
    }
}
