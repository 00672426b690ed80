//! The metrics of this node's router.

use super::Routing;
use metrics::{Labels, Page};
use model::routing::{LATENCY_BOUNDS_MS, RouteCounters};

const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

impl Routing {
    /// Writes nothing on a node without a router. This function blocks, and must run on a blocking thread of Tokio.
    pub fn write_metrics(&self, page: &mut Page) {
        let health = self.0.progress.borrow().health.clone();
        if health.is_wanted {
            let help = "Whether this node's router accepts connections";
            page.gauge("starling_router_up", help, u8::from(health.listens));
        }
        let counters = tokio::runtime::Handle::current().block_on(self.counters());
        write_counters(page, &counters);
    }
}

pub(super) fn write_counters(page: &mut Page, counters: &[RouteCounters]) {
    if counters.is_empty() {
        return;
    }
    let labels =
        |it: &RouteCounters| Labels::of([("route", &*it.route), ("service", &*it.service)]);
    let rows = Vec::from_iter(counters.iter().map(|it| (labels(it), it)));
    let help = "Responses of this node's router, by class of status";
    let mut requests = page.counters("starling_route_requests_total", help);
    for (labels, route) in &rows {
        for (class, count) in CLASSES.into_iter().zip(route.responses) {
            requests.add_with(labels, Some(("code", class)), count);
        }
    }
    let bounds = LATENCY_BOUNDS_MS.map(|millis| millis as f64 / 1e3);
    let help = "Time until the headers of a response";
    let mut latency = page.histograms("starling_route_latency_seconds", help, &bounds);
    for (labels, route) in &rows {
        latency.add(labels, &route.latency, route.latency_micros as f64 / 1e6);
    }
}
