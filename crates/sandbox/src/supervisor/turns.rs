//! Limits how many set-ups run at once, without letting those that hang hold up the others.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Set-ups at once for each CPU: more only wait for each other (the kernel's locks on namespaces and mounts).
const PER_CPU: usize = 2;
/// Set-ups at once on a host of one CPU.
const MIN_TURNS: usize = 4;
/// How long a set-up keeps its turn. It takes milliseconds; one that takes this long waits for something else than the
/// processor, such as a share whose server is silent.
const LONGEST_TURN: Duration = Duration::from_secs(1);

/// The set-ups that have a turn.
pub(super) struct Turns {
    limit: usize,
    /// By the number of the container or exec, with the end of the turn; the oldest first.
    taken: VecDeque<(u64, Instant)>,
}

impl Turns {
    pub(super) fn for_cpus(cpus: usize) -> Turns {
        Turns {
            limit: (cpus * PER_CPU).max(MIN_TURNS),
            taken: VecDeque::new(),
        }
    }

    /// How long it is at most until a turn is free; zero when one is.
    pub(super) fn wait(&mut self, now: Instant) -> Duration {
        self.taken.retain(|(_, end)| *end > now);
        match self.taken.front() {
            Some((_, end)) if self.taken.len() >= self.limit => *end - now,
            _ => Duration::ZERO,
        }
    }

    pub(super) fn take(&mut self, number: u64, now: Instant) {
        self.taken.push_back((number, now + LONGEST_TURN));
    }

    /// It may have lost its turn already, or never had one.
    pub(super) fn give_back(&mut self, number: u64) {
        self.taken.retain(|(holder, _)| *holder != number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_ends_with_its_set_up_or_its_time() {
        let (mut turns, start) = (Turns::for_cpus(1), Instant::now());
        for number in 0..4 {
            assert_eq!(turns.wait(start), Duration::ZERO);
            turns.take(number, start);
        }
        let later = start + LONGEST_TURN / 2;
        assert_eq!(turns.wait(later), LONGEST_TURN / 2);
        turns.give_back(2);
        assert_eq!(turns.wait(later), Duration::ZERO);
        turns.take(4, later);
        assert_eq!(turns.wait(later), LONGEST_TURN / 2);
        assert_eq!(turns.wait(start + LONGEST_TURN), Duration::ZERO);
    }
}
