//! The pending facts for one agent, merged into one message, and the rate at which all agents get theirs.

use model::network::{Fact, FactKey, Facts};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time that one fact uses up. It costs the leader a third of that, and a mass start on overlay networks has millions.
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

/// Has the same effect as all added messages, with at most one fact per key.
#[derive(Default)]
pub(super) struct UnsentFacts {
    index: u64,
    complete: bool,
    /// An agent applies removals first, so a network may be in both `removed` and `put`.
    removed: BTreeSet<FactKey>,
    put: BTreeMap<FactKey, Fact>,
}

impl UnsentFacts {
    pub(super) fn add(&mut self, facts: Facts) {
        if facts.complete {
            *self = UnsentFacts::default();
        }
        self.complete |= facts.complete;
        self.index = self.index.max(facts.index);
        for key in facts.removed {
            match &key {
                FactKey::Network(network) => self.put.retain(|key, _| key.network() != network),
                _ => _ = self.put.remove(&key),
            }
            self.removed.insert(key);
        }
        for fact in facts.put {
            let key = fact.key();
            if !matches!(key, FactKey::Network(_)) {
                self.removed.remove(&key);
            }
            self.put.insert(key, fact);
        }
    }

    pub(super) fn into_facts(self) -> Facts {
        Facts {
            index: self.index,
            complete: self.complete,
            put: self.put.into_values().collect(),
            removed: self.removed.into_iter().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::network::ServiceFact;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::sync::Arc;

    fn fact() -> impl Strategy<Value = Fact> {
        (0..2, 0..3, 0..3).prop_map(|(network, service, name)| {
            Fact::Service(Arc::new(ServiceFact {
                service: format!("service{service}").into(),
                network: format!("net{network}").into(),
                names: vec![format!("name{name}")],
                mode: Default::default(),
                addresses: Vec::new(),
                ports: Vec::new(),
                routed_ports: Vec::new(),
            }))
        })
    }

    fn facts() -> impl Strategy<Value = Facts> {
        let key = (fact(), 0..4).prop_map(|(fact, kind)| match kind {
            0 => FactKey::Network(fact.key().network().clone()),
            _ => fact.key(),
        });
        (0..8, vec(fact(), 0..4), vec(key, 0..3)).prop_map(|(kind, put, removed)| Facts {
            index: 1,
            complete: kind == 0,
            put,
            removed,
        })
    }

    #[test]
    fn facts_beyond_the_budget_do_not_block_others_for_long() {
        let (mut budget, now) = (FactsBudget::default(), Duration::ZERO);
        budget.spend(now, 10_000_000);
        assert!(budget.used_up(now).is_some());
        assert_eq!(budget.used_up(now + MAX_DEBT), None);
    }

    proptest! {
        #[test]
        fn a_merged_message_has_the_effect_of_all_its_parts(first in facts(), more in vec(facts(), 0..6)) {
            let mut one_by_one = BTreeMap::new();
            first.update(&mut one_by_one);
            let (mut at_once, mut unsent) = (one_by_one.clone(), UnsentFacts::default());
            for facts in more {
                unsent.add(facts.clone());
                facts.update(&mut one_by_one);
            }
            unsent.into_facts().update(&mut at_once);
            prop_assert_eq!(at_once, one_by_one);
        }
    }
}
