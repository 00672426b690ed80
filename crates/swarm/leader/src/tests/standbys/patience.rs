//! How long an automatic failover waits, and for what.

use super::in_step::{SYNC, ask, silence, with_sync};
use super::*;

fn in_step(options: &str) -> Swarm {
    let mut s = with_sync(&format!("{SYNC}{options}"));
    ask(&mut s, "a");
    s
}

/// `a` stalls, but is not down yet.
fn stalled(node: &str, orders: &Orders, report: &mut Report) -> bool {
    node != "a" && silence(node, orders, report)
}

fn primary(s: &Swarm) -> &str {
    s.claim().node.as_str()
}

#[test]
fn failover_after_outlasts_a_stall_and_delays_the_loss_of_a_host() {
    for mode in [SYNC, AUTO] {
        let mut s = with_sync(&format!("{mode},failover-after=40s"));
        ask(&mut s, "a");
        s.edit = stalled;
        s.pass(38);
        s.edit = |_, _, _| true;
        s.pass(5);
        assert_eq!((primary(&s), &s.state().failover), ("a", &None), "{mode}");
        s.edit = silence;
        s.lose("a", 38);
        assert_eq!(primary(&s), "a", "{mode}");
        s.pass(6);
        assert_ne!(primary(&s), "a", "{mode}");
    }
}

#[test]
fn a_time_without_a_quorum_does_not_count_as_silence() {
    let mut s = in_step("");
    s.edit = |_, _, _| false;
    s.pass(4);
    // The standby is the first to reach the leader again.
    s.edit = stalled;
    s.pass(2);
    assert_eq!(s.state().failover, None);
    s.pass(4);
    assert_eq!(
        primary(&s),
        "c",
        "the silence counts from the quorum's return"
    );
}

#[test]
fn a_standby_in_step_waits_for_a_primary_that_may_have_shut_down() {
    let mut s = in_step("");
    // The managers and the standby have started again, and the primary has not.
    s.coordinator = Coordinator::default();
    s.now = Duration::ZERO;
    s.edit = |node, orders, report| {
        report.unconfirmed = report.copies.iter().map(|it| it.id.clone()).collect();
        silence(node, orders, report)
    };
    s.lose("a", 590);
    assert_eq!(primary(&s), "a");
    assert!(s.status().obstacle.contains("may have shut down"));
    s.pass(30);
    assert_eq!(primary(&s), "c");
}

#[test]
fn only_max_loss_fails_over_to_a_standby_that_is_not_in_step_and_only_after_the_lease() {
    for (option, age, takes_over) in [
        ("", 1, false),
        (",max-loss=2m", 1, true),
        (",max-loss=2m", 600, false),
    ] {
        let mut s = with_sync(&format!("{SYNC}{option}"));
        s.age = Some(SECOND * age);
        s.edit = silence;
        s.lose("a", 15);
        assert_eq!(primary(&s), "a");
        s.pass(6);
        assert_eq!(primary(&s) == "c", takes_over, "{option} {age}");
        assert!(s.claim().retired.iter().all(|it| !it.is_handed_over));
    }
}

#[test]
fn a_copy_from_before_max_loss_proves_no_lease() {
    let mut s = with_sync("sync=commit");
    let term = s.state().term.clone();
    s.deploy(labelled(db(1), &format!("{SYNC},max-loss=2m")));
    assert_ne!(s.state().term, term);
}
