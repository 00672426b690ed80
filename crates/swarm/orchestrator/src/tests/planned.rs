//! The rule that all planned steps share: the choice of an order, one budget, and tasks that stay until they have a successor.

use super::update::mark;
use super::world::{Behaviour, SECOND, World, config, constraints, force, image, reserve};
use model::container::{Device, Mount, MountKind};
use model::network::{Port, Protocol, PublishMode};
use model::service::{EndpointSpec, Mode, UpdateOrder, UpdateState};
use model::task::{ContainerDetails, NetworkAttachment, ReplaceReason};
use model::{Availability, Change, ServiceSpec, TaskSpec, TaskState};
use std::sync::Arc;

pub(super) const NODES: &[&str] = &["n1", "n2", "n3"];

impl World {
    /// Drains a node as Docker's client does.
    #[track_caller]
    pub(super) fn drain_without_options(&mut self, name: &str) {
        self.node_spec(name, |spec| {
            (spec.availability, spec.drain) = (Availability::Drain, None)
        });
    }

    /// Counts the fewest running tasks, and the most slots that are being replaced, from now on.
    pub(super) fn watch(&mut self) {
        (self.fewest_running, self.most_moving) = (Some(usize::MAX), Some(0));
    }
}

pub(super) fn task(spec: &mut ServiceSpec) -> &mut TaskSpec {
    Arc::make_mut(&mut spec.task)
}

pub(super) fn bind(spec: &mut ServiceSpec, read_only: bool) {
    task(spec).container.mounts = vec![Mount {
        kind: MountKind::Bind(None),
        source: "/srv".into(),
        target: "/srv".into(),
        read_only,
        consistency: String::new(),
    }];
}

pub(super) fn stop_first(spec: &mut ServiceSpec) {
    spec.update = config(|it| it.order = Some(UpdateOrder::StopFirst));
}

/// Whether a forced restart keeps all replicas running.
pub(super) fn starts_first(mut world: World, edit: fn(&mut ServiceSpec)) -> bool {
    let (replicas, old) = (world.running(), world.ids());
    world.watch();
    world.update(|spec| {
        edit(spec);
        force(spec);
    });
    world.advance(60 * SECOND);
    assert!(
        world.ids().iter().all(|id| !old.contains(id)),
        "{}",
        world.show()
    );
    world.fewest_running == Some(replicas)
}

#[test]
fn replicas_start_first_unless_they_have_something_exclusive() {
    type Case = (&'static str, fn(&mut ServiceSpec), bool);
    let cases: [Case; 11] = [
        ("plain", |_| {}, true),
        (
            "other settings",
            |s| s.update = config(|it| it.max_failure_ratio = 0.5),
            true,
        ),
        ("read-only mount", |s| bind(s, true), true),
        (
            "unique name",
            |s| task(s).container.hostname = "{{.Task.ID}}".into(),
            true,
        ),
        ("written order", stop_first, false),
        ("writable mount", |s| bind(s, false), false),
        (
            "host name",
            |s| task(s).container.hostname = "db{{.Task.Slot}}".into(),
            false,
        ),
        (
            "variable",
            |s| task(s).container.env = vec!["ID={{ .Task.Slot }}".into()],
            false,
        ),
        (
            "device",
            |s| {
                task(s).container.devices = vec![Device {
                    host_path: "/dev/ttyUSB0".into(),
                    container_path: "/dev/ttyUSB0".into(),
                    permissions: "rw".into(),
                }];
            },
            false,
        ),
        (
            "host network",
            |s| {
                task(s).networks = vec![NetworkAttachment {
                    target: "host".into(),
                    ..NetworkAttachment::default()
                }];
            },
            false,
        ),
        (
            "host port",
            |s| {
                let ports = vec![Port {
                    name: String::new(),
                    protocol: Protocol::Tcp,
                    target: 80,
                    published: 80,
                    mode: PublishMode::Host,
                    address: None,
                }];
                s.endpoint = Some(EndpointSpec { mode: None, ports });
            },
            false,
        ),
    ];
    for (name, edit, expected) in cases {
        let created = |edit: fn(&mut ServiceSpec)| {
            let mut world = World::with_details(NODES, None);
            world.create(2, edit);
            world
        };
        assert_eq!(starts_first(created(edit), |_| {}), expected, "{name}");
        assert_eq!(
            starts_first(created(|_| {}), edit),
            expected,
            "{name}, added"
        );
    }
    let mut world = World::with_details(NODES, None);
    world.create(2, |s| bind(s, false));
    assert!(!starts_first(world, |s| task(s).container.mounts.clear()));
}

#[test]
fn an_only_replica_a_global_task_and_an_image_that_may_have_a_volume_stop_first() {
    let volume = ContainerDetails {
        has_writable_volume: true,
        ..ContainerDetails::default()
    };
    let replicated = |replicas| Mode::Replicated {
        replicas: Some(replicas),
    };
    for (mode, details) in [
        (replicated(1), Some(ContainerDetails::default())),
        (Mode::Global, Some(ContainerDetails::default())),
        (replicated(2), Some(volume)),
        (replicated(2), None),
    ] {
        let mut world = World::with_details(NODES, None);
        world.details = details;
        world.create_as("s", mode.clone(), |_| {});
        assert!(!starts_first(world, |_| {}), "{mode:?}");
    }
}

#[test]
fn on_full_hosts_a_chosen_order_becomes_stop_first_and_a_written_one_waits() {
    let full = |order| {
        let mut world = World::with_details(&["n1 mem:4", "n2 mem:4"], None);
        world.create(2, |s| {
            reserve(s, 4, &[]);
            s.update = config(|it| it.order = order);
        });
        world.watch();
        world.update(force);
        world
    };
    let world = full(None);
    world.check("1:shutdown,running 2:shutdown,running");
    assert_eq!(world.fewest_running, Some(1));
    full(Some(UpdateOrder::StartFirst)).check("1:running,pending(running) 2:running");
}

#[test]
fn a_rollback_without_an_order_takes_the_written_one() {
    use UpdateOrder::{StartFirst, StopFirst};
    for (replicas, earlier, given_up, fewest) in [
        (1, Some(StartFirst), None, 1),
        (2, Some(StopFirst), None, 1),
        (2, None, Some(StopFirst), 1),
        (2, None, None, 2),
        (1, None, Some(StartFirst), 0),
    ] {
        let mut world = World::with_details(NODES, None);
        world.create(replicas, |s| s.update = config(|it| it.order = earlier));
        world.update(|s| {
            image(s, "new");
            s.update = config(|it| it.order = given_up);
        });
        world.advance(60 * SECOND);
        world.watch();
        world.roll_back();
        assert_eq!(
            world.fewest_running,
            Some(fewest),
            "{earlier:?} {given_up:?}"
        );
    }
}

/// Four replicas on n1, which has the label that they ask for, like the empty n2.
pub(super) fn on_one_node(edit: fn(&mut ServiceSpec)) -> World {
    let mut world = World::with_details(&["n1 disk=ssd"], None);
    world.create(4, |s| {
        constraints(s, &["node.labels.disk==ssd"]);
        edit(s);
    });
    world.join("n2 disk=ssd");
    world.watch();
    world
}

fn mark_all(world: &mut World) {
    let reason = Some(ReplaceReason::Rebalance);
    let marks = world
        .ids()
        .into_iter()
        .map(|id| Change::SetReplace { id, reason });
    world.commit(marks.collect());
}

#[test]
fn drains_labels_and_rebalances_follow_the_order_and_the_parallelism_of_the_service() {
    let steps: [fn(&mut World); 4] = [
        |world| world.drain_without_options("n1"),
        |world| world.label("n1", "disk="),
        |world| {
            mark_all(world);
            world.settle();
        },
        |world| {
            mark_all(world);
            world.write_node_spec("n1", |spec| spec.availability = Availability::Drain);
            world.update(force);
        },
    ];
    for (index, step) in steps.into_iter().enumerate() {
        for (edit, fewest) in [(stop_first as fn(&mut ServiceSpec), 3), (|_| {}, 4)] {
            let mut world = on_one_node(edit);
            let old = world.ids();
            step(&mut world);
            assert!(
                world.ids().iter().all(|id| !old.contains(id)),
                "step {index}"
            );
            assert_eq!(
                (world.fewest_running, world.most_moving),
                (Some(fewest), Some(1)),
                "step {index}"
            );
        }
    }
}

#[test]
fn a_task_stays_until_its_successor_has_a_node_or_a_drain_evicts_it() {
    for edit in [stop_first as fn(&mut ServiceSpec), |_| {}] {
        let mut world = on_one_node(edit);
        world.label("n2", "disk=");
        world.label("n1", "disk=");
        world.drain_without_options("n1");
        world.advance(3600 * SECOND);
        assert_eq!((world.on("n1"), world.fewest_running), (4, Some(4)));
        assert!(
            world
                .store
                .tasks_on_node(&"n1".into())
                .all(|it| it.status.error.is_empty())
        );
        world.drain("n1", 1, UpdateOrder::StopFirst);
        assert_eq!(world.running(), 0);
    }
}

#[test]
fn a_failing_successor_ends_a_drain_before_it_costs_another_replica() {
    let mut world = on_one_node(stop_first);
    world.behaviours.insert("good", Behaviour::Fails);
    world.drain_without_options("n1");
    world.advance(3600 * SECOND);
    assert_eq!(world.on("n1"), 3);
    world.drain("n1", 0, UpdateOrder::StopFirst);
    assert_eq!(world.on("n1"), 0);
}

#[test]
fn a_task_that_has_crashed_and_a_waiting_canary_use_no_budget() {
    let mut world = on_one_node(stop_first);
    world.end(1, TaskState::Failed);
    world.drain_without_options("n1");
    world
        .check("1:failed(shutdown),ready 2:shutdown,running 3:shutdown,running 4:shutdown,running");

    let mut world = on_one_node(|s| s.update_canary = 1);
    world.update(|s| image(s, "new"));
    world.advance(60 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::AwaitingPromotion));
    world.drain_without_options("n1");
    assert_eq!((world.on("n1"), world.fewest_running), (0, Some(4)));
}

#[test]
fn a_drain_beside_a_paused_update_keeps_the_spec_that_works() {
    for (edit, left) in [(stop_first as fn(&mut ServiceSpec), 3), (|_| {}, 4)] {
        let mut world = on_one_node(edit);
        world.update(|s| image(s, "bad"));
        assert_eq!(world.update_state(), Some(UpdateState::Paused));
        world.drain_without_options("n1");
        world.advance(60 * SECOND);
        assert_eq!(
            (world.on("n1"), world.running()),
            (0, left),
            "{}",
            world.show()
        );
        assert_eq!(world.update_state(), Some(UpdateState::Paused));
    }
}

#[test]
fn a_rebalance_or_a_restart_beside_a_paused_update_keeps_the_spec_that_works() {
    for reason in [ReplaceReason::Rebalance, ReplaceReason::Restart] {
        for (edit, left) in [(stop_first as fn(&mut ServiceSpec), 3), (|_| {}, 4)] {
            let mut world = on_one_node(edit);
            world.update(|s| image(s, "bad"));
            let marked = mark(&mut world, &[3, 4], reason);
            world.advance(60 * SECOND);
            assert!(marked.iter().all(|id| !world.ids().contains(id)));
            assert_eq!(world.running(), left, "{}", world.show());
        }
    }
}

#[test]
fn a_task_that_cannot_keep_its_spec_does_not_move_to_one_that_has_failed_and_starts() {
    let mut world =
        on_one_node(|s| s.update = config(|it| it.order = Some(UpdateOrder::StartFirst)));
    world.update(|s| {
        image(s, "bad");
        bind(s, true);
    });
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
    world.behaviours.remove("bad");
    let marked = mark(&mut world, &[3], ReplaceReason::Rebalance);
    world.advance(3600 * SECOND);
    assert!(world.ids().contains(&marked[0]), "{}", world.show());
    world.drain_without_options("n1");
    world.advance(3600 * SECOND);
    assert_eq!(world.on("n1"), 4, "{}", world.show());
}

#[test]
fn a_task_that_keeps_its_spec_also_keeps_its_written_order() {
    for (next, canaries) in [("bad", 0), ("new", 1)] {
        let mut world = on_one_node(stop_first);
        world.update(|s| {
            image(s, next);
            (s.update, s.update_canary) = (None, canaries);
        });
        world.advance(60 * SECOND);
        world.watch();
        world.drain_without_options("n1");
        assert_eq!(
            (world.on("n1"), world.fewest_running),
            (0, Some(3)),
            "{next}"
        );
    }
}

#[test]
fn a_task_that_cannot_keep_its_spec_does_not_stop_for_one_that_has_failed() {
    let mut world = on_one_node(stop_first);
    world.update(|s| {
        image(s, "bad");
        bind(s, true);
    });
    world.drain_without_options("n1");
    world.advance(3600 * SECOND);
    assert_eq!(world.on("n1"), 3);
    world.drain("n1", 0, UpdateOrder::StopFirst);
    assert_eq!(world.on("n1"), 0);
}

#[test]
fn jobs_and_global_tasks_leave_a_drained_node_at_once() {
    let job = Mode::ReplicatedJob {
        max_concurrent: Some(2),
        total_completions: None,
    };
    for mode in [job, Mode::Global] {
        let mut world = World::with_details(&["n1"], None);
        world.create_as("s", mode, |_| {});
        world.drain_without_options("n1");
        assert_eq!(world.on("n1"), 0);
    }
}
