//! Requests about backups of volumes, and the labels of services that ask for them.

use super::moves::known_claim;
use super::{Planned, Rejected, RequestContext, ensure_managers_have, invalid, precondition};
use crate::volumes::backups::{check_obstacle, images, refusal};
use model::actor::UserRole;
use model::backup::{BackupChange, S3Access, Schedule};
use model::control::Written;
use model::volume::backup::{Destination, IMAGES_REPOSITORY, VolumeBackupChange};
use model::volume::labels::is_volume_label;
use model::{Change, Feature, ServiceSpec, validate};
use std::sync::Arc;
use store::Store;

/// Replaces the tasks when `sync` is added or removed, because a container gets or leaves its volumes' servers only at its
/// start. A scheduled job would take that as a request for a run.
pub(super) fn restart_for_sync(old: &ServiceSpec, spec: &mut Arc<ServiceSpec>) {
    let differs = old.labels.volumes().is_sync() != spec.labels.volumes().is_sync();
    if differs && spec.schedule.is_none() && old.task.force_update == spec.task.force_update {
        Arc::make_mut(&mut Arc::make_mut(spec).task).force_update =
            old.task.force_update.wrapping_add(1);
    }
}

/// Checks a spec's labels for volumes. A label that one of the `stored` specs already has stays allowed.
pub(super) fn check_labels(
    context: &RequestContext<'_>,
    spec: &ServiceSpec,
    stored: &[&ServiceSpec],
) -> Result<(), Rejected> {
    validate::backup_labels(spec, stored)?;
    let view = context.view;
    let mut standbys = spec.labels.volumes().standbys.iter().flatten();
    let mut ours = spec.labels.iter().filter(|(key, _)| is_volume_label(key));
    match ours.any(|(key, value)| stored.iter().all(|it| it.labels.get(key) != Some(value))) {
        true if (spec.labels.volumes().backups.iter().flatten()).any(|it| it.is_auto) => {
            ensure_managers_have(view, Feature::AutoBackups)?;
            super::networks::ensure_all_nodes_have(context, Feature::AutoBackups)
        }
        true if spec.labels.volumes().tracks_writes => {
            ensure_managers_have(view, Feature::TrackedWrites)?;
            super::networks::ensure_all_nodes_have(context, Feature::TrackedWrites)
        }
        true if standbys.any(|it| it.has_failover_options()) => {
            ensure_managers_have(view, Feature::FailoverOptions)?;
            super::networks::ensure_all_nodes_have(context, Feature::FailoverOptions)
        }
        true if spec.labels.volumes().is_sync() => {
            ensure_managers_have(view, Feature::SyncStandbys)
        }
        true if spec
            .labels
            .volumes()
            .backups
            .iter()
            .flatten()
            .any(|policy| policy.has_guards()) =>
        {
            ensure_managers_have(view, Feature::BackupGuards)
        }
        true => ensure_managers_have(view, Feature::VolumeBackups),
        false => Ok(()),
    }
}

/// Refuses an endpoint with the placeholder for the bucket while older nodes remain. They would take it for a part of
/// the host name.
fn check_endpoint(context: &RequestContext<'_>, s3: Option<&S3Access>) -> Result<(), Rejected> {
    match s3.is_some_and(|it| it.endpoint.contains(S3Access::BUCKET_HOST)) {
        true => super::networks::ensure_all_nodes_have(context, Feature::BucketHosts),
        false => Ok(()),
    }
}

fn check_destination(
    context: &RequestContext<'_>,
    destination: &Destination,
) -> Result<(), Rejected> {
    if !destination.wrapping_key.0.is_empty() {
        ensure_managers_have(context.view, Feature::NewPassphrase)?;
    }
    check_endpoint(context, destination.location.s3.as_ref())
}

/// A change to the backups of the swarm itself.
pub(super) fn write_of_swarm(context: &RequestContext<'_>, change: BackupChange) -> Planned {
    match &change {
        BackupChange::SetSchedule(schedule) => check_endpoint(context, schedule.s3.as_ref())?,
        BackupChange::SetUp(setup) => {
            ensure_managers_have(context.view, Feature::StateInDestination)?;
            check_destination(context, &setup.destination)?;
            let schedule = context
                .view
                .cluster()
                .and_then(|it| it.backups.schedule.as_ref());
            // A paused schedule belongs to the swarm that this one is a clone of, and may be replaced.
            if schedule.is_some_and(|it| !it.uses_destination() && !it.paused) {
                return precondition(
                    "the swarm's state has a schedule with keys of age: remove it with 'starling swarm backup schedule rm', or keep it and use 'starling volume backup target set'",
                );
            }
        }
        _ => {}
    }
    Ok((vec![Change::Backup(change)], Written::Done))
}

/// Whether the change makes a scheduled backup of the swarm's state due now. A restore takes the destination and its
/// credentials from that backup, so it must have the new ones.
fn outdates_backups(view: &Store, change: &VolumeBackupChange) -> bool {
    let new = match change {
        VolumeBackupChange::SetDestination(destination) => Some(&**destination),
        VolumeBackupChange::RemoveDestination => None,
        _ => return false,
    };
    view.cluster().is_some_and(|cluster| {
        let goes_on = |schedule: &Schedule| !schedule.paused && !schedule.uses_destination();
        cluster.volume_backups.destination.as_ref() != new
            && cluster.backups.schedule.iter().any(goes_on)
    })
}

pub(super) fn write(context: &RequestContext<'_>, change: VolumeBackupChange) -> Planned {
    let view = context.view;
    ensure_managers_have(view, Feature::VolumeBackups)?;
    match &change {
        VolumeBackupChange::Request(volume) => {
            let claim = known_claim(view, volume, "backed up")?;
            if context.grant.role == UserRole::Deployer && view.has_disposable_data(claim) {
                return precondition(format!(
                    "volume {volume} belongs to a disposable stack, which gets no backups: ask an admin"
                ));
            }
            if let Some(why) = refusal(view, claim) {
                return precondition(why);
            }
        }
        VolumeBackupChange::Cancel(volume) => {
            let backups = known_claim(view, volume, "backed up")?.backups.as_ref();
            if backups.is_none_or(|backups| {
                backups.run.is_none() && backups.requested.is_none() && !backups.checks.is_requested
            }) {
                return precondition(format!("volume {volume} is not being backed up"));
            }
        }
        VolumeBackupChange::SetDestination(it) => check_destination(context, it)?,
        VolumeBackupChange::Checked { volume, damage } if volume == IMAGES_REPOSITORY => {
            // A failure also makes the next attempt due, which stores again what is lost.
            let images = view.cluster().map(|it| it.volume_backups.images.clone());
            let result = images::result(images.unwrap_or_default(), damage.clone());
            return Ok((vec![result], Written::Done));
        }
        VolumeBackupChange::Checked { .. } => ensure_managers_have(view, Feature::BackupChecks)?,
        VolumeBackupChange::RequestCheck(volume) => {
            ensure_managers_have(view, Feature::BackupGuards)?;
            if let Some(why) =
                check_obstacle(view, known_claim(view, volume, "checked")?, context.now)
            {
                return precondition(why);
            }
        }
        VolumeBackupChange::Reviewed { .. } => ensure_managers_have(view, Feature::BackupGuards)?,
        _ if change.is_for_clients() => {}
        _ => return invalid("only the leader records the policies and the steps of backups"),
    }
    let run_now = outdates_backups(view, &change).then_some(Change::Backup(BackupChange::RunNow));
    let changes = [Change::VolumeBackups(change)].into_iter().chain(run_now);
    Ok((changes.collect(), Written::Done))
}
