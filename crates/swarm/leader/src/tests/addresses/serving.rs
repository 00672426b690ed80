//! An address stays only with a node that serves.

use super::*;
use crate::RouterAnswer::{Missing, Refused, Unknown};

fn moves_within(h: &mut Harness, seconds: u32, why: &str) {
    let before = address(h);
    h.advance(2 * SECOND);
    assert_eq!(address(h), before);
    h.advance((seconds - 2) * SECOND);
    let after = address(h);
    assert_eq!(after.generation, before.generation + 1);
    assert!(
        after.reason.contains(why) && !after.is_unserved,
        "{after:?}"
    );
    assert!(told(h).contains(&holder(h).as_str()));
}

fn stays(h: &mut Harness) {
    let before = address(h).generation;
    h.advance(20 * SECOND);
    assert_eq!(address(h).generation, before);
}

fn update(h: &mut Harness, web: &ServiceId) {
    let spec = changed(&h.service(web).spec, |task| task.force_update += 1);
    h.update(web, spec).unwrap();
    h.settle();
}

fn drain(h: &mut Harness, node: &str) {
    edit_node(h, node, |spec| spec.availability = Availability::Drain);
}

#[test]
fn it_leaves_a_holder_that_stops_answering_and_does_not_flap() {
    let (mut h, _) = site();
    h.agents
        .values_mut()
        .for_each(|it| it.check_fails = Some(Missing));
    moves_within(&mut h, 4, "gives the leader no answer");
    // Each node is tried once.
    h.advance(10 * SECOND);
    stays(&mut h);
    assert_eq!((holder(&h).as_str(), address(&h).is_unserved), ("c", true));
    // A drained node that answers is better than those that have failed.
    agent(&mut h, "c").check_fails = None;
    h.advance(SECOND);
    drain(&mut h, "c");
    assert_eq!((holder(&h).as_str(), address(&h).is_unserved), ("c", false));
}

#[test]
fn it_leaves_a_new_holder_that_never_answers() {
    let (mut h, _) = site();
    h.advance(SECOND);
    agent(&mut h, "b").check_fails = Some(Missing);
    move_to(&mut h, "b");
    h.advance(5 * SECOND);
    assert_ne!(holder(&h), "b");
}

#[test]
fn a_leader_that_alone_gets_no_answer_does_not_take_it() {
    let (mut h, _) = site();
    h.leader.own = Some("b".into());
    agent(&mut h, "a").check_fails = Some(Missing);
    moves_within(&mut h, 4, "no answer");
    assert_eq!(holder(&h), "c");
}

#[test]
fn checks_that_a_firewall_stops_prove_nothing_until_the_daemon_stays_away() {
    for (answer, seconds) in [(Refused, 4), (Missing, 11), (Unknown, 11)] {
        let (mut h, _) = site();
        agent(&mut h, "b").check_fails = Some(answer);
        move_to(&mut h, "b");
        // This leader has never had an answer.
        elect(&mut h);
        for node in ["a", "b", "c"] {
            h.connect(&node.into());
        }
        stays(&mut h);
        kill_daemon(&mut h, "b");
        h.advance(2 * SECOND);
        come_back(&mut h, "b");
        kill_daemon(&mut h, "b");
        moves_within(&mut h, seconds, "no router that answers");
    }
}

#[test]
fn without_a_daemon_it_stays_while_the_router_answers() {
    let (mut h, _) = site();
    kill_daemon(&mut h, "a");
    stays(&mut h);
    agent(&mut h, "a").check_fails = Some(Refused);
    moves_within(&mut h, 4, "no router that answers");
}

#[test]
fn an_update_takes_it_from_a_holder_without_a_daemon_unless_that_only_restarts() {
    let (mut h, web) = site();
    kill_daemon(&mut h, "a");
    update(&mut h, &web);
    h.advance(2 * SECOND);
    come_back(&mut h, "a");
    stays(&mut h);
    kill_daemon(&mut h, "a");
    update(&mut h, &web);
    moves_within(&mut h, 4, "outdated");
}

#[test]
fn a_new_leader_knows_that_the_holder_has_missed_a_change() {
    let (mut h, _) = site();
    kill_daemon(&mut h, "a");
    h.settle();
    h.create(routed("new", 1, "https://new.test,port=80"));
    elect(&mut h);
    ["b", "c"]
        .map(NodeId::from)
        .iter()
        .for_each(|it| h.connect(it));
    moves_within(&mut h, 4, "outdated");
}

#[test]
fn no_task_stops_that_a_holder_which_cannot_be_replaced_still_picks() {
    let (mut h, web) = site();
    limit_routers(&mut h, "node.id==a");
    let old = h.running(&web);
    let run = |h: &Harness| {
        let states = old.iter().filter_map(|id| h.agents["c"].states.get(id));
        states.filter(|it| **it == TaskState::Running).count()
    };
    kill_daemon(&mut h, "a");
    h.advance(10 * SECOND);
    update(&mut h, &web);
    stays(&mut h);
    let shown = address(&h);
    assert!(
        shown.is_unserved
            && shown
                .reason
                .starts_with("NOT ACTIVE: the node has no daemon")
    );
    assert_eq!(run(&h), 2);
    come_back(&mut h, "a");
    stays(&mut h);
    let shown = address(&h);
    assert_eq!(
        (run(&h), shown.is_unserved, shown.reason.as_str()),
        (0, false, "no node held it")
    );
}

#[test]
fn a_node_without_a_carrier_is_a_candidate_again_when_it_has_one() {
    let (mut h, _) = site();
    let ip = address(&h).spec.address.addr();
    h.agents.values_mut().for_each(|it| it.unplugged = vec![ip]);
    report_router(&mut h, "a");
    ["b", "c"].iter().for_each(|it| report_router(&mut h, it));
    stays(&mut h);
    assert!(address(&h).is_unserved);
    agent(&mut h, "a").unplugged.clear();
    report_router(&mut h, "a");
    assert_eq!((told(&h), address(&h).is_unserved), (vec!["a"], false));
}

#[test]
fn a_holder_is_not_checked_while_there_are_no_routes() {
    let (mut h, web) = site();
    h.execute(Write::RemoveService(web)).unwrap();
    h.settle();
    agent(&mut h, "a").check_fails = Some(Refused);
    stays(&mut h);
}

#[test]
fn the_leader_wakes_to_probe_a_holder_before_its_silence_is_over() {
    let mut h = held();
    let (now, holder, watches) = (h.now, "a".into(), &mut h.leader.addresses.holders);
    watches.heard(&holder, now, 10 * SECOND);
    assert_eq!(watches.due(), Some(now + 9 * SECOND));
}
