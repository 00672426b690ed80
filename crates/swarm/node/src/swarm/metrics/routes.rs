//! The metrics of routes, their certificates and floating addresses. Only the leader writes them.

use manager::Manager;
use metrics::{Labels, Page};
use model::Cluster;
use model::control::Query;
use model::site_certificate::{CertificateSource, CertificateStatus};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::runtime::Handle;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
/// How long a scrape waits for the list of routes. A leader that has lost its quorum gives none.
const QUERY_LIMIT: Duration = Duration::from_secs(1);

/// Blocks, and must run on a blocking thread of Tokio.
pub(super) fn write(page: &mut Page, manager: &Manager, cluster: &Cluster) {
    write_addresses(page, cluster);
    if !manager.local(|view| view.has_routes()) {
        return;
    }
    let query = async { tokio::time::timeout(QUERY_LIMIT, manager.query(Query::Routes)).await };
    let Ok(Ok(found)) = Handle::current().block_on(query) else {
        return;
    };
    let help = "Tasks that get a route's requests";
    let mut family = page.gauges("starling_route_ready_tasks", help);
    // A redirect needs no task.
    for it in found.routes.iter().filter(|it| it.route.redirect.is_none()) {
        let labels = Labels::of([("route", &*it.route.key()), ("service", &*it.service_name)]);
        family.add(&labels, it.ready);
    }
    let routes = found.routes.into_iter();
    let by_host = routes.filter_map(|it| Some((it.route.host, it.certificate?)));
    write_certificates(page, &by_host.collect());
}

#[rustfmt::skip]
fn write_certificates(page: &mut Page, by_host: &BTreeMap<String, CertificateStatus>) {
    if by_host.is_empty() {
        return;
    }
    let rows = Vec::from_iter(by_host.iter().map(|(host, status)| (Labels::of([("host", host.as_str())]), status)));
    let mut expiry = page.gauges("starling_route_certificate_expiry_timestamp_seconds", "When the certificate of a host name expires");
    for (host, at) in rows.iter().filter_map(|(host, status)| Some((host, status.not_after?))) {
        expiry.add(host, at.0 / NANOS_PER_SECOND);
    }
    let mut missing = page.gauges("starling_route_certificate_missing", "Whether a host name has no certificate");
    for (host, status) in &rows {
        missing.add(host, u8::from(status.not_after.is_none()));
    }
    let mut problem = page.gauges("starling_route_certificate_problem", "Whether `route ls` names a problem with a host name's certificate");
    for (host, status) in &rows {
        let source = match status.source {
            CertificateSource::Internal => "internal",
            CertificateSource::Acme => "acme",
            CertificateSource::Secret => "secret",
        };
        problem.add_with(host, Some(("source", source)), u8::from(!status.problem.is_empty()));
    }
}

fn write_addresses(page: &mut Page, cluster: &Cluster) {
    let addresses = &cluster.routing.addresses;
    if addresses.is_empty() {
        return;
    }
    let help = "Whether a node holds a floating address";
    let mut held = page.gauges("starling_address_held", help);
    for floating in addresses {
        let address = floating.spec.address.addr().to_string();
        let labels = Labels::of([("address", address.as_str())]);
        held.add(&labels, u8::from(floating.holder.is_some()));
    }
}
