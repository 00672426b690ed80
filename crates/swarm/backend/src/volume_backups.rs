//! This host's side of backups of volumes.

use crate::Error;
use api_types::backup::SavedState;
use api_types::volume_backup::Files;
use async_trait::async_trait;
use model::volume::backup::{
    Access, ClaimBackups, Departure, Destination, KeyBytes, Location, Progress, StoredBackup,
    VolumeBackupChange,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::AsyncRead;

/// Receives the progress of a long call. It must not block.
pub type OnProgress = Arc<dyn Fn(Progress) + Send + Sync>;

/// What a repository has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBackups {
    /// In the order in which they were made.
    pub backups: Vec<StoredBackup>,
    /// The IDs of the snapshot files that are damaged.
    pub damaged: Vec<String>,
}

/// The result of a check or a repair.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// What is wrong with the repository, and the remedy.
    pub damage: Option<String>,
    /// The IDs of the backups that a repair has deleted.
    pub deleted: Vec<String>,
}

/// The result of [`VolumeBackups::add_passphrase`].
pub struct NewKeys {
    /// The destination with its new keys.
    pub destination: Destination,
    /// The new key of the states.
    pub state_key: KeyBytes,
    /// Await it once those are stored.
    pub remove_old: RemoveOld,
}

/// Ends the old passphrase, and returns the repositories and states that do not have the new one.
type RemoveOld = std::pin::Pin<Box<dyn Future<Output = Result<Vec<String>, Error>> + Send>>;

/// The repositories as this host reaches them, and the backups of a host without a swarm.
///
/// A missing repository or backup is 404, a wrong key 400, and a locked repository 409. Dropping a call or its reader
/// ends its work.
#[async_trait]
pub trait VolumeBackups: Send + Sync + 'static {
    /// Probes the location and derives its key. Fails with 400 if it is unusable, or has another passphrase.
    async fn open_destination(
        &self,
        location: Location,
        passphrase: &str,
    ) -> Result<Destination, Error>;
    /// Derives the key of the swarm's states in a destination. Fails with 400 if it has states with another passphrase.
    async fn state_key(
        &self,
        destination: &Destination,
        passphrase: &str,
    ) -> Result<KeyBytes, Error>;
    /// The states of swarms at a location, oldest first.
    async fn states(&self, location: Location) -> Result<Vec<SavedState>, Error>;
    /// What opens the repository of this name, and no other.
    fn access(&self, destination: &Destination, name: &str) -> Access;
    /// The names of the repositories.
    async fn repositories(&self, location: Location) -> Result<Vec<String>, Error>;
    /// A repository's backups. Unless `is_patient`, it gives up on a destination that fails within seconds.
    async fn list(&self, access: Access, is_patient: bool) -> Result<StoredBackups, Error>;
    /// Checks a repository's structure, and with `read_data` all its data.
    async fn check(
        &self,
        access: Access,
        read_data: bool,
        progress: OnProgress,
    ) -> Result<Findings, Error>;
    /// Removes what is damaged from a repository, and with `force` the backups that are incomplete.
    async fn repair(
        &self,
        access: Access,
        force: bool,
        progress: OnProgress,
    ) -> Result<Findings, Error>;
    /// A backup as an archive for an import. Any failure is a read error, never an early end. With `room`, it fails at once
    /// if the files need more bytes.
    async fn read(
        &self,
        access: Access,
        id: String,
        room: Option<u64>,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error>;
    /// As [`Self::read`], for the regular file at this path of the volume, or with `as_tar` the directory.
    async fn read_path(
        &self,
        access: Access,
        id: String,
        path: String,
        as_tar: bool,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error>;
    /// As [`Self::read`], for an archive in which whatever is at this path of the volume has the name `entry`.
    async fn read_entry(
        &self,
        access: Access,
        id: String,
        path: String,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error>;
    /// What a backup has at this path, without `Backup`.
    async fn files(&self, access: Access, id: String, path: String) -> Result<Files, Error>;
    /// The first of these IDs whose backup has `path`.
    async fn search(
        &self,
        access: Access,
        ids: Vec<String>,
        path: String,
    ) -> Result<Option<String>, Error>;
    /// Holds the backups with these full IDs, or lifts their holds.
    async fn hold(&self, access: Access, ids: Vec<String>, is_held: bool) -> Result<(), Error>;
    /// Holds the backups that a restore passes over.
    async fn pass_over(&self, access: Access, ids: Vec<String>) -> Result<(), Error>;
    /// Writes the record of a restore that has replaced the volume's files.
    async fn record_restore(&self, access: Access, departure: Departure) -> Result<(), Error>;
    /// Deletes backups, and the data that no other needs. Fails with 409 if one is held.
    async fn forget(
        &self,
        access: Access,
        ids: Vec<String>,
        progress: OnProgress,
    ) -> Result<(), Error>;
    /// Makes a destination open with a new passphrase too. `state_key` is empty if no state is saved there.
    async fn add_passphrase(
        &self,
        destination: Destination,
        state_key: KeyBytes,
        passphrase: &str,
    ) -> Result<NewKeys, Error>;
    /// The destination that was set while this host was not in a swarm. Fails if its file cannot be read.
    fn local_destination(&self) -> Result<Option<Destination>, Error>;
    /// The lineage that the backups of this host's volume get without a swarm, if it exists.
    fn local_lineage(&self, volume: &str) -> Option<String>;
    /// Applies a change that a client may send. In a swarm it fails with 409.
    /// A request is in [`Self::local_states`] when this returns.
    async fn change_local(&self, change: VolumeBackupChange) -> Result<(), Error>;
    /// The backups of this host's volumes that have a policy, a request or a result, by name. Claimed ones are left out.
    fn local_states(&self) -> BTreeMap<String, ClaimBackups>;
}
