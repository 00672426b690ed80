//! Updates that wait for promotion.

use super::world::{Behaviour, constraints, image};
use super::{SECOND, World, config, restart};
use model::canary::CanaryState;
use model::dependency::{Condition, Dependency};
use model::service::{FailureAction, UpdateOrder, UpdateState};
use model::task::{ReplaceReason, RestartCondition};
use model::{Change, Mode, NodeState, Proposal, ServiceSpec, TaskState};
use std::time::Duration;

/// Longer than any monitoring time, delay or deadline here.
const LONG: Duration = Duration::from_secs(600);

/// The images of the running tasks of `s`, by slot.
fn images(world: &World) -> String {
    let slots = world.store.slots_of_service(&world.service().id);
    let tasks = slots.flat_map(|(_, tasks)| tasks.iter());
    let running = tasks.filter(|t| t.is_wanted() && t.status.state == TaskState::Running);
    Vec::from_iter(running.map(|t| t.spec.container.image.as_str())).join(" ")
}

#[track_caller]
fn assert_awaits(world: &mut World, expected: &str) {
    world.advance(LONG);
    assert_eq!(images(world), expected, "{}", world.show());
    assert_eq!(world.update_state(), Some(UpdateState::AwaitingPromotion));
}

fn promotion(world: &World) -> Change {
    Change::PromoteService {
        id: world.service().id.clone(),
        if_version: world.service().meta.version,
    }
}

#[track_caller]
fn promote(world: &mut World) {
    world.commit(vec![promotion(world)]);
    world.settle();
    world.advance(LONG);
}

/// Why the store refuses a change.
#[track_caller]
fn refusal(world: &World, change: Change) -> String {
    let proposal = Proposal {
        request: None,
        at: world.now,
        changes: vec![change],
    };
    let index = world.store.index() + 1;
    let mut applied = world.store.clone().apply(index, &[proposal]);
    applied.outcomes.remove(0).unwrap_err().to_string()
}

fn scale(world: &mut World, replicas: u64) {
    let replicas = Some(replicas);
    world.update(|s| s.mode = Mode::Replicated { replicas });
}

/// Three replicas, of which one is a healthy canary.
fn held(edit: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::new();
    world.create(3, |s| {
        s.update_canary = 1;
        edit(s);
    });
    world.update(|s| image(s, "v2"));
    assert_awaits(&mut world, "v2 good good");
    world
}

#[test]
fn an_update_holds_after_its_canaries_until_it_is_promoted() {
    for order in [UpdateOrder::StopFirst, UpdateOrder::StartFirst] {
        for parallelism in [0, 1, 3] {
            let mut world = World::new();
            world.create(4, |s| {
                s.update_canary = 2;
                s.progress_deadline = Some(30 * SECOND);
                s.update = config(|c| (c.order, c.parallelism) = (Some(order), parallelism));
            });
            assert_eq!(world.service().canary, None, "a first start has none");
            world.update(|s| image(s, "v2"));
            assert!(refusal(&world, promotion(&world)).contains("not healthy yet"));
            assert_awaits(&mut world, "v2 v2 good good");
            let says = "revision 2 awaits promotion with 2 healthy canaries";
            assert!(world.status().message.starts_with(says));
            let (status, canary) = (world.status().clone(), world.live(1).id.clone());
            world.change_leader();
            assert_eq!(*world.status(), status);
            promote(&mut world);
            assert_eq!(images(&world), "v2 v2 v2 v2");
            assert_eq!(world.update_state(), Some(UpdateState::Completed));
            assert_eq!(world.live(1).id, canary);
            assert!(refusal(&world, promotion(&world)).contains("no canaries"));
        }
    }
}

#[test]
fn a_task_comes_back_in_the_version_that_it_had() {
    let mut world = held(|s| s.progress_deadline = Some(30 * SECOND));
    world.end(2, TaskState::Failed);
    assert_awaits(&mut world, "v2 good good");
    for slot in [3, 1] {
        let node = world.live(slot).node.clone().unwrap();
        world.node_state(node.as_str(), NodeState::Down);
        let healthy = world.service().canary_state() == Some(CanaryState::Healthy);
        assert_eq!(healthy, slot != 1, "a new canary is monitored first");
        assert_awaits(&mut world, "v2 good good");
        world.node_state(node.as_str(), NodeState::Ready);
    }
    for slot in [1, 2] {
        let (id, reason) = (world.live(slot).id.clone(), Some(ReplaceReason::Restart));
        world.commit(vec![Change::SetReplace {
            id: id.clone(),
            reason,
        }]);
        world.settle();
        assert_awaits(&mut world, "v2 good good");
        assert_ne!(world.live(slot).id, id);
    }
    for node in ["n1", "n2"] {
        world.drain(node, 1, UpdateOrder::StartFirst);
        assert_awaits(&mut world, "v2 good good");
    }
}

#[test]
fn the_next_canary_waits_for_a_moved_stable_task_until_that_fails() {
    let mut world = held(|s| s.update = config(|c| c.order = Some(UpdateOrder::StopFirst)));
    world.behaviours.insert("good", Behaviour::Hangs);
    let node = world.live(2).node.clone().unwrap();
    world.drain_without_options(node.as_str());
    world.update(|s| image(s, "v3"));
    world.advance(10 * SECOND);
    assert_eq!(images(&world), "v2 good", "{}", world.show());
    world.end(2, TaskState::Failed);
    world.advance(10 * SECOND);
    assert_eq!(images(&world), "v3 good", "{}", world.show());
}

#[test]
fn a_canary_that_fails_while_held_follows_the_failure_action() {
    let failing = |action| {
        let mut world = held(|s| s.update = config(|c| c.failure_action = action));
        // Scaling changes the spec version, but not the canary.
        scale(&mut world, 4);
        world.end(1, TaskState::Failed);
        world.advance(LONG);
        world
    };
    let world = failing(FailureAction::Rollback);
    assert_eq!(images(&world), "good good good good");
    assert_eq!(world.update_state(), Some(UpdateState::RollbackCompleted));

    let mut world = failing(FailureAction::Pause);
    assert!(refusal(&world, promotion(&world)).contains("have failed"));
    world.end(2, TaskState::Failed);
    world.advance(LONG);
    assert_eq!(images(&world), "v2 good good good");
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
    world.update(|_| {});
    assert_awaits(&mut world, "v2 good good good");

    assert_awaits(&mut failing(FailureAction::Continue), "v2 good good good");
}

#[test]
fn a_bad_version_never_gets_beyond_its_canaries() {
    for bad in ["bad", "unfit", "hung"] {
        for action in [FailureAction::Pause, FailureAction::Continue] {
            let mut world = World::new();
            world.create(3, |s| {
                s.update_canary = 1;
                s.progress_deadline = Some(30 * SECOND);
                s.update = config(|c| (c.failure_action, c.parallelism) = (action, 0));
            });
            world.update(|s| image(s, bad));
            world.advance(LONG);
            assert_eq!(world.update_state(), Some(UpdateState::Paused), "{bad}");
            let mut tasks = world.store.tasks();
            assert!(tasks.all(|t| t.slot == 1 || t.spec.container.image == "good"));
        }
    }
}

#[test]
fn a_canary_that_is_not_restarted_fails_even_if_failures_are_tolerated() {
    let mut world = held(|s| {
        restart(s, RestartCondition::None, 0);
        s.update = config(|c| c.max_failure_ratio = 1.0);
    });
    world.end(1, TaskState::Failed);
    assert_eq!(world.service().canary_state(), Some(CanaryState::Failed));
}

#[test]
fn scaling_keeps_the_canaries_and_the_rollback_target() {
    let mut world = held(|_| {});
    let canary = world.live(1).id.clone();
    scale(&mut world, 5);
    assert_awaits(&mut world, "v2 good good good good");
    scale(&mut world, 1);
    assert_awaits(&mut world, "v2");
    assert_eq!(world.live(1).id, canary);
    scale(&mut world, 0);
    assert_awaits(&mut world, "");
    scale(&mut world, 2);
    assert_awaits(&mut world, "v2 good");
    world.roll_back();
    world.advance(LONG);
    assert_eq!(images(&world), "good good");
    assert_eq!(world.update_state(), Some(UpdateState::RollbackCompleted));
}

#[test]
fn scaling_down_removes_a_finished_slot_although_it_would_be_the_canary() {
    let mut world = World::new();
    world.create(3, |s| {
        s.update_canary = 1;
        restart(s, RestartCondition::None, 0);
    });
    world.end(1, TaskState::Failed);
    world.update(|s| {
        image(s, "v2");
        s.mode = Mode::Replicated { replicas: Some(2) };
    });
    assert_awaits(&mut world, "v2 good");
    assert_eq!([2, 3].map(|slot| world.live(slot).slot), [2, 3]);
}

#[test]
fn scaling_down_removes_a_finished_slot_that_once_ran_the_same_spec() {
    let mut world = held(|s| restart(s, RestartCondition::None, 0));
    world.roll_back();
    world.advance(LONG);
    world.end(1, TaskState::Failed);
    world.update(|s| {
        image(s, "v2");
        s.mode = Mode::Replicated { replicas: Some(2) };
    });
    assert_awaits(&mut world, "v2 good");
    assert_eq!([2, 3].map(|slot| world.live(slot).slot), [2, 3]);
}

#[test]
fn a_rejected_canary_is_never_the_rollback_target() {
    let rejections: [fn(&mut World); 3] = [
        |world| world.end(1, TaskState::Failed),
        |world| world.roll_back(),
        |world| world.update(|s| image(s, "good")),
    ];
    for reject in rejections {
        let mut world = held(|s| s.update = config(|c| c.failure_action = FailureAction::Rollback));
        reject(&mut world);
        world.advance(LONG);
        assert_eq!(images(&world), "good good good");
        world.roll_back();
        world.advance(LONG);
        assert_eq!(images(&world), "good good good");
    }
}

#[test]
fn a_failed_return_to_the_stable_spec_pauses() {
    let mut world = held(|s| s.update = config(|c| c.failure_action = FailureAction::Rollback));
    // The rollback must not go to the revision before the stable one either.
    promote(&mut world);
    world.update(|s| image(s, "v3"));
    assert_awaits(&mut world, "v3 v2 v2");
    world.update(|s| image(s, "v2"));
    world.end(1, TaskState::Failed);
    world.advance(LONG);
    assert_eq!(images(&world), "v2 v2 v2");
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
}

#[test]
fn an_automatic_rollback_skips_revisions_that_were_not_promoted() {
    let mut world = held(|s| s.update = config(|c| c.failure_action = FailureAction::Rollback));
    promote(&mut world);
    world.update(|s| image(s, "v3"));
    world.update(|s| image(s, "v4"));
    assert_awaits(&mut world, "v4 v2 v2");
    world.commit(vec![promotion(&world)]);
    // After this, the previous spec has the failing template too.
    scale(&mut world, 4);
    world.end(4, TaskState::Failed);
    world.advance(LONG);
    assert_eq!(images(&world), "v2 v2 v2 v2");
    assert_eq!(world.update_state(), Some(UpdateState::RollbackCompleted));
}

#[test]
fn a_rollback_inherits_the_deadline_of_the_canaries_but_not_their_number() {
    let mut world = World::new();
    world.create(3, |s| image(s, "hung"));
    world.update(|s| {
        image(s, "v2");
        s.update_canary = 1;
        s.progress_deadline = Some(30 * SECOND);
    });
    assert_awaits(&mut world, "v2");
    world.roll_back();
    world.advance(LONG);
    assert_eq!(world.update_state(), Some(UpdateState::RollbackPaused));
    assert_eq!(world.service().spec.update_canary, 0);
}

#[test]
fn an_update_fails_if_no_node_suits_its_canaries() {
    let mut world = World::new();
    world.create_as("s", Mode::Global, |s| s.update_canary = 1);
    let old = world.ids();
    world.update(|s| constraints(s, &["node.labels.tpyo==x"]));
    world.advance(LONG);
    assert_eq!(world.service().canary_state(), Some(CanaryState::Failed));
    assert!(refusal(&world, promotion(&world)).contains("no node suits"));
    assert_eq!(world.ids(), old);
}

#[test]
fn an_update_cannot_be_promoted_without_canaries() {
    let mut world = held(|_| {});
    world.end(1, TaskState::Failed);
    scale(&mut world, 0);
    assert_awaits(&mut world, "");
    assert!(refusal(&world, promotion(&world)).contains("runs no canaries"));

    let mut world = World::new();
    world.create_as("s", Mode::Global, |s| s.update_canary = 1);
    world.update(|s| {
        image(s, "v2");
        constraints(s, &["node.id==n1"]);
    });
    world.node_state("n1", NodeState::Down);
    assert_awaits(&mut world, "good good");
    assert!(refusal(&world, promotion(&world)).contains("runs no canaries"));
    world.node_state("n1", NodeState::Ready);
    assert_awaits(&mut world, "v2 good good");
    promote(&mut world);
    assert_eq!(images(&world), "v2");
}

#[test]
fn another_update_replaces_the_canaries_and_cannot_be_promoted_by_mistake() {
    let mut world = held(|_| {});
    let late = promotion(&world);
    world.update(|s| s.update_canary = 2);
    assert_awaits(&mut world, "v2 v2 good");
    world.update(|s| {
        image(s, "v3");
        s.update_canary = 1;
    });
    assert_awaits(&mut world, "v3 good good");
    assert_eq!(refusal(&world, late), "update out of sequence");
    assert_eq!(world.service().history.len(), 4);
    world.update(|s| s.update_canary = 0);
    world.advance(LONG);
    assert_eq!(images(&world), "v3 v3 v3");
    world.roll_back();
    world.advance(LONG);
    assert_eq!(images(&world), "good good good");
}

#[test]
fn an_update_to_the_stable_spec_needs_no_promotion() {
    let mut world = held(|_| {});
    world.update(|s| image(s, "good"));
    world.advance(LONG);
    assert_eq!(images(&world), "good good good");
    assert_eq!(world.update_state(), Some(UpdateState::Completed));
}

#[test]
fn failing_old_tasks_do_not_delay_their_fix() {
    let mut world = World::new();
    world.create(3, |s| {
        image(s, "bad");
        s.update_canary = 2;
        s.progress_deadline = Some(30 * SECOND);
    });
    world.update(|s| image(s, "v2"));
    assert_awaits(&mut world, "v2 v2");
}

#[test]
fn a_global_service_keeps_its_old_nodes_and_its_number_of_canaries() {
    let mut world = World::new();
    world.create_as("s", Mode::Global, |s| s.update_canary = 1);
    world.update(|s| {
        image(s, "v2");
        constraints(s, &["node.id!=n3"]);
    });
    assert_awaits(&mut world, "v2 good good");
    let old = world.ids();
    world.label("n3", "zone=a");
    assert_eq!(world.ids(), old, "the new constraints do not apply to it");
    world.join("n4");
    assert_awaits(&mut world, "v2 good good good");
    world.node_state("n1", NodeState::Down);
    assert_awaits(&mut world, "v2 good good");
    world.node_state("n1", NodeState::Ready);
    assert_awaits(&mut world, "good v2 good good");
    promote(&mut world);
    assert_eq!(images(&world), "v2 v2 v2");
}

#[test]
fn a_promotion_reaches_the_node_of_a_former_canary_that_is_not_restarted() {
    let mut world = World::new();
    world.create_as("s", Mode::Global, |s| {
        s.update_canary = 1;
        restart(s, RestartCondition::None, 0);
    });
    world.update(|s| image(s, "v2"));
    assert_awaits(&mut world, "v2 good good");
    world.write_node_state("n1", NodeState::Down);
    world.end_at(&model::SlotKey::Node("n1".into()), TaskState::Failed);
    assert_awaits(&mut world, "v2 good");
    world.node_state("n1", NodeState::Ready);
    assert_awaits(&mut world, "good v2 good");
    promote(&mut world);
    assert_eq!(images(&world), "v2 v2 v2");
}

#[test]
fn canaries_wait_for_dependencies_and_dependents_for_the_promotion() {
    let after = |service: &str| {
        let (service, condition) = (service.into(), Condition::Started);
        vec![Dependency { service, condition }]
    };
    let mut world = held(|_| {});
    world.create_as("next", Mode::default(), |s| s.depends_on = after("s"));
    world.create_as("last", Mode::default(), |s| s.depends_on = after("next"));
    for name in ["next", "last"] {
        let status = world.service_as(name).update_status.clone().unwrap();
        assert!(status.is_behind_promotion(), "{status:?}");
        let stored = model::UpdateStatus {
            reason: None,
            ..status.clone()
        };
        assert!(stored.is_behind_promotion(), "as 0.3.0 has stored it");
        let reworded = model::UpdateStatus {
            message: "held until someone promotes".into(),
            reason: Some(model::reason::Reason::DependencyPromotion),
            ..status
        };
        assert!(reworded.is_behind_promotion());
    }
    world.update(|s| {
        image(s, "v3");
        s.depends_on = after("db");
    });
    world.end(2, TaskState::Failed);
    world.advance(LONG);
    assert_eq!(images(&world), "v2 good good");
    world.create_as("db", Mode::default(), |_| {});
    assert_awaits(&mut world, "v3 good good");
    assert_eq!(world.show_as("last"), "");
    promote(&mut world);
    assert_eq!(world.show_as("last"), "1:running");
}

#[test]
fn the_canary_is_a_slot_that_is_down_anyway_and_never_one_on_a_doubtful_node() {
    type Edit = fn(&mut World);
    let cases: [(Edit, &str); 2] = [
        (|world| world.end(3, TaskState::Failed), "good good v2"),
        (
            |world| world.node_state("n1", model::NodeState::Down),
            "good v2 good",
        ),
    ];
    for (edit, expected) in cases {
        let mut world = World::new();
        world.create(3, |s| {
            (s.update_canary, s.host_wait) = (1, Some(model::service::HostWait::Forever))
        });
        edit(&mut world);
        world.update(|s| image(s, "v2"));
        assert_awaits(&mut world, expected);
        // The slot stays the canary, even when a lower one would do.
        world.node_state("n1", model::NodeState::Ready);
        world.update(|s| image(s, "hung"));
        assert_eq!(world.status().message, "starting canaries");
        world.update(|s| image(s, "v3"));
        assert_awaits(&mut world, &expected.replace("v2", "v3"));
    }
}

#[test]
fn a_global_canary_stays_on_its_paused_node_and_a_stopped_service_has_none() {
    let mut world = World::new();
    world.create_as("s", Mode::Global, |s| s.update_canary = 1);
    world.update(|s| image(s, "v2"));
    world.node("n1", model::NodeState::Ready, model::Availability::Pause);
    assert_awaits(&mut world, "v2 good good");
    world.update(|s| s.stopped = Some(0));
    assert_awaits(&mut world, "");
}

#[test]
fn a_global_canary_leaves_a_paused_node_that_only_its_own_spec_excludes() {
    let mut world = World::with_nodes(&["n1 disk=ssd", "n2 disk=ssd"]);
    world.create_as("s", Mode::Global, |s| s.update_canary = 1);
    world.update(|s| {
        image(s, "v2");
        constraints(s, &["node.labels.disk==ssd"]);
    });
    world.node("n1", NodeState::Ready, model::Availability::Pause);
    world.label("n1", "disk=");
    assert_awaits(&mut world, "v2");
}
