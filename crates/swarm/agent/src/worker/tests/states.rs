//! How one task advances through its states.

use super::fixture::{Fixture, failure, running};
use crate::worker::{Exit, Outcome};
use std::time::Duration;

const WAKE: &str = "; wake +2000ms";

#[test]
fn a_task_advances_to_running_and_complete() {
    let mut fixture = Fixture::new();
    assert_eq!(
        fixture.complete(5, "+a"),
        format!("journal a:preparing #5; prepare a; report a:preparing{WAKE}")
    );
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Prepared),
        format!("start a; report a:starting{WAKE}")
    );
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Started(running("a"))),
        format!("journal a:running; report a:running{WAKE}")
    );
    assert_eq!(
        fixture.exits("a", 0),
        format!("journal a:complete; report a:complete{WAKE}")
    );
    fixture.acknowledge_all();
    assert_eq!(fixture.incremental(6, "a=remove"), "journal a:complete #6");
    assert_eq!(
        fixture.incremental(7, "-a"),
        "journal !a:complete #7; remove a"
    );
    assert_eq!(fixture.apply_outcome("a", Outcome::Removed), "journal -a");
    assert_eq!(fixture.worker.statuses().count(), 0);
}

#[test]
fn a_task_stays_ready_until_its_desired_state_is_running() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a=ready");
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Prepared),
        format!("report a:ready{WAKE}")
    );
    fixture.acknowledge_all();
    assert_eq!(
        fixture.incremental(6, "a=running"),
        format!("journal a:starting #6; start a; report a:starting{WAKE}")
    );
}

#[test]
fn an_order_to_run_during_preparation_leads_to_the_start() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a=ready");
    fixture.acknowledge_all();
    assert_eq!(
        fixture.incremental(6, "a=running"),
        "journal a:preparing #6"
    );
    assert!(
        fixture
            .apply_outcome("a", Outcome::Prepared)
            .contains("start a")
    );
}

#[test]
fn a_permanent_prepare_failure_rejects_the_task() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    let output = fixture.apply_outcome(
        "a",
        Outcome::PrepareFailed(failure("No such image: web:9", true)),
    );
    let text = "a:rejected(No such image: web:9)";
    assert_eq!(output, format!("journal {text}; report {text}{WAKE}"));
    // The container may be partly created. It is removed when the manager drops the task.
    fixture.acknowledge_all();
    assert!(fixture.incremental(6, "-a").ends_with("remove a"));
}

#[test]
fn a_permanent_start_failure_fails_the_task() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::Prepared);
    let output = fixture.apply_outcome("a", Outcome::StartFailed(failure("exec: not found", true)));
    assert!(
        output.contains("report a:failed(exec: not found)"),
        "{output}"
    );
}

#[test]
fn a_container_that_cannot_run_fails_the_task() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::Prepared);
    let output = fixture.apply_outcome("a", Outcome::CannotRun(running("a"), "not found".into()));
    assert!(output.contains("report a:failed(not found)"), "{output}");
}

#[test]
fn a_transient_failure_is_retried_and_reported() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.acknowledge_all();
    let busy = || Outcome::PrepareFailed(failure("disk busy", false));
    assert_eq!(
        fixture.apply_outcome("a", busy()),
        "report a:preparing(disk busy); wake +1000ms"
    );
    fixture.acknowledge_all();
    assert_eq!(fixture.wait(Duration::from_millis(999)), "wake +1ms");
    assert_eq!(fixture.wait(Duration::from_millis(1)), "prepare a");
    // The same error is not reported twice.
    assert_eq!(fixture.apply_outcome("a", busy()), "wake +1000ms");
    fixture.wait(Duration::from_secs(1));
    assert!(
        fixture
            .apply_outcome("a", Outcome::Prepared)
            .contains("report a:starting")
    );
    let output = fixture.apply_outcome("a", Outcome::StartFailed(failure("busy", false)));
    assert!(output.contains("a:starting(busy)"), "{output}");
    fixture.acknowledge_all();
    assert_eq!(fixture.wait(Duration::from_secs(1)), "start a");
}

#[test]
fn reports_of_changing_transient_errors_are_limited() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.acknowledge_all();
    let mut reported = 0;
    for number in 0..14 {
        let why = format!("disk busy: file {number}");
        let output = fixture.apply_outcome("a", Outcome::PrepareFailed(failure(&why, false)));
        reported += usize::from(output.contains("report"));
        fixture.acknowledge_all();
        fixture.wait(Duration::from_secs(1));
    }
    assert_eq!(reported, 8);
    // The limit resets with each state.
    fixture.apply_outcome("a", Outcome::Prepared);
    let output = fixture.apply_outcome("a", Outcome::StartFailed(failure("busy", false)));
    assert!(output.contains("a:starting(busy)"), "{output}");
}

#[test]
fn repeated_transient_failures_reject_the_task() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    let full = || Outcome::PrepareFailed(failure("disk full", false));
    for _ in 0..14 {
        assert!(!fixture.apply_outcome("a", full()).contains("rejected"));
        fixture.wait(Duration::from_secs(1));
    }
    let output = fixture.apply_outcome("a", full());
    assert!(output.contains("a:rejected(disk full)"), "{output}");
}

#[test]
fn a_nonzero_exit_fails_with_dockers_message() {
    let cases = [
        (3, false, "", "task: non-zero exit (3)"),
        (
            137,
            true,
            "",
            "task: non-zero exit (137): killed by the kernel: out of memory",
        ),
        (
            255,
            false,
            "host restarted",
            "task: non-zero exit (255): host restarted",
        ),
    ];
    for (code, oom_killed, error, expected) in cases {
        let mut fixture = Fixture::new();
        fixture.complete(4, "");
        fixture.run(5, "a");
        let exit = Exit {
            code,
            oom_killed,
            at: fixture.now,
            error: error.into(),
            ..Exit::default()
        };
        let output = fixture.apply_outcome("a", Outcome::Exited(exit));
        assert!(
            output.contains(&format!("report a:failed({expected})")),
            "{output}"
        );
    }
}

#[test]
fn an_exit_that_arrives_before_the_start_result_is_reported() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::Prepared);
    assert!(fixture.exits("a", 1).contains("report a:failed"));
    fixture.acknowledge_all();
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Started(running("a"))),
        ""
    );
    assert_eq!(
        fixture.incremental(6, "-a"),
        "journal !a:failed(task: non-zero exit (1)) #6; remove a"
    );
}

#[test]
fn a_stopped_task_ends_in_shutdown_whatever_its_exit_code() {
    for exit_first in [true, false] {
        let mut fixture = Fixture::new();
        fixture.complete(4, "");
        fixture.run(5, "a");
        assert_eq!(
            fixture.incremental(6, "a=shutdown"),
            "journal a:running #6; stop a"
        );
        let output = if exit_first {
            let output = fixture.exits("a", 143);
            assert_eq!(fixture.apply_outcome("a", Outcome::Stopped), "wake +2000ms");
            output
        } else {
            fixture.apply_outcome("a", Outcome::Stopped)
        };
        assert_eq!(
            output,
            format!("journal a:shutdown; report a:shutdown{WAKE}")
        );
        // Kept as history until the manager forgets it.
        fixture.acknowledge_all();
        assert_eq!(
            fixture.incremental(7, "-a"),
            "journal !a:shutdown #7; remove a"
        );
    }
}

#[test]
fn an_unstarted_task_shuts_down_without_the_executor() {
    let mut fixture = Fixture::new();
    let output = fixture.complete(5, "+a=shutdown");
    assert_eq!(
        output,
        format!("journal a:shutdown #5; report a:shutdown{WAKE}")
    );
    fixture.acknowledge_all();
    assert_eq!(fixture.incremental(6, "-a"), "journal -a #6");
}

#[test]
fn a_stop_during_preparation_ignores_the_late_result() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.acknowledge_all();
    assert_eq!(
        fixture.incremental(6, "a=shutdown"),
        "journal a:preparing #6; stop a"
    );
    assert_eq!(fixture.apply_outcome("a", Outcome::Prepared), "");
    assert!(
        fixture
            .apply_outcome("a", Outcome::Stopped)
            .contains("report a:shutdown")
    );
}

#[test]
fn a_stop_during_the_start_ignores_the_late_result() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture.acknowledge_all();
    assert!(fixture.incremental(6, "a=shutdown").contains("stop a"));
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Started(running("a"))),
        ""
    );
    assert!(
        fixture
            .apply_outcome("a", Outcome::Stopped)
            .contains("a:shutdown")
    );
}

#[test]
fn a_stop_that_fails_is_tried_again() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "a");
    fixture.incremental(6, "a=shutdown");
    let output = fixture.apply_outcome("a", Outcome::StopFailed("supervisor lost".into()));
    assert!(output.contains("a:running(supervisor lost)"), "{output}");
    fixture.acknowledge_all();
    assert_eq!(fixture.wait(Duration::from_secs(1)), "stop a");
}

#[test]
fn a_removal_that_fails_is_tried_again() {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "a");
    assert_eq!(
        fixture.incremental(6, "-a"),
        "journal !a:running #6; stop a"
    );
    assert_eq!(
        fixture.apply_outcome("a", Outcome::Stopped),
        "journal !a:shutdown; remove a"
    );
    assert_eq!(
        fixture.apply_outcome("a", Outcome::RemoveFailed("busy".into())),
        "wake +1000ms"
    );
    assert_eq!(fixture.wait(Duration::from_secs(1)), "remove a");
    assert_eq!(fixture.apply_outcome("a", Outcome::Removed), "journal -a");
}

#[test]
fn a_stop_does_not_wait_for_the_retry_delay() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    fixture.apply_outcome("a", Outcome::PrepareFailed(failure("no space", false)));
    assert!(fixture.incremental(6, "a=shutdown").contains("stop a"));
}
