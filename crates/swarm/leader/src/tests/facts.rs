//! The network facts that hosts receive.

mod hosts;

use super::*;
use model::network::{OVERLAY, Port, Protocol, PublishMode};
use model::service::EndpointSpec;
use model::task::NetworkAttachment;
use model::{Driver, NetworkId, NetworkSpec};
use std::net::IpAddr;

/// Two nodes that accept tasks, one that does not, and the network `shop`.
pub(super) fn shop() -> Harness {
    let mut harness = Harness::new(&["a", "b", "c"]);
    let version = harness.store.node(&"c".into()).unwrap().meta.version;
    let spec = NodeSpec {
        availability: model::Availability::Pause,
        ..NodeSpec::default()
    };
    let id = NodeId::from("c");
    harness
        .execute(Write::UpdateNode { id, version, spec })
        .unwrap();
    harness.execute(overlay("shop", &[])).unwrap();
    harness
}

pub(super) fn overlay(name: &str, options: &[&str]) -> Write {
    let options = options
        .iter()
        .map(|name| ((*name).to_owned(), String::new()));
    Write::CreateNetwork(Arc::new(NetworkSpec {
        name: name.into(),
        driver: Driver {
            name: OVERLAY.into(),
            options: options.collect(),
        },
        ..NetworkSpec::default()
    }))
}

pub(super) fn web(replicas: u64) -> ServiceSpec {
    changed(&replicated("web", replicas), |task| {
        task.networks = vec![NetworkAttachment {
            target: "shop".into(),
            aliases: vec!["www".into()],
            ..Default::default()
        }];
    })
}

/// The number of serving addresses in a node's facts.
fn serving(harness: &Harness, node: &str) -> usize {
    let facts = harness.agents[&NodeId::from(node)].facts.values();
    let serves = |fact: &&Fact| matches!(fact, Fact::Member(member) if member.serves);
    facts.filter(serves).count()
}

/// Checks that each node's accumulated facts equal those from a new leader.
fn check_all(harness: &mut Harness) {
    harness.step(Input::LostLeadership);
    harness.step(Input::BecameLeader);
    for id in ["a", "b", "c"].map(NodeId::from) {
        let received = harness.agents[&id].facts.clone();
        harness.connect(&id);
        harness.settle();
        assert_eq!(harness.agents[&id].facts, received, "{id}");
    }
}

#[test]
fn concurrent_requests_create_their_networks_in_one_entry() {
    let mut harness = shop();
    let tokens = Vec::from_iter((0..100).map(|n| harness.send(overlay(&format!("net{n}"), &[]))));
    harness.commit();
    for token in tokens {
        assert!(matches!(
            harness.replies.get(&token),
            Some(Ok(Written::Network(_)))
        ));
    }
}

#[test]
fn keys_are_sent_on_encrypted_networks_only() {
    let mut harness = shop();
    let typo = harness
        .execute(overlay("vault", &["encryptd"]))
        .unwrap_err();
    assert!(typo.to_string().contains("did you mean"), "{typo}");
    let vault = || overlay("vault", &["encrypted"]);
    let refused = harness.execute(vault()).unwrap_err().to_string();
    assert!(refused.contains("host-a cannot encrypt"), "{refused}");
    for (number, id) in (1..).zip(["a", "b", "c"]) {
        harness.write(vec![Change::SetNodeDescription {
            id: id.into(),
            description: Box::new(NodeDescription {
                tunnel_key: Some([number; 32]),
                ..description(id)
            }),
        }]);
    }
    harness.execute(vault()).unwrap();
    let both = changed(&web(4), |task| {
        let vault = NetworkAttachment {
            target: "vault".into(),
            ..Default::default()
        };
        task.networks.push(vault);
    });
    harness.create(both);
    harness.settle();
    let facts = harness.agents[&NodeId::from("a")].facts.values();
    let members = facts.filter_map(|fact| match fact {
        Fact::Member(member) => Some((member.node.as_str(), member.tunnel_key)),
        _ => None,
    });
    let mut members: Vec<_> = members.collect();
    members.sort();
    let key = |number| Some([number; 32]);
    let of_two = |node, number| {
        [
            (node, None),
            (node, None),
            (node, key(number)),
            (node, key(number)),
        ]
    };
    assert_eq!(members, [of_two("a", 1), of_two("b", 2)].concat());
}

#[test]
fn facts_use_the_data_path_address_of_a_host() {
    let mut harness = shop();
    harness.create(web(4));
    harness.settle();
    let own: IpAddr = "192.0.2.7".parse().unwrap();
    harness.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description: Box::new(NodeDescription {
            data_path: Some(own),
            ..description("b")
        }),
    }]);
    harness.settle();
    let facts = harness.agents[&NodeId::from("a")].facts.values();
    let hosts = facts.filter_map(|fact| match fact {
        Fact::Member(member) => Some((member.node.as_str(), member.host)),
        _ => None,
    });
    let hosts: BTreeMap<_, _> = hosts.collect();
    let session = IpAddr::from([127, 0, 0, 1]);
    assert_eq!(hosts, BTreeMap::from([("a", session), ("b", own)]));
}

#[test]
fn a_host_without_ipv6_gets_no_ipv6_traffic() {
    let mut harness = Harness::new(&["a", "b"]);
    harness
        .execute(Write::CreateNetwork(Arc::new(NetworkSpec {
            name: "shop".into(),
            driver: Driver {
                name: OVERLAY.into(),
                ..Driver::default()
            },
            ipv6: true,
            ..NetworkSpec::default()
        })))
        .unwrap();
    harness.create(web(2));
    harness.settle();
    let families = |harness: &Harness| {
        let facts = harness.agents[&NodeId::from("a")].facts.values();
        let members = facts.filter_map(|fact| match fact {
            Fact::Member(member) => Some((member.node.to_string(), member.addresses.len())),
            _ => None,
        });
        members.collect::<BTreeMap<_, _>>()
    };
    let both = |b| BTreeMap::from([("a".to_owned(), 2), ("b".to_owned(), b)]);
    assert_eq!(families(&harness), both(2));
    harness.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description: Box::new(NodeDescription {
            lacks_ipv6: true,
            ..description("b")
        }),
    }]);
    harness.settle();
    assert_eq!(families(&harness), both(1));
}

#[test]
fn a_host_gets_facts_only_for_the_networks_of_its_tasks() {
    let mut harness = shop();
    let service = harness.create(web(4));
    harness.settle();
    assert_eq!(["a", "b", "c"].map(|n| serving(&harness, n)), [4, 4, 0]);
    let facts = &harness.agents[&NodeId::from("a")].facts;
    let named = facts.values().find_map(|fact| match fact {
        Fact::Service(service) => Some((service.names.clone(), service.addresses.len())),
        _ => None,
    });
    assert_eq!(named, Some((vec!["web".into(), "www".into()], 1)));
    assert!(harness.agents[&NodeId::from("c")].facts.is_empty());
    check_all(&mut harness);
    harness.execute(Write::RemoveService(service)).unwrap();
    harness.settle();
    assert!(harness.agents.values().all(|agent| agent.facts.is_empty()));
    let network = harness.store.network_by_name("shop").unwrap().id.clone();
    harness.execute(Write::RemoveNetwork(network)).unwrap();
}

/// Removes the service and the network in the same order as `stack rm`.
#[test]
fn a_network_can_be_removed_right_after_its_last_service() {
    let mut harness = shop();
    let id = harness.create(web(4));
    harness.settle();
    let network = harness.store.network_by_name("shop").unwrap().id.clone();
    harness
        .execute(Write::RemoveNetwork(network.clone()))
        .unwrap_err();
    let undelivered = harness.apply(vec![Change::RemoveService { id }]);
    assert!(harness.store.tasks().all(|task| task.is_wanted()));
    harness.execute(Write::RemoveNetwork(network)).unwrap();
    harness.step(undelivered);
    harness.settle();
    assert_eq!(harness.store.tasks().len(), 0);
    assert!(harness.agents.values().all(|agent| agent.facts.is_empty()));
}

pub(super) fn publishing(name: &str, published: u16) -> ServiceSpec {
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published,
        mode: PublishMode::Ingress,
        address: None,
    };
    ServiceSpec {
        endpoint: Some(EndpointSpec {
            mode: None,
            ports: vec![port],
        }),
        ..replicated(name, 2)
    }
}

#[test]
fn hosts_join_the_ingress_network_with_the_first_published_port() {
    let mut harness = shop();
    let spec = Arc::new(model::NetworkSpec::default_ingress());
    harness.execute(Write::CreateNetwork(spec)).unwrap();
    harness.settle();
    let ingress = harness.store.network_by_name("ingress").unwrap().id.clone();
    assert!(harness.store.network(&ingress).unwrap().hosts.is_empty());
    assert!(!crate::facts::wanted(&harness.store, &"a".into()).contains(&ingress));
    harness.create(publishing("web", 8080));
    harness.settle();
    assert_eq!(harness.store.network(&ingress).unwrap().hosts.len(), 3);
    assert_eq!(["a", "b", "c"].map(|n| serving(&harness, n)), [2, 2, 2]);
    check_all(&mut harness);
}

#[test]
fn every_host_gets_the_backends_of_published_ports() {
    let mut harness = shop();
    harness.create(publishing("web", 8080));
    harness.settle();
    assert_eq!(["a", "b", "c"].map(|n| serving(&harness, n)), [2, 2, 2]);
    check_all(&mut harness);
    let ingress = harness.store.networks().find(|n| n.spec.ingress).unwrap();
    assert_eq!(ingress.hosts.len(), 3);
    let ingress: NetworkId = ingress.id.clone();
    let again = harness.execute(Write::CreateService(Arc::new(publishing("other", 8080))));
    let text = again.unwrap_err().to_string();
    assert!(
        text.starts_with("port '8080' is already in use by service 'web'"),
        "{text}"
    );
    let mut tunnels = publishing("tunnels", 4789);
    let endpoint = tunnels.endpoint.as_mut().unwrap();
    endpoint.ports[0].protocol = Protocol::Udp;
    let refused = harness.execute(Write::CreateService(Arc::new(tunnels)));
    let text = refused.unwrap_err().to_string();
    assert!(text.contains("reserved by Starling"), "{text}");
    // A service that released a port cannot take it back once another service has it.
    let web = harness.create(publishing("late", 8081));
    harness.update(&web, publishing("late", 8082)).unwrap();
    harness.settle();
    harness.create(publishing("next", 8081));
    harness.settle();
    let back = Write::RollbackService {
        id: web.clone(),
        version: harness.service(&web).meta.version,
        to: None,
    };
    let text = harness.execute(back).unwrap_err().to_string();
    assert!(text.contains("port '8081' is already in use"), "{text}");
    // If two services request the port concurrently, the tasks of one wait and report why.
    for name in ["one", "two"] {
        harness.send(Write::CreateService(Arc::new(publishing(name, 8083))));
    }
    harness.settle();
    let waiting = harness.store.new_tasks();
    let waiting: Vec<&str> = waiting.map(|task| task.status.error.as_str()).collect();
    assert_eq!(waiting, ["another service publishes the port 8083/tcp"; 2]);
    let refused = harness
        .execute(Write::RemoveNetwork(ingress))
        .unwrap_err()
        .to_string();
    assert!(refused.contains("depends on it"), "{refused}");
}

#[test]
fn service_facts_include_named_ports() {
    let mut harness = shop();
    let listening = |name: &str| {
        let mut spec = publishing("web", 8080);
        spec.task = web(2).task;
        let ports = &mut spec.endpoint.as_mut().expect("it publishes").ports;
        ports[0].name = name.into();
        let nameless = Port {
            name: String::new(),
            target: 81,
            published: 8081,
            ..ports[0].clone()
        };
        ports.push(nameless);
        spec
    };
    let received = |harness: &Harness| -> Vec<(String, u16)> {
        let shop = harness.store.networks().find(|n| n.spec.name == "shop");
        let shop = &shop.expect("it exists").id;
        let facts = harness.agents[&NodeId::from("a")].facts.values();
        let services = facts.filter_map(|fact| match fact {
            Fact::Service(service) if service.network == *shop => Some(service),
            _ => None,
        });
        let ports = services.flat_map(|service| &service.ports);
        ports.map(|port| (port.name.clone(), port.target)).collect()
    };
    let service = harness.create(listening("http"));
    harness.settle();
    assert_eq!(received(&harness), [("http".to_owned(), 80)]);
    harness.update(&service, listening("www")).unwrap();
    harness.settle();
    assert_eq!(received(&harness), [("www".to_owned(), 80)]);
    check_all(&mut harness);
}

/// The number of tasks that are assigned to a node with the desired state running.
pub(super) fn assigned_to_run(harness: &Harness, node: &str) -> usize {
    let tasks = harness.agents[&NodeId::from(node)].tasks.values();
    let running = tasks.filter(|task| task.desired == DesiredState::Running);
    running.count()
}

#[test]
fn a_task_is_stopped_once_it_gets_no_new_connections() {
    let mut harness = shop();
    let service = harness.create(web(2));
    harness.settle();
    let b = NodeId::from("b");
    let stuck =
        |harness: &mut Harness, stuck| harness.agents.get_mut(&b).expect("it exists").stuck = stuck;
    stuck(&mut harness, true);
    harness.update(&service, web(0)).unwrap();
    harness.settle();
    assert_eq!(["a", "b"].map(|n| serving(&harness, n)), [0, 0]);
    assert_eq!(["a", "b"].map(|n| assigned_to_run(&harness, n)), [1, 1]);
    // A new leader waits too, and a new session changes nothing.
    harness.step(Input::LostLeadership);
    harness.step(Input::BecameLeader);
    for id in ["a", "b", "c"].map(NodeId::from) {
        harness.connect(&id);
    }
    harness.settle();
    assert_eq!(["a", "b"].map(|n| assigned_to_run(&harness, n)), [1, 1]);
    assert_eq!(harness.spread(&service).len(), 0);

    let session = harness.agents[&b].session.unwrap();
    harness.step(Input::Follows {
        node: b.clone(),
        session,
        index: harness.store.index(),
    });
    assert_eq!(["a", "b"].map(|n| assigned_to_run(&harness, n)), [0, 0]);
    harness.settle();

    // The wait times out.
    harness.update(&service, web(2)).unwrap();
    harness.settle();
    assert_eq!(["a", "b"].map(|n| serving(&harness, n)), [2, 2]);
    harness.update(&service, web(0)).unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(4));
    assert_eq!(assigned_to_run(&harness, "a"), 1);
    harness.advance(Duration::from_secs(1));
    assert_eq!(assigned_to_run(&harness, "a"), 0);
}

#[test]
fn a_stop_does_not_time_out_while_facts_are_queued() {
    let mut harness = shop();
    let service = harness.create(web(2));
    harness.settle();
    harness.agents.get_mut("b").unwrap().stuck = true;
    harness.update(&service, web(0)).unwrap();
    for _ in 0..3 {
        harness.leader.facts_are_queued(harness.now);
        harness.advance(Duration::from_secs(4));
        assert_eq!(assigned_to_run(&harness, "a"), 1);
    }
    harness.advance(Duration::from_secs(2));
    assert_eq!(assigned_to_run(&harness, "a"), 0);
}

#[test]
fn a_delayed_task_stops_serving_but_keeps_its_address() {
    let delayed = |replicas| ServiceSpec {
        stop_delay: Some(Duration::from_secs(20)),
        ..web(replicas)
    };
    let members = |harness: &Harness| {
        let facts = harness.agents["a"].facts.values();
        facts.filter(|fact| matches!(fact, Fact::Member(_))).count()
    };
    let running = |harness: &Harness| assigned_to_run(harness, "a") + assigned_to_run(harness, "b");
    let mut harness = shop();
    let service = harness.create(delayed(3));
    harness.settle();
    harness.update(&service, delayed(2)).unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(10));
    harness.step(Input::LostLeadership);
    harness.step(Input::BecameLeader);
    for id in ["a", "b", "c"].map(NodeId::from) {
        harness.connect(&id);
    }
    harness.advance(Duration::from_secs(9));
    assert_eq!(
        (serving(&harness, "a"), members(&harness), running(&harness)),
        (2, 3, 3)
    );
    harness.advance(Duration::from_secs(1));
    assert_eq!(
        (serving(&harness, "a"), members(&harness), running(&harness)),
        (2, 2, 2)
    );
}

#[test]
fn a_stop_is_held_until_hosts_confirm_the_latest_facts() {
    let mut harness = shop();
    harness.create(web(2));
    harness.settle();
    harness.advance(Duration::from_secs(5));
    let [a, b] = ["a", "b"].map(NodeId::from);
    let task = harness.store.tasks_on_node(&a).next().unwrap().id.clone();
    let stop = Change::SetDesired {
        id: task,
        desired: DesiredState::Shutdown,
    };
    let committed = harness.apply(vec![stop]);
    // A new session does not get the stop of a task that other hosts may still send connections to.
    harness.connect(&a);
    assert_eq!(assigned_to_run(&harness, "a"), 1);
    // A host's confirmation of earlier facts about the same task does not count either.
    harness.agents.get_mut(&b).expect("it exists").stuck = true;
    harness.agents.get_mut(&a).expect("it exists").silent = true;
    harness.advance(Duration::from_millis(1100));
    harness.agents.get_mut(&a).expect("it exists").silent = false;
    let session = harness.agents[&b].session.unwrap();
    let follows = |harness: &mut Harness, index| {
        let node = b.clone();
        harness.step(Input::Follows {
            node,
            session,
            index,
        });
    };
    let earlier = harness.agents["b"].facts_index;
    harness.step(committed);
    follows(&mut harness, earlier);
    assert_eq!(assigned_to_run(&harness, "a"), 1);
    let index = harness.agents["b"].facts_index;
    follows(&mut harness, index);
    assert_eq!(assigned_to_run(&harness, "a"), 0);
}

#[test]
fn a_stop_waits_for_a_restarting_daemon() {
    let mut harness = shop();
    let service = harness.create(web(2));
    harness.settle();
    let b = NodeId::from("b");
    let session = harness
        .agents
        .get_mut(&b)
        .expect("it exists")
        .session
        .take();
    harness.step(Input::SessionClosed {
        node: b.clone(),
        session: session.unwrap(),
    });
    harness.settle();
    harness.update(&service, web(0)).unwrap();
    harness.settle();
    assert_eq!(assigned_to_run(&harness, "a"), 1);
    harness.connect(&b);
    harness.settle();
    assert_eq!(assigned_to_run(&harness, "a"), 0);
}

#[test]
fn a_quiet_host_stops_serving_before_its_tasks_move() {
    let mut harness = shop();
    let service = harness.create(web(2));
    harness.settle();
    harness.advance(Duration::from_secs(5));
    harness.agents.get_mut("a").expect("it exists").silent = true;
    harness.advance(Duration::from_millis(900));
    // New sessions get their facts from the feed, and no log entry marks the change.
    harness.connect(&"b".into());
    assert_eq!(serving(&harness, "b"), 2);
    harness.advance(Duration::from_millis(200));
    assert_eq!(serving(&harness, "b"), 1);
    harness.connect(&"b".into());
    assert_eq!(serving(&harness, "b"), 1);
    assert_eq!(harness.spread(&service).len(), 2, "the tasks do not move");
    harness.agents.get_mut("a").expect("it exists").silent = false;
    harness.advance(Duration::from_millis(500));
    assert_eq!(serving(&harness, "b"), 2);
    harness.advance(Duration::from_secs(5));
    check_all(&mut harness);
}

#[test]
fn a_task_that_was_replaced_on_a_lost_host_leaves_its_networks() {
    let mut harness = shop();
    harness.create(web(2));
    harness.settle();
    let on_a = |harness: &Harness| {
        let mut facts = harness.agents[&NodeId::from("b")].facts.values();
        facts.any(|fact| matches!(fact, Fact::Member(member) if member.node.as_str() == "a"))
    };
    assert!(on_a(&harness));
    harness.agents.get_mut("a").expect("it exists").silent = true;
    harness.advance(Duration::from_secs(10));
    assert!(!on_a(&harness), "its connections would never be reset");
}

#[test]
fn task_names_include_the_hostname_unless_it_is_a_service_name() {
    for (template, expected) in [
        ("db-{{.Task.Slot}}", Some("db-1")),
        ("mail.example", Some("mail.example")),
        ("", None),
        ("WWW", None),
        ("{{.Service.Name}}", None),
    ] {
        let mut harness = shop();
        harness.create(changed(&web(1), |task| {
            task.container.hostname = template.into()
        }));
        harness.settle();
        let mut facts = harness
            .agents
            .values()
            .flat_map(|agent| agent.facts.values());
        let member = facts.find_map(|fact| match fact {
            Fact::Member(member) => Some(member),
            _ => None,
        });
        let member = member.unwrap();
        let task = harness.store.task(&member.task).unwrap();
        let mut names = vec![task.name()];
        names.extend(
            task.status
                .container
                .iter()
                .map(|c| format!("{:.12}", c.id)),
        );
        names.extend(expected.into_iter().chain(["1.web"]).map(str::to_owned));
        assert_eq!(member.names, names, "{template}");
        check_all(&mut harness);
    }
}

#[test]
fn task_names_follow_the_name_of_their_host() {
    let mut harness = shop();
    harness.create(changed(&web(2), |task| {
        task.container.hostname = "{{.Node.Hostname}}".into()
    }));
    harness.settle();
    harness.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description: Box::new(description("new")),
    }]);
    let mut facts = harness.agents["a"].facts.values();
    assert!(
        facts.any(|it| matches!(it, Fact::Member(it) if it.names.contains(&"host-new".into())))
    );
}
