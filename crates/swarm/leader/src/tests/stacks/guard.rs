//! The writes that need an accepted risk.

use super::writers::{creation, db, dry_run, scaled, swarm_with, with};
use super::*;
use model::container::MountKind;
use model::volume::backup::BACKUP_LABEL;
use model::volume::standby::STANDBY_LABEL;
use notation::conditions::ACCEPTED_LABEL;
use notation::mounts::{HOST_LABEL, PROTECTED_LABEL};

/// The write and its dry run are refused, also with the other risks, and it is carried out with `risk`.
#[track_caller]
pub(super) fn needs(h: &mut Harness, risk: Risk, write: Write, text: &str) {
    let others = Vec::from_iter(Risk::ALL.into_iter().filter(|it| *it != risk));
    let refusal = h.execute_accepting(&others, write.clone()).unwrap_err();
    assert!(refusal.to_string().contains(text), "{refusal}");
    assert_eq!(dry_run(h, write.clone()), Err(refusal.to_string()));
    h.execute_accepting(&[risk], write).unwrap();
    h.advance(LONG);
}

fn without(mut spec: ServiceSpec, key: &str) -> ServiceSpec {
    spec.labels.remove(key);
    spec
}

/// A service as a client without `--protect` makes it of a file.
pub(super) fn of_file(name: &str) -> ServiceSpec {
    with(app(name, "v1"), "com.docker.stack.image", "v1")
}

#[test]
fn no_part_of_the_protection_ends_unasked() {
    let whole = with(db("db", "v1"), STANDBY_LABEL, "every=1m");
    let whole = with(with(whole, BACKUP_LABEL, "every=1h"), HOST_LABEL, "shared");
    let labels = [PROTECTED_LABEL, STANDBY_LABEL, BACKUP_LABEL, HOST_LABEL];
    let mut dropping = Vec::from(labels.map(|it| without(whole.clone(), it)));
    dropping.extend([
        with(whole.clone(), PROTECTED_LABEL, "false"),
        changed(&whole, |it| it.container.mounts[0].source.clear()),
        changed(&whole, |it| {
            let mount = &mut it.container.mounts[0];
            (mount.kind, mount.source) = (MountKind::Bind(None), "/ann/data".into());
            mount.target.push('/');
        }),
    ]);
    for spec in &dropping {
        for is_deploy in [false, true] {
            let mut h = swarm_with(std::slice::from_ref(&whole));
            let write = match is_deploy {
                true => deployment(&h, std::slice::from_ref(spec), &[], None),
                false => update_of(&h, spec),
            };
            needs(
                &mut h,
                Risk::Unprotected,
                write,
                "'starling stack deploy shop'",
            );
        }
    }
    let mut h = swarm_with(std::slice::from_ref(&whole));
    let unmounted = changed(&whole, |it| it.container.mounts.clear());
    let unmounted = without(without(unmounted, STANDBY_LABEL), BACKUP_LABEL);
    h.execute(update_of(&h, &unmounted)).unwrap();
}

#[test]
fn a_service_of_a_file_joins_a_protected_stack_only_with_its_protection() {
    let mut h = swarm_with(&[of_file("first")]);
    h.execute(creation(of_file("second"))).unwrap();
    deploy(&mut h, &[db("db", "v1")], &[]);
    h.execute(creation(app("by-hand", "v1"))).unwrap();
    let protected = with(of_file("protected"), PROTECTED_LABEL, "true");
    h.execute(creation(protected)).unwrap();
    let write = creation(of_file("third"));
    needs(
        &mut h,
        Risk::Unprotected,
        write,
        "create shop_third without",
    );
}

#[test]
fn a_removed_stack_without_protection_takes_any_service() {
    let mut h = swarm_with(&[without(db("db", "v1"), PROTECTED_LABEL)]);
    h.execute(Write::RemoveService(id(&h, "db"))).unwrap();
    h.advance(LONG);
    assert!(h.store.stack("shop").unwrap().settings.is_some());
    h.execute(creation(of_file("first"))).unwrap();
}

#[test]
fn a_mount_that_was_never_a_named_volume_may_stay() {
    let anonymous = |image| changed(&db("db", image), |it| it.container.mounts[0].source.clear());
    let mut h = swarm_with(&[anonymous("v1")]);
    h.execute(update_of(&h, &anonymous("v2"))).unwrap();
}

#[test]
fn a_writer_that_gets_its_protection_is_not_scaled_to_several_unasked() {
    let mut h = swarm_with(&[without(db("db", "v1"), PROTECTED_LABEL)]);
    let write = update_of(&h, &scaled(db("db", "v1"), 2));
    needs(&mut h, Risk::SeveralWriters, write, "2 replicas of shop_db");
}

#[test]
fn a_protected_writer_is_scaled_to_several_only_if_that_is_accepted() {
    let text = "2 replicas of shop_db would write to the protected volume shop_data";
    let two = scaled(db("db", "v1"), 2);
    let mut stopped = db("db", "v1");
    stopped.set_stopped(true);
    for between in [db("db", "v1"), scaled(db("db", "v1"), 0), stopped] {
        let mut h = swarm_with(&[db("db", "v1")]);
        h.execute(update_of(&h, &between)).unwrap();
        let write = update_of(&h, &two);
        needs(&mut h, Risk::SeveralWriters, write, text);
        assert_eq!(h.running(&id(&h, "db")).len(), 2);
    }
}

#[test]
fn replicas_that_are_declared_or_share_no_written_volume_need_no_word() {
    let edited = |edit: fn(&mut model::container::Mount)| {
        changed(&db("db", "v1"), |it| edit(&mut it.container.mounts[0]))
    };
    for first in [
        scaled(db("db", "v1"), 2),
        with(db("db", "v1"), ACCEPTED_LABEL, "files,several-writers"),
        without(db("db", "v1"), PROTECTED_LABEL),
        edited(|it| it.read_only = true),
        edited(|it| it.source = "shop_data{{.Task.Slot}}".into()),
    ] {
        let mut h = swarm_with(std::slice::from_ref(&first));
        for replicas in [0, 3] {
            let write = update_of(&h, &scaled(first.clone(), replicas));
            h.execute(write).unwrap();
        }
    }
    let mut h = swarm_with(&[db("db", "v1")]);
    deploy(&mut h, &[scaled(db("db", "v1"), 2)], &[]);
}

#[test]
fn a_rollback_switches_a_protected_volume_only_if_that_is_accepted() {
    let text = "switch /data of service shop_db from volume shop_new to volume shop_data";
    let next = changed(&db("db", "v2"), |it| {
        it.container.mounts[0].source = "shop_new".into();
    });
    let writes: [fn(&Harness) -> Write; 2] = [
        |h| rollback_of(h, "db"),
        |h| request(h, StackAction::Rollback(1)),
    ];
    for write in writes {
        let mut h = swarm_with(&[db("db", "v1")]);
        deploy(&mut h, std::slice::from_ref(&next), &[]);
        dry_run(&h, request(&h, StackAction::RollbackCode(1))).unwrap();
        let write = write(&h);
        needs(&mut h, Risk::OtherVolumes, write, text);
        assert_eq!(images(&h), "db=v1");
    }
}

#[test]
fn a_rollback_ends_no_protection_unasked() {
    let anonymous = changed(&db("db", "v1"), |it| it.container.mounts[0].source.clear());
    for first in [anonymous, app("db", "v1")] {
        let mut h = swarm_with(&[first]);
        deploy(&mut h, &[db("db", "v2")], &[]);
        let write = rollback_of(&h, "db");
        needs(
            &mut h,
            Risk::OtherVolumes,
            write,
            "this rollback would take",
        );
    }
}
