//! How long a move waits, and what ends it.

use super::*;

#[test]
fn a_first_copy_may_stall_for_half_an_hour_but_ends_when_a_host_shuts_down() {
    let (mut h, _) = harness_with_db();
    h.move_until(Phase::Copying, "b");
    assert_eq!(
        crate::volumes::moves::decide(&h.store, h.now, &mut h.ids.clone()).wake,
        Some(h.now + Duration::from_secs(1800))
    );
    h.step(Input::Leaves {
        node: "b".into(),
        session: h.session("b"),
        away: model::node::Away::Host,
    });
    h.settle();
    assert_eq!(h.moved("data").error, "node host-b is shutting down");
}

#[test]
fn a_move_is_done_after_a_minute_even_if_its_task_does_not_run() {
    let (mut h, _) = harness_with_db();
    h.agents.get_mut("b").unwrap().fails = true;
    h.move_until(Phase::Starting, "b");
    // Otherwise the volume would return.
    h.set_availability("a", Availability::Drain);
    h.advance(Duration::from_secs(60));
    let moved = h.moved("data");
    assert_eq!(
        (moved.phase, &*moved.error),
        (Phase::Done, "service db does not start: its tasks fail")
    );
}

#[test]
fn an_order_to_send_has_nothing_that_changes_during_the_copy() {
    let (mut h, _) = harness_with_db();
    h.move_data_to("b");
    h.move_until(Phase::Copying, "c");
    h.tell("c", "data", News::Failed("full".into()));
    h.move_until(Phase::Copying, "c");
    let Some(Order::Send { claim, .. }) = h.orders_of("b").pop() else {
        panic!("no order to send")
    };
    assert_eq!((claim.meta, &claim.moved), (Meta::default(), &None));
    assert!(claim.retired.is_empty() && claim.discarded.is_empty());
}

#[test]
fn a_request_without_a_receiver_joins_a_move_unless_it_avoids_that_node() {
    for (receiver, is_joined) in [("c", true), ("b", false)] {
        let (mut h, _) = harness_with_db();
        h.move_until(Phase::Copying, receiver);
        assert_eq!(h.ask_move("data", None).is_empty(), is_joined);
    }
}
