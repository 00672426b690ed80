//! Which retired copies the leader lets their hosts delete.

use super::*;

/// Only `a` and `b` take copies.
fn pair(mut s: Swarm) -> Swarm {
    s.h.set_availability("c", Availability::Drain);
    s
}

fn superseded(s: &mut Swarm) -> Vec<String> {
    s.pass(5);
    s.orders
        .values()
        .flat_map(|orders| orders.superseded.clone())
        .collect()
}

#[test]
fn a_copy_that_was_handed_over_goes_once_its_host_and_the_primary_both_have_its_data() {
    let mut s = pair(Site::new().s);
    s.h.move_data_to("b");
    s.age = None;
    assert!(superseded(&mut s).is_empty());
    (s.age, s.is_intact) = (Some(SECOND), false);
    assert!(superseded(&mut s).is_empty());
    s.is_intact = true;
    assert_eq!(superseded(&mut s), [s.claim().retired[0].name("data")]);
    s.edit = |_, _, report| {
        report
            .copies
            .iter_mut()
            .flat_map(|copy| &mut copy.snapshot)
            .for_each(|snapshot| snapshot.term.clear());
        true
    };
    assert!(superseded(&mut s).is_empty());
}

#[test]
fn a_copy_stays_after_a_failover_and_so_does_an_earlier_one() {
    let mut s = pair(Site::new().s);
    for node in ["b", "a"] {
        s.h.move_data_to(node);
        s.pass(5);
    }
    s.lose("a", 25);
    s.h.reconnect("a");
    assert!(superseded(&mut s).is_empty());
    assert_eq!((s.nodes().as_str(), s.claim().retired.len()), ("ba", 3));
}

#[test]
fn a_copy_from_a_swarm_with_older_managers_stays() {
    let mut s = pair(Swarm::with(AUTO));
    s.h.replay_as(Release::V0_4);
    s.h.move_data_to("b");
    s.h.raise_to_floor();
    assert!(superseded(&mut s).is_empty());
    assert_eq!(s.nodes(), "ba");
}

#[test]
fn only_its_own_host_deletes_a_copy_and_not_while_the_volume_is_in_doubt() {
    let mut s = Site::new().s;
    s.deploy(labelled(db(1), "copies=2"));
    s.h.move_data_to("b");
    assert_eq!(superseded(&mut s), [s.claim().retired[0].name("data")]);
    assert_eq!(s.orders["a"].superseded.len(), 1);
    let newer = copies::copy("newer", &[s.claim().mark.as_str()]);
    s.h.has("c", &[newer]);
    assert!(superseded(&mut s).is_empty());
}
