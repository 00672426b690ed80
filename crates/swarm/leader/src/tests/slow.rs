//! Nodes and leaders that are slow, not dead.

use super::*;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn set_silent(harness: &mut Harness, id: &str, silent: bool) {
    harness.agents.get_mut(id).expect("it exists").silent = silent;
}

/// Two nodes whose supervisors' ports are reachable.
fn supervised() -> Harness {
    let mut harness = Harness::new(&["a", "b"]);
    (harness.absence_limit, harness.presence_port) = (Some(seconds(60)), Some(7946));
    for id in ["a", "b"] {
        harness.supervised.insert(id.into());
        harness.connect(&id.into());
    }
    harness.settle();
    harness.advance(seconds(1));
    harness
}

#[test]
fn an_early_probe_response_keeps_the_absence_limit() {
    let harness = supervised();
    let status = &harness.store.node(&"a".into()).expect("it exists").status;
    assert_eq!(status.absence_limit, Some(seconds(60)));
    assert_eq!(status.presence_port, Some(7946));
}

#[test]
fn a_silent_node_keeps_its_tasks_while_its_host_answers_but_not_for_ever() {
    let mut harness = supervised();
    let web = harness.create(replicated("web", 4));
    harness.settle();
    let before = harness.running(&web);
    set_silent(&mut harness, "a", true);
    harness.advance(seconds(25));
    assert_eq!(harness.state("a"), NodeState::Ready);
    assert_eq!(harness.running(&web), before);
    assert!(harness.leader.liveness.quiet().is_empty());
    harness.advance(seconds(6));
    assert_eq!(harness.state("a"), NodeState::Down);
}

#[test]
fn the_leaders_own_node_needs_no_probe_and_few_heartbeats() {
    let mut harness = Harness::new(&["a", "b"]);
    harness.leader.own = Some("a".into());
    harness.advance(seconds(1));
    set_silent(&mut harness, "a", true);
    harness.advance(seconds(25));
    assert_eq!(harness.state("a"), NodeState::Ready);
    assert!(harness.leader.liveness.quiet().is_empty());
    harness.advance(seconds(6));
    assert_eq!(harness.state("a"), NodeState::Down);
}

#[test]
fn an_unresponsive_host_is_down_after_the_normal_timeout() {
    for slow_for in [0, 10] {
        let mut harness = supervised();
        set_silent(&mut harness, "a", true);
        harness.advance(seconds(slow_for));
        harness.supervised.remove("a");
        harness.advance(Duration::from_millis(if slow_for == 0 {
            2000
        } else {
            2500
        }));
        assert_eq!(harness.state("a"), NodeState::Down);
    }
}

#[test]
fn a_flapping_node_temporarily_gets_a_longer_timeout() {
    let mut harness = Harness::new(&["a", "b"]);
    let is_down_after_5_s = |harness: &mut Harness| {
        set_silent(harness, "a", true);
        harness.advance(seconds(5));
        let is_down = harness.state("a") == NodeState::Down;
        set_silent(harness, "a", false);
        harness.connect(&"a".into());
        harness.advance(seconds(100));
        is_down
    };
    let verdicts = [(); 7].map(|()| is_down_after_5_s(&mut harness));
    assert_eq!(verdicts, [true, true, false, false, false, false, false]);
    harness.advance(seconds(300));
    assert!(is_down_after_5_s(&mut harness));
}

#[test]
fn a_stalled_leader_reads_heartbeats_before_marking_nodes_down() {
    let mut harness = Harness::new(&["a", "b"]);
    set_silent(&mut harness, "b", true);
    harness.now = harness.now + seconds(10);
    harness.step(Input::Tick);
    harness.settle();
    harness.advance(seconds(1));
    assert_eq!(harness.state("a"), NodeState::Ready);
    assert_eq!(harness.agents["a"].session, Some(SessionId(1)));
    assert_eq!(harness.state("b"), NodeState::Down);
}

#[test]
fn a_repeatedly_stalled_leader_probes_a_host_before_marking_it_down() {
    for has_session in [true, false] {
        let mut harness = supervised();
        harness.create(replicated("web", 4));
        harness.settle();
        set_silent(&mut harness, "a", true);
        if !has_session {
            let session = harness.agents.get_mut("a").and_then(|a| a.session.take());
            let (node, session) = ("a".into(), session.expect("it is connected"));
            harness.step(Input::SessionClosed { node, session });
            harness.settle();
        }
        let stall = |harness: &mut Harness| {
            harness.now = harness.now + seconds(3);
            harness.step(Input::Tick);
            harness.settle();
            harness.state("a") == NodeState::Down
        };
        assert_eq!([(); 4].map(|()| stall(&mut harness)), [false; 4]);
        // The leader still detects dead nodes.
        harness.supervised.remove("a");
        assert!((0..10).any(|_| stall(&mut harness)));
    }
}

#[test]
fn intermediate_task_states_are_batched_into_one_entry() {
    let mut harness = Harness::new(&["a"]);
    set_silent(&mut harness, "a", true);
    let web = harness.create(replicated("web", 1));
    harness.settle();
    let task =
        |harness: &Harness| Arc::clone(harness.store.tasks_of_service(&web).next().expect("one"));
    let report = |harness: &mut Harness, state: TaskState| {
        let status = TaskStatus::new(state, harness.now, state.name());
        harness.step(Input::Report {
            node: "a".into(),
            session: SessionId(1),
            sequence: state as u64,
            updates: vec![(task(harness).id.clone(), status)],
        });
        harness.settle();
    };
    let before = harness.store.index();
    for state in [TaskState::Accepted, TaskState::Preparing, TaskState::Ready] {
        report(&mut harness, state);
    }
    harness.advance(Duration::from_millis(200));
    assert_eq!(task(&harness).status.state, TaskState::Ready);
    assert_eq!(harness.store.index(), before + 1);
    report(&mut harness, TaskState::Starting);
    report(&mut harness, TaskState::Running);
    assert_eq!(task(&harness).status.state, TaskState::Running);
}

#[test]
fn a_host_is_down_only_once_probes_of_it_have_failed() {
    let mut harness = supervised();
    set_silent(&mut harness, "a", true);
    harness.probes_hang = true;
    harness.advance(seconds(20));
    assert_eq!(harness.state("a"), NodeState::Ready);
    harness.supervised.remove("a");
    harness.probes_hang = false;
    harness.advance(seconds(2));
    assert_eq!(harness.state("a"), NodeState::Down);
}

#[test]
fn a_presence_port_is_probed_again_after_a_failure() {
    let mut harness = Harness::new(&["a"]);
    (harness.absence_limit, harness.presence_port) = (Some(seconds(60)), Some(7946));
    harness.probes_hang = true;
    harness.connect(&"a".into());
    harness.settle();
    harness.probes_hang = false;
    harness.supervised.insert("a".into());
    let (node, kind) = ("a".into(), ProbeKind::Presence(7946));
    harness.step(Input::ProbeFailed { node, kind });
    harness.settle();
    let status = &harness.store.node(&"a".into()).expect("it exists").status;
    assert_eq!(status.presence_port, Some(7946));
}
