//! Moves to nodes that joined.

use super::*;
use crate::{LOOK_AGAIN, MOVES_AT_ONCE};
use model::task::ResourceRequirements;

fn crowded(services: usize, auto_rebalance: bool) -> (Harness, Vec<ServiceId>) {
    let mut harness = Harness::new(&["a"]);
    let create = |at: usize| ServiceSpec {
        auto_rebalance,
        ..replicated(&format!("s{at}"), 4)
    };
    let services: Vec<_> = (0..services).map(|at| harness.create(create(at))).collect();
    harness.settle();
    harness.write(vec![Change::CreateNode(Box::new(node("b")))]);
    harness.connect(&"b".into());
    harness.settle();
    (harness, services)
}

fn even_spread() -> BTreeMap<String, usize> {
    BTreeMap::from([("a".into(), 2), ("b".into(), 2)])
}

#[test]
fn a_rebalance_moves_what_is_needed_under_the_update_configuration() {
    let (mut harness, services) = crowded(1, false);
    let [web] = services.as_slice() else {
        unreachable!()
    };
    harness.advance(Duration::from_secs(90));
    assert_eq!(harness.spread(web), BTreeMap::from([("a".into(), 4)]));
    let before = harness.running(web);
    harness.execute(Write::Rebalance(vec![])).unwrap();
    harness.settle();
    harness.advance(Duration::from_secs(20));
    assert_eq!(harness.spread(web), even_spread());
    assert_eq!(harness.running(web).intersection(&before).count(), 2);
    let status = &harness.service(web).update_status;
    assert!(status.is_none(), "a move is not an update: {status:?}");
}

#[test]
fn auto_rebalance_waits_for_quiet_and_moves_one_task_per_service() {
    let (mut harness, services) = crowded(MOVES_AT_ONCE + 2, true);
    let quiet = Limits::default().rebalance_quiet;
    let on_b = |harness: &Harness| {
        services
            .iter()
            .map(|s| harness.spread(s).get("b").copied().unwrap_or(0))
            .collect::<Vec<_>>()
    };
    harness.advance(quiet - Duration::from_secs(2));
    assert_eq!(on_b(&harness).iter().sum::<usize>(), 0);
    harness.advance(Duration::from_secs(4));
    assert!(
        on_b(&harness).iter().all(|count| *count <= 1),
        "{:?}",
        on_b(&harness)
    );
    assert_eq!(on_b(&harness).iter().sum::<usize>(), MOVES_AT_ONCE);
    harness.advance(LOOK_AGAIN);
    assert!(on_b(&harness).iter().sum::<usize>() <= 2 * MOVES_AT_ONCE);
    harness.advance(LOOK_AGAIN * 6);
    for service in &services {
        assert_eq!(harness.spread(service), even_spread());
    }
}

#[test]
fn a_new_leader_continues_automatic_rebalancing() {
    let (mut harness, services) = crowded(1, true);
    let [web] = services.as_slice() else {
        unreachable!()
    };
    let quiet = Limits::default().rebalance_quiet;
    harness.advance(quiet + Duration::from_secs(1));
    assert_eq!(harness.spread(web).get("b"), Some(&1));
    harness.step(Input::LostLeadership);
    harness.queue.clear();
    harness.leader = Leader::new(Limits::default());
    harness.step(Input::BecameLeader);
    for id in ["a", "b"] {
        harness.connect(&id.into());
    }
    harness.settle();
    harness.advance(quiet * 2);
    assert_eq!(harness.spread(web), even_spread());
}

#[test]
fn a_cluster_that_is_not_quiet_moves_nothing() {
    let (mut harness, services) = crowded(1, true);
    for _ in 0..5 {
        harness.advance(Duration::from_secs(20));
        let version = harness.store.node(&"b".into()).unwrap().meta.version;
        let spec = NodeSpec {
            labels: [("at".to_owned(), version.to_string())].into(),
            ..NodeSpec::default()
        };
        let id = NodeId::from("b");
        harness
            .execute(Write::UpdateNode { id, version, spec })
            .unwrap();
    }
    assert_eq!(
        harness.spread(&services[0]),
        BTreeMap::from([("a".into(), 4)])
    );
}

#[test]
fn a_failing_host_is_retried_after_the_failure_window() {
    let (mut harness, services) = crowded(1, true);
    let [web] = services.as_slice() else {
        unreachable!()
    };
    harness.agents.get_mut(&NodeId::from("b")).unwrap().fails = true;
    let quiet = Limits::default().rebalance_quiet;
    harness.advance(quiet + Duration::from_secs(90));
    let crowded = BTreeMap::from([("a".into(), 4)]);
    assert_eq!(harness.spread(web), crowded);
    harness.agents.get_mut(&NodeId::from("b")).unwrap().fails = false;
    harness.advance(Duration::from_secs(60));
    assert_eq!(harness.spread(web), crowded);
    harness.advance(scheduler::FAILURE_WINDOW + LOOK_AGAIN * 4);
    assert_eq!(harness.spread(web), even_spread());
}

#[test]
fn freed_capacity_triggers_a_rebalance() {
    let cpus = |spec: &ServiceSpec, count: i64| {
        changed(spec, |task| {
            task.resources = Some(ResourceRequirements {
                reservations: Some(Resources {
                    nano_cpus: count * 1_000_000_000,
                    memory_bytes: 0,
                }),
                ..ResourceRequirements::default()
            });
        })
    };
    let mut harness = Harness::new(&["a"]);
    let web = harness.create(ServiceSpec {
        auto_rebalance: true,
        ..cpus(&replicated("web", 4), 16)
    });
    harness.settle();
    harness.write(vec![Change::CreateNode(Box::new(node("b")))]);
    harness.connect(&"b".into());
    let large = harness.create(cpus(&replicated("large", 1), 60));
    harness.settle();
    harness.advance(Limits::default().rebalance_quiet * 3);
    assert_eq!(harness.spread(&web), BTreeMap::from([("a".into(), 4)]));
    assert_eq!(harness.spread(&large), BTreeMap::from([("b".into(), 1)]));
    harness.execute(Write::RemoveService(large)).unwrap();
    harness.advance(Limits::default().rebalance_quiet + LOOK_AGAIN * 4);
    assert_eq!(harness.spread(&web), even_spread());
}

#[test]
fn only_what_may_allow_a_move_makes_the_leader_look_again() {
    type Edit = fn(&mut Harness, &ServiceId);
    let scale = |h: &mut Harness, id: &ServiceId| {
        let mode = Mode::Replicated { replicas: Some(6) };
        h.update(
            id,
            ServiceSpec {
                mode,
                ..ServiceSpec::clone(&h.service(id).spec)
            },
        )
        .unwrap();
    };
    let edits: [(bool, Edit, bool); 3] = [
        (true, scale, true),
        (false, scale, false),
        (
            false,
            |h, id| drop(h.execute(Write::RemoveService(id.clone()))),
            true,
        ),
    ];
    for (auto_rebalance, edit, looks) in edits {
        let mut h = Harness::new(&["a"]);
        let id = h.start(ServiceSpec {
            auto_rebalance,
            ..replicated("web", 1)
        });
        let quiet = Limits::default().rebalance_quiet;
        h.advance(quiet);
        assert_eq!(h.leader.rebalance.due(), None);
        edit(&mut h, &id);
        h.settle();
        assert_eq!(h.leader.rebalance.due(), looks.then(|| h.now + quiet));
    }
}

#[test]
fn a_service_with_a_task_that_does_not_run_is_left_alone() {
    let (mut h, services) = crowded(1, true);
    h.update(
        &services[0],
        ServiceSpec {
            auto_rebalance: true,
            ..replicated("s0", 5)
        },
    )
    .unwrap();
    while h.commit() {}
    // The agent never reports on the new task.
    let agent = h.agents.get_mut("b").unwrap();
    agent
        .states
        .extend(agent.tasks.keys().map(|id| (id.clone(), TaskState::Failed)));
    h.advance(Duration::from_secs(35));
    assert!(h.store.tasks().all(|task| task.replace.is_none()));
}
