//! The counters of routes: those of this node's router, and their sums over all nodes.

use super::fan_out::{self, unanswered};
use crate::body::{Body, json};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::Timestamp;
use api_types::routing::{RouteCounters, Traffic, UnansweredNode};
use futures_util::StreamExt;
use http::Response;
use model::NodeId;
use model::routing::LATENCY_BOUNDS_MS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;

/// How long sums are reused, so that many dashboards cost the nodes no more than one.
const FRESH: Duration = Duration::from_secs(1);
/// The routes, including removed ones, above which the sums begin again. That many take about 15 MB.
const MAX_TOTALS: usize = 50_000;
/// The classes of status, from 1xx to 5xx.
const CLASSES: usize = 5;
const BUCKETS: usize = LATENCY_BOUNDS_MS.len() + 1;

/// The responses by class, then those by latency, then the sum of the latencies.
type Counts = [u64; CLASSES + BUCKETS + 1];
/// Counts by service name and route.
type ByRoute = BTreeMap<(String, String), Counts>;

/// The sums that one listener of the API keeps between requests.
#[derive(Clone, Default)]
pub(crate) struct SharedSums(Arc<Mutex<Sums>>);

/// Adds up the growth of each node's counters, so that a restart of a router or a silent node lowers no sum.
#[derive(Default)]
struct Sums {
    /// When the first and the last pass ended, in Unix nanoseconds.
    passes: Option<(i64, i64)>,
    /// The last answer of each node.
    last: BTreeMap<NodeId, ByRoute>,
    totals: ByRoute,
    unanswered: Vec<UnansweredNode>,
}

impl Sums {
    fn add(&mut self, node: &NodeId, now: ByRoute) {
        let before = self.last.get(node);
        // A router that is busy or starting gives no counters. Its next answer must not count twice.
        if now.is_empty() && before.is_some() {
            return;
        }
        // The earlier requests of a node that first answers in a later pass would look like a burst.
        if before.is_some() || self.passes.is_none() {
            for (route, counts) in &now {
                let has_grown = |old: &&Counts| old.iter().zip(counts).all(|(old, new)| old <= new);
                let old = before.and_then(|it| it.get(route)).filter(has_grown);
                let growth = counts.iter().zip(old.copied().unwrap_or_default());
                let totals = self.totals.entry(route.clone()).or_default();
                for (total, (new, old)) in totals.iter_mut().zip(growth) {
                    *total = total.saturating_add(new - old);
                }
            }
        }
        self.last.insert(node.clone(), now);
    }

    async fn refresh(&mut self, api: &Api) -> Result<(), ApiError> {
        if self.totals.len() > MAX_TOTALS {
            *self = Sums::default();
        }
        let mut answers =
            fan_out::ask::<Vec<RouteCounters>>(api, "/router/counters".into()).await?;
        let (mut asked, mut silent) = (BTreeSet::new(), Vec::new());
        while let Some((node, answer)) = answers.next().await {
            match answer.and_then(by_route) {
                Ok(counts) => self.add(&node.id, counts),
                Err(reason) => silent.push(unanswered(&node, reason)),
            }
            asked.insert(node.id.clone());
        }
        self.last.retain(|node, _| asked.contains(node));
        silent.sort_by(|a, b| a.hostname.cmp(&b.hostname));
        self.unanswered = silent;
        let now = api.host.now();
        self.passes = Some((self.passes.map_or(now, |it| it.0), now));
        Ok(())
    }
}

fn by_route(sent: Vec<RouteCounters>) -> Result<ByRoute, String> {
    let entry = |it: RouteCounters| {
        let counts = [it.responses, it.latency, vec![it.latency_micros]].concat();
        let counts = Counts::try_from(counts).map_err(|_| "it counts in other buckets")?;
        Ok(((it.service_name, it.route), counts))
    };
    sent.into_iter().map(entry).collect()
}

/// Route `router.counters`: Returns what this node's router has counted since it started.
/// - Response 200 (`Vec<routing::RouteCounters>`)
pub(crate) async fn of_node(call: Call) -> Response<Body> {
    let counted = call.api.host.route_counters().await.into_iter();
    json(&Vec::from_iter(counted.map(|it| RouteCounters {
        service_name: it.service,
        route: it.route,
        responses: it.responses.into(),
        latency: it.latency.into(),
        latency_micros: it.latency_micros,
    })))
}

/// Route `route.counters`: Returns the counters of routes, summed over all nodes. A deployer gets those of its stacks.
/// - Response 200 (`routing::Traffic`)
pub(crate) async fn of_swarm(call: Call) -> Result<Response<Body>, ApiError> {
    let (api, shared) = (call.api, call.sums);
    let routes = super::visible(&api).await?.into_iter();
    let routes = BTreeSet::from_iter(routes.map(|it| (it.service_name, it.route.key())));
    // Holding the lock lets concurrent requests share one pass.
    let mut sums = shared.0.lock().await;
    let age = |(_, last): (i64, i64)| Duration::from_nanos(api.host.now().abs_diff(last));
    let asks = !routes.is_empty();
    if asks && sums.passes.map(age).is_none_or(|age| age >= FRESH) {
        sums.refresh(&api).await?;
    }
    let now = api.host.now();
    let (since, time) = sums.passes.filter(|_| asks).unwrap_or((now, now));
    let counters = routes.into_iter().filter_map(|route| {
        let counts = sums.totals.get(&route)?;
        Some(RouteCounters {
            service_name: route.0,
            route: route.1,
            responses: counts[..CLASSES].into(),
            latency: counts[CLASSES..CLASSES + BUCKETS].into(),
            latency_micros: counts[CLASSES + BUCKETS],
        })
    });
    Ok(json(&Traffic {
        since: Timestamp::from_unix_nanos(since),
        time: Timestamp::from_unix_nanos(time),
        latency_bounds: LATENCY_BOUNDS_MS.into(),
        routes: counters.collect(),
        unanswered: sums.unanswered.iter().filter(|_| asks).cloned().collect(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_grow_only_by_new_requests() {
        let (mut sums, route) = (Sums::default(), ("web".to_owned(), "a".to_owned()));
        // A first answer, growth, a restart, a node that joins, and its growth.
        for (node, count, total) in [
            ("a", 5, 5),
            ("a", 7, 7),
            ("a", 1, 8),
            ("b", 90, 8),
            ("b", 92, 10),
        ] {
            let counts = Counts::default().map(|_| count);
            sums.add(&NodeId::from(node), [(route.clone(), counts)].into());
            sums.passes = Some((0, 0));
            sums.add(&NodeId::from(node), ByRoute::new());
            assert_eq!(sums.totals[&route], counts.map(|_| total), "{node} {count}");
        }
    }
}
