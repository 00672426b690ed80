//! Changes to the schedule of backups, and the steps of a recovery. Neither changes the cluster's version, so they never
//! make a client's `swarm update` fail.

use super::Run;
use crate::guard::{ensure, exists, not_found};
use crate::{AddressOwner, Store};
use model::backup::{BackupChange, Recovery, RecoveryChange, Schedule};
use model::{Cluster, Refusal, ServiceId, Task};

impl Store {
    /// Present if this cluster was restored from a backup.
    pub fn recovery(&self) -> Option<&Recovery> {
        self.cluster()?.backups.recovery.as_ref()
    }

    /// Whether the service is in [`Recovery::frozen`].
    pub fn is_frozen(&self, service: &ServiceId) -> bool {
        self.recovery()
            .is_some_and(|recovery| recovery.frozen.contains_key(service))
    }
}

impl Run<'_> {
    pub(super) fn change_backups(&mut self, change: &BackupChange) -> Result<(), Refusal> {
        if let BackupChange::SetUp(setup) = change {
            self.set_destination(Some(&setup.destination))?;
        }
        let old = self.tables.known_cluster()?;
        let mut cluster = Cluster::clone(&old);
        let backups = &mut cluster.backups;
        let none = || not_found("backup", "schedule");
        match change {
            BackupChange::SetSchedule(schedule) => {
                backups.schedule = Some(schedule.as_ref().clone());
                (backups.due, backups.last_run) = (self.at, None);
            }
            BackupChange::SetUp(setup) => {
                backups.schedule = Some(Schedule {
                    every: setup.every,
                    state_key: setup.state_key.clone(),
                    ..Schedule::default()
                });
                (backups.due, backups.last_run) = (self.at, None);
            }
            BackupChange::Deployed => {
                backups.schedule.as_ref().ok_or_else(none)?;
                backups.due = backups.due.min(self.at);
            }
            BackupChange::RemoveSchedule => {
                backups.schedule.take().ok_or_else(none)?;
                (backups.due, backups.last_run) = Default::default();
            }
            BackupChange::RunNow => {
                backups.schedule.as_mut().ok_or_else(none)?.paused = false;
                backups.due = self.at;
            }
            BackupChange::Ran(run) => {
                let schedule = backups.schedule.as_ref().ok_or_else(none)?;
                ensure(run.due == backups.due, "this backup is not due any more")?;
                backups.due = schedule.due_after(run);
                if !run.file.is_empty() {
                    backups.note_good(self.at);
                    backups.saved_specs = run.specs;
                }
                backups.last_run = Some(run.clone());
            }
            BackupChange::Saved => backups.note_good(self.at),
        }
        self.put(cluster);
        Ok(())
    }

    pub(super) fn change_recovery(&mut self, change: &RecoveryChange) -> Result<(), Refusal> {
        match change {
            RecoveryChange::AdoptTask(task) => self.adopt_task(task),
            RecoveryChange::Freeze(service, why) => {
                self.tables.known_service(service)?;
                self.write_recovery(|it| drop(it.frozen.insert(service.clone(), why.clone())))
            }
            RecoveryChange::Heard(node) => self.write_recovery(|it| {
                it.unheard.remove(node);
            }),
            RecoveryChange::EndWait => self.write_recovery(|it| it.awaited.clear()),
        }
    }

    /// Ends the freeze of a service, if it has one.
    pub(super) fn unfreeze(&mut self, service: &ServiceId) -> Result<(), Refusal> {
        match self.is_frozen(service) {
            true => self.write_recovery(|it| drop(it.frozen.remove(service))),
            false => Ok(()),
        }
    }

    pub(super) fn is_frozen(&self, service: &ServiceId) -> bool {
        let cluster = self.tables.cluster();
        let recovery = cluster.and_then(|cluster| cluster.backups.recovery.as_ref());
        recovery.is_some_and(|it| it.frozen.contains_key(service))
    }

    fn write_recovery(&mut self, write: impl FnOnce(&mut Recovery)) -> Result<(), Refusal> {
        let old = self.tables.known_cluster()?;
        let mut cluster = Cluster::clone(&old);
        let recovery = cluster.backups.recovery.as_mut();
        write(recovery.ok_or(Refusal::Invariant("the cluster was not restored"))?);
        self.put(cluster);
        Ok(())
    }

    fn adopt_task(&mut self, task: &Task) -> Result<(), Refusal> {
        if self.tables.known_task(&task.id).is_ok() {
            return Err(exists("task", task.id.as_str()));
        }
        self.tables.known_service(&task.service)?;
        let node = task.placed_on();
        let node = node.ok_or(Refusal::Invariant("an adopted task must have a node"))?;
        self.tables.known_node(node)?;
        let owner = AddressOwner::Task(task.id.clone());
        self.tables.addresses_are_free(&task.attachments, &owner)?;
        self.put(Task {
            meta: self.new_meta(),
            ..task.clone()
        });
        self.tables
            .slot_is_not_crowded(&task.service, &task.slot_key())
    }
}
