//! Nodes that fall silent, alone and together.

use super::*;
use model::node::Away;

const NODES: [&str; 5] = ["a", "b", "c", "d", "e"];

fn silence(lab: &mut Lab, nodes: &[&str]) {
    for id in nodes {
        lab.agents.get_mut(*id).expect("there").silent = true;
    }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

#[test]
fn a_node_that_falls_silent_alone_is_down_and_its_tasks_move() {
    let mut lab = Lab::new(&NODES);
    let web = lab.create(replicated("web", 10));
    lab.settle();
    silence(&mut lab, &["a", "b"]);
    lab.pass(seconds(3));
    assert_eq!(lab.state("a"), NodeState::Down);
    assert_eq!(lab.state("b"), NodeState::Down);
    lab.pass(seconds(3));
    let spread = lab.spread(&web);
    assert_eq!(spread.values().sum::<usize>(), 10 + 4 - 4, "{spread:?}");
    assert!(!spread.contains_key("a") && !spread.contains_key("b"));
}

#[test]
fn most_nodes_silent_at_once_are_not_evicted_before_the_delay() {
    let mut lab = Lab::new(&NODES);
    let web = lab.create(replicated("web", 10));
    lab.settle();
    let before = lab.running(&web);
    silence(&mut lab, &["a", "b", "c"]);
    lab.pass(seconds(10));
    for id in ["a", "b", "c"] {
        assert_eq!(lab.state(id), NodeState::Disconnected, "{id}");
    }
    assert_eq!(lab.running(&web), before, "nothing moves");
    lab.pass(seconds(25));
    for id in ["a", "b", "c"] {
        assert_eq!(lab.state(id), NodeState::Down, "{id}");
    }
    let spread = lab.spread(&web);
    assert_eq!(spread.keys().collect::<Vec<_>>(), ["d", "e"]);
}

#[test]
fn nodes_that_come_back_within_the_delay_keep_their_tasks() {
    let mut lab = Lab::new(&NODES);
    let web = lab.create(replicated("web", 10));
    lab.settle();
    let before = lab.running(&web);
    silence(&mut lab, &["a", "b", "c", "d"]);
    lab.pass(seconds(20));
    for id in ["a", "b", "c", "d"] {
        lab.agents.get_mut(id).expect("there").silent = false;
        lab.connect(&id.into());
    }
    lab.settle();
    lab.pass(seconds(40));
    for id in NODES {
        assert_eq!(lab.state(id), NodeState::Ready, "{id}");
    }
    assert_eq!(lab.running(&web), before);
}

#[test]
fn messages_that_were_due_at_slightly_different_times_are_one_loss() {
    let mut lab = Lab::new(&NODES);
    lab.pass(seconds(5));
    // The link fails just after two of four nodes sent a heartbeat, so their deadlines are half a second apart.
    silence(&mut lab, &["a", "b"]);
    lab.pass(Duration::from_millis(500));
    silence(&mut lab, &["c"]);
    lab.pass(seconds(10));
    for id in ["a", "b", "c"] {
        assert_eq!(lab.state(id), NodeState::Disconnected, "{id}");
    }
}

#[test]
fn two_of_three_nodes_are_not_a_mass_loss() {
    let mut lab = Lab::new(&["a", "b", "c"]);
    silence(&mut lab, &["a", "b"]);
    lab.pass(seconds(4));
    assert_eq!(lab.state("a"), NodeState::Down);
    assert_eq!(lab.state("b"), NodeState::Down);
}

#[test]
fn nodes_that_do_not_find_a_new_leader_are_held_when_they_are_most() {
    let mut lab = Lab::new(&NODES);
    let web = lab.create(replicated("web", 10));
    lab.settle();
    let before = lab.running(&web);
    lab.step(Input::LostLeadership);
    lab.leader = Leader::new(Limits::default());
    lab.step(Input::BecameLeader);
    for id in ["a", "b"] {
        lab.connect(&id.into());
    }
    silence(&mut lab, &["c", "d", "e"]);
    lab.pass(seconds(10));
    assert_eq!(lab.state("c"), NodeState::Disconnected);
    assert_eq!(lab.running(&web), before);
    lab.pass(seconds(30));
    assert_eq!(lab.state("c"), NodeState::Down);
}

#[test]
fn a_task_that_left_its_node_says_why() {
    let mut lab = Lab::new(&["a", "b"]);
    let on_a = changed(&replicated("web", 2), |task| {
        let placement = task.placement.get_or_insert_default();
        placement.constraints = vec!["node.labels.disk != full".into()];
    });
    let web = lab.create(on_a);
    lab.settle();
    assert_eq!(lab.spread(&web).len(), 2);
    let node = lab.store.node(&"a".into()).unwrap().clone();
    lab.ask(Write::UpdateNode {
        id: "a".into(),
        version: node.meta.version,
        spec: NodeSpec {
            labels: [("disk".into(), "full".into())].into(),
            ..node.spec.clone()
        },
    })
    .unwrap();
    lab.settle();
    assert_eq!(lab.spread(&web), BTreeMap::from([("b".into(), 2)]));
    let left: Vec<_> = lab
        .store
        .tasks_on_node(&"a".into())
        .map(|task| (task.status.state, task.status.error.clone()))
        .collect();
    let why = "assigned node no longer meets constraints".to_owned();
    assert_eq!(left, [(TaskState::Shutdown, why)]);
}

/// Nodes that stop their tasks a minute after their daemon exits, and whose hosts respond to probes.
fn minutes(nodes: &[&str]) -> Lab {
    let mut lab = Lab::new(nodes);
    lab.absence_limit = Some(seconds(60));
    lab.answering = nodes.iter().map(|id| NodeId::from(*id)).collect();
    for id in nodes {
        lab.connect(&(*id).into());
    }
    lab.settle();
    lab
}

/// Sends the announcement that an agent makes before its process or its host shuts down.
fn leave(lab: &mut Lab, id: &str, away: Away) {
    let node = NodeId::from(id);
    let session = lab.agents[&node].session.expect("a session");
    lab.step(Input::Leaves {
        node,
        session,
        away,
    });
    lab.settle();
}

/// The process is killed: its connections are closed by the kernel.
fn kill(lab: &mut Lab, id: &str) {
    let node = NodeId::from(id);
    let session = lab.agents.get_mut(&node).and_then(|a| a.session.take());
    let session = session.expect("a session");
    lab.step(Input::SessionClosed { node, session });
    lab.settle();
}

fn another_leader(lab: &mut Lab, connects: &[&str]) {
    lab.step(Input::LostLeadership);
    lab.leader = Leader::new(Limits::default());
    lab.step(Input::BecameLeader);
    for id in connects {
        lab.connect(&(*id).into());
    }
    lab.settle();
}

fn message(lab: &Lab, id: &str) -> String {
    let node = lab.store.node(&NodeId::from(id)).expect("there");
    node.status.message.clone()
}

#[test]
fn tasks_of_a_daemon_that_is_gone_move_only_once_their_host_has_stopped_them() {
    for killed in [false, true] {
        let mut lab = minutes(&["a", "b", "c"]);
        let web = lab.create(replicated("web", 6));
        lab.settle();
        let before = lab.running(&web);
        match killed {
            false => leave(&mut lab, "a", Away::Daemon),
            true => kill(&mut lab, "a"),
        }
        assert_eq!(lab.agents[&NodeId::from("a")].session, None, "it may end");
        assert_eq!(lab.state("a"), NodeState::Disconnected);
        let said = message(&lab, "a");
        assert!(said.contains("unless it is back within 60 s"), "{said}");
        // A minute, and ten seconds of grace.
        lab.pass(seconds(71));
        assert_eq!(lab.running(&web), before, "killed: {killed}");
        lab.pass(seconds(6));
        assert_eq!(lab.state("a"), NodeState::Down);
        let spread = lab.spread(&web);
        assert_eq!(spread.get("b").zip(spread.get("c")), Some((&3, &3)));
    }
}

#[test]
fn a_daemon_that_is_back_in_time_keeps_its_tasks() {
    let mut lab = minutes(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    let before = lab.running(&web);
    leave(&mut lab, "a", Away::Daemon);
    lab.pass(seconds(50));
    lab.connect(&"a".into());
    lab.settle();
    assert_eq!(lab.state("a"), NodeState::Ready);
    lab.pass(seconds(100));
    assert_eq!(lab.running(&web), before);
}

#[test]
fn a_new_leader_keeps_the_remaining_time() {
    let mut lab = minutes(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    let before = lab.running(&web);
    leave(&mut lab, "a", Away::Daemon);
    lab.pass(seconds(40));
    another_leader(&mut lab, &["b", "c"]);
    lab.pass(seconds(31));
    assert_eq!(lab.running(&web), before);
    lab.pass(seconds(6));
    assert_eq!(lab.state("a"), NodeState::Down);
}

#[test]
fn a_host_that_answers_the_new_leader_keeps_its_tasks() {
    let mut lab = minutes(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    let before = lab.running(&web);
    // The leader's own daemon was killed, so no manager recorded that.
    another_leader(&mut lab, &["b", "c"]);
    lab.agents.get_mut("a").expect("there").session = None;
    lab.pass(seconds(60));
    assert_eq!(lab.state("a"), NodeState::Disconnected);
    assert_eq!(lab.running(&web), before);
    // Its host is down too.
    let mut lab = minutes(&["a", "b", "c"]);
    lab.answering.remove(&NodeId::from("a"));
    another_leader(&mut lab, &["b", "c"]);
    lab.agents.get_mut("a").expect("there").session = None;
    lab.pass(seconds(5));
    assert_eq!(lab.state("a"), NodeState::Down);
}

#[test]
fn a_host_that_fails_after_its_daemon_is_down_immediately() {
    let mut lab = minutes(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    leave(&mut lab, "a", Away::Daemon);
    lab.pass(seconds(10));
    assert_eq!(lab.state("a"), NodeState::Disconnected);
    lab.answering.remove(&NodeId::from("a"));
    lab.pass(seconds(3));
    assert_eq!(lab.state("a"), NodeState::Down);
    assert_eq!(
        message(&lab, "a"),
        "nothing on its host answers any more, after its daemon had ended"
    );
    assert_eq!(lab.running(&web).len(), 6);
    // Both go down at the same moment, and the kernel closes the connection.
    lab.answering.remove(&NodeId::from("b"));
    kill(&mut lab, "b");
    lab.pass(seconds(3));
    assert_eq!(lab.state("b"), NodeState::Down);
}

#[test]
fn tasks_leave_a_host_that_shuts_down_as_they_stop() {
    let mut lab = minutes(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    leave(&mut lab, "a", Away::Host);
    let spread = lab.spread(&web);
    assert_eq!(
        spread.get("b").zip(spread.get("c")),
        Some((&3, &3)),
        "{spread:?}"
    );
    assert!(message(&lab, "a").contains("tasks are stopped there"));
    assert_eq!(lab.state("a"), NodeState::Disconnected);
    // All of its tasks have stopped.
    leave(&mut lab, "a", Away::Daemon);
    assert_eq!(lab.state("a"), NodeState::Down);
    assert_eq!(lab.agents[&NodeId::from("a")].session, None, "it may end");
    lab.connect(&"a".into());
    lab.settle();
    assert_eq!(lab.state("a"), NodeState::Ready);
}

#[test]
fn how_long_a_node_may_be_silent_is_the_operators() {
    let mut lab = Lab::new(&["a", "b", "c"]);
    // 5 s is the default that Docker's CLI sends.
    for (period, alive, dead) in [(5, 1, 3), (10, 28, 31), (1, 2, 4)] {
        let cluster = lab.store.cluster().expect("there").clone();
        lab.ask(Write::UpdateCluster {
            version: cluster.meta.version,
            spec: ClusterSpec {
                heartbeat_period: seconds(period),
                ..cluster.spec.clone()
            },
            rotate_worker_token: false,
            rotate_manager_token: false,
        })
        .unwrap();
        lab.pass(seconds(1));
        silence(&mut lab, &["a"]);
        lab.pass(seconds(alive));
        assert_eq!(lab.state("a"), NodeState::Ready, "period {period}");
        lab.pass(seconds(dead - alive));
        assert_eq!(lab.state("a"), NodeState::Down, "period {period}");
        lab.agents.get_mut("a").expect("there").silent = false;
        lab.connect(&"a".into());
        lab.settle();
    }
}

/// The same, with supervisors that accept connections on a presence port.
fn supervised(nodes: &[&str]) -> Lab {
    let mut lab = minutes(nodes);
    lab.presence_port = Some(7946);
    lab.supervised = lab.answering.clone();
    for id in nodes {
        lab.connect(&(*id).into());
    }
    lab.settle();
    lab
}

fn presence(lab: &Lab, id: &str) -> Option<u16> {
    let node = lab.store.node(&NodeId::from(id)).expect("there");
    node.status.presence_port
}

#[test]
fn a_host_on_which_nothing_runs_any_more_is_lost_at_once() {
    let mut lab = supervised(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    let before = lab.running(&web);
    assert_eq!(presence(&lab, "a"), Some(7946));
    // Kill only the daemon.
    kill(&mut lab, "a");
    lab.pass(seconds(30));
    assert_eq!(lab.state("a"), NodeState::Disconnected);
    assert_eq!(lab.running(&web), before);
    // Now kill the supervisor too. The kernel refuses connections.
    lab.supervised.remove(&NodeId::from("a"));
    lab.pass(seconds(3));
    assert_eq!(lab.state("a"), NodeState::Down);
    assert_eq!(lab.running(&web).len(), 6);
    // A leader that the node never connected to also detects it.
    another_leader(&mut lab, &["c"]);
    lab.agents.get_mut("b").expect("there").session = None;
    lab.pass(seconds(6));
    assert_eq!(lab.state("b"), NodeState::Disconnected);
    lab.supervised.remove(&NodeId::from("b"));
    lab.pass(seconds(3));
    assert_eq!(lab.state("b"), NodeState::Down);
}

#[test]
fn a_refusal_counts_only_where_somebody_answered_before() {
    let mut lab = minutes(&["a", "b", "c"]);
    let web = lab.create(replicated("web", 6));
    lab.settle();
    let before = lab.running(&web);
    // A firewall refuses connections on the host's behalf.
    lab.presence_port = Some(7946);
    lab.connect(&"a".into());
    lab.settle();
    assert_eq!(presence(&lab, "a"), None);
    kill(&mut lab, "a");
    lab.pass(seconds(60));
    assert_eq!(lab.state("a"), NodeState::Disconnected);
    assert_eq!(lab.running(&web), before);
}

#[test]
fn a_port_is_forgotten_when_the_node_says_another_one() {
    let mut lab = supervised(&["a"]);
    lab.supervised.clear();
    for port in [Some(50_000), None] {
        lab.presence_port = port;
        lab.connect(&"a".into());
        lab.settle();
        assert_eq!(presence(&lab, "a"), None);
    }
}
