//! The rate at which all agents get their facts.

use std::time::Duration;

/// The time that one fact uses up if it is encoded for one agent. It costs the leader a third of that.
const TIME_PER_FACT: Duration = Duration::from_micros(8);
/// How far the leader may be ahead of that rate: 5,000 facts. No heartbeat is answered while it sends them.
const BURST: Duration = Duration::from_millis(40);
/// The longest wait. Facts that cannot wait, such as the first of a session, are sent beyond the budget.
const MAX_DEBT: Duration = Duration::from_millis(500);

/// A token bucket for the facts to all agents.
#[derive(Default)]
pub(super) struct FactsBudget {
    /// When the facts so far will have been paid for.
    paid_at: Duration,
}

impl FactsBudget {
    /// When to send again, if the budget is used up.
    pub(super) fn used_up(&self, now: Duration) -> Option<Duration> {
        (self.paid_at > now + BURST).then(|| self.paid_at - BURST / 2)
    }

    pub(super) fn spend(&mut self, now: Duration, facts: usize) {
        let cost = TIME_PER_FACT * u32::try_from(facts).unwrap_or(u32::MAX);
        self.paid_at = (self.paid_at.max(now) + cost).min(now + MAX_DEBT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn facts_beyond_the_budget_do_not_block_others_for_long() {
        let (mut budget, now) = (FactsBudget::default(), Duration::ZERO);
        budget.spend(now, 10_000_000);
        assert!(budget.used_up(now).is_some());
        assert_eq!(budget.used_up(now + MAX_DEBT), None);
    }
}
