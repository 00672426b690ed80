//! The bodies of `/swarm/backup` and `/swarm/restore`, which Docker lacks.

use crate::Timestamp;
use crate::macros::go_json;
use crate::notify::Hidden;
use crate::volume_backup::Target;
use std::collections::BTreeMap;

go_json! {
    /// When and where the leader writes backups.
    pub struct Schedule {
        /// In nanoseconds.
        every: i64 = "Every",
        keep: u32 = "Keep",
        recipients: Vec<String> = "Recipients",
        /// An absolute directory on the managers, or `s3://BUCKET/FOLDER`.
        destination: String = "Destination",
        s3: Option<S3> = "S3" omitempty,
    }

    /// How to reach an S3 server. Responses never contain the keys.
    pub struct S3 {
        endpoint: String = "Endpoint",
        region: String = "Region",
        ca_cert: String = "CACert" omitempty,
        access_key: String = "AccessKey" omitempty,
        secret_key: Hidden = "SecretKey" omitempty,
    }

    /// The schedule and its progress.
    pub struct ScheduleStatus {
        schedule: Option<Schedule> = "Schedule",
        /// Absent while the schedule is paused, as it is in a clone.
        next_run: Option<Timestamp> = "NextRun" omitempty,
        /// Present while a backup is in progress.
        running_since: Option<Timestamp> = "RunningSince" omitempty,
        last_run: Option<Run> = "LastRun" omitempty,
        /// When a backup last succeeded, scheduled or by hand.
        last_good: Option<Timestamp> = "LastGood" omitempty,
        /// Whether the CA was rotated after that backup, which therefore cannot recover the swarm.
        predates_root: bool = "PredatesRoot" omitempty,
        /// Whether the states go to the destination of volumes' backups, and are also saved after each deploy. `Keep` and
        /// `Recipients` are then empty.
        uses_target: bool = "UsesTarget" omitempty,
    }

    /// One destination and one passphrase for the backups of volumes and of the swarm's state.
    pub struct Setup {
        target: Target = "Target",
        /// The longest time between two backups of the state, in nanoseconds.
        every: i64 = "Every",
    }

    /// A state in the destination of volumes' backups.
    pub struct SavedState {
        /// Its path below the destination.
        file: String = "File",
        time: Timestamp = "Time",
        /// The ID of its swarm.
        swarm: String = "Swarm",
        /// In bytes.
        size: u64 = "Size",
    }

    /// The result of a scheduled backup.
    pub struct Run {
        due: Timestamp = "Due",
        ended_at: Timestamp = "EndedAt",
        host: String = "Host",
        file: String = "File" omitempty,
        error: String = "Error" omitempty,
    }

    /// What a restore did, or would do.
    pub struct Restored {
        /// Empty in a dry run.
        node_id: String = "NodeID" omitempty,
        /// Empty in the dry run of a clone.
        cluster_id: String = "ClusterID" omitempty,
        advertise_addr: String = "AdvertiseAddr",
        /// The IDs of the workers that are expected to return.
        workers: Vec<String> = "Workers" omitempty,
        /// The consequences for the operator, one sentence each.
        notes: Vec<String> = "Notes",
        /// Whether the former hosts were declared lost.
        hosts_lost: bool = "HostsLost" omitempty,
        /// Whether an earlier request had restored the swarm, so that this one only returns what is left.
        continued: bool = "Continued" omitempty,
        /// Whether the swarm has a destination for backups of volumes and images.
        has_target: bool = "HasTarget" omitempty,
        /// The claimed volumes that are on former hosts.
        volumes: Vec<SavedVolume> = "Volumes" omitempty,
        /// What else keeps services from running without the former hosts, each with its remedy.
        obstacles: Vec<String> = "Obstacles" omitempty,
        /// The services with an earlier revision whose pinned image is missing.
        without_rollback: Vec<String> = "WithoutRollback" omitempty,
    }

    /// A claimed volume of a former host, and its newest backup.
    pub struct SavedVolume {
        volume: String = "Volume",
        host: String = "Host",
        /// Empty if it has no backup, or that is unknown.
        backup_id: String = "BackupID" omitempty,
        backed_up_at: Option<Timestamp> = "BackedUpAt" omitempty,
        /// Whether that backup is of a copy that the swarm's backup does not know.
        other_lineage: bool = "OtherLineage" omitempty,
        /// What to know about the choice of that backup.
        warnings: Vec<String> = "Warnings" omitempty,
        /// Why the operator has to choose a backup.
        doubt: String = "Doubt" omitempty,
        /// Whether this host has a volume with that name, which a restore would replace.
        exists_here: bool = "ExistsHere" omitempty,
        /// Whether no service mounts it.
        unused: bool = "Unused" omitempty,
        /// Why its backups cannot be listed.
        error: String = "Error" omitempty,
    }

    /// What is left of a restore.
    pub struct RestoreStatus {
        /// The hosts that the leader waits for before it changes any task.
        awaited: Vec<String> = "Awaited",
        /// The hostnames of the backup's workers that have not returned, by ID, also after the wait.
        absent: BTreeMap<String, String> = "Absent" omitempty,
        /// A sentence about each service whose tasks are left alone.
        frozen: Vec<String> = "Frozen",
    }
}
