//! The copy on the receiver of a failed move, which may be the only one.

use super::*;
use crate::volumes::moves::may_allow_discard;
use model::volume::copies::{Copies, MAX_CHAIN, VolumeCopy};

impl Harness {
    /// `a` reports the volume with this chain, or that it has none.
    fn source_has(&mut self, follows: Option<Vec<String>>) {
        let copy = follows.map(|follows| VolumeCopy {
            follows,
            ..VolumeCopy::of(self.store.claim("data").unwrap())
        });
        let copies = Copies {
            is_reported: true,
            list: copy.into_iter().collect(),
            named: None,
        };
        let change = crate::volumes::copies::report(&self.store, &"a".into(), &copies);
        self.write(Vec::from_iter(change));
        self.settle();
    }

    fn ordered_chain(&self) -> Vec<String> {
        match &self.orders_of("a")[..] {
            [Order::Own { follows, .. }] => follows.clone(),
            orders => panic!("{orders:?}"),
        }
    }

    fn cancel_in_last_pass(&mut self) {
        self.move_until(Phase::Finishing, "b");
        self.execute(Write::CancelMove("data".into())).unwrap();
        self.settle();
    }

    fn discards(&self) -> usize {
        let orders = self.orders_of("b").into_iter();
        let discards = orders.filter(|it| matches!(it, Order::Discard { .. }));
        discards.count()
    }
}

/// `db` has this many replicas, and `a` has reported its volume.
fn reported(replicas: u64) -> Harness {
    let (mut h, id) = harness_with_db();
    h.source_has(Some(Vec::new()));
    h.update(&id, db(replicas)).unwrap();
    h.settle();
    h
}

#[test]
fn the_copy_stays_until_a_task_runs_on_the_source_again() {
    let mut h = reported(1);
    h.move_until(Phase::Finishing, "b");
    h.agents.get_mut("a").unwrap().fails = true;
    h.tell("a", "data", News::Failed("Input/output error".into()));
    assert_eq!(h.orders_of("b"), []);
    h.agents.get_mut("a").unwrap().fails = false;
    h.advance(Duration::from_secs(10));
    assert_eq!(h.discards(), 1);
    assert!(h.ordered_chain().is_empty(), "the task is proof enough");
    h.cut_off("a");
    assert_eq!(h.orders_of("b"), [], "the source may be lost by now");
}

#[test]
fn the_source_of_a_stopped_service_proves_its_volume_after_each_failure() {
    let mut h = reported(0);
    for failures in 1..=2 {
        h.cancel_in_last_pass();
        assert_eq!(h.discards(), failures - 1);
        let chain = h.ordered_chain();
        assert_eq!(chain.len(), failures);
        h.source_has(Some(chain));
        assert_eq!(h.discards(), failures);
    }
    h.fill_disk("a");
    assert_eq!(h.orders_of("b"), [], "its disk may have failed since");
    assert_eq!(h.ordered_chain().len(), 2);
}

#[test]
fn the_copy_is_retired_once_the_volume_is_known_to_be_lost() {
    for is_removed in [false, true] {
        let mut h = reported(0);
        h.cancel_in_last_pass();
        if is_removed {
            h.cut_off("a");
            assert_eq!(h.orders_of("b"), [], "the source may return");
            let (id, force) = ("a".into(), true);
            h.execute(Write::RemoveNode { id, force }).unwrap();
        } else {
            h.source_has(None);
        }
        let (orders, id) = (h.orders_of("b"), h.moved("data").id);
        assert!(
            matches!(&orders[..], [Order::Retire { mark, .. }] if mark == id.as_str()),
            "{orders:?}"
        );
    }
}

#[test]
fn the_copy_is_retired_after_an_import_has_replaced_the_claim() {
    let mut h = reported(0);
    h.cancel_in_last_pass();
    let id = h.moved("data").id;
    let import = Write::ClaimVolume {
        volume: "data".into(),
        node: "a".into(),
        mark: "imported".into(),
        replace: true,
    };
    h.execute(import).unwrap();
    h.settle();
    let orders = h.orders_of("b");
    assert!(
        matches!(&orders[..], [Order::Retire { mark, .. }] if mark == id.as_str()),
        "{orders:?}"
    );
}

#[test]
fn a_kept_copy_hinders_no_move_and_is_deleted_after_it() {
    let mut h = reported(0);
    h.cancel_in_last_pass();
    assert_eq!(h.discards(), 0);
    h.move_data_to("b");
    assert_eq!(h.discards(), 1);
}

#[test]
fn the_proof_after_a_failed_move_counts_for_the_earlier_ones() {
    let mut h = reported(0);
    h.cancel_in_last_pass();
    h.cancel_in_last_pass();
    h.source_has(Some(h.ordered_chain()));
    assert_eq!(h.discards(), 2);
}

#[test]
fn a_proof_takes_no_marks_place_in_a_full_chain() {
    let mut h = reported(0);
    let full = Vec::from_iter((0..MAX_CHAIN).map(|number| format!("m{number}")));
    h.source_has(Some(full.clone()));
    h.cancel_in_last_pass();
    assert_eq!(h.ordered_chain(), full);
}

#[test]
fn a_retired_copy_or_another_volume_proves_nothing() {
    let edits: [fn(&mut VolumeCopy); 2] = [
        |copy| copy.name = "data.retired-1".into(),
        |copy| copy.mark = "other".into(),
    ];
    for edit in edits {
        let mut h = reported(0);
        h.cancel_in_last_pass();
        let mut copy = VolumeCopy::of(h.store.claim("data").unwrap());
        copy.follows = h.ordered_chain();
        edit(&mut copy);
        h.has("a", &[copy]);
        let orders = h.orders_of("b");
        assert!(
            matches!(
                orders[..],
                [Order::Retire {
                    fate: model::volume::moves::Fate::Kept,
                    ..
                }]
            ),
            "{orders:?}"
        );
    }
}

#[test]
fn only_a_task_that_runs_after_a_failed_move_causes_new_orders() {
    for has_failed in [false, true] {
        let mut h = reported(0);
        if has_failed {
            h.cancel_in_last_pass();
        }
        h.agents.get_mut("a").unwrap().silent = true;
        let service = h.start(mounting(&replicated("other", 1), "data", false));
        let task = h.store.tasks_of_service(&service).next().unwrap().clone();
        for (state, causes) in [
            (TaskState::Starting, false),
            (TaskState::Running, has_failed),
        ] {
            let (id, status) = (task.id.clone(), TaskStatus::new(state, h.now, ""));
            let committed = h.apply(vec![Change::SetTaskStatus { id, status }]);
            let Input::Committed { events, .. } = committed else {
                panic!("the change is not committed");
            };
            let may_allow = events.iter().any(|it| may_allow_discard(&h.store, it));
            assert_eq!(may_allow, causes, "{state:?}");
        }
    }
}
