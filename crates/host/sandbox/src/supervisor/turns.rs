//! Limits the number of concurrent setups, without letting stuck ones block the others.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Concurrent setups per CPU. More would only contend for the kernel's namespace and mount locks.
const PER_CPU: usize = 2;
/// The minimum number of concurrent setups, for hosts with one CPU.
const MIN_TURNS: usize = 4;
/// How long a setup keeps its turn. A setup takes milliseconds. One that takes this long is not waiting for the CPU but
/// for something like an unresponsive file server.
const LONGEST_TURN: Duration = Duration::from_secs(1);

/// The setups that have a turn.
pub(super) struct SetupSlots {
    limit: usize,
    /// The container or exec number and the expiry of each turn, the oldest first.
    taken: VecDeque<(u64, Instant)>,
}

impl SetupSlots {
    pub(super) fn for_cpus(cpus: usize) -> SetupSlots {
        SetupSlots {
            limit: (cpus * PER_CPU).max(MIN_TURNS),
            taken: VecDeque::new(),
        }
    }

    /// The maximum time until a turn is free, or zero if one is free now.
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

    /// Releases a turn. The setup may have lost it already, or never had one.
    pub(super) fn release(&mut self, number: u64) {
        self.taken.retain(|(holder, _)| *holder != number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_freed_after_setup_or_a_timeout() {
        let (mut turns, start) = (SetupSlots::for_cpus(1), Instant::now());
        for number in 0..4 {
            assert_eq!(turns.wait(start), Duration::ZERO);
            turns.take(number, start);
        }
        let later = start + LONGEST_TURN / 2;
        assert_eq!(turns.wait(later), LONGEST_TURN / 2);
        turns.release(2);
        assert_eq!(turns.wait(later), Duration::ZERO);
        turns.take(4, later);
        assert_eq!(turns.wait(later), LONGEST_TURN / 2);
        assert_eq!(turns.wait(start + LONGEST_TURN), Duration::ZERO);
    }
}
