//! Backups of volumes.

use super::*;
use model::volume::backup::{BACKUP_LABEL, BEFORE_LABEL, VERIFY_LABEL, VolumeBackupChange};
use model::{Claim, ClaimState, TaskState, TaskStatus};

fn with_command(spec: &mut ServiceSpec) {
    volume(spec, "shop_data");
    spec.labels.insert(BEFORE_LABEL.into(), "dump".into());
}

#[test]
fn a_deployer_schedules_backups_with_a_command_in_its_own_tasks() {
    let spec = web(|s| {
        with_command(s);
        s.labels.insert(BACKUP_LABEL.into(), "every=1h".into());
    });
    World::new().create(spec.clone()).unwrap();
    World::with([web(checked)]).update(spec.clone()).unwrap();
    // An admin's command stays while the deployer changes other labels.
    let world = World::with([web(with_command)]);
    world.update(spec).unwrap();
    // Its removal runs nothing.
    world.update(web(|s| volume(s, "shop_data"))).unwrap();
}

#[test]
fn a_command_before_snapshots_reaches_no_task_that_exec_would_refuse() {
    let unchecked = || web(|s| volume(s, "shop_data"));
    let with_secret = web(|s| secret(s, "id-bank_own"));
    for (specs, why) in [
        (vec![unchecked()], "an admin chose its volumes"),
        (vec![unchecked(), web(checked)], "an admin chose"),
        (vec![privileged(), web(checked)], "is not allowed"),
        (vec![with_secret, web(checked)], "secret shop_key"),
    ] {
        let world = World::with(specs);
        refused(world.update(web(with_command)), BEFORE_LABEL);
        refused(world.update(web(with_command)), why);
        let mut verified = unchecked();
        std::sync::Arc::make_mut(&mut verified)
            .labels
            .insert(VERIFY_LABEL.into(), "env".into());
        refused(world.update(verified), VERIFY_LABEL);
    }
}

#[test]
fn only_admins_change_the_destination_or_back_up_unknown_volumes_and_nobody_records_runs() {
    let world = World::new();
    let as_root = |change| admit(&world.0, &Actor::root(), Write::VolumeBackups(change));
    for change in [
        VolumeBackupChange::SetDestination(Box::default()),
        VolumeBackupChange::RemoveDestination,
        VolumeBackupChange::Request("shop_data".into()),
        VolumeBackupChange::Cancel("shop_data".into()),
        VolumeBackupChange::RequestCheck("shop_data".into()),
    ] {
        refused(world.write(Write::VolumeBackups(change.clone())), "admin");
        as_root(change).unwrap();
    }
    let (volume, policy) = ("shop_data".into(), Default::default());
    let set = VolumeBackupChange::SetPolicy { volume, policy };
    refused(as_root(set), "only the leader");
}

#[test]
fn a_replaced_task_that_exec_would_refuse_keeps_a_command_out_until_it_has_stopped() {
    let mut world = World::with([privileged(), web(checked)]);
    let (id, desired) = ("task-shop_web".into(), DesiredState::Shutdown);
    world.apply(Change::SetDesired { id, desired });
    refused(world.update(web(with_command)), "--privileged");
    let (id, status) = (
        "task-shop_web".into(),
        TaskStatus::new(TaskState::Shutdown, Timestamp(0), ""),
    );
    world.apply(Change::SetTaskStatus { id, status });
    world.update(web(with_command)).unwrap();
}

#[test]
fn a_rollback_brings_back_no_command_with_an_admins_volumes() {
    let world = World::with([web(checked), web(with_command), web(checked)]);
    refused(world.roll_back(None), BEFORE_LABEL);
}

/// The service with the volume `shop_data` and this label.
fn labelled(key: &str, value: &str) -> Arc<ServiceSpec> {
    web(|s| {
        volume(s, "shop_data");
        s.labels.insert(key.into(), value.into());
    })
}

#[test]
fn only_a_new_label_of_volumes_confines_an_admins_service_to_its_stack() {
    let marks = |world: &World, key, value| {
        let spec = written(world.update(labelled(key, value)));
        [&spec.task.volumes_of, &spec.labels_of].map(|it| it.as_deref() == Some("shop"))
    };
    let world = World::with([labelled(BACKUP_LABEL, "every=1h")]);
    assert_eq!(marks(&world, BACKUP_LABEL, "every=2h"), [true, true]);
    assert_eq!(marks(&world, BACKUP_LABEL, "every=1h"), [false, false]);
    assert_eq!(marks(&world, "tier", "1"), [false, false]);
}

/// A world with these specs, and with volumes that belong to the stacks of the services beside them.
fn claimed(specs: Vec<Arc<ServiceSpec>>, claims: &[(&str, &str)]) -> World {
    let mut world = World::with(specs).in_cluster();
    for &(volume, service) in claims {
        let node = world.0.node(&"n1".into()).unwrap();
        let claim = Claim::with_mark(
            volume.into(),
            volume.into(),
            service,
            node,
            ClaimState::Marked,
        );
        world.apply(Change::CreateClaim(Box::new(claim)));
    }
    world
}

#[test]
fn a_deployer_sets_no_label_for_another_stacks_volume_that_an_admin_has_mounted() {
    let of_admin = labelled("tier", "1");
    let update = |old: &Arc<ServiceSpec>, owner, key| {
        claimed(vec![old.clone()], &[("shop_data", owner)]).update(labelled(key, "every=1h"))
    };
    refused(update(&of_admin, "bank_db", BACKUP_LABEL), "does not own");
    update(&of_admin, "bank_db", "tier").unwrap();
    update(&of_admin, "shop_web", BACKUP_LABEL).unwrap();
    // The mark keeps the labels from that volume.
    update(&web(checked), "bank_db", BACKUP_LABEL).unwrap();
}

#[test]
fn a_deployer_backs_up_a_volume_only_if_it_manages_all_its_users_and_owns_their_volumes() {
    let user = |stack, volumes: &[&str]| {
        service(stack, "api", |s| {
            volumes.iter().for_each(|it| volume(s, it))
        })
    };
    let mut of_admin = user("shop", &["shop_data"]);
    container(Arc::make_mut(&mut of_admin)).privileged = true;
    for (other, is_allowed) in [
        (user("shop", &["shop_data"]), true),
        (user("bank", &["shop_lent"]), true),
        (user("bank", &["shop_data"]), false),
        (user("shop", &["shop_data", "shop_lent"]), false),
        (of_admin, false),
    ] {
        let claims = [("shop_data", "shop_web"), ("shop_lent", "bank_db")];
        let world = claimed(vec![web(checked), other.clone()], &claims);
        let request = Write::VolumeBackups(VolumeBackupChange::Request("shop_data".into()));
        assert_eq!(world.write(request).is_ok(), is_allowed, "{other:?}");
    }
}
