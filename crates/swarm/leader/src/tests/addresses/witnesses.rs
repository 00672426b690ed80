//! Other nodes check the address, and compare their way to the tasks with the holder's.

use super::*;
use model::address::TaskChecks;

/// The leader's own node `a` holds the address, and the others have had answers there.
fn checked() -> (Harness, ServiceId) {
    let (mut h, web) = site();
    h.leader.own = Some("a".into());
    h.advance(SECOND);
    answered(&mut h, "abc", Some(true));
    (h, web)
}

fn answered(h: &mut Harness, nodes: &str, is_answered: Option<bool>) {
    for node in nodes.chars().map(String::from) {
        agent(h, &node).is_answered = is_answered;
        report_router(h, &node);
    }
}

/// The moves within a minute, and whether the address is then shown as unserved.
fn outcome(h: &mut Harness) -> (u64, bool) {
    let before = address(h).generation;
    h.advance(60 * SECOND);
    (address(h).generation - before, address(h).is_unserved)
}

#[test]
fn it_leaves_a_leader_at_which_two_nodes_get_no_answer() {
    let (mut h, _) = checked();
    assert_eq!(told(&h), ["a"]);
    answered(&mut h, "bc", Some(false));
    h.advance(2 * SECOND);
    assert_eq!(
        address(&h).reason,
        "node host-a gives other nodes no answer at the address"
    );
    answered(&mut h, "abc", Some(true));
    assert_eq!((outcome(&mut h), told(&h)), ((0, false), vec!["b"]));
}

#[test]
fn a_node_that_is_cut_off_moves_nothing_even_if_it_leads() {
    let (mut h, _) = checked();
    h.leader.own = Some("b".into());
    h.advance(SECOND);
    agent(&mut h, "a").check_fails = Some(crate::RouterAnswer::Missing);
    answered(&mut h, "b", Some(false));
    assert_eq!(outcome(&mut h), (0, false));
    // Without a second opinion, a person must decide.
    h.leader.own = Some("a".into());
    answered(&mut h, "c", None);
    assert_eq!(outcome(&mut h), (0, true));
}

#[test]
fn an_address_that_answers_nowhere_moves_once_and_one_that_never_did_stays() {
    let (mut h, _) = checked();
    h.agents
        .values_mut()
        .for_each(|it| it.check_fails = Some(crate::RouterAnswer::Missing));
    answered(&mut h, "abc", Some(false));
    assert_eq!(outcome(&mut h), (1, true));
    h.advance(3600 * SECOND);
    assert_eq!(holder(&h), "b");
    elect(&mut h);
    for node in ["a", "b", "c"] {
        h.connect(&node.into());
    }
    assert_eq!(outcome(&mut h), (0, false));
}

#[test]
fn it_leaves_a_holder_that_reaches_no_task_only_for_a_node_that_does() {
    let (mut h, web) = checked();
    let report = |h: &mut Harness, node: &str, unreached: &[&ServiceId], missed: &[&ServiceId]| {
        let [unreached, missed] =
            [unreached, missed].map(|it| it.iter().copied().cloned().collect());
        agent(h, node).task_checks = Some(TaskChecks { unreached, missed });
        report_router(h, node);
    };
    report(&mut h, "a", &[&web], &[&web]);
    report(&mut h, "b", &[], &[&web]);
    report(&mut h, "c", &[], &[&"other".into()]);
    assert_eq!(outcome(&mut h), (0, false));
    report(&mut h, "c", &[], &[]);
    assert_eq!((outcome(&mut h), holder(&h)), ((1, false), "c".into()));
}
