//! The trial of a changed spec, and the default deadline.

use super::budget::task_of;
use super::overlaps::with;
use super::world::{Behaviour, SECOND, World, config, force, image};
use crate::plan::{Member, PlacementState};
use crate::replace::trial::{end, has_open_trial};
use model::network::{Port, Protocol, PublishMode};
use model::service::{EndpointSpec, FailureAction, UpdateOrder, UpdateState};
use model::task::ContainerDetails;
use model::{Availability, DesiredState, Mode, ServiceSpec, Task, TaskState, TaskStatus};
use std::sync::Arc;
use std::time::Duration;

const NODES: &[&str] = &["n1", "n2", "n3"];
const MINUTE: Duration = Duration::from_secs(60);

fn with_probes(interval: Duration, edit: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::with_details(NODES, Some(interval));
    world.create(3, edit);
    world
}

fn running(world: &World, image: &str) -> Vec<Arc<Task>> {
    let tasks = world.store.tasks().cloned();
    let runs =
        |it: &Arc<Task>| it.status.state == TaskState::Running && it.spec.container.image == image;
    tasks.filter(runs).collect()
}

#[test]
fn a_release_that_crashes_before_its_first_regular_probe_takes_no_old_task() {
    let mut world = with_probes(30 * SECOND, |s| {
        s.update = config(|it| it.failure_action = FailureAction::Rollback);
    });
    let old = world.ids();
    world.update(|s| image(s, "new"));
    world.advance(20 * SECOND);
    world.check("1:running,running 2:running 3:running");
    world.end_task(&running(&world, "new")[0], TaskState::Failed);
    world.advance(5 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::RollbackCompleted));
    assert_eq!(world.ids(), old);
}

#[test]
fn the_trial_lasts_for_the_monitor_or_else_until_the_first_regular_probe() {
    for (interval, monitor, seconds) in [
        (None, None, 5),
        (Some(SECOND), None, 5),
        (Some(30 * SECOND), None, 30),
        (Some(60 * MINUTE), None, 60),
        (Some(30 * SECOND), Some(2 * SECOND), 2),
        // It is longer than the default deadline.
        (None, Some(20 * MINUTE), 1200),
    ] {
        for order in [None, Some(UpdateOrder::StopFirst)] {
            let mut world = World::with_details(NODES, interval);
            world.create(3, |s| {
                s.update = config(|it| (it.monitor, it.order) = (monitor, order))
            });
            world.update(|s| image(s, "new"));
            world.advance((seconds - 1) * SECOND);
            world.change_leader();
            assert_eq!(running(&world, "new").len(), 1, "{interval:?} {monitor:?}");
            assert_eq!(
                running(&world, "good").len(),
                2 + usize::from(order.is_none())
            );
            world.advance(SECOND);
            assert_eq!(running(&world, "new").len(), 3, "{interval:?} {monitor:?}");
            assert_eq!(running(&world, "good").len(), 0);
        }
    }
}

#[test]
fn an_only_task_succeeds_at_the_end_of_its_trial_and_fails_before() {
    for (crashes, state) in [(false, UpdateState::Completed), (true, UpdateState::Paused)] {
        let mut world = World::with_details(NODES, Some(30 * SECOND));
        world.create(1, |_| {});
        world.update(|s| image(s, "new"));
        let is_too_young = |world: &World| {
            let (now, service) = (world.now, world.service());
            crate::is_too_young(now, service, world.live(1), || {
                crate::has_open_trial(now, &world.store, service)
            })
        };
        world.advance(25 * SECOND);
        assert!(is_too_young(&world));
        world.advance(4 * SECOND);
        assert!(!is_too_young(&world));
        assert_eq!(world.update_state(), Some(UpdateState::Updating));
        if crashes {
            world.end(1, TaskState::Failed);
        }
        world.advance(SECOND);
        assert_eq!(world.update_state(), Some(state));
    }
}

#[test]
fn forced_restarts_and_rollbacks_have_no_trial() {
    let mut world = with_probes(30 * SECOND, |_| {});
    let old = world.ids();
    world.update(force);
    assert!(world.ids().iter().all(|id| !old.contains(id)));
    world.update(|s| image(s, "new"));
    world.advance(MINUTE);
    world.roll_back();
    assert_eq!(running(&world, "good").len(), 3);
    assert_eq!(running(&world, "new").len(), 0);
}

#[test]
fn a_forced_restart_or_a_drain_does_not_end_the_trial_of_an_update() {
    let mut world = with_probes(30 * SECOND, |_| {});
    world.update(|s| image(s, "new"));
    world.update(force);
    world.drain_without_options("n3");
    world.advance(29 * SECOND);
    assert_eq!(running(&world, "new").len(), 1);
    assert_eq!(running(&world, "good").len(), 3);
    world.advance(SECOND);
    assert_eq!(running(&world, "new").len(), 3);
    assert_eq!(world.on("n3"), 0);
}

#[test]
fn an_update_fails_after_ten_minutes_unless_a_task_with_data_is_starting() {
    for (has_writable_volume, state) in
        [(false, UpdateState::Paused), (true, UpdateState::Updating)]
    {
        let mut world = World::with_details(NODES, None);
        world.details = Some(ContainerDetails {
            has_writable_volume,
            probe_interval: Some(5 * SECOND),
            ..ContainerDetails::default()
        });
        world.create(1, |_| {});
        world.update(|s| image(s, "hung"));
        world.advance(10 * MINUTE - SECOND);
        assert_eq!(world.update_state(), Some(UpdateState::Updating));
        world.advance(SECOND);
        assert_eq!(world.update_state(), Some(state));
    }
}

#[test]
fn a_task_that_becomes_unready_or_has_an_error_on_trial_fails_its_update_at_the_deadline() {
    let edits: [fn(&mut TaskStatus); 2] = [|it| it.unready = true, |it| it.error = "sick".into()];
    for edit in edits {
        let mut world = World::with_details(NODES, None);
        world.create(1, |_| {});
        world.update(|s| image(s, "new"));
        let (id, mut status) = (world.live(1).id.clone(), world.live(1).status.clone());
        edit(&mut status);
        world.commit(vec![model::Change::SetTaskStatus { id, status }]);
        world.settle();
        world.advance(11 * MINUTE);
        assert_eq!(world.update_state(), Some(UpdateState::Paused));
    }
}

#[test]
fn a_new_port_has_a_trial_unless_the_update_continues_after_failures() {
    for (action, replaced) in [(FailureAction::Pause, 1), (FailureAction::Continue, 3)] {
        let mut world = with_probes(30 * SECOND, |s| {
            s.update = config(|it| it.failure_action = action);
        });
        let mut old = world.ids();
        let ports = vec![Port {
            name: String::new(),
            protocol: Protocol::Tcp,
            target: 80,
            published: 80,
            mode: PublishMode::Host,
            address: None,
        }];
        world.update(|s| s.endpoint = Some(EndpointSpec { mode: None, ports }));
        old.retain(|id| !world.ids().contains(id));
        assert_eq!(old.len(), replaced, "{}", world.show());
    }
}

#[test]
fn a_task_that_has_started_after_its_first_regular_probe_only_lasts_for_the_monitor() {
    let mut world = with_probes(30 * SECOND, |_| {});
    world.behaviours.insert("new", Behaviour::Hangs);
    world.update(|s| image(s, "new"));
    world.advance(40 * SECOND);
    world.behaviours.remove("new");
    world.settle();
    world.advance(5 * SECOND);
    assert_eq!(running(&world, "new").len(), 3);
}

#[test]
fn only_a_running_task_on_a_longer_trial_than_the_monitor_is_too_young() {
    let updated = |interval| {
        let mut world = World::with_details(NODES, Some(interval));
        world.create(1, |_| {});
        world.update(|s| image(s, "new"));
        world
    };
    let is_too_young = |world: &World, task: &Task, is_on_trial: bool| {
        crate::is_too_young(world.now, world.service(), task, || is_on_trial)
    };
    let short = updated(SECOND);
    assert!(!is_too_young(&short, short.live(1), true));
    let mut world = updated(30 * SECOND);
    let task = Arc::clone(world.live(1));
    assert!(is_too_young(&world, &task, true) && !is_too_young(&world, &task, false));
    let mut failed = Task::clone(&task);
    failed.status.state = TaskState::Failed;
    assert!(!is_too_young(&world, &failed, true));
    world.end(1, TaskState::Failed);
    assert!(!is_too_young(&world, &task, true));
    assert!(!crate::has_open_trial(
        world.now,
        &world.store,
        world.service()
    ));
}

#[test]
fn the_default_deadline_leaves_a_task_its_grace_period() {
    let mut world = World::with_details(NODES, None);
    world.create(1, |s| {
        Arc::make_mut(&mut s.task).container.stop_grace_period = Some(30 * MINUTE)
    });
    world.silent.push("n1".into());
    world.update(|s| image(s, "new"));
    world.advance(39 * MINUTE);
    assert_eq!(world.update_state(), Some(UpdateState::Updating));
    world.advance(MINUTE);
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
}

fn is_on_trial(world: &World) -> bool {
    assert_eq!(world.update_state(), Some(UpdateState::Updating));
    has_open_trial(world.now, &world.store, world.service())
}

#[test]
fn a_forced_restart_after_a_finished_update_has_no_trial() {
    let mut world = with(1, |_| {});
    world.update(|it| image(it, "new"));
    assert!(is_on_trial(&world));
    world.advance(MINUTE);
    world.update(force);
    assert!(!is_on_trial(&world));
}

#[test]
fn a_change_that_replaces_no_task_does_not_end_the_trial() {
    let mut world = with(2, |_| {});
    world.update(|it| image(it, "new"));
    world.update(|it| it.mode = Mode::Replicated { replicas: Some(3) });
    world.check("1:running,running 2:running 3:running");
    world.advance(MINUTE);
    world.check("1:shutdown,running 2:shutdown,running 3:running");
}

#[test]
fn a_node_that_has_missed_a_rollback_follows_it_without_a_trial() {
    let mut world = World::with_details(&["n1"], None);
    world.create_as("s", Mode::Global, |_| {});
    world.update(|it| image(it, "new"));
    world.advance(MINUTE);
    world.node_spec("n1", |it| it.availability = Availability::Pause);
    world.roll_back();
    world.advance(MINUTE);
    world.node_spec("n1", |it| it.availability = Availability::Active);
    assert!(!is_on_trial(&world));
}

#[test]
fn only_a_task_of_the_new_spec_that_is_known_to_serve_can_pass_the_trial() {
    let world = with(1, |_| {});
    let config = world.service().spec.update_config();
    assert!(end(&config, &world.members()[0]).is_some());
    let edits: [fn(&mut Member); 4] = [
        |it| it.current = false,
        |it| it.desired = DesiredState::Shutdown,
        |it| task_of(it).status.state = TaskState::Failed,
        |it| it.placement = PlacementState::Silent,
    ];
    for (index, edit) in edits.into_iter().enumerate() {
        let mut member = world.members().remove(0);
        edit(&mut member);
        assert_eq!(end(&config, &member), None, "case {index}");
    }
}
