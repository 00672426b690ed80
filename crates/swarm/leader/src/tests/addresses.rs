//! Which node holds a floating address, and when it moves.

mod assignment;
mod jobs;
mod planned;
mod serving;
mod witnesses;

use super::routing::{
    SITE, agent, current, cut_power, edit_node, elect, limit_routers, report_router, routed,
};
use super::*;
use model::Availability;
use model::address::{AddressSpec, FloatingAddress};
use model::node::Away;
use model::routing::RoutingChange;

const ADDRESS: &str = "192.0.2.10/24";
const SECOND: Duration = Duration::from_secs(1);

fn add(h: &mut Harness, address: &str, edit: impl FnOnce(&mut AddressSpec)) {
    let mut new = FloatingAddress::default();
    new.spec.address = address.parse().unwrap();
    edit(&mut new.spec);
    h.write(crate::addresses::moved(&h.store, &new, None, "", h.now));
    h.settle();
}

/// Three nodes, of which `a` holds the address.
fn held() -> Harness {
    let mut h = current(&["a", "b", "c"]);
    add(&mut h, ADDRESS, |_| {});
    h.advance(SECOND);
    assert_eq!(holder(&h), "a");
    h
}

/// As [`held`], with a route whose tasks are on `c`.
fn site() -> (Harness, ServiceId) {
    let mut h = held();
    let web = h.create(changed(&routed("web", 2, SITE), |task| {
        task.placement.get_or_insert_default().constraints = vec!["node.id==c".into()];
    }));
    h.advance(SECOND);
    assert_eq!((h.running(&web).len(), holder(&h)), (2, "a".into()));
    (h, web)
}

fn request(write: model::routing::RoutingWrite) -> Write {
    Write::Routing(Box::new(write))
}

fn move_to(h: &mut Harness, node: &str) {
    let (address, to) = (address(h).spec.address.addr(), Some(node.into()));
    let write = model::routing::RoutingWrite::MoveAddress { address, to };
    h.execute(request(write)).unwrap();
}

fn address(h: &Harness) -> FloatingAddress {
    h.store.cluster().unwrap().routing.addresses[0].clone()
}

fn holder(h: &Harness) -> String {
    address(h)
        .holder
        .map(|it| it.to_string())
        .unwrap_or_default()
}

/// The nodes that were told to hold the address.
fn told(h: &Harness) -> Vec<&str> {
    let key = RoutingKey::Address(address(h).spec.address.addr());
    let agents = h.agents.iter().filter(
        |(_, it)| matches!(it.items.get(&key), Some(RoutingItem::Address(it)) if it.is_held()),
    );
    agents.map(|(id, _)| id.as_str()).collect()
}

fn come_back(h: &mut Harness, node: &str) {
    agent(h, node).silent = false;
    h.answering.insert(node.into());
    h.supervised.insert(node.into());
    h.connect(&node.into());
    h.advance(SECOND);
}

fn kill_daemon(h: &mut Harness, node: &str) {
    let session = agent(h, node).session.take().unwrap();
    let node = node.into();
    h.step(Input::SessionClosed { node, session });
}

/// Checks that the address leaves its holder after exactly this time.
fn moves_after(h: &mut Harness, time: Duration) {
    let (before, moment) = (holder(h), Duration::from_millis(1));
    h.advance(time - moment);
    assert_eq!(holder(h), before);
    h.advance(moment);
    assert!(
        ![before, String::new()].contains(&holder(h)),
        "{:?}",
        address(h)
    );
}

#[test]
fn addresses_are_spread_and_only_their_holders_are_told() {
    let mut h = held();
    for other in ["192.0.2.11/24", "192.0.2.12/24", "2001:db8::1/64"] {
        add(&mut h, other, |_| {});
    }
    let counts = |h: &Harness| ["a", "b", "c"].map(|node| h.agents[node].items.len());
    assert_eq!((counts(&h), told(&h)), ([2, 1, 1], vec!["a"]));
    edit_node(&mut h, "a", |spec| spec.availability = Availability::Drain);
    assert_eq!(counts(&h), [0, 2, 2]);
    assert_eq!(address(&h).reason, "node host-a was drained");
    let removal = RoutingChange::RemoveAddress("2001:db8::1".parse().unwrap());
    h.write(vec![Change::Routing(Box::new(removal))]);
    assert_eq!(counts(&h), [0, 2, 1]);
}

#[test]
fn it_moves_two_seconds_after_a_power_cut_and_never_back() {
    let mut h = held();
    // From its third loss on, a node is declared down much later.
    for pass in 0..6 {
        let lost = holder(&h);
        cut_power(&mut h, &lost);
        moves_after(&mut h, 2 * SECOND);
        assert_eq!(address(&h).generation, pass + 2);
        let next = holder(&h);
        h.advance(10 * SECOND);
        come_back(&mut h, &lost);
        assert_eq!((told(&h), holder(&h)), (vec![next.as_str()], next.clone()));
    }
}

#[test]
fn it_moves_when_most_nodes_are_lost_with_its_holder() {
    let mut h = current(&["a", "b", "c", "d", "e"]);
    add(&mut h, ADDRESS, |_| {});
    h.advance(SECOND);
    ["a", "b", "c"].iter().for_each(|it| cut_power(&mut h, it));
    moves_after(&mut h, 2 * SECOND);
    assert_eq!(
        (holder(&h), h.state("a")),
        ("d".into(), NodeState::Disconnected)
    );
}

#[test]
fn it_stays_without_a_daemon_until_the_absence_limit() {
    let mut h = held();
    kill_daemon(&mut h, "a");
    h.advance(30 * SECOND);
    come_back(&mut h, "a");
    assert_eq!((address(&h).generation, told(&h)), (1, vec!["a"]));
    kill_daemon(&mut h, "a");
    moves_after(&mut h, 60 * SECOND);
}

#[test]
fn it_moves_when_a_host_without_a_daemon_loses_power() {
    let mut h = held();
    kill_daemon(&mut h, "a");
    h.advance(10 * SECOND);
    cut_power(&mut h, "a");
    moves_after(&mut h, SECOND);
}

#[test]
fn probes_for_an_address_do_not_keep_a_node_without_a_supervisor_up() {
    let mut h = held();
    kill_daemon(&mut h, "a");
    h.supervised.remove("a");
    h.advance(3 * SECOND);
    assert_eq!((h.state("a"), holder(&h)), (NodeState::Down, "b".into()));
}

#[test]
fn it_stays_with_a_slow_daemon_and_after_an_election() {
    let mut h = held();
    agent(&mut h, "a").silent = true;
    h.advance(10 * SECOND);
    elect(&mut h);
    h.connect(&"b".into());
    h.advance(20 * SECOND);
    assert_eq!(address(&h).generation, 1);
}

#[test]
fn a_new_leader_moves_it_after_a_second_or_with_the_first_session() {
    let mut h = held();
    cut_power(&mut h, "a");
    elect(&mut h);
    h.connect(&"c".into());
    moves_after(&mut h, SECOND);
    assert_eq!(address(&h).reason, "node host-a does not answer");

    cut_power(&mut h, "c");
    elect(&mut h);
    h.advance(2 * SECOND);
    assert_eq!(holder(&h), "c");
    h.connect(&"b".into());
    h.settle();
    assert_eq!(holder(&h), "b");
}

#[test]
fn probes_that_never_got_through_or_never_ended_prove_nothing() {
    for is_firewalled in [true, false] {
        let mut h = held();
        cut_power(&mut h, "a");
        if is_firewalled {
            (h.presence_port, agent(&mut h, "a").silent) = (None, false);
            h.connect(&"a".into());
            h.settle();
        }
        h.probes_hang = !is_firewalled;
        elect(&mut h);
        h.connect(&"b".into());
        h.advance(3 * SECOND);
        assert_eq!(holder(&h), "a");
    }
}

#[test]
fn it_leaves_a_host_that_shuts_down_or_is_removed_at_once() {
    let mut h = held();
    for (node, away, next) in [("a", Away::Daemon, "a"), ("a", Away::Host, "b")] {
        h.connect(&node.into());
        h.step(Input::Leaves {
            node: node.into(),
            session: h.session(node),
            away,
        });
        h.settle();
        assert_eq!(holder(&h), next);
    }
    h.write(vec![Change::RemoveNode { id: "b".into() }]);
    h.settle();
    assert_eq!(
        (holder(&h), address(&h).reason),
        ("c".into(), "node b was removed".into())
    );
}

#[test]
fn constraints_bind_and_a_lesser_node_is_better_than_none() {
    let mut h = current(&["a", "b"]);
    add(&mut h, ADDRESS, |it| {
        it.constraints = vec!["node.labels.edge==1".into()]
    });
    assert!(address(&h).reason.starts_with("no node matches"));
    let edge = |availability| {
        move |spec: &mut NodeSpec| {
            spec.labels.insert("edge".into(), "1".into());
            spec.availability = availability;
        }
    };
    for (node, availability, expected) in [
        ("b", Availability::Drain, "b"),
        ("a", Availability::Drain, "b"),
        ("a", Availability::Pause, "a"),
        ("b", Availability::Active, "a"),
    ] {
        edit_node(&mut h, node, edge(availability));
        assert_eq!(told(&h), [expected], "{node} {availability:?}");
    }
    let other = crate::addresses::choose(&h.store, &address(&h), Some(&"b".into()));
    assert_eq!(other, Some("a".into()));
    edit_node(&mut h, "a", |spec| spec.labels.clear());
    assert_eq!(told(&h), ["b"]);
}

#[test]
fn it_needs_a_working_router_while_there_are_routes() {
    let mut h = held();
    limit_routers(&mut h, "node.id!=a");
    assert_eq!(holder(&h), "a");
    h.create(routed("web", 1, SITE));
    h.settle();
    for (node, expected) in [("b", "c"), ("c", "c")] {
        assert_eq!(holder(&h), node);
        agent(&mut h, node).router_fails = true;
        report_router(&mut h, node);
        assert_eq!(told(&h), [expected]);
    }
    agent(&mut h, "b").router_fails = false;
    report_router(&mut h, "b");
    assert_eq!(told(&h), ["b"]);
}

#[test]
fn a_drained_holder_keeps_it_until_another_node_has_reported() {
    let mut h = held();
    elect(&mut h);
    h.connect(&"a".into());
    agent(&mut h, "b").stuck = true;
    h.connect(&"b".into());
    edit_node(&mut h, "a", |spec| spec.availability = Availability::Drain);
    assert_eq!(holder(&h), "a");
    report_router(&mut h, "b");
    assert_eq!(holder(&h), "b");
}

#[test]
fn an_address_that_no_node_can_hold_tries_each_once() {
    let mut h = current(&["a", "b", "c"]);
    h.agents.values_mut().for_each(|it| it.refuses = true);
    add(&mut h, ADDRESS, |_| {});
    h.advance(10 * SECOND);
    assert_eq!((address(&h).generation, told(&h)), (3, vec!["c"]));
    for refuses in [false, true] {
        assert_eq!(address(&h).reason.starts_with("NOT ACTIVE"), !refuses);
        agent(&mut h, "c").refuses = refuses;
        report_router(&mut h, "c");
    }
    agent(&mut h, "a").refuses = false;
    come_back(&mut h, "a");
    assert_eq!(told(&h), ["a"]);
}

#[test]
fn a_clone_holds_nothing_until_it_is_resumed() {
    let mut h = held();
    let mut snapshot = h.store.snapshot();
    Arc::make_mut(snapshot.cluster.as_mut().unwrap())
        .routing
        .suspended = true;
    h.store = Store::restore(snapshot);
    elect(&mut h);
    h.connect(&"a".into());
    assert!(told(&h).is_empty());
    h.settle();
    assert!(holder(&h).is_empty() && address(&h).reason.contains("clone"));
    h.write(vec![Change::Routing(Box::new(RoutingChange::Resume))]);
    h.settle();
    assert_eq!(told(&h), ["a"]);
}

#[test]
fn the_job_runs_once_on_each_new_holder() {
    let mut h = current(&["a", "b", "c"]);
    let job = h.create(spec("claim", Mode::GlobalJob));
    h.settle();
    add(&mut h, ADDRESS, |it| it.on_move = "claim".into());
    for node in ["a", "b"] {
        let service = h.service(&job).clone();
        assert_eq!(
            service.spec_version,
            h.store.cluster().unwrap().meta.changed
        );
        let run = service.job.map(|it| it.iteration);
        let tasks = h.store.tasks_of_service(&job);
        let tasks = Vec::from_iter(tasks.filter(|it| it.job_iteration == run));
        let [task] = &tasks[..] else {
            panic!("{tasks:?}");
        };
        assert_eq!(
            (task.node.clone(), task.status.state),
            (Some(node.into()), TaskState::Complete)
        );
        let named = format!("STARLING_NODE=host-{node}");
        assert_eq!(
            task.spec.container.env,
            ["STARLING_ADDRESS=192.0.2.10", &named]
        );
        edit_node(&mut h, node, |spec| spec.availability = Availability::Drain);
    }
}

#[test]
fn a_job_that_cannot_run_does_not_block_a_move() {
    let mut h = current(&["a", "b", "c"]);
    add(&mut h, ADDRESS, |it| it.on_move = "claim".into());
    let says = |h: &Harness, node: &str, why: &str| {
        let note = format!("the job claim was not run, because {why}");
        assert!(
            holder(h) == node && address(h).reason.ends_with(&note),
            "{:?}",
            address(h)
        );
    };
    says(&h, "a", "it does not exist");
    h.create(replicated("claim", 0));
    edit_node(&mut h, "a", |spec| spec.availability = Availability::Drain);
    says(&h, "b", "the service of that name is not a job");
}
