//! Which slots keep a planned step waiting.

use super::overlaps::{continues, scale, start_first, with};
use super::planned::{NODES, on_one_node, stop_first, task};
use super::reaper::limit;
use super::update::mark;
use super::world::{Behaviour, SECOND, World, config, force, image, reserve, restart};
use crate::plan::{Member, ServicePlan};
use crate::replace::awaits_successor;
use model::service::{Mode, UpdateOrder, UpdateState};
use model::task::{ReplaceReason, RestartCondition, RestartPolicy};
use model::{
    Availability, Change, DesiredState, NodeState, ServiceSpec, SlotKey, Task, TaskState,
    TaskStatus,
};
use std::sync::Arc;
use std::time::Duration;

fn with_long_delay(spec: &mut ServiceSpec) {
    spec.update = config(|it| it.delay = 3600 * SECOND);
}

#[test]
fn the_delay_paces_neither_a_drain_nor_a_restart_beside_tasks_of_an_earlier_version() {
    let mut world = on_one_node(with_long_delay);
    world.update(|it| it.update.as_mut().unwrap().order = Some(UpdateOrder::StopFirst));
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
        world.hang();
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
    world.hang();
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
    world.hang();
    world.update(|it| it.mode = Mode::Replicated { replicas: Some(5) });
    world.drain("n1", 0, UpdateOrder::StopFirst);
    assert_eq!(world.running(), 3, "{}", world.show());

    let mut world = World::with_details(NODES, None);
    world.create(2, |_| {});
    world.hang();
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

#[test]
fn a_restart_of_young_tasks_keeps_the_parallelism_and_the_delay() {
    let mut world = on_one_node(with_long_delay);
    let marked = mark(&mut world, &[1, 2, 3, 4], ReplaceReason::Restart);
    for left in [3, 2] {
        let ids = world.ids();
        assert_eq!(marked.iter().filter(|it| ids.contains(it)).count(), left);
        world.advance(3600 * SECOND);
    }
}

#[test]
fn a_restart_passes_a_crashed_task_unless_it_would_spread_a_spec_that_fails() {
    let mut world = with(2, stop_first);
    world.update(force);
    world.advance(60 * SECOND);
    world.end(2, TaskState::Failed);
    let marked = mark(&mut world, &[1], ReplaceReason::Restart);
    assert_ne!(world.live(1).id, marked[0]);

    let mut world = with(2, |it| {
        start_first(it);
        continues(it);
    });
    world.update(|it| image(it, "bad"));
    mark(&mut world, &[2], ReplaceReason::Restart);
    assert!(world.show().ends_with(" 2:running"), "{}", world.show());
}

#[test]
fn an_update_refills_a_second_finished_slot_only_once_the_first_runs() {
    let mut world = with(2, |it| restart(it, RestartCondition::None, 0));
    world.end(1, TaskState::Complete);
    world.end(2, TaskState::Complete);
    world.update(|it| {
        image(it, "bad");
        restart(it, RestartCondition::Any, 0);
        continues(it);
    });
    assert_eq!(world.wanted(2).len(), 0, "{}", world.show());
}

#[test]
fn only_the_drain_limits_how_many_tasks_of_a_job_move_at_a_time() {
    let mut world = World::with_details(&["n1"], None);
    let job = Mode::ReplicatedJob {
        max_concurrent: Some(2),
        total_completions: None,
    };
    world.create_as("s", job, |_| {});
    world.join("n2");
    world.hang();
    world.drain("n1", 0, UpdateOrder::StopFirst);
    assert_eq!(world.on("n1"), 0);
}

#[test]
fn the_restart_of_an_updated_task_does_not_end_the_delay_of_the_update() {
    let mut world = with(2, with_long_delay);
    world.update(force);
    mark(&mut world, &[1], ReplaceReason::Restart);
    assert!(world.show().ends_with(" 2:running"), "{}", world.show());
}

#[test]
fn an_update_passes_an_updated_task_whose_restart_finds_no_node() {
    let mut world = with(2, start_first);
    world.update(|it| {
        force(it);
        it.update.as_mut().unwrap().delay = 60 * SECOND;
    });
    for node in NODES {
        world.node_spec(node, |it| it.availability = Availability::Pause);
    }
    mark(&mut world, &[1], ReplaceReason::Restart);
    world.advance(120 * SECOND);
    world.check("1:shutdown,running,pending(running) 2:running,pending(running)");
}

#[test]
fn a_failing_successor_also_ends_a_drain_after_an_update_has_completed() {
    let mut world = World::with_details(&["n1"], None);
    world.create(3, stop_first);
    world.update(force);
    world.advance(60 * SECOND);
    world.join("n2");
    world.behaviours.insert("good", Behaviour::Fails);
    world.drain_without_options("n1");
    world.advance(60 * SECOND);
    assert_eq!(world.on("n1"), 2);
}

#[test]
fn a_restart_waits_for_the_first_task_of_a_new_spec_after_a_crash_of_the_old_one() {
    let mut world = with(1, |it| restart(it, RestartCondition::None, 0));
    world.end(1, TaskState::Failed);
    world.update(|it| {
        image(it, "hung");
        scale(it, 2);
    });
    world.end_task(&world.live(2).clone(), TaskState::Running);
    world.advance(60 * SECOND);
    world.check("1:failed(shutdown),starting(running) 2:running");
    mark(&mut world, &[2], ReplaceReason::Restart);
    world.check("1:failed(shutdown),starting(running) 2:running");
}

impl World {
    /// The tasks of slot 1, as a pass sees them.
    pub(super) fn members(&self) -> Vec<Member> {
        let (mut decision, mut moves, mut capacity) = Default::default();
        let (now, view, service) = (self.now, &self.store, self.service());
        let mut plan =
            ServicePlan::new(now, view, service, &mut decision, &mut moves, &mut capacity);
        plan.slots.remove(&SlotKey::Replica(1)).unwrap()
    }
}

pub(super) fn task_of(member: &mut Member) -> &mut Task {
    Arc::make_mut(member.task.as_mut().unwrap())
}

#[test]
fn a_slot_awaits_only_the_first_successor_of_a_task_that_a_planned_step_has_stopped() {
    let mut world = with(1, stop_first);
    world.hang();
    mark(&mut world, &[1], ReplaceReason::Restart);
    world.check("1:shutdown,starting(running)");
    type Case = (fn(&mut Vec<Member>), bool);
    let cases: [Case; 9] = [
        (|_| {}, true),
        (|it| it[1].predecessor = None, true),
        (|it| drop(it.remove(0)), true),
        (
            |it| {
                it.remove(0);
                it[0].predecessor = None;
            },
            false,
        ),
        (|it| it[1].start_after = Some(Default::default()), false),
        (
            |it| task_of(&mut it[0]).status.state = TaskState::Failed,
            false,
        ),
        (|it| it[1].desired = DesiredState::Shutdown, false),
        (
            |it| task_of(&mut it[1]).running_at = Some(Default::default()),
            false,
        ),
        (
            |it| {
                let task = task_of(&mut it[1]);
                (task.node, task.status.state) = (None, TaskState::Pending);
                task.status.error = "no suitable node".into();
            },
            false,
        ),
    ];
    for (index, (edit, expected)) in cases.into_iter().enumerate() {
        let mut members = world.members();
        edit(&mut members);
        assert_eq!(awaits_successor(&members), expected, "case {index}");
    }
}
