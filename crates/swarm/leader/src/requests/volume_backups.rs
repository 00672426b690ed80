//! Requests about backups of volumes, and the labels of services that ask for them.

use super::moves::known_claim;
use super::{Planned, Rejected, RequestContext, ensure_managers_have, invalid, precondition};
use crate::backups::refusal;
use model::control::Written;
use model::volume_backup::{VolumeBackupChange, is_backup_label};
use model::{Change, Feature, ServiceSpec, validate};
use store::Store;

/// Checks the labels of a spec. Those of the `stored` specs stay allowed.
pub(super) fn check_labels(
    view: &Store,
    spec: &ServiceSpec,
    stored: &[&ServiceSpec],
) -> Result<(), Rejected> {
    validate::backup_labels(spec, stored)?;
    let mut ours = spec.labels.iter().filter(|(key, _)| is_backup_label(key));
    match ours.any(|(key, value)| stored.iter().all(|it| it.labels.get(key) != Some(value))) {
        true => ensure_managers_have(view, Feature::VolumeBackups),
        false => Ok(()),
    }
}

pub(super) fn write(context: &RequestContext<'_>, change: VolumeBackupChange) -> Planned {
    let view = context.view;
    ensure_managers_have(view, Feature::VolumeBackups)?;
    match &change {
        VolumeBackupChange::Request(volume) => {
            if let Some(why) = refusal(view, known_claim(view, volume, "backed up")?) {
                return precondition(why);
            }
        }
        VolumeBackupChange::Cancel(volume) => {
            let backups = known_claim(view, volume, "backed up")?.backups.as_ref();
            if backups.is_none_or(|it| it.run.is_none() && it.requested.is_none()) {
                return precondition(format!("volume {volume} is not being backed up"));
            }
        }
        _ if change.is_for_clients() => {}
        _ => return invalid("only the leader records the policies and the steps of backups"),
    }
    Ok((vec![Change::VolumeBackups(change)], Written::Done))
}
