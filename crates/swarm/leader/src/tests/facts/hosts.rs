//! Facts about hosts and standalone containers, and the hosts that a stop waits for.

use super::*;
use model::network::StandaloneContainer;
use model::node::Away;

/// The members that are not tasks, as a node knows them: `ID@NODE`, and their names.
fn members(h: &Harness, node: &str) -> Vec<String> {
    let members = h.agents[node].facts.values().filter_map(|fact| match fact {
        Fact::Network(network) => {
            let is_bare = network.hosts.is_empty() && network.standalone_containers.is_empty();
            assert!(
                is_bare && network.meta == Meta::default(),
                "each member would change it"
            );
            None
        }
        Fact::Member(it) if h.store.task(&it.task).is_none() => {
            Some(format!("{}@{}{}", it.task, it.node, it.names.concat()))
        }
        _ => None,
    });
    members.collect()
}

#[test]
fn standalone_containers_are_known_on_the_hosts_that_have_one_and_resolve_while_theirs_is_up() {
    let mut h = Harness::new(&["a", "b", "c"]);
    let spec = NetworkSpec {
        name: "open".into(),
        ingress: false,
        attachable: true,
        ..NetworkSpec::default_ingress()
    };
    h.execute(Write::CreateNetwork(Arc::new(spec))).unwrap();
    let network = h.store.network_by_name("open").unwrap().clone();
    for (id, node, host) in [("x", "a", 9), ("y", "b", 10)] {
        let address = network.subnets[0].net.hosts().nth(host).unwrap();
        let container = StandaloneContainer {
            container: id.into(),
            node: node.into(),
            names: vec![":name".into()],
            addresses: vec![address.into()],
        };
        h.write(vec![Change::PutStandaloneContainer {
            network: network.id.clone(),
            standalone_container: container.into(),
        }]);
    }
    assert_eq!(members(&h, "a"), ["x@a:name", "y@b:name"]);
    assert!(members(&h, "c").is_empty());
    check_all(&mut h);

    h.step(Input::Leaves {
        node: "b".into(),
        session: h.session("b"),
        away: Away::Host,
    });
    h.settle();
    assert_eq!(members(&h, "a"), ["x@a:name", "y@b"]);
    h.cut_off("b");
    assert_eq!(members(&h, "a"), ["x@a:name", "y@b"]);
    h.write(vec![Change::RemoveStandaloneContainer {
        network: network.id.clone(),
        container: "y".into(),
    }]);
    assert_eq!(members(&h, "a"), ["x@a:name"]);
}

#[test]
fn the_ingress_network_has_each_host_with_its_own_address_and_only_services_that_publish() {
    let mut h = shop();
    h.start(web(3));
    let public = h.start(publishing("public", 8080));
    h.write(vec![Change::CreateNode(Box::new(node("d")))]);
    h.connect(&"d".into());
    h.settle();
    assert_eq!(members(&h, "a"), ["a@a", "b@b", "c@c", "d@d"]);
    check_all(&mut h);
    let services = h.agents["a"].facts.values().filter_map(|fact| match fact {
        Fact::Service(it) => Some((it.service == public, it.names.len(), it.ports.len())),
        _ => None,
    });
    let mut services = Vec::from_iter(services);
    services.sort_unstable();
    assert_eq!(services, [(false, 2, 0), (true, 0, 1)]);
    h.execute(Write::RemoveNode {
        id: "d".into(),
        force: true,
    })
    .unwrap();
    h.settle();
    assert_eq!(members(&h, "a"), ["a@a", "b@b", "c@c"]);
}

#[test]
fn a_stop_waits_five_seconds_for_a_host_that_is_there_or_about_to_return() {
    fn close(h: &mut Harness, seconds: u64) {
        let session = h.agents.get_mut("a").unwrap().session.take().unwrap();
        h.step(Input::SessionClosed {
            node: "a".into(),
            session,
        });
        h.settle();
        h.advance(Duration::from_secs(seconds));
    }
    type Fault = fn(&mut Harness);
    let faults: [(Fault, bool); 4] = [
        (|_| {}, true),
        (|h| close(h, 4), true),
        (|h| close(h, 5), false),
        (|h| h.cut_off("a"), false),
    ];
    for (fault, waits) in faults {
        let mut h = shop();
        h.absence_limit = Some(Duration::from_secs(60));
        h.connect(&"a".into());
        h.start(web(2));
        h.agents.get_mut("a").unwrap().stuck = true;
        fault(&mut h);
        let id = h
            .store
            .tasks_on_node(&"b".into())
            .next()
            .unwrap()
            .id
            .clone();
        h.write(vec![Change::SetDesired {
            id: id.clone(),
            desired: DesiredState::Shutdown,
        }]);
        let until = h.now + Duration::from_secs(5);
        assert_eq!(h.leader.leaving.due(), waits.then_some(until));
        if waits {
            h.execute(Write::RemoveNode {
                id: "a".into(),
                force: true,
            })
            .unwrap();
        }
        assert_eq!(h.agents["b"].tasks[&id].desired, DesiredState::Shutdown);
    }
}

#[test]
fn a_host_learns_of_a_network_once_its_task_is_assigned_and_of_the_task_when_it_serves() {
    let mut h = shop();
    h.create(web(1));
    while h.commit() {}
    assert_eq!((h.agents["a"].facts.len(), serving(&h, "a")), (3, 0));
    let id = h.store.tasks().next().unwrap().id.clone();
    let status = |state| Change::SetTaskStatus {
        id: id.clone(),
        status: TaskStatus::new(state, Timestamp(0), ""),
    };
    let index = h.agents["a"].facts_index;
    h.write(vec![status(TaskState::Preparing)]);
    assert_eq!(h.agents["a"].facts_index, index, "progress changes no fact");
    h.write(vec![status(TaskState::Running)]);
    assert_eq!(serving(&h, "a"), 1);
}
