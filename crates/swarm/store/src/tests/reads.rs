//! Reads, indexes, events and snapshots.

use crate::testing::*;
use crate::{Changed, Dirty, Event, FindError, Kind, MAX_FAILURES_PER_NODE, Store};
use model::node::{Availability, NodeState};
use model::service::RevisionCause;
use model::{Change, DesiredState, NewTask, SlotKey, TaskState};
use std::sync::Arc;

#[test]
fn the_leaders_clock_is_written_with_the_state() {
    let mut fixture = Fixture::new();
    fixture.running("t", "n1");
    let started = seconds(fixture.store.index());
    assert_eq!(fixture.task("t").running_at, Some(started));
    assert_eq!(fixture.task("t").status.applied_at, started);
    let mut again = status(TaskState::Running);
    again.message = "still".into();
    fixture.must_apply([Change::SetTaskStatus {
        id: "t".into(),
        status: again,
    }]);
    assert_eq!(fixture.task("t").status.message, "still");
    assert_eq!(
        fixture.task("t").status.applied_at,
        started,
        "the time changes only with the state"
    );
    fixture.must_apply([set_state("t", TaskState::Complete)]);
    assert_eq!(fixture.task("t").running_at, Some(started));
    assert!(fixture.task("t").status.applied_at > started);
}

#[test]
fn a_change_without_effect_emits_no_event() {
    let mut fixture = Fixture::new();
    fixture.running("t", "n1");
    let same = fixture.task("t").status.clone();
    fixture.must_apply([
        set_desired("t", DesiredState::Running),
        Change::SetTaskStatus {
            id: "t".into(),
            status: same,
        },
    ]);
    assert_eq!(fixture.last.events, []);
}

#[test]
fn tasks_of_one_spec_version_share_name_labels_and_spec() {
    let mut fixture = Fixture::new();
    let create = |id: &str, slot| {
        Change::CreateTask(NewTask {
            slot,
            ..new_task(id, "s", 1)
        })
    };
    fixture.must_apply([create("a", 1), create("b", 2)]);
    let (a, b) = (fixture.task("a"), fixture.task("b"));
    assert!(Arc::ptr_eq(&a.spec, &b.spec));
    assert!(Arc::ptr_eq(&a.service_labels, &b.service_labels));
    assert!(Arc::ptr_eq(&a.service_name, &b.service_name));
    assert_eq!(a.name(), "web.1.a");
}

#[test]
fn slots_hold_their_tasks_oldest_first() {
    let mut fixture = Fixture::new();
    let create = |id: &str, slot| {
        Change::CreateTask(NewTask {
            slot,
            ..new_task(id, "s", 1)
        })
    };
    fixture.must_apply([create("z", 1)]);
    fixture.must_apply([create("y", 2)]);
    fixture.must_apply([create("a", 1)]);
    let ids = |tasks: &[Arc<model::Task>]| -> Vec<String> {
        tasks.iter().map(|t| t.id.to_string()).collect()
    };
    let slots: Vec<_> = fixture
        .store
        .slots_of_service(&"s".into())
        .map(|(n, t)| (n, ids(t)))
        .collect();
    assert_eq!(
        slots,
        [
            (SlotKey::Replica(1), vec!["z".into(), "a".into()]),
            (SlotKey::Replica(2), vec!["y".into()])
        ]
    );
    assert_eq!(
        ids(fixture
            .store
            .tasks_in_slot(&"s".into(), &SlotKey::Replica(1))),
        ["z", "a"]
    );
    assert_eq!(fixture.store.tasks_of_service(&"s".into()).count(), 3);
    fixture.must_apply([Change::RemoveService { id: "s".into() }]);
    assert_eq!(fixture.store.services_with_tasks().count(), 1);
    fixture.must_apply(["a", "y", "z"].map(|id| Change::RemoveTask { id: id.into() }));
    assert_eq!(fixture.store.services_with_tasks().count(), 0);
}

#[test]
fn queues_follow_the_task_state() {
    let mut fixture = Fixture::new();
    let queues = |fixture: &Fixture| {
        (
            fixture.store.new_tasks().len(),
            fixture.store.pending_tasks().count(),
        )
    };
    fixture.must_apply([Change::CreateTask(new_task("t", "s", 1))]);
    assert_eq!(queues(&fixture), (1, 0));
    fixture.must_apply([set_state("t", TaskState::Pending)]);
    assert_eq!(queues(&fixture), (0, 1));
    fixture.must_apply([assign("t", "n1")]);
    assert_eq!(queues(&fixture), (0, 0));
    fixture.pending("u");
    fixture.must_apply([set_desired("u", DesiredState::Remove)]);
    assert_eq!(queues(&fixture), (0, 0));
}

#[test]
fn node_usage_counts_assigned_tasks() {
    let mut fixture = Fixture::with(heavy("web", 100));
    fixture.running("t", "n1");
    let counts = |fixture: &Fixture| {
        let usage = fixture.store.node_usage(&"n1".into());
        let of_service = fixture.store.active_on(&"s".into(), &"n1".into());
        (usage.reserved.memory_bytes, usage.active, of_service)
    };
    assert_eq!(counts(&fixture), (100, 1, 1));
    fixture.must_apply([set_desired("t", DesiredState::Shutdown)]);
    assert_eq!(
        counts(&fixture),
        (100, 0, 0),
        "the task holds its memory until it has stopped"
    );
    fixture.must_apply([set_state("t", TaskState::Shutdown)]);
    assert_eq!(counts(&fixture), (0, 0, 0));
}

#[test]
fn failures_are_remembered_per_node_and_spec_version() {
    let mut fixture = Fixture::new();
    let on = |fixture: &Fixture, version, node: &str| {
        fixture
            .store
            .failures_on(&"s".into(), version, &node.into())
            .len()
    };
    for pass in 0..MAX_FAILURES_PER_NODE + 2 {
        let id = format!("t{pass}");
        fixture.running(&id, "n1");
        fixture.must_apply([
            set_state(&id, TaskState::Failed),
            set_desired(&id, DesiredState::Shutdown),
        ]);
        fixture.must_apply([Change::RemoveTask {
            id: id.as_str().into(),
        }]);
    }
    assert_eq!(on(&fixture, 1, "n1"), MAX_FAILURES_PER_NODE);
    assert_eq!(on(&fixture, 1, "n2"), 0);
    let last = fixture
        .store
        .failures_on(&"s".into(), 1, &"n1".into())
        .last()
        .copied();
    assert_eq!(last, Some(seconds(fixture.store.index() - 1)));
    fixture.running("ok", "n2");
    fixture.must_apply([set_state("ok", TaskState::Complete)]);
    assert_eq!(on(&fixture, 1, "n2"), 0, "exit code 0 is not a failure");
    let restored = Store::restore(fixture.store.snapshot());
    assert_eq!(
        restored.failures_on(&"s".into(), 1, &"n1".into()).len(),
        MAX_FAILURES_PER_NODE
    );

    fixture.must_apply([Change::UpdateService {
        id: "s".into(),
        if_version: 1,
        spec: spec("web"),
        cause: RevisionCause::Update,
        status: None,
    }]);
    let version = fixture.store.index();
    fixture.must_apply([set_desired("ok", DesiredState::Shutdown)]);
    fixture.running("new", "n2");
    fixture.must_apply([set_state("new", TaskState::Rejected)]);
    assert_eq!((on(&fixture, 1, "n1"), on(&fixture, version, "n2")), (0, 1));
    fixture.must_apply([Change::RemoveService { id: "s".into() }]);
    assert_eq!(on(&fixture, version, "n2"), 0);
}

#[test]
fn the_snapshot_has_all_recorded_failures() {
    let mut fixture = Fixture::new();
    fixture.running("old", "n1");
    fixture.must_apply([set_desired("old", DesiredState::Shutdown)]);
    fixture.must_apply([Change::UpdateService {
        id: "s".into(),
        if_version: 1,
        spec: spec("web"),
        cause: RevisionCause::Update,
        status: None,
    }]);
    fixture.running("new", "n2");
    fixture.must_apply([set_state("new", TaskState::Failed)]);
    fixture.must_apply([Change::RemoveNode { id: "n2".into() }]);
    let mut restored = Fixture {
        store: Store::restore(fixture.store.snapshot()),
        last: fixture.last.clone(),
    };
    for fixture in [&mut fixture, &mut restored] {
        fixture.must_apply([set_state("old", TaskState::Failed)]);
    }
    assert_eq!(fixture.store.snapshot(), restored.store.snapshot());
}

#[test]
fn changes_that_affect_placement_mark_nodes_as_touched() {
    let mut fixture = Fixture::new();
    let begin = fixture.store.index();
    let touched = |fixture: &Fixture, index| -> Option<Vec<String>> {
        let nodes = fixture.store.nodes_touched_since(index)?;
        Some(
            nodes
                .map(|(node, itself)| format!("{node} {itself}"))
                .collect(),
        )
    };
    fixture.pending("t");
    assert_eq!(touched(&fixture, begin), Some(vec![]));
    fixture.must_apply([assign("t", "n1")]);
    let assigned = fixture.store.index();
    fixture.must_apply([set_state("t", TaskState::Running)]);
    assert_eq!(touched(&fixture, begin), Some(vec!["n1 false".into()]));
    assert_eq!(touched(&fixture, assigned), Some(vec![]));
    fixture.must_apply([set_desired("t", DesiredState::Shutdown)]);
    fixture.must_apply([set_state("t", TaskState::Shutdown)]);
    fixture.change_node("n2", Availability::Drain, NodeState::Ready);
    let all = ["n1 false", "n1 false", "n2 true"];
    let all = Some(all.map(String::from).into());
    assert_eq!(touched(&fixture, assigned), all);
    assert_eq!(
        touched(&fixture, fixture.store.index() + 1),
        None,
        "not known yet"
    );
    let restored = Store::restore(fixture.store.snapshot());
    assert!(restored.nodes_touched_since(restored.index()).is_some());
    assert!(restored.nodes_touched_since(begin).is_none());
    for pass in 0..=crate::MAX_TOUCHED {
        let role = [model::Role::Manager, model::Role::Worker][pass % 2];
        fixture.must_apply([Change::SetNodeRole {
            id: "n1".into(),
            role,
        }]);
    }
    assert_eq!(touched(&fixture, assigned), None, "not known any more");
    let oldest = fixture.store.index() - crate::MAX_TOUCHED as u64;
    let kept = fixture.store.nodes_touched_since(oldest);
    assert_eq!(kept.map(Iterator::count), Some(crate::MAX_TOUCHED));
}

#[track_caller]
fn check_find(fixture: &Fixture, reference: &str, expected: Result<&str, &str>) {
    let found = fixture
        .store
        .find_service(reference)
        .map(|s| s.id.to_string());
    match (found, expected) {
        (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{reference}"),
        (Err(error), Err(text)) => assert_eq!(error.to_string(), text),
        (found, expected) => panic!("{reference}: {found:?} instead of {expected:?}"),
    }
}

#[test]
fn references_are_ids_then_names_then_prefixes() {
    let mut fixture = Fixture::new();
    for (id, name) in [("abc1", "one"), ("abc2", "abc1x"), ("abd", "abc")] {
        fixture.must_apply([Change::CreateService {
            id: id.into(),
            spec: spec(name),
        }]);
    }
    check_find(&fixture, "abc1", Ok("abc1"));
    check_find(&fixture, "abc1x", Ok("abc2"));
    check_find(&fixture, "abc", Ok("abd"));
    check_find(&fixture, "ONE", Ok("abc1"));
    check_find(&fixture, "abd", Ok("abd"));
    check_find(
        &fixture,
        "ab",
        Err("service ab is ambiguous (3 matches found)"),
    );
    check_find(&fixture, "zz", Err("service zz not found"));
    check_find(&fixture, "", Err("service  not found"));

    fixture.pending("task1");
    for reference in ["task1", "ta", "web.1.task1"] {
        assert_eq!(
            fixture.store.find_task(reference).unwrap().id.as_str(),
            "task1"
        );
    }
    assert!(matches!(
        fixture.store.find_task("web.2.task1"),
        Err(FindError::NotFound { .. })
    ));
    for reference in ["n1", "host-n1", "HOST-N1"] {
        assert_eq!(
            fixture.store.find_node(reference).unwrap().id.as_str(),
            "n1"
        );
    }
    let text = fixture.store.find_node("n").unwrap_err().to_string();
    assert_eq!(text, "node n is ambiguous (2 matches found)");
}

#[test]
fn events_show_before_and_after_and_mark_what_is_dirty() {
    let mut fixture = Fixture::new();
    fixture.running("t", "n1");
    let Event::Task(Changed {
        kind,
        old: Some(old),
        new: Some(new),
        ..
    }) = &fixture.last.events[0]
    else {
        panic!("{:?}", fixture.last.events)
    };
    assert_eq!(*kind, Kind::Updated { spec: false });
    assert_eq!(
        (old.status.state, new.status.state),
        (TaskState::Assigned, TaskState::Running)
    );

    let noted = |fixture: &Fixture| {
        let mut dirty = Dirty::default();
        fixture
            .last
            .events
            .iter()
            .for_each(|event| dirty.note(event));
        dirty
    };
    let dirty = noted(&fixture);
    assert_eq!(dirty.services.len(), 1);
    assert_eq!(dirty.tasks.len(), 1);
    assert_eq!(dirty.nodes.len(), 0);
    assert!(!dirty.room);
    fixture.must_apply([set_desired("t", DesiredState::Shutdown)]);
    assert!(noted(&fixture).room);
    fixture.must_apply([set_state("t", TaskState::Shutdown)]);
    assert!(noted(&fixture).room);
    fixture.change_node("n1", Availability::Drain, NodeState::Ready);
    assert_eq!(noted(&fixture).nodes.len(), 1);
    assert_eq!(fixture.last.events[0].kind(), Kind::Updated { spec: true });
    fixture.must_apply([Change::RemoveService { id: "s".into() }]);
    assert_eq!(fixture.last.events[0].kind(), Kind::Removed);
    let mut all = noted(&fixture);
    all.merge(Dirty::everything());
    assert!(all.take().everything);
    assert!(all.is_empty());
}
