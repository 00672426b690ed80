//! Repositories of volumes' backups, in restic's format.
//!
//! Each call runs `starling repository` as a child process, and dropping the call's future or its reader ends that child.
//! So a panic in rustic_core cannot end the daemon, and its memory is not the daemon's. The keys reach the child through
//! its standard input.
//!
//! - A backup exists once its snapshot file does. That is written last, and only if every file was read, and
//!   the daemon has confirmed that they were the right ones.
//! - Writers hold restic's locks. One whose lock may have expired neither commits nor deletes.
//! - A backup stores again what is known to be lost, and nothing is pruned until the damage is repaired.
//! - Nothing deletes a backup that is held.
//! - An error is never taken for an absent repository, and a folder with data is never initialised again.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod call;
mod child;
mod protocol;
mod retention;
#[cfg(test)]
mod tests;

pub use call::{
    back_up, check, check_share, confirm, examine, files, forget, hold, inventory, list,
    make_backup, pass_over, prompt_inventory, read, read_entry, read_path, read_within,
    record_restore, refresh, repair, search, store_cold_files,
};
pub use child::main;
pub use retention::{expired, is_prune_due};
pub use volume_fs::changes::{Mark, catalog_of};

use futures_util::future::BoxFuture;
use model::volume::backup::{Progress, Traffic};
use model::{Labels, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncRead;
use volume_copy::mirror::cold::{LeftOutFiles, Version};
use volume_fs::changes::{Baseline, PartialCopy};

/// A callback for progress, which is called at most a few times in a second. It is kept until the child has exited, even if
/// the call is dropped.
pub type OnProgress = Arc<dyn Fn(Progress) + Send + Sync>;

/// Why a call failed. It never contains keys or credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    /// What callers decide by.
    pub kind: ErrorKind,
    /// The reason in words.
    pub text: String,
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ErrorKind {
    /// The location answers, and certainly has no such repository.
    NoRepository,
    /// The repository has no backup with that ID, or the backup has no such path.
    NoBackup,
    /// The repository was created with another key.
    WrongKey,
    /// Another program holds a lock that excludes this work, or a backup is held.
    Locked,
    /// A file of the repository is missing, cut or changed.
    Damaged,
    /// Anything else, such as a full disk or a server that does not answer.
    Other,
}

type Result<T> = std::result::Result<T, Error>;

impl Error {
    fn new(kind: ErrorKind, text: String) -> Error {
        Error { kind, text }
    }

    fn other(text: impl ToString) -> Error {
        Error::new(ErrorKind::Other, text.to_string())
    }
}

impl From<backup::DestinationError> for Error {
    fn from(error: backup::DestinationError) -> Error {
        Error::other(error)
    }
}

/// What a backup stores.
pub enum Source {
    /// A volume's files, which restic shows below `/volume`.
    Directory {
        /// A copy that does not change.
        snapshot: PathBuf,
        /// The volume itself. Its change times show which files need not be read again.
        live: Option<PathBuf>,
        /// Describes the copy if it is partial: it then lacks the blocks that a [`refresh`] of `live` has stored.
        partial: Option<PartialCopy>,
        /// From that refresh.
        shortcut: Option<Shortcut>,
        /// The result of [`store_cold_files`] for `live`, and those of the files that the copy lacks.
        cold: Option<Box<(ColdFiles, LeftOutFiles)>>,
        /// If the new backup is smaller than the volume's last one by more than this percentage, the last one is held.
        max_shrink: u32,
        /// Awaited once every file is read. The backup exists only after it has succeeded.
        verify: BoxFuture<'static, std::result::Result<(), String>>,
    },
    /// One file. If reading it fails, so does the backup.
    Stream {
        /// The name that restic shows.
        name: String,
        /// Its content.
        data: Box<dyn AsyncRead + Send + Unpin>,
    },
}

/// What is recorded about a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The time of the backup. For a directory, it must not be later than the time at which the snapshot was taken, by this
    /// host's clock.
    #[serde(with = "protocol::Nanoseconds")]
    pub at: Timestamp,
    /// The host that made it.
    pub host: String,
    /// The mark of the volume's claim, or an image's ID.
    pub lineage: String,
    /// The marks of the copies whose data the volume continues.
    pub follows: Vec<String>,
    /// The ID of the swarm that made it. Empty for a host without one, and in the backups of 0.4.0.
    pub swarm: String,
    /// The run that made it.
    pub run: String,
    /// The other volumes of that run's snapshot.
    pub taken_with: Vec<String>,
    /// The ID of the backup before it, and the nanoseconds at which the volume was last found unchanged since that one.
    pub idle: Option<(String, i64)>,
    /// The volume's labels.
    pub labels: Labels,
}

/// A stored backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// The ID of restic's snapshot.
    pub id: String,
    /// What was recorded about it.
    pub description: Description,
    /// The bytes of its files.
    pub bytes: u64,
    /// The bytes by which the repository grew.
    pub added: u64,
    /// Only in the result of [`back_up`]: damage that was found in the repository. The new backup is complete nevertheless.
    pub damage: Option<String>,
    /// Why it is held, if it is.
    pub hold: Option<Hold>,
    /// What [`record_restore`] has attached to this backup, oldest first.
    pub restores: Vec<Restore>,
    /// Only in the result of [`back_up`]: the ID of the volume's oldest backup with [`Hold::Shrunk`].
    pub shrunk_from: Option<String>,
    /// Only in the result of [`back_up`]: whether the repository has many backups, and an earlier one in this hour. In such
    /// a repository, only the first backup of each hour reads a sample of the data, and may be followed by a prune.
    pub skips_upkeep: bool,
}

/// The result of [`make_backup`].
pub struct Made {
    /// The new backup.
    pub backup: Backup,
    /// The repository's other backups, as [`list`] returns them. Empty with [`Backup::skips_upkeep`].
    pub others: Vec<Backup>,
    /// The time that it took on a processor.
    pub cpu: Duration,
    /// What it asked of a bucket.
    pub traffic: Traffic,
}

/// See [`model::volume::backup::Hold`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hold {
    /// A user has asked for it, through [`hold`].
    Manual,
    /// [`back_up`] has found the volume much smaller than this backup.
    Shrunk,
    /// A restore has gone back to other data, and called [`pass_over`].
    PassedOver,
}

/// See [`model::volume::backup::Restore`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    /// When the volume's files were replaced.
    #[serde(with = "protocol::Nanoseconds")]
    pub at: Timestamp,
    /// The ID of the backup from which the volume's new files come or descend, if that is known.
    pub from: Option<String>,
    /// Whether `swarm restore` has chosen that backup.
    pub is_of_swarm: bool,
}

/// An entry of a directory in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct File {
    /// Its name, in which bytes that are not UTF-8 are replaced.
    pub name: String,
    /// `file`, `directory`, `symlink` or `special`.
    pub kind: String,
    /// The bytes of a regular file.
    pub size: u64,
    /// When it was last modified, in seconds since 1970.
    pub modified: i64,
}

/// What a repository has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The backups that Starling made, in the order in which they were made, whatever the clocks showed.
    pub backups: Vec<Backup>,
    /// The IDs of the snapshot files that are damaged.
    pub damaged: Vec<String>,
    /// Only in the result of [`examine`]: what it has found wrong with the repository.
    pub damage: Option<String>,
    /// Only for [`files`]: the first entries, and the number of the others.
    pub files: (Vec<File>, u64),
    /// Only for [`refresh`].
    pub refreshed: Refreshed,
    /// The time that the work took on a processor.
    pub cpu: Duration,
    /// What it asked of a bucket.
    #[serde(with = "protocol::TrafficCounters")]
    pub traffic: Traffic,
}

/// The files that [`store_cold_files`] has stored or found stored.
#[derive(Clone)]
pub struct ColdFiles {
    /// A snapshot may leave out each file that still has one of these.
    pub versions: BTreeSet<Version>,
    /// Their metadata and chunks, which only the child reads.
    encoded: bytes::Bytes,
}

/// The result of [`refresh`], and in part that of [`store_cold_files`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refreshed {
    /// The files whose blocks are stored, so that the next snapshot may leave them out. Absent if the volume has too many files.
    pub baseline: Option<Baseline>,
    /// Whether a block had changed without a write through the server. Everything was read again then.
    pub has_untracked_write: bool,
    /// Damage that was found in the repository.
    pub damage: Option<String>,
    /// Whether it would have listed every file however little had changed, as the first one of each hour does.
    pub is_periodic: bool,
    /// Present if so little has changed that nothing was stored yet.
    pub shortcut: Option<Shortcut>,
    /// The time that it took on a processor.
    pub cpu: Duration,
    /// What it asked of a bucket.
    #[serde(with = "protocol::TrafficCounters")]
    pub traffic: Traffic,
}

/// What a [`refresh`] that has stored nothing passes on to its backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortcut {
    /// A moment before the snapshot, so the backup has all writes up to it.
    pub mark: Mark,
    /// Some of the repository's files, with their sizes.
    files: Vec<(String, u64)>,
    /// Whether their list has ended after the packs and the holds.
    is_cut: bool,
}
