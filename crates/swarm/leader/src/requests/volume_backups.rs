//! Requests about backups of volumes, and the labels of services that ask for them.

use super::moves::known_claim;
use super::{Planned, RequestContext, invalid, precondition};
use crate::volumes::backups::{check_obstacle, images, refusal};
use model::actor::UserRole;
use model::backup::{BackupChange, Schedule};
use model::control::Written;
use model::volume::backup::{IMAGES_REPOSITORY, VolumeBackupChange};
use model::{Change, ServiceSpec};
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
        VolumeBackupChange::Checked { volume, damage } if volume == IMAGES_REPOSITORY => {
            // A failure also makes the next attempt due, which stores again what is lost.
            let images = view.cluster().map(|it| it.volume_backups.images.clone());
            let result = images::result(images.unwrap_or_default(), damage.clone());
            return Ok((vec![result], Written::Done));
        }
        VolumeBackupChange::RequestCheck(volume) => {
            if let Some(why) =
                check_obstacle(view, known_claim(view, volume, "checked")?, context.now)
            {
                return precondition(why);
            }
        }
        _ if change.is_for_clients() => {}
        _ => return invalid("only the leader records the policies and the steps of backups"),
    }
    let run_now = outdates_backups(view, &change).then_some(Change::Backup(BackupChange::RunNow));
    let changes = [Change::VolumeBackups(change)].into_iter().chain(run_now);
    Ok((changes.collect(), Written::Done))
}
