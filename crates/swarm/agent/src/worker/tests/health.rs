//! Tasks with a health check, and jobs.

use super::fixture::{Fixture, running, task};
use crate::worker::{Existing, Exit, Health, Outcome};
use model::TaskState::{Complete, Failed, Running, Shutdown, Starting};
use model::assignment::{AssignmentChange, digest};
use model::task::{ContainerDetails, ContainerStatus};
use std::time::Duration;

const UNHEALTHY: &str =
    "task: non-zero exit (137): unhealthy container: health check 3/3 failed: no";

fn starting() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.apply_outcome("a", Outcome::Checked(running("a")));
    fixture.acknowledge_all();
    fixture
}

fn set_health(fixture: &mut Fixture, health: Health) -> String {
    fixture.apply_outcome("a", Outcome::Health(health))
}

fn unhealthy() -> Health {
    Health::Unhealthy("health check 3/3 failed: no".into())
}

#[test]
fn starting_lasts_until_the_check_succeeds() {
    let mut fixture = starting();
    let (state, message, _) = fixture.status("a");
    assert_eq!(state, Starting);
    let waits = "starting: waiting for the health check to succeed";
    assert_eq!(message, waits);
    let why = "health probe failed 1 of 3 times: no";
    let reported = set_health(&mut fixture, Health::Starting(why.into()));
    assert!(reported.starts_with("report a:starting"), "{reported}");
    let (_, message, error) = fixture.status("a");
    assert_eq!((message.as_str(), error.as_str()), (waits, why));
    let reported = set_health(&mut fixture, Health::Healthy);
    assert!(
        reported.starts_with("journal a:running; report a:running"),
        "{reported}"
    );
    assert_eq!(fixture.status("a").2, "");
    assert_eq!(set_health(&mut fixture, Health::Healthy), "wake +2000ms");
}

#[test]
fn reports_of_failing_probes_are_limited() {
    let mut fixture = starting();
    let mut reported = 0;
    for probe in 0..100 {
        let why = format!("health probe failed: try {probe}");
        reported += usize::from(set_health(&mut fixture, Health::Starting(why)).contains("report"));
        fixture.acknowledge_all();
    }
    assert_eq!(reported, 8);
    // The final result, healthy or not, is always reported.
    assert!(set_health(&mut fixture, unhealthy()).contains("report a:starting"));
    assert_eq!(fixture.status("a").2, "health check 3/3 failed: no");
}

#[test]
fn the_health_error_is_shown_while_the_container_stops() {
    let mut fixture = starting();
    set_health(&mut fixture, Health::Healthy);
    set_health(&mut fixture, unhealthy());
    let (state, _, error) = fixture.status("a");
    assert_eq!(state, Running);
    assert_eq!(error, "health check 3/3 failed: no");
    // The daemon restarts during the stop and finds the container healthy.
    let mut fixture = fixture.crash();
    fixture.found(vec![("a", Existing::Running(running("a")))]);
    fixture.up();
    let (state, _, error) = fixture.status("a");
    assert_eq!((state, error.as_str()), (Running, ""));
}

#[test]
fn a_container_that_is_never_healthy_fails() {
    let mut fixture = starting();
    assert!(set_health(&mut fixture, unhealthy()).contains("stop a"));
    assert!(fixture.exits("a", 137).contains("a:failed"));
    let (state, message, error) = fixture.status("a");
    assert_eq!((state, error.as_str()), (Failed, UNHEALTHY));
    assert_eq!(message, "health check 3/3 failed: no");
    fixture.apply_outcome("a", Outcome::Stopped);
    assert_eq!(fixture.status("a").2, UNHEALTHY);
}

#[test]
fn a_task_that_initializes_its_data_is_stopped_only_after_it_has_been_healthy() {
    let mut task = task("a", model::DesiredState::Running);
    task.initializes = true;
    let digest = digest([(&task.id, task.desired)].into_iter(), [].iter());
    let mut fixture = Fixture::new();
    fixture.raw(5, true, vec![AssignmentChange::Put(task)], digest);
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.apply_outcome("a", Outcome::Checked(running("a")));
    assert!(!set_health(&mut fixture, unhealthy()).contains("stop a"));
    let (state, _, error) = fixture.status("a");
    assert_eq!(state, Starting);
    assert!(
        error.ends_with("initializing its data: health check 3/3 failed: no"),
        "{error}"
    );
    let mut fixture = fixture.crash();
    let found = vec![("a", Existing::Checked(running("a"), unhealthy()))];
    assert!(!fixture.found(found).contains("stop a"));
    set_health(&mut fixture, Health::Healthy);
    assert_eq!(fixture.status("a").0, Running);
    assert!(set_health(&mut fixture, unhealthy()).contains("stop a"));
}

const MINUTE: Duration = Duration::from_secs(60);

/// A container whose image declares a volume.
fn with_volume(id: &str) -> ContainerStatus {
    let details = ContainerDetails {
        has_writable_volume: true,
        ..ContainerDetails::default()
    };
    ContainerStatus {
        details: Some(details),
        ..running(id)
    }
}

/// Starts a task with a volume, which is unhealthy after a minute.
fn recovering(fixture: &mut Fixture, index: u64, id: &str) {
    fixture.incremental(index, &format!("+{id}"));
    fixture.apply_outcome(id, Outcome::Prepared);
    fixture.apply_outcome(id, Outcome::Checked(with_volume(id)));
    fixture.wait(MINUTE);
    let said = fixture.apply_outcome(id, Outcome::Health(unhealthy()));
    assert!(!said.contains("stop"), "{said}");
    fixture.acknowledge_all();
}

/// The minutes from now until the task is stopped.
fn minutes_until_stop(fixture: &mut Fixture, id: &str) -> Option<u32> {
    let minutes = (1..100).find(|_| fixture.wait(MINUTE).contains(&format!("stop {id}")))?;
    fixture.apply_outcome(id, Outcome::Stopped);
    assert_eq!(fixture.status(id).2, UNHEALTHY);
    Some(minutes)
}

#[test]
fn a_task_with_a_volume_is_spared_for_twice_as_long_at_each_attempt() {
    let mut fixture = Fixture::new();
    fixture.complete(1, "");
    recovering(&mut fixture, 2, "a");
    assert!(fixture.wait(Duration::ZERO).ends_with("wake +540000ms"));
    let (state, _, error) = fixture.status("a");
    assert_eq!(state, Starting);
    let told = "10 minutes because it may be recovering its data: health check 3/3 failed: no";
    assert!(error.ends_with(told), "{error}");
    assert_eq!(minutes_until_stop(&mut fixture, "a"), Some(9));
    recovering(&mut fixture, 3, "b");
    // The count needs no history.
    fixture.incremental(4, "-a");
    fixture.apply_outcome("a", Outcome::Removed);
    assert_eq!(minutes_until_stop(&mut fixture, "b"), Some(19));
    recovering(&mut fixture, 5, "c");
    assert_eq!(minutes_until_stop(&mut fixture, "c"), Some(39));

    recovering(&mut fixture, 6, "d");
    fixture.apply_outcome("d", Outcome::Health(Health::Healthy));
    assert_eq!(minutes_until_stop(&mut fixture, "d"), None);
    let said = fixture.apply_outcome("d", Outcome::Health(unhealthy()));
    assert!(said.contains("stop d"), "{said}");
    fixture.apply_outcome("d", Outcome::Stopped);
    recovering(&mut fixture, 7, "e");
    assert_eq!(minutes_until_stop(&mut fixture, "e"), Some(9));
}

#[test]
fn a_restart_of_the_daemon_does_not_shorten_a_recovery() {
    let mut fixture = Fixture::new();
    fixture.complete(1, "");
    recovering(&mut fixture, 2, "a");
    minutes_until_stop(&mut fixture, "a");
    recovering(&mut fixture, 3, "b");
    let mut fixture = fixture.crash();
    fixture.found(vec![(
        "b",
        Existing::Checked(with_volume("b"), unhealthy()),
    )]);
    assert_eq!(minutes_until_stop(&mut fixture, "b"), Some(20));
}

#[test]
fn a_container_that_gets_unhealthy_is_stopped_and_has_failed() {
    let mut fixture = starting();
    set_health(&mut fixture, Health::Healthy);
    assert!(set_health(&mut fixture, unhealthy()).contains("stop a"));
    // Becoming healthy again is too late.
    assert!(!set_health(&mut fixture, Health::Healthy).contains("start"));
    // The exit was not observed in time.
    fixture.apply_outcome("a", Outcome::Stopped);
    let (state, _, error) = fixture.status("a");
    assert_eq!((state, error.as_str()), (Failed, UNHEALTHY));
}

#[test]
fn an_unhealthy_container_fails_even_with_exit_code_zero() {
    let mut fixture = starting();
    set_health(&mut fixture, unhealthy());
    fixture.exits("a", 0);
    let (state, _, error) = fixture.status("a");
    assert_eq!(state, Failed);
    assert_eq!(
        error,
        "task: unhealthy container: health check 3/3 failed: no"
    );
}

#[test]
fn an_exit_before_the_first_health_check_is_judged_by_its_code() {
    for (code, state) in [(0, Complete), (3, Failed)] {
        let mut fixture = starting();
        fixture.exits("a", code);
        assert_eq!(fixture.status("a").0, state);
    }
}

#[test]
fn a_stop_takes_precedence_over_health_results() {
    let mut fixture = starting();
    assert!(fixture.incremental(6, "a=shutdown").contains("stop a"));
    assert!(!set_health(&mut fixture, unhealthy()).contains("stop a"));
    set_health(&mut fixture, Health::Healthy);
    assert_eq!(fixture.status("a").0, Starting);
    fixture.exits("a", 143);
    fixture.apply_outcome("a", Outcome::Stopped);
    assert_eq!(fixture.status("a").0, Shutdown);
}

#[test]
fn a_stop_that_fails_is_tried_again() {
    let mut fixture = starting();
    set_health(&mut fixture, unhealthy());
    fixture.apply_outcome("a", Outcome::StopFailed("no".into()));
    assert!(fixture.wait(Duration::from_secs(1)).contains("stop a"));
}

#[test]
fn health_tracking_resumes_after_a_restart_in_each_state() {
    let found = |health: Health| vec![("a", Existing::Checked(running("a"), health))];
    // Still starting.
    let mut fixture = starting().crash();
    fixture.found(found(Health::Starting(String::new())));
    fixture.up();
    assert_eq!(fixture.status("a").0, Starting);
    assert!(
        !fixture.complete(6, "+a").contains("start a"),
        "the container is already running"
    );
    assert!(set_health(&mut fixture, Health::Healthy).contains("a:running"));
    // It became unhealthy while the daemon was down. Stopping it needs no manager.
    let mut fixture = starting().crash();
    assert!(fixture.found(found(unhealthy())).contains("stop a"));
    // It was reported as running.
    let mut fixture = starting();
    set_health(&mut fixture, Health::Healthy);
    let mut fixture = fixture.crash();
    fixture.found(found(Health::Starting(String::new())));
    assert_eq!(fixture.status("a").0, Running);
    // It exited in the meantime.
    let mut fixture = starting().crash();
    let exit = Exit {
        code: 137,
        error: "unhealthy container".into(),
        ..Exit::default()
    };
    fixture.found(vec![("a", Existing::Exited(running("a"), exit))]);
    assert_eq!(
        fixture.status("a").2,
        "task: non-zero exit (137): unhealthy container"
    );
}

#[test]
fn an_orphan_keeps_its_health_status() {
    let mut fixture = starting().crash();
    fixture.journal.clear();
    let mut fixture = fixture.crash();
    let health = Health::Starting(String::new());
    fixture.found(vec![("a", Existing::Checked(running("a"), health))]);
    set_health(&mut fixture, Health::Healthy);
    fixture.up();
    assert!(fixture.complete(6, "+a").contains("a:running"));
}

#[test]
fn a_job_runs_to_completion() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a=ready +b=complete");
    fixture.apply_outcome("b", Outcome::Prepared);
    assert!(
        fixture
            .apply_outcome("a", Outcome::Prepared)
            .contains("report a:ready")
    );
    assert!(fixture.incremental(6, "a=complete").contains("start a"));
    for id in ["a", "b"] {
        fixture.apply_outcome(id, Outcome::Started(running(id)));
        fixture.exits(id, 0);
        assert_eq!(fixture.status(id).0, Complete);
    }
}
