//! Services that wait for others.

use super::world::image;
use super::{SECOND, World, force, restart};
use model::dependency::{Condition, Dependency};
use model::service::{MAX_REVISIONS, UpdateState};
use model::task::RestartCondition;
use model::{Mode, NodeState, ServiceSpec, TaskState};

const JOB: Mode = Mode::ReplicatedJob {
    max_concurrent: None,
    total_completions: None,
};

fn after(spec: &mut ServiceSpec, service: &str, condition: Condition) {
    let service = service.into();
    spec.depends_on.push(Dependency { service, condition });
}

/// The images of the running tasks of `s`.
fn images(world: &World) -> Vec<&str> {
    let tasks = world.store.tasks_of_service(&world.service().id);
    let running = tasks.filter(|t| t.is_wanted() && t.status.state == TaskState::Running);
    running.map(|t| t.spec.container.image.as_str()).collect()
}

#[track_caller]
fn assert_status(world: &World, state: UpdateState, text: &str) {
    let status = world.status();
    assert!(
        status.state == state && status.message.contains(text),
        "{status:?}"
    );
}

/// A world where `s` runs `good` and waits to run `v2` behind a failed migration.
fn after_a_failed_migration() -> World {
    let mut world = World::new();
    world.create_as("migrate", JOB, |s| {
        image(s, "short");
        restart(s, RestartCondition::None, 0);
    });
    world.create(2, |s| after(s, "migrate", Condition::Completed));
    world.update_as("migrate", |s| image(s, "bad"));
    world.update(|s| image(s, "v2"));
    assert_status(&world, UpdateState::Paused, "has failed: exit 1");
    world
}

#[test]
fn the_first_start_waits_for_health() {
    for mode in [Mode::default(), Mode::Global] {
        let mut world = World::new();
        world.create(2, |s| after(s, "db", Condition::Healthy));
        assert_status(&world, UpdateState::Paused, "no such service");
        world.create_as("db", mode, |s| image(s, "hung"));
        world.create_as("eager", Mode::default(), |s| {
            after(s, "db", Condition::Started)
        });
        assert_eq!(world.show_as("eager"), "1:running");
        world.update(force);
        world.change_leader();
        assert_status(&world, UpdateState::Updating, "waits for db to be healthy");
        world.update_as("db", |s| image(s, "good"));
        world.check("");
        world.advance(10 * SECOND);
        world.check("1:running 2:running");
        assert_eq!(world.update_state(), None);
    }
}

#[test]
fn a_global_service_is_waited_for_only_if_it_suits_a_node() {
    for has_a_node in [false, true] {
        let mut world = World::new();
        if has_a_node {
            let node = world.store.nodes().next().unwrap().id.to_string();
            world.label(&node, "x=1");
            world.node_state(&node, NodeState::Down);
        }
        world.create_as("agent", Mode::Global, |s| {
            let task = std::sync::Arc::make_mut(&mut s.task);
            task.placement.get_or_insert_default().constraints = vec!["node.labels.x==1".into()];
        });
        world.create(1, |s| after(s, "agent", Condition::Started));
        world.check(if has_a_node { "" } else { "1:running" });
    }
}

#[test]
fn replacements_and_more_replicas_never_wait() {
    let mut world = World::new();
    world.create_as("db", Mode::default(), |_| {});
    world.create(1, |s| after(s, "db", Condition::Healthy));
    world.update_as("db", |s| image(s, "hung"));
    let node = world.live(1).node.clone().unwrap();
    world.node_state(node.as_str(), NodeState::Down);
    world.update(|s| s.mode = Mode::Replicated { replicas: Some(2) });
    assert_eq!(images(&world), ["good", "good"]);
}

#[test]
fn a_task_lost_before_the_migration_returns_with_the_old_spec() {
    let mut world = after_a_failed_migration();
    world.update(|s| image(s, "v3"));
    let node = world.live(1).node.clone().unwrap();
    world.node_state(node.as_str(), NodeState::Down);
    world.end(2, TaskState::Failed);
    world.update(|s| s.mode = Mode::Replicated { replicas: Some(3) });
    world.change_leader();
    world.advance(60 * SECOND);
    assert_eq!(images(&world), ["good"; 3]);

    world.update_as("migrate", |s| image(s, "short"));
    world.advance(10 * SECOND);
    assert_eq!(images(&world), ["v3"; 3]);
    assert_eq!(world.update_state(), Some(UpdateState::Completed));
}

#[test]
fn a_rollback_ends_the_wait_without_deploying_a_waiting_spec() {
    let mut world = after_a_failed_migration();
    let before = world.ids();
    world.roll_back();
    world.advance(5 * SECOND);
    assert_eq!(world.update_state(), Some(UpdateState::RollbackCompleted));
    world.update(|s| image(s, "v2"));
    world.update(|s| image(s, "v3"));
    world.roll_back();
    assert_eq!(world.ids(), before);
    assert_eq!(world.service().spec.task.container.image, "good");
    world.update(|s| image(s, "v2"));
    world.update(|s| s.depends_on.clear());
    world.advance(5 * SECOND);
    assert_eq!(images(&world), ["v2"; 2]);
}

#[test]
fn a_waiting_revision_is_not_a_rollback_target() {
    let mut world = after_a_failed_migration();
    world.update(|s| image(s, "v3"));
    world.update_as("migrate", |s| image(s, "short"));
    world.update(|s| s.labels.insert("in".into(), "between".into()));
    let target = crate::fallback::of(&world.service().clone()).unwrap();
    assert_eq!(target.task.container.image, "good");
    let numbers: Vec<_> = world.service().history.iter().map(|r| r.number).collect();
    assert_eq!(numbers, [1, 3]);
}

#[test]
fn a_waiting_revision_is_replaced_by_the_next() {
    let mut world = World::new();
    world.create(1, |_| {});
    for number in 0..MAX_REVISIONS {
        world.update(|s| image(s, &format!("v{number}")));
    }
    world.update(|s| {
        image(s, "waits");
        after(s, "absent", Condition::Started);
    });
    let oldest = world.service().history[0].number;
    world.update(|s| image(s, "next"));
    let history = &world.service().history;
    assert_eq!((history[0].number, history.len()), (oldest, MAX_REVISIONS));
}

#[test]
fn a_cycle_is_reported_and_the_status_settles() {
    let mut world = World::new();
    world.create(1, |s| after(s, "db", Condition::Healthy));
    world.create_as("db", Mode::default(), |s| after(s, "s", Condition::Healthy));
    assert_status(&world, UpdateState::Paused, "they wait for each other");
    world.update_as("db", |s| s.depends_on.clear());
    world.check("1:running");
}

#[test]
fn each_job_run_waits_for_dependencies_and_blocks_its_dependents() {
    let mut world = World::new();
    world.create_as("db", Mode::default(), |_| {});
    world.create_as("migrate", JOB, |s| {
        image(s, "short");
        after(s, "db", Condition::Healthy);
    });
    world.update_as("db", |s| image(s, "hung"));
    world.update_as("migrate", force);
    world.create(1, |s| after(s, "migrate", Condition::Completed));
    assert_eq!(world.show_as("migrate"), "1:complete(shutdown)");
    world.check("");
    world.update_as("db", |s| image(s, "good"));
    world.advance(5 * SECOND);
    world.check("1:running");

    let mut db = ServiceSpec::clone(&world.service_as("db").spec);
    after(&mut db, "other", Condition::Started);
    assert_eq!(crate::circular(&world.store, &db), None);
    after(&mut db, "S", Condition::Started);
    assert_eq!(crate::circular(&world.store, &db), db.depends_on.last());
}

#[test]
fn a_migration_blocks_indirect_dependents_through_an_unchanged_service() {
    let mut world = World::new();
    world.create_as("migrate", JOB, |s| {
        image(s, "short");
        restart(s, RestartCondition::None, 0);
    });
    world.create_as("api", Mode::default(), |s| {
        after(s, "migrate", Condition::Completed)
    });
    world.create(1, |s| after(s, "api", Condition::Healthy));
    world.advance(5 * SECOND);
    world.update_as("migrate", |s| image(s, "bad"));
    world.update(|s| image(s, "v2"));
    assert_status(
        &world,
        UpdateState::Paused,
        "waits for migrate to be completed",
    );
    assert_eq!(images(&world), ["good"]);
    world.update_as("migrate", |s| image(s, "short"));
    world.advance(5 * SECOND);
    assert_eq!(images(&world), ["v2"]);
}

#[test]
fn a_dependency_says_whether_it_is_under_way_or_stuck() {
    use Condition::*;
    type Edit = fn(&mut World);
    fn canary(world: &mut World, name: &'static str) {
        world.update_as("db", |s| {
            image(s, name);
            s.update_canary = 1;
        });
    }
    fn lose_all(world: &mut World) {
        world.update_as("db", |s| {
            s.host_wait = Some(model::service::HostWait::Forever)
        });
        world.node_state("n1", model::NodeState::Down);
    }
    let cases: [(Edit, Condition, UpdateState, &str); 6] = [
        (
            |w| w.update_as("db", |s| s.stopped = Some(1)),
            Started,
            UpdateState::Paused,
            "it is stopped",
        ),
        (
            |w| canary(w, "bad"),
            Started,
            UpdateState::Paused,
            "its canaries have failed",
        ),
        (
            |w| canary(w, "hung"),
            Started,
            UpdateState::Updating,
            "to be started",
        ),
        (
            |w| w.update_as("db", |s| image(s, "bad")),
            Healthy,
            UpdateState::Paused,
            "its update is paused",
        ),
        (lose_all, Started, UpdateState::Updating, "to be started"),
        (|_| {}, Completed, UpdateState::Updating, "to be completed"),
    ];
    for (edit, condition, state, text) in cases {
        let mut world = World::new();
        world.create_as("db", Mode::Replicated { replicas: Some(1) }, |_| {});
        edit(&mut world);
        world.create(1, |s| after(s, "db", condition));
        assert_status(&world, state, text);
    }
}

#[test]
fn a_job_that_is_done_counts_as_healthy_and_blocks_nobody_indirectly_once_it_is_removed() {
    let mut world = World::new();
    world.create_as("migrate", JOB, |s| image(s, "short"));
    world.create_as("api", Mode::Replicated { replicas: Some(1) }, |s| {
        after(s, "migrate", Condition::Completed);
        after(s, "migrate", Condition::Healthy);
    });
    world.commit(vec![model::Change::RemoveService {
        id: "migrate".into(),
    }]);
    world.create(1, |s| after(s, "api", Condition::Healthy));
    world.check("1:running");
}

#[test]
fn a_task_of_an_earlier_run_or_one_that_is_restarted_meets_no_condition() {
    let mut world = World::new();
    world.create_as("job", JOB, |s| image(s, "short"));
    world.silent = Vec::from_iter(world.store.nodes().map(|node| node.id.clone()));
    world.update_as("job", |s| s.auto_rebalance = true);
    world.create(1, |s| after(s, "job", Condition::Completed));
    assert_status(&world, UpdateState::Updating, "waits for job");

    let mut world = World::new();
    world.create_as("db", Mode::Replicated { replicas: Some(1) }, |s| {
        image(s, "short")
    });
    world.create(1, |s| after(s, "db", Condition::Healthy));
    assert_status(&world, UpdateState::Updating, "waits for db");
}
