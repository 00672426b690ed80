//! Ports and networks that something else already uses.

use super::facts::{overlay, publishing, shop, web};
use super::*;
use model::network::{Protocol, PublishMode, StandaloneContainer};
use model::node::ManagerStatus;

/// A manager listens on 2377, and services publish 80 on all nodes and 81 on their hosts.
fn harness() -> Harness {
    let manager = Some(ManagerStatus {
        raft_id: 1,
        addr: "127.0.0.1:2377".into(),
    });
    let mut h = Harness::with(vec![Node {
        manager,
        ..node("a")
    }]);
    h.start(publishing("everywhere", 80));
    h.start(with_port("local", 81, Protocol::Tcp, PublishMode::Host));
    h
}

fn with_port(name: &str, published: u16, protocol: Protocol, mode: PublishMode) -> ServiceSpec {
    let mut spec = publishing(name, published);
    let port = &mut spec.endpoint.as_mut().unwrap().ports[0];
    (port.protocol, port.mode) = (protocol, mode);
    spec
}

#[track_caller]
fn check(answer: Result<Written, ControlError>, refusal: &str) {
    let said = answer.err().map(|it| it.to_string()).unwrap_or_default();
    assert!(
        said.contains(refusal) && said.is_empty() == refusal.is_empty(),
        "{said:?} instead of {refusal:?}"
    );
}

#[test]
fn only_host_ports_can_be_shared_and_none_with_starling_itself() {
    for (port, protocol, refusal) in [
        (80, Protocol::Tcp, "as an ingress port"),
        (81, Protocol::Tcp, ""),
        (2377, Protocol::Tcp, "for managers"),
        (2377, Protocol::Udp, ""),
    ] {
        let spec = with_port("new", port, protocol, PublishMode::Host);
        check(
            harness().execute(Write::CreateService(spec.into())),
            refusal,
        );
    }
}

#[test]
fn the_api_port_is_neither_that_of_the_managers_nor_a_published_one() {
    let mut h = harness();
    for (api_port, refusal) in [
        (2377, "for the nodes"),
        (80, "everywhere publishes"),
        (2376, ""),
    ] {
        let spec = ClusterSpec {
            api_port,
            ..ClusterSpec::default()
        };
        check(
            h.execute(Write::UpdateCluster {
                version: 1,
                spec,
                rotate_worker_token: false,
                rotate_manager_token: false,
            }),
            refusal,
        );
    }
}

#[test]
fn a_network_is_in_use_only_by_its_own_services_and_by_containers_on_nodes_that_are_up() {
    let mut h = shop();
    h.start(web(0));
    assert!(h.store.network_by_name("ingress").is_none());
    h.start(publishing("public", 80));
    let Write::CreateNetwork(mut spec) = overlay("open", &[]) else {
        unreachable!("it creates a network")
    };
    Arc::make_mut(&mut spec).attachable = true;
    h.execute(Write::CreateNetwork(spec)).unwrap();
    let network = h.store.network_by_name("open").unwrap().clone();
    let address = network.subnets[0].net.hosts().nth(9).unwrap();
    let container = StandaloneContainer {
        container: "x".into(),
        node: "c".into(),
        names: vec![],
        addresses: vec![address.into()],
    };
    h.write(vec![Change::PutStandaloneContainer {
        network: network.id.clone(),
        standalone_container: container.into(),
    }]);
    check(
        h.execute(Write::RemoveNetwork(network.id.clone())),
        "container x on node host-c",
    );
    h.cut_off("c");
    check(h.execute(Write::RemoveNetwork(network.id.clone())), "");
}
