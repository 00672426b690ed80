//! Standbys and failovers on hosts that are short of memory or disk, and their return to an even spread.

use super::in_step::WRITE;
use super::*;
use crate::tests::memory::with_files;
use model::Availability;
use model::volume::relocation::Cause;

/// `db` has 600 MiB on `a`, and its standby is on `c`.
fn sized(label: &str) -> Swarm {
    let mut s = Swarm::newest(label);
    ["a", "b", "c"]
        .iter()
        .for_each(|it| s.h.set_capacity(it, 1_600));
    s.h.set_weight(&s.db, 600);
    s
}

fn needs_person(s: &Swarm) -> String {
    let effects = s
        .what_if()
        .hosts
        .into_iter()
        .filter(|it| it.node.as_str() == "a")
        .flat_map(|it| it.effects);
    Vec::from_iter(effects.filter(|it| it.needs_person).map(|it| it.reason)).join("; ")
}

#[test]
fn a_pending_failover_keeps_its_room() {
    let mut s = sized(AUTO);
    let app =
        s.h.start_weighed("a", with_files(replicated("app", 1)), 700);
    s.h.start_weighed("b", with_files(replicated("x", 1)), 1_000);
    s.h.start_weighed("c", with_files(replicated("y", 1)), 400);
    assert!(
        needs_person(&s).contains("insufficient memory"),
        "{}",
        needs_person(&s)
    );
    s.cut("a");
    assert_eq!([&s.db, &app].map(|it| s.h.placements(it)), ["c:1", ""]);
}

#[test]
fn the_room_is_kept_from_when_the_primary_begins_to_shut_down() {
    let mut s = sized(AUTO);
    let app =
        s.h.start_weighed("a", with_files(replicated("app", 1)), 700);
    s.h.start_weighed("b", with_files(replicated("x", 1)), 1_000);
    s.h.start_weighed("c", with_files(replicated("y", 1)), 400);
    s.leave(model::node::Away::Host);
    s.pass(5);
    assert_eq!(s.claim().node.as_str(), "a");
    let reason = s.h.reason(&app);
    assert!(reason.contains("insufficient memory"), "{reason}");
}

#[test]
fn what_if_names_the_host_that_would_run_out_of_memory() {
    let mut s = sized(AUTO);
    let other = s.h.start_weighed("c", replicated("other", 1), 800);
    assert_eq!(needs_person(&s), "");
    s.h.set_weight(&other, 1_000);
    assert!(
        needs_person(&s).contains("host-c would lack 100MiB of memory"),
        "{}",
        needs_person(&s)
    );
}

#[test]
fn no_automatic_failover_gets_another_database_killed() {
    let mut s = sized(AUTO);
    let other = s.h.start_weighed(
        "c",
        mounting(&replicated("other", 1), "other", false),
        1_200,
    );
    s.cut("a");
    assert_eq!(s.claim().node.as_str(), "a");
    let obstacle = s.status().obstacle;
    assert!(
        obstacle.contains("host-c lacks 200MiB of memory beside other"),
        "{obstacle}"
    );
    s.h.set_weight(&other, 800);
    s.pass(5);
    assert_eq!(s.claim().node.as_str(), "c");
}

#[test]
fn a_standby_leaves_a_host_without_the_memory_only_after_its_replacement_has_a_copy() {
    let mut s = sized(AUTO);
    s.h.start_weighed("c", replicated("other", 1), 1_200);
    s.pass(1);
    s.edit = |node, _, report| {
        report
            .copies
            .iter_mut()
            .filter(|_| node == "b")
            .for_each(|it| it.snapshot = None);
        true
    };
    s.pass(100);
    assert_eq!(s.nodes(), "acb");
    s.edit = |_, _, _| true;
    s.pass(200);
    assert_eq!(s.nodes(), "ab");
}

#[test]
fn standbys_spread_again_when_a_host_has_been_back_for_a_minute_and_then_stay() {
    let mut s = Swarm::newest(AUTO);
    s.h.set_availability("b", Availability::Pause);
    for name in ["v1", "v2", "v3"] {
        s.h.start_weighed(
            "a",
            labelled(mounting(&replicated(name, 1), name, false), AUTO),
            0,
        );
        s.h.set_availability("b", Availability::Pause);
    }
    let members = |s: &Swarm| {
        Vec::from_iter(
            s.h.store
                .claims()
                .flat_map(|it| it.standbys.as_ref().unwrap().members.clone()),
        )
    };
    let on_b = |s: &Swarm| {
        members(s)
            .iter()
            .filter(|it| it.node.as_str() == "b")
            .count()
    };
    s.lose("b", 70);
    s.h.set_availability("b", Availability::Active);
    s.boot("b");
    s.pass(40);
    assert_eq!((members(&s).len(), on_b(&s)), (4, 0));
    s.pass(60);
    let spread = members(&s);
    assert_eq!((spread.len(), on_b(&s)), (4, 2));
    s.pass(200);
    assert_eq!(members(&s), spread);
}

#[test]
fn a_volume_leaves_a_disk_that_stays_full_once_an_hour_and_only_with_automatic_failover() {
    for (label, moves) in [(WRITE, true), (AUTO, true), ("every=10s", false)] {
        let mut s = Swarm::newest(label);
        s.h.fill_disk("a");
        s.pass(25);
        assert!(s.claim().moving().is_none());
        s.pass(10);
        assert_eq!(s.claim().moving().is_some(), moves, "{label}");
        if moves {
            for pass in [Pass::First, Pass::Last] {
                s.h.tell("c", "data", copied(pass));
            }
            assert_eq!(
                s.h.store.relocation_of(s.claim()).unwrap().cause,
                Cause::FullDisk
            );
            s.h.fill_disk("c");
            s.pass(120);
            assert_eq!((s.claim().node.as_str(), s.claim().moving()), ("c", None));
        }
    }
}

#[test]
fn only_a_protected_volume_leaves_a_drained_node_and_a_failed_move_waits_for_the_next_drain() {
    let mut s = Swarm::newest(WRITE);
    let drain_again = |s: &mut Swarm| {
        for availability in [Availability::Active, Availability::Drain] {
            s.h.set_availability("a", availability);
            s.pass(10);
        }
    };
    drain_again(&mut s);
    assert!(s.claim().moved.is_none());
    s.h.set_availability("a", Availability::Active);
    assert!(crate::tests::plan::plan_of_drain(&s.h, "a").fails);
    let mut spec = ServiceSpec::clone(&s.h.store.service(&s.db).unwrap().spec);
    let label = notation::mounts::PROTECTED_LABEL;
    spec.labels.insert(label.into(), "sync".into());
    s.h.update(&s.db, spec).unwrap();
    let plan = crate::tests::plan::plan_of_drain(&s.h, "a");
    assert_eq!(
        (plan.fails, &plan.replace[0].new_node),
        (false, &Some("c".into()))
    );
    assert_eq!(
        plan.notes[0],
        "volume data would move to its standby on host-c"
    );
    drain_again(&mut s);
    assert_eq!(
        s.h.placements(&s.db),
        "a:1",
        "it runs while its volume is copied"
    );
    let id = s.claim().moving().unwrap().id.clone();
    let (phase, error) = (model::volume::moves::Phase::Failed, "no luck".into());
    let change = model::volume::moves::MoveChange::Enter { id, phase, error };
    s.h.write(vec![Change::Move(change)]);
    s.pass(30);
    assert!(s.claim().moving().is_none());
    drain_again(&mut s);
    for pass in [Pass::First, Pass::Last] {
        s.h.tell("c", "data", copied(pass));
    }
    s.pass(5);
    assert_eq!(s.h.placements(&s.db), "c:1");
}
