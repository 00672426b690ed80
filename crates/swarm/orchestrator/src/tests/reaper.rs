//! Which tasks are deleted, and which are kept.

use super::{SECOND, World, force, restart};
use model::service::{FailureAction, UpdateState};
use model::task::RestartCondition;
use model::{Availability, Change, ClusterSpec, NodeId, NodeState, ServiceId, TaskState};
use std::sync::Arc;
use std::time::Duration;

/// Sets the task history limit.
pub(super) fn limit(world: &mut World, limit: i64) {
    let cluster = world.store.cluster().expect("cluster").clone();
    let spec = ClusterSpec {
        task_history_limit: limit,
        ..cluster.spec.clone()
    };
    world.commit(vec![Change::UpdateCluster {
        if_version: cluster.meta.version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    world.settle();
}

#[test]
fn a_removed_service_leaves_nothing() {
    let mut world = World::new();
    world.create(3, |_| {});
    world.silent = vec![NodeId::from("n1")];
    world.commit(vec![Change::RemoveService {
        id: ServiceId::from("s"),
    }]);
    world.settle();
    assert_eq!(
        world.store.tasks().count(),
        1,
        "a task that may still run is kept"
    );
    world.node("n1", NodeState::Down, Availability::Active);
    assert_eq!(
        world.store.tasks().count(),
        0,
        "a task on a node that is down is deleted"
    );
}

#[test]
fn history_is_kept_to_the_limit() {
    let mut world = World::new();
    world.create(1, |_| {});
    let force_often = |world: &mut World| {
        for _ in 0..8 {
            world.update(force);
            world.advance(10 * SECOND);
        }
        world.store.tasks().count()
    };
    assert_eq!(
        force_often(&mut world),
        5,
        "the running task and four old ones"
    );
    for (number, left) in [(1, 1), (0, 1), (3, 3)] {
        limit(&mut world, number);
        assert_eq!(force_often(&mut world), left);
    }
    limit(&mut world, -1);
    assert_eq!(force_often(&mut world), 11, "a negative limit keeps all");
}

#[test]
fn max_attempts_overrides_the_history_limit() {
    let mut world = World::new();
    limit(&mut world, 1);
    world.create(1, |s| restart(s, RestartCondition::Any, 3));
    for _ in 0..3 {
        world.end(1, TaskState::Failed);
        world.advance(60 * SECOND);
    }
    world.check("1:failed(shutdown),failed(shutdown),failed(shutdown),running");
    world.end(1, TaskState::Failed);
    world.advance(60 * SECOND);
    assert_eq!(world.running(), 0);
    world.update(force);
    world.advance(60 * SECOND);
    assert_eq!(world.store.tasks().count(), 4, "{}", world.show());
}

#[test]
fn history_is_bounded_even_with_a_large_max_attempts() {
    for max_attempts in [5_000, u64::MAX] {
        let mut world = World::new();
        world.create(1, |s| {
            restart(s, RestartCondition::Any, max_attempts);
            let policy = Arc::make_mut(&mut s.task).restart.as_mut();
            policy.expect("a policy").delay = Some(Duration::ZERO);
        });
        for _ in 0..110 {
            world.end(1, TaskState::Complete);
            world.advance(SECOND);
        }
        assert_eq!(world.store.tasks().count(), 101);
        assert_eq!(world.live(1).restarts.len(), 110);
    }
}

#[test]
fn unplaced_tasks_are_closed_and_removed() {
    let mut world = World::with_nodes(&[]);
    world.create(2, |_| {});
    world.check("1:pending(running) 2:pending(running)");
    world.update(force);
    world.check("1:shutdown,pending(running) 2:pending(running)");
    world.commit(vec![Change::RemoveService {
        id: ServiceId::from("s"),
    }]);
    world.settle();
    assert_eq!(world.store.tasks().count(), 0);
}

#[test]
fn a_stopped_task_on_an_active_node_is_history_even_if_its_successor_has_not_run() {
    let mut world = World::with_nodes(&["n1"]);
    let spec = model::ClusterSpec {
        task_history_limit: 1,
        ..Default::default()
    };
    world.commit(vec![model::Change::UpdateCluster {
        if_version: 1,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    world.create(1, |_| {});
    world.update(|s| super::world::image(s, "hung"));
    world.check("1:starting(running)");
}

#[test]
fn a_short_history_does_not_postpone_the_deadline_of_an_update() {
    let mut world = World::new();
    limit(&mut world, 1);
    world.create(1, |s| {
        s.update = super::config(|c| c.failure_action = FailureAction::Continue);
        s.progress_deadline = Some(60 * SECOND);
    });
    world.update(|s| super::world::image(s, "bad"));
    world.advance(59 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Updating));
    world.advance(7 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
    assert_eq!(world.store.tasks().count(), 1, "the limit holds again");
}
