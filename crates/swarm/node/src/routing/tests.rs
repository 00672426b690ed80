//! The join of items and facts, the status and the metrics, without a router.

use super::metrics::write_counters;
use super::status::{Asked, Progress, Reporter};
use super::table::RouterTable;
use model::address::HeldAddress;
use model::network::{Fact, Facts, MemberFact, NetworkSpec};
use model::routing::{
    RouteCounters, RoutedService, RouterUpdate, RoutingItem, RoutingKey, RoutingUpdate,
};
use std::sync::Arc;
use std::time::Duration;

fn network(id: &str) -> Fact {
    Fact::Network(Arc::new(model::Network {
        id: id.into(),
        meta: Default::default(),
        spec: Arc::new(NetworkSpec {
            ingress: id == "ingress",
            ..NetworkSpec::default()
        }),
        subnets: Vec::new(),
        vni: 1,
        data_port: 1,
        hosts: Vec::new(),
        standalone_containers: Default::default(),
    }))
}

fn member(network: &str, service: &str, number: u8, serves: bool) -> Fact {
    Fact::Member(Arc::new(MemberFact {
        task: format!("task{number}").into(),
        network: network.into(),
        service: service.into(),
        names: Vec::new(),
        addresses: vec!["fd00::1".parse().unwrap(), [10, 0, 0, number].into()],
        node: "node".into(),
        host: [192, 0, 2, 1].into(),
        sends_from_host: true,
        tunnel_key: None,
        serves,
        starts: false,
    }))
}

fn facts(complete: bool, put: Vec<Fact>) -> Vec<Facts> {
    vec![Facts {
        complete,
        put,
        ..Facts::default()
    }]
}

/// The full set of a router with these services.
fn items(services: &[&str]) -> RoutingUpdate {
    let service = |name: &&str| {
        RoutingItem::Service(Arc::new(RoutedService {
            stack: String::new(),
            id: (*name).into(),
            name: (*name).into(),
            routes: Vec::new(),
            canaries: Vec::new(),
            upstreams: Vec::new(),
        }))
    };
    let address = RoutingItem::Address(HeldAddress::default());
    let others = [RoutingItem::Router(Arc::default()), address];
    RoutingUpdate {
        complete: true,
        put: services.iter().map(service).chain(others).collect(),
        ..RoutingUpdate::default()
    }
}

fn backends(update: Option<RouterUpdate>) -> Vec<String> {
    let backends = update.into_iter().flat_map(|update| update.backends);
    let text = |it: model::routing::Backends| {
        let addresses = Vec::from_iter(it.tasks.iter().map(|(_, at)| *at));
        format!("{} {addresses:?}", it.service)
    };
    backends.map(text).collect()
}

/// A table that has had facts but no items, as after a restart.
fn restarted() -> RouterTable {
    let mut table = RouterTable::default();
    let put = vec![
        member("ingress", "web", 1, true),
        member("ingress", "web", 2, false),
        member("ingress", "plain", 3, true),
        member("other", "web", 4, true),
        network("ingress"),
        network("other"),
    ];
    table.take_facts(facts(true, put), None);
    table
}

fn routing() -> RouterTable {
    let mut table = restarted();
    table.take_items(items(&["web"]));
    assert!(table.changes().unwrap().routing.complete);
    table
}

#[test]
fn without_items_a_router_keeps_its_table_and_learns_of_tasks() {
    let mut table = restarted();
    assert_eq!((table.is_wanted(), table.addresses()), (None, None));
    assert_eq!(table.all(), None);
    let update = table.changes().unwrap();
    assert_eq!(update.routing, RoutingUpdate::default());
    assert_eq!(
        backends(Some(update)),
        ["plain [10.0.0.3]", "web [10.0.0.1]"]
    );
    let stops = vec![member("ingress", "web", 1, false)];
    table.take_facts(facts(false, stops), None);
    assert_eq!(backends(table.changes()), ["web []"]);
}

#[test]
fn without_facts_no_router_gets_a_table_but_addresses_are_held() {
    let mut table = RouterTable::default();
    table.take_items(items(&["web"]));
    assert_eq!((table.is_wanted(), table.changes()), (None, None));
    assert_eq!(table.addresses(), Some(vec![HeldAddress::default()]));
    table.take_facts(facts(true, Vec::new()), None);
    let update = table.changes().unwrap();
    assert!(update.routing.complete && update.routing.put.len() == 2);
    assert_eq!(table.is_wanted(), Some(true));
}

#[test]
fn only_what_has_changed_for_routed_services_is_sent() {
    let mut table = routing();
    assert_eq!(backends(table.all()), ["web [10.0.0.1]"]);
    table.take_items(items(&["web"]));
    let others = vec![
        member("ingress", "plain", 5, true),
        member("other", "web", 6, true),
    ];
    table.take_facts(facts(false, others), None);
    assert_eq!(table.changes(), None);

    table.take_items(items(&["plain"]));
    let update = table.changes().unwrap();
    assert!(!update.routing.complete && update.routing.put.len() == 1);
    assert_eq!(update.routing.removed, [RoutingKey::Service("web".into())]);
    assert_eq!(backends(Some(update)), ["plain [10.0.0.3, 10.0.0.5]"]);
}

#[test]
fn a_task_and_its_replacement_change_in_one_update() {
    let mut table = routing();
    let swap = vec![
        member("ingress", "web", 1, false),
        member("ingress", "web", 2, true),
    ];
    table.take_facts(facts(false, swap), None);
    assert_eq!(backends(table.changes()), ["web [10.0.0.2]"]);
    let gone = Facts {
        removed: vec![network("ingress").key()],
        ..Facts::default()
    };
    table.take_facts(vec![gone], None);
    assert_eq!(backends(table.changes()), ["web []"]);
}

#[test]
fn a_router_that_is_to_stop_keeps_its_routes_and_gets_all_if_it_is_wanted_again() {
    let mut table = routing();
    table.take_items(RoutingUpdate {
        complete: true,
        ..RoutingUpdate::default()
    });
    assert_eq!(table.is_wanted(), Some(false));
    assert_eq!(table.changes().unwrap().routing, RoutingUpdate::default());
    table.take_items(items(&["plain"]));
    assert_eq!(table.changes(), table.all());
}

#[test]
fn an_index_is_reported_once_a_router_listens_or_fails() {
    let (mut reporter, mut progress) = (Reporter::default(), Progress::default());
    let start = tokio::time::Instant::now();
    let mut next = |progress: &Progress, seconds| {
        let status = reporter.next(progress, start + Duration::from_secs(seconds));
        status.map(|it| (it.index, it.failing))
    };
    let asked = |pass| Asked {
        pass,
        updates: pass,
        index: 7,
    };
    (progress.routers, progress.addresses) = (asked(1), asked(1));
    progress.health.is_wanted = true;
    assert_eq!((next(&progress, 0), next(&progress, 2)), (None, None));
    assert_eq!(next(&progress, 3), Some((7, true)));
    progress.health.listens = true;
    assert_eq!(next(&progress, 4), Some((7, false)));
    // A new leader sends the same index, and needs an answer.
    progress.routers = asked(2);
    assert_eq!(next(&progress, 5), None);
    progress.addresses = asked(2);
    assert_eq!(next(&progress, 5), Some((7, false)));
}

#[test]
fn counters_become_series_and_no_route_has_none() {
    let mut page = metrics::Page::default();
    write_counters(&mut page, &[]);
    assert_eq!(page.text(), "");
    let mut counted = RouteCounters {
        service: "web".into(),
        route: "a.test".into(),
        responses: [0, 3, 0, 0, 0],
        latency_micros: 1_500_000,
        ..RouteCounters::default()
    };
    (counted.latency[0], counted.latency[12]) = (2, 1);
    write_counters(&mut page, &[counted]);
    for line in [
        r#"starling_route_requests_total{route="a.test",service="web",code="2xx"} 3"#,
        r#"starling_route_latency_seconds_bucket{route="a.test",service="web",le="0.002"} 2"#,
        r#"starling_route_latency_seconds_bucket{route="a.test",service="web",le="+Inf"} 3"#,
        r#"starling_route_latency_seconds_sum{route="a.test",service="web"} 1.5"#,
        r#"starling_route_latency_seconds_count{route="a.test",service="web"} 3"#,
    ] {
        assert!(page.text().lines().any(|it| it == line), "{}", page.text());
    }
}
