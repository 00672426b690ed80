//! The network facts that hosts receive.

use super::*;
use model::network::{OVERLAY, Port, Protocol, PublishMode};
use model::service::EndpointSpec;
use model::task::NetworkAttachment;
use model::{Driver, NetworkId, NetworkSpec};
use std::net::IpAddr;

/// Two nodes that accept tasks, one that does not, and the network `shop`.
fn shop() -> Lab {
    let mut lab = Lab::new(&["a", "b", "c"]);
    let version = lab.store.node(&"c".into()).unwrap().meta.version;
    let spec = NodeSpec {
        availability: model::Availability::Pause,
        ..NodeSpec::default()
    };
    let id = NodeId::from("c");
    lab.ask(Write::UpdateNode { id, version, spec }).unwrap();
    lab.ask(overlay("shop", &[])).unwrap();
    lab
}

fn overlay(name: &str, options: &[&str]) -> Write {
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

fn web(replicas: u64) -> ServiceSpec {
    changed(&replicated("web", replicas), |task| {
        task.networks = vec![NetworkAttachment {
            target: "shop".into(),
            aliases: vec!["www".into()],
        }];
    })
}

/// The number of serving addresses in a node's facts.
fn serving(lab: &Lab, node: &str) -> usize {
    let facts = lab.agents[&NodeId::from(node)].facts.values();
    let serves = |fact: &&Fact| matches!(fact, Fact::Member(member) if member.serves);
    facts.filter(serves).count()
}

/// Checks that each node's accumulated facts equal a fresh complete set.
fn check_all(lab: &mut Lab) {
    for id in ["a", "b", "c"].map(NodeId::from) {
        let received = lab.agents[&id].facts.clone();
        lab.connect(&id);
        lab.settle();
        assert_eq!(lab.agents[&id].facts, received, "{id}");
    }
}

#[test]
fn keys_are_sent_on_encrypted_networks_only() {
    let mut lab = shop();
    let typo = lab.ask(overlay("vault", &["encryptd"])).unwrap_err();
    assert!(typo.to_string().contains("did you mean"), "{typo}");
    let vault = || overlay("vault", &["encrypted"]);
    let refused = lab.ask(vault()).unwrap_err().to_string();
    assert!(refused.contains("host-a cannot encrypt"), "{refused}");
    for (number, id) in (1..).zip(["a", "b", "c"]) {
        lab.write(vec![Change::SetNodeDescription {
            id: id.into(),
            description: Box::new(NodeDescription {
                tunnel_key: Some([number; 32]),
                ..description(id)
            }),
        }]);
    }
    lab.ask(vault()).unwrap();
    let both = changed(&web(4), |task| {
        let vault = NetworkAttachment {
            target: "vault".into(),
            aliases: Vec::new(),
        };
        task.networks.push(vault);
    });
    lab.create(both);
    lab.settle();
    let facts = lab.agents[&NodeId::from("a")].facts.values();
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
fn packets_go_to_the_address_that_a_host_names() {
    let mut lab = shop();
    lab.create(web(4));
    lab.settle();
    let own: IpAddr = "192.0.2.7".parse().unwrap();
    lab.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description: Box::new(NodeDescription {
            data_path: Some(own),
            ..description("b")
        }),
    }]);
    lab.settle();
    let facts = lab.agents[&NodeId::from("a")].facts.values();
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
    let mut lab = Lab::new(&["a", "b"]);
    lab.ask(Write::CreateNetwork(Arc::new(NetworkSpec {
        name: "shop".into(),
        driver: Driver {
            name: OVERLAY.into(),
            ..Driver::default()
        },
        ipv6: true,
        ..NetworkSpec::default()
    })))
    .unwrap();
    lab.create(web(2));
    lab.settle();
    let families = |lab: &Lab| {
        let facts = lab.agents[&NodeId::from("a")].facts.values();
        let members = facts.filter_map(|fact| match fact {
            Fact::Member(member) => Some((member.node.to_string(), member.addresses.len())),
            _ => None,
        });
        members.collect::<BTreeMap<_, _>>()
    };
    let both = |b| BTreeMap::from([("a".to_owned(), 2), ("b".to_owned(), b)]);
    assert_eq!(families(&lab), both(2));
    lab.write(vec![Change::SetNodeDescription {
        id: "b".into(),
        description: Box::new(NodeDescription {
            lacks_ipv6: true,
            ..description("b")
        }),
    }]);
    lab.settle();
    assert_eq!(families(&lab), both(1));
}

#[test]
fn a_host_knows_the_networks_of_its_tasks_and_no_others() {
    let mut lab = shop();
    let service = lab.create(web(4));
    lab.settle();
    assert_eq!(["a", "b", "c"].map(|n| serving(&lab, n)), [4, 4, 0]);
    let facts = &lab.agents[&NodeId::from("a")].facts;
    let named = facts.values().find_map(|fact| match fact {
        Fact::Service(service) => Some((service.names.clone(), service.addresses.len())),
        _ => None,
    });
    assert_eq!(named, Some((vec!["web".into(), "www".into()], 1)));
    assert!(lab.agents[&NodeId::from("c")].facts.is_empty());
    check_all(&mut lab);
    lab.ask(Write::RemoveService(service)).unwrap();
    lab.settle();
    assert!(lab.agents.values().all(|agent| agent.facts.is_empty()));
    let network = lab.store.network_by_name("shop").unwrap().id.clone();
    lab.ask(Write::RemoveNetwork(network)).unwrap();
}

/// Removes them in the same order as `stack rm`.
#[test]
fn a_network_can_be_removed_right_after_its_last_service() {
    let mut lab = shop();
    let id = lab.create(web(4));
    lab.settle();
    let network = lab.store.network_by_name("shop").unwrap().id.clone();
    lab.ask(Write::RemoveNetwork(network.clone())).unwrap_err();
    let unheard = lab.apply(vec![Change::RemoveService { id }]);
    assert!(lab.store.tasks().all(|task| task.is_wanted()));
    lab.ask(Write::RemoveNetwork(network)).unwrap();
    lab.step(unheard);
    lab.settle();
    assert_eq!(lab.store.tasks().len(), 0);
    assert!(lab.agents.values().all(|agent| agent.facts.is_empty()));
}

fn publishing(name: &str, published: u16) -> ServiceSpec {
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
fn every_host_knows_where_published_ports_lead() {
    let mut lab = shop();
    lab.create(publishing("web", 8080));
    lab.settle();
    assert_eq!(["a", "b", "c"].map(|n| serving(&lab, n)), [2, 2, 2]);
    check_all(&mut lab);
    let ingress = lab.store.networks().find(|n| n.spec.ingress).unwrap();
    assert_eq!(ingress.hosts.len(), 3);
    let ingress: NetworkId = ingress.id.clone();
    let again = lab.ask(Write::CreateService(Arc::new(publishing("other", 8080))));
    let text = again.unwrap_err().to_string();
    assert!(
        text.starts_with("port '8080' is already in use by service 'web'"),
        "{text}"
    );
    let mut tunnels = publishing("tunnels", 4789);
    let endpoint = tunnels.endpoint.as_mut().unwrap();
    endpoint.ports[0].protocol = Protocol::Udp;
    let refused = lab.ask(Write::CreateService(Arc::new(tunnels)));
    let text = refused.unwrap_err().to_string();
    assert!(text.contains("reserved by Starling"), "{text}");
    // A service that released a port cannot take it back once another service has it.
    let web = lab.create(publishing("late", 8081));
    lab.update(&web, publishing("late", 8082)).unwrap();
    lab.settle();
    lab.create(publishing("next", 8081));
    lab.settle();
    let back = Write::RollbackService {
        id: web.clone(),
        version: lab.service(&web).meta.version,
        to: None,
    };
    let text = lab.ask(back).unwrap_err().to_string();
    assert!(text.contains("port '8081' is already in use"), "{text}");
    // If two services request the port concurrently, the tasks of one wait and report why.
    for name in ["one", "two"] {
        lab.send(Write::CreateService(Arc::new(publishing(name, 8083))));
    }
    lab.settle();
    let waiting = lab.store.new_tasks();
    let waiting: Vec<&str> = waiting.map(|task| task.status.error.as_str()).collect();
    assert_eq!(waiting, ["another service publishes the port 8083/tcp"; 2]);
    let refused = lab
        .ask(Write::RemoveNetwork(ingress))
        .unwrap_err()
        .to_string();
    assert!(refused.contains("depends on it"), "{refused}");
}

#[test]
fn a_service_tells_its_networks_where_its_named_ports_are() {
    let mut lab = shop();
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
    let received = |lab: &Lab| -> Vec<(String, u16)> {
        let shop = lab.store.networks().find(|n| n.spec.name == "shop");
        let shop = &shop.expect("there").id;
        let facts = lab.agents[&NodeId::from("a")].facts.values();
        let services = facts.filter_map(|fact| match fact {
            Fact::Service(service) if service.network == *shop => Some(service),
            _ => None,
        });
        let ports = services.flat_map(|service| &service.ports);
        ports.map(|port| (port.name.clone(), port.target)).collect()
    };
    let service = lab.create(listening("http"));
    lab.settle();
    assert_eq!(received(&lab), [("http".to_owned(), 80)]);
    lab.update(&service, listening("www")).unwrap();
    lab.settle();
    assert_eq!(received(&lab), [("www".to_owned(), 80)]);
    check_all(&mut lab);
}

/// The number of tasks that are assigned to a node with the desired state running.
fn assigned_to_run(lab: &Lab, node: &str) -> usize {
    let tasks = lab.agents[&NodeId::from(node)].tasks.values();
    let running = tasks.filter(|task| task.desired == DesiredState::Running);
    running.count()
}

#[test]
fn a_task_is_stopped_once_it_gets_no_new_connections() {
    let mut lab = shop();
    let service = lab.create(web(2));
    lab.settle();
    let b = NodeId::from("b");
    let stuck = |lab: &mut Lab, stuck| lab.agents.get_mut(&b).expect("there").stuck = stuck;
    stuck(&mut lab, true);
    lab.update(&service, web(0)).unwrap();
    lab.settle();
    assert_eq!(["a", "b"].map(|n| serving(&lab, n)), [0, 0]);
    assert_eq!(["a", "b"].map(|n| assigned_to_run(&lab, n)), [1, 1]);
    // A new leader waits too, and a new session changes nothing.
    lab.step(Input::LostLeadership);
    lab.step(Input::BecameLeader);
    for id in ["a", "b", "c"].map(NodeId::from) {
        lab.connect(&id);
    }
    lab.settle();
    assert_eq!(["a", "b"].map(|n| assigned_to_run(&lab, n)), [1, 1]);
    assert_eq!(lab.spread(&service).len(), 0);

    let session = lab.agents[&b].session.unwrap();
    lab.step(Input::Follows {
        node: b.clone(),
        session,
        index: lab.store.index(),
    });
    assert_eq!(["a", "b"].map(|n| assigned_to_run(&lab, n)), [0, 0]);
    lab.settle();

    // The wait times out.
    lab.update(&service, web(2)).unwrap();
    lab.settle();
    assert_eq!(["a", "b"].map(|n| serving(&lab, n)), [2, 2]);
    lab.update(&service, web(0)).unwrap();
    lab.settle();
    lab.pass(Duration::from_secs(4));
    assert_eq!(assigned_to_run(&lab, "a"), 1);
    lab.pass(Duration::from_secs(1));
    assert_eq!(assigned_to_run(&lab, "a"), 0);
}

#[test]
fn the_state_may_be_ahead_of_what_hosts_have_heard() {
    let mut lab = shop();
    lab.create(web(2));
    lab.settle();
    lab.pass(Duration::from_secs(5));
    let [a, b] = ["a", "b"].map(NodeId::from);
    let task = lab.store.tasks_on_node(&a).next().unwrap().id.clone();
    let stop = Change::SetDesired {
        id: task,
        desired: DesiredState::Shutdown,
    };
    let committed = lab.apply(vec![stop]);
    // A new session does not get the stop of a task that other hosts may still send connections to.
    lab.connect(&a);
    assert_eq!(assigned_to_run(&lab, "a"), 1);
    // A host's confirmation of earlier facts about the same task does not count either.
    lab.agents.get_mut(&b).expect("there").stuck = true;
    lab.agents.get_mut(&a).expect("there").silent = true;
    lab.pass(Duration::from_millis(1100));
    lab.agents.get_mut(&a).expect("there").silent = false;
    let session = lab.agents[&b].session.unwrap();
    let follows = |lab: &mut Lab, index| {
        let node = b.clone();
        lab.step(Input::Follows {
            node,
            session,
            index,
        });
    };
    let earlier = lab.agents["b"].facts_index;
    lab.step(committed);
    follows(&mut lab, earlier);
    assert_eq!(assigned_to_run(&lab, "a"), 1);
    let index = lab.agents["b"].facts_index;
    follows(&mut lab, index);
    assert_eq!(assigned_to_run(&lab, "a"), 0);
}

#[test]
fn a_daemon_that_is_restarted_is_waited_for() {
    let mut lab = shop();
    let service = lab.create(web(2));
    lab.settle();
    let b = NodeId::from("b");
    let session = lab.agents.get_mut(&b).expect("there").session.take();
    lab.step(Input::SessionClosed {
        node: b.clone(),
        session: session.unwrap(),
    });
    lab.settle();
    lab.update(&service, web(0)).unwrap();
    lab.settle();
    assert_eq!(assigned_to_run(&lab, "a"), 1);
    lab.connect(&b);
    lab.settle();
    assert_eq!(assigned_to_run(&lab, "a"), 0);
}

#[test]
fn connections_leave_a_host_that_is_quiet_before_its_tasks_do() {
    let mut lab = shop();
    let service = lab.create(web(2));
    lab.settle();
    lab.pass(Duration::from_secs(5));
    lab.agents.get_mut("a").expect("there").silent = true;
    lab.pass(Duration::from_millis(900));
    assert_eq!(serving(&lab, "b"), 2);
    lab.pass(Duration::from_millis(200));
    assert_eq!(serving(&lab, "b"), 1);
    assert_eq!(lab.spread(&service).len(), 2, "they run where they are");
    lab.agents.get_mut("a").expect("there").silent = false;
    lab.pass(Duration::from_millis(500));
    assert_eq!(serving(&lab, "b"), 2);
    lab.pass(Duration::from_secs(5));
    check_all(&mut lab);
}

#[test]
fn a_task_is_known_by_its_hostname_unless_that_is_a_name_of_its_service() {
    for (template, expected) in [
        ("db-{{.Task.Slot}}", Some("db-1")),
        ("mail.example", Some("mail.example")),
        ("", None),
        ("WWW", None),
        ("{{.Service.Name}}", None),
    ] {
        let mut lab = shop();
        lab.create(changed(&web(1), |task| {
            task.container.hostname = template.into()
        }));
        lab.settle();
        let mut facts = lab.agents.values().flat_map(|agent| agent.facts.values());
        let member = facts.find_map(|fact| match fact {
            Fact::Member(member) => Some(member),
            _ => None,
        });
        let member = member.unwrap();
        let task = lab.store.task(&member.task).unwrap();
        let mut names = vec![task.name()];
        names.extend(
            task.status
                .container
                .iter()
                .map(|c| format!("{:.12}", c.id)),
        );
        names.extend(expected.into_iter().chain(["1.web"]).map(str::to_owned));
        assert_eq!(member.names, names, "{template}");
        check_all(&mut lab);
    }
}

#[test]
fn an_older_node_may_send_from_any_address_unless_it_was_given_one() {
    let mut node = model::Node::clone(shop().store.node(&"a".into()).unwrap());
    let given = Some(IpAddr::from([10, 0, 0, 1]));
    for (version, data_path, expected) in [
        ("0.2.0", None, false),
        ("0.2.0", given, true),
        ("0.20.0", None, true),
    ] {
        node.description = Some(model::NodeDescription {
            engine_version: version.into(),
            data_path,
            ..Default::default()
        });
        assert_eq!(crate::members::sends_from_host(&node), expected);
    }
}
