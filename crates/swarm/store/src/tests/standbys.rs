//! Stale decisions about standbys and failovers.

use super::volumes::{self, claimed, data};
use model::Change;
use model::volume::standby::{Member, StandbyChange, Standbys};
use std::time::Duration;

/// Gives `data` the standby `copy` on `n2`.
fn set(mark: &str) -> [Change; 1] {
    let member = Member {
        id: "copy".into(),
        node: "n2".into(),
        host: "host-n2".into(),
    };
    [Change::Standbys(StandbyChange::Set {
        volume: "data".into(),
        mark: mark.into(),
        standbys: Box::new(Standbys {
            members: vec![member],
            ..Standbys::default()
        }),
    })]
}

fn begin(id: &str, standby: &str) -> [Change; 1] {
    [Change::Standbys(StandbyChange::Begin {
        id: id.into(),
        standby: standby.into(),
        is_forced: false,
    })]
}

fn take_over(id: &str) -> [Change; 1] {
    [Change::Standbys(StandbyChange::TakeOver {
        id: id.into(),
        age: Duration::ZERO,
        may_lack_writes: false,
    })]
}

#[test]
fn standbys_neither_change_nor_begin_to_take_over_during_a_move_or_a_failover() {
    for (operation, why) in [
        (volumes::begin(&["data"], "n2"), "is being moved"),
        (begin("first", "copy"), "is failing over"),
    ] {
        let mut f = claimed();
        f.must_apply(set("m"));
        f.must_apply(operation);
        f.assert_refused(set("m"), why);
        f.assert_refused(begin("second", "copy"), why);
    }
}

#[test]
fn a_decision_about_another_standby_failover_or_claim_is_refused() {
    let mut f = claimed();
    f.must_apply(set("m"));
    f.assert_refused(begin("current", "former"), "the standby no longer exists");
    f.must_apply(begin("current", "copy"));
    f.assert_refused(take_over("former"), "the failover has ended");
    f.must_apply(take_over("current"));
    assert_eq!(data(&f).node.as_str(), "n2");
    f.assert_refused(set("m"), "has another claim");
}
