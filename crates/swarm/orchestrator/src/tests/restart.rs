//! Restart policies and back-off.

use super::{SECOND, World, config, force, restart};
use crate::{restart as rules, waiting_reason};
use model::task::{RestartCondition, RestartPolicy};
use model::{Availability, DesiredState, NodeState, Task, TaskState, Timestamp};
use std::sync::Arc;
use std::time::Duration;

#[test]
fn a_failed_task_is_replaced_after_the_delay() {
    let mut world = World::new();
    world.create(1, |_| {});
    world.end(1, TaskState::Failed);
    world.check("1:failed(shutdown),ready");
    world.advance(4 * SECOND);
    world.check("1:failed(shutdown),ready");
    world.advance(SECOND);
    world.check("1:failed(shutdown),running");
    assert_eq!(world.live(1).restarts.len(), 1);
}

#[test]
fn a_new_leader_keeps_the_restart_delay() {
    let mut world = World::new();
    world.create(1, |_| {});
    world.end(1, TaskState::Failed);
    world.due.clear();
    world.advance(2 * SECOND);
    world.change_leader();
    world.check("1:failed(shutdown),ready");
    world.advance(3 * SECOND);
    world.check("1:failed(shutdown),running");
}

#[test]
fn a_task_that_is_not_restarted_is_still_replaced_when_its_host_goes() {
    let leaves: [fn(&mut World, &str); 3] = [
        |world, node| world.node(node, NodeState::Down, Availability::Active),
        |world, node| world.node(node, NodeState::Ready, Availability::Drain),
        // Its host has stopped it for a reboot, whatever its exit code.
        |world, _| world.end(1, TaskState::Shutdown),
    ];
    for condition in [RestartCondition::OnFailure, RestartCondition::None] {
        for leave in leaves {
            let mut world = World::with_nodes(&["a", "b"]);
            world.create(1, |s| restart(s, condition, 0));
            let old = Arc::clone(world.live(1));
            leave(&mut world, old.node.as_ref().unwrap().as_str());
            world.advance(60 * SECOND);
            let new = world.live(1);
            assert!(
                new.id != old.id && new.status.state == TaskState::Running,
                "{}",
                world.show()
            );
        }
    }
}

#[test]
fn an_exit_with_zero_fails_an_update_only_if_the_earlier_task_did_not_exit() {
    use model::service::UpdateState::{Completed, Paused};
    for (earlier, state) in [(Some(TaskState::Complete), Completed), (None, Paused)] {
        let mut world = World::new();
        world.create(1, |s| restart(s, RestartCondition::OnFailure, 0));
        earlier.into_iter().for_each(|end| world.end(1, end));
        world.update(force);
        world.end(1, TaskState::Complete);
        world.advance(60 * SECOND);
        assert_eq!(world.update_state(), Some(state), "{}", world.show());
    }
}

#[test]
fn conditions_and_attempts_of_the_restart_policy() {
    for (condition, end, restarted) in [
        (RestartCondition::None, TaskState::Failed, false),
        (RestartCondition::OnFailure, TaskState::Complete, false),
        (RestartCondition::OnFailure, TaskState::Failed, true),
        (RestartCondition::Any, TaskState::Complete, true),
        (RestartCondition::Any, TaskState::Rejected, true),
    ] {
        let mut world = World::new();
        world.create(1, |s| restart(s, condition, 0));
        world.end(1, end);
        world.advance(6 * SECOND);
        assert_eq!(
            world.running() == 1,
            restarted,
            "{condition:?} {end:?}: {}",
            world.show()
        );
    }
    let mut world = World::new();
    world.create(1, |s| restart(s, RestartCondition::Any, 2));
    for _ in 0..2 {
        world.end(1, TaskState::Failed);
        world.advance(6 * SECOND);
        assert_eq!(world.running(), 1);
    }
    world.end(1, TaskState::Failed);
    world.advance(60 * SECOND);
    assert_eq!(world.running(), 0, "two restarts are used up");
    world.update(force);
    assert_eq!(world.running(), 1, "a new spec starts from scratch");
}

#[test]
fn rejected_tasks_are_retried_once_per_delay() {
    let mut world = World::new();
    world.create(1, |_| {});
    world.end(1, TaskState::Rejected);
    for _ in 0..4 {
        // The replacement is prepared while it waits, and is rejected immediately.
        world.end(1, TaskState::Rejected);
        let tasks = world.store.tasks().count();
        world.advance(4 * SECOND);
        assert_eq!(world.store.tasks().count(), tasks, "{}", world.show());
        world.advance(SECOND);
        assert!(world.live(1).start_after.is_some(), "{}", world.show());
    }
    assert_eq!(world.store.tasks().count(), 5, "{}", world.show());
}

/// The delays before the next restarts of slot 1, when each task fails `after` its start.
fn waits(world: &mut World, restarts: usize, after: Duration) -> Vec<u64> {
    let mut waits = Vec::new();
    for _ in 0..restarts {
        world.advance(after);
        world.end(1, TaskState::Failed);
        let task = world.live(1).clone();
        let wait = task
            .start_after
            .map_or(Duration::ZERO, |at| at.since(world.now));
        waits.push(wait.as_secs());
        world.change_leader();
        world.advance(wait);
        assert_eq!(world.running(), 1, "{}", world.show());
    }
    waits
}

#[test]
fn a_crash_loop_waits_longer_each_time_up_to_a_bound() {
    let mut world = World::new();
    world.create(1, |_| {});
    assert_eq!(
        waits(&mut world, 12, SECOND),
        [5, 5, 5, 10, 20, 40, 80, 160, 300, 300, 300, 300]
    );
}

#[test]
fn a_back_off_ends_when_a_dependency_or_a_service_of_the_stack_is_back() {
    use model::dependency::{Condition, Dependency};
    let unrelated: fn(&mut model::ServiceSpec) = |_| {};
    let depends: fn(&mut model::ServiceSpec) = |spec| {
        let (service, condition) = ("db".into(), Condition::Started);
        spec.depends_on.push(Dependency { service, condition });
    };
    let in_stack: fn(&mut model::ServiceSpec) = |spec| {
        let label = ("com.docker.stack.namespace".to_owned(), "shop".to_owned());
        spec.labels = [label].into_iter().collect();
    };
    let check = |world: &World, runs: bool| {
        let state = world.live(1).status.state;
        assert_eq!(state == TaskState::Running, runs, "{}", world.show());
    };
    for (relate, runs) in [(depends, true), (in_stack, true), (unrelated, false)] {
        let mut world = World::new();
        world.create_as("db", model::Mode::default(), in_stack);
        world.create(1, relate);
        // A peer that has run all along explains nothing.
        for wait in [5, 5, 5, 10, 20, 40, 80] {
            world.end(1, TaskState::Failed);
            world.advance((wait - 1) * SECOND);
            check(&world, false);
            world.advance(SECOND);
            check(&world, true);
        }
        world.end(1, TaskState::Failed);
        world.advance(30 * SECOND);
        check(&world, false);
        world.update_as("db", force);
        world.advance(10 * SECOND);
        check(&world, runs);
        if !runs {
            continue;
        }
        // The attempts go on while the peer may be recovering, and then the back-off applies again.
        for (has_run, runs) in [(SECOND, true), (60 * SECOND, false)] {
            world.advance(has_run);
            world.end(1, TaskState::Failed);
            world.advance(5 * SECOND);
            check(&world, false);
            world.advance(15 * SECOND);
            check(&world, runs);
        }
    }
}

#[test]
fn backoff_begins_at_a_second_and_does_not_shorten_the_policys_delay() {
    let with_delay = |delay: Duration| {
        let mut world = World::new();
        world.create(1, |s| {
            Arc::make_mut(&mut s.task).restart = Some(RestartPolicy {
                delay: Some(delay),
                ..Default::default()
            });
        });
        waits(&mut world, 6, SECOND)
    };
    assert_eq!(with_delay(Duration::ZERO), [0, 0, 0, 2, 4, 8]);
    assert_eq!(with_delay(600 * SECOND), [600; 6]);
}

#[test]
fn a_stable_run_ends_the_backoff() {
    let mut world = World::new();
    world.create(1, |_| {});
    assert_eq!(waits(&mut world, 5, SECOND), [5, 5, 5, 10, 20]);
    assert_eq!(waits(&mut world, 1, 599 * SECOND), [40]);
    assert_eq!(waits(&mut world, 4, 600 * SECOND), [5, 5, 5, 5]);
    assert_eq!(world.live(1).restarts.len(), 1);
}

#[test]
fn a_stable_run_resets_the_backoff_but_not_the_attempts() {
    let mut world = World::new();
    world.create(1, |s| restart(s, RestartCondition::Any, 7));
    assert_eq!(waits(&mut world, 5, SECOND), [5, 5, 5, 10, 20]);
    assert_eq!(waits(&mut world, 2, 3600 * SECOND), [5, 5]);
    world.end(1, TaskState::Failed);
    world.advance(3600 * SECOND);
    assert_eq!(world.running(), 0, "seven restarts are used up");
}

#[test]
fn attempts_within_a_window() {
    let mut world = World::new();
    world.create(1, |s| {
        restart(s, RestartCondition::Any, 2);
        let policy = Arc::make_mut(&mut s.task).restart.as_mut();
        policy.expect("a policy").window = 100 * SECOND;
    });
    waits(&mut world, 4, 60 * SECOND);
    assert_eq!(
        world.running(),
        1,
        "never two within 100 s before the third"
    );
    world.advance(SECOND);
    world.end(1, TaskState::Failed);
    world.advance(600 * SECOND);
    assert_eq!(world.running(), 0, "{}", world.show());
}

/// A task that has just failed, after `restarts` restarts at one per minute.
fn failed_after(restarts: u64, max_attempts: u64, window: Duration) -> Task {
    let minutes = |count: u64| Timestamp::default() + 60 * SECOND * count as u32;
    let mut world = World::new();
    world.create(1, |s| {
        restart(s, RestartCondition::Any, max_attempts);
        let policy = Arc::make_mut(&mut s.task).restart.as_mut();
        policy.expect("a policy").window = window;
    });
    let mut task = Task::clone(world.live(1));
    task.restarts = (0..restarts).map(minutes).collect();
    task.running_at = None;
    task.status.state = TaskState::Failed;
    task.status.applied_at = minutes(restarts);
    task
}

#[test]
fn restart_history_is_bounded_for_any_max_attempts() {
    for (restarts, max_attempts, window, remembered) in [
        (999, 1_000, 0, 1_000),
        (1_000, u64::MAX, 0, 1_000),
        (1_000, 5_000, 1_000_000, 1_000),
        // Eleven restarts fit in ten minutes, but the back-off needs more.
        (900, 5_000, 600, 16),
        (900, 5_000, 1_800, 31),
        (900, 0, 0, 16),
    ] {
        let task = failed_after(restarts, max_attempts, window * SECOND);
        let rules::RestartDecision::Replace(retry) = rules::decide_restart(&task) else {
            panic!("{restarts} of {max_attempts} are used up");
        };
        assert_eq!(
            retry.restarts.len(),
            remembered,
            "{restarts} {max_attempts}"
        );
        assert_eq!(retry.restarts.last(), Some(&task.status.applied_at));
    }
    for (restarts, max_attempts, window) in [(1_000, 1_000, 0), (31, 31, 1_860), (500, 30, 1_800)] {
        let task = failed_after(restarts, max_attempts, window * SECOND);
        assert!(rules::is_final(&task), "{restarts} of {max_attempts}");
    }
}

#[test]
fn restarts_dropped_outside_the_window_make_the_count_a_lower_bound() {
    let mut task = failed_after(20, 50, 600 * SECOND);
    task.restarts.truncate(16);
    task.status.state = TaskState::Ready;
    task.desired = DesiredState::Ready;
    let now = task.status.applied_at;
    task.start_after = Some(now + 5 * SECOND);
    let reason = waiting_reason(&task, now).unwrap_or_default();
    assert!(reason.contains("(restart 16+ of this replica"), "{reason}");
}

#[test]
fn successful_exits_are_not_a_crash_loop() {
    let mut world = World::new();
    world.create(1, |_| {});
    for _ in 0..10 {
        world.end(1, TaskState::Complete);
        assert_eq!(world.running(), 0);
        world.advance(5 * SECOND);
        assert_eq!(world.running(), 1);
    }
    assert_eq!(world.live(1).restarts.len(), 1);
}

#[test]
fn a_waiting_task_reports_why() {
    let mut world = World::new();
    world.create(1, |_| {});
    assert_eq!(waiting_reason(world.live(1), world.now), None);
    world.end(1, TaskState::Failed);
    let reason = |world: &World| waiting_reason(world.live(1), world.now).unwrap_or_default();
    assert_eq!(reason(&world), "restart in 5s (restart 1 of this replica)");
    world.advance(5 * SECOND);
    assert_eq!(reason(&world), "");
    waits(&mut world, 4, SECOND);
    world.end(1, TaskState::Failed);
    assert_eq!(
        reason(&world),
        "restart in 40s (restart 6 of this replica, back-off after repeated failures)"
    );
    world.advance(38 * SECOND);
    assert_eq!(
        reason(&world),
        "restart in 2s (restart 6 of this replica, back-off after repeated failures)"
    );
    world.advance(2 * SECOND);
    waits(&mut world, 14, SECOND);
    world.end(1, TaskState::Failed);
    assert_eq!(
        reason(&world),
        "restart in 5m0s (restart 16+ of this replica, back-off after repeated failures)"
    );
    world.advance(600 * SECOND);
    let node = world.live(1).node.clone().expect("placed");
    world.node(node.as_str(), NodeState::Ready, Availability::Pause);
    world.silent = vec![node];
    world.update(force);
    assert_eq!(
        waiting_reason(world.live(1), world.now),
        Some("waits until the task that it replaces has stopped".into()),
        "{}",
        world.show()
    );
}

#[test]
fn a_task_ends_under_the_policy_that_it_was_created_with() {
    let mut world = World::new();
    world.create(2, |s| s.update = config(|c| c.delay = 3600 * SECOND));
    world.update(|s| restart(s, RestartCondition::None, 0));
    let old = (1..=2).find(|slot| world.live(*slot).spec.restart.is_none());
    let old = old.expect("a task of the older spec");
    for slot in [old, 3 - old] {
        world.end(slot, TaskState::Failed);
    }
    world.advance(60 * SECOND);
    assert_eq!(world.running(), 1, "{}", world.show());
    let running = world.live(old);
    assert!(
        running.spec.restart.is_some(),
        "the replacement has the current spec"
    );
}

#[test]
fn a_wait_is_called_a_back_off_from_the_fourth_restart_on_and_ends_on_time() {
    let mut world = World::new();
    world.create(1, |_| {});
    waits(&mut world, 2, SECOND);
    for is_back_off in [false, true] {
        world.end(1, TaskState::Failed);
        let task = world.live(1).clone();
        let reason = |at| waiting_reason(&task, at).unwrap();
        assert_eq!(reason(world.now).contains("back-off"), is_back_off);
        assert!(!reason(task.start_after.unwrap()).starts_with("restart in"));
        let waits_for = |task, at| crate::waits_for(&world.store, task, at);
        assert_eq!(
            waits_for(&task, world.now),
            Some(model::reason::Reason::RestartDelay)
        );
        assert_eq!(waits_for(&task, task.start_after.unwrap()), None);
        world.advance(10 * SECOND);
    }
}

#[test]
fn a_drain_and_a_stable_run_shorter_than_ten_minutes_do_not_reset_the_back_off() {
    let mut world = World::with_nodes(&["n1"]);
    world.create(1, |s| restart(s, RestartCondition::Any, 20));
    assert_eq!(waits(&mut world, 4, 590 * SECOND), [5, 5, 5, 10]);
    world.join("n2");
    world.drain("n1", 1, model::service::UpdateOrder::StartFirst);
    assert_eq!(waits(&mut world, 1, SECOND), [20]);
}
