//! No user holds all of a node's places, and a request says what it waits for.

use super::*;
use crate::volumes::backups::waits;
use model::actor::STACK_LABEL;
use model::volume::backup::VERIFY_LABEL;
use model::volume::copies::Copies;
use model::volume::named::{NamedVolume, NamedVolumes};

/// The stacks `pr-*` and `blog` have deployers, and `shop` has none. Each has a volume of its name on `a`.
fn with_stacks(labels: &[(&str, &str)]) -> Harness {
    let mut h = harness();
    for (name, stacks) in [("previews", "pr-*"), ("blog", "blog")] {
        let grant = users::deployer(&[stacks], &[]);
        h.execute(users::create(name, grant, "ca")).unwrap();
    }
    for stack in ["pr-1", "pr-2", "pr-3", "blog", "shop"] {
        h.start(labeled(
            writer(stack, &[stack], labels),
            &[(STACK_LABEL, stack)],
        ));
    }
    h
}

fn running(h: &Harness) -> String {
    let claims = h.store.claims().filter(|it| it.backup_run().is_some());
    Vec::from_iter(claims.map(|it| it.volume.as_str())).join(" ")
}

fn waiting(h: &Harness) -> Vec<String> {
    let all = waits(&h.store, h.now).into_iter();
    all.map(|it| format!("{}: {} {:?}", it.volume, it.reason, it.behind))
        .collect()
}

#[test]
fn a_user_with_many_stacks_leaves_a_place_for_the_backups_of_others() {
    let mut h = with_stacks(&[]);
    for volume in ["pr-1", "pr-2", "pr-3", "shop", "blog"] {
        assert_eq!(h.ask_backup(volume), "");
    }
    assert_eq!(running(&h), "pr-1 pr-2 shop");
    assert_eq!(
        waiting(&h),
        [
            r#"blog: all places for backups on host-a are taken ["pr-1", "pr-2", "shop"]"#,
            r#"pr-3: this user's places for backups on host-a are taken ["pr-1", "pr-2"]"#
        ]
    );
    h.tell_backup("shop", stored());
    assert_eq!(running(&h), "blog pr-1 pr-2");
    h.tell_backup("pr-1", failed());
    assert_eq!(
        (running(&h).as_str(), waiting(&h).len()),
        ("blog pr-2 pr-3", 0)
    );
}

#[test]
fn a_volume_counts_for_its_deployer_after_its_first_service_is_gone() {
    let mut h = with_stacks(&[]);
    let (name, stack) = ("pr-3".into(), "pr-3".into());
    let list = [NamedVolume {
        name,
        stack,
        is_empty: false,
        stamp: String::new(),
    }]
    .into();
    let copies = Copies {
        named: Some(NamedVolumes { list }),
        ..Copies::default()
    };
    h.write(vec![Change::SetNodeCopies {
        id: "a".into(),
        copies,
    }]);
    let id = h.store.service_by_name("pr-3").unwrap().id.clone();
    h.execute(Write::RemoveService(id)).unwrap();
    for volume in ["pr-1", "pr-2", "pr-3"] {
        assert_eq!(h.ask_backup(volume), "");
    }
    assert_eq!(running(&h), "pr-1 pr-2");
}

#[test]
fn a_restore_test_that_hangs_leaves_a_place_for_those_of_others() {
    let mut h = with_stacks(&[(VERIFY_LABEL, "sleep 99999")]);
    // Each first backup is followed by a restore test.
    let back_up = |h: &mut Harness, volume| {
        assert_eq!(h.ask_backup(volume), "");
        h.tell_backup(volume, stored());
    };
    back_up(&mut h, "pr-1");
    back_up(&mut h, "shop");
    back_up(&mut h, "blog");
    assert_eq!(running(&h), "pr-1 shop");
    assert!(h.backups("pr-1").is_checking() && h.backups("shop").is_checking());
    assert_eq!(
        h.ask_backups(VolumeBackupChange::RequestCheck("blog".into())),
        ""
    );
    let why = r#"blog: all places for checks on host-a are taken ["pr-1", "shop"]"#;
    assert_eq!(waiting(&h), [why]);

    // A user's request cancels its own check, and no other.
    back_up(&mut h, "pr-2");
    assert_eq!(h.backups("pr-1").checks.attempts, 1);
    assert_eq!(running(&h), "blog shop");
}

#[test]
fn a_user_has_one_check_at_a_time_which_gives_way_to_one_without_a_place() {
    let mut h = with_stacks(&[(VERIFY_LABEL, "sleep 99999")]);
    for volumes in [&["pr-1", "pr-2"][..], &["blog"]] {
        volumes.iter().for_each(|it| drop(h.ask_backup(it)));
        if volumes.len() == 2 {
            volumes
                .iter()
                .for_each(|it| assert!(h.tell_backup(it, stored())));
            assert_eq!(running(&h), "pr-1");
        }
    }
    h.start(labeled(
        writer("wiki", &["wiki"], &[]),
        &[(STACK_LABEL, "blog")],
    ));
    h.ask_backup("wiki");
    assert_eq!(running(&h), "blog pr-1 wiki");
    h.ask_backup("shop");
    assert_eq!(running(&h), "blog shop wiki");
}

#[test]
fn a_request_behind_a_check_of_a_volume_of_its_task_cancels_that_whoever_owns_it() {
    let mut h = with_stacks(&[(VERIFY_LABEL, "sleep 99999")]);
    h.ask_backup("pr-1");
    h.tell_backup("pr-1", stored());
    let shares = (notation::writers::WRITES_WITH_LABEL, "pr-1,shop");
    h.start(writer("both", &["pr-1", "shop"], &[shares]));
    assert!(h.backups("pr-1").is_checking());
    h.ask_backup("shop");
    assert_eq!(h.backup_phase("shop"), Some(Phase::Snapshot));
}
