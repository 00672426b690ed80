//! Tasks with a health check, and jobs.

use super::fixture::{Fixture, running};
use crate::worker::{Existing, Exit, Health, Outcome};
use model::TaskState::{Complete, Failed, Running, Shutdown, Starting};
use std::time::Duration;

const UNHEALTHY: &str = "task: non-zero exit (137): dockerexec: unhealthy container";

fn starting() -> Fixture {
    let mut b = Fixture::new();
    b.complete(5, "+a");
    b.did("a", Outcome::Prepared);
    b.did("a", Outcome::Checked(running("a")));
    b.acknowledge_all();
    b
}

fn set_health(b: &mut Fixture, health: Health) -> String {
    b.did("a", Outcome::Health(health))
}

fn unhealthy() -> Health {
    Health::Unhealthy("health check 3/3 failed: no".into())
}

#[test]
fn starting_lasts_until_the_check_succeeds() {
    let mut b = starting();
    let (state, message, _) = b.status("a");
    assert_eq!(state, Starting);
    let waits = "starting: waiting for the health check to succeed";
    assert_eq!(message, waits);
    let why = "health probe failed 1 of 3 times: no";
    let reported = set_health(&mut b, Health::Starting(why.into()));
    assert!(reported.starts_with("report a:starting"), "{reported}");
    let (_, message, error) = b.status("a");
    assert_eq!((message.as_str(), error.as_str()), (waits, why));
    let reported = set_health(&mut b, Health::Healthy);
    assert!(
        reported.starts_with("journal a:running; report a:running"),
        "{reported}"
    );
    assert_eq!(b.status("a").2, "");
    assert_eq!(set_health(&mut b, Health::Healthy), "wake +2000ms");
}

#[test]
fn reasons_of_failing_probes_are_bounded() {
    let mut b = starting();
    let mut reported = 0;
    for probe in 0..100 {
        let why = format!("health probe failed: try {probe}");
        reported += usize::from(set_health(&mut b, Health::Starting(why)).contains("report"));
        b.acknowledge_all();
    }
    assert_eq!(reported, 8);
    // The final result, healthy or not, is always reported.
    assert!(set_health(&mut b, unhealthy()).contains("report a:starting"));
    assert_eq!(b.status("a").2, "health check 3/3 failed: no");
}

#[test]
fn the_reason_of_an_end_is_shown_while_it_is_stopped() {
    let mut b = starting();
    set_health(&mut b, Health::Healthy);
    set_health(&mut b, unhealthy());
    let (state, _, error) = b.status("a");
    assert_eq!(state, Running);
    assert_eq!(error, "health check 3/3 failed: no");
    // A daemon that starts meanwhile finds it healthy.
    let mut b = b.crash();
    b.found(vec![("a", Existing::Running(running("a")))]);
    b.up();
    let (state, _, error) = b.status("a");
    assert_eq!((state, error.as_str()), (Running, ""));
}

#[test]
fn a_container_that_is_never_healthy_fails() {
    let mut b = starting();
    assert!(set_health(&mut b, unhealthy()).contains("stop a"));
    assert!(b.exits("a", 137).contains("a:failed"));
    let (state, message, error) = b.status("a");
    assert_eq!((state, error.as_str()), (Failed, UNHEALTHY));
    assert_eq!(message, "health check 3/3 failed: no");
    b.did("a", Outcome::Stopped);
    assert_eq!(b.status("a").2, UNHEALTHY);
}

#[test]
fn a_container_that_gets_unhealthy_is_stopped_and_has_failed() {
    let mut b = starting();
    set_health(&mut b, Health::Healthy);
    assert!(set_health(&mut b, unhealthy()).contains("stop a"));
    // Becoming healthy again is too late.
    assert!(!set_health(&mut b, Health::Healthy).contains("start"));
    // The exit was not observed in time.
    b.did("a", Outcome::Stopped);
    let (state, _, error) = b.status("a");
    assert_eq!((state, error.as_str()), (Failed, UNHEALTHY));
}

#[test]
fn an_unhealthy_container_fails_even_with_exit_code_zero() {
    let mut b = starting();
    set_health(&mut b, unhealthy());
    b.exits("a", 0);
    let (state, _, error) = b.status("a");
    assert_eq!(state, Failed);
    assert_eq!(error, "task: dockerexec: unhealthy container");
}

#[test]
fn an_end_before_the_first_check_counts_as_such() {
    for (code, state) in [(0, Complete), (3, Failed)] {
        let mut b = starting();
        b.exits("a", code);
        assert_eq!(b.status("a").0, state);
    }
}

#[test]
fn a_stop_overtakes_the_check() {
    let mut b = starting();
    assert!(b.more(6, "a=shutdown").contains("stop a"));
    assert!(!set_health(&mut b, unhealthy()).contains("stop a"));
    set_health(&mut b, Health::Healthy);
    assert_eq!(b.status("a").0, Starting);
    b.exits("a", 143);
    b.did("a", Outcome::Stopped);
    assert_eq!(b.status("a").0, Shutdown);
}

#[test]
fn a_stop_that_fails_is_tried_again() {
    let mut b = starting();
    set_health(&mut b, unhealthy());
    b.did("a", Outcome::StopFailed("no".into()));
    assert!(b.wait(Duration::from_secs(1)).contains("stop a"));
}

#[test]
fn a_restart_goes_on_in_each_state() {
    let found = |health: Health| vec![("a", Existing::Checked(running("a"), health))];
    // Still starting.
    let mut b = starting().crash();
    b.found(found(Health::Starting(String::new())));
    b.up();
    assert_eq!(b.status("a").0, Starting);
    assert!(!b.complete(6, "+a").contains("start a"), "it runs already");
    assert!(set_health(&mut b, Health::Healthy).contains("a:running"));
    // It became unhealthy while the daemon was down. Stopping it needs no manager.
    let mut b = starting().crash();
    assert!(b.found(found(unhealthy())).contains("stop a"));
    // It was reported as running.
    let mut b = starting();
    set_health(&mut b, Health::Healthy);
    let mut b = b.crash();
    b.found(found(Health::Starting(String::new())));
    assert_eq!(b.status("a").0, Running);
    // It exited in the meantime.
    let mut b = starting().crash();
    let exit = Exit {
        code: 137,
        error: "dockerexec: unhealthy container".into(),
        ..Exit::default()
    };
    b.found(vec![("a", Existing::Exited(running("a"), exit))]);
    assert_eq!(b.status("a").2, UNHEALTHY);
}

#[test]
fn an_orphan_keeps_its_health_status() {
    let mut b = starting().crash();
    b.journal.clear();
    let mut b = b.crash();
    let health = Health::Starting(String::new());
    b.found(vec![("a", Existing::Checked(running("a"), health))]);
    set_health(&mut b, Health::Healthy);
    b.up();
    assert!(b.complete(6, "+a").contains("a:running"));
}

#[test]
fn a_job_runs_to_its_end() {
    let mut b = Fixture::new();
    b.complete(5, "+a=ready +b=complete");
    b.did("b", Outcome::Prepared);
    assert!(b.did("a", Outcome::Prepared).contains("report a:ready"));
    assert!(b.more(6, "a=complete").contains("start a"));
    for id in ["a", "b"] {
        b.did(id, Outcome::Started(running(id)));
        b.exits(id, 0);
        assert_eq!(b.status(id).0, Complete);
    }
}
