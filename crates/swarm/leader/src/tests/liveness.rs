//! Nodes that fall silent, alone and together.

mod deadlines;

use super::*;
use model::node::Away;

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn silence(harness: &mut Harness, nodes: &[&str]) {
    for id in nodes {
        harness.agents.get_mut(*id).expect("it exists").silent = true;
    }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn a_minority_of_silent_nodes_is_marked_down_and_its_tasks_move() {
    let mut harness = Harness::new(&NODES);
    let web = harness.create(replicated("web", 10));
    harness.settle();
    silence(&mut harness, &["a", "b"]);
    harness.advance(seconds(3));
    assert_eq!(harness.state("a"), NodeState::Down);
    assert_eq!(harness.state("b"), NodeState::Down);
    harness.advance(seconds(3));
    let spread = harness.spread(&web);
    assert_eq!(spread.values().sum::<usize>(), 10 + 4 - 4, "{spread:?}");
    assert!(!spread.contains_key("a") && !spread.contains_key("b"));
}

#[test]
fn a_mass_loss_evicts_no_tasks_before_the_delay() {
    let mut harness = Harness::new(&NODES);
    let web = harness.create(replicated("web", 10));
    harness.settle();
    let before = harness.running(&web);
    silence(&mut harness, &["a", "b", "c"]);
    harness.advance(seconds(10));
    for id in ["a", "b", "c"] {
        assert_eq!(harness.state(id), NodeState::Disconnected, "{id}");
    }
    assert_eq!(harness.running(&web), before, "nothing moves");
    harness.advance(seconds(25));
    for id in ["a", "b", "c"] {
        assert_eq!(harness.state(id), NodeState::Down, "{id}");
    }
    let spread = harness.spread(&web);
    assert_eq!(spread.keys().collect::<Vec<_>>(), ["d", "e"]);
}

#[test]
fn nodes_that_come_back_within_the_delay_keep_their_tasks() {
    let mut harness = Harness::new(&NODES);
    let web = harness.create(replicated("web", 10));
    harness.settle();
    let before = harness.running(&web);
    silence(&mut harness, &["a", "b", "c", "d"]);
    harness.advance(seconds(20));
    for id in ["a", "b", "c", "d"] {
        harness.agents.get_mut(id).expect("it exists").silent = false;
        harness.connect(&id.into());
    }
    harness.settle();
    harness.advance(seconds(40));
    for id in NODES {
        assert_eq!(harness.state(id), NodeState::Ready, "{id}");
    }
    assert_eq!(harness.running(&web), before);
}

#[test]
fn staggered_heartbeat_deadlines_count_as_one_mass_loss() {
    let mut harness = Harness::new(&NODES);
    harness.advance(seconds(5));
    // The link fails just after two of four nodes sent a heartbeat, so their deadlines are half a second apart.
    silence(&mut harness, &["a", "b"]);
    harness.advance(Duration::from_millis(500));
    silence(&mut harness, &["c"]);
    harness.advance(seconds(10));
    for id in ["a", "b", "c"] {
        assert_eq!(harness.state(id), NodeState::Disconnected, "{id}");
    }
}

#[test]
fn two_of_three_nodes_are_not_a_mass_loss() {
    let mut harness = Harness::new(&["a", "b", "c"]);
    silence(&mut harness, &["a", "b"]);
    harness.advance(seconds(4));
    assert_eq!(harness.state("a"), NodeState::Down);
    assert_eq!(harness.state("b"), NodeState::Down);
}

#[test]
fn a_majority_that_misses_the_new_leader_is_a_mass_loss() {
    let mut harness = Harness::new(&NODES);
    let web = harness.create(replicated("web", 10));
    harness.settle();
    let before = harness.running(&web);
    harness.step(Input::LostLeadership);
    harness.leader = Leader::new(Limits::default());
    harness.step(Input::BecameLeader);
    for id in ["a", "b"] {
        harness.connect(&id.into());
    }
    silence(&mut harness, &["c", "d", "e"]);
    harness.advance(seconds(10));
    assert_eq!(harness.state("c"), NodeState::Disconnected);
    assert_eq!(harness.running(&web), before);
    harness.advance(seconds(30));
    assert_eq!(harness.state("c"), NodeState::Down);
}

#[test]
fn an_evicted_task_reports_the_reason() {
    let mut harness = Harness::new(&["a", "b"]);
    let on_a = changed(&replicated("web", 2), |task| {
        let placement = task.placement.get_or_insert_default();
        placement.constraints = vec!["node.labels.disk != full".into()];
    });
    let web = harness.create(on_a);
    harness.settle();
    assert_eq!(harness.spread(&web).len(), 2);
    let node = harness.store.node(&"a".into()).unwrap().clone();
    harness
        .execute(Write::UpdateNode {
            id: "a".into(),
            version: node.meta.version,
            spec: NodeSpec {
                labels: [("disk".into(), "full".into())].into(),
                ..node.spec.clone()
            },
        })
        .unwrap();
    harness.settle();
    assert_eq!(harness.spread(&web), BTreeMap::from([("b".into(), 2)]));
    let left: Vec<_> = harness
        .store
        .tasks_on_node(&"a".into())
        .map(|task| (task.status.state, task.status.error.clone()))
        .collect();
    let why = "assigned node no longer meets constraints".to_owned();
    assert_eq!(left, [(TaskState::Shutdown, why)]);
}

/// Nodes that stop their tasks a minute after their daemon exits, and whose hosts respond to probes.
fn with_absence_limit(nodes: &[&str]) -> Harness {
    let mut harness = Harness::new(nodes);
    harness.absence_limit = Some(seconds(60));
    harness.answering = nodes.iter().map(|id| NodeId::from(*id)).collect();
    for id in nodes {
        harness.connect(&(*id).into());
    }
    harness.settle();
    harness
}

/// Sends the announcement that an agent makes before its process or its host shuts down.
fn leave(harness: &mut Harness, id: &str, away: Away) {
    let node = NodeId::from(id);
    let session = harness.agents[&node].session.expect("a session");
    harness.step(Input::Leaves {
        node,
        session,
        away,
    });
    harness.settle();
}

/// The process is killed: its connections are closed by the kernel.
fn kill(harness: &mut Harness, id: &str) {
    let node = NodeId::from(id);
    let session = harness.agents.get_mut(&node).and_then(|a| a.session.take());
    let session = session.expect("a session");
    harness.step(Input::SessionClosed { node, session });
    harness.settle();
}

fn change_leader(harness: &mut Harness, connects: &[&str]) {
    harness.step(Input::LostLeadership);
    harness.leader = Leader::new(Limits::default());
    harness.step(Input::BecameLeader);
    for id in connects {
        harness.connect(&(*id).into());
    }
    harness.settle();
}

fn message(harness: &Harness, id: &str) -> String {
    let node = harness.store.node(&NodeId::from(id)).expect("it exists");
    node.status.message.clone()
}

#[test]
fn tasks_of_a_daemon_that_is_gone_move_only_once_their_host_has_stopped_them() {
    for killed in [false, true] {
        let mut harness = with_absence_limit(&["a", "b", "c"]);
        let web = harness.create(replicated("web", 6));
        harness.settle();
        let before = harness.running(&web);
        match killed {
            false => leave(&mut harness, "a", Away::Daemon),
            true => kill(&mut harness, "a"),
        }
        assert_eq!(
            harness.agents[&NodeId::from("a")].session,
            None,
            "the daemon may exit"
        );
        assert_eq!(harness.state("a"), NodeState::Disconnected);
        let status_message = message(&harness, "a");
        assert!(
            status_message.contains("unless it is back within 60 s"),
            "{status_message}"
        );
        // A minute, and ten seconds of grace.
        harness.advance(seconds(71));
        assert_eq!(harness.running(&web), before, "killed: {killed}");
        harness.advance(seconds(6));
        assert_eq!(harness.state("a"), NodeState::Down);
        let spread = harness.spread(&web);
        assert_eq!(spread.get("b").zip(spread.get("c")), Some((&3, &3)));
    }
}

#[test]
fn a_daemon_that_is_back_in_time_keeps_its_tasks() {
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    let before = harness.running(&web);
    leave(&mut harness, "a", Away::Daemon);
    harness.advance(seconds(50));
    harness.connect(&"a".into());
    harness.settle();
    assert_eq!(harness.state("a"), NodeState::Ready);
    harness.advance(seconds(100));
    assert_eq!(harness.running(&web), before);
}

#[test]
fn a_new_leader_keeps_the_remaining_time() {
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    let before = harness.running(&web);
    leave(&mut harness, "a", Away::Daemon);
    harness.advance(seconds(40));
    change_leader(&mut harness, &["b", "c"]);
    harness.advance(seconds(31));
    assert_eq!(harness.running(&web), before);
    harness.advance(seconds(6));
    assert_eq!(harness.state("a"), NodeState::Down);
}

#[test]
fn a_host_that_answers_the_new_leader_keeps_its_tasks() {
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    let before = harness.running(&web);
    // The leader's own daemon was killed, so no manager recorded that.
    change_leader(&mut harness, &["b", "c"]);
    harness.agents.get_mut("a").expect("it exists").session = None;
    harness.advance(seconds(60));
    assert_eq!(harness.state("a"), NodeState::Disconnected);
    assert_eq!(harness.running(&web), before);
    // Its host is down too.
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    harness.answering.remove(&NodeId::from("a"));
    change_leader(&mut harness, &["b", "c"]);
    harness.agents.get_mut("a").expect("it exists").session = None;
    harness.advance(seconds(5));
    assert_eq!(harness.state("a"), NodeState::Down);
}

#[test]
fn a_host_that_fails_after_its_daemon_is_down_immediately() {
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    leave(&mut harness, "a", Away::Daemon);
    harness.advance(seconds(10));
    assert_eq!(harness.state("a"), NodeState::Disconnected);
    harness.answering.remove(&NodeId::from("a"));
    harness.advance(seconds(3));
    assert_eq!(harness.state("a"), NodeState::Down);
    assert_eq!(
        message(&harness, "a"),
        "nothing on its host answers any more, after its daemon had ended"
    );
    assert_eq!(harness.running(&web).len(), 6);
    // Both go down at the same moment, and the kernel closes the connection.
    harness.answering.remove(&NodeId::from("b"));
    kill(&mut harness, "b");
    harness.advance(seconds(3));
    assert_eq!(harness.state("b"), NodeState::Down);
}

#[test]
fn tasks_leave_a_host_that_shuts_down_as_they_stop() {
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    leave(&mut harness, "a", Away::Host);
    let spread = harness.spread(&web);
    assert_eq!(
        spread.get("b").zip(spread.get("c")),
        Some((&3, &3)),
        "{spread:?}"
    );
    assert!(message(&harness, "a").contains("tasks are stopped there"));
    assert_eq!(harness.state("a"), NodeState::Disconnected);
    // All of its tasks have stopped.
    leave(&mut harness, "a", Away::Daemon);
    assert_eq!(harness.state("a"), NodeState::Down);
    assert_eq!(
        harness.agents[&NodeId::from("a")].session,
        None,
        "the daemon may exit"
    );
    harness.connect(&"a".into());
    harness.settle();
    assert_eq!(harness.state("a"), NodeState::Ready);
}

#[test]
fn the_heartbeat_period_sets_the_silence_timeout() {
    let mut harness = Harness::new(&["a", "b", "c"]);
    // 5 s is the default that Docker's CLI sends.
    for (period, alive, dead) in [(5, 1, 3), (10, 28, 31), (1, 2, 4)] {
        let cluster = harness.store.cluster().expect("it exists").clone();
        harness
            .execute(Write::UpdateCluster {
                version: cluster.meta.version,
                spec: ClusterSpec {
                    heartbeat_period: seconds(period),
                    ..cluster.spec.clone()
                },
                rotate_worker_token: false,
                rotate_manager_token: false,
            })
            .unwrap();
        harness.advance(seconds(1));
        silence(&mut harness, &["a"]);
        harness.advance(seconds(alive));
        assert_eq!(harness.state("a"), NodeState::Ready, "period {period}");
        harness.advance(seconds(dead - alive));
        assert_eq!(harness.state("a"), NodeState::Down, "period {period}");
        harness.agents.get_mut("a").expect("it exists").silent = false;
        harness.connect(&"a".into());
        harness.settle();
    }
}

/// Like `with_absence_limit`, with supervisors that accept connections on a presence port.
fn supervised(nodes: &[&str]) -> Harness {
    let mut harness = with_absence_limit(nodes);
    harness.presence_port = Some(7946);
    harness.supervised = harness.answering.clone();
    for id in nodes {
        harness.connect(&(*id).into());
    }
    harness.settle();
    harness
}

fn presence(harness: &Harness, id: &str) -> Option<u16> {
    let node = harness.store.node(&NodeId::from(id)).expect("it exists");
    node.status.presence_port
}

#[test]
fn a_host_without_daemon_and_supervisor_is_down_immediately() {
    let mut harness = supervised(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    let before = harness.running(&web);
    assert_eq!(presence(&harness, "a"), Some(7946));
    // Kill only the daemon.
    kill(&mut harness, "a");
    harness.advance(seconds(30));
    assert_eq!(harness.state("a"), NodeState::Disconnected);
    assert_eq!(harness.running(&web), before);
    // Now kill the supervisor too. The kernel refuses connections.
    harness.supervised.remove(&NodeId::from("a"));
    harness.advance(seconds(3));
    assert_eq!(harness.state("a"), NodeState::Down);
    assert_eq!(harness.running(&web).len(), 6);
    // A leader that the node never connected to also detects it.
    change_leader(&mut harness, &["c"]);
    harness.agents.get_mut("b").expect("it exists").session = None;
    harness.advance(seconds(6));
    assert_eq!(harness.state("b"), NodeState::Disconnected);
    harness.supervised.remove(&NodeId::from("b"));
    harness.advance(seconds(3));
    assert_eq!(harness.state("b"), NodeState::Down);
}

#[test]
fn a_refused_probe_counts_only_if_the_port_responded_before() {
    let mut harness = with_absence_limit(&["a", "b", "c"]);
    let web = harness.create(replicated("web", 6));
    harness.settle();
    let before = harness.running(&web);
    // A firewall refuses connections on the host's behalf.
    harness.presence_port = Some(7946);
    harness.connect(&"a".into());
    harness.settle();
    assert_eq!(presence(&harness, "a"), None);
    kill(&mut harness, "a");
    harness.advance(seconds(60));
    assert_eq!(harness.state("a"), NodeState::Disconnected);
    assert_eq!(harness.running(&web), before);
}

#[test]
fn the_presence_port_is_cleared_when_the_node_reports_another() {
    let mut harness = supervised(&["a"]);
    harness.supervised.clear();
    for port in [Some(50_000), None] {
        harness.presence_port = port;
        harness.connect(&"a".into());
        harness.settle();
        assert_eq!(presence(&harness, "a"), None);
    }
}

#[test]
fn the_presence_port_is_verified_again_at_a_new_address() {
    let mut harness = supervised(&["a"]);
    for (addr, expected) in [("10.0.0.2", Some(7946)), ("10.0.0.3", None)] {
        harness.addr = addr;
        harness.connect(&"a".into());
        harness.settle();
        assert_eq!(presence(&harness, "a"), expected);
        harness.supervised.clear();
    }
}
