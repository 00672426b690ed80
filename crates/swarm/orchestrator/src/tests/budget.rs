//! Which slots keep a planned step waiting.

use super::planned::{NODES, on_one_node, stop_first, task};
use super::reaper::limit;
use super::update::mark;
use super::world::{Behaviour, SECOND, World, config, image, reserve};
use model::service::{Mode, UpdateOrder, UpdateState};
use model::task::{ReplaceReason, RestartPolicy};
use model::{Change, NodeState, ServiceSpec, Task, TaskState, TaskStatus};
use std::sync::Arc;
use std::time::Duration;

fn with_long_delay(spec: &mut ServiceSpec) {
    spec.update = config(|it| it.delay = 3600 * SECOND);
}

fn hang(world: &mut World) {
    world.behaviours.insert("good", Behaviour::Hangs);
}

#[test]
fn the_delay_paces_neither_a_drain_nor_a_restart_beside_tasks_of_an_earlier_version() {
    let mut world = on_one_node(with_long_delay);
    world.drain_without_options("n1");
    assert_eq!(world.on("n1"), 0);

    let mut world = on_one_node(with_long_delay);
    world.update(|it| it.mode = Mode::Replicated { replicas: Some(3) });
    let marked = mark(&mut world, &[1], ReplaceReason::Restart);
    assert!(!world.ids().contains(&marked[0]), "{}", world.show());
}

#[test]
fn a_drain_does_not_wait_for_the_trial_of_a_canary() {
    let mut world = on_one_node(|it| {
        stop_first(it);
        it.update_canary = 1;
    });
    world.update(|it| image(it, "new"));
    assert_eq!(world.update_state(), Some(UpdateState::Updating));
    world.drain_without_options("n1");
    assert_eq!(world.on("n1"), 0, "{}", world.show());
}

#[test]
fn an_update_passes_a_task_that_cannot_leave_its_node() {
    let mut world = World::with_details(&["n1 mem:4", "n2 mem:4"], None);
    world.create(2, |it| {
        reserve(it, 4, &[]);
        stop_first(it);
    });
    let node = world.live(1).node.clone().unwrap();
    world.drain_without_options(node.as_str());
    world.update(|it| image(it, "new"));
    assert_eq!(world.live(2).spec.container.image, "new");
}

#[test]
fn a_drain_does_not_wait_for_the_restart_of_a_crashed_task() {
    // The crash shows in the earlier task, or without a history in the delay.
    for (delay, history) in [(Duration::ZERO, 5), (SECOND, 1)] {
        let mut world = World::with_details(NODES, None);
        limit(&mut world, history);
        world.create(2, |it| {
            let (policy, delay) = (it.task.restart_policy(), Some(delay));
            task(it).restart = Some(RestartPolicy { delay, ..policy });
        });
        hang(&mut world);
        world.end(1, TaskState::Failed);
        world.advance(10 * SECOND);
        let node = world.live(2).node.clone().unwrap();
        world.drain_without_options(node.as_str());
        assert_eq!(world.ids().len(), 3, "{}", world.show());
    }
}

#[test]
fn a_drain_passes_a_successor_that_is_out_of_reach() {
    let mut world = on_one_node(|_| {});
    hang(&mut world);
    world.drain_without_options("n1");
    assert_eq!(world.ids().len(), 5);
    let starts = |it: &&Arc<Task>| it.status.state == TaskState::Starting;
    let new = world.store.tasks().find(starts).unwrap().clone();
    let status = TaskStatus {
        unready: true,
        ..new.status.clone()
    };
    let id = new.id.clone();
    world.commit(vec![Change::SetTaskStatus { id, status }]);
    world.settle();
    assert_eq!(world.ids().len(), 6, "{}", world.show());
}

#[test]
fn an_eviction_waits_only_for_the_successors_of_planned_steps() {
    let mut world = on_one_node(|_| {});
    hang(&mut world);
    world.update(|it| it.mode = Mode::Replicated { replicas: Some(5) });
    world.drain("n1", 0, UpdateOrder::StopFirst);
    assert_eq!(world.running(), 3, "{}", world.show());

    let mut world = World::with_details(NODES, None);
    world.create(2, |_| {});
    hang(&mut world);
    mark(&mut world, &[1], ReplaceReason::Restart);
    let node = world.live(2).node.clone().unwrap();
    world.drain(node.as_str(), 0, UpdateOrder::StopFirst);
    assert_eq!(world.running(), 2, "{}", world.show());
}

#[test]
fn a_drain_does_not_wait_for_the_task_that_has_paused_an_update() {
    let mut world = on_one_node(|it| {
        stop_first(it);
        it.progress_deadline = Some(30 * SECOND);
    });
    world.update(|it| image(it, "hung"));
    world.advance(60 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
    world.drain_without_options("n1");
    assert_eq!(
        (world.on("n1"), world.running()),
        (0, 3),
        "{}",
        world.show()
    );
}

#[test]
fn a_drain_does_not_wait_for_the_failing_replacement_of_a_lost_task() {
    let mut world = World::with_details(NODES, None);
    world.create(2, |_| {});
    let [lost, drained] = [1, 2].map(|slot| world.live(slot).node.clone().unwrap());
    world.behaviours.insert("good", Behaviour::Fails);
    world.node_state(lost.as_str(), NodeState::Down);
    world.advance(10 * SECOND);
    world.drain_without_options(drained.as_str());
    assert!(world.store.tasks().filter(|it| it.slot == 2).count() > 1);
}
