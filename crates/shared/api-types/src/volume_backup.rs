//! The bodies of `/volume-backups` and `/repositories`, which Docker lacks.

use crate::backup::S3;
use crate::macros::go_json;
use crate::notify::Hidden;
use crate::starling::VolumeImported;
use crate::{StringMap, Timestamp};

/// Whether a label is about backups, snapshots or standby copies. Only the daemon knows which of them are valid.
pub fn is_backup_label(key: &str) -> bool {
    let kind = key
        .strip_prefix("starling.")
        .and_then(|it| it.split('.').next());
    matches!(kind, Some("backup" | "snapshot" | "standby"))
}

go_json! {
    /// Where the repositories of volumes are. Responses contain neither the passphrase nor the keys for S3.
    pub struct Target {
        /// An absolute directory on each volume's host, or `s3://BUCKET/FOLDER`.
        destination: String = "Destination",
        s3: Option<S3> = "S3" omitempty,
        /// Only in requests. It is not stored.
        passphrase: Hidden = "Passphrase" omitempty,
        /// Only in responses: nothing is written, because the swarm is a clone.
        paused: bool = "Paused" omitempty,
    }

    /// The destination, and the state of each volume's backups.
    pub struct Overview {
        target: Option<Target> = "Target",
        /// The claimed volumes of a swarm, or the volumes of a host without one.
        volumes: Vec<VolumeStatus> = "Volumes",
        /// The names of the volumes that have a repository in the destination; only with `repositories=1`.
        repositories: Vec<String> = "Repositories" omitempty,
        /// Why the last attempt to save images failed, if it did.
        images_error: String = "ImagesError" omitempty,
        warnings: Vec<String> = "Warnings" omitempty,
    }

    /// A volume and its backups.
    pub struct VolumeStatus {
        name: String = "Name",
        /// The host of its claim; empty without a swarm.
        host: String = "Host" omitempty,
        /// That node's status, as in a claim.
        status: String = "Status" omitempty,
        backups: State = "Backups",
    }

    /// The state of a volume's backups.
    pub struct State {
        /// The nanoseconds between two backups; absent if they are made only on request.
        every: i64 = "Every" omitempty,
        /// Why `every=auto` has a longer interval than a minute: `cpu`, `pause`, `uploads` or `untracked`.
        stretched_by: String = "StretchedBy" omitempty,
        /// When a user asked for a backup that has not begun.
        requested: Option<Timestamp> = "Requested" omitempty,
        /// What a requested backup or check waits for.
        waits_for: String = "WaitsFor" omitempty,
        run: Option<Run> = "Run" omitempty,
        last_good: Option<Saved> = "LastGood" omitempty,
        /// Present if the last run failed. If `LastGood` has the same run, its backup is stored, but older ones are
        /// damaged or were not pruned.
        failure: Option<Failure> = "Failure" omitempty,
        /// Why a check has failed, until a repair or a check of all data succeeds.
        damage: String = "Damage" omitempty,
        next_run: Option<Timestamp> = "NextRun" omitempty,
        /// Whether the schedule has been missed.
        overdue: bool = "Overdue" omitempty,
        /// Absent until a check has a schedule, a request or a result.
        checks: Option<Checks> = "Checks" omitempty,
        /// The ID of a backup that is held because the volume has suddenly shrunk since.
        shrunk_from: String = "ShrunkFrom" omitempty,
    }

    /// The scheduled checks and restore tests of a volume's backups.
    pub struct Checks {
        /// Whether a user has asked for one that has not begun.
        requested: bool = "Requested" omitempty,
        /// When the last one that passed began.
        passed: Option<Timestamp> = "Passed" omitempty,
        /// The same for the last one in which the label's command succeeded on a restored copy.
        restored: Option<Timestamp> = "Restored" omitempty,
        /// Why one has failed since.
        error: String = "Error" omitempty,
        next: Option<Timestamp> = "Next" omitempty,
        overdue: bool = "Overdue" omitempty,
    }

    /// What a backup has at a path.
    pub struct Files {
        backup: Backup = "Backup",
        /// What to know about the choice of that backup.
        warnings: Vec<String> = "Warnings" omitempty,
        /// The last time at which the volume was found unchanged since that backup, if a later one has recorded that.
        unchanged_until: Option<Timestamp> = "UnchangedUntil" omitempty,
        /// The entries of a directory, or the one file.
        files: Vec<File> = "Files",
        /// The number of further entries.
        omitted: u64 = "Omitted" omitempty,
    }

    /// The result of a restore of one path.
    pub struct RestoredPath {
        /// The new path of what was replaced.
        replaced: String = "Replaced" omitempty,
    }

    /// A file in a backup.
    pub struct File {
        name: String = "Name",
        /// `file`, `directory`, `symlink` or `special`.
        kind: String = "Type",
        size: u64 = "Size",
        modified: Timestamp = "Modified",
    }

    /// The passphrase that replaces a destination's.
    pub struct NewPassphrase {
        passphrase: Hidden = "Passphrase",
    }

    /// A backup in progress.
    pub struct Run {
        id: String = "ID",
        began: Timestamp = "Began",
        /// `preparing`, `stopping`, `snapshot`, `saving` or `pruning`; `checking` if it is a check.
        phase: String = "Phase",
        /// The bytes that the phase has read, of `Total` if that is known.
        bytes: u64 = "Bytes",
        total: u64 = "Total",
    }

    /// The result of a run that stored a backup.
    pub struct Saved {
        /// The run's ID.
        run: String = "Run",
        /// The ID of restic's snapshot.
        id: String = "ID",
        time: Timestamp = "Time",
        /// The bytes of its files.
        size: u64 = "Size",
        /// The bytes by which the repository grew.
        added: u64 = "Added",
        /// The nanoseconds for which the writers were held.
        pause: i64 = "Pause",
    }

    /// A run that has failed.
    pub struct Failure {
        /// The run's ID.
        run: String = "Run",
        time: Timestamp = "Time",
        /// The number of failures in a row.
        count: u32 = "Count",
        error: String = "Error",
    }

    /// A backup in a repository.
    pub struct Backup {
        /// The ID of restic's snapshot.
        id: String = "ID",
        time: Timestamp = "Time",
        /// The host that made it.
        host: String = "Host",
        /// The bytes of its files.
        size: u64 = "Size",
        /// The bytes by which the repository grew.
        added: u64 = "Added",
        /// The ID of the swarm that made it; absent for a host without one, and for 0.4.0.
        swarm: String = "Swarm" omitempty,
        /// The ID of the run that made it.
        run: String = "Run" omitempty,
        /// The other volumes of that run's snapshot. Backups before 0.7.0 name none.
        taken_with: Vec<String> = "TakenWith" omitempty,
        /// Its snapshot file cannot be read, so only its ID is known. Only with `damaged=1`.
        damaged: bool = "Damaged" omitempty,
        /// Why nothing may delete it, if so: `manual`, `shrunk` if the next one was much smaller, or `passed-over` by a
        /// restore.
        hold: String = "Hold" omitempty,
        /// The volume's labels; only in lists.
        labels: StringMap = "Labels" omitempty,
    }

    /// A line of the response to a check, a repair or a restore. The last one has `Done` or `Error`; without it, the result is
    /// unknown.
    pub struct Progress {
        /// The backup that is restored.
        backup: Option<Backup> = "Backup" omitempty,
        /// The repository that it comes from.
        source: String = "Source" omitempty,
        /// What to know about the choice of that backup.
        warnings: Vec<String> = "Warnings" omitempty,
        /// The bytes that were read, of `Total` if that is known.
        bytes: u64 = "Bytes",
        total: u64 = "Total",
        /// The work has succeeded.
        done: bool = "Done" omitempty,
        /// Why the work has failed.
        error: String = "Error" omitempty,
        /// A check or a repair has failed because the repository is damaged.
        damaged: bool = "Damaged" omitempty,
        /// The IDs of the backups that a repair or a removal has deleted.
        deleted: Vec<String> = "Deleted" omitempty,
        /// The claim of a restored volume, with `Done`.
        imported: Option<VolumeImported> = "Imported" omitempty,
    }

    /// What opens one repository. Only a manager sends it, to a node.
    pub struct Access {
        destination: String = "Destination",
        s3: Option<S3> = "S3" omitempty,
        /// The repository's folder.
        name: String = "Name",
        /// In base64.
        master_key: Hidden = "MasterKey",
        /// For a repair: restic's key file, in base64.
        key_file: Hidden = "KeyFile" omitempty,
        /// For a restore: the ID of the swarm whose backups are preferred.
        swarm: String = "Swarm" omitempty,
        /// For a restore: the marks of the volume's own backups.
        lineage: Vec<String> = "Lineage" omitempty,
        /// For a restore: it replaces the volume that was backed up, so the node holds the backups that it passes over.
        keeps_history: bool = "KeepsHistory" omitempty,
    }
}

/// [`State::stretched_by`] in words.
pub fn stretch_reason(stretched_by: &str) -> &str {
    match stretched_by {
        "cpu" => "minutes would take over a tenth of a core",
        "pause" => "each pauses the writers for over a second",
        "uploads" => {
            "minutes would upload over 10 GB, download over 1 GB or make over 60,000 requests a day"
        }
        "untracked" => "the volume's writes are not tracked",
        other => other,
    }
}
