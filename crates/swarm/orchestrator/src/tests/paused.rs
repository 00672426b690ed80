//! Moves and restarts beside a paused update, and the slots that it leaves with two tasks.

use super::overlaps::{node_of, start_first, with};
use super::planned::{NODES, bind, on_one_node, stop_first};
use super::update::mark;
use super::world::{Behaviour, SECOND, World, config, constraints, image};
use model::service::{Mode, UpdateOrder, UpdateState};
use model::task::ReplaceReason;
use model::{Availability, Change, NodeState, ServiceSpec, SlotKey, TaskState};

impl World {
    #[track_caller]
    fn pause_with(&mut self, edit: impl FnOnce(&mut ServiceSpec)) {
        self.update(edit);
        assert_eq!(self.update_state(), Some(UpdateState::Paused));
    }

    /// Drains the node of a slot's task, and activates it again while the successor is starting.
    fn drain_and_relent(&mut self, slot: u64) {
        let node = self.live(slot).node.clone().unwrap();
        self.hang();
        self.drain(node.as_str(), 0, UpdateOrder::StartFirst);
        assert_eq!(self.wanted(slot).len(), 2, "{}", self.show());
        self.node(node.as_str(), NodeState::Ready, Availability::Active);
    }
}

#[test]
fn a_successor_that_runs_after_its_deadline_takes_over_only_from_a_task_that_is_to_go() {
    for is_drained in [true, false] {
        let mut world = with(1, start_first);
        mark(&mut world, &[1], ReplaceReason::Restart);
        world.update(|it| {
            image(it, "hung");
            it.progress_deadline = Some(10 * SECOND);
        });
        let both = world.wanted(1);
        world.advance(60 * SECOND);
        assert_eq!(world.update_state(), Some(UpdateState::Paused));
        assert_eq!(world.ids().len(), 2);
        world.end_task(&both[1], TaskState::Running);
        assert_eq!(world.ids().len(), 2);
        match is_drained {
            true => world.drain_without_options(node_of(&both[0])),
            false => drop(mark(&mut world, &[1], ReplaceReason::Restart)),
        }
        assert_eq!(world.ids(), [both[1].id.clone()]);
    }
}

#[test]
fn the_tasks_that_stay_as_they_are_do_not_delay_a_restart() {
    let mut world = with(3, |it| it.update = config(|it| it.delay = 3600 * SECOND));
    world.pause_with(|it| image(it, "bad"));
    let marked = mark(&mut world, &[2], ReplaceReason::Restart);
    assert_ne!(world.live(2).id, marked[0]);
}

#[test]
fn a_drain_that_is_given_up_leaves_one_task_of_the_earlier_spec() {
    let mut world = with(1, start_first);
    world.pause_with(|it| image(it, "bad"));
    let old = world.ids();
    world.drain_and_relent(1);
    assert_eq!(world.ids(), old);
}

#[test]
fn a_task_that_meets_the_new_constraints_is_succeeded_by_one_that_has_them() {
    let paused = || {
        let mut world = with(2, start_first);
        let first = world.live(1).node.clone().unwrap();
        world.behaviours.insert("good", Behaviour::Fails);
        world.pause_with(|it| constraints(it, &[&format!("node.id!={first}")]));
        world.behaviours.remove("good");
        world
    };
    let mut world = paused();
    mark(&mut world, &[2], ReplaceReason::Restart);
    assert_eq!(world.live(2).spec_version, world.service().spec_version);

    let mut world = paused();
    world.drain_and_relent(2);
    assert_eq!(world.wanted(2).len(), 1, "{}", world.show());
}

#[test]
fn a_restarted_global_task_gets_the_spec_of_the_service() {
    let mut world = World::with_details(NODES, None);
    world.create_as("s", Mode::Global, |_| {});
    world.pause_with(|it| image(it, "bad"));
    world.behaviours.remove("bad");
    let slot = SlotKey::Node("n3".into());
    let (id, reason) = (
        world.live_at(&slot).id.clone(),
        Some(ReplaceReason::Restart),
    );
    world.commit(vec![Change::SetReplace { id, reason }]);
    world.advance(60 * SECOND);
    world.settle();
    assert_eq!(world.live_at(&slot).spec.container.image, "bad");
}

#[test]
fn a_task_that_is_only_starting_leaves_its_node_although_it_cannot_keep_its_spec() {
    let mut world = with(2, |it| image(it, "hung"));
    world.pause_with(|it| {
        image(it, "bad");
        bind(it, true);
    });
    let old = world.live(2).clone();
    world.drain(
        old.node.as_ref().unwrap().as_str(),
        0,
        UpdateOrder::StartFirst,
    );
    let is_new = |it: &model::Task| it.slot == 2 && it.id != old.id;
    assert!(world.store.tasks().any(|it| is_new(it)), "{}", world.show());
}

#[test]
fn a_restart_waits_for_a_task_of_the_earlier_spec_that_is_starting() {
    let mut world = with(1, stop_first);
    world.hang();
    world.update(|it| it.mode = Mode::Replicated { replicas: Some(3) });
    world.advance(SECOND);
    world.pause_with(|it| image(it, "bad"));
    let marked = mark(&mut world, &[1], ReplaceReason::Restart);
    assert_eq!(world.live(1).id, marked[0]);
    world.behaviours.remove("good");
    world.end_task(&world.live(3).clone(), TaskState::Running);
    assert_ne!(world.live(1).id, marked[0], "{}", world.show());
}

#[test]
fn a_restarted_task_that_keeps_its_spec_also_keeps_its_written_order() {
    for (next, canaries) in [("bad", 0), ("new", 1)] {
        for reason in [ReplaceReason::Restart, ReplaceReason::Rebalance] {
            let mut world = on_one_node(stop_first);
            world.update(|it| {
                image(it, next);
                start_first(it);
                it.update_canary = canaries;
            });
            world.advance(60 * SECOND);
            world.watch();
            let marked = mark(&mut world, &[4], reason);
            assert_ne!(world.live(4).id, marked[0]);
            assert_eq!(world.fewest_running, Some(3), "{next} {reason:?}");
        }
    }
}
