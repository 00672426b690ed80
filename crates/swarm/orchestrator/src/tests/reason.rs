//! The values that say why a task or an update waits.

use super::World;
use super::world::constraints;
use model::container::{Mount, MountKind};
use model::dependency::{Condition, Dependency};
use model::reason::Reason;
use model::{Change, Claim, ClaimState, NodeId, NodeState, ServiceSpec, Task};
use std::sync::Arc;

fn mount(spec: &mut ServiceSpec) {
    Arc::make_mut(&mut spec.task).container.mounts.push(Mount {
        kind: MountKind::Volume(None),
        source: "data".into(),
        target: "/data".into(),
        read_only: false,
        consistency: String::new(),
    });
}

/// Turns claims on, and claims the volume of the first task on `node`.
fn claim(world: &mut World, node: &NodeId) {
    let cluster = world.store.cluster().unwrap();
    let (if_version, mut spec) = (cluster.meta.version, cluster.spec.clone());
    spec.volume_claims = true;
    world.commit(vec![Change::UpdateCluster {
        if_version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    let node = world.store.node(node).unwrap();
    let claim = Claim::new("data".into(), world.live(1), node, ClaimState::New);
    world.commit(vec![Change::CreateClaim(Box::new(claim))]);
}

/// Why the first task waits if it has this error.
fn reason(world: &World, error: &str) -> Option<Reason> {
    let mut task = Task::clone(world.live(1));
    task.status.error = error.into();
    crate::waits_for(&world.store, &task, world.now)
}

#[test]
fn a_refused_task_lacks_a_node_until_its_volume_is_claimed() {
    let mut world = World::new();
    world.create(1, |spec| {
        mount(spec);
        constraints(spec, &["node.labels.disk==ssd"]);
    });
    assert_eq!(reason(&world, ""), None, "the scheduler has not tried");
    assert_eq!(reason(&world, "any text"), Some(Reason::NoSuitableNode));
    claim(&mut world, &NodeId::from("n1"));
    assert_eq!(reason(&world, "any text"), Some(Reason::Volume));
}

#[test]
fn a_task_on_a_lost_node_waits_only_for_a_claimed_volume() {
    let mut world = World::with_nodes(&["n1"]);
    world.create(1, mount);
    assert_eq!(reason(&world, ""), None);
    world.write_node_state("n1", NodeState::Down);
    assert_eq!(reason(&world, ""), None);
    claim(&mut world, &NodeId::from("n1"));
    assert_eq!(reason(&world, ""), Some(Reason::Volume));
}

#[test]
fn the_reason_of_an_update_is_stored_and_can_be_read_from_an_old_message() {
    let mut world = World::new();
    world.create(1, |spec| {
        let (service, condition) = ("db".into(), Condition::Started);
        spec.depends_on.push(Dependency { service, condition });
    });
    let mut status = world.status().clone();
    assert_eq!(status.reason.take(), Some(Reason::Dependency));
    assert_eq!(status.waits_for(), Some(Reason::Dependency));
}
