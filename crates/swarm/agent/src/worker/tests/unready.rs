//! Tasks that keep running while their health check fails.

use super::fixture::{Fixture, running, task};
use crate::worker::{Existing, Health, Outcome};
use model::TaskState::{Failed, Running, Shutdown};
use model::assignment::{AssignmentChange, digest};
use model::route::{RESTART, UNHEALTHY_LABEL, UNREADY};
use model::{DesiredState, Labels, TaskState};
use std::sync::Arc;

const WHY: &str = "unready: probe failed";

/// A task whose first health check is pending, with these values of the label.
fn starting(on_service: Option<&str>, on_container: Option<&str>) -> Fixture {
    let labels = |value: Option<&str>| {
        Labels::from_iter(value.map(|value| (UNHEALTHY_LABEL.into(), value.into())))
    };
    let mut task = task("a", DesiredState::Running);
    task.service_labels = Arc::new(labels(on_service));
    Arc::make_mut(&mut task.spec).container.labels = labels(on_container);
    let digest = digest([(&task.id, task.desired)].into_iter(), [].iter());
    let mut fixture = Fixture::new();
    fixture.raw(5, true, vec![AssignmentChange::Put(task)], digest);
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.apply_outcome("a", Outcome::Checked(running("a")));
    fixture
}

fn check(fixture: &mut Fixture, health: Health) -> String {
    fixture.acknowledge_all();
    fixture.apply_outcome("a", Outcome::Health(health))
}

fn failing() -> Health {
    Health::Unhealthy("probe failed".into())
}

fn unready() -> Fixture {
    let mut fixture = starting(Some(UNREADY), None);
    check(&mut fixture, Health::Healthy);
    check(&mut fixture, failing());
    fixture
}

fn state(fixture: &Fixture) -> (TaskState, bool) {
    let status = fixture.worker.status(&"a".into()).expect("a known task");
    (status.state, status.unready)
}

#[test]
fn a_task_is_unready_while_its_check_fails() {
    for labels in [(Some(UNREADY), None), (None, Some(UNREADY))] {
        let mut fixture = starting(labels.0, labels.1);
        check(&mut fixture, Health::Healthy);
        for _ in 0..20 {
            assert_eq!(
                check(&mut fixture, failing()),
                format!("journal a:running({WHY}); report a:running({WHY}); wake +2000ms")
            );
            assert_eq!(state(&fixture), (Running, true));
            assert_eq!(fixture.status("a").1, WHY);
            assert_eq!(check(&mut fixture, failing()), "");
            assert_eq!(
                check(&mut fixture, Health::Healthy),
                "journal a:running; report a:running; wake +2000ms"
            );
            assert_eq!(state(&fixture), (Running, false));
        }
    }
}

#[test]
fn other_unhealthy_tasks_are_stopped() {
    for labels in [(Some(RESTART), None), (Some(UNREADY), Some(RESTART))] {
        let mut fixture = starting(labels.0, labels.1);
        check(&mut fixture, Health::Healthy);
        assert!(check(&mut fixture, failing()).contains("stop a"));
        assert_eq!(state(&fixture), (Running, false));
    }
    // Otherwise an update would wait forever for a task that is never healthy.
    let mut fixture = starting(Some(UNREADY), None);
    assert!(check(&mut fixture, failing()).contains("stop a"));
}

#[test]
fn readiness_follows_the_check_through_a_restart() {
    let checked = |health| Existing::Checked(running("a"), health);
    for (found, is_unready) in [
        (checked(failing()), true),
        (checked(Health::Starting(String::new())), true),
        (Existing::Running(running("a")), false),
    ] {
        let mut fixture = unready().crash();
        assert!(!fixture.found(vec![("a", found)]).contains("stop"));
        assert!(fixture.up().starts_with("report a:running"));
        assert_eq!(state(&fixture), (Running, is_unready));
        check(&mut fixture, Health::Healthy);
        assert_eq!(state(&fixture), (Running, false));
    }
    // It became unhealthy while the daemon was down.
    let mut fixture = unready();
    check(&mut fixture, Health::Healthy);
    let mut fixture = fixture.crash();
    let done = fixture.found(vec![("a", checked(failing()))]);
    assert_eq!(done, format!("journal a:running({WHY})"));
    assert_eq!(state(&fixture), (Running, true));
}

#[test]
fn a_task_that_has_ended_is_not_unready() {
    let mut fixture = unready();
    fixture.exits("a", 3);
    assert_eq!(state(&fixture), (Failed, false));
    let mut fixture = unready();
    assert!(fixture.incremental(6, "a=shutdown").contains("stop a"));
    fixture.apply_outcome("a", Outcome::Stopped);
    assert_eq!(state(&fixture), (Shutdown, false));
}
