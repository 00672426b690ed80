//! Swarms with more nodes than come to a new leader at once, or than it probes at once.

use super::*;
use crate::images::Directory;

const NODES: usize = 1020;

fn large() -> (Harness, Vec<NodeId>) {
    of_size(NODES)
}

fn of_size(nodes: usize) -> (Harness, Vec<NodeId>) {
    let ids: Vec<NodeId> = (0..nodes).map(|n| format!("n{n}").into()).collect();
    let mut harness = Harness::with(ids.iter().map(|id| node(id.as_str())).collect());
    harness.absence_limit = Some(Duration::from_secs(60));
    harness.presence_port = Some(7946);
    harness.supervised.extend(ids.iter().cloned());
    ids.iter().for_each(|id| harness.connect(id));
    harness.settle();
    (harness, ids)
}

#[test]
fn a_new_leader_lets_nodes_take_turns_and_then_finds_the_dead_one() {
    let (mut harness, ids) = large();
    harness.step(Input::LostLeadership);
    harness.step(Input::BecameLeader);
    harness.supervised.remove("n0");
    let index = harness.store.index();
    harness.advance(Duration::from_secs(5));
    ids[1..].iter().for_each(|id| harness.connect(id));
    harness.settle();
    assert_eq!(harness.store.index(), index, "no node has changed");
    harness.advance(Duration::from_secs(8));
    assert_eq!(harness.state("n0"), NodeState::Down);
    assert_eq!(harness.state("n1"), NodeState::Ready);
}

#[test]
fn a_new_task_does_not_wait_for_the_turn_of_a_host() {
    let (mut harness, _) = of_size(3);
    harness.step(Input::LostLeadership);
    harness.step(Input::BecameLeader);
    harness.connect(&"n2".into());
    harness.create(replicated("web", 1));
    harness.settle();
    assert_eq!(facts::assigned_to_run(&harness, "n2"), 1);
}

#[test]
fn a_task_from_before_the_first_turns_goes_to_an_early_host_however_few_return() {
    for (early, wait) in [(16, Duration::ZERO), (1, Duration::from_secs(3))] {
        let (mut harness, ids) = of_size(201);
        harness.step(Input::LostLeadership);
        harness.step(Input::BecameLeader);
        harness.create(replicated("web", 1));
        harness.settle();
        ids[100..][..early]
            .iter()
            .for_each(|id| harness.connect(id));
        harness.advance(wait);
        harness.settle();
        assert_eq!(facts::assigned_to_run(&harness, "n100"), 1, "{early}");
    }
}

#[test]
fn a_stop_after_an_election_waits_for_the_turns_of_the_hosts() {
    let (mut harness, ids) = large();
    harness.execute(facts::overlay("shop", &[])).unwrap();
    let service = harness.create(facts::web(2));
    harness.settle();
    let has_task = |id: &&NodeId| facts::assigned_to_run(&harness, id.as_str()) > 0;
    let mut hosts = ids.iter().filter(has_task).cloned();
    let (early, late) = (hosts.next().unwrap(), hosts.next().unwrap());
    harness.step(Input::LostLeadership);
    harness.step(Input::BecameLeader);
    let others = ids.iter().filter(|id| **id != late);
    others.for_each(|id| harness.connect(id));
    harness.update(&service, facts::web(0)).unwrap();
    harness.advance(Duration::from_secs(6));
    assert_eq!(facts::assigned_to_run(&harness, early.as_str()), 1);
    harness.connect(&late);
    harness.settle();
    assert_eq!(facts::assigned_to_run(&harness, early.as_str()), 0);
}

#[test]
fn a_larger_swarm_has_rarer_heartbeats_and_longer_timeouts() {
    let (mut harness, _) = of_size(1024);
    let period = crate::heartbeat_period(&harness.store, &Limits::default());
    assert_eq!(period, Duration::from_secs(1));
    harness.advance(Duration::from_millis(100));
    harness.supervised.remove("n0");
    harness.agents.get_mut("n0").unwrap().silent = true;
    harness.advance(period * 3);
    assert_eq!(harness.state("n0"), NodeState::Ready);
    harness.advance(period * 2);
    assert_eq!(harness.state("n0"), NodeState::Down);
}

#[test]
fn overdue_nodes_are_all_probed_but_only_a_thousand_a_second() {
    let (mut harness, _) = large();
    // A heartbeat schedules a probe only once the presence port is on record.
    harness.advance(Duration::from_millis(100));
    let (mut probes, mut probed) = (0, BTreeSet::new());
    for tick in 1..=190 {
        let now = harness.now + Duration::from_millis(10 * tick);
        let (view, ids) = (&harness.store, &mut harness.ids);
        for output in harness.leader.step(now, Input::Tick, view, ids) {
            if let Output::ProbeHost { node, .. } = output {
                probes += 1;
                probed.insert(node);
            }
        }
    }
    // Probes begin after 0.7 s.
    assert_eq!(probed.len(), NODES);
    assert!(probes <= 1300, "{probes}");
}

#[test]
fn workers_are_told_of_all_images_only_while_that_is_cheap() {
    let (mut harness, ids) = large();
    let reports_all = |harness: &Harness| {
        let orders = Directory::default().orders(&harness.store);
        orders.reports_all(&ids[0])
    };
    for number in 0..50 {
        assert!(number > 40 || reports_all(&harness));
        let name = format!("s{number}");
        harness.create(changed(&replicated(&name, 0), |task| {
            task.container.image = format!("registry/{name}:1@sha256:d");
        }));
    }
    assert!(!reports_all(&harness));
}

#[test]
fn a_mass_start_causes_no_pass_for_each_report_but_one_later() {
    let mut harness = Harness::new(&["a", "b"]);
    let web = harness.create(replicated("web", 10_000));
    harness.settle();
    assert_eq!(harness.running(&web).len(), 10_000);
    assert!(harness.leader.due.get(&web).is_some());
    harness.advance(Duration::from_secs(6));
    assert_eq!(harness.leader.due.get(&web), None);
}

#[test]
fn only_the_progress_of_a_lone_task_outside_of_an_update_may_be_looked_at_later() {
    use TaskState::{Assigned, Failed, Running};
    let mut h = Harness::new(&["a"]);
    let id = h.start(replicated("web", 1));
    let task = h.store.tasks().next().unwrap().clone();
    let is_plain = |h: &Harness, desired, states: [TaskState; 2]| {
        let [old, new] = states.map(|state| {
            let status = TaskStatus::new(state, h.now, "");
            Some(Arc::new(model::Task {
                desired,
                status,
                ..model::Task::clone(&task)
            }))
        });
        let (id, kind) = (task.id.clone(), store::Kind::Updated { spec: false });
        crate::loops::plain_progress(
            &h.store,
            &store::Event::Task(store::Changed { id, kind, old, new }),
        )
        .is_some()
    };
    assert!(is_plain(&h, DesiredState::Running, [Assigned, Running]));
    assert!(!is_plain(&h, DesiredState::Shutdown, [Assigned, Running]));
    assert!(!is_plain(&h, DesiredState::Running, [Running, Running]));
    assert!(!is_plain(&h, DesiredState::Running, [Running, Failed]));
    h.update(
        &id,
        changed(&replicated("web", 1), |it| it.force_update = 1),
    )
    .unwrap();
    h.settle();
    assert!(!is_plain(&h, DesiredState::Running, [Assigned, Running]));
}

#[test]
fn a_change_that_concerns_many_services_is_worked_off_in_passes_with_pauses() {
    let mut h = Harness::new(&[]);
    h.step(Input::LostLeadership);
    let create = |n: u32| Change::CreateService {
        id: n.to_string().into(),
        spec: replicated(&n.to_string(), 0).into(),
    };
    h.apply((0..1500).map(create).collect());
    h.step(Input::BecameLeader);
    let mut passes = 0;
    while let Some(at) = h.leader.loop_state.backlog.due() {
        assert!(passes < 3 && h.wake == Some(at));
        (h.now, passes) = (at, passes + 1);
        h.step(Input::Tick);
    }
    assert!(passes > 0);
}

#[test]
fn a_leader_that_reads_late_loses_only_the_node_that_is_dead() {
    let (mut h, ids) = of_size(5);
    h.advance(Duration::from_millis(100));
    h.supervised.remove("n0");
    let mut arrived = h.now;
    // Each batch of heartbeats takes longer to read than any timeout. The answers to probes wait in the same
    // queue, so only the longest silence decides.
    let end = arrived + Duration::from_secs(32);
    while arrived < end {
        arrived = arrived + crate::HEARTBEAT_PERIOD;
        h.leader.has_read_until(arrived);
        for node in ids[1..].iter().cloned() {
            h.now = h.now + Duration::from_secs(20);
            let session = h.agents[&node].session.expect("the session stays open");
            h.step(Input::Heartbeat { node, session });
            h.settle();
            assert!(
                ids[1..]
                    .iter()
                    .all(|id| h.state(id.as_str()) == NodeState::Ready)
            );
        }
    }
    assert_eq!(h.state("n0"), NodeState::Down);
}

#[test]
fn a_new_leader_that_catches_up_waits_for_the_answers_to_its_probes() {
    let (mut h, ids) = of_size(5);
    h.step(Input::LostLeadership);
    h.step(Input::BecameLeader);
    let elected = h.now;
    h.now = elected + Duration::from_secs(5);
    h.leader.has_read_until(elected);
    ids[1..].iter().for_each(|id| h.connect(id));
    h.settle();
    for tenth in 1..=50 {
        h.leader
            .has_read_until(elected + Duration::from_millis(100 * tenth));
        for output in h.leader.step(h.now, Input::Tick, &h.store, &mut h.ids) {
            if let Output::Propose { token, proposal } = output {
                h.queue.push((token, proposal));
            }
        }
    }
    h.settle();
    assert_eq!(h.state("n0"), NodeState::Disconnected);
}
