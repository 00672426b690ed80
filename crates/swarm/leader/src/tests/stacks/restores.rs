//! The leader's part of a restore: its services stop and start with its phases.

use super::*;
use model::stack::{RestorePhase, RestoredVolume, StackRestore};

pub(super) fn shop_with_volume() -> Harness {
    let mut h = crate::tests::routing::newest(&["a"]);
    h.set_volume_claims(true).unwrap();
    deploy(
        &mut h,
        &[mounting(app("db", "v1"), "data"), app("web", "v1")],
        &[],
    );
    h
}

pub(super) fn step(h: &Harness, number: u64, step: u64, phase: RestorePhase) -> Write {
    let volume = RestoredVolume::new("data".into(), "id".into(), "copy".into(), &"a".into());
    let restore = StackRestore {
        number,
        step,
        phase,
        volumes: vec![RestoredVolume {
            is_copied: phase != RestorePhase::Copying,
            ..volume
        }],
        ..StackRestore::default()
    };
    request(h, StackAction::Restore(Box::new(restore)))
}

fn running(h: &mut Harness) -> [usize; 2] {
    h.advance(LONG);
    ["db", "web"].map(|it| h.running(&id(h, it)).len())
}

#[test]
fn nothing_starts_a_service_on_volumes_that_are_half_switched() {
    for end in [RestorePhase::Succeeded, RestorePhase::Failed] {
        let mut h = shop_with_volume();
        h.execute(step(&h, 1, 1, RestorePhase::Copying)).unwrap();
        assert_eq!(running(&mut h), [1, 1]);
        h.execute(step(&h, 1, 2, RestorePhase::Stopping)).unwrap();
        assert_eq!(running(&mut h), [0, 1]);

        let db = mounting(app("db", "v2"), "data");
        let error = h.update(&id(&h, "db"), db.clone()).unwrap_err();
        assert!(error.to_string().contains("is being restored"), "{error}");
        let late = h.create(mounting(job("late", "v1"), "data"));
        h.advance(LONG);
        assert!(
            h.reason(&late).contains("being restored"),
            "{}",
            h.reason(&late)
        );
        let service = h.store.service_by_name("shop_db").unwrap();
        let (id, version) = (service.id.clone(), service.meta.version);
        for write in [
            Write::RollbackService {
                id,
                version,
                to: None,
            },
            deployment(&h, &[db], &[], None),
            request(&h, StackAction::Rollback(1)),
            step(&h, 2, 3, RestorePhase::Copying),
        ] {
            refused(&mut h, write, "is being restored");
        }
        assert!(
            h.execute(step(&h, 1, 2, end)).is_err(),
            "a former leader's step"
        );
        h.execute(step(&h, 1, 3, end)).unwrap();
        assert_eq!(running(&mut h), [1, 1]);
        assert!(h.store.tasks_of_service(&late).any(|it| it.node.is_some()));
    }
}

#[test]
fn no_backup_begins_while_the_volumes_are_switched() {
    let mut h = shop_with_volume();
    let destination = crate::tests::backups::destination("/backups", false);
    assert_eq!(h.ask_backups(destination), "");
    h.execute(step(&h, 1, 1, RestorePhase::Stopping)).unwrap();
    assert_eq!(running(&mut h), [0, 1]);
    assert_eq!(h.ask_backup("data"), "");
    let runs = |h: &Harness| h.store.claim("data").unwrap().backup_run().is_some();
    assert!(!runs(&h));
    h.execute(step(&h, 1, 2, RestorePhase::Succeeded)).unwrap();
    h.settle();
    assert!(runs(&h));
}

#[test]
fn an_open_restore_outlives_the_services_and_the_claims_of_its_stack() {
    let mut h = shop_with_volume();
    h.execute(step(&h, 1, 1, RestorePhase::Stopping)).unwrap();
    for name in ["db", "web"] {
        h.execute(Write::RemoveService(id(&h, name))).unwrap();
    }
    h.advance(LONG);
    let volume = "data".into();
    h.write(vec![Change::RemoveClaim { volume }]);
    assert!(shop(&h).open_restore().is_some());
    h.execute(step(&h, 1, 2, RestorePhase::Succeeded)).unwrap();
}

/// The first or the next step of a restore of these volumes from backups.
/// Managers of 0.7.0 apply the same entries, and must come to the same state.
#[test]
fn in_the_format_of_0_7_0_only_an_open_restore_keeps_a_stack() {
    let mut h = Harness::new(&["a"]);
    h.write(vec![Change::RaiseFormat { format: 8 }]);
    h.set_volume_claims(true).unwrap();
    deploy(&mut h, &[mounting(app("db", "v1"), "data")], &[]);
    h.execute(step(&h, 1, 1, RestorePhase::Stopping)).unwrap();
    h.execute(Write::RemoveService(id(&h, "db"))).unwrap();
    let forget = |h: &mut Harness| {
        let change = model::stack::StackChange {
            name: "shop".into(),
            after: 0,
            step: model::stack::StackStep::Forget,
        };
        h.write(vec![Change::Stack(Box::new(change))]);
    };
    let changed = shop(&h).meta.changed;
    forget(&mut h);
    assert!(shop(&h).meta.changed > changed);
    h.execute(step(&h, 1, 2, RestorePhase::Succeeded)).unwrap();
    forget(&mut h);
    assert!(h.store.claim("data").is_some() && h.store.stack("shop").is_none());
}

fn of_backups(
    h: &Harness,
    number: u64,
    phase: RestorePhase,
    volumes: Vec<RestoredVolume>,
) -> Write {
    let restore = StackRestore {
        number,
        step: shop(h).restore.as_ref().map_or(0, |it| it.step) + 1,
        at: Some(h.now),
        phase,
        volumes,
        ..StackRestore::default()
    };
    request(h, StackAction::Restore(Box::new(restore)))
}

fn volume(name: &str) -> RestoredVolume {
    RestoredVolume::new(name.into(), "id".into(), "copy".into(), &"a".into())
}

#[test]
fn the_last_switch_can_be_undone_after_a_failed_restore_and_after_the_removal_of_the_stack() {
    let mut h = shop_with_volume();
    let switched = RestoredVolume {
        replaces: "former".into(),
        ..volume("data")
    };
    h.execute(of_backups(&h, 1, RestorePhase::Succeeded, vec![switched]))
        .unwrap();
    for number in [2, 3] {
        for phase in [RestorePhase::Copying, RestorePhase::Failed] {
            h.execute(of_backups(&h, number, phase, vec![volume("data")]))
                .unwrap();
        }
    }
    super::removal::remove_all(&mut h);
    let undo = shop(&h).restore.as_ref().unwrap().undo();
    assert_eq!(
        (undo.number, undo.volumes[0].source.as_str()),
        (4, "former")
    );
}

#[test]
fn a_lost_host_is_left_only_by_force_and_with_all_volumes() {
    let mut h = shop_with_volume();
    let mut both = mounting(mounting(app("db", "v1"), "data"), "wal");
    Arc::make_mut(&mut both.task).container.mounts[1].target = "/wal".into();
    deploy(&mut h, &[both], &[]);
    let write = |h: &Harness, names: &[&str], is_forced| {
        let volumes = names.iter().map(|it| RestoredVolume {
            is_forced,
            ..volume(it)
        });
        of_backups(h, 1, RestorePhase::Copying, volumes.collect())
    };
    let is_forced = |h: &Harness| shop(h).open_restore().unwrap().volumes[0].is_forced;
    h.execute(write(&h, &["data"], true)).unwrap();
    assert!(!is_forced(&h), "nobody has confirmed a later loss");
    h.execute(of_backups(&h, 1, RestorePhase::Failed, Vec::new()))
        .unwrap();

    h.agents.get_mut("a").unwrap().silent = true;
    h.advance(LONG);
    let (unforced, partial) = (
        write(&h, &["data", "wal"], false),
        write(&h, &["data"], true),
    );
    refused(&mut h, unforced, "add --force");
    refused(&mut h, partial, "volume wal would stay on host-a");
    h.execute(write(&h, &["data", "wal"], true)).unwrap();
    assert!(is_forced(&h));
}
