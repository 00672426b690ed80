//! This host's part in backups of volumes: it carries out the leader's orders, or its own schedule without a swarm.
//!
//! In both cases the work is a [`job::Job`], which reports to its owner, the leader or the schedule, and ends when the
//! owner no longer wants it. A job prunes a repository only right after the owner has accepted its report that pruning
//! begins. Keys from the leader are never written to disk.

mod check;
mod costs;
mod follow;
pub(crate) mod images;
mod job;
mod local;
mod run;
mod safeguards;
mod turns;
mod unchanged;

pub use local::LocalBackups;

use api_types::backup::SavedState;
use api_types::volume_backup::{File, Files};
use async_impl::async_impl;
use backend::{Error, Findings, NewKeys, OnProgress, StoredBackups};
use engine::Engine;
use http::StatusCode;
use model::Timestamp;
use model::volume::backup::{
    Access, ClaimBackups, Departure, Destination, Hold, KeyBytes, Location, Restore, StoredBackup,
    VolumeBackupChange, local_lineage,
};
use repository::ErrorKind;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;
use tokio::io::AsyncRead;
use turns::Turns;

/// The backups of one daemon. Cheap to clone.
#[derive(Clone)]
pub struct Backups {
    engine: Engine,
    is_in_swarm: Arc<dyn Fn() -> bool + Send + Sync>,
    local: LocalBackups,
    turns: Turns,
    last: unchanged::LastBackups,
    costs: costs::Costs,
    /// When the repository of images was last examined here.
    images_examined: Arc<Mutex<Option<Timestamp>>>,
}

impl Backups {
    /// Nothing runs until [`Backups::keep_schedule`] is called, or the node follows a leader.
    pub fn new(
        engine: Engine,
        is_in_swarm: Arc<dyn Fn() -> bool + Send + Sync>,
        local: LocalBackups,
    ) -> Backups {
        Backups {
            engine,
            is_in_swarm,
            local,
            turns: Turns::default(),
            last: unchanged::LastBackups::default(),
            costs: costs::Costs::default(),
            images_examined: Arc::default(),
        }
    }
}

fn now() -> Timestamp {
    let since = UNIX_EPOCH.elapsed().unwrap_or_default();
    Timestamp(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}

fn refused(error: repository::Error) -> Error {
    let status = match error.kind {
        ErrorKind::NoRepository | ErrorKind::NoBackup => StatusCode::NOT_FOUND,
        ErrorKind::WrongKey => StatusCode::BAD_REQUEST,
        ErrorKind::Locked => StatusCode::CONFLICT,
        ErrorKind::Damaged | ErrorKind::Other => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Error::Status(status, error.text)
}

/// Converts the result of a check or a repair, which has the IDs of the deleted backups. Damage is a finding, not an error.
fn findings(result: Result<Vec<String>, repository::Error>) -> Result<Findings, Error> {
    let (damage, deleted) = match result {
        Err(error) if error.kind == ErrorKind::Damaged => (Some(error.text), Vec::new()),
        result => (None, result.map_err(refused)?),
    };
    Ok(Findings { damage, deleted })
}

/// A repository's backup, as the API lists it.
pub fn shown(backup: repository::Backup) -> StoredBackup {
    StoredBackup {
        id: backup.id,
        at: backup.description.at,
        host: backup.description.host,
        bytes: backup.bytes,
        added: backup.added,
        labels: backup.description.labels,
        lineage: backup.description.lineage,
        follows: backup.description.follows,
        swarm: backup.description.swarm,
        run: backup.description.run,
        taken_with: backup.description.taken_with,
        idle: (backup.description.idle).map(|(id, at)| (id, model::Timestamp(at))),
        hold: backup.hold.map(|hold| match hold {
            repository::Hold::Manual => Hold::Manual,
            repository::Hold::Shrunk => Hold::Shrunk,
            repository::Hold::PassedOver => Hold::PassedOver,
        }),
        restores: Vec::from_iter(backup.restores.into_iter().map(|restore| Restore {
            at: restore.at,
            from: restore.from,
            is_of_swarm: restore.is_of_swarm,
        })),
    }
}

#[async_impl]
impl backend::VolumeBackups for Backups {
    async fn open_destination(
        &self,
        location: Location,
        passphrase: &str,
    ) -> Result<Destination, Error> {
        let opened = backup::open_destination(location, passphrase).await;
        opened.map_err(|error| Error::Status(StatusCode::BAD_REQUEST, error.to_string()))
    }

    async fn state_key(
        &self,
        destination: &Destination,
        passphrase: &str,
    ) -> Result<KeyBytes, Error> {
        let key = backup::state_key(destination, passphrase).await;
        key.map_err(|error| Error::Status(StatusCode::BAD_REQUEST, error.to_string()))
    }

    async fn states(&self, location: Location) -> Result<Vec<SavedState>, Error> {
        let failed = |error: backup::DestinationError| {
            Error::Status(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
        };
        let client = backup::DestinationClient::at(&location).map_err(failed)?;
        let files = client.states().await.map_err(failed)?;
        let describe = |file: backup::BackupFile| SavedState {
            file: file.name,
            time: api_types::Timestamp::new(file.seconds, 0),
            swarm: file.swarm,
            size: file.bytes,
        };
        Ok(files.into_iter().map(describe).collect())
    }

    fn access(&self, destination: &Destination, name: &str) -> Access {
        backup::repository_access(destination, name)
    }

    async fn repositories(&self, location: Location) -> Result<Vec<String>, Error> {
        let names = backup::repositories(&location).await;
        names.map_err(|error| Error::Status(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
    }

    async fn list(&self, access: Access, is_patient: bool) -> Result<StoredBackups, Error> {
        let all = match is_patient {
            true => repository::inventory(access),
            false => repository::prompt_inventory(access),
        };
        let all = all.await.map_err(refused)?;
        Ok(StoredBackups {
            backups: all.backups.into_iter().map(shown).collect(),
            damaged: all.damaged,
        })
    }

    async fn check(
        &self,
        access: Access,
        read_data: bool,
        progress: OnProgress,
    ) -> Result<Findings, Error> {
        let checked = repository::check(access, read_data, progress).await;
        findings(checked.map(|()| Vec::new()))
    }

    async fn repair(
        &self,
        access: Access,
        force: bool,
        progress: OnProgress,
    ) -> Result<Findings, Error> {
        findings(repository::repair(access, force, progress).await)
    }

    async fn read(
        &self,
        access: Access,
        id: String,
        room: Option<u64>,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error> {
        let reader = match room {
            Some(room) => repository::read_within(access, id, room),
            None => repository::read(access, id),
        };
        reader.await.map_err(refused)
    }

    async fn read_path(
        &self,
        access: Access,
        id: String,
        path: String,
        as_tar: bool,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error> {
        repository::read_path(access, id, path, as_tar)
            .await
            .map_err(refused)
    }

    async fn read_entry(
        &self,
        access: Access,
        id: String,
        path: String,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error> {
        repository::read_entry(access, id, path)
            .await
            .map_err(refused)
    }

    async fn search(
        &self,
        access: Access,
        ids: Vec<String>,
        path: String,
    ) -> Result<Option<String>, Error> {
        repository::search(access, ids, path).await.map_err(refused)
    }

    async fn files(&self, access: Access, id: String, path: String) -> Result<Files, Error> {
        let (files, omitted) = repository::files(access, id, path).await.map_err(refused)?;
        let files = files.into_iter().map(|file| File {
            name: file.name,
            kind: file.kind,
            size: file.size,
            modified: api_types::Timestamp::new(file.modified, 0),
        });
        Ok(Files {
            files: files.collect(),
            omitted,
            ..Files::default()
        })
    }

    async fn hold(&self, access: Access, ids: Vec<String>, is_held: bool) -> Result<(), Error> {
        repository::hold(access, ids, is_held)
            .await
            .map_err(refused)
    }

    async fn pass_over(&self, access: Access, ids: Vec<String>) -> Result<(), Error> {
        repository::pass_over(access, ids).await.map_err(refused)
    }

    async fn record_restore(&self, access: Access, departure: Departure) -> Result<(), Error> {
        safeguards::record(access, departure).await.map_err(refused)
    }

    async fn forget(
        &self,
        access: Access,
        ids: Vec<String>,
        progress: OnProgress,
    ) -> Result<(), Error> {
        repository::forget(access, ids, progress)
            .await
            .map_err(refused)
    }

    async fn add_passphrase(
        &self,
        destination: Destination,
        state_key: KeyBytes,
        passphrase: &str,
    ) -> Result<NewKeys, Error> {
        let failed = |error: backup::DestinationError| {
            Error::Status(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
        };
        let change = backup::NewPassphrase::begin(destination, state_key, passphrase)
            .await
            .map_err(failed)?;
        Ok(NewKeys {
            destination: change.destination.clone(),
            state_key: change.state_key.clone(),
            remove_old: Box::pin(async move { change.finish().await.map_err(failed) }),
        })
    }

    fn local_destination(&self) -> Result<Option<Destination>, Error> {
        self.local.destination()
    }

    fn local_lineage(&self, volume: &str) -> Option<String> {
        Some(local_lineage(
            self.engine.volume(volume).ok()?.volume.created_at,
        ))
    }

    async fn change_local(&self, change: VolumeBackupChange) -> Result<(), Error> {
        let this = self.clone();
        let changed = isolation::plain::spawn_blocking(move || this.change(change)).await;
        changed.map_err(|it| Error::Status(StatusCode::INTERNAL_SERVER_ERROR, it.to_string()))?
    }

    fn local_states(&self) -> BTreeMap<String, ClaimBackups> {
        self.local.states()
    }
}
