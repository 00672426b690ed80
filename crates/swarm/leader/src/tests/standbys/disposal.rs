//! No copy is opened, overwritten or deleted on the word of a backup, of a failover to an older one, or of an old report.

use super::*;
use model::volume::copies::{Copies, VolumeCopy};

const TWO: &str = "copies=2,every=10s,failover=manual";

impl Swarm {
    /// Restores the present state. All nodes return, and `b` has these copies.
    fn restore(&mut self, of_b: Option<&[VolumeCopy]>) {
        let mut backup = self.h.store.snapshot();
        Arc::make_mut(&mut backup.claims[0]).restore();
        let lost = self.h.restore(backup);
        (self.coordinator, self.now) = Default::default();
        for node in ["a", "b", "c"] {
            self.h.hear(&lost, node, false);
            let list = if node == "b" { of_b } else { Some(&[][..]) };
            let copies = list.map(|list| Copies {
                is_reported: true,
                list: list.into(),
                named: None,
            });
            let report = copies
                .and_then(|it| crate::volumes::copies::report(&self.h.store, &node.into(), &it));
            self.h.write(Vec::from_iter(report));
        }
        let until = self.h.store.recovery().unwrap().wait_until;
        self.h.advance(until.since(self.h.now) + SECOND);
        self.pass(3);
    }

    /// The copy on `b`, if its source had these marks before that of the claim.
    fn standby_after(&self, later: &[&str]) -> VolumeCopy {
        let marks = later.iter().copied().chain([self.claim().mark.as_str()]);
        let marks = Vec::from_iter(marks.map(String::from));
        VolumeCopy::of_standby("data", self.state().members[0].id.as_str(), &marks).unwrap()
    }
}

fn aged(id: &StandbyId, age: Duration) -> CopyReport {
    let (term, bytes) = (String::new(), 1);
    CopyReport {
        snapshot: Some(Snapshot { term, age, bytes }),
        ..copy(id)
    }
}

#[test]
fn new_standbys_do_not_vouch_for_a_restored_claim() {
    let mut s = Swarm::with(AUTO);
    s.lose("a", 20);
    s.h.reconnect("a");
    s.deploy(labelled(db(0), AUTO));
    assert!(matches!(s.h.orders_of("b")[..], [Order::Own { .. }]));
    s.restore(Some(&[]));
    assert!(s.claim().meta.changed > s.h.store.recovery().unwrap().epoch);
    let refusal = s.h.ask_move("data", Some("c"));
    assert_eq!(
        (s.h.orders_of("b"), refusal.contains("is from a backup")),
        (vec![], true)
    );
}

#[test]
fn a_standby_of_a_later_primary_is_retired_after_a_restore_and_no_task_starts() {
    for later in [&[][..], &["later"]] {
        let mut s = Swarm::with(AUTO);
        s.deploy(labelled(db(0), AUTO));
        let (id, is_ahead) = (s.state().members[0].id.clone(), !later.is_empty());
        s.restore(Some(&[s.standby_after(later)]));
        s.deploy(labelled(db(1), AUTO));
        assert_eq!(s.h.running(&s.db).is_empty(), is_ahead);
        assert_eq!(s.fate(copy(&id)), (0, usize::from(is_ahead)));
        let problem = s.h.store.doubt("data").map(|it| it.problem);
        assert_eq!(
            problem.is_some_and(|it| it.contains("standby's copy")),
            is_ahead
        );
    }
}

#[test]
fn a_current_standby_stays_although_its_node_has_an_unrelated_copy() {
    let mut s = Swarm::with(AUTO);
    s.deploy(labelled(db(0), AUTO));
    let id = s.state().members[0].id.clone();
    let unrelated = VolumeCopy::of_standby("data", "other", &["unknown".into()]).unwrap();
    s.restore(Some(&[s.standby_after(&[]), unrelated]));
    assert_eq!(s.orders["b"].standbys.len(), 1);
    assert_eq!(s.fate(copy(&id)), (0, 0));
}

#[test]
fn an_adopted_claim_is_marked_if_its_standby_shows_that_the_volume_had_a_mark() {
    // Whether the standby has copied the volume with the claim's mark, whether the primary has lost that, and whether the
    // copy is this standby's.
    for (has_mark, is_lost, is_own) in [
        (false, false, true),
        (true, false, true),
        (false, true, true),
        (false, true, false),
    ] {
        let mut s = Swarm::newest(AUTO);
        s.deploy(labelled(db(0), AUTO));
        let own = VolumeCopy::of(s.claim());
        s.h.has("a", std::slice::from_ref(&own));
        let write = Write::ClaimVolume {
            volume: "data".into(),
            node: "a".into(),
            mark: "chosen".into(),
            replace: true,
        };
        s.h.execute(write).unwrap();
        s.pass(5);
        let member = s.state().members[0].clone();
        let source = if has_mark { "chosen".into() } else { own.mark };
        let id = if is_own { member.id.as_str() } else { "other" };
        let copy = VolumeCopy::of_standby("data", id, &[source]).unwrap();
        s.h.has(member.node.as_str(), &[copy]);
        if is_lost {
            s.h.has("a", &[]);
        }
        let is_marked = s.claim().state == model::ClaimState::Marked;
        assert_eq!(is_marked, has_mark || (is_lost && is_own));
    }
}

#[test]
fn a_newer_copy_on_the_primary_is_not_claimed_during_a_failover() {
    let mut s = Swarm::with(AUTO);
    s.deploy(labelled(db(0), AUTO));
    s.restore(Some(&[s.standby_after(&[])]));
    let mut state = s.h.store.snapshot();
    let newer = crate::tests::copies::copy("newer", &[s.claim().mark.as_str()]);
    let primary = state.nodes.iter_mut().find(|it| it.id == s.claim().node);
    Arc::make_mut(primary.unwrap()).copies.list = [newer].into();
    let proposals = |state| crate::volumes::copies::decide(&Store::restore(state), false).len();
    assert_eq!(proposals(state.clone()), 1);
    let standbys = Arc::make_mut(&mut state.claims[0]).standbys.as_mut();
    standbys.unwrap().failover = Some(model::volume::standby::Failover {
        id: "failover".into(),
        from: "host-a".into(),
        to: s.state().members[0].clone(),
        is_forced: true,
        since: s.h.now,
        age: None,
        error: String::new(),
    });
    assert_eq!(proposals(state), 0);
}

#[test]
fn a_standby_gets_no_round_after_a_restore_until_its_node_has_reported() {
    let mut s = Swarm::with(AUTO);
    let id = s.state().members[0].id.clone();
    s.restore(None);
    assert_eq!(s.orders["b"].standbys, []);
    assert_eq!(s.fate(copy(&id)), (0, 0));
}

#[test]
fn a_failover_keeps_another_standby_only_if_its_copy_is_known_not_to_be_younger() {
    // The age of the copy on `b`, if it reports during the failover.
    for (age, stays) in [
        (Some(9), false),
        (Some(10), true),
        (Some(11), true),
        (None, false),
    ] {
        let mut s = Swarm::with(TWO);
        let id = s.claim().standby_on(&"b".into()).unwrap().id.clone();
        s.age = Some(SECOND * 10);
        s.lose("a", 30);
        s.edit = |node, _, _| node != "b";
        assert_eq!(s.fail_over("c", true), "");
        s.pass(1);
        // A second passes until the takeover.
        if let Some(age) = age {
            s.fate(aged(&id, SECOND * (age - 1)));
        }
        s.pass(1);
        assert_eq!(s.claim().node.as_str(), "c");
        assert_eq!(s.fate(copy(&id)), (0, usize::from(!stays)), "{age:?}");
    }
}

#[test]
fn a_deletion_needs_a_fresh_check_of_the_primary_that_began_after_the_drop() {
    let mut s = Swarm::with(AUTO);
    let standby = copy(&s.state().members[0].id);
    s.h.update(&s.db, db(1)).unwrap();
    while s.state().dropped.is_empty() {
        s.pass(1);
    }
    let intact = Report {
        intact: vec![s.state().term.clone()],
        ..Report::default()
    };
    // The first report may have been on its way.
    for deleted in [0, 1] {
        s.exchange("a", intact.clone());
        assert_eq!(s.fate(standby.clone()), (deleted, 0));
    }
    s.now += SECOND * 2;
    assert_eq!(s.fate(standby), (0, 0));
}

#[test]
fn a_dropped_copy_stays_while_it_is_the_youngest() {
    let mut s = Swarm::with(AUTO);
    let id = s.state().members[0].id.clone();
    (s.blocked, s.age) = ("b", Some(SECOND * 5));
    s.pass(8);
    assert_eq!(s.nodes(), "ac");
    assert_eq!(s.fate(aged(&id, SECOND * 4)), (0, 0));
    assert_eq!(s.fate(aged(&id, SECOND * 5)), (1, 0));
}

#[test]
fn a_failover_retires_the_dropped_copies_and_those_that_a_live_primary_could_still_update() {
    let mut s = Swarm::with(TWO);
    let id = s.claim().standby_on(&"b".into()).unwrap().id.clone();
    s.deploy(labelled(db(0), TWO));
    assert_eq!(s.fail_over("c", true), "");
    s.pass(2);
    assert_eq!(s.claim().node.as_str(), "c");
    assert_eq!(s.fate(copy(&id)), (0, 1));

    let mut s = Swarm::with(AUTO);
    let id = s.state().members[0].id.clone();
    s.blocked = "b";
    s.pass(8);
    s.lose("a", 25);
    assert_eq!(s.claim().node.as_str(), "c");
    assert_eq!(s.fate(copy(&id)), (0, 1));
}

#[test]
fn a_standby_gets_rounds_only_if_the_claim_or_the_primarys_own_copy_succeeds_it() {
    for (source, gets_rounds) in [("own", true), ("later", false)] {
        let mut s = Swarm::with(AUTO);
        s.deploy(labelled(mounting(&db(1), "wal", false), AUTO));
        let member = s.state().members[0].clone();
        let settled = |copy| VolumeCopy {
            is_settled: true,
            ..copy
        };
        let standby = |volume, source: &str| {
            settled(VolumeCopy::of_standby(volume, member.id.as_str(), &[source.into()]).unwrap())
        };
        let (node, wal) = (member.node.as_str(), s.h.store.claim("wal").unwrap());
        let list = [standby("data", source), standby("wal", wal.mark.as_str())];
        s.h.has("a", &[copies::cache(), settled(copies::copy("own", &[]))]);
        s.h.has(node, &list);
        let orders = s.exchange(node, s.report(node));
        assert_eq!(orders.standbys.len(), usize::from(gets_rounds));
    }
}

#[test]
fn a_copy_that_is_dropped_after_a_restore_is_deleted_only_once_it_is_known_to_be_older() {
    for (later, fate) in [(&[][..], (1, 0)), (&["later"], (0, 1))] {
        let mut s = Swarm::with(AUTO);
        let (id, reported) = (s.state().members[0].id.clone(), s.standby_after(later));
        s.restore(None);
        s.deploy(db(1));
        assert_eq!(s.fate(copy(&id)), (0, 0));
        s.h.has("b", &[reported]);
        assert_eq!(s.fate(copy(&id)), fate);
    }
}

#[test]
fn a_failed_moves_copy_is_retired_after_a_failover_even_if_a_move_follows() {
    let mut s = Swarm::with(AUTO);
    let is_retired = |s: &Swarm| {
        let failed = &s.claim().discarded[0].id;
        let mut orders = s.h.orders_of("c").into_iter();
        orders.any(|it| matches!(it, Order::Retire { id, .. } if id == *failed))
    };
    assert_eq!(s.h.ask_move("data", Some("c")), "");
    s.h.execute(Write::CancelMove("data".into())).unwrap();
    assert!(!is_retired(&s));
    s.lose("a", 25);
    assert!(is_retired(&s));
    s.h.move_data_to("c");
    assert!(is_retired(&s));
}
