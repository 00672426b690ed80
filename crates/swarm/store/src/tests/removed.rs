//! Removed nodes, and how long they are remembered.

use crate::testing::{Fixture, cluster, node, seconds};
use crate::{REMEMBERED_BEYOND, Store};
use model::{Change, ClusterSpec, Proposal};

fn remove(id: &str) -> Change {
    Change::RemoveNode { id: id.into() }
}

/// A fixture whose nodes are down, so that they may be removed.
fn fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.must_apply([cluster()]);
    for id in ["n1", "n2"] {
        fixture.change_node(id, model::Availability::Active, model::NodeState::Down);
    }
    fixture
}

#[test]
fn a_removed_node_is_known_after_a_restart_from_a_snapshot() {
    let mut fixture = fixture();
    assert!(!fixture.store.was_removed(&"n1".into()));
    fixture.must_apply([remove("n1")]);
    let again = Store::restore(fixture.store.snapshot());
    for store in [&fixture.store, &again] {
        assert!(store.was_removed(&"n1".into()));
        assert!(!store.was_removed(&"n2".into()));
        assert_eq!(store.time(), fixture.store.time());
    }
    assert_eq!(again.snapshot(), fixture.store.snapshot());
}

#[test]
fn a_removed_node_is_forgotten_once_its_certificates_have_expired() {
    let mut fixture = fixture();
    fixture.must_apply([remove("n1")]);
    let removed = fixture.store.time();
    let valid = ClusterSpec::default().node_cert_expiry;
    for (after, known) in [(valid, true), (valid + REMEMBERED_BEYOND, false)] {
        let index = fixture.store.index() + 1;
        let (late, changes) = (node("late"), vec![remove("late")]);
        let proposals =
            [vec![Change::CreateNode(Box::new(late))], changes].map(|changes| Proposal {
                request: None,
                at: removed + after,
                changes,
            });
        let applied = fixture.store.apply(index, &proposals);
        assert!(applied.outcomes[0].is_ok(), "{applied:?}");
        if applied.outcomes[1].is_err() {
            let down = Change::SetNodeStatus {
                id: "late".into(),
                status: model::node::NodeStatus {
                    state: model::NodeState::Down,
                    ..Default::default()
                },
            };
            fixture.store.apply(
                index + 1,
                &[Proposal {
                    request: None,
                    at: removed + after,
                    changes: vec![down, remove("late")],
                }],
            );
        }
        assert!(fixture.store.was_removed(&"late".into()));
        assert_eq!(fixture.store.was_removed(&"n1".into()), known, "{after:?}");
    }
}

#[test]
fn a_node_that_rejoins_no_longer_counts_as_removed() {
    let mut fixture = fixture();
    fixture.must_apply([remove("n1")]);
    fixture.must_apply([Change::CreateNode(Box::new(node("n1")))]);
    assert!(!fixture.store.was_removed(&"n1".into()));
}

#[test]
fn a_snapshot_without_a_time_is_as_new_as_its_objects() {
    let fixture = fixture();
    let mut snapshot = fixture.store.snapshot();
    snapshot.time = model::Timestamp::default();
    let newest = Store::restore(snapshot).time();
    assert!(
        newest > seconds(0) && newest <= fixture.store.time(),
        "{newest:?}"
    );
}

#[test]
fn the_format_never_goes_down() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.store.format(), 0);
    fixture.must_apply([Change::RaiseFormat { format: 3 }]);
    fixture.must_apply([Change::RaiseFormat { format: 2 }]);
    assert_eq!(Store::restore(fixture.store.snapshot()).format(), 3);
}
