//! This host's side of backups of volumes.

use crate::Error;
use async_trait::async_trait;
use model::volume_backup::{Access, ClaimBackups, Location, Progress, Target, VolumeBackupChange};
use model::{Labels, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::AsyncRead;

/// Receives the progress of a long call. It must not block.
pub type OnProgress = Arc<dyn Fn(Progress) + Send + Sync>;

/// A backup in a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredBackup {
    /// The ID of restic's snapshot.
    pub id: String,
    /// Its point in time.
    pub at: Timestamp,
    /// The name of the host that made it.
    pub host: String,
    /// The bytes of its files.
    pub bytes: u64,
    /// The bytes by which the repository grew.
    pub added: u64,
    /// The volume's labels.
    pub labels: Labels,
    /// Tells the volume from others that had its name.
    pub lineage: String,
}

/// The repositories as this host reaches them, and the backups of a host without a swarm.
///
/// A missing repository or backup is 404, a wrong key 400, and a locked repository 409. Dropping a call or its reader
/// ends its work.
#[async_trait]
pub trait VolumeBackups: Send + Sync + 'static {
    /// Probes the location and derives its key. Fails with 400 if it is unusable, or has another passphrase.
    async fn open_target(&self, location: Location, passphrase: &str) -> Result<Target, Error>;
    /// What opens the repository of this name, and no other.
    fn access(&self, target: &Target, name: &str) -> Access;
    /// The names of the repositories.
    async fn repositories(&self, location: Location) -> Result<Vec<String>, Error>;
    /// A repository's backups, oldest first.
    async fn list(&self, access: Access) -> Result<Vec<StoredBackup>, Error>;
    /// Checks a repository's structure, and with `read_data` all its data.
    async fn check(
        &self,
        access: Access,
        read_data: bool,
        progress: OnProgress,
    ) -> Result<(), Error>;
    /// A backup as an archive for an import. Any failure is a read error, never an early end.
    async fn read(
        &self,
        access: Access,
        id: String,
    ) -> Result<Box<dyn AsyncRead + Send + Unpin>, Error>;
    /// The target that was set while this host was not in a swarm. Fails if its file cannot be read.
    fn local_target(&self) -> Result<Option<Target>, Error>;
    /// Applies `SetTarget`, `RemoveTarget`, `Request` or `Cancel`. In a swarm it fails with 409.
    /// A request is in [`Self::local_states`] when this returns.
    async fn change_local(&self, change: VolumeBackupChange) -> Result<(), Error>;
    /// The backups of this host's volumes that have a policy, a request or a result, by name. Claimed ones are left out.
    fn local_states(&self) -> BTreeMap<String, ClaimBackups>;
}
