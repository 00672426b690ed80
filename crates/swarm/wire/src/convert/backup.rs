//! Backups and recoveries.

use super::maybe;
use crate::DecodeError;
use crate::error::need;
use crate::pb::log::{self, backup_change::Change as Backup, recovery_change::Change as Step};
use crate::pb::objects as pb;
use crate::template::{Reader, Writer};
use model::backup::{BackupChange, Backups, Recovery, RecoveryChange, Run, S3Access, Schedule};
use model::{NodeId, Timestamp};

/// Absent at the default, which older formats can then represent.
pub(super) fn write_backups(backups: &Backups) -> Option<pb::Backups> {
    (*backups != Backups::default()).then(|| pb::Backups {
        schedule: backups.schedule.as_ref().map(Into::into),
        due: backups.due.0,
        last_run: backups.last_run.as_ref().map(Into::into),
        last_good: backups.last_good.map(|at| at.0),
        predates_root: backups.predates_root,
        recovery: backups.recovery.as_ref().map(Into::into),
    })
}

impl TryFrom<pb::Backups> for Backups {
    type Error = DecodeError;
    fn try_from(backups: pb::Backups) -> Result<Self, DecodeError> {
        Ok(Backups {
            schedule: maybe(backups.schedule)?,
            due: Timestamp(backups.due),
            last_run: backups.last_run.map(Into::into),
            last_good: backups.last_good.map(Timestamp),
            predates_root: backups.predates_root,
            recovery: backups.recovery.map(Into::into),
        })
    }
}

impl From<&Schedule> for pb::BackupSchedule {
    fn from(schedule: &Schedule) -> Self {
        pb::BackupSchedule {
            every: Some(schedule.every.into()),
            keep: schedule.keep,
            recipients: schedule.recipients.clone(),
            destination: schedule.destination.clone(),
            s3: schedule.s3.clone().map(|s3| pb::S3Access {
                endpoint: s3.endpoint,
                region: s3.region,
                ca_pem: s3.ca_pem,
                access_key: s3.access_key,
                secret_key: s3.secret_key,
            }),
            paused: schedule.paused,
        }
    }
}

impl TryFrom<pb::BackupSchedule> for Schedule {
    type Error = DecodeError;
    fn try_from(schedule: pb::BackupSchedule) -> Result<Self, DecodeError> {
        Ok(Schedule {
            every: need("the interval of backups", schedule.every)?.try_into()?,
            keep: schedule.keep,
            recipients: schedule.recipients,
            destination: schedule.destination,
            s3: schedule.s3.map(|s3| S3Access {
                endpoint: s3.endpoint,
                region: s3.region,
                ca_pem: s3.ca_pem,
                access_key: s3.access_key,
                secret_key: s3.secret_key,
            }),
            paused: schedule.paused,
        })
    }
}

impl From<&Run> for pb::BackupRun {
    fn from(run: &Run) -> Self {
        pb::BackupRun {
            due: run.due.0,
            at: run.at.0,
            host: run.host.clone(),
            file: run.file.clone(),
            error: run.error.clone(),
        }
    }
}

impl From<pb::BackupRun> for Run {
    fn from(run: pb::BackupRun) -> Self {
        Run {
            due: Timestamp(run.due),
            at: Timestamp(run.at),
            host: run.host,
            file: run.file,
            error: run.error,
        }
    }
}

impl From<&Recovery> for pb::Recovery {
    fn from(recovery: &Recovery) -> Self {
        let frozen = recovery.frozen.iter();
        pb::Recovery {
            epoch: recovery.epoch,
            unheard: recovery.unheard.iter().map(NodeId::to_string).collect(),
            awaited: recovery.awaited.iter().map(NodeId::to_string).collect(),
            wait_until: recovery.wait_until.0,
            frozen: frozen
                .map(|(id, why)| (id.to_string(), why.clone()))
                .collect(),
        }
    }
}

impl From<pb::Recovery> for Recovery {
    fn from(recovery: pb::Recovery) -> Self {
        let frozen = recovery.frozen.into_iter();
        Recovery {
            epoch: recovery.epoch,
            unheard: recovery.unheard.into_iter().map(Into::into).collect(),
            awaited: recovery.awaited.into_iter().map(Into::into).collect(),
            wait_until: Timestamp(recovery.wait_until),
            frozen: frozen.map(|(id, why)| (id.into(), why)).collect(),
        }
    }
}

impl From<&BackupChange> for log::BackupChange {
    fn from(change: &BackupChange) -> Self {
        let change = Some(match change {
            BackupChange::SetSchedule(schedule) => Backup::SetSchedule(schedule.as_ref().into()),
            BackupChange::RemoveSchedule => Backup::RemoveSchedule(true),
            BackupChange::RunNow => Backup::RunNow(true),
            BackupChange::Ran(run) => Backup::Ran(run.into()),
            BackupChange::Saved => Backup::Saved(true),
        });
        log::BackupChange { change }
    }
}

impl TryFrom<log::BackupChange> for BackupChange {
    type Error = DecodeError;
    fn try_from(change: log::BackupChange) -> Result<Self, DecodeError> {
        Ok(match need("a change of backups", change.change)? {
            Backup::SetSchedule(it) => BackupChange::SetSchedule(Box::new(it.try_into()?)),
            Backup::RemoveSchedule(_) => BackupChange::RemoveSchedule,
            Backup::RunNow(_) => BackupChange::RunNow,
            Backup::Ran(run) => BackupChange::Ran(run.into()),
            Backup::Saved(_) => BackupChange::Saved,
        })
    }
}

impl From<&RecoveryChange> for log::RecoveryChange {
    fn from(change: &RecoveryChange) -> Self {
        let change = Some(match change {
            RecoveryChange::AdoptTask(task) => {
                let mut templates = Writer::default();
                let task = Some(templates.task(task));
                let templates = templates.finish();
                Step::AdoptTask(log::AdoptTask { task, templates })
            }
            RecoveryChange::Freeze(service, why) => Step::Freeze(log::FreezeService {
                service: service.to_string(),
                why: why.clone(),
            }),
            RecoveryChange::Heard(node) => Step::Heard(node.to_string()),
            RecoveryChange::EndWait => Step::EndWait(true),
        });
        log::RecoveryChange { change }
    }
}

impl TryFrom<log::RecoveryChange> for RecoveryChange {
    type Error = DecodeError;
    fn try_from(change: log::RecoveryChange) -> Result<Self, DecodeError> {
        Ok(match need("a step of a recovery", change.change)? {
            Step::AdoptTask(it) => {
                let task = Reader::new(it.templates)?.task(need("an adopted task", it.task)?)?;
                RecoveryChange::AdoptTask(Box::new(task))
            }
            Step::Freeze(it) => RecoveryChange::Freeze(it.service.into(), it.why),
            Step::Heard(node) => RecoveryChange::Heard(node.into()),
            Step::EndWait(_) => RecoveryChange::EndWait,
        })
    }
}
