//! Backups of volumes: their state and changes, the orders and the reports.

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::{OmitDefault, OrDefault, Required, Rule};
use crate::pb::volume_backups::{self as pb, report};
use crate::pb::{log, objects};
use model::Claim;
use model::volume::backup::{
    Access, CheckOutcome, CheckPolicy, CheckedVolume, Checks, ClaimBackups, Destination, Failure,
    Location, News, Order, Policy, Progress, Report, Retention, Run, RunError, Saved, Share,
    SnapshotOptions, Stretch, VolumeBackupChange, VolumeBackups,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const LOCATION: Required = Required("the location of backups");
const POLICY: Required = Required("the policy of backups");
const SNAPSHOT: Required = Required("the options of a snapshot");

/// The error by which the released formats tell a run that was canceled.
const CANCELED: &str = "the backup was canceled";

/// The text by which the released formats know an error. It is never empty, because that means success.
pub fn write_error(error: &RunError) -> String {
    match error {
        RunError::Canceled => CANCELED.into(),
        RunError::Failed(why) => write_reason(why),
    }
}

/// The error that a text of the released formats stands for.
pub fn read_error(text: String) -> RunError {
    match text == CANCELED {
        true => RunError::Canceled,
        false => RunError::Failed(text),
    }
}

fn write_reason(why: &str) -> String {
    if why.is_empty() {
        "no reason is known"
    } else {
        why
    }
    .into()
}

/// A value that the released formats have as a text, which is empty for none.
struct AsText;

impl Rule<Option<String>, String> for AsText {
    fn write(self, value: &Option<String>) -> String {
        value.as_deref().map(write_reason).unwrap_or_default()
    }
    fn read(self, text: String) -> Result<Option<String>, DecodeError> {
        Ok((!text.is_empty()).then_some(text))
    }
}

impl Rule<Option<RunError>, String> for AsText {
    fn write(self, value: &Option<RunError>) -> String {
        value.as_ref().map(write_error).unwrap_or_default()
    }
    fn read(self, text: String) -> Result<Option<RunError>, DecodeError> {
        Ok((!text.is_empty()).then(|| read_error(text)))
    }
}

impl Wire<String> for RunError {
    fn to_wire(&self) -> String {
        write_error(self)
    }
    fn from_wire(text: String) -> Result<Self, DecodeError> {
        Ok(read_error(text))
    }
}

impl Wire<objects::CheckOutcome> for CheckOutcome {
    fn to_wire(&self) -> objects::CheckOutcome {
        let (error, is_damaged, is_restored) = match self {
            CheckOutcome::Passed { is_restored } => (String::new(), false, *is_restored),
            CheckOutcome::NotPassed(error) => (write_error(error), false, false),
            CheckOutcome::Damaged(why) => (write_reason(why), true, false),
        };
        objects::CheckOutcome {
            error,
            is_damaged,
            is_restored,
        }
    }
    fn from_wire(sent: objects::CheckOutcome) -> Result<Self, DecodeError> {
        let objects::CheckOutcome {
            error,
            is_damaged,
            is_restored,
        } = sent;
        Ok(match (error.is_empty(), is_damaged) {
            (true, _) => CheckOutcome::Passed { is_restored },
            (false, true) => CheckOutcome::Damaged(error),
            (false, false) => CheckOutcome::NotPassed(read_error(error)),
        })
    }
}

messages! {
    VolumeBackups = objects::VolumeBackups { destination = target, images, images_failure }
    Destination = objects::BackupTarget { location: LOCATION, salt, key, wrapping_key, paused, keeps_versions }
    Location = objects::BackupLocation { destination, s3 }
    ClaimBackups = objects::ClaimBackups { policy: POLICY, scheduled_since, requested, run, last_good, failure, damage: AsText, checks: OmitDefault }
    Checks = objects::BackupChecks { since, is_requested, passed, restored, passes, attempts, attempted, error: AsText }
    CheckPolicy = objects::CheckPolicy { every, percent, command, service }
    CheckedVolume = pb::CheckedVolume { name, backup, share: OrDefault }
    Share = pb::Share { first, percent, limit }
    Policy = objects::VolumeBackupPolicy { every, is_auto, retention: OrDefault, snapshot: SNAPSHOT, check: OmitDefault }
    Retention = objects::Retention { last, hourly, daily, weekly, monthly, yearly, within, max_shrink }
    SnapshotOptions = objects::SnapshotOptions { stop, max_pause, before, before_service }
    Run = objects::VolumeBackupRun { id, node, began, stops, phase, progress: OrDefault, since }
    Progress = objects::BackupProgress { bytes = done, total, steps }
    Saved = objects::SavedBackup { run, id, at, bytes = size, added, pause, shrunk_from: AsText, stretch, is_first }
    Stretch = objects::BackupStretch { every, by }
    Failure = objects::BackupFailure { run, at, count, error }
    Access = pb::Access { location: LOCATION, name, master_key, key_file }
    Report = pb::Report { id, volume, news: Required("the news of a backup") }
}

wrappers! {
    VolumeBackupChange = log::VolumeBackupChange { change: Required("a change of the backups of volumes") }
    Order = pb::Order { kind: Required("the order for a backup") }
}

oneof! {
    VolumeBackupChange = log::volume_backup_change::Change;
    messages {
        Checked = Checked(log::BackupsChecked) { volume, damage: AsText }
        SetPolicy = SetPolicy(log::SetBackupPolicy) { volume, policy: POLICY }
        Begin = Begin(log::BeginBackup) { id, volumes, phase }
        Advance = Advance(log::AdvanceBackup) { id, volume, phase, progress: OrDefault }
        End = End(log::EndBackup) { id, volume, saved, error: AsText }
        EndCheck = EndCheck(log::EndCheck) { id, volume, outcome: Required("the outcome of a check") }
        Reviewed = Reviewed(log::BackupReviewed) { volume, backup }
        ImagesSaved = ImagesSaved(log::ImagesSaved) { images, error: AsText }
    }
    values { SetDestination.0 = SetTarget, Request.0 = Request, Cancel.0 = Cancel, RequestCheck.0 = RequestCheck }
    units { RemoveDestination = RemoveTarget(true) }
}

oneof! {
    Order = pb::order::Kind;
    messages {
        Volumes = Volumes(pb::VolumesOrder) { id, volumes, snapshot: SNAPSHOT, may_snapshot, may_skip, reads_back }
        Check = Check(pb::CheckOrder) { id, volumes, policy: OrDefault }
        Images = Images(pb::ImagesOrder) { id, images }
    }
}

impl Wire<report::News> for News {
    fn to_wire(&self) -> report::News {
        match self {
            News::Progress(phase, progress) => report::News::Working(pb::Working {
                phase: phase.to_wire(),
                progress: Some(progress.to_wire()),
            }),
            News::Ended { saved, error } => report::News::Ended(pb::Ended {
                saved: saved.to_wire(),
                error: AsText.write(error),
            }),
            News::Checked(outcome) => report::News::Checked(outcome.to_wire()),
            News::Images { images, error } => report::News::Images(pb::ImagesEnded {
                images: images.to_wire(),
                error: AsText.write(error),
            }),
        }
    }
    fn from_wire(news: report::News) -> Result<Self, DecodeError> {
        Ok(match news {
            report::News::Working(it) => {
                News::Progress(Wire::from_wire(it.phase)?, OrDefault.read(it.progress)?)
            }
            report::News::Ended(it) => News::Ended {
                saved: Wire::from_wire(it.saved)?,
                error: AsText.read(it.error)?,
            },
            report::News::Checked(it) => News::Checked(Wire::from_wire(it)?),
            report::News::Images(it) => News::Images {
                images: Wire::from_wire(it.images)?,
                error: AsText.read(it.error)?,
            },
        })
    }
}

impl Wire<pb::OrderedVolume> for (Arc<Claim>, Retention) {
    fn to_wire(&self) -> pb::OrderedVolume {
        pb::OrderedVolume {
            claim: Some(self.0.to_wire()),
            retention: Some(self.1.to_wire()),
        }
    }
    fn from_wire(volume: pb::OrderedVolume) -> Result<Self, DecodeError> {
        let claim = Required("the claim of a backup").read(volume.claim)?;
        Ok((claim, OrDefault.read(volume.retention)?))
    }
}

impl Wire<BTreeMap<String, pb::Access>> for BTreeMap<String, Access> {
    fn to_wire(&self) -> BTreeMap<String, pb::Access> {
        let entries = self.iter().map(|(name, it)| (name.clone(), it.to_wire()));
        entries.collect()
    }
    fn from_wire(map: BTreeMap<String, pb::Access>) -> Result<Self, DecodeError> {
        let entries = map.into_iter();
        (entries.map(|(name, it)| Ok((name, Access::from_wire(it)?)))).collect()
    }
}

/// Nanoseconds, which hold 584 years.
impl Wire<u64> for Duration {
    fn to_wire(&self) -> u64 {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX)
    }
    fn from_wire(nanos: u64) -> Result<Self, DecodeError> {
        Ok(Duration::from_nanos(nanos))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_texts_of_released_versions_are_values_and_no_failure_becomes_a_success() {
        for (error, is_damaged, outcome) in [
            ("", false, CheckOutcome::Passed { is_restored: false }),
            (
                "the backup was canceled",
                false,
                CheckOutcome::NotPassed(RunError::Canceled),
            ),
            ("code 1", false, CheckOutcome::NotPassed("code 1".into())),
            ("cut", true, CheckOutcome::Damaged("cut".into())),
            (
                "no reason is known",
                true,
                CheckOutcome::Damaged("no reason is known".into()),
            ),
        ] {
            let sent = objects::CheckOutcome {
                error: error.into(),
                is_damaged,
                is_restored: false,
            };
            assert_eq!(outcome.to_wire(), sent);
            assert_eq!(CheckOutcome::from_wire(sent).unwrap(), outcome);
        }
        assert!(!AsText.write(&Some(RunError::from(""))).is_empty());
        assert!(!AsText.write(&Some(String::new())).is_empty());
        assert!(
            !CheckOutcome::Damaged(String::new())
                .to_wire()
                .error
                .is_empty()
        );
    }
}
