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
/// The number of routes, including removed ones, above which the sums are reset. That many take about 15 MB.
const MAX_TOTALS: usize = 50_000;
/// The classes of status, from 1xx to 5xx.
const CLASSES: usize = 5;
const BUCKETS: usize = LATENCY_BOUNDS_MS.len() + 1;

/// The counters of one route: the number of responses in each class of status, then in each bucket of latency, then the sum
/// of the latencies.
type Counts = [u64; CLASSES + BUCKETS + 1];
/// Counts by service name and route.
type ByRoute = BTreeMap<(String, String), Counts>;

/// The sums that one listener of the API keeps between requests.
#[derive(Clone, Default)]
pub(crate) struct SharedSums(Arc<Mutex<Sums>>);

/// Adds up the growth of each node's counters, so that a restart of a router or a silent node lowers no sum.
#[derive(Default)]
struct Sums {
    /// Absent until the nodes have been asked once.
    passes: Option<Passes>,
    /// The last answer of each node.
    last: BTreeMap<NodeId, ByRoute>,
    totals: ByRoute,
    unanswered: Vec<UnansweredNode>,
}

/// When the first and the last pass over all nodes ended, in Unix nanoseconds.
#[derive(Clone, Copy)]
struct Passes {
    first: i64,
    last: i64,
}

impl Sums {
    fn add(&mut self, node: &NodeId, now: ByRoute) {
        let before = self.last.get(node);
        // A router that is busy or starting gives no counters. Its previous answer is kept, or the next one would count the
        // same requests again.
        if now.is_empty() && before.is_some() {
            return;
        }
        // If a node first answers in a later pass, that answer is only its baseline. Its earlier requests would look like a
        // burst.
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
        let first = self.passes.map_or(now, |it| it.first);
        self.passes = Some(Passes { first, last: now });
        Ok(())
    }
}

fn by_route(sent: Vec<RouteCounters>) -> Result<ByRoute, String> {
    let entry = |counters: RouteCounters| {
        let counts = [
            counters.responses,
            counters.latency,
            vec![counters.latency_micros],
        ]
        .concat();
        let counts = Counts::try_from(counts).map_err(|_| "it counts in other buckets")?;
        Ok(((counters.service_name, counters.route), counts))
    };
    sent.into_iter().map(entry).collect()
}

/// Route `router.counters`: Returns what this node's router has counted since it started.
/// - Response 200 (`Vec<routing::RouteCounters>`)
pub(crate) async fn of_node(call: Call) -> Response<Body> {
    let counted = call.api.host.route_counters().await.into_iter();
    json(&Vec::from_iter(counted.map(|counters| RouteCounters {
        service_name: counters.service,
        route: counters.route,
        responses: counters.responses.into(),
        latency: counters.latency.into(),
        latency_micros: counters.latency_micros,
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
    let age = |passes: Passes| Duration::from_nanos(api.host.now().abs_diff(passes.last));
    let asks = !routes.is_empty();
    if asks && sums.passes.map(age).is_none_or(|age| age >= FRESH) {
        sums.refresh(&api).await?;
    }
    let now = api.host.now();
    let passes = sums.passes.filter(|_| asks);
    let (since, time) = passes.map_or((now, now), |it| (it.first, it.last));
    let counters = routes.into_iter().filter_map(|route| {
        let counts = sums.totals.get(&route)?;
        let (service_name, route) = route;
        Some(RouteCounters {
            service_name,
            route,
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
            sums.passes = Some(Passes { first: 0, last: 0 });
            sums.add(&NodeId::from(node), ByRoute::new());
            assert_eq!(sums.totals[&route], counts.map(|_| total), "{node} {count}");
        }
    }
}
