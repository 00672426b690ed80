//! An address is where its provider sends clients.

use super::super::providers::{calls_end, looked_up, rent};
use super::*;

fn rented() -> Harness {
    let mut h = current(&["a", "b", "c", "d"]);
    rent(&mut h, "a");
    h.advance(SECOND);
    assert_eq!(told(&h), ["a"]);
    h
}

/// The holders while the provider refuses each, for so many seconds.
fn refused_holders(h: &mut Harness, seconds: u32) -> String {
    let mut all = String::new();
    for _ in 0..seconds {
        if !all.ends_with(&holder(h)) {
            all += &holder(h);
            calls_end(h, Some("503"));
        }
        h.advance(SECOND);
    }
    all
}

#[test]
fn the_former_holder_keeps_it_until_the_provider_shows_the_move() {
    let mut h = rented();
    move_to(&mut h, "b");
    assert_eq!(refused_holders(&mut h, 20), "b");
    elect(&mut h);
    for node in ["a", "b", "c", "d"] {
        h.connect(&node.into());
    }
    h.advance(35 * SECOND);
    assert_eq!((holder(&h), told(&h)), ("b".into(), vec!["a", "b"]));
    // Neither gives way to the other's announcements.
    let key = RoutingKey::Address(address(&h).spec.address.addr());
    assert_eq!(h.agents["a"].items[&key], h.agents["b"].items[&key]);
    calls_end(&mut h, None);
    assert_eq!(told(&h), ["b"]);
}

#[test]
fn a_planned_move_that_the_provider_keeps_refusing_is_undone_once() {
    let mut h = rented();
    move_to(&mut h, "c");
    assert_eq!(refused_holders(&mut h, 400), "ca");
    calls_end(&mut h, None);
    assert_eq!(told(&h), ["a"]);
}

#[test]
fn a_drained_holder_serves_while_the_others_are_tried() {
    let mut h = rented();
    edit_node(&mut h, "a", |spec| spec.availability = Availability::Drain);
    assert_eq!(refused_holders(&mut h, 400)[..9], *"bcdbcdbcd");
    assert_eq!(told(&h), ["a", "b", "c", "d"]);
    calls_end(&mut h, None);
    assert_eq!(told(&h), [holder(&h)]);
}

#[test]
fn a_failover_goes_on_to_the_next_node_when_its_call_keeps_failing() {
    let mut h = rented();
    cut_power(&mut h, "a");
    moves_after(&mut h, 2 * SECOND);
    assert_eq!(refused_holders(&mut h, 9), "bc");
    assert_eq!(
        address(&h).reason,
        "node host-b did not get it from the provider"
    );
    calls_end(&mut h, None);
    // A token that is revoked later moves nothing.
    assert_eq!(refused_holders(&mut h, 60), "c");
}

#[test]
fn a_node_that_the_provider_does_not_know_is_the_last_choice() {
    let mut h = rented();
    looked_up(&mut h, "b", "");
    looked_up(&mut h, "d", "host-d");
    let (ip, to) = (address(&h).spec.address.addr(), Some("b".into()));
    let write = model::routing::RoutingWrite::MoveAddress { address: ip, to };
    let refusal = h.execute(request(write)).unwrap_err().to_string();
    assert!(refusal.contains("starling.server=NAME host-b"), "{refusal}");
    for (lost, next) in [("a", "d"), ("d", "c"), ("c", "b")] {
        cut_power(&mut h, lost);
        h.advance(10 * SECOND);
        assert_eq!(holder(&h), next);
    }
    come_back(&mut h, "d");
    assert_eq!(holder(&h), "d");
    // A holder that has the address keeps it under any name.
    calls_end(&mut h, None);
    come_back(&mut h, "a");
    looked_up(&mut h, "d", "");
    assert_eq!(holder(&h), "d");
}
