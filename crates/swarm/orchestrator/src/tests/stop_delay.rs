//! Tasks that keep running for a while after they are no longer wanted.

use super::{SECOND, World, config, force};
use model::node::{Away, NodeStatus};
use model::service::{UpdateOrder, UpdateState};
use model::{Availability, Change, Mode, NodeState, ServiceSpec, TaskState};
use std::time::Duration;

const DELAY: Duration = Duration::from_secs(20);

fn service(replicas: u64, order: UpdateOrder) -> World {
    let mut world = World::new();
    world.create(replicas, |spec| {
        spec.stop_delay = Some(DELAY);
        spec.update = config(|update| update.order = Some(order));
    });
    world
}

fn scale(spec: &mut ServiceSpec, replicas: u64) {
    let replicas = Some(replicas);
    spec.mode = Mode::Replicated { replicas };
}

fn delayed(world: &World) -> usize {
    world.store.tasks().filter(|t| t.is_stop_delayed()).count()
}

#[test]
fn a_start_first_update_does_not_wait_and_a_new_leader_keeps_the_time() {
    let mut world = service(2, UpdateOrder::StartFirst);
    world.update(force);
    world.check("1:running(shutdown),running 2:running(shutdown),running");
    world.advance(5 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Completed));
    let old = world.store.tasks().find(|t| !t.is_wanted()).unwrap();
    let reason = crate::stop_delay_reason(world.service(), old, world.now);
    assert_eq!(reason.unwrap(), "stop in 15s (stop delay)");
    world.change_leader();
    world.advance(14 * SECOND);
    assert_eq!(delayed(&world), 2);
    world.advance(SECOND);
    world.check("1:shutdown,running 2:shutdown,running");
}

#[test]
fn a_stop_first_update_waits_for_each_task_without_missing_its_deadline() {
    let mut world = service(2, UpdateOrder::StopFirst);
    world.update(|spec| {
        force(spec);
        spec.progress_deadline = Some(5 * SECOND);
    });
    world.check("1:running(shutdown),ready 2:running");
    world.advance(DELAY);
    world.check("1:shutdown,running 2:running(shutdown),ready");
    world.advance(DELAY + 5 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Completed));
}

#[test]
fn under_stop_first_the_last_running_task_stops_immediately() {
    let mut world = service(1, UpdateOrder::StopFirst);
    world.update(force);
    world.check("1:shutdown,running");
}

#[test]
fn a_task_that_may_share_devices_waits_even_after_a_change_to_start_first() {
    let mut world = service(2, UpdateOrder::StopFirst);
    world.update(force);
    let successor = world.store.tasks().find(|t| t.predecessor.is_some());
    let id = successor.unwrap().id.clone();
    let state = |world: &World| world.store.task(&id).unwrap().status.state;
    world
        .update(|spec| spec.update = config(|update| update.order = Some(UpdateOrder::StartFirst)));
    assert_eq!(state(&world), TaskState::Ready);
    world.advance(DELAY);
    assert_eq!(state(&world), TaskState::Running);
}

#[test]
fn the_update_that_sets_the_delay_has_it_and_the_delay_alone_replaces_nothing() {
    let mut world = service(1, UpdateOrder::StartFirst);
    world.update(|spec| spec.stop_delay = None);
    world.check("1:running");
    world.update(|spec| {
        force(spec);
        spec.stop_delay = Some(DELAY);
    });
    world.check("1:running(shutdown),running");
}

#[test]
fn scaling_down_is_delayed_and_does_not_hold_up_scaling_up() {
    let mut world = service(2, UpdateOrder::StartFirst);
    world.update(|spec| scale(spec, 1));
    world.check("1:running 2:running(remove)");
    world.update(|spec| scale(spec, 2));
    world.check("1:running 2:running(remove),running");
    world.advance(DELAY);
    world.check("1:running 2:running");
}

#[test]
fn a_drain_is_delayed_and_only_start_first_replaces_meanwhile() {
    for (order, running) in [(UpdateOrder::StartFirst, 4), (UpdateOrder::StopFirst, 3)] {
        let mut world = service(3, order);
        world.node("n2", NodeState::Ready, Availability::Drain);
        assert_eq!((world.on("n2"), world.running()), (1, running));
        world.advance(DELAY);
        assert_eq!((world.on("n2"), world.running()), (0, 3));
    }
}

#[test]
fn a_failed_successor_restarts_during_the_delay() {
    let mut world = service(1, UpdateOrder::StartFirst);
    world.update(force);
    world.advance(6 * SECOND);
    world.end(1, TaskState::Failed);
    world.advance(5 * SECOND);
    world.check("1:running(shutdown),failed(shutdown),running");
}

#[test]
fn the_delay_ends_when_it_helps_nobody() {
    let ends: [fn(&mut World); 7] = [
        |world| world.update(|spec| spec.stop_delay = None),
        |world| world.update(|spec| spec.stop_delay = Some(SECOND)),
        |world| world.update(|spec| scale(spec, 0)),
        |world| world.update(|spec| spec.stopped = Some(1)),
        |world| world.commit(vec![Change::RemoveService { id: "s".into() }]),
        |world| world.node_state("n1", NodeState::Down),
        |world| {
            let node = world.store.node(&"n1".into()).unwrap();
            let (id, away) = (node.id.clone(), Away::Host);
            let status = NodeStatus {
                away,
                ..node.status.clone()
            };
            world.commit(vec![Change::SetNodeStatus { id, status }]);
        },
    ];
    for (number, end) in ends.into_iter().enumerate() {
        let mut world = service(1, UpdateOrder::StartFirst);
        world.update(force);
        world.advance(2 * SECOND);
        assert_eq!(delayed(&world), 1);
        end(&mut world);
        world.settle();
        assert_eq!(delayed(&world), 0, "case {number}");
    }
}
