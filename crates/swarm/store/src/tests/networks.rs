//! Networks, and who may hold their addresses and the published ports.

use crate::AddressOwner;
use crate::testing::*;
use model::network::{
    Attachment, Endpoint, HostEndpoint, Port, Protocol, PublishMode, StandaloneContainer, Subnet,
};
use model::service::RevisionCause;
use model::task::NetworkAttachment;
use model::{Availability, Change, DesiredState, Network, NetworkSpec, NodeState, TaskState};
use std::sync::Arc;

/// Only the network `a` is attachable. The gateway is the first address.
pub(super) fn network(id: &str, name: &str, vni: u32, subnet: &str) -> Change {
    let net = subnet.parse().unwrap();
    let mut subnet = Subnet {
        net,
        range: net,
        gateway: [0; 4].into(),
    };
    subnet.gateway = subnet.net.hosts().next().unwrap();
    Change::CreateNetwork(Box::new(Network {
        id: id.into(),
        meta: Default::default(),
        spec: Arc::new(NetworkSpec {
            name: name.into(),
            attachable: id == "a",
            ..Default::default()
        }),
        subnets: vec![subnet],
        vni,
        data_port: 4789,
        hosts: Vec::new(),
        standalone_containers: Default::default(),
    }))
}

/// The networks `a` and `b`, and the new task `t`.
fn fixture() -> Fixture {
    let mut f = Fixture::new();
    f.must_apply([
        network("a", "front", 1, "10.0.1.0/24"),
        network("b", "back", 2, "10.0.2.0/24"),
        Change::CreateTask(new_task("t", "s", 1)),
    ]);
    f
}

fn on(network: &str, address: &str) -> Attachment {
    Attachment {
        network: network.into(),
        addresses: vec![format!("{address}/24").parse().unwrap()],
    }
}

fn attach(at: Attachment, state: TaskState) -> Change {
    Change::AttachTask {
        id: "t".into(),
        attachments: vec![at],
        status: status(state),
    }
}

fn of_task(at: Attachment) -> Change {
    attach(at, TaskState::Pending)
}

fn endpoint(
    id: &str,
    if_spec_version: u64,
    addresses: Vec<Attachment>,
    ports: Vec<Port>,
) -> Change {
    Change::SetEndpoint {
        id: id.into(),
        if_spec_version,
        endpoint: Endpoint { ports, addresses },
    }
}

fn of_service(at: Attachment) -> Change {
    endpoint("s", 1, vec![at], vec![])
}

fn of_host(at: Attachment) -> Change {
    Change::SetNetworkHosts {
        id: at.network,
        hosts: vec![HostEndpoint {
            node: "n1".into(),
            addresses: at.addresses,
        }],
    }
}

fn container(id: &str, node: &str, at: Attachment) -> Change {
    Change::PutStandaloneContainer {
        network: at.network,
        standalone_container: Arc::new(StandaloneContainer {
            container: id.into(),
            node: node.into(),
            names: vec![],
            addresses: at.addresses,
        }),
    }
}

fn of_container(at: Attachment) -> Change {
    container("c", "n1", at)
}

fn remove(id: &str) -> [Change; 1] {
    [Change::RemoveNetwork { id: id.into() }]
}

#[test]
fn networks_share_no_id_name_vxlan_id_or_address() {
    let mut f = fixture();
    for (id, name, vni, subnet, why) in [
        ("a", "new", 3, "10.0.3.0/24", "network a already exists"),
        ("c", "front", 3, "10.0.3.0/24", "front"),
        ("c", "new", 2, "10.0.3.0/24", "same VXLAN ID"),
        ("c", "new", 3, "10.0.0.0/16", "overlap"),
        ("c", "new", 3, "10.0.2.128/25", "overlap"),
    ] {
        f.assert_refused([network(id, name, vni, subnet)], why);
    }
    assert_eq!(f.store.networks().len(), 2);
    assert_eq!(
        f.store.find_network("back").ok(),
        f.store.network(&"b".into())
    );
    assert_eq!(f.store.network_by_name("back").unwrap().vni, 2);
    f.must_apply(remove("a"));
    assert!(f.dirty().room, "what waits for a subnet is retried");
    f.assert_refused(remove("a"), "network a not found");
    f.must_apply([network("c", "front", 1, "10.0.1.0/24")]);
}

#[test]
fn an_address_is_in_its_subnet_and_has_one_owner() {
    type Take = fn(Attachment) -> Change;
    let owners: [(Take, AddressOwner); 4] = [
        (of_task, AddressOwner::Task("t".into())),
        (of_service, AddressOwner::Service("s".into())),
        (of_host, AddressOwner::Node("n1".into())),
        (
            of_container,
            AddressOwner::StandaloneContainer("n1".into(), "c".into()),
        ),
    ];
    for (take, owner) in &owners {
        let mut f = fixture();
        f.assert_refused([take(on("x", "10.0.1.5"))], "network x not found");
        for gateway_or_foreign in ["10.0.1.1", "10.0.2.5"] {
            f.assert_refused([take(on("a", gateway_or_foreign))], "does not belong");
        }
        f.must_apply([take(on("a", "10.0.1.5")), of_host(on("b", "10.0.2.5"))]);
        let (a, address) = ("a".into(), [10, 0, 1, 5].into());
        assert_eq!(f.store.address_owner(&a, address), Some(owner));
        assert_eq!(Vec::from_iter(f.store.taken_on(&a)), [(address, owner)]);
        for (take, _) in owners.iter().filter(|(_, other)| other != owner) {
            f.assert_refused([take(on("a", "10.0.1.5"))], "already in use");
        }
        f.must_apply(match owner {
            AddressOwner::Task(_) => vec![set_state("t", TaskState::Rejected)],
            _ => vec![take(on("a", "10.0.1.5")), take(on("a", "10.0.1.6"))],
        });
        assert_eq!(f.store.address_owner(&a, address), None);
    }
}

#[test]
fn a_task_gets_its_addresses_once_as_it_becomes_pending() {
    let mut f = fixture();
    f.assert_refused(
        [attach(on("a", "10.0.1.5"), TaskState::Running)],
        "only be set once",
    );
    f.must_apply([of_task(on("a", "10.0.1.5"))]);
    f.assert_refused([of_task(on("a", "10.0.1.6"))], "only be set once");
}

#[test]
fn a_network_is_removed_once_nothing_that_is_meant_to_run_needs_it() {
    let mut f = fixture();
    f.must_apply([of_task(on("a", "10.0.1.5")), of_host(on("a", "10.0.1.6"))]);
    assert!(f.store.is_meant_to_run(&"t".into()));
    f.assert_refused(remove("a"), "in use");
    f.must_apply([
        set_desired("t", DesiredState::Shutdown),
        of_container(on("a", "10.0.1.7")),
    ]);
    assert!(!f.store.is_meant_to_run(&"t".into()));
    f.assert_refused(remove("a"), "in use");
    f.change_node("n1", Availability::Active, NodeState::Down);
    f.must_apply(remove("a"));

    f.must_apply([of_service(on("b", "10.0.2.5"))]);
    f.assert_refused(remove("b"), "in use");
    f.must_apply([endpoint("s", 1, vec![], vec![])]);
    let joins = NetworkAttachment {
        target: "b".into(),
        ..Default::default()
    };
    f.update(RevisionCause::Update, |s| {
        Arc::make_mut(&mut s.task).networks.push(joins)
    });
    f.assert_refused(remove("b"), "in use");
    f.assert_refused([of_service(on("b", "10.0.2.5"))], "no longer has");
}

#[test]
fn a_standalone_container_needs_an_attachable_network_and_leaves_with_its_node() {
    let mut f = fixture();
    f.assert_refused([of_container(on("b", "10.0.2.5"))], "not attachable");
    f.assert_refused(
        [container("c", "x", on("a", "10.0.1.5"))],
        "node x not found",
    );
    f.must_apply([of_container(on("a", "10.0.1.5"))]);
    f.assert_refused(
        [container("c", "n2", on("a", "10.0.1.6"))],
        "another node has",
    );
    let left = |f: &Fixture| {
        Vec::from_iter(
            f.store
                .network(&"a".into())
                .unwrap()
                .standalone_containers
                .keys()
                .cloned(),
        )
    };
    f.must_apply([
        container("d", "n2", on("a", "10.0.1.6")),
        Change::RemoveNode { id: "n2".into() },
    ]);
    assert_eq!(left(&f), ["c"]);
    f.must_apply([Change::RemoveStandaloneContainer {
        network: "a".into(),
        container: "c".into(),
    }]);
    assert!(left(&f).is_empty());
}

#[test]
fn an_ingress_port_has_one_service_and_a_host_port_any_number() {
    let mut f = fixture();
    f.must_apply([Change::CreateService {
        id: "o".into(),
        spec: spec("other"),
    }]);
    let other = f.store.index();
    let publish = |id, version, published, mode| {
        let port = Port {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: 80,
            published,
            mode,
            address: None,
        };
        [endpoint(id, version, vec![], vec![port])]
    };
    f.must_apply(publish("s", 1, 80, PublishMode::Ingress));
    f.must_apply(publish("s", 1, 80, PublishMode::Ingress));
    f.assert_refused(
        publish("o", other, 80, PublishMode::Ingress),
        "the same port",
    );
    f.must_apply(publish("o", other, 80, PublishMode::Host));
    assert_eq!(f.store.publisher(Protocol::Tcp, 80), Some(&"s".into()));
    f.must_apply(publish("s", 1, 81, PublishMode::Ingress));
    f.must_apply(publish("o", other, 80, PublishMode::Ingress));
}
