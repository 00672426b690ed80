//! Tasks with routes, which run only once routers can reach them.

use super::fixture::{Fixture, running, task};
use crate::worker::{Existing, Health, Outcome};
use model::DesiredState;
use model::TaskState::{Failed, Running, Starting};
use model::assignment::{AssignmentChange, digest};
use model::route::ROUTE_LABEL;
use std::sync::Arc;

fn prepared() -> Fixture {
    let mut task = task("a", DesiredState::Running);
    task.service_labels = Arc::new([(ROUTE_LABEL.into(), "http://a.b,port=80".into())].into());
    let digest = digest([(&task.id, task.desired)].into_iter(), [].iter());
    let mut fixture = Fixture::new();
    fixture.raw(5, true, vec![AssignmentChange::Put(task)], digest);
    fixture.apply_outcome("a", Outcome::Prepared);
    fixture
}

fn unreached(fixture: &mut Fixture, is_late: bool) -> bool {
    let why = "refused".into();
    fixture.apply_outcome("a", Outcome::Unreached { why, is_late });
    fixture.worker.status(&"a".into()).unwrap().unready
}

#[test]
fn a_late_task_says_so_and_still_runs_once_it_is_reached() {
    let mut fixture = prepared();
    let said = fixture.apply_outcome("a", Outcome::Started(running("a")));
    assert!(said.contains("reach a"), "{said}");
    assert!(!unreached(&mut fixture, false) && unreached(&mut fixture, true));
    let (state, _, error) = fixture.status("a");
    assert_eq!((state, error.as_str()), (Starting, "refused"));
    fixture.apply_outcome("a", Outcome::Reached);
    assert_eq!(fixture.status("a"), (Running, "started".into(), "".into()));
    assert!(!unreached(&mut fixture, true));
}

#[test]
fn the_health_check_comes_first_and_can_still_fail() {
    let mut fixture = prepared();
    let said = fixture.apply_outcome("a", Outcome::Checked(running("a")));
    assert!(!said.contains("reach a"), "{said}");
    let said = fixture.apply_outcome("a", Outcome::Health(Health::Healthy));
    assert!(said.contains("reach a"), "{said}");
    fixture.apply_outcome("a", Outcome::Health(Health::Unhealthy("no".into())));
    fixture.apply_outcome("a", Outcome::Reached);
    assert_eq!(fixture.status("a").0, Starting);
    fixture.apply_outcome("a", Outcome::Stopped);
    assert_eq!(fixture.status("a").0, Failed);
}

#[test]
fn the_next_daemon_checks_only_a_task_that_has_not_run() {
    let mut fixture = prepared();
    fixture.apply_outcome("a", Outcome::Started(running("a")));
    for (is_checked, state) in [(true, Starting), (false, Running)] {
        fixture = fixture.crash();
        let said = fixture.found(vec![("a", Existing::Running(running("a")))]);
        assert_eq!(said.contains("reach a"), is_checked, "{said}");
        assert_eq!(fixture.status("a").0, state);
        fixture.apply_outcome("a", Outcome::Reached);
    }
}
