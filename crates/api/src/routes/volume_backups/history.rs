//! Keeps the backups that a volume leaves behind when its files are replaced. `model::volume::backup::history` has the rules.
//!
//! A destination that cannot be written to must not prevent a recovery, so each failure here is a warning.

use super::{backend, owner, settings, state_of};
use crate::backend::VolumeBackups;
use crate::{Api, ApiError};
use http::StatusCode;
use model::Timestamp;
use model::volume::backup::{Access, Departure, Owner, Restore, StoredBackup};
use model::volume::copies::VolumeCopy;
use std::sync::Arc;
use std::time::Duration;

/// How long a manager waits for the destination in each step. It is limited because the volume's tasks may be stopped
/// meanwhile, but exceeds the wait for a repository's lock.
const STEP_LIMIT: Duration = Duration::from_secs(20);

/// Where the files come from that replace those of a volume.
#[derive(Clone, Copy)]
pub(crate) enum Files<'a> {
    /// The volume's backup with this ID.
    Backup { id: &'a str, is_of_swarm: bool },
    /// An old copy of the volume.
    Copy(&'a VolumeCopy),
    /// The files that the volume had at this time.
    Former(Timestamp),
    /// Files that are not known to continue a backup.
    Other,
}

impl Files<'_> {
    fn restore(self, api: &Api, owner: &Owner, all: &[StoredBackup]) -> Restore {
        let (from, is_of_swarm) = match self {
            Files::Backup { id, is_of_swarm } => (all.iter().find(|it| it.id == id), is_of_swarm),
            // An old copy continues the last backup of its lineage. That is not so for a standby's copy, which may be older
            // or newer than the backups of its source.
            Files::Copy(copy) if copy.source().is_none() => {
                let mut ours = all
                    .iter()
                    .filter(|it| it.swarm.is_empty() || it.swarm == owner.swarm);
                (
                    ours.rfind(|it| copy.marks().any(|mark| *mark == it.lineage)),
                    false,
                )
            }
            Files::Former(until) => (owner.choose(all, Some(until)).map(|it| it.backup), false),
            Files::Copy(_) | Files::Other => (None, false),
        };
        Restore {
            at: Timestamp(api.host.now()),
            from: from.map(|backup| backup.id.clone()),
            is_of_swarm,
        }
    }
}

/// What is written to a volume's repository before and after its files are replaced.
#[derive(Clone)]
pub(super) struct History {
    backend: Arc<dyn VolumeBackups>,
    access: Access,
    departure: Departure,
}

impl History {
    /// Works out what to write if the volume gets `files`. Returns `None` if there is nothing to write.
    pub(super) fn plan(
        api: &Api,
        access: &Access,
        owner: &Owner,
        all: &[StoredBackup],
        files: Files<'_>,
    ) -> Option<History> {
        let mut departure = owner.depart(all, files.restore(api, owner, all))?;
        // Its marks do not show whether it was restored from an earlier backup, so no hold is lifted for it.
        if matches!(files, Files::Copy(_)) {
            departure.resumed.clear();
        }
        Some(History {
            departure,
            backend: api.volume_backups.clone()?,
            access: access.clone(),
        })
    }

    /// Holds the backups that are passed over, and returns what to tell the operator.
    pub(super) async fn hold(&self) -> Option<String> {
        let volume = &self.access.name;
        let notice = self.departure.notice(volume)?;
        let held = self
            .backend
            .pass_over(self.access.clone(), self.departure.passed.clone());
        Some(held.await.map_or_else(
            |error| not_held(volume, &ApiError::from(error)),
            |()| notice,
        ))
    }

    /// Records that the files are replaced. Returns a warning if that fails.
    pub(super) async fn record(self) -> Option<String> {
        let volume = self.access.name.clone();
        let recorded = self.backend.record_restore(self.access, self.departure);
        let why = match tokio::time::timeout(STEP_LIMIT, recorded).await {
            Ok(recorded) => ApiError::from(recorded.err()?),
            Err(_) => no_answer(),
        };
        Some(format!(
            "the backups of volume {volume} do not show that its files were replaced ({why}), so a restore takes the former ones: run 'starling volume backup create {volume}'"
        ))
    }
}

fn no_answer() -> ApiError {
    ApiError::internal(format!(
        "the destination did not answer within {} s",
        STEP_LIMIT.as_secs()
    ))
}

fn not_held(volume: &str, why: &ApiError) -> String {
    format!(
        "the backups of the data that volume {volume} leaves behind are not held ({why}), and may expire: keep those that you need with 'starling volume backup hold {volume} ID'"
    )
}

/// A replacement of a volume's files for which this host writes the [`History`]. In a restore, the node that reads the
/// backup normally writes it instead.
#[derive(Default)]
pub(crate) struct Replacement {
    history: Option<History>,
    warnings: Vec<String>,
}

impl Replacement {
    /// Holds the backups that the volume leaves behind when it gets `files`. Call this while the volume still has its
    /// former claim.
    pub(crate) async fn begin(api: &Api, volume: &str, files: Files<'_>) -> Replacement {
        if api.volume_backups.is_none() {
            return Replacement::default();
        }
        let begun =
            tokio::time::timeout(STEP_LIMIT, Box::pin(Replacement::hold(api, volume, files))).await;
        begun
            .unwrap_or_else(|_| Err(no_answer()))
            .unwrap_or_else(|why| Replacement {
                history: None,
                warnings: vec![not_held(volume, &why)],
            })
    }

    async fn hold(api: &Api, volume: &str, files: Files<'_>) -> Result<Replacement, ApiError> {
        let (settings, backend) = (settings(api).await?, backend(api)?);
        let Some(destination) = settings.active_destination() else {
            return Ok(Replacement::default());
        };
        let access = backend.access(destination, volume);
        let all = match backend
            .list(access.clone(), true)
            .await
            .map_err(ApiError::from)
        {
            // A missing repository means that there are no backups, unless the volume is known to have one. In that case
            // the repository is in a directory that this host lacks, and the error is reported.
            Err(error)
                if error.status == StatusCode::NOT_FOUND && !has_backup(api, volume).await =>
            {
                Vec::new()
            }
            listed => listed?.backups,
        };
        let owner = owner::of(api, volume).await?;
        let history = History::plan(api, &access, &owner, &all, files);
        let mut warnings = Vec::new();
        if let Some(history) = &history {
            warnings.extend(history.hold().await);
        }
        Ok(Replacement { history, warnings })
    }

    /// Sets the time of a replacement that was begun some time before, and takes the warnings so far.
    pub(crate) fn happened_at(&mut self, at: Timestamp) -> Vec<String> {
        if let Some(history) = &mut self.history {
            history.departure.restore.at = at;
        }
        std::mem::take(&mut self.warnings)
    }

    /// Records that the files are replaced, and returns all warnings.
    pub(crate) async fn end(mut self) -> Vec<String> {
        if let Some(history) = self.history {
            self.warnings.extend(history.record().await);
        }
        self.warnings
    }
}

/// Whether this host knows of a backup of the volume. A worker knows of none.
pub(in crate::routes) async fn has_backup(api: &Api, volume: &str) -> bool {
    matches!(state_of(api, volume).await, Ok(Some(state)) if state.last_good.is_some())
}
