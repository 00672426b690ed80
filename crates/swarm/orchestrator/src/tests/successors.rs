//! Under stop-first, a task keeps running until its successor is prepared.

use super::world::{SECOND, World, config, constraints, force, image, reserve};
use crate::dirty::is_dirty;
use model::network::{Port, Protocol, PublishMode};
use model::service::{EndpointSpec, UpdateOrder};
use model::{Availability, Change, NodeState, ServiceSpec, TaskState, TaskStatus};

/// A task runs on `n1`, and its successor is assigned to `n2`, which does not answer.
fn preparing() -> World {
    let mut world = World::with_nodes(&["n1", "n2"]);
    world.create(1, |s| reserve(s, 1, &[]));
    world.silent.push("n2".into());
    world.update(|s| {
        image(s, "v2");
        constraints(s, &["node.id==n2"]);
    });
    world.check("1:running,assigned(ready)");
    world
}

pub(super) fn publish(spec: &mut ServiceSpec, published: u16) {
    let port = Port {
        name: String::new(),
        protocol: Protocol::Tcp,
        target: 80,
        published,
        mode: PublishMode::Ingress,
        address: None,
    };
    spec.endpoint = Some(EndpointSpec {
        mode: None,
        ports: vec![port],
    });
}

#[test]
fn the_old_task_runs_on_while_its_successor_is_on_a_full_disk() {
    let mut world = preparing();
    world.silent.clear();
    world.edit_description("n2", |it| it.disk_nearly_full = true);
    world.check("1:running,ready");
    world.edit_description("n2", |it| it.disk_nearly_full = false);
    world.check("1:shutdown,running");
}

#[test]
fn a_successor_that_waits_for_an_address_gets_that_of_the_old_task() {
    for (error, is_full, expected) in [
        ("", false, "1:running,new(ready)"),
        ("no address", false, "1:running(shutdown),new(ready)"),
        ("no address", true, "1:running,new(ready)"),
    ] {
        let mut world = World::with_nodes(&["n1"]);
        world.create(1, |s| publish(s, 80));
        world.edit_description("n1", |it| it.disk_nearly_full = is_full);
        let mut spec = ServiceSpec::clone(&world.service().spec);
        publish(&mut spec, 81);
        world.write(&world.service().clone(), spec);
        world.decide();
        let status = TaskStatus {
            error: error.into(),
            ..TaskStatus::new(TaskState::New, world.now, "")
        };
        world.commit(vec![Change::SetTaskStatus {
            id: world.ids()[1].clone(),
            status,
        }]);
        world.decide();
        world.check(expected);
    }
}

#[test]
fn a_waiting_successor_is_withdrawn_when_the_update_pauses_or_becomes_start_first() {
    let mut world = preparing();
    world.update(|s| s.progress_deadline = Some(SECOND));
    world.advance(SECOND);
    world.check("1:running,assigned(shutdown)");

    let mut world = preparing();
    world.update(|s| s.update = config(|it| it.order = Some(UpdateOrder::StartFirst)));
    world.check("1:running,assigned(shutdown),assigned(running)");
}

#[test]
fn a_restart_keeps_the_task_while_its_node_takes_no_other() {
    for is_full in [false, true] {
        let mut world = World::with_nodes(&["n1"]);
        world.create(1, |_| {});
        world.node("n1", NodeState::Ready, Availability::Pause);
        world.edit_description("n1", |it| it.disk_nearly_full = is_full);
        let reason = Some(model::task::ReplaceReason::Restart);
        world.commit(vec![Change::SetReplace {
            id: world.live(1).id.clone(),
            reason,
        }]);
        world.settle();
        world.check("1:running,pending(ready)");
    }
}

#[test]
fn a_start_first_drain_keeps_the_old_task_of_a_stop_first_service_and_the_reverse() {
    for (of_service, of_drain, expected) in [
        (
            UpdateOrder::StopFirst,
            UpdateOrder::StartFirst,
            "1:running,assigned(running)",
        ),
        (
            UpdateOrder::StartFirst,
            UpdateOrder::StopFirst,
            "1:shutdown,assigned(running)",
        ),
    ] {
        let mut world = World::with_nodes(&["n1", "n2"]);
        world.create(1, |s| s.update = config(|it| it.order = Some(of_service)));
        world.silent.push("n2".into());
        world.drain("n1", 1, of_drain);
        world.check(expected);
    }
}

#[test]
fn a_task_is_outdated_by_any_change_but_constraints_that_its_node_meets() {
    type Edit = fn(&mut ServiceSpec);
    let edits: [(Edit, bool); 5] = [
        (|s| s.auto_rebalance = true, false),
        (|s| constraints(s, &["node.id==n1"]), false),
        (|s| constraints(s, &["node.id==n2"]), true),
        (|s| publish(s, 81), true),
        (force, true),
    ];
    let mut world = World::new();
    world.create(1, |s| publish(s, 80));
    for (edit, expected) in edits {
        let mut service = model::Service::clone(world.service());
        service.spec_version += 1;
        edit(std::sync::Arc::make_mut(&mut service.spec));
        let node = world.store.node(&"n1".into()).map(AsRef::as_ref);
        assert_eq!(is_dirty(&service, world.live(1), node), expected);
    }
}

#[test]
fn a_successor_that_shares_the_room_of_the_old_task_is_not_evicted_for_it() {
    let mut world = World::with_nodes(&["n1 mem:2"]);
    world.create(1, |s| reserve(s, 1, &[]));
    world.silent.push("n1".into());
    world.update(force);
    world.describe("n1", "mem:1");
    world.check("1:running,assigned(ready)");
}

#[test]
fn a_successor_whose_restart_delay_has_passed_takes_over() {
    let mut world = World::new();
    world.create(1, |s| {
        s.update = config(|it| it.failure_action = model::service::FailureAction::Continue)
    });
    world.update(|s| image(s, "unfit"));
    world.behaviours.remove("unfit");
    // The second attempt has failed too, so the third is prepared after five seconds and due after ten.
    world.advance(9 * SECOND);
    assert_eq!(world.live(1).spec.container.image, "good");
    world.advance(SECOND);
    assert_eq!(world.live(1).spec.container.image, "unfit");
}

#[test]
fn a_start_first_drain_replaces_a_successor_that_would_wait_for_the_stop() {
    let mut world = preparing();
    world.drain("n1", 1, UpdateOrder::StartFirst);
    world.check("1:running,assigned(shutdown),assigned(running)");
}
