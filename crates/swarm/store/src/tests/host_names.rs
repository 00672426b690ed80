//! The host name that a task passes to the next.

use crate::since;
use crate::testing::{Fixture, set_desired, spec, status};
use model::service::{Mode, RevisionCause};
use model::stack::host_name;
use model::task::ContainerStatus;
use model::{Change, DesiredState, TaskState, TaskStatus};
use std::sync::Arc;

/// A protected service whose task `a` runs as 0.6.0 has started it.
fn running(format: u32) -> Fixture {
    let mut spec = spec("shop_db");
    let own = Arc::make_mut(&mut spec);
    own.mode = Mode::Replicated { replicas: Some(1) };
    (own.labels).insert("starling.stack.protect".into(), "true".into());
    let mut fixture = Fixture::with(spec).in_cluster(format, false);
    assert_eq!(start(&mut fixture, "a", 1), None);
    fixture
}

/// Starts a task whose container's ID repeats its own. Returns the name that it is given.
fn start(fixture: &mut Fixture, id: &str, slot: u64) -> Option<String> {
    fixture.pending_in(id, slot, DesiredState::Running);
    let container = ContainerStatus {
        id: id.repeat(64),
        pid: 1,
        exit_code: 0,
        details: None,
    };
    let status = TaskStatus {
        container: Some(container),
        ..status(TaskState::Running)
    };
    let change = Change::SetTaskStatus {
        id: id.into(),
        status,
    };
    fixture.must_apply([crate::testing::assign(id, "n1"), change]);
    host_name::labelled(&fixture.task(id).service_labels).map(str::to_owned)
}

#[test]
fn an_only_replica_passes_its_name_on_unless_the_service_has_one() {
    let mut fixture = running(since::HOST_NAMES);
    let first = Some("a".repeat(12));
    assert_eq!(start(&mut fixture, "b", 1), first);
    fixture.update(RevisionCause::Update, |it| {
        it.labels.remove("starling.stack.protect")
    });
    fixture.must_apply([set_desired("a", DesiredState::Shutdown)]);
    assert_eq!(start(&mut fixture, "c", 1), first);
    fixture.update(RevisionCause::Update, |it| {
        (it.labels).insert("starling.stack.hostname".into(), "own".into());
    });
    fixture.must_apply([set_desired("b", DesiredState::Shutdown)]);
    assert_eq!(start(&mut fixture, "d", 1).as_deref(), Some("own"));
    fixture.update(RevisionCause::Update, |it| {
        it.mode = Mode::Replicated { replicas: Some(2) };
    });
    assert_eq!(start(&mut fixture, "e", 2), None);
}

#[test]
fn the_entries_of_an_earlier_release_pass_no_name_on() {
    let mut fixture = running(since::HOST_NAMES - 1);
    assert_eq!(start(&mut fixture, "b", 1), None);
}
