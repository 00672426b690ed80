//! A protected stack stops and starts in the order of `depends_on` when it leaves its host.

use super::one_host::member;
use super::*;
use model::Task;
use model::dependency::{Condition, Dependency};
use orchestrator::{START_WAIT, STOP_WAIT};

const ALL: &str = "db web worker other";

fn needing(mut spec: ServiceSpec, service: &str, condition: Condition) -> ServiceSpec {
    let service = service.into();
    spec.depends_on.push(Dependency { service, condition });
    spec
}

/// The stack runs on `a`. On the other nodes, its database does not become healthy yet.
fn shop() -> Swarm {
    let db = changed(&member("db", "data"), |it| it.container.image = "db".into());
    let migrate = ServiceSpec {
        mode: Mode::ReplicatedJob {
            max_concurrent: Some(1),
            total_completions: Some(1),
        },
        ..member("migrate", "")
    };
    let mut s = Swarm::for_stacks();
    s.stack(&[
        db,
        needing(migrate, "db", Condition::Healthy),
        needing(member("web", "uploads"), "db", Condition::Healthy),
        needing(member("worker", ""), "migrate", Condition::Completed),
        member("other", ""),
    ]);
    s.pass(15);
    assert_eq!(s.hosts(ALL), "a a a a");
    slow(&mut s, Some("db"));
    s
}

fn slow(s: &mut Swarm, image: Option<&'static str>) {
    for node in ["b", "c"] {
        s.h.agents.get_mut(node).unwrap().slow_image = image;
    }
}

fn tasks(s: &Swarm, service: &str) -> Vec<Arc<Task>> {
    let store = &s.h.store;
    let id = &store.service_by_name(service).unwrap().id;
    Vec::from_iter(store.tasks_of_service(id).cloned())
}

/// Begins a move to `c` in which the worker does not stop, and returns the worker's task.
fn move_with_slow_worker(s: &mut Swarm) -> TaskId {
    let worker = tasks(s, "worker")[0].id.clone();
    // The agent ignores a task that it takes for ended.
    let states = &mut s.h.agents.get_mut("a").unwrap().states;
    states.insert(worker.clone(), TaskState::Shutdown);
    assert_eq!(s.h.ask_move("data", Some("c")), "");
    copy_all(s, Pass::First);
    worker
}

fn copy_all(s: &mut Swarm, pass: Pass) {
    for volume in ["data", "uploads"] {
        s.h.tell("c", volume, copied(pass));
    }
    s.pass(10);
}

#[test]
fn after_a_failover_services_wait_for_their_database_and_no_job_runs_again() {
    let mut s = shop();
    s.lose("a", 60);
    assert_eq!(s.hosts(ALL), "   b");
    let waiting = tasks(&s, "worker").into_iter().find(|it| it.is_wanted());
    let why = orchestrator::stack_order_reason(&s.h.store, &waiting.unwrap(), s.h.now);
    assert!(why.unwrap().ends_with("for db to be healthy"));
    slow(&mut s, None);
    s.pass(2);
    assert_eq!(s.hosts(ALL), "b b b b");
    assert_eq!(tasks(&s, "migrate").len(), 1);
}

#[test]
fn after_a_failover_the_volumes_are_saved_together_once_their_tasks_run_or_after_two_minutes() {
    let runs = |s: &Swarm| {
        let run = |volume| Some(s.h.store.claim(volume)?.backup_run()?.id.clone());
        ["data", "uploads"].map(run)
    };
    for becomes_healthy in [true, false] {
        let mut s = shop();
        for name in ["db", "web"] {
            let service = s.h.store.service_by_name(name).unwrap().clone();
            let mut spec = ServiceSpec::clone(&service.spec);
            let label = model::volume::backup::BACKUP_LABEL;
            spec.labels.insert(label.into(), "every=1m".into());
            s.h.update(&service.id, spec).unwrap();
        }
        s.h.ask_backups(crate::tests::backups::destination("/backups", false));
        // The failover fails this run.
        assert!(runs(&s)[0].is_some());
        // A first backup would otherwise still wait for its task at the end.
        s.pass(200);
        s.lose("a", 100);
        assert_eq!(runs(&s), [None, None]);
        if becomes_healthy {
            slow(&mut s, None);
        }
        s.pass(if becomes_healthy { 2 } else { 60 });
        let [data, uploads] = runs(&s);
        assert!(data.is_some() && data == uploads, "{data:?} {uploads:?}");
    }
}

#[test]
fn a_start_is_delayed_for_at_most_two_minutes() {
    let mut s = shop();
    s.lose("a", START_WAIT.as_secs() as u32);
    assert_eq!(s.hosts(ALL), "   b");
    s.pass(40);
    assert_eq!(s.hosts(ALL), " b b b");
}

#[test]
fn a_replacement_on_the_same_host_waits_for_nothing() {
    let mut s = shop();
    s.h.agents.get_mut("a").unwrap().slow_image = Some("db");
    for service in ["db", "worker"] {
        let id = tasks(&s, service)[0].id.clone();
        let status = TaskStatus::new(TaskState::Failed, s.h.now, "");
        s.h.write(vec![Change::SetTaskStatus { id, status }]);
    }
    s.pass(10);
    assert_eq!(s.hosts(ALL), " a a a");
}

#[test]
fn a_move_stops_the_database_last_and_starts_it_first() {
    let mut s = shop();
    let worker = move_with_slow_worker(&mut s);
    let is_wanted = |s: &Swarm, service| {
        tasks(s, service)
            .iter()
            .any(|it| it.is_wanted() && it.running_at.is_some())
    };
    assert!(is_wanted(&s, "db") && !is_wanted(&s, "web") && !is_wanted(&s, "worker"));
    let states = &mut s.h.agents.get_mut("a").unwrap().states;
    states.insert(worker, TaskState::Running);
    s.pass(7);
    assert_eq!(s.hosts(ALL), "   a");
    copy_all(&mut s, Pass::Last);
    assert_eq!(s.hosts("db web worker"), "  ");
    slow(&mut s, None);
    s.pass(20);
    assert_eq!(s.hosts(ALL), "c c c c");
    let moved = s.claim().moved.clone().unwrap();
    assert!(moved.pause().is_some(), "{moved:?}");
    let counts = ["worker", "migrate"].map(|it| tasks(&s, it).len());
    assert_eq!(counts, [2, 1]);
}

#[test]
fn a_task_that_does_not_stop_holds_up_a_move_only_briefly() {
    let mut s = shop();
    move_with_slow_worker(&mut s);
    assert_eq!(s.hosts("db"), "a");
    s.pass(STOP_WAIT.as_secs() as u32);
    assert_eq!(s.hosts("db"), "");
}
