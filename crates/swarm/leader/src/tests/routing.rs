//! What routers are told, and how far they have followed.

use super::*;
use model::Availability;
use model::network::{MemberFact, ServiceFact};
use model::route::{self, ROUTE_LABEL};
use model::routing::RoutingChange;
use model::site_certificate::{CertificateChange, Issued, PrivateKey, SiteCertificate};

pub(super) const SITE: &str = "https://shop.test,port=8000";
const SECOND: Duration = Duration::from_secs(1);

/// A swarm of this version, whose hosts have supervisors and answer probes.
pub(super) fn current(nodes: &[&str]) -> Harness {
    let mut h = Harness::new(nodes);
    (h.absence_limit, h.presence_port) = (Some(60 * SECOND), Some(7946));
    for id in nodes.iter().map(|id| NodeId::from(*id)) {
        h.upgraded.insert(id.clone());
        h.answering.insert(id.clone());
        h.supervised.insert(id.clone());
        h.agents.get_mut(&id).unwrap().updates.clear();
        h.connect(&id);
        h.settle();
    }
    h
}

/// The same with the newest log format.
pub(super) fn newest(nodes: &[&str]) -> Harness {
    let (mut h, format) = (current(nodes), model::feature::Release::CURRENT.format());
    h.write(vec![Change::RaiseFormat { format }]);
    h
}

pub(super) fn routed(name: &str, replicas: u64, route: &str) -> ServiceSpec {
    let mut spec = replicated(name, replicas);
    spec.labels.insert(ROUTE_LABEL.into(), route.into());
    spec.routes = route::of_labels(&spec.labels).unwrap();
    spec
}

pub(super) fn agent<'a>(h: &'a mut Harness, node: &str) -> &'a mut Agent {
    h.agents.get_mut(node).unwrap()
}

pub(super) fn edit_node(h: &mut Harness, node: &str, edit: impl FnOnce(&mut NodeSpec)) {
    let node = h.store.node(&node.into()).unwrap();
    let (id, version, mut spec) = (node.id.clone(), node.meta.version, node.spec.clone());
    edit(&mut spec);
    h.execute(Write::UpdateNode { id, version, spec }).unwrap();
    h.settle();
}

pub(super) fn limit_routers(h: &mut Harness, constraint: &str) {
    let cluster = h.store.cluster().unwrap();
    let (if_version, mut spec) = (cluster.meta.version, cluster.spec.clone());
    spec.routing.router_constraints = vec![constraint.into()];
    h.write(vec![Change::UpdateCluster {
        if_version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    h.settle();
}

pub(super) fn report_router(h: &mut Harness, node: &str) {
    let (session, status) = (h.session(node), h.agents[node].router_status());
    let node = node.into();
    h.step(Input::RouterStatus {
        node,
        session,
        status,
    });
    h.settle();
}

pub(super) fn cut_power(h: &mut Harness, node: &str) {
    agent(h, node).silent = true;
    h.answering.remove(node);
    h.supervised.remove(node);
}

/// Another manager leads, and no agent has found it yet.
pub(super) fn elect(h: &mut Harness) {
    h.step(Input::LostLeadership);
    h.queue.clear();
    h.routers_follow = 0;
    h.step(Input::BecameLeader);
}

fn issue(h: &mut Harness, host: &str, key: &str) {
    let issued = Issued {
        key: PrivateKey(key.into()),
        ..Issued::default()
    };
    let old = h.store.site_certificate(host);
    let put = CertificateChange::Put {
        expected: old.map_or(0, |it| it.meta.changed),
        certificate: Box::new(SiteCertificate {
            host: host.into(),
            issued: Some(issued),
            ..SiteCertificate::default()
        }),
    };
    let change = RoutingChange::Certificate(put);
    h.write(vec![Change::Routing(Box::new(change))]);
}

fn keys(h: &Harness, node: &str) -> Vec<RoutingKey> {
    h.agents[node].items.keys().cloned().collect()
}

/// The tasks that a node's router picks.
fn picked(h: &Harness, node: &str) -> Vec<Arc<MemberFact>> {
    let facts = h.agents[node].facts.values();
    let members = facts.filter_map(|fact| match fact {
        Fact::Member(member) if member.serves => Some(member.clone()),
        _ => None,
    });
    members.collect()
}

fn service_facts(h: &Harness, node: &str) -> Vec<Arc<ServiceFact>> {
    let facts = h.agents[node].facts.values();
    let services = facts.filter_map(|fact| match fact {
        Fact::Service(service) => Some(service.clone()),
        _ => None,
    });
    services.collect()
}

fn report_unready(h: &mut Harness, id: &TaskId, unready: bool) {
    let task = h.store.task(id).unwrap();
    let node = task.node.clone().unwrap();
    let status = TaskStatus {
        unready,
        ..task.status.clone()
    };
    h.step(Input::Report {
        session: h.session(node.as_str()),
        node,
        sequence: 1,
        updates: vec![(id.clone(), status)],
    });
    h.settle();
}

#[test]
fn without_routes_a_session_gets_one_empty_update() {
    let mut h = current(&["a"]);
    h.create(replicated("db", 3));
    issue(&mut h, "shop.test", "key");
    h.settle();
    let [update] = &h.agents["a"].updates[..] else {
        panic!("{:?}", h.agents["a"].updates);
    };
    assert!(update.complete && update.put.is_empty());
    assert_eq!(h.routers_follow, h.store.index());
    h.create(routed("web", 1, SITE));
    h.settle();
    assert!(keys(&h, "a").contains(&RoutingKey::Router));
}

#[test]
fn only_routers_get_keys_and_only_those_in_use() {
    let mut h = current(&["a", "b"]);
    limit_routers(&mut h, "node.labels.edge==true");
    edit_node(&mut h, "a", |spec| {
        spec.labels.insert("edge".into(), "true".into());
        spec.availability = Availability::Drain;
    });
    let line = format!("ann:$2y$05${}", ".".repeat(53));
    let spec = Arc::new(SecretOrConfigSpec {
        name: "users".into(),
        data: SecretOrConfigData(line.into_bytes().into()),
        ..SecretOrConfigSpec::default()
    });
    let kind = SecretOrConfigKind::Secret;
    let created = h.execute(Write::CreateSecretOrConfig { kind, spec });
    let Ok(Written::SecretOrConfig(users)) = created else {
        panic!("{created:?}");
    };
    h.secret("unused", 10);
    issue(&mut h, "shop.test", "key");
    issue(&mut h, "unused.test", "key");
    let web = h.create(routed("web", 1, &format!("{SITE},auth=users")));
    let all = [
        RoutingKey::Router,
        RoutingKey::Service(web.clone()),
        RoutingKey::Certificate("shop.test".into()),
        RoutingKey::Secret(users),
    ];
    let drained = [&all[..], &[RoutingKey::Drained]].concat();
    assert_eq!(keys(&h, "a"), drained);
    assert_eq!(h.agents["b"].updates.len(), 1);

    limit_routers(&mut h, "node.labels.edge!=true");
    assert_eq!((keys(&h, "a"), keys(&h, "b")), (vec![], all.to_vec()));
    edit_node(&mut h, "a", |spec| spec.labels.clear());
    assert_eq!(keys(&h, "a"), drained);

    let api = h.create(routed("api", 1, "https://shop.test/api,port=9000"));
    h.execute(Write::RemoveService(web)).unwrap();
    let shared = [
        all[0].clone(),
        RoutingKey::Service(api.clone()),
        all[2].clone(),
        RoutingKey::Drained,
    ];
    assert_eq!(keys(&h, "a"), shared);
    h.execute(Write::RemoveService(api)).unwrap();
    assert_eq!((keys(&h, "a"), keys(&h, "b")), (vec![], vec![]));
}

#[test]
fn a_change_sends_only_its_item_and_routers_share_it() {
    let mut h = current(&["a", "b"]);
    let web = h.create(routed("web", 2, SITE));
    issue(&mut h, "shop.test", "old");
    h.settle();
    let before = h.agents["a"].updates.len();
    h.update(&web, routed("web", 5, SITE)).unwrap();
    h.settle();
    issue(&mut h, "shop.test", "old");
    assert_eq!(h.agents["a"].updates.len(), before);
    issue(&mut h, "shop.test", "new");
    let [a, b] = ["a", "b"].map(|node| h.agents[node].updates.last().unwrap().clone());
    let ([RoutingItem::Certificate(a)], [RoutingItem::Certificate(b)]) = (&a.put[..], &b.put[..])
    else {
        panic!("{a:?}");
    };
    assert!(Arc::ptr_eq(a, b) && a.key.0 == "new");

    let items = h.agents["a"].items.clone();
    elect(&mut h);
    h.connect(&"a".into());
    assert!(h.agents["a"].updates.last().unwrap().complete);
    assert_eq!(h.agents["a"].items, items);
}

#[test]
fn facts_precede_routes_and_a_router_without_tasks_gets_them() {
    let mut h = current(&["a", "b"]);
    let web = h.create(routed("web", 1, SITE));
    h.settle();
    for node in ["a", "b"] {
        let [fact] = &service_facts(&h, node)[..] else {
            panic!("{:?}", h.agents[node].facts);
        };
        assert_eq!((&fact.routed_ports[..], fact.ports.len()), (&[8000][..], 0));
        assert_eq!(picked(&h, node).len(), 1);
    }
    h.update(&web, routed("web", 1, "https://shop.test,port=9000"))
        .unwrap();
    assert_eq!(service_facts(&h, "b")[0].routed_ports, [8000, 9000]);
    h.advance(30 * SECOND);
    assert_eq!(service_facts(&h, "b")[0].routed_ports, [9000]);

    let opened = Input::SessionOpened {
        node: "a".into(),
        session: SessionId(99),
        description: h
            .store
            .node(&"a".into())
            .unwrap()
            .description
            .clone()
            .unwrap(),
        addr: h.addr.into(),
        absence_limit: None,
        presence_port: None,
        held: None,
    };
    let sent = h.leader.step(h.now, opened, &h.store, &mut h.ids);
    let facts = sent
        .iter()
        .position(|it| matches!(it, Output::Inform { .. }));
    let routes = sent
        .iter()
        .position(|it| matches!(it, Output::Route { .. }));
    assert!(facts.unwrap() < routes.unwrap());
}

#[test]
fn canaries_are_listed_until_the_promotion() {
    let mut h = current(&["a"]);
    let spec = ServiceSpec {
        update_canary: 1,
        ..routed("web", 3, SITE)
    };
    let web = h.create(spec.clone());
    h.settle();
    let stable = h.running(&web);
    let canaries = |h: &Harness| match &h.agents["a"].items[&RoutingKey::Service(web.clone())] {
        RoutingItem::Service(service) => service.canaries.clone(),
        other => panic!("{other:?}"),
    };
    h.update(&web, changed(&spec, |task| task.force_update += 1))
        .unwrap();
    h.advance(30 * SECOND);
    let new = Vec::from_iter(h.running(&web).difference(&stable).cloned());
    assert_eq!((new.len(), canaries(&h)), (1, new));
    let (id, version) = (web.clone(), h.service(&web).meta.version);
    h.execute(Write::PromoteService { id, version }).unwrap();
    assert_eq!(canaries(&h), []);
}

#[test]
fn the_index_waits_for_live_routers_but_not_for_failing_or_down_ones() {
    let mut h = current(&["a", "b", "c"]);
    h.create(routed("web", 0, SITE));
    h.settle();
    let before = h.store.index();
    agent(&mut h, "b").stuck = true;
    issue(&mut h, "shop.test", "1");
    assert_eq!(h.routers_follow, before);
    report_router(&mut h, "b");
    h.secret("unused", 1);
    assert_eq!(h.routers_follow, h.store.index());

    issue(&mut h, "shop.test", "2");
    agent(&mut h, "b").updates.clear();
    agent(&mut h, "b").router_fails = true;
    report_router(&mut h, "b");
    assert_eq!(h.routers_follow, h.store.index());

    agent(&mut h, "b").stuck = false;
    cut_power(&mut h, "c");
    elect(&mut h);
    h.connect(&"a".into());
    h.connect(&"b".into());
    h.advance(SECOND);
    assert_eq!(h.routers_follow, 0, "c has no session yet");
    h.advance(5 * SECOND);
    assert_eq!(h.state("c"), NodeState::Down);
    assert_eq!(h.routers_follow, h.store.index());
}

#[test]
fn a_task_stops_only_after_a_router_without_tasks_has_confirmed() {
    let mut h = current(&["a", "b"]);
    edit_node(&mut h, "b", |spec| spec.availability = Availability::Drain);
    let web = h.create(routed("web", 1, SITE));
    h.settle();
    let task = h.running(&web).pop_first().unwrap();
    agent(&mut h, "b").stuck = true;
    h.update(&web, routed("web", 0, SITE)).unwrap();
    h.advance(SECOND);
    assert_eq!(picked(&h, "b"), []);
    assert_eq!(h.agents["a"].states[&task], TaskState::Running);
    h.step(Input::Follows {
        node: "b".into(),
        session: h.session("b"),
        index: h.agents["b"].facts_index,
    });
    assert!(h.agents["a"].tasks[&task].desired >= DesiredState::Shutdown);
}

#[test]
fn the_tasks_of_a_silent_host_are_not_picked_after_a_second() {
    let mut h = current(&["a", "b"]);
    h.create(routed("web", 2, SITE));
    h.advance(SECOND);
    assert_eq!(picked(&h, "a").len(), 2);
    cut_power(&mut h, "b");
    h.advance(SECOND);
    assert_eq!((picked(&h, "a").len(), h.state("b")), (1, NodeState::Ready));
}

#[test]
fn an_unready_task_is_not_picked_and_keeps_running() {
    let mut h = current(&["a"]);
    let web = h.create(routed("web", 2, SITE));
    h.settle();
    let tasks = h.running(&web);
    for (unready, ready) in [(true, 1), (false, 2)] {
        report_unready(&mut h, tasks.first().unwrap(), unready);
        assert_eq!(picked(&h, "a").len() as u64, ready);
        assert_eq!(
            crate::routing::ready_tasks(&h.store, h.service(&web))["shop.test"],
            ready
        );
        assert_eq!(h.running(&web), tasks);
    }
}

#[test]
fn a_clone_is_closed_until_it_is_resumed() {
    use model::network::{Port, PublishMode};
    let mut h = newest(&["a"]);
    let mut snapshot = h.store.snapshot();
    let cluster = Arc::make_mut(snapshot.cluster.as_mut().unwrap());
    cluster.routing.suspended = true;
    h.store = Store::restore(snapshot);
    elect(&mut h);
    h.connect(&"a".into());
    let mut web = routed("web", 1, SITE);
    let port = |published, mode| Port {
        name: String::new(),
        protocol: model::network::Protocol::Tcp,
        target: 80,
        published,
        mode,
        address: None,
    };
    web.endpoint = Some(model::service::EndpointSpec {
        mode: None,
        ports: vec![port(81, PublishMode::Ingress), port(82, PublishMode::Host)],
    });
    let web = h.create(web);
    let probe = h.create(changed(&replicated("probe", 1), |it| {
        it.container.cap_add = vec!["CAP_SYS_ADMIN".into()];
    }));
    h.settle();
    // Whether the task is closed, its own ports, those of all hosts, and whether the route admits clients.
    let seen = |h: &Harness| {
        let agent = &h.agents["a"];
        let task = &agent.tasks[h.running(&web).first().unwrap()];
        let published = agent.facts.values().map(|fact| match fact {
            Fact::Service(it) => it.ports.len(),
            _ => 0,
        });
        let RoutingItem::Service(site) = &agent.items[&RoutingKey::Service(web.clone())] else {
            panic!("no route");
        };
        let admits = site.routes[0].allow.is_empty();
        (
            task.is_closed,
            task.ports.len(),
            published.sum::<usize>(),
            admits,
        )
    };
    assert_eq!(seen(&h), (true, 0, 0, false));
    let waiting = h.store.tasks_of_service(&probe).next().unwrap();
    assert!(waiting.node.is_none() && waiting.status.error.contains("route resume"));

    let resume = |h: &mut Harness| {
        let (before, write) = (h.running(&web), model::routing::RoutingWrite::Resume);
        h.execute(Write::Routing(Box::new(write))).unwrap();
        h.advance(60 * SECOND);
        before != h.running(&web)
    };
    assert!(resume(&mut h), "the task is replaced");
    assert_eq!(seen(&h), (false, 1, 1, true));
    assert_eq!(h.running(&probe).len(), 1);
    assert!(!resume(&mut h), "an open swarm restarts nothing");
}
