//! Stale decisions about standbys and failovers.

use super::volumes::{self, claimed, data};
use crate::since;
use crate::testing::{Fixture, node};
use model::volume::moves::{Leftover, MoveChange, Spare};
use model::volume::standby::{InStep, Member, StandbyChange, Standbys};
use model::{Change, Claim, ClaimState, Timestamp};
use std::time::Duration;

fn member() -> Member {
    Member {
        id: "copy".into(),
        node: "n2".into(),
        host: "host-n2".into(),
    }
}

/// Gives `data` the standby `copy` on `n2`.
fn set(mark: &str) -> [Change; 1] {
    [Change::Standbys(StandbyChange::Set {
        volume: "data".into(),
        mark: mark.into(),
        standbys: Box::new(Standbys {
            members: vec![member()],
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

/// `data` has the old copies `own` and `foreign`. Only the first is spare for its present mark. Its standby is `copy`.
fn with_old_copies(each_write: bool, is_listed: bool) -> Fixture {
    let mut f = Fixture::new().in_cluster(since::SPARE_COPIES, false);
    let (volume, mark) = ("data".into(), "m".into());
    let mut claim = Claim::with_mark(volume, mark, "web", &node("n1"), ClaimState::Marked);
    let old_copy = |(id, of): (&str, &str)| Leftover {
        id: id.into(),
        node: "n2".into(),
        host: "host-n2".into(),
        mark: id.into(),
        is_handed_over: true,
        spare: Some(Spare {
            since: Timestamp(1),
            of: of.into(),
            is_expired: false,
        }),
    };
    claim.retired = [("own", "m"), ("foreign", "other")].map(old_copy).into();
    let mut standbys = Standbys {
        members: vec![member()],
        in_step: Some(InStep {
            standbys: is_listed.then(|| member().id).into_iter().collect(),
            ..InStep::default()
        }),
        ..Standbys::default()
    };
    standbys.policy.each_write = each_write;
    claim.standbys = Some(standbys.into());
    f.must_apply([Change::CreateClaim(Box::new(claim))]);
    f
}

#[test]
fn only_a_copy_that_is_spare_for_the_present_mark_expires() {
    let expire = |id: &str| {
        let (id, volume) = (id.into(), "data".into());
        [Change::Move(MoveChange::Expire { id, volume })]
    };
    let mut f = with_old_copies(true, true);
    for id in ["foreign", "unknown"] {
        f.assert_refused(expire(id), "may have writes of its own");
    }
    f.must_apply(expire("own"));
}

#[test]
fn old_copies_are_spare_only_after_a_failover_to_a_standby_that_got_each_write() {
    for (each_write, is_listed) in [(true, true), (true, false), (false, true)] {
        let mut f = with_old_copies(each_write, is_listed);
        f.must_apply(begin("failover", "copy"));
        f.must_apply(take_over("failover"));
        let are_spare = Vec::from_iter(data(&f).retired.iter().map(|it| it.spare.is_some()));
        let has_all = each_write && is_listed;
        assert_eq!(are_spare, [has_all, false, has_all]);
    }
}

#[test]
fn old_copies_are_not_spare_after_a_failover_to_a_copy_that_may_lack_writes() {
    for (seconds, may_lack_writes) in [(1, false), (0, true)] {
        let mut f = with_old_copies(true, true);
        f.must_apply(begin("failover", "copy"));
        f.must_apply([Change::Standbys(StandbyChange::TakeOver {
            id: "failover".into(),
            age: Duration::from_secs(seconds),
            may_lack_writes,
        })]);
        assert!(data(&f).retired.iter().all(|it| it.spare.is_none()));
    }
}
