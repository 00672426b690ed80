//! Backups with `mode=stop`: the tasks stop for the snapshot, and always start again.

use super::*;
use crate::volumes::moves::PAUSE_LIMIT;
use model::Availability;
use model::service::SAVING_LIMIT;
use model::task::{RestartCondition, RestartPolicy};

/// A run for two volumes that is being prepared. The service's policy restarts no task.
fn preparing() -> (Harness, ServiceId) {
    let mut h = harness();
    let spec = writer("db", &["data", "logs"], &[(SNAPSHOT_LABEL, "mode=stop")]);
    let id = h.start(changed(&spec, |task| {
        task.restart = Some(RestartPolicy {
            condition: RestartCondition::None,
            ..RestartPolicy::default()
        });
    }));
    assert_eq!(h.ask_backup("data"), "");
    assert_eq!(h.backup_phase("logs"), Some(Phase::Preparing));
    (h, id)
}

fn may_snapshot(h: &Harness) -> bool {
    let all = orders(&h.store);
    matches!(all["a"][0], Order::Volumes { may_snapshot, .. } if may_snapshot)
}

#[test]
fn the_snapshot_waits_until_the_tasks_have_stopped() {
    let (mut h, id) = preparing();
    assert_eq!(h.placements(&id), "a:1");
    let tell =
        |h: &Harness, news| report(&h.store, h.now, &"a".into(), h.backup_report("data", news));
    assert_eq!(tell(&h, at(Phase::Saving, 0)), Err(NotOrdered));
    h.write(tell(&h, at(Phase::Stopping, 0)).unwrap());
    while h.commit() {}
    assert!(h.backup_phase("logs") == Some(Phase::Stopping) && !may_snapshot(&h));
    h.settle();
    assert!(may_snapshot(&h) && h.running(&id).is_empty());
    assert!(h.reason(&id).starts_with("a snapshot is being taken"));
}

#[test]
fn a_task_that_stays_on_a_drained_node_is_not_stopped() {
    let (mut h, id) = preparing();
    h.set_availability("a", model::Availability::Drain);
    h.tell_backup("data", at(Phase::Stopping, 0));
    h.advance(PAUSE_LIMIT);
    assert_eq!(h.placements(&id), "a:1");
}

#[test]
fn stopped_tasks_start_again_however_the_pause_ends() {
    let ends: [fn(&mut Harness); 7] = [
        |h| assert!(h.tell_backup("data", at(Phase::Saving, 0))),
        |h| assert!(h.tell_backup("data", stored())),
        |h| assert!(h.tell_backup("data", failed()) && h.tell_backup("logs", failed())),
        |h| h.advance(PAUSE_LIMIT),
        |h| {
            h.skip(PAUSE_LIMIT / 2);
            h.advance(PAUSE_LIMIT / 2);
        },
        |h| assert_eq!(h.ask_backups(VolumeBackupChange::RemoveDestination), ""),
        |h| {
            h.cut_off("a");
            h.reconnect("a");
        },
    ];
    for (case, end) in ends.into_iter().enumerate() {
        let (mut h, id) = preparing();
        h.tell_backup("data", at(Phase::Stopping, 0));
        assert_eq!(h.placements(&id), "", "{case}");
        end(&mut h);
        h.settle();
        assert_eq!(h.placements(&id), "a:1", "{case}");
    }
}

#[test]
fn a_task_that_does_not_stop_fails_the_run_whatever_the_node_reports() {
    let (mut h, _) = preparing();
    // The agent ignores a task that it takes for ended.
    for state in h.agents.get_mut("a").unwrap().states.values_mut() {
        *state = TaskState::Shutdown;
    }
    h.tell_backup("data", at(Phase::Stopping, 0));
    h.advance(PAUSE_LIMIT + SAVING_LIMIT - SECOND);
    assert!(h.store.claim("data").unwrap().is_paused());
    assert!(!h.tell_backup("data", at(Phase::Stopping, 1)));
    h.advance(SECOND * 20);
    assert!(h.backup_error("logs").ends_with("did not stop"));
}

#[test]
fn tasks_that_could_not_start_again_are_not_stopped() {
    let (mut h, id) = preparing();
    let tasks = h.running(&id);
    let node = h.store.node(&"a".into()).unwrap();
    let mut spec = node.spec.clone();
    spec.availability = Availability::Pause;
    let (node, version) = (node.id.clone(), node.meta.version);
    h.execute(Write::UpdateNode {
        id: node,
        version,
        spec,
    })
    .unwrap();
    h.tell_backup("data", at(Phase::Stopping, 0));
    assert!(h.backup_error("logs").contains("node host-a is paused"));
    assert_eq!(h.ask_backup("data"), "");
    let state = h.backups("data");
    assert_eq!((state.run, state.failure.unwrap().count), (None, 2));
    assert_eq!(h.running(&id), tasks);
}

#[test]
fn a_newer_copy_fails_the_run_and_then_gets_the_claim() {
    let (mut h, _) = preparing();
    h.tell_backup("data", at(Phase::Stopping, 0));
    let first = h.store.claim("data").unwrap().mark.to_string();
    h.has("a", &[copies::copy("newer", &[&first])]);
    assert!(h.backup_error("logs").contains("may be newer"));
    assert_eq!(h.store.claim("data").unwrap().mark.as_str(), "newer");
}
