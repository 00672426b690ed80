//! Backups of volumes: where they go, when they are made, their replicated state, and the nodes' orders and reports.
//!
//! Each volume has its own restic repository, in the folder of its name. Only a [`Run`] writes to a repository. A run
//! is part of the claim and names the claim's node, so there is one at a time. It ends when the claim leaves that node.

mod checks;
mod choice;
mod history;
mod lineage;
mod outcome;
mod pace;
mod policy;
mod state;

pub use checks::{CheckPolicy, CheckedVolume, Checks, Share};
pub use choice::{Chosen, Hold, Owner, StoredBackup, local_lineage};
pub use history::{Departure, Restore};
pub use lineage::whole_lineage;
pub use outcome::{CheckOutcome, MAX_ERROR_CHARS, RunError};
pub use pace::{Cost, LONGEST_INTERVAL, SHORTEST_INTERVAL, Stretch, StretchedBy, Traffic};
pub use policy::MAX_PAUSE;
pub use state::{damage_problem, shrink_problem};

use crate::backup::S3Access;
use crate::{BackupRunId, Claim, NodeId, Timestamp};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The label of a service or a standalone container that schedules backups of its volumes.
pub const BACKUP_LABEL: &str = "starling.backup";
/// The label that says how writers are paused or stopped during a snapshot: `mode=freeze|stop` and `max-pause=DURATION`.
pub const SNAPSHOT_LABEL: &str = "starling.snapshot";
/// The label with a shell command that runs in the task before each snapshot, such as a dump.
pub const BEFORE_LABEL: &str = "starling.snapshot.before";
/// The label with a shell command that must succeed on a restored copy.
pub const VERIFY_LABEL: &str = "starling.backup.verify";
/// The labels whose values are commands, and so may contain passwords.
pub const COMMAND_LABELS: [&str; 2] = [BEFORE_LABEL, VERIFY_LABEL];
/// The repository of the images that no registry has. No volume's name begins with a dot.
pub const IMAGES_REPOSITORY: &str = ".images";
/// The default of [`SnapshotOptions::max_pause`]. Clients of a database usually wait longer than this.
pub const DEFAULT_MAX_PAUSE: Duration = Duration::from_secs(5);

/// How a snapshot gets one point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotOptions {
    /// Whether the writers are stopped instead of paused.
    pub stop: bool,
    /// The time after which paused writers are resumed, and the snapshot fails.
    pub max_pause: Duration,
    /// A shell command that must succeed in a writer first; empty for none.
    pub before: String,
    /// The ID of the service whose label sets `before`. The command runs only in that service's containers. Empty if
    /// the label is a standalone container's.
    pub before_service: String,
}

/// Which backups stay, as in `restic forget`. Without any count or time, all stay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The number of newest backups.
    pub last: u32,
    /// For this many of the latest hours (UTC) that have backups, the newest backup of each stays.
    pub hourly: u32,
    /// The same for days.
    pub daily: u32,
    /// The same for weeks.
    pub weekly: u32,
    /// The same for months.
    pub monthly: u32,
    /// The same for years.
    pub yearly: u32,
    /// All backups stay that are at most this much older than the newest one.
    pub within: Duration,
    /// See [`Retention::allowed_shrink`]; 0 for the default.
    pub max_shrink: u32,
}

/// What the labels of a service or a container ask for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The time between two backups; absent if they are made only on request.
    pub every: Option<Duration>,
    /// Whether a label has `every=auto`. Then `every` is only the longest interval; see [`ClaimBackups::every`].
    pub is_auto: bool,
    /// Which backups stay.
    pub retention: Retention,
    /// How snapshots are taken.
    pub snapshot: SnapshotOptions,
    /// How the backups are checked.
    pub check: CheckPolicy,
}

/// A directory or a folder of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    /// An absolute directory on the volume's host, or `s3://BUCKET/FOLDER`.
    pub destination: String,
    /// Present if the destination is a bucket.
    pub s3: Option<S3Access>,
}

/// Bytes that are never logged or returned by the API.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyBytes(pub Vec<u8>);

impl fmt::Debug for KeyBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyBytes(..)")
    }
}

/// Where the repositories are, and the key from which their keys are derived. The passphrase is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Destination {
    /// The parent of the repositories.
    pub location: Location,
    /// The salt for scrypt, which the key files of all repositories share.
    pub salt: Vec<u8>,
    /// The result of scrypt for the first passphrase. Only managers have it.
    pub key: KeyBytes,
    /// The result of scrypt for the present passphrase; empty if the passphrase was never changed.
    pub wrapping_key: KeyBytes,
    /// Nothing is written or pruned. Set in a clone, which must leave the original's repositories alone.
    pub paused: bool,
    /// Whether it is a bucket that has shown, when it was set, that it keeps deleted files as versions.
    pub keeps_versions: bool,
}

/// What a node needs to open one repository. These keys open no other repository.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// The parent of the repositories.
    pub location: Location,
    /// The repository's folder: a volume's name, or [`IMAGES_REPOSITORY`].
    pub name: String,
    /// restic's master key: 32 bytes for AES, then 16 each for Poly1305's `k` and `r`.
    pub master_key: KeyBytes,
    /// The key file for a new repository, with which the passphrase opens it.
    pub key_file: Vec<u8>,
}

/// The part of the cluster object that concerns backups of volumes. It is outside the spec, so `swarm update` cannot
/// reset it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeBackups {
    /// Written by the API.
    pub destination: Option<Destination>,
    /// The IDs of the pinned images that the destination has. Emptied by the store when the location changes.
    pub images: BTreeSet<String>,
    /// The last attempt to save images, if it failed.
    pub images_failure: Option<Failure>,
}

/// The backups of a claimed volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimBackups {
    /// From the labels of the services that claim the volume. Written by the leader.
    pub policy: Policy,
    /// Since when the policy has a schedule. The first backup is due from then on.
    pub scheduled_since: Option<Timestamp>,
    /// When a user asked for a backup that has not begun.
    pub requested: Option<Timestamp>,
    /// The backup in progress.
    pub run: Option<Run>,
    /// The last backup that was stored. Removed by the store when the destination's location changes.
    pub last_good: Option<Saved>,
    /// Why the last run failed, or could not prune; absent if it succeeded.
    pub failure: Option<Failure>,
    /// The damage that a check has found. Only a repair or a check of all data clears it, and nothing is pruned until then.
    pub damage: Option<String>,
    /// Its scheduled checks.
    pub checks: Checks,
}

/// Why a requested backup or check has not begun. It is derived from the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wait {
    /// The volume of the request.
    pub volume: String,
    /// The reason for the user. It names no other volume, so a deployer may read it.
    pub reason: String,
    /// Other volumes whose operations the request waits for. The list may be incomplete.
    pub behind: Vec<String>,
}

/// A backup in progress. Volumes that share a task have the same run, and so the same point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// Its ID.
    pub id: BackupRunId,
    /// The node that had the claim when the run began. No other node gets the order or may report on it.
    pub node: NodeId,
    /// When it began.
    pub began: Timestamp,
    /// Whether the run stops the tasks, which it does if it began in [`Phase::Preparing`]. A later change of the
    /// policy does not alter that.
    pub stops: bool,
    /// How far it is.
    pub phase: Phase,
    /// How far the phase is.
    pub progress: Progress,
    /// When the phase or the progress last changed.
    pub since: Timestamp,
}

/// The phases of a run, in order. Only [`SnapshotOptions::stop`] has the first two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The tasks run, while the node runs the command and makes a first copy.
    Preparing,
    /// The tasks are being stopped.
    Stopping,
    /// The node takes the snapshot. Stopped tasks stay stopped.
    Snapshot,
    /// The node stores the snapshot.
    Saving,
    /// The node deletes the backups that are not kept.
    Pruning,
    /// The only phase of a run that checks the backups instead of making one.
    Checking,
}

/// How far a phase is. Any change shows that the node is working.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes that were read.
    pub bytes: u64,
    /// The bytes to read; 0 if unknown.
    pub total: u64,
    /// A counter of other work, such as files and requests.
    pub steps: u64,
}

/// A backup that is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// The run that made it.
    pub run: BackupRunId,
    /// The ID of restic's snapshot.
    pub id: String,
    /// Its point in time. In a claim, the start of its run by the leader's clock.
    pub at: Timestamp,
    /// The bytes of its files.
    pub bytes: u64,
    /// The bytes by which the repository grew.
    pub added: u64,
    /// How long the writers were paused.
    pub pause: Duration,
    /// The ID of the last large backup, if the volume has suddenly shrunk since. That backup is held until an
    /// operator has reviewed it.
    pub shrunk_from: Option<String>,
    /// The interval that the cost of its run needs. A claim has it only with `every=auto`.
    pub stretch: Option<Stretch>,
    /// Only in a report: whether its repository had no other backup, as after the destination was emptied.
    pub is_first: bool,
}

/// A run that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The run.
    pub run: BackupRunId,
    /// When it ended.
    pub at: Timestamp,
    /// The failures in a row, which lengthen the pause before the next run.
    pub count: u32,
    /// Why.
    pub error: RunError,
}

/// A change to the backups of volumes. Clients may send only the first seven; each later step names its run, so a late
/// one is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeBackupChange {
    /// Replaces the destination. Runs fail if it has other repositories, or is paused.
    SetDestination(Box<Destination>),
    /// Removes the destination, and fails all runs. The repositories stay.
    RemoveDestination,
    /// Asks for a backup of this claimed volume.
    Request(String),
    /// Withdraws that request, and fails the volume's run.
    Cancel(String),
    /// Records the result of a check or a repair.
    Checked {
        /// The volume.
        volume: String,
        /// The new value of [`ClaimBackups::damage`].
        damage: Option<String>,
    },
    /// Asks for a check of this claimed volume now. It is the same check that the schedule would make.
    RequestCheck(String),
    /// Clears [`Saved::shrunk_from`] if it names this backup. Sent when an operator has held or deleted the backup,
    /// or has lifted its hold.
    Reviewed {
        /// The volume.
        volume: String,
        /// The backup's ID.
        backup: String,
    },
    /// Records a claim's policy.
    SetPolicy {
        /// The volume.
        volume: String,
        /// Its policy.
        policy: Policy,
    },
    /// Begins a run for claims that are on one node. Refused if one has a run or is being moved, or without an active
    /// destination.
    Begin {
        /// The new run.
        id: BackupRunId,
        /// Its volumes.
        volumes: Vec<String>,
        /// [`Phase::Preparing`], [`Phase::Snapshot`] or [`Phase::Checking`].
        phase: Phase,
    },
    /// Records the phase and the progress of one volume. A phase never goes back.
    Advance {
        /// The run.
        id: BackupRunId,
        /// The volume.
        volume: String,
        /// Its phase.
        phase: Phase,
        /// How far that is.
        progress: Progress,
    },
    /// Ends the run of one volume.
    End {
        /// The run.
        id: BackupRunId,
        /// The volume.
        volume: String,
        /// The backup, if it was stored.
        saved: Option<Saved>,
        /// Why storing or pruning failed.
        error: Option<RunError>,
    },
    /// Ends the check of one volume.
    EndCheck {
        /// The run.
        id: BackupRunId,
        /// The volume.
        volume: String,
        /// What its node has found.
        outcome: CheckOutcome,
    },
    /// Records an attempt to save images.
    ImagesSaved {
        /// The new value of [`VolumeBackups::images`].
        images: BTreeSet<String>,
        /// Why some are missing.
        error: Option<String>,
    },
}

/// An order, which may be repeated any number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// Take one snapshot of these volumes, store each, and prune its repository.
    Volumes {
        /// The run.
        id: BackupRunId,
        /// The volumes whose run has not ended: each claim, and its retention. A claim lacks its moves and backups, and
        /// of its standbys it has only an [unsaved failover](Claim::unsaved_failover).
        volumes: Vec<(Arc<Claim>, Retention)>,
        /// How the snapshot is taken. With `stop`, the leader stops the tasks.
        snapshot: SnapshotOptions,
        /// Whether the snapshot may be taken now: false until tasks that must stop have stopped.
        may_snapshot: bool,
        /// Whether the node may skip the backup if no volume has changed since its last one.
        may_skip: bool,
        /// Whether a backup counts only once it has been read as a restore reads it.
        reads_back: bool,
    },
    /// Check the repositories of these volumes. With a command, also restore them, and run that on the copies.
    Check {
        /// The run.
        id: BackupRunId,
        /// The volumes whose run has not ended.
        volumes: Vec<CheckedVolume>,
        /// The policy of the check, with the command and the service in whose image it runs.
        policy: CheckPolicy,
    },
    /// Store each of these images that the repository lacks, and prune all other images once they are old.
    Images {
        /// Names the attempt.
        id: BackupRunId,
        /// The IDs of all pinned images.
        images: BTreeSet<String>,
    },
}

/// What a node tells the leader about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The run.
    pub id: BackupRunId,
    /// The volume, or [`IMAGES_REPOSITORY`].
    pub volume: String,
    /// What has happened.
    pub news: News,
}

/// The content of a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// The node is working. [`Phase::Stopping`] says that it has prepared, and waits for the tasks to stop.
    Progress(Phase, Progress),
    /// The volume's run has ended.
    Ended {
        /// The backup, if it was stored.
        saved: Option<Saved>,
        /// Why storing or pruning failed.
        error: Option<RunError>,
    },
    /// The volume's check has ended.
    Checked(CheckOutcome),
    /// The order for images has ended.
    Images {
        /// Those of the order's images that the repository has.
        images: BTreeSet<String>,
        /// Why some are missing.
        error: Option<String>,
    },
}
