//! The leader's part of a restore: its services stop and start with its phases.

use super::*;
use model::stack::{RestorePhase, RestoredVolume, StackRestore};

fn shop_with_volume() -> Harness {
    let mut h = crate::tests::routing::newest(&["a"]);
    h.set_volume_claims(true).unwrap();
    deploy(
        &mut h,
        &[mounting(app("db", "v1"), "data"), app("web", "v1")],
        &[],
    );
    h
}

fn step(h: &Harness, number: u64, step: u64, phase: RestorePhase) -> Write {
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
fn an_open_restore_outlives_the_services_of_its_stack() {
    let mut h = shop_with_volume();
    h.execute(step(&h, 1, 1, RestorePhase::Stopping)).unwrap();
    for name in ["db", "web"] {
        h.execute(Write::RemoveService(id(&h, name))).unwrap();
    }
    assert!(shop(&h).open_restore().is_some());
    h.execute(step(&h, 1, 2, RestorePhase::Succeeded)).unwrap();
}
