//! Decides from a member's traffic when the gate costs more than it saves. Its rule is then *lifted*, and writers wait.

use std::time::{Duration, Instant};

/// The time over which the traffic is counted.
const PERIOD: Duration = Duration::from_secs(1);
/// The packets without a write after which the rule is lifted. Restoring it costs one writer a round trip, which is less than
/// those packets have cost in the queue.
const IDLE_PACKETS: usize = 2000;
/// The fewest delayed answers in a period for which the rule is lifted. Visitors of a site, who wait once for a page, stay below.
const MANY_DELAYS: u64 = 200;
/// How long the rule then stays lifted. Trying the gate again costs a fraction of a period.
const PAUSE: Duration = Duration::from_secs(10);

/// What is counted since a time at which the stack had got so many early answers.
struct Count<T> {
    since: Instant,
    early_answers: u64,
    sum: T,
}

impl<T: Default> Count<T> {
    fn new(early_answers: u64, since: Instant) -> Count<T> {
        Count {
            since,
            early_answers,
            sum: T::default(),
        }
    }
}

pub(super) struct Traffic {
    packets: Count<usize>,
    delays: Count<u64>,
}

impl Traffic {
    pub(super) fn new(early_answers: u64, now: Instant) -> Traffic {
        Traffic {
            packets: Count::new(early_answers, now),
            delays: Count::new(early_answers, now),
        }
    }

    /// Counts packets, and the answers among them that must wait. Returns the least time for which the rule is to be lifted.
    ///
    /// Each delay costs a round trip and the work of the queue, and each early answer saves a round trip. A commit gets two,
    /// for its write and its sync. The clients of a database outside its stack have several delays for each commit.
    pub(super) fn add(
        &mut self,
        (packets, delays): (usize, u64),
        early_answers: u64,
        now: Instant,
    ) -> Option<Duration> {
        if early_answers != self.packets.early_answers {
            self.packets = Count::new(early_answers, now);
        }
        if now - self.delays.since >= PERIOD {
            self.delays = Count::new(early_answers, now);
        }
        self.packets.sum += packets;
        self.delays.sum += delays;
        let saved = early_answers - self.delays.early_answers;
        let is_costly = self.delays.sum >= MANY_DELAYS && 2 * self.delays.sum > saved;
        let is_idle = self.packets.sum >= IDLE_PACKETS && now - self.packets.since >= PERIOD;
        let time = (is_costly.then_some(PAUSE)).or(is_idle.then_some(Duration::ZERO))?;
        *self = Traffic::new(early_answers, now);
        Some(time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first decision in ten seconds, with so many of each in each hundredth of a second.
    fn decision(packets: usize, delays: u64, early_answers: u64) -> Option<Duration> {
        let began = Instant::now();
        let mut traffic = Traffic::new(0, began);
        (1..1000).find_map(|step| {
            let now = began + PERIOD / 100 * step;
            traffic.add((packets, delays), early_answers * u64::from(step), now)
        })
    }

    #[test]
    fn the_rule_is_lifted_only_where_the_gate_saves_less_than_it_costs() {
        assert_eq!(decision(10, 0, 0), Some(Duration::ZERO), "only readers");
        assert_eq!(decision(5, 5, 2), Some(PAUSE), "clients of a database");
        assert_eq!(decision(5, 3, 4), Some(PAUSE), "few of them");
        assert_eq!(decision(1, 0, 0), None, "few readers");
        assert_eq!(decision(50, 1, 1), None, "a site beside a writer");
        assert_eq!(decision(50, 5, 300), None, "requests with many commits");
    }
}
