//! Nodes and leaders that are slow, not dead.

use super::*;

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn set_silent(lab: &mut Lab, id: &str, silent: bool) {
    lab.agents.get_mut(id).expect("there").silent = silent;
}

/// The supervisors' ports can be reached.
fn supervised() -> Lab {
    let mut lab = Lab::new(&["a", "b"]);
    (lab.absence_limit, lab.presence_port) = (Some(seconds(60)), Some(7946));
    for id in ["a", "b"] {
        lab.supervised.insert(id.into());
        lab.connect(&id.into());
    }
    lab.settle();
    lab.pass(seconds(1));
    lab
}

#[test]
fn an_early_answer_of_the_host_does_not_undo_its_absence_limit() {
    let lab = supervised();
    let status = &lab.store.node(&"a".into()).expect("there").status;
    assert_eq!(status.absence_limit, Some(seconds(60)));
    assert_eq!(status.presence_port, Some(7946));
}

#[test]
fn a_silent_node_keeps_its_tasks_while_its_host_answers_but_not_for_ever() {
    let mut lab = supervised();
    let web = lab.create(replicated("web", 4));
    lab.settle();
    let before = lab.running(&web);
    set_silent(&mut lab, "a", true);
    lab.pass(seconds(25));
    assert_eq!(lab.state("a"), NodeState::Ready);
    assert_eq!(lab.running(&web), before);
    assert!(lab.leader.liveness.quiet().is_empty());
    lab.pass(seconds(6));
    assert_eq!(lab.state("a"), NodeState::Down);
}

#[test]
fn a_host_that_does_not_answer_is_down_as_soon_as_ever() {
    for slow_for in [0, 10] {
        let mut lab = supervised();
        set_silent(&mut lab, "a", true);
        lab.pass(seconds(slow_for));
        lab.supervised.remove("a");
        lab.pass(Duration::from_millis(if slow_for == 0 {
            2000
        } else {
            2500
        }));
        assert_eq!(lab.state("a"), NodeState::Down);
    }
}

#[test]
fn a_node_that_is_declared_down_again_and_again_gets_more_time_for_a_while() {
    let mut lab = Lab::new(&["a", "b"]);
    let is_down_after_5_s = |lab: &mut Lab| {
        set_silent(lab, "a", true);
        lab.pass(seconds(5));
        let is_down = lab.state("a") == NodeState::Down;
        set_silent(lab, "a", false);
        lab.connect(&"a".into());
        lab.pass(seconds(100));
        is_down
    };
    let verdicts = [(); 7].map(|()| is_down_after_5_s(&mut lab));
    assert_eq!(verdicts, [true, true, false, false, false, false, false]);
    lab.pass(seconds(300));
    assert!(is_down_after_5_s(&mut lab));
}

#[test]
fn a_leader_that_stood_still_reads_heartbeats_before_it_judges() {
    let mut lab = Lab::new(&["a", "b"]);
    set_silent(&mut lab, "b", true);
    lab.now = lab.now + seconds(10);
    lab.step(Input::Tick);
    lab.settle();
    lab.pass(seconds(1));
    assert_eq!(lab.state("a"), NodeState::Ready);
    assert_eq!(lab.agents["a"].session, Some(SessionId(1)));
    assert_eq!(lab.state("b"), NodeState::Down);
}

#[test]
fn a_leader_that_is_late_again_and_again_asks_a_host_before_it_judges() {
    for has_session in [true, false] {
        let mut lab = supervised();
        lab.create(replicated("web", 4));
        lab.settle();
        set_silent(&mut lab, "a", true);
        if !has_session {
            let session = lab.agents.get_mut("a").and_then(|a| a.session.take());
            let (node, session) = ("a".into(), session.expect("it is connected"));
            lab.step(Input::SessionClosed { node, session });
            lab.settle();
        }
        let stand_still = |lab: &mut Lab| {
            lab.now = lab.now + seconds(3);
            lab.step(Input::Tick);
            lab.settle();
            lab.state("a") == NodeState::Down
        };
        assert_eq!([(); 4].map(|()| stand_still(&mut lab)), [false; 4]);
        // The leader still detects dead nodes.
        lab.supervised.remove("a");
        assert!((0..10).any(|_| stand_still(&mut lab)));
    }
}

#[test]
fn steps_on_the_way_to_running_share_an_entry_and_are_not_lost() {
    let mut lab = Lab::new(&["a"]);
    set_silent(&mut lab, "a", true);
    let web = lab.create(replicated("web", 1));
    lab.settle();
    let task = |lab: &Lab| Arc::clone(lab.store.tasks_of_service(&web).next().expect("one"));
    let report = |lab: &mut Lab, state: TaskState| {
        let status = TaskStatus::new(state, lab.now, state.name());
        lab.step(Input::Report {
            node: "a".into(),
            session: SessionId(1),
            sequence: state as u64,
            updates: vec![(task(lab).id.clone(), status)],
        });
        lab.settle();
    };
    let before = lab.store.index();
    for state in [TaskState::Accepted, TaskState::Preparing, TaskState::Ready] {
        report(&mut lab, state);
    }
    lab.pass(Duration::from_millis(200));
    assert_eq!(task(&lab).status.state, TaskState::Ready);
    assert_eq!(lab.store.index(), before + 1);
    report(&mut lab, TaskState::Starting);
    report(&mut lab, TaskState::Running);
    assert_eq!(task(&lab).status.state, TaskState::Running);
}

#[test]
fn a_host_is_down_only_once_probes_of_it_have_failed() {
    let mut lab = supervised();
    set_silent(&mut lab, "a", true);
    lab.probes_hang = true;
    lab.pass(seconds(20));
    assert_eq!(lab.state("a"), NodeState::Ready);
    lab.supervised.remove("a");
    lab.probes_hang = false;
    lab.pass(seconds(2));
    assert_eq!(lab.state("a"), NodeState::Down);
}

#[test]
fn a_presence_port_is_probed_again_after_a_failure() {
    let mut lab = Lab::new(&["a"]);
    (lab.absence_limit, lab.presence_port) = (Some(seconds(60)), Some(7946));
    lab.probes_hang = true;
    lab.connect(&"a".into());
    lab.settle();
    lab.probes_hang = false;
    lab.supervised.insert("a".into());
    let (node, target) = ("a".into(), ProbeTarget::Presence(7946));
    lab.step(Input::ProbeFailed { node, target });
    lab.settle();
    let status = &lab.store.node(&"a".into()).expect("there").status;
    assert_eq!(status.presence_port, Some(7946));
}
