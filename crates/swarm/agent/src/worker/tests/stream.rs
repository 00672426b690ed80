//! The assignment stream and the reports.

use super::fixture::{Fixture, running, task};
use crate::worker::{Input, Outcome};
use model::DesiredState;
use model::assignment::AssignmentChange;
use std::time::Duration;

#[test]
fn an_older_assignment_changes_nothing() {
    let mut fixture = Fixture::new();
    fixture.complete(9, "+a");
    fixture.acknowledge_all();
    assert_eq!(fixture.incremental(8, "a=shutdown"), "");
    assert_eq!(fixture.worker.index(), 9);
}

#[test]
fn an_older_complete_set_is_refused_and_asked_for_again() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(9, "a");
    assert_eq!(fixture.complete(8, ""), "wake +1000ms");
    assert_eq!(
        fixture.wait(Duration::from_secs(1)),
        "need-complete; wake +1000ms"
    );
    assert_eq!(fixture.complete(9, "+a"), "");
}

#[test]
fn a_digest_mismatch_requests_the_complete_set_once() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "");
    assert_eq!(
        fixture.raw(6, false, vec![], 12345),
        "journal #6; need-complete; wake +1000ms"
    );
    assert_eq!(
        fixture.raw(7, false, vec![], 12345),
        "journal #7; wake +1000ms"
    );
    assert_eq!(fixture.complete(7, ""), "");
}

#[test]
fn a_complete_set_with_a_wrong_digest_is_applied_and_asked_for_again_later() {
    let mut fixture = Fixture::new();
    let put = AssignmentChange::Put(task("a", DesiredState::Running));
    let output = fixture.raw(6, true, vec![put], 12345);
    assert!(output.contains("prepare a"), "{output}");
    assert!(!output.contains("need-complete"), "{output}");
    assert!(
        fixture
            .wait(Duration::from_secs(1))
            .contains("need-complete")
    );
}

#[test]
fn a_desired_state_for_an_unknown_task_shows_in_the_digest() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "");
    assert!(
        fixture
            .incremental(6, "ghost=shutdown")
            .contains("need-complete")
    );
}

#[test]
fn a_complete_set_stops_and_removes_unlisted_tasks() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "a");
    fixture.run(6, "b");
    assert_eq!(fixture.complete(7, "+b"), "journal !a:running #7; stop a");
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Stopped),
        "journal !a:shutdown; remove a"
    );
    assert_eq!(fixture.apply_outcome("a", Outcome::Removed), "journal -a");
}

#[test]
fn an_unassigned_task_is_never_started_again() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a=ready");
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.acknowledge_all();
    assert!(fixture.complete(6, "").contains("stop a"));
    // Neither a new desired state nor a new assignment restarts the task.
    assert!(!fixture.complete(7, "+a").contains("start"));
    let output = fixture.apply_outcome("a", Outcome::Stopped);
    assert!(output.contains("report a:shutdown"), "{output}");
    assert!(!fixture.incremental(8, "a=running").contains("start"));
}

#[test]
fn a_lower_desired_state_is_ignored() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "a");
    fixture.incremental(6, "a=shutdown");
    assert_eq!(fixture.incremental(7, "a=running"), "journal #7");
    assert!(
        fixture
            .apply_outcome("a", Outcome::Stopped)
            .contains("a:shutdown")
    );
}

#[test]
fn a_lost_session_stops_nothing_and_reports_wait_for_the_next() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "a");
    fixture.run(6, "b");
    assert_eq!(fixture.input(Input::SessionDown), "");
    assert_eq!(
        fixture.exits("b", 1),
        "journal b:failed(task: non-zero exit (1))"
    );
    assert_eq!(
        fixture.up(),
        "report a:running b:failed(task: non-zero exit (1)); wake +32000ms"
    );
}

#[test]
fn reports_are_sent_again_until_the_manager_has_them() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    let again = fixture.wait(Duration::from_secs(2));
    assert_eq!(again, "report a:preparing; wake +8000ms");
    fixture.input(Input::Reported { sequence: 2 });
    assert_eq!(fixture.wait(Duration::from_secs(9)), "");
}

#[test]
fn an_acknowledgement_of_an_older_status_does_not_hide_a_newer_one() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.apply_outcome("a", Outcome::Started(running("a")));
    fixture.input(Input::Reported { sequence: 2 });
    assert_eq!(
        fixture.wait(Duration::from_secs(2)),
        "report a:running; wake +8000ms"
    );
}

#[test]
fn one_message_makes_one_journal_write_and_one_report() {
    let mut fixture = Fixture::new();
    let output = fixture.complete(5, "+a +b +c");
    assert_eq!(output.matches("journal").count(), 1, "{output}");
    assert_eq!(output.matches("report").count(), 1, "{output}");
    assert_eq!(output.matches("prepare ").count(), 3, "{output}");
}

#[test]
fn stops_come_before_new_work() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "z");
    let output = fixture.incremental(6, "+a z=shutdown");
    assert!(
        output.find("stop z").expect("a stop") < output.find("prepare a").expect("a preparation"),
        "{output}"
    );
}

#[test]
fn an_outdated_first_message_requests_the_complete_set() {
    let mut fixture = Fixture::new();
    fixture.complete(9, "");
    fixture.input(Input::SessionDown);
    fixture.up();
    assert_eq!(fixture.incremental(8, ""), "wake +1000ms");
    assert!(
        fixture
            .wait(Duration::from_secs(1))
            .contains("need-complete")
    );
}

#[test]
fn a_restarted_worker_reports_no_held_assignments() {
    let mut fixture = Fixture::new();
    fixture.complete(9, "+a");
    let held = fixture.worker.held().expect("a complete set was taken");
    assert_eq!(held.tasks, [("a".into(), DesiredState::Running)].into());
    assert_eq!(fixture.crash().worker.held(), None);
}
