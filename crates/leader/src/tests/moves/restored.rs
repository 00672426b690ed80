//! Restores of a backup that is older than a move.

use super::super::recovery::{EPOCH, inventory};
use super::*;
use crate::recovery::adopt;

/// A swarm that was restored after `data` had moved from `a` to `b`, the lost state, and the two services that mount it.
fn restored() -> (Harness, Store, [ServiceId; 2]) {
    let (mut h, id) = harness_with_db();
    let reader = h.start(mounting(&replicated("reader", 1), "data", true));
    let backup = h.store.snapshot();
    h.move_data_to("b");
    let lost = h.restore(backup);
    (h, lost, [id, reader])
}

/// A task of `b`, with its claim changed by `edit`.
fn told(lost: &Store, edit: impl FnOnce(&mut Claim)) -> (AssignedTask, TaskStatus) {
    let mut tasks = inventory(lost, &"b".into()).tasks.into_values();
    let mut task = tasks.next().unwrap();
    edit(Arc::make_mut(&mut task.0.claims[0]));
    task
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
fn the_claim_follows_although_the_retired_copy_was_removed() {
    let (mut h, lost, _) = restored();
    let task = told(&lost, |claim| claim.retired.clear());
    h.write(adopt(&h.store, &"b".into(), &task, h.now).unwrap());
    assert_eq!(h.store.claim("data").unwrap().node.as_str(), "b");
}

#[test]
fn a_claim_stays_if_it_is_newer_or_the_task_does_not_mount_it() {
    let (mut h, lost, _) = restored();
    let older = told(&lost, |claim| claim.meta.version = 1);
    let mut unrelated = told(&lost, |_| {});
    unrelated.0.id = "unrelated".into();
    unrelated.0.slot = 2;
    Arc::make_mut(&mut unrelated.0.spec)
        .container
        .mounts
        .clear();
    for task in [older, unrelated] {
        h.write(adopt(&h.store, &"b".into(), &task, h.now).unwrap());
        assert_eq!(h.store.claim("data").unwrap().node.as_str(), "a");
    }
}

#[test]
fn a_claim_stays_with_a_node_that_has_confirmed_its_task() {
    let (mut h, lost, _) = restored();
    h.come_back(&Store::restore(h.store.snapshot()), "a");
    let mut task = told(&lost, |_| {});
    task.0.slot = 2;
    assert_eq!(adopt(&h.store, &"b".into(), &task, h.now), None);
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
fn a_claim_from_the_start_of_its_task_reports_no_pause() {
    let (mut h, lost, _) = restored();
    let task = told(&lost, |it| {
        it.moved.as_mut().unwrap().phase = Phase::Starting
    });
    h.write(adopt(&h.store, &"b".into(), &task, h.now).unwrap());
    let it = h.moved("data");
    assert_eq!((it.phase, it.pause()), (Phase::Done, None));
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
