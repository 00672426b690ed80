//! Services that are removed last, and routes and ports that pass between services.

use super::*;
use model::route::Route;
use model::service::{FailureAction, UpdateOrder};

const SITE: &str = "http://shop.test,port=8000";

fn site(name: &str, image: &str) -> ServiceSpec {
    routing(smooth(name, image), SITE)
}

/// A service that updates without a gap.
fn smooth(name: &str, image: &str) -> ServiceSpec {
    let mut spec = app(name, image);
    spec.update.get_or_insert_default().order = Some(UpdateOrder::StartFirst);
    spec.rollback.clone_from(&spec.update);
    spec
}

fn after_migration(spec: ServiceSpec) -> ServiceSpec {
    let depends_on = vec![Dependency {
        service: "shop_migrate".into(),
        condition: Condition::Completed,
    }];
    ServiceSpec { depends_on, ..spec }
}

/// A migration that does not end.
fn endless() -> ServiceSpec {
    let mut spec = job("migrate", "v2");
    Arc::make_mut(&mut spec.task).placement = pending("x").task.placement.clone();
    spec
}

/// The service to which the router sends the requests for `host`, and its route. Fails unless they would be answered.
#[track_caller]
fn server(h: &Harness, host: &str) -> (String, Route) {
    let agent = &h.agents["a"];
    let services = agent.items.values().filter_map(|item| match item {
        RoutingItem::Service(it) => Some((it, it.routes.iter().find(|it| it.host == host)?)),
        _ => None,
    });
    let [(service, route)] = Vec::from_iter(services)[..] else {
        panic!("not one service has {host}: {:#?}", agent.items)
    };
    let facts = || agent.facts.values();
    let serves =
        |it: &Fact| matches!(it, Fact::Member(it) if it.service == service.id && it.serves);
    let admits = |it: &Fact| matches!(it, Fact::Service(it) if it.service == service.id && it.routed_ports.contains(&route.port));
    assert!(
        facts().any(serves) && facts().any(admits),
        "{} does not answer",
        service.name
    );
    (service.name[5..].to_owned(), route.clone())
}

/// Lets `time` pass, and checks the site after every entry. Returns the services that have served it, in turn.
#[track_caller]
fn watch(h: &mut Harness, time: Duration) -> String {
    let (end, mut servers) = (h.now + time, Vec::new());
    while h.now < end {
        servers.push(server(h, "shop.test").0);
        servers.dedup();
        if !h.commit() && !h.work() {
            h.now = h.now + Duration::from_millis(250);
            let (node, session) = ("a".into(), h.session("a"));
            h.step(Input::Heartbeat { node, session });
        }
    }
    servers.join(" ")
}

#[track_caller]
fn release(h: &mut Harness, specs: &[ServiceSpec], remove: &[&str]) -> String {
    h.execute(deployment(h, specs, remove, None)).unwrap();
    watch(h, LONG)
}

#[track_caller]
fn is_over(h: &Harness, outcome: &str, services: &str) {
    assert!(history(h).ends_with(outcome), "{}", history(h));
    assert_eq!(images(h), services);
    assert_eq!(
        Vec::from_iter(h.store.handing_over("shop").map(|it| &it.handover)),
        [] as [&model::handover::Handover; 0]
    );
}

#[test]
fn a_route_moves_in_any_order_and_back_without_a_gap() {
    let mut h = start_current();
    deploy(&mut h, &[site("blue", "v1"), smooth("green", "v1")], &[]);
    assert_eq!(
        release(&mut h, &[smooth("blue", "v1"), site("green", "v1")], &[]),
        "blue green"
    );
    assert_eq!(
        release(&mut h, &[site("blue", "v2"), smooth("green", "v2")], &[]),
        "green blue"
    );
    is_over(&h, "deploy succeeded", "blue=v2 green=v2");
    h.execute(request(&h, StackAction::Rollback(2))).unwrap();
    assert_eq!(watch(&mut h, LONG), "blue green");
    is_over(&h, "rollback succeeded", "blue=v1 green=v1");
}

#[test]
fn hosts_learn_of_the_new_tasks_before_the_route_moves() {
    let mut h = start_current();
    deploy(&mut h, &[site("web", "v1")], &[]);
    h.execute(deployment(&h, &[site("app", "v2")], &["web"], None))
        .unwrap();
    assert_eq!(watch(&mut h, Duration::from_secs(2)), "web");
    assert_eq!(h.running(&id(&h, "app")).len(), 1);
    assert_eq!(watch(&mut h, Duration::from_secs(1)), "web app");
}

#[test]
fn routers_learn_of_the_move_before_the_former_service_goes() {
    let mut h = start_current();
    deploy(&mut h, &[site("web", "v1")], &[]);
    // The default watch would keep the former service for longer.
    let mut app = site("app", "v2");
    app.update.get_or_insert_default().monitor = Some(Duration::from_secs(1));
    h.execute(deployment(&h, &[app], &["web"], None)).unwrap();
    assert_eq!(watch(&mut h, Duration::from_secs(4)), "web app");
    assert_eq!(images(&h), "app=v2 web=v1");
    watch(&mut h, LONG);
    is_over(&h, "deploy succeeded", "app=v2");
}

#[test]
fn two_services_swap_their_routes_and_no_route_has_two() {
    let other = |name| routing(smooth(name, "v1"), "http://other.test,port=8000");
    let mut h = start_current();
    deploy(&mut h, &[site("a", "v1"), other("b")], &[]);
    for twice in [&[site("b", "v1")][..], &[site("a", "v2"), site("c", "v1")]] {
        let write = deployment(&h, twice, &[], None);
        refused(&mut h, write, "already in use");
    }
    assert_eq!(release(&mut h, &[other("a"), site("b", "v1")], &[]), "a b");
    assert_eq!(server(&h, "other.test").0, "a");
    is_over(&h, "deploy succeeded", "a=v1 b=v1");
}

#[test]
fn a_pruned_service_serves_during_the_migration_under_the_new_restrictions() {
    let mut h = start_current();
    deploy(&mut h, &[site("web", "v1")], &[]);
    let new = |allow: &str| {
        after_migration(routing(
            smooth("app", "v2"),
            &format!("http://shop.test,port=9000,allow={allow}"),
        ))
    };
    let allowed = |h: &Harness| {
        let (name, route) = server(h, "shop.test");
        format!("{name} {} {:?}", route.port, route.allow)
    };
    let write = deployment(&h, &[endless(), new("192.0.2.0/24")], &["web"], None);
    h.execute(write).unwrap();
    assert_eq!(allowed(&h), "web 8000 [192.0.2.0/24]");
    assert_eq!(watch(&mut h, LONG), "web");
    h.update(&id(&h, "app"), new("192.0.2.0/28")).unwrap();
    assert_eq!(allowed(&h), "web 8000 [192.0.2.0/28]");
    // The same files again write nothing, and must not count as a success.
    assert_eq!(release(&mut h, &[], &["web"]), "web");
    assert_eq!(
        release(&mut h, &[job("migrate", "v2")], &["web"]),
        "web app"
    );
    is_over(&h, "deploy succeeded", "app=v2 migrate=v2");
    h.execute(request(&h, StackAction::Rollback(1))).unwrap();
    assert_eq!(watch(&mut h, LONG), "app web");
    is_over(&h, "rollback succeeded", "web=v1");
}

#[test]
fn a_return_gives_the_route_back_before_or_after_it_has_moved() {
    let cases = [
        (
            [job("migrate", "bad"), after_migration(site("app", "v2"))],
            "web",
        ),
        ([pending("other"), site("app", "v2")], "web app web"),
    ];
    for (specs, servers) in cases {
        let mut h = start_current();
        deploy(&mut h, &[site("web", "v1")], &[]);
        let running = h.running(&id(&h, "web"));
        atomic(&mut h, &specs, &["web"]);
        assert_eq!(watch(&mut h, LONG * 2), servers);
        is_over(&h, "deploy returned, return succeeded", "web=v1");
        assert_eq!(h.running(&id(&h, "web")), running);
    }
}

#[test]
fn the_former_owner_serves_on_after_a_failure() {
    let mut h = start_current();
    deploy(&mut h, &[site("web", "v1"), smooth("b", "v1")], &[]);
    assert_eq!(release(&mut h, &[site("app", "bad")], &["web"]), "web");
    assert!(history(&h).ends_with("deploy failed"));
    // An atomic deploy that updates it, and fails, does not take it for its own creation.
    atomic(&mut h, &[site("web", "bad")], &["app"]);
    assert_eq!(watch(&mut h, LONG * 2), "web");
    h.execute(Write::RemoveService(id(&h, "app"))).unwrap();
    assert_eq!(watch(&mut h, LONG), "web");
    assert_eq!(images(&h), "b=v1 web=v1");

    let mut failing = site("b", "bad");
    failing.update.get_or_insert_default().failure_action = FailureAction::Rollback;
    assert_eq!(release(&mut h, &[smooth("web", "v1"), failing], &[]), "web");
    assert!(h.service(&id(&h, "b")).spec.routes.is_empty());
    let foreign = Write::CreateService(Arc::new(routing(replicated("bank", 1), SITE)));
    refused(&mut h, foreign, "already in use");
    deploy(&mut h, &[], &[]);
    assert!(!h.store.has_routes());
}

#[test]
fn a_route_that_its_owner_removes_ends_at_once() {
    let mut h = start_current();
    deploy(&mut h, &[site("a", "v1")], &[]);
    assert_eq!(
        release(
            &mut h,
            &[smooth("a", "v1"), routing(pending("b"), SITE)],
            &[]
        ),
        "a"
    );
    h.update(&id(&h, "b"), pending("b")).unwrap();
    assert!(!h.store.has_routes());
}

#[test]
fn routers_get_both_services_at_once_if_the_state_is_ahead() {
    let mut h = start_current();
    let spare = |name, host| routing(smooth(name, "v1"), &format!("http://{host}.test,port=8000"));
    deploy(&mut h, &[site("a", "v1"), spare("b", "b")], &[]);
    // The first entry concerns the service that loses the route, or the one that gets it.
    for (from, to, first) in [("a", "b", "a"), ("b", "a", "a"), ("a", "b", "b")] {
        let updates = [
            (first, spare(first, "other")),
            (from, spare(from, from)),
            (to, site(to, "v1")),
        ];
        let entries = updates.map(|(name, spec)| {
            let id = id(&h, name);
            let change = Change::UpdateService {
                if_version: h.service(&id).meta.version,
                id,
                spec: Arc::new(spec),
                cause: model::service::RevisionCause::Update,
                status: None,
            };
            h.apply(vec![change])
        });
        for entry in entries {
            h.step(entry);
            assert_eq!(server(&h, "shop.test").0, to);
        }
    }
}

#[test]
fn a_published_port_passes_when_the_pruned_service_goes() {
    let mut h = start_current();
    deploy(&mut h, &[publishing(app("web", "v1"))], &[]);
    let publisher = |h: &Harness| {
        let id = h.store.publisher(model::network::Protocol::Tcp, 8100);
        h.service(id.expect("an open port")).spec.name.clone()
    };
    deploy(
        &mut h,
        &[publishing(app("app", "v2")), pending("other")],
        &["web"],
    );
    assert_eq!(
        (publisher(&h).as_str(), h.running(&id(&h, "app")).len()),
        ("shop_web", 1)
    );
    h.execute(deployment(&h, &[], &["web", "other"], None))
        .unwrap();
    h.settle();
    h.now = h.now + Duration::from_secs(1);
    h.step(Input::Tick);
    h.commit();
    assert_eq!(publisher(&h), "shop_app");
    is_over(&h, "deploy succeeded", "app=v2");
}

#[test]
fn a_volume_gets_no_second_writer() {
    let db = |name| mounting(app(name, "v1"), "shop_data");
    let mut h = start_current();
    deploy(&mut h, &[db("a")], &[]);
    h.execute(deployment(&h, &[db("b")], &["a"], None)).unwrap();
    assert_eq!(images(&h), "b=v1");
    h.advance(LONG);
    let specs = [
        job("migrate", "v1"),
        after_migration(db("c")),
        pending("other"),
    ];
    atomic(&mut h, &specs, &["b"]);
    let c = id(&h, "c");
    assert!(images(&h).contains("b=v1"));
    while h.store.tasks_of_service(&c).all(|it| it.node.is_none()) {
        assert!(h.commit() || h.work());
    }
    assert!(!images(&h).contains("b=v1"));
    h.advance(LONG * 2);
    is_over(&h, "deploy returned, return succeeded", "b=v1");
}

#[test]
fn services_go_first_if_they_must() {
    let mut h = start_current();
    let mut proxy = publishing(app("proxy", "v1"));
    proxy.endpoint.as_mut().unwrap().ports[0].published = 80;
    deploy(&mut h, &[proxy], &[]);
    h.execute(deployment(&h, &[site("web", "v1")], &["proxy"], None))
        .unwrap();
    assert_eq!(images(&h), "web=v1");
}

#[test]
fn a_deployer_sets_no_rules_for_a_service_that_only_an_admin_may_change() {
    for (privileged, services) in [(false, "app=v1 web=v1"), (true, "app=v1")] {
        let mut h = start_current();
        let web = changed(&site("web", "v1"), |it| {
            it.container.privileged = privileged
        });
        deploy(&mut h, &[web], &[]);
        let write = deployment(&h, &[app("app", "v1")], &["web"], None);
        crate::tests::deployers::ask(&mut h, write).unwrap();
        assert_eq!(images(&h), services);
    }
}
