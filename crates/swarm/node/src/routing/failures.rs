//! Finds the routes that keep answering with errors, in the counters of this node's router.

use super::Routing;
use model::routing::{MAX_FAILING_ROUTES, RouteCounters};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time between two readings of the counters. The router only counts responses, so that this check adds nothing to the
/// cost of a request.
const PERIOD: Duration = Duration::from_secs(5);
/// A period has failed if at least one in this many responses has a status of 5xx, as when one task in four is broken.
const ONE_IN: u64 = 4;
/// How long periods with requests must fail in a row before the route is reported. A restart or a failover is over by then.
const LASTING: Duration = Duration::from_secs(20);
/// The errors that must have been counted in those periods.
const MIN_ERRORS: u64 = 5;
/// How long a streak of errors still counts while the route gets no request here. The route may have been mended since, and
/// its clients may be using another node.
const MEMORY: Duration = Duration::from_secs(120);

/// Periods that have failed in a row.
#[derive(Clone, Copy)]
struct Streak {
    first: Instant,
    last: Instant,
    errors: u64,
}

/// One route's counters when they were last read.
#[derive(Default)]
struct Reading {
    responses: u64,
    /// The responses with a status of 5xx.
    errors: u64,
    streak: Option<Streak>,
}

/// The last reading of each route, by the route's key.
#[derive(Default)]
struct Failures(BTreeMap<String, Reading>);

impl Failures {
    /// Takes a reading, and returns the keys of the failing routes.
    fn take(&mut self, counters: Vec<RouteCounters>, now: Instant) -> Vec<String> {
        let mut before = std::mem::take(&mut self.0);
        for counted in counters {
            let all = counted.responses.into_iter().fold(0, u64::saturating_add);
            let [.., errors] = counted.responses;
            // Counters begin again with a new router, and when the route goes to another service.
            let known = before
                .remove(&counted.route)
                .filter(|old| old.responses <= all);
            let known = known.unwrap_or_default();
            let (new, new_errors) = (all - known.responses, errors.saturating_sub(known.errors));
            let streak = known.streak.filter(|it| now < it.last + MEMORY);
            let streak = match new {
                0 => streak,
                _ if new_errors.saturating_mul(ONE_IN) < new => None,
                _ => Some(Streak {
                    first: streak.map_or(now, |it| it.first),
                    last: now,
                    errors: new_errors.saturating_add(streak.map_or(0, |it| it.errors)),
                }),
            };
            let reading = Reading {
                responses: all,
                errors,
                streak,
            };
            self.0.insert(counted.route, reading);
        }
        let lasts = |it: Streak| it.errors >= MIN_ERRORS && it.last >= it.first + LASTING;
        let failing = self.0.iter().filter(|(_, it)| it.streak.is_some_and(lasts));
        Vec::from_iter(failing.map(|(key, _)| key.clone()).take(MAX_FAILING_ROUTES))
    }
}

pub(super) async fn run(routing: Routing) {
    let (mut failures, mut progress) = (Failures::default(), routing.0.progress.subscribe());
    loop {
        let failing = failures.take(routing.counters().await, Instant::now());
        let is_idle = failing.is_empty();
        routing.0.progress.send_if_modified(|progress| {
            progress.failing_routes != failing && {
                progress.failing_routes = failing;
                true
            }
        });
        if is_idle {
            // The wait cannot fail, because `routing` has the sender.
            drop(progress.wait_for(|it| it.health.has_processes).await);
        }
        sleep(PERIOD).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After each period with so many good and failed responses, `!` if the route is failing.
    fn verdicts(periods: &[(u64, u64)]) -> String {
        let (mut failures, mut now) = (Failures::default(), Instant::now());
        let mut counted = RouteCounters::default();
        let verdict = |(good, bad): &(u64, u64)| {
            counted.responses[1] += good;
            counted.responses[4] += bad;
            now += PERIOD;
            match failures.take(vec![counted.clone()], now).len() {
                0 => '.',
                _ => '!',
            }
        };
        periods.iter().map(verdict).collect()
    }

    #[test]
    fn a_route_fails_while_its_errors_last() {
        let (down, partly, noisy, quiet) = ((0, 900), (20, 10), (100, 5), (0, 0));
        assert_eq!(verdicts(&[down, down, down, noisy, down, down]), "......");
        let lasting = [partly, quiet, down, quiet, partly, quiet, noisy];
        assert_eq!(verdicts(&lasting), "....!!.");
        assert_eq!(verdicts(&[(0, 1), quiet, quiet, quiet, (0, 1)]), ".....");
        let forgotten = verdicts(&[[down; 5].as_slice(), &[quiet; 24]].concat());
        assert!(forgotten.ends_with("!!."), "{forgotten}");
    }
}
