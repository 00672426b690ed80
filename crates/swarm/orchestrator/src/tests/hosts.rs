//! Hosts that are silent, shut down, have a full disk or come back smaller.

use super::world::{SECOND, World, config, force, reserve};
use crate::silence_reason;
use model::node::Away;
use model::service::{HostWait, UpdateOrder};
use model::{Change, Mode, NodeDescription, NodeState, TaskState};
use std::sync::Arc;

impl World {
    pub(super) fn edit_description(&mut self, name: &str, edit: impl FnOnce(&mut NodeDescription)) {
        let node = self.store.node(&name.into()).unwrap();
        let mut description = Box::new(node.description.clone().unwrap());
        edit(&mut description);
        self.commit(vec![Change::SetNodeDescription {
            id: name.into(),
            description,
        }]);
        self.settle();
    }
}

#[test]
fn a_task_waits_for_its_silent_host_as_long_as_its_service_says() {
    let mut world = World::new();
    world.create(1, |s| s.host_wait = Some(HostWait::For(60 * SECOND)));
    let reason = |world: &World| silence_reason(&world.store, world.live(1), world.now);
    assert_eq!(reason(&world), None);
    world.node_state("n1", NodeState::Down);
    world.advance(59 * SECOND);
    assert_eq!(
        reason(&world).unwrap(),
        "n1 is down (waits for host n1 for another 1s)"
    );
    world.advance(SECOND);
    world.check("1:running(shutdown),running");
}

#[test]
fn start_first_starts_nothing_beside_a_task_on_a_silent_host() {
    let mut world = World::new();
    world.create(1, |s| {
        s.host_wait = Some(HostWait::Forever);
        s.update = config(|it| it.order = Some(UpdateOrder::StartFirst));
    });
    world.node_state("n1", NodeState::Down);
    world.update(force);
    world.check("1:running(shutdown),ready");
}

#[test]
fn tasks_leave_a_host_that_shuts_down_and_are_orphaned_only_if_it_is_down() {
    let mut world = World::new();
    world.create(1, |_| {});
    world.end(1, TaskState::Failed);
    world.advance(5 * SECOND);
    let id = world.live(1).node.clone().unwrap();
    let mut status = world.store.node(&id).unwrap().status.clone();
    (status.state, status.away) = (NodeState::Disconnected, Away::Host);
    world.silent.push(id.clone());
    world.commit(vec![Change::SetNodeStatus { id, status }]);
    world.settle();
    world.advance(48 * 3600 * SECOND);
    world.check("1:failed(shutdown),running(shutdown),ready");
    assert_eq!(
        world.live(1).restarts.len(),
        1,
        "a move keeps the count of restarts"
    );
}

#[test]
fn a_global_service_keeps_its_task_on_a_full_disk_and_adds_none() {
    let mut world = World::with_nodes(&["n1", "n2"]);
    world.edit_description("n1", |it| it.disk_nearly_full = true);
    world.create_as("s", Mode::Global, |_| {});
    world.edit_description("n2", |it| it.disk_nearly_full = true);
    world.check("n2:running");
}

#[test]
fn a_node_with_fewer_cpus_keeps_the_oldest_tasks_that_fit() {
    let mut world = World::with_nodes(&["n1 cpus:3"]);
    world.create(3, |s| {
        reserve(s, 0, &[]);
        let resources = Arc::make_mut(&mut s.task).resources.as_mut().unwrap();
        resources.reservations.as_mut().unwrap().nano_cpus = 1_000_000_000;
    });
    world.describe("n1", "cpus:2");
    world.check("1:running 2:running 3:shutdown,pending(running)");
}
