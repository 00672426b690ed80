//! The backups of volumes. The conditions here keep a stale decision or report from starting a second writer of a
//! repository, or from recording a backup that was not made.
//!
//! A run ends with its claim, when a move of the claim stops waiting, when its node is removed, and when its destination is
//! gone. So a run always has the claim's present node and an active destination. No change here alters a version.

use super::Run;
use crate::guard::ensure;
use crate::object::Stored;
use crate::since;
use model::volume::backup::{
    self as volume_backup, ClaimBackups, Destination, Failure, Phase, Policy, Progress, RunError,
    Saved, VolumeBackupChange,
};
use model::{BackupRunId, Claim, ClaimState, Cluster, Intent, NodeId, Refusal};
use std::sync::Arc;

/// The bytes of the ID of restic's snapshot: a SHA-256 in hexadecimal.
const MAX_BACKUP_ID_BYTES: usize = 64;

impl Run<'_> {
    pub(super) fn change_volume_backups(
        &mut self,
        change: &VolumeBackupChange,
    ) -> Result<(), Refusal> {
        match change {
            // The swarm's own backups would keep a key that no longer matches the destination's passphrase.
            VolumeBackupChange::SetDestination(_) if self.tables.known_cluster()?.backups.use_destination() => {
                Err(Refusal::NotNow(
                    "the swarm's state is saved to the destination too: change both with 'starling backup set'".into(),
                ))
            }
            VolumeBackupChange::SetDestination(destination) => self.set_destination(Some(destination)),
            VolumeBackupChange::RemoveDestination => self.set_destination(None),
            VolumeBackupChange::Request(volume) => {
                let (claim, now) = (self.known_claim(volume)?, self.at);
                self.ensure_active_destination()?;
                if claim.state == ClaimState::New {
                    return Err(Refusal::NotNow(format!(
                        "volume {volume} has not been created: wait until its task has started"
                    )));
                }
                self.write_backups(claim, |it| it.requested = it.requested.or(Some(now)));
                Ok(())
            }
            VolumeBackupChange::Cancel(volume) => {
                let (claim, now) = (self.known_claim(volume)?, self.at);
                let is_requested = claim.backups.iter().any(|it| it.requested.is_some() || it.checks.is_requested);
                if !is_requested && claim.backup_run().is_none() {
                    return Err(Refusal::NotNow(format!(
                        "volume {volume} has no backup that is requested or in progress"
                    )));
                }
                self.write_backups(claim, |backups| {
(backups.requested, backups.checks.is_requested) = (None, false);
                    backups.end_run(None, Some(RunError::Canceled), now);
                });
                Ok(())
            }
            VolumeBackupChange::Checked { volume, damage } => {
                let claim = self.known_claim(volume)?;
                self.write_backups(claim, |it| it.set_damage(damage.as_deref()));
                Ok(())
            }
            VolumeBackupChange::RequestCheck(volume) => {
                let claim = self.known_claim(volume)?;
                self.ensure_active_destination()?;
                ensure(has_backup(&claim), "the volume has no backup to check")?;
                self.write_backups(claim, |it| it.checks.is_requested = true);
                Ok(())
            }
            VolumeBackupChange::Reviewed { volume, backup } => {
                let claim = self.known_claim(volume)?;
                self.write_backups(claim, |it| it.review(backup));
                Ok(())
            }
            VolumeBackupChange::EndCheck { id, volume, outcome } => {
                let ((claim, run), now) = (self.known_run(id, volume)?, self.at);
                ensure(run.phase == Phase::Checking, "that run is not a check")?;
                self.write_backups(claim, |it| it.end_check(outcome, now));
                Ok(())
            }
            VolumeBackupChange::SetPolicy { volume, policy } => self.set_policy(volume, policy),
            VolumeBackupChange::Begin { id, volumes, phase } => self.begin_run(id, volumes, *phase),
            VolumeBackupChange::Advance {
                id,
                volume,
                phase,
                progress,
            } => self.advance_run(id, volume, *phase, *progress),
            VolumeBackupChange::End {
                id,
                volume,
                saved,
                error,
            } => self.end_run(id, volume, saved.as_ref(), error.clone()),
            VolumeBackupChange::ImagesSaved { images, error } => {
                self.ensure_active_destination()?;
                let mut cluster = Cluster::clone(&*self.tables.known_cluster()?);
                let state = &mut cluster.volume_backups;
                let last = state.images_failure.as_ref();
                let error = error.clone().map(RunError::Failed);
                state.images_failure = Failure::after(last, BackupRunId::default(), self.at, error);
                state.images.clone_from(images);
                self.put(cluster);
                Ok(())
            }
        }
    }

    pub(super) fn set_destination(&mut self, new: Option<&Destination>) -> Result<(), Refusal> {
        let mut cluster = Cluster::clone(&*self.tables.known_cluster()?);
        let state = &mut cluster.volume_backups;
        let old = std::mem::replace(&mut state.destination, new.cloned());
        let is_elsewhere = match (&old, new) {
            (None, None) => return Err(no_destination()),
            (Some(old), Some(new)) => !new.has_repositories_of(old),
            (None, Some(_)) => true,
            (Some(_), None) => false,
        };
        if is_elsewhere {
            (state.images, state.images_failure) = Default::default();
        }
        let (is_active, now) = (state.active_destination().is_some(), self.at);
        // A restored swarm has a backup, namely the one that it came from. In a clone, that backup belongs to the original.
        let is_restored = cluster.backups.recovery.is_some() && old.iter().any(|it| !it.paused);
        cluster.backups.predates_destination |= (cluster.backups.last_good.is_some()
            || is_restored)
            && old.as_ref() != new
            && self.format >= since::FORMER_DESTINATIONS;
        if new.is_none() && cluster.backups.use_destination() {
            let backups = &mut cluster.backups;
            (backups.schedule, backups.due, backups.last_run) = Default::default();
            // The schedule is gone, and the last backup of the state is still in the destination that it names.
            backups.predates_destination = false;
        }
        self.put(cluster);
        for claim in self.claims_with_backups() {
            self.write_backups(claim, |backups| {
                if is_elsewhere || !is_active {
                    backups.run.take_if(|run| run.phase == Phase::Checking);
                    backups.checks = Default::default();
                }
                if is_elsewhere {
                    // The recorded outcomes concern the former repositories, so they are cleared and a first backup is
                    // due now.
                    (backups.last_good, backups.failure) = (None, None);
                    backups.damage = None;
                    backups.scheduled_since = backups.scheduled_since.map(|_| now);
                }
                if is_elsewhere || !is_active {
                    // The text is part of the replicated state, so all versions must write the same.
                    backups.end_run(
                        None,
                        Some("the target of backups was changed or removed".into()),
                        now,
                    );
                }
                backups.requested = backups.requested.filter(|_| is_active);
            });
        }
        Ok(())
    }

    fn set_policy(&mut self, volume: &str, policy: &Policy) -> Result<(), Refusal> {
        let (claim, now) = (self.known_claim(volume)?, self.at);
        self.write_backups(claim, |backups| {
            backups.scheduled_since = policy.every.map(|_| backups.scheduled_since.unwrap_or(now));
            backups.set_policy(policy.clone());
        });
        Ok(())
    }

    fn begin_run(
        &mut self,
        id: &BackupRunId,
        volumes: &[String],
        phase: Phase,
    ) -> Result<(), Refusal> {
        self.ensure_active_destination()?;
        ensure(
            matches!(phase, Phase::Preparing | Phase::Snapshot | Phase::Checking),
            "a backup cannot begin in that phase",
        )?;
        let first = volumes.first();
        let first = first.ok_or(Refusal::Invariant("a backup needs a volume"))?;
        let node = self.known_claim(first)?.node;
        for volume in volumes {
            let claim = self.known_claim(volume)?;
            ensure(claim.node == node, "the volumes of a backup need one node")?;
            // Only the leader waits for a failover. A log of 0.4.0 may have this entry during one.
            let is_tolerated = claim.failing_over().is_some() && claim.backup_run().is_none();
            ensure(
                claim.allows(Intent::Backup) || is_tolerated,
                "the volume is being moved, or is already being backed up",
            )?;
            ensure(
                claim.state != ClaimState::New,
                "the volume has not been created",
            )?;
            let run = volume_backup::Run {
                id: id.clone(),
                node: node.clone(),
                began: self.at,
                stops: phase == Phase::Preparing,
                phase,
                progress: Progress::default(),
                since: self.at,
            };
            if phase == Phase::Checking {
                ensure(has_backup(&claim), "the volume has no backup to check")?;
                self.write_backups(claim, |backups| {
                    (backups.run, backups.checks.is_requested) = (Some(run), false)
                });
            } else {
                self.write_backups(claim, |it| (it.run, it.requested) = (Some(run), None));
            }
        }
        Ok(())
    }

    fn advance_run(
        &mut self,
        id: &BackupRunId,
        volume: &str,
        phase: Phase,
        progress: Progress,
    ) -> Result<(), Refusal> {
        let (claim, mut run) = self.known_run(id, volume)?;
        ensure(phase >= run.phase, "the phase of a backup cannot go back")?;
        ensure(
            (phase == Phase::Checking) == (run.phase == Phase::Checking),
            "a backup cannot become a check",
        )?;
        ensure(
            (phase, progress) != (run.phase, run.progress),
            "the backup has not progressed",
        )?;
        if phase >= Phase::Snapshot {
            self.ensure_tasks_have_stopped(&claim, &run)?;
        }
        (run.phase, run.progress, run.since) = (phase, progress, self.at);
        self.write_backups(claim, |it| it.run = Some(run));
        Ok(())
    }

    fn end_run(
        &mut self,
        id: &BackupRunId,
        volume: &str,
        saved: Option<&Saved>,
        error: Option<RunError>,
    ) -> Result<(), Refusal> {
        let ((claim, run), now) = (self.known_run(id, volume)?, self.at);
        match saved {
            Some(saved) => {
                ensure(run.phase != Phase::Checking, "a check makes no backup")?;
                ensure(
                    (1..=MAX_BACKUP_ID_BYTES).contains(&saved.id.len()),
                    "the ID of the backup is empty or too long",
                )?;
                self.ensure_tasks_have_stopped(&claim, &run)?;
            }
            None => ensure(error.is_some(), "a run ends with a backup or an error")?,
        }
        self.write_backups(claim, |it| it.end_run(saved.cloned(), error, now));
        Ok(())
    }

    /// Fails the runs of a node that is removed.
    pub(super) fn end_runs_on(&mut self, node: &NodeId) {
        let (claims, now) = (self.claims_with_backups(), self.at);
        for claim in claims.into_iter().filter(|it| it.node == *node) {
            self.write_backups(claim, |backups| {
                backups.end_run(None, Some("its node was removed".into()), now)
            });
        }
    }

    /// Refuses a step while tasks that must stop for the snapshot still run. A run that only pauses the writers
    /// always passes, because it begins in [`Phase::Snapshot`].
    fn ensure_tasks_have_stopped(
        &self,
        claim: &Claim,
        run: &volume_backup::Run,
    ) -> Result<(), Refusal> {
        let is_stopping = run.phase == Phase::Stopping;
        ensure(
            run.phase >= Phase::Snapshot || (is_stopping && !self.tables.is_in_use(claim)),
            "the tasks have not stopped for the backup",
        )
    }

    fn ensure_active_destination(&self) -> Result<(), Refusal> {
        match &self.tables.known_cluster()?.volume_backups.destination {
            None => Err(no_destination()),
            Some(destination) if destination.paused => Err(Refusal::NotNow(
                "the destination of backups belongs to the swarm that this one is a clone of: set another with 'starling backup set'".into(),
            )),
            Some(_) => Ok(()),
        }
    }

    fn known_run(
        &self,
        id: &BackupRunId,
        volume: &str,
    ) -> Result<(Claim, volume_backup::Run), Refusal> {
        let claim = self.known_claim(volume)?;
        let run = claim.backup_run().filter(|it| it.id == *id).cloned();
        let run = run.ok_or(Refusal::Invariant("that run of a backup has ended"))?;
        Ok((claim, run))
    }

    fn claims_with_backups(&self) -> Vec<Claim> {
        let claims = self.tables.claims.values();
        let claims = claims.filter(|it| it.backups.is_some());
        claims.map(|it| Claim::clone(it)).collect()
    }

    /// Changes the claim's backups. Unlike `put`, this does not update `Meta::changed`. After a restore, that field tells
    /// whether a claim is still as in the swarm's backup, and backing up the volume does not prove that it has not moved since.
    fn write_backups(&mut self, mut claim: Claim, write: impl FnOnce(&mut ClaimBackups)) {
        let old = claim.backups.clone();
        let backups = claim.backups.get_or_insert_default();
        write(backups);
        if self.format >= since::SCHEDULED_CHECKS {
            backups.schedule_checks(self.at);
        }
        if claim.backups != old {
            let event = Claim::set(self.tables, claim.volume.clone(), Some(Arc::new(claim)));
            self.events.push(event);
        }
    }
}

fn has_backup(claim: &Claim) -> bool {
    claim.backups.iter().any(|it| it.last_good.is_some())
}

fn no_destination() -> Refusal {
    Refusal::NotNow(
        "backups of volumes have no destination: set one with 'starling backup set'".into(),
    )
}
