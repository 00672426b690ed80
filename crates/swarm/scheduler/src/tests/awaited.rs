//! Nodes that have not reached a new leader yet.

use super::lab::Fixture;
use crate::Scheduler;
use model::Change;
use std::ops::RangeInclusive;

/// Of three nodes, only `c` has returned.
fn after_election() -> (Fixture, Scheduler) {
    let mut scheduler = Scheduler::awaiting(["a", "b", "c"].map(Into::into));
    scheduler.node_returned(&"c".into());
    (Fixture::new("a\nb\nc"), scheduler)
}

/// The nodes of a new service's tasks.
fn place(f: &mut Fixture, scheduler: &mut Scheduler, slots: RangeInclusive<u64>) -> String {
    f.service(&format!("s{}", f.store.index()), "", slots);
    let changes = f.decide_with(scheduler);
    let nodes = String::from_iter(changes.iter().map(|change| match change {
        Change::AssignTask { node, .. } => node.as_str(),
        other => panic!("{other:?}"),
    }));
    f.apply(changes);
    nodes
}

#[test]
fn a_node_that_has_returned_is_preferred_but_does_not_get_all_tasks() {
    let (mut f, mut scheduler) = after_election();
    let nodes = [(); 8].map(|()| place(&mut f, &mut scheduler, 1..=1));
    assert_eq!(nodes.concat(), "ccabcabc");
}

#[test]
fn replicas_are_still_spread_over_all_nodes() {
    let (mut f, mut scheduler) = after_election();
    assert_eq!(place(&mut f, &mut scheduler, 1..=3), "cab");
}

#[test]
fn a_node_is_awaited_until_it_returns_even_if_it_changes() {
    let (mut f, mut scheduler) = after_election();
    assert_eq!(place(&mut f, &mut scheduler, 1..=1), "c");
    f.set_node("a zone=x");
    scheduler.node_returned(&"b".into());
    assert_eq!(place(&mut f, &mut scheduler, 1..=1), "b");
}
