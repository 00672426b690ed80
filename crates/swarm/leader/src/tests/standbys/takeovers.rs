//! What must hold before a standby replaces its primary's volumes.

use super::in_step::{SYNC, with_sync};
use super::*;

fn error(s: &Swarm) -> &str {
    &s.state().failover.as_ref().unwrap().error
}

#[test]
fn only_force_fails_over_to_a_copy_from_another_term_or_one_that_is_not_in_step() {
    let mut unfenced = Swarm::with(AUTO);
    unfenced.edit = |_, _, report| {
        let snapshots = report.copies.iter_mut().flat_map(|it| &mut it.snapshot);
        snapshots.for_each(|it| it.term.clear());
        true
    };
    for (mut s, to, why) in [
        (unfenced, "b", "no copy under its present lease"),
        (with_sync(SYNC), "c", "is not in step"),
    ] {
        s.lose("a", 30);
        assert_eq!(s.state().failover, None);
        assert!(s.status().obstacle.contains(why));
        assert_eq!(s.fail_over(to, false), "");
        s.pass(2);
        assert!(error(&s).contains(why), "{}", error(&s));
        assert_eq!(s.fail_over(to, true), "");
        s.pass(2);
        assert_eq!(s.claim().node.as_str(), to);
    }
}

#[test]
fn no_automatic_failover_begins_while_another_copy_may_be_newer() {
    let mut s = Swarm::with(AUTO);
    let newer = copies::copy("newer", &[s.claim().mark.as_str()]);
    s.h.has("c", &[newer]);
    s.lose("a", 30);
    assert_eq!(s.state().failover, None);
    assert!(s.status().obstacle.contains("host-c has a newer copy"));
}

#[test]
fn a_primary_that_returns_keeps_its_volume_unless_that_is_unused_and_the_failover_is_forced() {
    for (replicas, force, keeps) in [(1, true, true), (0, false, true), (0, true, false)] {
        let mut s = Swarm::with(AUTO);
        s.deploy(labelled(db(replicas), AUTO));
        s.lose("a", 10);
        assert_eq!(s.fail_over("b", force), "");
        s.h.reconnect("a");
        s.pass(10);
        assert_eq!(error(&s).contains("keeps the volume"), keeps);
        assert_eq!(s.claim().node.as_str() == "a", keeps);
    }
}

#[test]
fn the_takeover_itself_stops_the_tasks_of_a_down_primary_and_leaves_their_status_to_it() {
    let mut s = Swarm::with(AUTO);
    let task = s.h.running(&s.db).pop_first().unwrap();
    s.lose("a", 18);
    s.exchange("b", s.report("b"));
    let decided = (s.coordinator).decide(&s.h.store, s.now, s.h.now, &mut s.h.ids);
    s.h.apply(decided.proposals.concat());
    assert_eq!(s.claim().node.as_str(), "b");
    let task = s.h.store.task(&task).unwrap();
    assert!(!task.is_wanted() && task.status.state == TaskState::Running);
}
