//! `every=auto`, and what a new volume's first backups get.

use super::*;
use model::volume::backup::{Stretch, StretchedBy};

const MINUTE: Duration = Duration::from_secs(60);

fn shop(labels: &[(&str, &str)]) -> Harness {
    let mut h = crate::tests::routing::newest(&["a"]);
    h.set_volume_claims(true).unwrap();
    assert_eq!(h.ask_backups(destination("/backups", false)), "");
    for name in ["rows", "files"] {
        h.start(labeled(writer(name, &[name], labels), &[(STACK, "shop")]));
    }
    h
}

/// Ends the runs of this many minutes. Returns the minute of each, with `+` for each further volume and `r` if it is read back.
fn runs(h: &mut Harness, minutes: u32, stretch: Option<Stretch>) -> String {
    runs_with(h, minutes, &|_| stretch)
}

fn runs_with(h: &mut Harness, minutes: u32, stretch: &dyn Fn(&str) -> Option<Stretch>) -> String {
    let mut all = Vec::new();
    for minute in 0..minutes {
        while let Some(Order::Volumes {
            volumes,
            reads_back,
            ..
        }) = orders(&h.store).into_values().flatten().next()
        {
            let marks = "+".repeat(volumes.len() - 1) + if reads_back { "r" } else { "" };
            all.push(format!("{minute}{marks}"));
            for (claim, _) in volumes {
                let saved = Some(Saved {
                    id: "a".repeat(64),
                    stretch: stretch(&claim.volume),
                    ..Saved::default()
                });
                h.tell_backup(&claim.volume, News::Ended { saved, error: None });
            }
        }
        h.skip(MINUTE);
    }
    all.join(" ")
}

#[test]
fn a_stack_is_saved_as_one_each_minute_unless_its_node_reports_a_cost() {
    let mut h = shop(&[(BACKUP_LABEL, "every=auto")]);
    runs(&mut h, 12, None);
    assert_eq!(runs(&mut h, 3, None), "0+ 1+ 2+");
    let stretch = Some(Stretch {
        every: 5 * MINUTE,
        by: StretchedBy::Traffic,
    });
    assert_eq!(runs(&mut h, 10, stretch), "0+ 5+");
    assert_eq!(runs(&mut h, 3, None), "0+ 1+ 2+");

    let mut chosen = shop(&[(BACKUP_LABEL, "every=1m")]);
    runs(&mut chosen, 12, None);
    assert_eq!(runs(&mut chosen, 3, stretch), "0+ 1+ 2+");
    assert_eq!(
        chosen.backups("rows").last_good.unwrap().stretch,
        None,
        "0.6.0 has no such field"
    );
}

#[test]
fn a_volume_whose_task_was_away_at_a_backup_is_saved_with_its_stack_again() {
    let mut h = shop(&[(BACKUP_LABEL, "every=auto")]);
    runs(&mut h, 12, None);
    let untracked = |volume: &str| (volume == "files").then_some(Stretch::UNTRACKED);
    assert_eq!(runs_with(&mut h, 3, &untracked), "0+ 1 2");
    let restart = |h: &mut Harness| {
        let service = h.store.service_by_name("files").unwrap().id.clone();
        let tasks = h
            .store
            .tasks_of_service(&service)
            .filter(|it| it.is_wanted());
        let write = Write::RestartTasks(tasks.map(|it| it.id.clone()).collect());
        h.execute(write).unwrap();
        h.settle();
    };
    // The run that has begun before the restart lacks it.
    restart(&mut h);
    assert_eq!(runs_with(&mut h, 4, &untracked), "0 1+ 2 3");
    restart(&mut h);
    assert_eq!(runs(&mut h, 4, None), "0 1+ 2+ 3+");
}

#[test]
fn a_stack_is_saved_as_one_after_a_failure_and_separately_after_a_second() {
    for (failures, expected) in [(1, "0+ 1+"), (2, "0 0 1+")] {
        let mut h = shop(&[(BACKUP_LABEL, "every=1m")]);
        runs(&mut h, 12, None);
        for _ in 0..failures {
            for volume in ["rows", "files"] {
                h.tell_backup(volume, failed());
            }
            h.skip(MINUTE);
        }
        assert_eq!(runs(&mut h, 2, None), expected);
    }
}

/// A stack in the middle of a run, of which `rows` has ended and has been asked for again.
fn shop_with_a_request_during_a_run() -> Harness {
    let mut h = shop(&[(BACKUP_LABEL, "every=auto")]);
    runs(&mut h, 12, None);
    h.tell_backup("rows", stored());
    assert_eq!(h.ask_backup("rows"), "");
    h
}

#[test]
fn a_volume_that_is_due_again_waits_for_the_rest_of_its_stack() {
    let mut h = shop_with_a_request_during_a_run();
    h.advance(29 * SECOND);
    assert_eq!(h.backup_phase("rows"), None);
    h.tell_backup("files", stored());
    assert_eq!(runs(&mut h, 1, None), "0+");
}

#[test]
fn a_long_run_of_one_volume_does_not_hold_up_its_stack() {
    let mut h = shop_with_a_request_during_a_run();
    h.advance(31 * SECOND);
    assert_eq!(h.backup_phase("rows"), Some(Phase::Snapshot));
    h.tell_backup("rows", stored());
    assert_eq!(h.ask_backup("rows"), "");
    assert_eq!(h.backup_phase("rows"), Some(Phase::Snapshot));
}

#[test]
fn a_backup_waits_for_the_check_of_another_volume_of_its_stack() {
    let mut h = shop(&[(BACKUP_LABEL, "every=auto")]);
    runs(&mut h, 12, None);
    for volume in ["rows", "files"] {
        h.tell_backup(volume, stored());
    }
    h.advance(50 * SECOND);
    h.ask_backups(VolumeBackupChange::RequestCheck("files".into()));
    h.advance(20 * SECOND);
    assert_eq!(h.backup_phase("files"), Some(Phase::Checking));
    assert_eq!(h.backup_phase("rows"), None);
    h.ask_backups(VolumeBackupChange::Cancel("files".into()));
    assert_eq!(runs(&mut h, 1, None), "0+");
}

#[test]
fn a_new_volume_is_read_back_and_saved_again_after_its_initialization() {
    let mut h = shop(&[HOURLY, (notation::mounts::PROTECTED_LABEL, "true")]);
    let all = runs(&mut h, 71, None);
    assert!(
        all.starts_with("0r ") && all.contains(" 2+r ") && all.ends_with(" 10+ 70+"),
        "{all}"
    );
}
