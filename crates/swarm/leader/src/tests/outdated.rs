//! Published ports and routes while a service has tasks of several endpoints.

use super::routing::{agent, newest, routed};
use super::*;
use model::network::{Fact, Port, Protocol, PublishMode};
use model::service::{EndpointSpec, UpdateConfig, UpdateOrder};

const LONG: Duration = Duration::from_secs(100);
const ROUTE: &str = "http://shop.test,port=8000";

/// `way` is a route, `PUBLISHED:TARGET`, or empty.
fn service(name: &str, way: &str, image: &str) -> ServiceSpec {
    let port = |(published, target): (&str, &str)| Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: target.parse().unwrap(),
        published: published.parse().unwrap(),
        mode: PublishMode::Ingress,
        address: None,
    };
    let (spec, port) = match way.starts_with("http") {
        true => (routed(name, 2, way), None),
        false => (replicated(name, 2), way.split_once(':').map(port)),
    };
    ServiceSpec {
        update: Some(UpdateConfig {
            order: Some(UpdateOrder::StartFirst),
            ..UpdateConfig::default()
        }),
        endpoint: Some(EndpointSpec {
            mode: None,
            ports: port.into_iter().collect(),
        }),
        ..changed(&spec, |it| it.container.image = image.into())
    }
}

/// Each way to the service's running tasks, as the host `a` knows it.
fn ways(h: &Harness, id: &ServiceId) -> String {
    let (agent, mut ways) = (&h.agents["a"], BTreeSet::new());
    let fact = agent.facts.values().find_map(|fact| match fact {
        Fact::Service(it) if it.service == *id => Some(it),
        _ => None,
    });
    for (task, fact) in h.running(id).iter().zip(fact.into_iter().cycle()) {
        let own = fact.task_ports.iter().find(|it| it.tasks.contains(task));
        let ports = own.map_or(&fact.ports, |it| &it.ports).iter();
        ways.extend(ports.map(|it| format!("{}:{}", it.published, it.target)));
        if let Some(RoutingItem::Service(it)) = agent.items.get(&RoutingKey::Service(id.clone())) {
            let own = it.upstreams.iter().find(|it| it.tasks.contains(task));
            let port = own.map_or(it.routes[0].port, |it| it.upstreams[0].port);
            let is_open = fact.routed_ports.contains(&port);
            ways.extend(is_open.then(|| format!("route:{port}")));
        }
    }
    Vec::from_iter(ways).join(" ")
}

/// A service whose update from one way to the other has failed.
fn paused(old: &str, new: &str) -> (Harness, ServiceId) {
    let mut h = newest(&["a"]);
    agent(&mut h, "a").missing_image = Some("broken");
    let id = h.create(service("web", old, "image:1"));
    h.advance(LONG);
    h.update(&id, service("web", new, "broken")).unwrap();
    h.advance(LONG);
    assert_eq!(h.running(&id).len(), 2);
    (h, id)
}

#[test]
fn old_tasks_stay_reachable_as_their_own_spec_says() {
    let restricted = format!("{ROUTE},allow=192.0.2.0/24");
    for (old, new, meanwhile, afterwards) in [
        ("8080:8000", "8080:8001", "8080:8000", "8080:8001"),
        ("8080:8000", "9090:8000", "8080:8000 9090:8000", "9090:8000"),
        ("8080:8000", "9090:8001", "8080:8000", "9090:8001"),
        ("0:8000", "0:8001", "30000:8000", "30001:8001"),
        ("8080:8000", ROUTE, "8080:8000", "route:8000"),
        (ROUTE, "8080:8000", "route:8000", "8080:8000"),
        ("8080:8000", &restricted, "", "route:8000"),
        ("8080:8000", "", "", ""),
    ] {
        let (mut h, id) = paused(old, new);
        assert_eq!(ways(&h, &id), meanwhile, "{old} to {new}");
        h.update(&id, service("web", new, "image:2")).unwrap();
        h.advance(LONG);
        assert_eq!(ways(&h, &id), afterwards, "{old} to {new}");
        let (service, items) = (h.service(&id), &h.agents["a"].items);
        let asked = service.spec.endpoint.iter().flat_map(|it| &it.ports);
        assert_eq!(service.endpoint.ports.len(), asked.count());
        let is_routed = items.contains_key(&RoutingKey::Service(id.clone()));
        assert_eq!(is_routed, service.spec.is_routed());
    }
}

#[test]
fn what_stays_for_old_tasks_gives_way_to_another_service() {
    for (old, taken) in [("8080:8000", "8080:8000"), (ROUTE, "route:8000")] {
        let (mut h, id) = paused(old, "9090:8001");
        let other = h.create(service("other", old, "image:1"));
        h.advance(LONG);
        assert_eq!([ways(&h, &id), ways(&h, &other)], ["", taken]);
    }
}
