//! Adds up the counters of several routers.

use model::routing::RouteCounters;
use std::collections::BTreeMap;

/// Counters by service and route.
#[derive(Default)]
pub(super) struct Totals(BTreeMap<(String, String), RouteCounters>);

impl Totals {
    pub(super) fn add(&mut self, more: &[RouteCounters]) {
        for more in more {
            let key = (more.service.clone(), more.route.clone());
            let is_full = self.0.len() >= crate::MAX_COUNTED_ROUTES;
            match self.0.get_mut(&key) {
                Some(sum) => add(sum, more),
                None if is_full => {}
                None => drop(self.0.insert(key, more.clone())),
            }
        }
    }

    /// Returns the sums, including what routers that have `exited` had counted. Without that a sum would fall, which looks
    /// like a reset followed by many requests. Removes from `exited` the routes that no router has any more.
    pub(super) fn with_exited(mut self, exited: &mut Totals) -> Vec<RouteCounters> {
        exited.0.retain(|key, earlier| {
            let sum = self.0.get_mut(key);
            sum.map(|sum| add(sum, earlier)).is_some()
        });
        self.0.into_values().collect()
    }
}

fn add(sum: &mut RouteCounters, more: &RouteCounters) {
    let responses = sum.responses.iter_mut().zip(more.responses);
    let latency = sum.latency.iter_mut().zip(more.latency);
    let micros = [(&mut sum.latency_micros, more.latency_micros)];
    for (sum, more) in responses.chain(latency).chain(micros) {
        *sum = sum.saturating_add(more);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sum_does_not_fall_when_a_router_exits_and_ends_with_its_route() {
        let counted = |route: &str, count: u64| RouteCounters {
            route: route.into(),
            responses: [0, count, 0, 0, 0],
            latency_micros: u64::MAX,
            ..RouteCounters::default()
        };
        let mut exited = Totals::default();
        exited.add(&[counted("a", 100), counted("gone", 7)]);
        let mut running = Totals::default();
        running.add(&[counted("a", 1)]);
        running.add(&[counted("a", 10), counted("b", 2)]);
        let sum = running.with_exited(&mut exited);
        assert_eq!(sum, [counted("a", 111), counted("b", 2)]);
        assert_eq!(exited.0.len(), 1);
    }
}
