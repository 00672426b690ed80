//! Limits the rate of each client at each route, by the generic cell rate algorithm.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// How many pairs of a route and a client are remembered, which take about 4 MiB. At this limit, the half whose requests
/// stop counting soonest is forgotten, so that a flood of clients locks nobody out.
const MAX_CLIENTS: usize = 65_536;

/// When the requests of each client at each route stop counting.
#[derive(Default)]
pub struct Rates(BTreeMap<(u64, IpAddr), Duration>);

impl Rates {
    /// Counts a request at a route that admits one in each `interval`, and `burst` at once.
    ///
    /// # Errors
    /// Returns how long the client must wait. Such a request does not count.
    pub fn admit(
        &mut self,
        route: u64,
        client: IpAddr,
        interval: Duration,
        burst: u32,
        now: Duration,
    ) -> Result<(), Duration> {
        if self.0.len() >= MAX_CLIENTS {
            let median = *Vec::from_iter(self.0.values().copied())
                .select_nth_unstable(MAX_CLIENTS / 2)
                .1;
            self.0.retain(|_, until| *until > median.max(now));
        }
        let until = self
            .0
            .entry((route, crate::admission::client(client)))
            .or_default();
        let next = now.max(*until) + interval;
        let wait = next.saturating_sub(now + interval * burst);
        if !wait.is_zero() {
            return Err(wait);
        }
        *until = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_its_burst_and_then_its_rate_however_many_others_come() {
        let (mut rates, second) = (Rates::default(), Duration::from_secs(1));
        let mut ask =
            |client: u32, now| rates.admit(0, IpAddr::V4(client.into()), second, 2, second * now);
        assert_eq!(
            [0, 0, 0, 1, 1].map(|now| ask(0, now)),
            [Ok(()), Ok(()), Err(second), Ok(()), Err(second)]
        );
        assert!((1..70_000).all(|other| ask(other, 1).is_ok()));
        assert_eq!(ask(0, 1), Err(second));
        assert!(rates.0.len() < MAX_CLIENTS);
    }
}
