//! Backups of volumes.

use super::*;
use model::volume::backup::{BACKUP_LABEL, BEFORE_LABEL, VERIFY_LABEL, VolumeBackupChange};

fn with_command(spec: &mut ServiceSpec) {
    volume(spec, "shop_data");
    spec.labels.insert(BEFORE_LABEL.into(), "dump".into());
}

fn checked(spec: &mut ServiceSpec) {
    volume(spec, "shop_data");
    task(spec).volumes_of = Some("shop".into());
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
    World::with([web(with_command)]).update(spec).unwrap();
}

#[test]
fn a_command_before_snapshots_reaches_no_task_that_exec_would_refuse() {
    let unchecked = || web(|s| volume(s, "shop_data"));
    let privileged = web(|s| container(s).privileged = true);
    for (specs, why) in [
        (vec![unchecked()], "an admin chose its volumes"),
        (vec![unchecked(), web(checked)], "an admin chose"),
        (vec![privileged, web(checked)], "is not allowed"),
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
