//! Claims of volumes: when they are adopted and marked, and what they mean for the tasks.

use super::update::mark;
use super::world::{SECOND, World, config, force, image, restart};
use crate::{claims_to_adopt, silence_reason};
use model::container::{Mount, MountKind};
use model::service::{UpdateOrder, UpdateState};
use model::task::{ContainerStatus, ReplaceReason, RestartCondition};
use model::volume::moves::{MoveChange, Pass, Phase, Progress};
use model::{
    Availability, Change, Claim, ClaimState, DesiredState, Mode, NodeState, ServiceSpec, TaskState,
    TaskStatus,
};
use std::sync::Arc;

fn mount(spec: &mut ServiceSpec, source: &str, read_only: bool) {
    Arc::make_mut(&mut spec.task).container.mounts.push(Mount {
        kind: MountKind::Volume(None),
        source: source.into(),
        target: "/data".into(),
        read_only,
        consistency: String::new(),
    });
}

fn writes(spec: &mut ServiceSpec) {
    mount(spec, "data", false);
}

/// Claims are on.
fn world() -> World {
    with_claims(World::with_nodes(&["n1", "n2"]))
}

fn with_claims(mut world: World) -> World {
    let cluster = world.store.cluster().unwrap();
    let (if_version, mut spec) = (cluster.meta.version, cluster.spec.clone());
    spec.volume_claims = true;
    world.commit(vec![Change::UpdateCluster {
        if_version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    world
}

fn enter(phase: Phase) -> Change {
    Change::Move(MoveChange::Enter {
        id: "m".into(),
        phase,
        error: String::new(),
    })
}

impl World {
    fn claim(&mut self, node: &str, mark: &str, state: ClaimState) {
        let node = self.store.node(&node.into()).unwrap();
        let claim = Claim::with_mark("data".into(), mark.into(), "s", node, state);
        self.commit(vec![Change::CreateClaim(Box::new(claim))]);
    }

    fn stop_for_a_move(&mut self, volume: &str) {
        self.commit(vec![
            Change::Move(MoveChange::Begin {
                id: "m".into(),
                volumes: vec![volume.into()],
                receiver: "n2".into(),
            }),
            enter(Phase::Copying),
            Change::Move(MoveChange::Progress {
                id: "m".into(),
                volume: volume.into(),
                pass: Pass::First,
                progress: Progress::default(),
                copied: true,
            }),
            enter(Phase::Stopping),
        ]);
        self.settle();
    }

    fn claim_state(&self) -> Option<ClaimState> {
        self.store.claim("data").map(|claim| claim.state)
    }
}

#[test]
fn the_only_writer_gets_a_claim_once_it_runs_and_the_next_task_marks_it() {
    for (replicas, name, state) in [
        (2, "good", None),
        (1, "hung", None),
        (1, "good", Some(ClaimState::Adopted)),
    ] {
        let mut world = world();
        world.create(replicas, |s| {
            writes(s);
            image(s, name);
        });
        assert_eq!(world.claim_state(), state);
        world.update(force);
        assert_eq!(world.claim_state(), state.map(|_| ClaimState::Marked));
    }
}

#[test]
fn a_claim_is_marked_once_a_task_that_was_sent_with_it_has_a_container() {
    use {
        ClaimState::*,
        TaskState::{Failed, Preparing, Ready},
    };
    for (claim, is_its_own, state, has_container, after) in [
        (New, true, Ready, false, Marked),
        (New, true, Failed, true, Marked),
        (New, true, Preparing, false, New),
        (New, false, Ready, false, New),
        (Adopted, true, Ready, false, Adopted),
    ] {
        let mut world = world();
        world.silent.push("n1".into());
        world.create(1, writes);
        let id = world.live(1).id.clone();
        world.claim("n1", if is_its_own { id.as_str() } else { "other" }, claim);
        let mut status = TaskStatus::new(state, world.now, "");
        status.container = has_container.then(|| ContainerStatus {
            id: "c".into(),
            pid: 0,
            exit_code: 1,
            details: None,
        });
        world.commit(vec![Change::SetTaskStatus { id, status }]);
        world.decide();
        assert_eq!(world.claim_state(), Some(after), "{claim:?} {state}");
    }
}

#[test]
fn turning_claims_on_adopts_the_volume_of_the_running_task_or_else_of_the_last() {
    let nodes = |world: &World| {
        Vec::from_iter(
            claims_to_adopt(&world.store)
                .iter()
                .map(|it| it.node.to_string()),
        )
    };
    let mut world = World::new();
    world.create(1, |s| {
        writes(s);
        image(s, "hung");
        restart(s, RestartCondition::None, 0);
        s.update = config(|it| it.order = Some(UpdateOrder::StartFirst));
    });
    assert!(nodes(&world).is_empty());
    world.behaviours.remove("hung");
    world.settle();
    // A newer task runs on `n2` and ends, before the orchestrator has stopped the one on `n1`.
    let mut spec = ServiceSpec::clone(&world.service().spec);
    image(&mut spec, "short");
    world.write(&world.service().clone(), spec);
    world.decide();
    while world.run_agents() {}
    assert_eq!(nodes(&world), ["n1"]);
    let ids = world.ids();
    for (task, desired, node) in [
        (0, DesiredState::Shutdown, "n2"),
        (1, DesiredState::Remove, "n1"),
    ] {
        world.commit(vec![Change::SetDesired {
            id: ids[task].clone(),
            desired,
        }]);
        assert_eq!(nodes(&world), [node]);
    }
}

#[test]
fn only_a_reader_follows_a_marked_claim_to_another_node() {
    for (read_only, node, state, moves) in [
        (true, "n2", ClaimState::Marked, true),
        (true, "n2", ClaimState::Adopted, false),
        (true, "n1", ClaimState::Marked, false),
        (false, "n2", ClaimState::Marked, false),
    ] {
        let mut world = World::with_nodes(&["n1", "n2"]);
        world.create(1, |s| mount(s, "data", read_only));
        let (before, mut world) = (world.ids(), with_claims(world));
        world.claim(node, "m", state);
        world.settle();
        assert_eq!(world.ids() != before, moves);
    }
}

#[test]
fn a_claimed_task_waits_for_its_down_node_and_takes_no_turn_in_a_drain() {
    let mut world = world();
    world.create(1, writes);
    world.node_state("n1", NodeState::Down);
    world.check("1:running");
    let reason = silence_reason(&world.store, world.live(1), world.now);
    assert_eq!(
        reason.unwrap(),
        "n1 is down (waits for volume data on host n1)"
    );

    world.node_state("n1", NodeState::Ready);
    world.node("n2", NodeState::Ready, Availability::Pause);
    world.create_as("web", Mode::Replicated { replicas: Some(2) }, |_| {});
    world.node("n2", NodeState::Ready, Availability::Active);
    world.drain("n1", 1, UpdateOrder::StartFirst);
    world.check("1:running,pending(ready)");
    assert_eq!(world.on("n2"), 2);
    world.drain("n1", 1, UpdateOrder::StopFirst);
    world.check("1:shutdown,pending(running)");
}

#[test]
fn a_move_stops_the_task_and_its_pause_does_not_count_towards_a_deadline() {
    let mut world = world();
    world.create(1, writes);
    world.update(|s| {
        image(s, "hung");
        s.progress_deadline = Some(10 * SECOND);
    });
    world.stop_for_a_move("data");
    assert_eq!(world.on("n1"), 0);
    world.advance(60 * SECOND);
    world.commit(vec![enter(Phase::Failed)]);
    world.settle();
    world.advance(9 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Updating));
    world.advance(SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::Paused));
}

#[test]
fn scaling_down_keeps_the_lowest_slots_only_if_each_has_a_claimed_volume() {
    for (source, read_only, kept) in [
        ("data{{.Task.Slot}}", false, "1:"),
        ("data{{.Task.Slot}}", true, "2:"),
        ("data", false, "2:"),
    ] {
        let mut world = world();
        world.create(2, |s| mount(s, source, read_only));
        world.end(1, TaskState::Failed);
        world.update(|s| s.mode = Mode::Replicated { replicas: Some(1) });
        assert!(world.show().starts_with(kept), "{source}");
    }
}

#[test]
fn a_restart_waits_for_a_slot_whose_volume_is_moving_but_not_for_one_whose_node_is_paused() {
    for is_moving in [true, false] {
        let mut world = world();
        world.create(2, |it| mount(it, "data-{{.Task.Slot}}", false));
        world.update(force);
        world.advance(60 * SECOND);
        if is_moving {
            world.stop_for_a_move("data-1");
        } else {
            world.node("n1", NodeState::Ready, Availability::Pause);
            world.end(1, TaskState::Failed);
        }
        assert!(world.live(1).is_refused(), "{}", world.show());
        let marked = mark(&mut world, &[2], ReplaceReason::Restart);
        assert_eq!(world.live(2).id == marked[0], is_moving, "{}", world.show());
    }
}
