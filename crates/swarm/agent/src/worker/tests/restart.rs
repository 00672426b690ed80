//! How a new process recovers from the journal and the existing containers.

use super::fixture::{Fixture, failure, running};
use crate::worker::{Existing, Exit, Outcome};
use std::time::Duration;

fn started() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.complete(4, "");
    fixture.run(5, "a");
    fixture
}

fn exited(code: i64) -> Existing {
    let exit = Exit {
        code,
        ..Exit::default()
    };
    Existing::Exited(running("a"), exit)
}

#[test]
fn the_worker_waits_for_the_list_of_existing_containers() {
    let mut fixture = Fixture::restarted(Default::default());
    assert_eq!(fixture.up(), "");
    assert_eq!(fixture.complete(5, "+a"), "");
    assert_eq!(
        fixture.found(vec![]),
        "journal a:preparing #5; prepare a; report a:preparing; wake +2000ms"
    );
}

#[test]
fn a_running_container_is_adopted_without_a_manager() {
    let mut fixture = started().crash();
    assert_eq!(
        fixture.found(vec![("a", Existing::Running(running("a")))]),
        ""
    );
    assert_eq!(fixture.up(), "report a:running; wake +2000ms");
    fixture.acknowledge_all();
    assert_eq!(fixture.complete(5, "+a"), "");
}

#[test]
fn an_exit_while_the_daemon_was_down_is_reported() {
    let mut fixture = started().crash();
    let failed = "a:failed(task: non-zero exit (9))";
    assert_eq!(
        fixture.found(vec![("a", exited(9))]),
        format!("journal {failed}")
    );
    assert_eq!(fixture.up(), format!("report {failed}; wake +2000ms"));
    let mut fixture = started().crash();
    assert_eq!(fixture.found(vec![("a", exited(0))]), "journal a:complete");
}

#[test]
fn a_task_stopped_by_its_node_is_reported_as_shutdown() {
    // Even with exit code 0, the task is not complete.
    for code in [0, 143] {
        let mut fixture = started().crash();
        let exit = Exit {
            code,
            error: "its daemon was away".into(),
            stopped: true,
            ..Exit::default()
        };
        let found = Existing::Exited(running("a"), exit);
        let stopped = "a:shutdown(its daemon was away)";
        assert_eq!(
            fixture.found(vec![("a", found)]),
            format!("journal {stopped}")
        );
        assert_eq!(fixture.up(), format!("report {stopped}; wake +2000ms"));
    }
}

#[test]
fn setting_the_clock_back_does_not_delay_retries() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a");
    let output = fixture.apply_outcome("a", Outcome::PrepareFailed(failure("busy", false)));
    assert!(output.contains("wake +1000ms"), "{output}");
    fixture.now = fixture.now - Duration::from_secs(7200);
    // Unacknowledged reports are sent again too.
    let output: String = (0..3)
        .map(|_| fixture.wait(Duration::from_secs(1)))
        .collect();
    assert!(
        output.contains("prepare a") && output.contains("report a"),
        "{output}"
    );
}

#[test]
fn a_missing_container_fails_its_task() {
    for found in [vec![], vec![("a", Existing::Created)]] {
        let mut fixture = started().crash();
        assert!(
            fixture
                .found(found)
                .contains("a:failed(task: its container is gone")
        );
    }
}

#[test]
fn a_restarted_worker_waits_for_the_complete_set() {
    let mut fixture = Fixture::new();
    fixture.complete(5, "+a +b");
    let mut fixture = fixture.crash();
    assert_eq!(fixture.found(vec![("a", Existing::Created)]), "");
    assert_eq!(fixture.up(), "report a:accepted b:accepted; wake +2000ms");
    assert_eq!(
        fixture.incremental(6, "+c"),
        "journal c:accepted #6; report c:accepted; wake +2000ms"
    );
    let output = fixture.complete(7, "+a +b +c=shutdown");
    // The executor's in-memory state is lost, so both tasks are prepared again.
    assert!(output.contains("prepare a; prepare b"), "{output}");
    assert!(output.contains("c:shutdown"), "{output}");
}

#[test]
fn the_assignment_index_survives_a_restart() {
    let mut fixture = started().crash();
    fixture.found(vec![("a", Existing::Running(running("a")))]);
    fixture.up();
    assert_eq!(fixture.worker.index(), 5);
    assert!(!fixture.complete(4, "").contains("stop"));
}

#[test]
fn a_requested_stop_survives_a_restart() {
    let mut fixture = started();
    fixture.incremental(6, "a=shutdown");
    let mut fixture = fixture.crash();
    assert_eq!(
        fixture.found(vec![("a", Existing::Running(running("a")))]),
        "stop a"
    );
    let mut fixture = started();
    fixture.incremental(6, "-a");
    let mut fixture = fixture.crash();
    assert_eq!(
        fixture.found(vec![("a", exited(0))]),
        "journal !a:shutdown; remove a"
    );
}

#[test]
fn a_running_container_of_a_finished_task_is_stopped() {
    let mut fixture = started();
    fixture.exits("a", 1);
    let mut fixture = fixture.crash();
    assert_eq!(
        fixture.found(vec![("a", Existing::Running(running("a")))]),
        "stop a"
    );
    assert_eq!(fixture.apply_outcome("a", Outcome::Stopped), "");
}

#[test]
fn without_a_journal_running_containers_are_kept_until_the_manager_claims_them() {
    let mut fixture = Fixture::restarted(Default::default());
    let found = vec![
        ("a", Existing::Running(running("a"))),
        ("b", Existing::Running(running("b"))),
    ];
    assert_eq!(fixture.found(found), "");
    fixture.up();
    assert_eq!(
        fixture.complete(5, "+a"),
        "journal a:running #5; stop b; report a:running; wake +2000ms"
    );
    fixture.acknowledge_all();
    assert_eq!(fixture.apply_outcome("b", Outcome::Stopped), "remove b");
    assert_eq!(
        fixture.apply_outcome("b", Outcome::RemoveFailed("busy".into())),
        "wake +1000ms"
    );
    assert_eq!(fixture.wait(Duration::from_secs(1)), "remove b");
    assert_eq!(fixture.apply_outcome("b", Outcome::Removed), "");
}

#[test]
fn an_orphan_being_removed_is_not_started_by_a_late_assignment() {
    let mut fixture = Fixture::restarted(Default::default());
    fixture.found(vec![("s", Existing::Running(running("s")))]);
    fixture.up();
    assert_eq!(fixture.complete(5, ""), "journal #5; stop s");
    let output = fixture.incremental(6, "+s");
    assert!(output.contains("report s:shutdown"), "{output}");
    assert_eq!(
        fixture.apply_outcome("s", Outcome::StopFailed("no".into())),
        "wake +1000ms"
    );
}

#[test]
fn an_orphan_that_exits_before_it_is_claimed_stays_exited() {
    let mut fixture = Fixture::restarted(Default::default());
    fixture.found(vec![("a", Existing::Running(running("a")))]);
    fixture.up();
    assert_eq!(fixture.exits("a", 4), "");
    let output = fixture.complete(5, "+a");
    assert!(
        output.contains("report a:failed(task: non-zero exit (4))"),
        "{output}"
    );
}
