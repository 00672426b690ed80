//! A node's one list of orders, and the answers to the parts of its report.

use super::*;
use crate::volumes::orders::{AllOrders, Decision, Now, Planner};
use model::volume::backup::Access;
use model::volume::copies::Copies;
use model::volume::named::NamedVolumes;
use model::volume::orders::{Answer, Part};
use model::volume::standby;

fn all_orders(h: &Harness) -> AllOrders {
    Planner::default().orders(&h.store, |destination, name| Access {
        location: destination.location.clone(),
        name: name.into(),
        ..Access::default()
    })
}

fn take(h: &Harness, node: &str, part: &Part) -> Decision {
    let (in_office, wall) = (SECOND, h.now);
    Planner::default().take(&h.store, &node.into(), part, Now { in_office, wall })
}

/// `a` has the volumes `data` and `logs` of two services, and backs up `data`.
fn backing_up() -> Harness {
    let mut h = harness();
    h.start(writer("db", &["data"], &[]));
    h.start(writer("web", &["logs"], &[]));
    assert_eq!(h.ask_backup("data"), "");
    h
}

#[test]
fn a_node_gets_the_key_of_a_repository_only_with_an_order_to_write_to_it() {
    let mut h = backing_up();
    let keys = |h: &Harness, node: &str| {
        let all = all_orders(h);
        Vec::from_iter(all.of(&node.into()).repositories.keys().cloned())
    };
    assert_eq!(keys(&h, "a"), ["data"]);
    assert!(keys(&h, "b").is_empty());
    h.tell_backup("data", stored());
    assert!(keys(&h, "a").is_empty());
}

#[test]
fn one_list_has_moves_and_backups_and_is_sent_only_when_they_change() {
    let mut h = backing_up();
    let a = NodeId::from("a");
    let first = all_orders(&h).if_changed(&a, None).unwrap();
    let idle = all_orders(&h).if_changed(&"c".into(), None).unwrap();
    assert!(h.tell_backup("data", at(Phase::Saving, 1)));
    assert_eq!(all_orders(&h).if_changed(&a, Some(&first)), None);
    h.start(mounting(&replicated("cache", 1), "files", false));
    let source = h.store.claim("files").unwrap().node.clone();
    let receiver = if source == a { "b" } else { "a" };
    assert_eq!(h.ask_move("files", Some(receiver)), "");
    let second = all_orders(&h).if_changed(&a, Some(&first)).unwrap();
    assert_eq!((second.index, second.backups.len()), (h.store.index(), 1));
    assert!(first.moves.is_empty() && !second.moves.is_empty());
    assert!(idle.backups.is_empty() && idle.index == first.index);
}

#[test]
fn only_a_commit_of_its_own_run_lets_a_node_prune() {
    let h = backing_up();
    let part = Part::Backup(h.backup_report("data", at(Phase::Pruning, 0)));
    let refused = take(&h, "b", &part);
    assert_eq!(refused.answer, Some(Answer::Refused));
    assert!(refused.changes.is_empty());
    let Decision { changes, answer } = take(&h, "a", &part);
    assert!(!changes.is_empty());
    let conclude = |is_applied| Planner::default().conclude(&part, answer.clone(), is_applied);
    assert_eq!(conclude(false), None);
    assert_eq!(conclude(true), Some(Answer::Recorded));
}

#[test]
fn a_list_of_copies_is_recorded() {
    let mut h = Harness::new(&["a"]);
    let part = Part::Copies(Copies {
        named: Some(NamedVolumes::bounded(Vec::new(), &[])),
        ..Copies::default()
    });
    let Decision { changes, answer } = take(&h, "a", &part);
    assert_eq!((changes.len(), answer), (1, Some(Answer::Recorded)));
    h.write(changes);
    assert!(h.store.node(&"a".into()).unwrap().copies.is_reported);
}

#[test]
fn a_node_that_is_no_longer_a_member_gets_no_lease_on_its_open_call() {
    let (h, part) = (harness(), Part::Standbys(standby::Report::default()));
    let orders = Answer::Standbys(standby::Orders::default());
    assert_eq!(take(&h, "a", &part).answer, Some(orders));
    assert_eq!(take(&h, "removed", &part).answer, Some(Answer::Refused));
}
