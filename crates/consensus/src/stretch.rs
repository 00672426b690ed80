//! Time-outs grow while members are slow or leaders do not last, and shrink again.
//!
//! Each member stretches its own, by what it sees itself, so nothing is agreed and older members need not know. Safety rests on
//! none of them. A leader whose process is known to be gone is not waited for, however they are stretched.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Time-outs are at most so many times as long: a silent leader is still replaced within five seconds.
const LONGEST: u32 = 8;
/// After each such time without trouble they are halved.
const CALM: Duration = Duration::from_secs(10);
/// A term that ends earlier, while its leader's process lives, did not last.
const LASTING: Duration = Duration::from_secs(60);

/// By how much this member's time-outs are stretched.
pub(crate) struct Stretch {
    /// A delay beyond two thirds of the least election time-out has nearly caused an election.
    near_miss: Duration,
    state: Mutex<State>,
}

struct State {
    /// The factor at the time of the last trouble.
    factor: u32,
    trouble: Instant,
    /// When this member saw the present term begin.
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
            tracing::info!(factor, "election time-outs are longer for a while: {why}");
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

    /// Within one term, the leader or its quorum was heard again after `gap`. That may have been a cut, so it counts as one step.
    pub(crate) fn note_gap(&self, now: Instant, gap: Duration) {
        let mut state = self.state();
        let factor = state.factor(now);
        let needed = self.needed(gap);
        if needed >= factor {
            state.set(now, needed.min(factor * 2), "heartbeats are late");
        }
    }

    /// This member got the processor `late`.
    pub(crate) fn note_stall(&self, now: Instant, late: Duration) {
        let mut state = self.state();
        let needed = self.needed(late);
        if needed >= state.factor(now) {
            state.set(now, needed, "this manager is short of processor time");
        }
    }

    /// A term has begun. `leader_is_gone`: the last one ended with its leader's process, or was handed over.
    pub(crate) fn note_term(&self, now: Instant, leader_is_gone: bool) {
        let mut state = self.state();
        let last = state.term_began.replace(now);
        if !leader_is_gone && last.is_some_and(|began| now.duration_since(began) < LASTING) {
            let factor = state.factor(now);
            state.set(now, factor * 2, "leaders do not last");
        }
    }

    /// The least factor at which `delay` is harmless.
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
    fn they_grow_while_leaders_do_not_last_and_shrink_again() {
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
    fn they_stay_as_long_as_delays_need_them() {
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
