//! Backups of volumes.

use super::volumes::{self, claim, claimed, data, give_up};
use crate::since;
use crate::testing::*;
use model::backup::S3Access;
use model::volume::backup::VolumeBackupChange::{self as Step, Cancel, RemoveDestination, Request};
use model::volume::backup::{
    ClaimBackups, Destination, MAX_ERROR_CHARS, Phase, Policy, Progress, RunError, Saved,
};
use model::{Availability, Change, ClaimState, NodeState, TaskState};
use std::time::Duration;

const LATER: model::Timestamp = model::Timestamp(i64::MAX);

fn step(step: Step) -> [Change; 1] {
    [Change::VolumeBackups(step)]
}

fn destination(edit: impl FnOnce(&mut Destination)) -> [Change; 1] {
    let mut destination = Destination::default();
    destination.location.destination = "s3://bucket".into();
    destination.location.s3 = Some(S3Access::default());
    edit(&mut destination);
    step(Step::SetDestination(Box::new(destination)))
}

fn every(minutes: Option<u64>) -> [Change; 1] {
    let mut policy = Policy::default();
    policy.snapshot.stop = true;
    policy.every = minutes.map(|it| Duration::from_secs(60 * it));
    let volume = "data".into();
    step(Step::SetPolicy { volume, policy })
}

fn begin(volumes: &[&str], phase: Phase) -> [Change; 1] {
    let volumes = volumes.iter().map(|&it| it.into()).collect();
    let id = "run".into();
    step(Step::Begin { id, volumes, phase })
}

fn advance(id: &str, phase: Phase, bytes: u64) -> [Change; 1] {
    step(Step::Advance {
        id: id.into(),
        volume: "data".into(),
        phase,
        progress: Progress {
            bytes,
            ..Progress::default()
        },
    })
}

fn end(id: &str, backup: Option<&str>, error: &str) -> [Change; 1] {
    step(Step::End {
        id: id.into(),
        volume: "data".into(),
        saved: backup.map(|it| Saved {
            id: it.into(),
            ..Saved::default()
        }),
        error: (!error.is_empty()).then(|| error.into()),
    })
}

fn images(error: &str) -> [Change; 1] {
    let (images, error) = (
        ["image".to_owned()].into(),
        (!error.is_empty()).then(|| error.into()),
    );
    step(Step::ImagesSaved { images, error })
}

fn state(f: &Fixture) -> &ClaimBackups {
    data(f).backups.as_ref().expect("a state")
}

/// The task `t` runs with `data` on `n1`, and the run `run` has begun.
fn running(phase: Phase) -> Fixture {
    let mut f = claimed();
    f.running("t", "n1");
    f.must_apply(destination(|_| {}));
    f.must_apply(begin(&["data"], phase));
    f
}

#[track_caller]
fn assert_failed(f: &mut Fixture, why: &str) {
    let failure = state(f).failure.as_ref().expect("a failure");
    assert!(failure.error.to_string().contains(why), "{failure:?}");
    assert_eq!((failure.run.as_str(), data(f).is_paused()), ("run", false));
    f.assert_refused(advance("run", Phase::Pruning, 0), "has ended");
    f.assert_refused(end("run", Some("late"), ""), "has ended");
}

#[test]
fn a_volume_that_is_created_again_does_not_inherit_the_backups_of_one_that_was_given_up() {
    let format = since::UNRELATED_MARKS;
    for (format, state, expected) in [
        (format, ClaimState::New, &["n"][..]),
        (format, ClaimState::Adopted, &["n", "m"]),
        // All managers must store the same claim, and an older one cannot record the difference.
        (format - 1, ClaimState::New, &["n", "m"]),
    ] {
        let mut f = claimed();
        f.must_apply([Change::RaiseFormat { format }]);
        f.must_apply(give_up("data"));
        f.must_apply([claim("data", "n2", "n", state)]);
        assert_eq!(data(&f).follows, ["m"]);
        assert_eq!(data(&f).lineage(), expected);
    }
}

#[test]
fn nothing_is_written_without_an_active_destination() {
    let mut f = claimed();
    f.assert_refused(step(RemoveDestination), "no destination");
    for why in ["no destination", "a clone of"] {
        f.assert_refused(step(Request("data".into())), why);
        f.assert_refused(begin(&["data"], Phase::Snapshot), why);
        f.assert_refused(images(""), why);
        f.must_apply(destination(|it| it.paused = true));
    }
}

#[test]
fn a_run_begins_only_for_created_volumes_of_one_node_that_are_not_busy() {
    let mut f = claimed();
    f.must_apply(destination(|_| {}));
    f.must_apply([
        claim("new", "n1", "a", ClaimState::New),
        claim("near", "n1", "b", ClaimState::Adopted),
        claim("far", "n2", "c", ClaimState::Marked),
    ]);
    f.assert_refused(step(Request("x".into())), "volume x not found");
    f.assert_refused(step(Request("new".into())), "has not been created");
    f.assert_refused(begin(&["data"], Phase::Saving), "in that phase");
    let refused = |f: &mut Fixture, volumes: &[&str], why: &str| {
        f.assert_refused(begin(volumes, Phase::Snapshot), why);
    };
    refused(&mut f, &[], "needs a volume");
    refused(&mut f, &["data", "x"], "volume x not found");
    refused(&mut f, &["data", "new"], "has not been created");
    refused(&mut f, &["data", "far"], "need one node");
    f.must_apply(volumes::begin(&["far"], "n1"));
    refused(&mut f, &["far"], "is being moved");
    f.must_apply(begin(&["data", "near"], Phase::Snapshot));
    assert_eq!(
        data(&f).backup_run(),
        f.store.claim("near").unwrap().backup_run()
    );
    refused(&mut f, &["near"], "already being backed up");
}

#[test]
fn a_run_only_goes_forward_and_refuses_the_steps_of_another() {
    let mut f = running(Phase::Snapshot);
    let began = data(&f).backup_run().unwrap().began;
    f.assert_refused(advance("other", Phase::Saving, 0), "has ended");
    f.assert_refused(end("other", Some("b"), ""), "has ended");
    f.must_apply(advance("run", Phase::Saving, 1));
    f.assert_refused(advance("run", Phase::Saving, 1), "has not progressed");
    f.assert_refused(advance("run", Phase::Snapshot, 2), "cannot go back");
    f.assert_refused(end("run", None, ""), "a backup or an error");
    for id in [String::new(), "f".repeat(65)] {
        f.assert_refused(end("run", Some(&id), ""), "empty or too long");
    }
    f.must_apply(end("run", Some("b"), "not pruned"));
    assert_failed(&mut f, "not pruned");
    let saved = state(&f).last_good.clone().unwrap();
    assert_eq!((saved.run.as_str(), saved.at), ("run", began));

    f.must_apply(begin(&["data"], Phase::Snapshot));
    f.must_apply(end("run", None, &"\n".repeat(2 * MAX_ERROR_CHARS)));
    let failure = state(&f).failure.clone().unwrap();
    assert_eq!(failure.error.to_string(), " ".repeat(MAX_ERROR_CHARS));
    assert_eq!((failure.count, &state(&f).last_good), (2, &Some(saved)));

    f.must_apply(begin(&["data"], Phase::Snapshot));
    f.must_apply(end("run", Some("c"), ""));
    assert_eq!(state(&f).failure, None);
}

#[test]
fn a_run_that_stops_tasks_waits_for_them_and_keeps_new_ones_out_until_the_snapshot_is_taken() {
    let mut f = running(Phase::Preparing);
    for phase in [Phase::Preparing, Phase::Stopping] {
        f.must_apply(advance("run", phase, 1));
        assert_eq!(data(&f).is_paused(), phase == Phase::Stopping);
        f.assert_refused(advance("run", Phase::Snapshot, 0), "have not stopped");
        f.assert_refused(end("run", Some("b"), ""), "have not stopped");
    }
    f.must_apply([set_state("t", TaskState::Shutdown)]);
    f.pending("next");
    for phase in [Phase::Stopping, Phase::Snapshot] {
        f.must_apply(advance("run", phase, 2));
        f.assert_refused([assign("next", "n1")], "is paused");
        f.assert_refused(give_up("data"), "stopped for a backup");
    }
    f.must_apply(advance("run", Phase::Saving, 0));
    assert!(f.dirty().claims, "the scheduler is woken");
    f.must_apply([assign("next", "n1")]);
    f.must_apply(end("run", Some("b"), ""));
}

#[test]
fn a_new_policy_does_not_stop_the_tasks_of_a_run_with_a_snapshot_nor_restart_the_schedule() {
    let mut f = running(Phase::Snapshot);
    f.must_apply(every(Some(5)));
    let since = Some(seconds(f.store.index()));
    assert!(!data(&f).is_paused());
    f.must_apply(every(Some(9)));
    f.must_apply(every(Some(9)));
    assert_eq!((state(&f).scheduled_since, f.last.events.len()), (since, 0));
    f.must_apply(every(None));
    assert_eq!(state(&f).scheduled_since, None);
}

#[test]
fn a_request_lasts_until_a_run_begins_or_it_is_withdrawn() {
    let mut f = running(Phase::Snapshot);
    let (request, cancel) = (step(Request("data".into())), step(Cancel("data".into())));
    f.must_apply(request.clone());
    let at = Some(seconds(f.store.index()));
    f.must_apply(request.clone());
    assert_eq!(state(&f).next_run(LATER), None);
    f.must_apply(end("run", Some("b"), ""));
    assert_eq!(state(&f).next_run(LATER), at);
    f.must_apply(begin(&["data"], Phase::Snapshot));
    assert_eq!(state(&f).requested, None);
    for withdrawal in [cancel.clone(), step(RemoveDestination)] {
        f.must_apply(request.clone());
        f.must_apply(withdrawal);
        assert_failed(&mut f, "was canceled");
        assert_eq!(
            state(&f).failure.as_ref().unwrap().error,
            RunError::Canceled
        );
        f.assert_refused(cancel.clone(), "no backup that is requested");
    }
}

#[test]
fn a_run_ends_whenever_its_claim_may_leave_its_node() {
    let mut f = running(Phase::Preparing);
    f.must_apply(advance("run", Phase::Stopping, 0));
    let mut restored = data(&f).clone();
    restored.backups.as_mut().unwrap().requested = Some(seconds(1));
    restored.restore();
    assert_eq!(restored.backup_run(), None);
    assert_eq!(restored.backups.unwrap().next_run(LATER), None);
    f.must_apply(volumes::begin(&["data"], "n2"));
    f.must_apply([set_state("t", TaskState::Shutdown)]);
    f.must_apply(advance("run", Phase::Snapshot, 0));
    assert!(f.dirty().claims, "the waiting move has not progressed");
    f.must_apply(volumes::enter(model::volume::moves::Phase::Copying));
    assert_failed(&mut f, "a move");

    let mut f = running(Phase::Snapshot);
    f.must_apply([set_state("t", TaskState::Orphaned)]);
    f.must_apply([Change::RemoveNode { id: "n1".into() }]);
    assert_failed(&mut f, "node was removed");

    let mut f = running(Phase::Preparing);
    f.must_apply(advance("run", Phase::Stopping, 0));
    f.change_node("n1", Availability::Active, NodeState::Down);
    let mut reassigned = data(&f).clone();
    reassigned.node = "n2".into();
    f.must_apply(give_up("data"));
    f.assert_refused(advance("run", Phase::Pruning, 0), "not found");
    f.must_apply([Change::CreateClaim(Box::new(reassigned))]);
    assert_failed(&mut f, "claim was replaced");
}

#[test]
fn only_other_repositories_void_the_results_and_only_new_credentials_let_a_run_continue() {
    let s3 = |edit: fn(&mut S3Access)| destination(|it| edit(it.location.s3.as_mut().unwrap()));
    for (change, continues, keeps) in [
        (s3(|it| it.secret_key = "new".into()), true, true),
        (destination(|it| it.paused = true), false, true),
        (step(RemoveDestination), false, true),
        (s3(|it| it.endpoint = "other".into()), false, false),
        (
            destination(|it| it.location.destination += "/b"),
            false,
            false,
        ),
        (destination(|it| it.key.0.push(1)), false, false),
    ] {
        let mut f = running(Phase::Snapshot);
        f.must_apply(end("run", Some("b"), ""));
        f.must_apply(images("one is missing"));
        f.must_apply(begin(&["data"], Phase::Snapshot));
        f.must_apply(change);
        let of_cluster = &f.store.cluster().unwrap().volume_backups;
        assert_eq!(of_cluster.images.contains("image"), keeps);
        assert_eq!(of_cluster.images_failure.is_some(), keeps);
        assert_eq!(state(&f).last_good.is_some(), keeps);
        match continues {
            true => f.must_apply(advance("run", Phase::Pruning, 0)),
            false => assert_failed(&mut f, "changed or removed"),
        }
    }
}

#[test]
fn backups_change_no_version_and_nothing_that_nodes_are_sent() {
    let mut f = claimed();
    let version = f.store.cluster().unwrap().meta.version;
    let before = f.store.claim("data").unwrap().clone();
    let size = f.store.size();
    for (change, wakes_loops) in [
        (destination(|_| {}), false),
        (every(Some(5)), true),
        (begin(&["data"], Phase::Snapshot), true),
        (advance("run", Phase::Snapshot, 1), false),
        (end("run", Some("b"), ""), true),
        (images(""), false),
    ] {
        f.must_apply(change);
        assert_eq!(f.dirty().claims, wakes_loops);
        assert_eq!(f.store.cluster().unwrap().meta.version, version);
        assert_eq!(f.store.claim("data").unwrap().for_tasks(), before);
    }
    assert!(f.store.size() > size);
}
