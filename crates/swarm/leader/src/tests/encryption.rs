//! The stages of encryption, and what else needs all nodes to be new.

use super::routing::{cut_power, elect, newest};
use super::*;
use model::Availability;
use model::encryption::Choice;
use model::encryption::Encryption::{self, Accepting, Off, On, Sending};

fn set(h: &mut Harness, encrypt: bool) -> Result<Written, ControlError> {
    let cluster = h.store.cluster().unwrap();
    let (version, spec) = (
        cluster.meta.version,
        ClusterSpec {
            encrypt,
            ..cluster.spec.clone()
        },
    );
    let written = h.execute(Write::UpdateCluster {
        version,
        spec,
        rotate_worker_token: false,
        rotate_manager_token: false,
    });
    h.settle();
    written
}

/// Returns the swarm's stage after a node's report.
fn report(h: &mut Harness, node: &str, encryption: Encryption, spare_works: bool) -> Encryption {
    let status = RouterStatus {
        encryption,
        spare_works,
        ..RouterStatus::default()
    };
    h.step(Input::RouterStatus {
        node: node.into(),
        session: h.session(node),
        status,
    });
    h.settle();
    h.store.encryption()
}

#[test]
fn each_stage_waits_for_all_live_hosts_and_traffic_moves_only_to_tunnels_that_work() {
    let mut h = newest(&["a", "b"]);
    set(&mut h, true).unwrap();
    let ingress = h.store.networks().next().unwrap().id.clone();
    assert!(h.execute(Write::RemoveNetwork(ingress)).is_err());
    assert_eq!(report(&mut h, "a", Accepting, true), Accepting);
    assert_eq!(report(&mut h, "b", Off, true), Accepting);
    assert_eq!(report(&mut h, "b", Accepting, false), Accepting);
    assert_eq!(report(&mut h, "b", Accepting, true), Sending);
    elect(&mut h);
    h.connect(&"a".into());
    assert_eq!(report(&mut h, "a", Sending, false), Sending);
    cut_power(&mut h, "b");
    h.advance(Duration::from_secs(120));
    assert_eq!(h.store.encryption(), On);
    let facts = h.agents["a"].facts.values();
    let encrypted = facts.filter(|fact| match fact {
        Fact::Network(it) => it.spec.is_encrypted(),
        Fact::Member(it) => it.tunnel_key.is_some(),
        Fact::Service(_) => false,
    });
    assert_eq!(encrypted.count(), 3);

    set(&mut h, false).unwrap();
    assert_eq!(report(&mut h, "a", Sending, false), Sending);
    assert_eq!(report(&mut h, "a", Sending, true), Accepting);
    assert_eq!(report(&mut h, "a", Accepting, false), Off);
}

const PUBLIC: &str = "203.0.113.7";

/// Connects a node from this address, after its join if it is new.
fn connect_from(h: &mut Harness, id: &str, addr: &'static str) {
    if h.store.node(&id.into()).is_none() {
        let description = None;
        let new = Node {
            description,
            ..node(id)
        };
        h.write(vec![Change::CreateNode(Box::new(new))]);
    }
    h.upgraded.insert(id.into());
    h.addr = addr;
    h.connect(&id.into());
    h.settle();
}

fn decline(h: &mut Harness) {
    let cluster = h.store.cluster().unwrap();
    let (if_version, mut spec) = (cluster.meta.version, cluster.spec.clone());
    spec.encrypt = false;
    spec.set_encryption_choice(Some(Choice::Declined));
    h.write(vec![Change::UpdateCluster {
        if_version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    h.settle();
}

fn availability(h: &Harness, id: &str) -> Availability {
    h.store.node(&id.into()).unwrap().spec.availability
}

#[test]
fn a_public_node_that_joins_gets_no_task_before_traffic_is_encrypted() {
    let mut h = newest(&["a"]);
    let everywhere = h.create(spec("agent", Mode::Global));
    connect_from(&mut h, "b", "10.0.0.2");
    assert_eq!(
        (h.store.encryption(), h.running(&everywhere).len()),
        (Off, 2)
    );
    connect_from(&mut h, "c", PUBLIC);
    for node in ["a", "b"] {
        assert_eq!(report(&mut h, node, Accepting, true), Accepting);
    }
    h.advance(Duration::from_secs(600));
    assert_eq!(h.running(&everywhere).len(), 2);
    assert_eq!(report(&mut h, "c", Accepting, true), Sending);
    assert_eq!(h.running(&everywhere).len(), 3);
    assert!(h.store.nodes().all(|it| it.spec == NodeSpec::default()));
}

#[test]
fn a_public_node_that_joins_gets_no_task_while_a_node_cannot_encrypt() {
    let mut h = newest(&["a"]);
    let everywhere = h.create(spec("agent", Mode::Global));
    h.without_tunnel_key.insert("b".into());
    connect_from(&mut h, "b", PUBLIC);
    h.advance(Duration::from_secs(600));
    assert_eq!(h.store.encryption(), Off);
    assert_eq!(h.running(&everywhere).len(), 1);
    decline(&mut h);
    assert_eq!(availability(&h, "b"), Availability::Active);
}

#[test]
fn an_operator_who_turns_encryption_off_is_obeyed() {
    let mut h = newest(&["a"]);
    connect_from(&mut h, "b", PUBLIC);
    assert_eq!(availability(&h, "b"), Availability::Pause);
    decline(&mut h);
    assert_eq!(availability(&h, "b"), Availability::Active);
    report(&mut h, "a", Accepting, false);
    assert_eq!(report(&mut h, "b", Accepting, false), Off);
    connect_from(&mut h, "c", PUBLIC);
    h.advance(Duration::from_secs(60));
    assert_eq!(h.store.encryption(), Off);
    assert_eq!(availability(&h, "c"), Availability::Active);
}

#[test]
fn an_upgraded_swarm_with_a_closed_port_keeps_its_plain_tunnels_through_a_reboot() {
    let mut h = super::routing::current(&["a", "b"]);
    h.create(spec("agent", Mode::Global));
    h.settle();
    connect_from(&mut h, "b", PUBLIC);
    h.advance(Duration::from_secs(10));
    assert_eq!(h.store.encryption(), Off, "a hold changes nothing");

    let format = model::feature::Release::CURRENT.format();
    h.write(vec![Change::RaiseFormat { format }]);
    h.advance(Duration::from_secs(10));
    assert_eq!(report(&mut h, "b", Accepting, false), Accepting);
    assert_eq!(availability(&h, "b"), Availability::Active);
    cut_power(&mut h, "b");
    h.advance(Duration::from_secs(600));
    assert_eq!(h.state("b"), NodeState::Down);
    assert_eq!(report(&mut h, "a", Accepting, true), Accepting);
    h.advance(Duration::from_secs(24 * 3600));
    assert_eq!(h.store.encryption(), Sending);
}
