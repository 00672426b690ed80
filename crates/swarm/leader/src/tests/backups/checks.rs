//! Scheduled checks, restore tests and holds.

use super::*;
use model::volume::backup::{CheckOutcome, VERIFY_LABEL};

const VERIFIED: [(&str, &str); 2] = [HOURLY, (VERIFY_LABEL, "true")];

/// The first restore test of `data` has begun.
fn checking() -> (Harness, ServiceId) {
    let mut h = harness();
    let db = h.start(labeled(db(1), &VERIFIED));
    h.tell_backup("data", stored());
    assert_eq!(h.backup_phase("data"), Some(Phase::Checking));
    (h, db)
}

fn checked(error: &str) -> News {
    News::Checked(match error {
        "" => CheckOutcome::Passed { is_restored: true },
        error => CheckOutcome::NotPassed(error.into()),
    })
}

fn ask_check(h: &mut Harness) -> String {
    h.ask_backups(VolumeBackupChange::RequestCheck("data".into()))
}

fn prunes(h: &Harness) -> bool {
    let Order::Volumes { volumes, .. } = &orders(&h.store)["a"][0] else {
        panic!("no backup is ordered")
    };
    !volumes[0].1.keeps_all()
}

#[test]
fn a_restore_test_has_all_volumes_of_its_service_and_no_other() {
    let mut h = harness();
    let db = h.start(writer("db", &["data", "log"], &[(VERIFY_LABEL, "true")]));
    h.start(writer("other", &["log", "own"], &[]));
    assert!(ask_check(&mut h).contains("no backup yet"));
    h.ask_backup("data");
    for volume in ["data", "log", "own"] {
        assert_ne!(h.backup_phase("data"), Some(Phase::Checking));
        h.tell_backup(volume, stored());
    }
    let Order::Check {
        volumes, policy, ..
    } = &orders(&h.store)["a"][0]
    else {
        panic!("no check is ordered")
    };
    assert!(
        volumes.iter().map(|it| &it.name).eq(["data", "log"])
            && volumes[0].backup == "a".repeat(64)
    );
    assert_eq!(
        (policy.command.as_str(), policy.service.as_str()),
        ("true", db.as_str())
    );
}

#[test]
fn a_check_can_neither_prune_nor_record_a_backup_and_its_failure_stops_pruning() {
    let (mut h, _) = checking();
    let tell = |h: &Harness, node: &str, news| {
        report(&h.store, h.now, &node.into(), h.backup_report("data", news))
    };
    for (node, news) in [
        ("a", at(Phase::Pruning, 1)),
        ("a", stored()),
        ("b", checked("")),
    ] {
        assert_eq!(tell(&h, node, news), Err(NotOrdered));
    }
    h.elect_again();
    for error in ["code 1", ""] {
        h.tell_backup("data", checked(error));
        assert_eq!(
            (
                h.backups("data").checks.restored.is_some(),
                h.backup_phase("data")
            ),
            (error.is_empty(), None)
        );
        h.ask_backup("data");
        assert_eq!(
            (prunes(&h), tell(&h, "a", checked(""))),
            (error.is_empty(), Err(NotOrdered))
        );
        h.tell_backup("data", stored());
        assert_eq!(ask_check(&mut h), "");
    }
}

#[test]
fn a_check_gives_way_without_failing_but_one_that_stalls_fails() {
    let causes: [fn(&mut Harness); 4] = [
        |h| drop(h.ask_backup("data")),
        |h| h.agents.get_mut("a").unwrap().silent = true,
        |h| {
            drop(
                h.execute(Write::MoveVolume {
                    volume: "data".into(),
                    receiver: Some("b".into()),
                    avoid: Vec::new(),
                })
                .unwrap(),
            )
        },
        |h| h.skip(STALL_LIMIT),
    ];
    for (cause, fails) in causes.into_iter().zip([false, false, false, true]) {
        let (mut h, _) = checking();
        cause(&mut h);
        h.advance(SECOND * 5);
        let backups = h.backups("data");
        assert!(
            !backups.is_checking() && backups.failure.is_none(),
            "{backups:?}"
        );
        assert_eq!(
            (backups.checks.attempts, backups.checks.error.is_some()),
            (1, fails)
        );
    }
}

#[test]
fn a_restore_test_needs_a_running_task_and_a_new_node() {
    let (mut h, id) = checking();
    h.tell_backup("data", checked(""));
    h.update(&id, labeled(db(0), &VERIFIED)).unwrap();
    h.settle();
    assert!(ask_check(&mut h).contains("needs a running task"));
    h.skip(HOUR * 24 * 9);
    h.tell_backup("data", stored());
    assert!(h.backups("data").is_checking(), "it is overdue");
    h.store_as_old("a");
    assert!(ask_check(&mut h).contains("upgrade"));
}

#[test]
fn only_the_id_of_a_backup_is_recorded_as_held_until_it_is_reviewed() {
    let held = "b".repeat(64);
    for (shrunk_from, is_held) in [(held.as_str(), true), ("no ID", false)] {
        let mut h = harness();
        h.start(labeled(db(1), &[HOURLY]));
        let saved = Some(Saved {
            id: "a".repeat(64),
            shrunk_from: Some(shrunk_from.into()),
            ..Saved::default()
        });
        h.tell_backup("data", News::Ended { saved, error: None });
        for (backup, expected) in [("another", is_held), (&held, false)] {
            h.ask_backups(VolumeBackupChange::Reviewed {
                volume: "data".into(),
                backup: backup.into(),
            });
            let last = h.backups("data").last_good.unwrap();
            assert_eq!(last.shrunk_from.is_some(), expected, "{shrunk_from}");
        }
    }
}

#[test]
fn a_check_takes_its_turn_between_backups_that_are_always_due() {
    let mut h = harness();
    h.start(labeled(db(1), &[(BACKUP_LABEL, "every=1m,check=3m")]));
    let backups = (1..10).find(|_| {
        h.skip(SECOND * 70);
        h.tell_backup("data", stored());
        h.backups("data").is_checking()
    });
    assert_eq!(backups, Some(4));
}

#[test]
fn among_services_the_strictest_options_win() {
    let mut h = harness();
    for (name, label) in [
        ("one", "check=never,keep-within=2h,max-shrink=90%"),
        ("two", "check=2h,check-data=30%,keep-last=1,max-shrink=60%"),
        ("three", "check=1h,keep-within=1h,max-shrink=100%"),
    ] {
        h.start(writer(name, &["data"], &[(BACKUP_LABEL, label)]));
    }
    let policy = h.backups("data").policy;
    assert_eq!(
        (
            policy.check_every(),
            policy.check_percent(),
            policy.retention.within,
            policy.retention.allowed_shrink()
        ),
        (Some(HOUR), 30, 2 * HOUR, 60)
    );
}

#[test]
fn the_first_backup_waits_for_a_healthy_task_but_neither_for_ever_nor_against_a_request() {
    let ends: [fn(&mut Harness); 3] = [
        |h| {
            h.agents.get_mut("a").unwrap().is_unhealthy = false;
            h.settle();
        },
        |h| h.advance(SECOND * 300),
        |h| drop(h.ask_backup("data")),
    ];
    for end in ends {
        let mut h = harness();
        h.agents.get_mut("a").unwrap().is_unhealthy = true;
        h.start(writer("db", &["data"], &VERIFIED));
        h.advance(SECOND * 10);
        assert_eq!(
            h.store.claim("data").unwrap().state,
            model::ClaimState::Marked
        );
        assert_eq!(h.backup_phase("data"), None);
        end(&mut h);
        assert_eq!(h.backup_phase("data"), Some(Phase::Snapshot));
    }
}

#[test]
fn a_first_restore_test_that_fails_is_repeated_with_a_new_backup() {
    let (mut h, _) = checking();
    h.tell_backup("data", checked("no such file"));
    assert_eq!(h.backups("data").check_problem("data", h.now), None);
    h.advance(SECOND * 61);
    assert_eq!(h.backup_phase("data"), Some(Phase::Snapshot));
    h.tell_backup("data", stored());
    h.tell_backup("data", checked(""));
    let backups = h.backups("data");
    assert!(backups.checks.restored.is_some() && !backups.has_failed_check());
}
