//! Adaptive timeouts: they grow while members are slow or leaders change frequently, and then shrink again.
//!
//! Each member scales its own timeouts from its own observations, so no agreement is needed and older members are not
//! affected. Safety does not depend on them. A leader whose process is known to be gone is never waited for.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The maximum factor. A silent leader is still replaced within five seconds.
const MAX_FACTOR: u32 = 8;
/// The factor is halved after each such period without trouble.
const DECAY_PERIOD: Duration = Duration::from_secs(10);
/// A shorter term indicates instability, unless its leader's process exited.
const MIN_STABLE_TERM: Duration = Duration::from_secs(60);

/// By how much this member's time-outs are stretched.
pub(crate) struct TimeoutScale {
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
        let halvings = now.duration_since(self.trouble).as_secs() / DECAY_PERIOD.as_secs();
        self.factor >> halvings.min(self.factor.ilog2().into())
    }

    fn set(&mut self, now: Instant, factor: u32, why: &str) {
        let factor = factor.min(MAX_FACTOR);
        if factor > self.factor(now) {
            tracing::info!(factor, "temporarily increasing election timeouts: {why}");
        }
        (self.factor, self.trouble) = (factor, now);
    }
}

impl TimeoutScale {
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
        if !leader_is_gone && last.is_some_and(|began| now.duration_since(began) < MIN_STABLE_TERM)
        {
            let factor = state.factor(now);
            state.set(now, factor * 2, "the leader changes frequently");
        }
    }

    /// The smallest factor at which `delay` is harmless.
    fn needed(&self, delay: Duration) -> u32 {
        let mut factor = 1;
        while factor < MAX_FACTOR && delay > self.near_miss * factor {
            factor *= 2;
        }
        factor
    }

    fn state(&self) -> MutexGuard<'_, State> {
        isolation::lock(&self.state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ELECTION_MIN, HEARTBEAT};

    fn timeout_scale() -> (TimeoutScale, impl Fn(u64) -> Instant) {
        let start = Instant::now();
        let at = move |seconds| start + Duration::from_secs(seconds);
        (TimeoutScale::new(ELECTION_MIN, start), at)
    }

    #[test]
    fn timeouts_grow_while_leaders_change_and_shrink_again() {
        let (timeout_scale, at) = timeout_scale();
        let factors = [1, 2, 3, 4, 5].map(|second| {
            timeout_scale.note_term(at(second), false);
            timeout_scale.factor(at(second))
        });
        assert_eq!(factors, [1, 2, 4, 8, 8]);
        let factors = [14, 15, 25, 35, 9999].map(|second| {
            timeout_scale.note_gap(at(second), HEARTBEAT);
            timeout_scale.factor(at(second))
        });
        assert_eq!(factors, [8, 4, 2, 1, 1]);
    }

    #[test]
    fn a_long_term_or_a_leader_exit_does_not_raise_timeouts() {
        let (timeout_scale, at) = timeout_scale();
        for (second, is_gone) in [(1, false), (2, true), (3, true), (100, false)] {
            timeout_scale.note_term(at(second), is_gone);
            assert_eq!(timeout_scale.factor(at(second)), 1);
        }
    }

    #[test]
    fn timeouts_stay_long_while_delays_persist() {
        let (timeout_scale, at) = timeout_scale();
        timeout_scale.note_gap(at(0), Duration::from_secs(60));
        assert_eq!(timeout_scale.factor(at(0)), 2, "a cut is one step");
        for second in 1..100 {
            timeout_scale.note_gap(at(second), Duration::from_millis(500));
            assert_eq!(timeout_scale.factor(at(second)), 4);
        }
        timeout_scale.note_stall(at(200), Duration::from_secs(1));
        assert_eq!(timeout_scale.factor(at(200)), 8);
    }
}
