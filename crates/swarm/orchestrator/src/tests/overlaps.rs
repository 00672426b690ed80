//! A planned step that begins while the slot is in the middle of another one.

use super::planned::{NODES, bind, on_one_node, starts_first, stop_first};
use super::successors::publish;
use super::update::mark;
use super::world::{Behaviour, SECOND, World, config, constraints, force, image, reserve};
use model::service::{FailureAction, HostWait, Mode, UpdateOrder};
use model::task::ReplaceReason;
use model::{
    Availability, Change, DesiredState, NodeState, ServiceSpec, SlotKey, Task, TaskState,
    TaskStatus,
};
use std::sync::Arc;

/// Three nodes and a replicated service.
pub(super) fn with(replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::with_details(NODES, None);
    world.create(replicas, edit);
    world
}

pub(super) fn start_first(spec: &mut ServiceSpec) {
    spec.update = config(|it| it.order = Some(UpdateOrder::StartFirst));
}

pub(super) fn continues(spec: &mut ServiceSpec) {
    spec.update.get_or_insert_default().failure_action = FailureAction::Continue;
}

pub(super) fn scale(spec: &mut ServiceSpec, replicas: u64) {
    let replicas = Some(replicas);
    spec.mode = Mode::Replicated { replicas };
}

pub(super) fn node_of(task: &Task) -> &str {
    task.node.as_ref().unwrap().as_str()
}

fn restart_mark(task: &Task) -> Change {
    let (id, reason) = (task.id.clone(), Some(ReplaceReason::Restart));
    Change::SetReplace { id, reason }
}

impl World {
    /// The wanted tasks of a slot, oldest first.
    pub(super) fn wanted(&self, slot: u64) -> Vec<Arc<Task>> {
        let all = self
            .store
            .tasks_in_slot(&"s".into(), &SlotKey::Replica(slot));
        all.iter().filter(|it| it.is_wanted()).cloned().collect()
    }

    /// No further task of the image `good` gets healthy.
    pub(super) fn hang(&mut self) {
        self.behaviours.insert("good", Behaviour::Hangs);
    }

    #[track_caller]
    fn assert_wanted(&self, task: &Task, expected: bool) {
        assert_eq!(self.ids().contains(&task.id), expected, "{}", self.show());
    }

    fn write_state(&mut self, task: &Task, state: TaskState) {
        let (id, status) = (task.id.clone(), TaskStatus::new(state, self.now, ""));
        self.commit(vec![Change::SetTaskStatus { id, status }]);
    }
}

/// Two tasks that fill their nodes.
fn full(edit: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::with_details(&["n1 mem:4", "n2 mem:4"], None);
    world.create(2, |it| {
        reserve(it, 4, &[]);
        edit(it);
    });
    world
}

#[test]
fn on_full_hosts_a_task_makes_room_unless_it_only_leaves_its_node() {
    let mut world = full(|_| {});
    mark(&mut world, &[1], ReplaceReason::Restart);
    world.check("1:shutdown,running 2:running");

    let mut world = full(|_| {});
    let old = world.live(1).clone();
    world.drain_without_options(node_of(&old));
    assert_eq!(world.wanted(1)[1].predecessor, None);
    world.update(force);
    assert_eq!(world.wanted(1)[1].predecessor, Some(old.id.clone()));
}

#[test]
fn a_successor_does_not_wait_for_a_stop_that_is_delayed_or_frees_no_room() {
    let mut world = full(|it| it.stop_delay = Some(60 * SECOND));
    world.join("n3 mem:4");
    world.update(force);
    assert!(world.wanted(2).last().unwrap().predecessor.is_some());

    let mut world = full(|_| {});
    world.join("n3 mem:4");
    let old = world.live(1).clone();
    world.silent.extend(old.node.clone());
    world.drain_without_options(node_of(&old));
    mark(&mut world, &[2], ReplaceReason::Restart);
    world.check("1:running(shutdown),running 2:shutdown,running");
}

#[test]
fn a_task_with_predecessors_stays_until_its_successor_is_prepared() {
    let mut world = with(1, stop_first);
    world.update(force);
    let old = world.live(1).clone();
    world.update(|it| image(it, "unfit"));
    world.assert_wanted(&old, true);
}

#[test]
fn a_task_does_not_stop_for_a_successor_that_was_prepared_on_a_silent_host() {
    let mut world = with(1, |it| it.host_wait = Some(HostWait::Forever));
    let old = world.live(1).clone();
    world.silent.push("n3".into());
    world.update(|it| constraints(it, &["node.id==n3"]));
    world.write_state(&world.wanted(1)[1].clone(), TaskState::Ready);
    world.node_state("n3", NodeState::Down);
    world.assert_wanted(&old, true);
}

#[test]
fn start_first_keeps_the_old_task_unless_only_a_silent_host_may_run_one() {
    let waiting = |it: &mut ServiceSpec| {
        start_first(it);
        it.host_wait = Some(HostWait::Forever);
    };
    // Of the old task and its successor that hangs, the host of one goes down.
    for (down, is_kept) in [(0, false), (1, true)] {
        let mut world = with(1, waiting);
        world.update(|it| image(it, "hung"));
        let both = world.wanted(1);
        world.node_state(node_of(&both[down]), NodeState::Down);
        world.update(force);
        world.assert_wanted(&both[0], is_kept);
    }

    let mut world = with(1, |it| {
        waiting(it);
        image(it, "hung");
    });
    let starting = world.live(1).clone();
    world.update(force);
    world.assert_wanted(&starting, true);

    // A task that is still stopping cannot be kept.
    let mut world = with(1, waiting);
    world.silent.extend(world.live(1).node.clone());
    world.update(force);
    let second = world.live(1).clone();
    world.node_state(node_of(&second), NodeState::Down);
    world.update(|it| image(it, "hung"));
    world.assert_wanted(&second, false);
}

#[test]
fn a_successor_that_fails_before_its_restart_by_hand_is_repeated_after_the_delay() {
    let mut world = with(1, |it| {
        start_first(it);
        continues(it);
    });
    world.update(|it| image(it, "hung"));
    let new = world.wanted(1)[1].clone();
    world.commit(vec![restart_mark(&new)]);
    world.end_task(&new, TaskState::Failed);
    assert!(world.wanted(1)[1].start_after.is_some(), "{}", world.show());
}

#[test]
fn a_move_with_an_update_follows_the_order_of_the_new_spec() {
    let mut world = on_one_node(stop_first);
    world.write_node_spec("n1", |it| it.availability = Availability::Drain);
    world.update(|it| {
        force(it);
        start_first(it);
    });
    assert_eq!((world.on("n1"), world.fewest_running), (0, Some(4)));
}

#[test]
fn a_stable_task_keeps_its_order_beside_a_canary_that_only_has_other_ports() {
    let mut world = on_one_node(stop_first);
    world.update(|it| {
        publish(it, 80);
        (it.update, it.update_canary) = (None, 1);
    });
    world.advance(60 * SECOND);
    assert!(world.service().canary.is_some());
    world.drain_without_options("n1");
    assert_eq!((world.on("n1"), world.fewest_running), (0, Some(3)));
}

#[test]
fn earlier_tasks_and_attempts_do_not_decide_the_order() {
    let mut world = with(2, |it| bind(it, false));
    world.update(|it| Arc::make_mut(&mut it.task).container.mounts.clear());
    world.advance(60 * SECOND);
    assert!(starts_first(world, |_| {}));

    let mut world = with(2, stop_first);
    world.silent = Vec::from_iter(NODES.iter().map(|it| (*it).into()));
    world.update(force);
    world.check("1:running,assigned(ready) 2:running");
    world.silent.clear();
    assert!(starts_first(world, |it| it.update = None));

    let mut world = with(2, stop_first);
    world.update(|it| image(it, "unfit"));
    world.behaviours.remove("unfit");
    world.watch();
    world.update(|it| it.update = None);
    world.advance(60 * SECOND);
    assert_eq!(world.live(1).spec.container.image, "unfit");
    assert_eq!(world.fewest_running, Some(2));
}

#[test]
fn after_a_drain_is_given_up_the_task_that_runs_stays_or_else_the_older() {
    for runs in [false, true] {
        let mut world = with(1, |it| image(it, "hung"));
        let node = node_of(world.live(1)).to_owned();
        world.drain(&node, 0, UpdateOrder::StartFirst);
        let both = world.wanted(1);
        if runs {
            world.write_state(&both[1], TaskState::Running);
        }
        world.node_spec(&node, |it| it.availability = Availability::Active);
        assert_eq!(world.ids(), [both[usize::from(runs)].id.clone()]);
    }
}

#[test]
fn a_second_attempt_that_waits_for_the_stop_is_withdrawn_under_start_first() {
    let mut world = with(1, |it| {
        stop_first(it);
        continues(it);
    });
    world.update(|it| image(it, "unfit"));
    world.behaviours.remove("unfit");
    let waiting = world.wanted(1)[1].clone();
    assert_eq!(waiting.desired, DesiredState::Ready);
    world.update(start_first);
    world.assert_wanted(&waiting, false);
}

/// The old task of the only slot, and its successor, which is on trial.
fn on_trial() -> (World, Arc<Task>, Arc<Task>) {
    let mut world = with(1, start_first);
    world.update(|it| image(it, "new"));
    let both = world.wanted(1);
    (world, both[0].clone(), both[1].clone())
}

#[test]
fn a_trial_keeps_only_an_outdated_task_beside_one_of_the_new_spec() {
    let (mut world, ..) = on_trial();
    world.update(|it| scale(it, 2));
    world.update(|it| it.update.as_mut().unwrap().parallelism = 2);
    mark(&mut world, &[2], ReplaceReason::Restart);
    world.check("1:running,running 2:shutdown,running");

    let (mut world, old, new) = on_trial();
    world.commit(vec![restart_mark(&new)]);
    world.behaviours.insert("new", Behaviour::Hangs);
    world.drain_without_options(node_of(&old));
    world.assert_wanted(&old, false);
    world.assert_wanted(&new, true);

    let (mut world, old, _) = on_trial();
    world.update(|it| {
        image(it, "good");
        constraints(it, &["node.role==worker"]);
    });
    assert_eq!(world.ids(), std::slice::from_ref(&old.id));
}

#[test]
fn two_running_tasks_end_at_once_when_the_order_becomes_stop_first() {
    let (mut world, old, _) = on_trial();
    world.behaviours.insert("new", Behaviour::Hangs);
    world.update(|it| {
        stop_first(it);
        scale(it, 2);
    });
    world.assert_wanted(&old, false);
}

#[test]
fn a_canary_returns_to_the_stable_spec_in_its_own_order() {
    let mut world = on_one_node(stop_first);
    mark(&mut world, &[1, 2], ReplaceReason::Restart);
    world.update(|it| {
        image(it, "new");
        start_first(it);
        it.update_canary = 2;
    });
    world.advance(60 * SECOND);
    world.watch();
    world.update(|it| it.update_canary = 1);
    world.advance(60 * SECOND);
    assert_eq!(
        (world.most_moving, world.fewest_running),
        (Some(1), Some(4))
    );
}

#[test]
fn a_stable_slot_that_is_being_restarted_does_not_become_a_canary_for_that() {
    let mut world = with(4, start_first);
    world.update(|it| {
        constraints(it, &["node.labels.disk==none"]);
        force(it);
        it.update_canary = 2;
    });
    world.hang();
    mark(&mut world, &[4], ReplaceReason::Restart);
    assert!(
        world.show().ends_with(" 4:running,starting(running)"),
        "{}",
        world.show()
    );
}
