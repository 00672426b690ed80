//! Scheduled jobs. The world starts one second after midnight.

use super::calendar::at;
use super::world::{constraints, image};
use super::{SECOND, World, force, restart};
use model::dependency::{Condition, Dependency};
use model::schedule::{JobSchedule, Overlap, RunState, ScheduleStatus, SkipReason};
use model::service::UpdateState;
use model::task::RestartCondition;
use model::{Change, Mode, NodeState, ServiceSpec, TaskState, Timestamp};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
const ONCE: Mode = Mode::ReplicatedJob {
    max_concurrent: None,
    total_completions: None,
};

fn schedule(spec: &mut ServiceSpec) -> &mut JobSchedule {
    spec.schedule.get_or_insert_with(|| JobSchedule {
        cron: "*/10 * * * *".into(),
        ..JobSchedule::default()
    })
}

/// A job that runs every ten minutes, with unlimited history.
fn world(mode: Mode, edit: impl FnOnce(&mut ServiceSpec)) -> World {
    let mut world = World::new();
    let cluster = world.store.cluster().unwrap().clone();
    let mut spec = cluster.spec.clone();
    spec.task_history_limit = -1;
    world.commit(vec![Change::UpdateCluster {
        if_version: cluster.meta.version,
        spec,
        worker_token: None,
        manager_token: None,
    }]);
    world.create_as("s", mode, |spec| {
        schedule(spec);
        edit(spec);
    });
    world
}

fn minute(number: u32) -> Timestamp {
    Timestamp(0) + number * MINUTE
}

impl World {
    fn progress(&self) -> ScheduleStatus {
        self.service().schedule_status
    }
    fn run_state(&self) -> RunState {
        self.progress().last_run.expect("a run").state
    }
    fn runs(&self) -> usize {
        self.store.tasks().count()
    }
    fn step_clock_to(&mut self, wall: Timestamp) {
        self.wall_ahead = wall.0 - self.now.0;
        self.change_leader();
    }
}

#[test]
fn each_time_runs_once_through_leader_changes() {
    let mut world = world(ONCE, |s| image(s, "short"));
    assert_eq!((world.runs(), world.progress().next), (0, Some(minute(10))));
    for _ in 0..30 {
        world.advance(MINUTE);
        world.change_leader();
    }
    world.check("1:complete(shutdown),complete(shutdown),complete");
    assert_eq!(world.run_state(), RunState::Succeeded);
    assert_eq!(world.progress().last_success, Some(minute(30)));
    assert_eq!(world.progress().last_skip, None);
}

#[test]
fn a_year_of_nights_has_one_run_each() {
    let mut world = World::new();
    world.step_clock_to(at("2027-01-01T00:00Z"));
    world.create_as("s", ONCE, |s| {
        image(s, "short");
        schedule(s).cron = "30 2 * * *".into();
        schedule(s).time_zone = "Europe/Berlin".into();
    });
    let mut runs = std::collections::BTreeSet::from([world.service().job.unwrap().iteration]);
    // In steps that would see two runs in a repeated hour.
    for _ in 0..365 * 24 {
        world.advance(60 * MINUTE);
        runs.insert(world.service().job.unwrap().iteration);
    }
    assert_eq!((runs.len() - 1, world.progress().last_skip), (365, None));
}

#[test]
fn a_clock_that_steps_back_repeats_nothing() {
    let mut world = world(ONCE, |s| image(s, "short"));
    world.advance(20 * MINUTE);
    world.step_clock_to(minute(5));
    world.update(|s| s.stopped = Some(0));
    world.update(|s| s.stopped = None);
    world.advance(24 * MINUTE);
    assert_eq!(world.runs(), 2);
    world.advance(MINUTE);
    assert_eq!(world.runs(), 3);
}

#[test]
fn only_the_latest_missed_time_runs_and_only_within_the_window() {
    let mut world = world(ONCE, |s| {
        image(s, "short");
        schedule(s).window = Some(3 * MINUTE);
    });
    world.step_clock_to(minute(42));
    let status = world.progress();
    assert_eq!(status.last_run.unwrap().due, Some(minute(40)));
    assert_eq!(status.last_skip, Some((minute(30), SkipReason::Missed)));
    world.step_clock_to(minute(54));
    let status = world.progress();
    assert_eq!(status.last_skip, Some((minute(50), SkipReason::Missed)));
    assert_eq!((world.runs(), status.next), (1, Some(minute(60))));
}

#[test]
fn a_schedule_recovers_from_a_clock_that_was_years_ahead() {
    let mut world = world(ONCE, |s| image(s, "short"));
    world.step_clock_to(at("2036-01-01T00:00Z"));
    assert_eq!(world.progress().next, Some(at("2036-01-01T00:10Z")));
    world.step_clock_to(minute(1));
    assert_eq!(world.progress().next, Some(minute(10)));
    assert_eq!(world.progress().last_success, Some(minute(1)));
    world.advance(9 * MINUTE);
    assert_eq!(world.progress().last_run.unwrap().due, Some(minute(10)));
}

#[test]
fn forbid_lets_a_run_wait_within_its_window() {
    let mut world = world(ONCE, |s| schedule(s).window = Some(3 * MINUTE));
    world.advance(31 * MINUTE);
    world.check("1:running(complete)");
    let skipped = Some((minute(20), SkipReason::Overlap));
    assert_eq!(world.progress().last_skip, skipped);
    world.end(1, TaskState::Complete);
    world.check("1:complete(shutdown),running(complete)");
    assert_eq!(world.progress().last_run.unwrap().due, Some(minute(30)));
    assert!(world.progress().last_success.is_some());
}

#[test]
fn replace_starts_the_next_run_once_the_last_one_has_stopped() {
    let mut world = world(ONCE, |s| schedule(s).overlap = Overlap::Replace);
    world.advance(10 * MINUTE);
    world.silent = vec![world.live(1).node.clone().unwrap()];
    world.advance(10 * MINUTE);
    assert_eq!(world.running(), 1);
    world.silent.clear();
    world.settle();
    world.check("1:shutdown,running(complete)");
}

#[test]
fn the_time_limit_ends_a_run_and_its_retries() {
    for name in ["good", "bad"] {
        let mut world = world(ONCE, |s| {
            image(s, name);
            schedule(s).timeout = Some(2 * MINUTE);
        });
        world.advance(11 * MINUTE);
        world.change_leader();
        assert_eq!(world.run_state(), RunState::Running);
        world.advance(MINUTE);
        assert_eq!(world.run_state(), RunState::TimedOut);
        assert!(world.store.tasks().all(|task| !task.may_run()));
        world.advance(8 * MINUTE);
        assert_eq!(world.run_state(), RunState::Running);
    }
}

#[test]
fn each_run_has_its_own_attempts() {
    let mut world = world(ONCE, |s| {
        image(s, "bad");
        restart(s, RestartCondition::OnFailure, 2);
    });
    world.advance(25 * MINUTE);
    assert_eq!((world.runs(), world.run_state()), (6, RunState::Failed));
    assert_eq!(world.progress().last_success, None);
}

#[test]
fn an_update_neither_starts_nor_stops_a_run_unless_it_is_forced() {
    let mut world = world(ONCE, |_| {});
    world.update(|s| image(s, "v2"));
    world.roll_back();
    world.update(|s| schedule(s).cron = "*/5 * * * *".into());
    world.check("");
    world.advance(5 * MINUTE);
    world.update(|s| image(s, "v3"));
    world.check("1:running(complete)");
    world.update(force);
    world.check("1:shutdown,running(complete)");
    assert_eq!(world.live(1).spec.container.image, "v3");
    world.end(1, TaskState::Complete);
    world.roll_back();
    world.check("1:shutdown,complete");
    assert_eq!(world.progress().next, Some(minute(10)));
}

#[test]
fn a_stopped_job_makes_up_for_nothing() {
    let mut world = world(ONCE, |_| {});
    world.advance(10 * MINUTE);
    world.update(|s| s.stopped = Some(0));
    assert_eq!((world.running(), world.run_state()), (0, RunState::Stopped));
    world.advance(15 * MINUTE);
    world.update(|s| s.stopped = None);
    assert_eq!(world.running(), 0);
    assert_eq!(world.progress().next, Some(minute(30)));
}

#[test]
fn a_task_from_before_the_schedule_finishes_and_is_not_replaced() {
    let mut world = World::new();
    world.create_as("s", ONCE, |_| {});
    world.update(|s| schedule(s).window = Some(SECOND));
    world.advance(11 * MINUTE);
    world.check("1:running(complete)");
    let node = world.live(1).node.clone().unwrap();
    world.node_state(node.as_str(), NodeState::Down);
    world.check("1:running(shutdown)");
}

#[test]
fn a_global_job_runs_on_the_nodes_that_exist_during_a_run() {
    let mut world = world(Mode::GlobalJob, |s| image(s, "short"));
    world.advance(10 * MINUTE);
    world.join("n4");
    assert_eq!((world.runs(), world.run_state()), (3, RunState::Succeeded));
    world.advance(10 * MINUTE);
    assert_eq!(world.runs(), 7);
    world.update(|s| constraints(s, &["node.labels.disk==ssd"]));
    world.advance(10 * MINUTE);
    assert_eq!((world.runs(), world.run_state()), (7, RunState::Failed));
}

#[test]
fn each_run_waits_for_the_dependencies() {
    let mut world = world(ONCE, |s| {
        let (service, condition) = ("db".into(), Condition::Started);
        s.depends_on.push(Dependency { service, condition });
        schedule(s).timeout = Some(5 * MINUTE);
    });
    world.advance(16 * MINUTE);
    assert_eq!(world.run_state(), RunState::TimedOut);
    assert_eq!(world.update_state(), None);
    world.advance(5 * MINUTE);
    world.update(|s| image(s, "v2"));
    world.check("");
    world.create_as("db", Mode::default(), |_| {});
    world.check("1:running(complete)");
}

fn after(spec: &mut ServiceSpec, service: &str, condition: Condition) {
    let service = service.into();
    spec.depends_on.push(Dependency { service, condition });
}

#[test]
fn an_update_replaces_a_task_that_waits_for_a_node() {
    let mut world = world(ONCE, |s| {
        image(s, "short");
        constraints(s, &["node.labels.disk==sdd"]);
    });
    world.advance(11 * MINUTE);
    assert_eq!(world.run_state(), RunState::Running);
    world.update(|s| constraints(s, &[]));
    assert_eq!((world.runs(), world.run_state()), (2, RunState::Succeeded));
}

#[test]
fn an_update_replaces_a_retry_that_waits_for_its_start() {
    let mut world = world(ONCE, |_| {});
    world.advance(10 * MINUTE);
    world.end(1, TaskState::Failed);
    assert_eq!(world.running(), 0);
    world.update(|s| image(s, "v2"));
    assert_eq!(world.live(1).spec.container.image, "v2");
}

#[test]
fn only_a_dependency_on_completion_waits_for_the_next_run() {
    let mut world = world(ONCE, |s| image(s, "short"));
    for condition in [Condition::Started, Condition::Healthy, Condition::Completed] {
        world.create_as(condition.name(), Mode::default(), |s| {
            after(s, "s", condition)
        });
    }
    assert_eq!(world.show_as("started"), "1:running");
    assert_eq!(world.show_as("healthy"), "1:running");
    let status = world.service_as("completed").update_status.clone().unwrap();
    assert_eq!(status.state, UpdateState::Paused);
    assert!(status.message.contains("on a schedule"), "{status:?}");
    world.advance(10 * MINUTE);
    assert_eq!(world.show_as("completed"), "1:running");
}

#[test]
fn a_run_does_not_wait_for_the_promotion_of_a_dependency() {
    let mut world = world(ONCE, |s| {
        image(s, "short");
        after(s, "db", Condition::Healthy);
        after(s, "web", Condition::Healthy);
    });
    world.create_as("db", Mode::Replicated { replicas: Some(3) }, |s| {
        s.update_canary = 1
    });
    world.create_as("web", Mode::default(), |s| {
        after(s, "db", Condition::Healthy)
    });
    world.update_as("db", |s| image(s, "v2"));
    world.update_as("web", |s| image(s, "v2"));
    world.advance(10 * MINUTE);
    let status = world.service_as("db").update_status.clone().unwrap();
    assert_eq!(status.state, UpdateState::AwaitingPromotion);
    assert!(world.service_as("web").dependency_wait.is_some());
    assert_eq!(world.run_state(), RunState::Succeeded);
}

#[test]
fn between_runs_only_the_unfinished_tasks_of_removed_nodes_are_deleted() {
    let mut world = world(Mode::GlobalJob, |s| schedule(s).timeout = Some(MINUTE));
    world.advance(12 * MINUTE);
    world.remove_node("n1");
    world.check("n2:shutdown n3:shutdown");
}

#[test]
fn a_stopped_job_has_no_next_run() {
    let mut world = world(ONCE, |_| {});
    world.update(|s| s.stopped = Some(0));
    assert_eq!(world.progress().next, None);
}

#[test]
fn a_timeout_is_remembered_until_a_run_succeeds() {
    let mut world = world(ONCE, |s| schedule(s).timeout = Some(2 * MINUTE));
    world.advance(12 * MINUTE);
    assert_eq!(
        (world.run_state(), world.progress().has_failed),
        (RunState::TimedOut, true)
    );
    world.advance(19 * MINUTE);
    assert_eq!(
        (world.run_state(), world.progress().has_failed),
        (RunState::Running, true)
    );
    world.update(|s| image(s, "short"));
    world.advance(10 * MINUTE);
    assert_eq!(
        (world.run_state(), world.progress().has_failed),
        (RunState::Succeeded, false)
    );
}
