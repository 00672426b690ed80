//! What tasks occupy on their nodes, and how a replacement takes it over.

use crate::testing::*;
use crate::{Dirty, GenericUse, Usage, leaves_room};
use model::task::{GenericResource, GenericValue, Resources};
use model::{Change, DesiredState, TaskState, Timestamp};
use std::sync::Arc;

fn resources(nano_cpus: i64, memory_bytes: i64) -> Resources {
    Resources {
        nano_cpus,
        memory_bytes,
    }
}

fn follow(id: &str, predecessor: &str) -> [Change; 1] {
    [Change::SetPredecessor {
        id: id.into(),
        predecessor: predecessor.into(),
    }]
}

#[test]
fn a_replacement_may_use_the_room_of_its_predecessor_on_the_same_node() {
    let mut spec = heavy("web", 600);
    let task = Arc::make_mut(&mut Arc::make_mut(&mut spec).task);
    task.resources.as_mut().unwrap().reservations = Some(resources(7, 600));
    let mut f = Fixture::with(spec);
    f.running("old", "n1");
    f.pending_in("other", 2, DesiredState::Ready);
    f.pending_in("eager", 2, DesiredState::Running);
    f.pending_in("new", 1, DesiredState::Ready);
    f.assert_refused(follow("eager", "other"), "must be set before");
    f.assert_refused(follow("new", "other"), "in the same slot");
    f.must_apply([assign("other", "n2")]);
    f.assert_refused(follow("other", "eager"), "must be set before");
    f.assert_refused([assign("new", "n1")], "enough resources");

    f.must_apply(follow("new", "old"));
    assert_eq!(f.store.predecessor(f.task("new")), Some(f.task("old")));
    f.assert_refused([assign("new", "n2")], "enough resources");
    f.assert_refused(
        [
            set_desired("new", DesiredState::Running),
            assign("new", "n1"),
        ],
        "enough resources",
    );
    f.must_apply([assign("new", "n1")]);
    let n1 = "n1".into();
    assert_eq!(
        f.store.node_usage(&n1),
        Usage {
            reserved: resources(14, 1200),
            active: 2
        }
    );
    f.must_apply([set_state("old", TaskState::Shutdown)]);
    assert_eq!(
        f.store.node_usage(&n1),
        Usage {
            reserved: resources(7, 600),
            active: 1
        }
    );
    assert_eq!(f.store.predecessor(f.task("new")), None);
    assert_eq!(
        Vec::from_iter(f.store.active_nodes(&"s".into())),
        [(&n1, 1), (&"n2".into(), 1)]
    );
    assert_eq!(f.store.slot_count(&"s".into()), 2);
}

#[test]
fn what_is_not_asked_for_fits_even_on_an_overbooked_node() {
    let fits =
        |cpus, memory| leaves_room(resources(10, 10), resources(4, 11), resources(cpus, memory));
    assert_eq!([fits(6, 0), fits(7, 0), fits(6, 1)], [true, false, false]);
}

#[test]
fn only_the_stop_of_an_unwanted_task_is_delayed() {
    let mut f = Fixture::new();
    f.running("t", "n1");
    let delay = Change::SetStopDelayed {
        id: "t".into(),
        at: Some(Timestamp(1)),
    };
    f.assert_refused([delay.clone()], "no stop to delay");
    f.must_apply([set_desired("t", DesiredState::Shutdown), delay]);
    assert!(f.task("t").is_stop_delayed());
}

#[test]
fn a_device_that_is_asked_for_by_name_is_given_once_and_exactly() {
    let gpu = |name: &str| GenericResource {
        kind: "gpu".into(),
        value: GenericValue::Named(name.into()),
    };
    let any = |count| GenericResource {
        kind: "gpu".into(),
        value: GenericValue::Discrete(count),
    };
    let mut node = node("n");
    node.description.as_mut().unwrap().generic = vec![gpu("a"), gpu("b"), gpu("c")];
    let mut used = GenericUse::default();
    assert_eq!(
        used.claim(&node, &[gpu("b"), gpu("all")]),
        Some(vec![gpu("b"), gpu("a"), gpu("c")])
    );
    assert_eq!(used.claim(&node, &[gpu("x")]), None);
    assert_eq!(used.claim(&node, &[any(0)]), Some(vec![]));
    // A task and its predecessor both have `b`.
    used.add(&[gpu("a"), gpu("b"), gpu("b")]);
    used.subtract(&[gpu("a"), gpu("b")]);
    assert_eq!(used.claim(&node, &[gpu("b")]), None);
    assert_eq!(used.claim(&node, &[any(2)]), Some(vec![gpu("a"), gpu("c")]));

    let covers = |given: &[GenericResource]| crate::usage::covers(&node, given, &[gpu("b")]);
    assert!(covers(&[gpu("b")]) && !covers(&[gpu("a")]) && !covers(&[gpu("a"), gpu("b")]));
}

#[test]
fn counted_resources_are_given_until_they_are_used_up() {
    let disks = |count| {
        vec![GenericResource {
            kind: "disk".into(),
            value: GenericValue::Discrete(count),
        }]
    };
    let mut node = node("n");
    node.description.as_mut().unwrap().generic = disks(9);
    let mut used = GenericUse::default();
    used.add(&disks(7));
    used.subtract(&disks(3));
    assert_eq!(
        [5, 6].map(|count| used.claim(&node, &disks(count))),
        [Some(disks(5)), None]
    );
    assert_eq!(
        [0, 5, 6].map(|count| used.is_free(&node, &disks(count))),
        [false, true, false]
    );
}

#[test]
fn room_is_marked_when_a_task_is_told_to_stop_and_when_it_ends() {
    let mut f = Fixture::new();
    f.pending("t");
    for (change, makes_room) in [
        (assign("t", "n1"), false),
        (set_state("t", TaskState::Running), false),
        (set_desired("t", DesiredState::Shutdown), true),
        (set_state("t", TaskState::Shutdown), true),
    ] {
        f.must_apply([change]);
        assert_eq!(f.dirty().room, makes_room);
    }
}

#[test]
fn merged_marks_lose_nothing() {
    let all = Dirty {
        cluster: true,
        claims: true,
        moves: true,
        room: true,
        services: ["s".into()].into(),
        ..Dirty::everything()
    };
    let mut merged = Dirty::default();
    merged.merge(all.clone());
    merged.merge(Dirty::default());
    assert!(merged.everything && !merged.is_empty());
    assert_eq!(merged.take(), all);
    assert!(merged.is_empty());
}

#[test]
fn a_failure_counts_once_and_is_forgotten_with_its_node() {
    let mut f = Fixture::new();
    f.running("t", "n1");
    f.must_apply([
        set_state("t", TaskState::Failed),
        Change::SetFailureCounted { id: "t".into() },
    ]);
    assert!(f.task("t").failure_counted);
    let failures =
        |f: &Fixture| Vec::from_iter(f.store.failures_of(&"s".into(), 1).map(|(_, at)| at.len()));
    assert_eq!(failures(&f), [1]);
    f.must_apply([Change::RemoveNode { id: "n1".into() }]);
    assert!(failures(&f).is_empty());
}
