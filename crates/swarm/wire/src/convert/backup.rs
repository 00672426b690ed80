//! Backups and recoveries.

use super::Wire;
use super::rules::Required;
use crate::DecodeError;
use crate::error::need;
use crate::pb::log::{self, recovery_change::Change as Step};
use crate::pb::objects as pb;
use crate::template::{Reader, Writer};
use model::ServiceId;
use model::backup::{
    BackupChange, Backups, Recovery, RecoveryChange, Run, S3Access, Schedule, Setup,
};
use std::collections::BTreeMap;

messages! {
    Backups = pb::Backups { schedule, due, last_run, last_good, predates_root, predates_destination = predates_target, saved_specs, recovery }
    Schedule = pb::BackupSchedule {
        every: Required("the interval of backups"), keep, recipients, destination, s3, paused, state_key,
    }
    Setup = pb::BackupSetup {
        destination = target: Required("the destination of backups"), state_key, every: Required("the interval of backups"),
    }
    S3Access = pb::S3Access { endpoint, region, ca_pem, access_key, secret_key }
    Run = pb::BackupRun { due, at, host, file, error, specs }
    Recovery = pb::Recovery { epoch, unheard, awaited, wait_until, frozen }
}

wrappers! {
    BackupChange = log::BackupChange { change: Required("a change of backups") }
    RecoveryChange = log::RecoveryChange { change: Required("a step of a recovery") }
}

oneof! {
    BackupChange = log::backup_change::Change;
    values { SetSchedule.0 = SetSchedule, Ran.0 = Ran, SetUp.0 = SetUp }
    units { RemoveSchedule = RemoveSchedule(true), RunNow = RunNow(true), Saved = Saved(true), Deployed = Deployed(true) }
}

impl Wire<BTreeMap<String, String>> for BTreeMap<ServiceId, String> {
    fn to_wire(&self) -> BTreeMap<String, String> {
        let entries = self.iter().map(|(id, why)| (id.to_wire(), why.clone()));
        entries.collect()
    }
    fn from_wire(map: BTreeMap<String, String>) -> Result<Self, DecodeError> {
        Ok(map.into_iter().map(|(id, why)| (id.into(), why)).collect())
    }
}

impl Wire<Step> for RecoveryChange {
    fn to_wire(&self) -> Step {
        match self {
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
        }
    }
    fn from_wire(step: Step) -> Result<Self, DecodeError> {
        Ok(match step {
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
