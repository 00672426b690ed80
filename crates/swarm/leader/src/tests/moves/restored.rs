//! Restores of a backup that is older than a move.

use super::super::recovery::EPOCH;
use super::*;

/// A swarm that was restored after `data` had moved from `a` to `b`, the lost state, and the two services that mount it.
fn restored() -> (Harness, Store, [ServiceId; 2]) {
    let (mut h, id) = harness_with_db();
    let reader = h.start(mounting(&replicated("reader", 1), "data", true));
    let backup = h.store.snapshot();
    h.move_data_to("b");
    let lost = h.restore(backup);
    (h, lost, [id, reader])
}

#[test]
fn all_tasks_run_on_with_the_moved_claim_and_their_services_are_frozen() {
    for order in [["b", "a", "c"], ["a", "b", "c"]] {
        let (mut h, lost, services) = restored();
        for node in order {
            h.come_back(&lost, node);
        }
        for id in &services {
            let running = h.running(id);
            assert!(running.iter().all(|task| lost.task(task).is_some()));
            assert_eq!(h.placements(id), "b:1");
            assert!(h.store.is_frozen(id));
        }
        assert_eq!(h.store.claim("data").unwrap().node.as_str(), "b");
        assert_eq!(h.orders_of("a"), [], "a node gives no order to another");
    }
}

#[test]
fn a_claim_stays_with_a_node_that_has_confirmed_its_task() {
    let (mut h, lost, _) = restored();
    let unchanged = Store::restore(h.store.snapshot());
    h.come_back(&unchanged, "a");
    h.come_back(&lost, "b");
    h.come_back(&lost, "c");
    assert_eq!(h.store.claim("data").unwrap().node.as_str(), "a");
    let problem = h.store.doubt("data").unwrap().problem;
    assert!(problem.ends_with("host-b has a newer copy"), "{problem}");
}

#[test]
fn a_restored_claim_moves_only_once_its_node_has_confirmed_a_task() {
    let (mut h, _, _) = restored();
    let refusal = h.ask_move("data", Some("b"));
    assert!(refusal.contains("is from a backup"), "{refusal}");
    let unchanged = Store::restore(h.store.snapshot());
    for node in ["a", "b", "c"] {
        h.come_back(&unchanged, node);
    }
    assert_eq!(h.ask_move("data", Some("b")), "");
}

#[test]
fn a_move_ends_although_one_of_its_claims_has_ended_it_already() {
    let (mut h, _) = harness_with_db();
    h.move_data_to("b");
    let mut other = Claim::clone(h.store.claim("data").unwrap());
    other.volume = "wal".into();
    other.moved.as_mut().unwrap().phase = Phase::Starting;
    h.write(vec![Change::CreateClaim(Box::new(other))]);
    h.settle();
    assert_eq!(h.moved("wal").phase, Phase::Done);
}

#[test]
fn a_backup_does_not_tell_the_source_that_it_has_kept_the_volume() {
    let (mut h, _) = harness_with_db();
    h.move_until(Phase::Finishing, "b");
    let mut backup = h.store.snapshot();
    Arc::make_mut(&mut backup.claims[0]).restore();
    h.restore(backup);
    assert!(h.store.claim("data").unwrap().meta.changed < EPOCH);
    assert_eq!(h.orders_of("a"), []);
}
