//! The schedule of backups, and the state of a cluster that was restored from one.

use crate::volume::backup::{Destination, KeyBytes};
use crate::{NodeId, ServiceId, Task, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The longest delay before a failed backup is tried again. A destination that was briefly away then costs no day.
pub const RETRY_DELAY: Duration = Duration::from_secs(300);

/// Everything about backups in the cluster object. It is not part of the spec, so `swarm update` cannot reset it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backups {
    /// Written by the API.
    pub schedule: Option<Schedule>,
    /// When the next scheduled backup is due. It also names that backup, so a retry or a new leader writes the same
    /// file again. Written by the store.
    pub due: Timestamp,
    /// The last run of the schedule. Written by the leader.
    pub last_run: Option<Run>,
    /// When a backup last succeeded, scheduled or by hand (leader's clock). Written by the store.
    pub last_good: Option<Timestamp>,
    /// Whether a rotation has replaced the CA's root since the last good backup. Workers refuse a manager that is
    /// restored from such a backup. Written by the store.
    pub predates_root: bool,
    /// Whether the destination for backups of volumes has changed since the last good backup, which names the former one.
    /// Written by the store.
    pub predates_destination: bool,
    /// [`Run::specs`] of the last run that stored a file. Written by the store, and by `swarm restore`.
    pub saved_specs: u64,
    /// Set by `swarm restore`.
    pub recovery: Option<Recovery>,
}

/// When and where the leader writes backups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    /// The time between two backups.
    pub every: Duration,
    /// The number of backups to keep.
    pub keep: u32,
    /// The public keys that can open them.
    pub recipients: Vec<String>,
    /// An absolute directory on the leader, or `s3://BUCKET/FOLDER`.
    pub destination: String,
    /// Present if the destination is a bucket.
    pub s3: Option<S3Access>,
    /// No backup runs. Set in a clone, which must not write to the original's destination unasked.
    pub paused: bool,
    /// Present after `backup set`: the key of the states in the destination of volumes' backups. The destination and a fixed
    /// retention then take the place of `keep`, `recipients`, `destination` and `s3`. Only managers have it.
    pub state_key: KeyBytes,
}

/// One destination and one passphrase for the backups of volumes and of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Setup {
    /// The destination for both.
    pub destination: Destination,
    /// See [`Schedule::state_key`].
    pub state_key: KeyBytes,
    /// The longest time between two backups of the state.
    pub every: Duration,
}

/// How to reach an S3 server.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct S3Access {
    /// The server's URL.
    pub endpoint: String,
    /// The region that requests are signed for.
    pub region: String,
    /// The authorities of the server's certificate; the host's if empty.
    pub ca_pem: String,
    /// Never returned by the API.
    pub access_key: String,
    /// Never returned by the API.
    pub secret_key: String,
}

impl S3Access {
    /// At the start of an endpoint's host, this asks for virtual-hosted style: the bucket's name takes its place.
    pub const BUCKET_HOST: &str = "{bucket}.";
}

impl fmt::Debug for S3Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Access")
            .field("endpoint", &self.endpoint)
            .finish_non_exhaustive()
    }
}

/// The result of a scheduled backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Run {
    /// The value of [`Backups::due`] that it was made for.
    pub due: Timestamp,
    /// When it ended.
    pub at: Timestamp,
    /// The host that made it.
    pub host: String,
    /// The name of the file; empty unless it was stored and verified.
    pub file: String,
    /// Why storing, verifying or pruning failed; empty otherwise.
    pub error: String,
    /// A digest of what was deployed in the saved state; 0 unless the schedule [uses the destination](Schedule::uses_destination).
    pub specs: u64,
}

/// A change to the schedule or its progress. It is both the request and its log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupChange {
    /// Replaces the schedule. The first backup is due at once.
    SetSchedule(Box<Schedule>),
    /// Removes the schedule. Its files stay.
    RemoveSchedule,
    /// Makes the next backup due at once, and ends a pause.
    RunNow,
    /// Records a run. Refused unless it is the one that is due.
    Ran(Run),
    /// Records that a client has stored a backup.
    Saved,
    /// Replaces the destination of volumes' backups and the schedule. The first backup is due at once.
    SetUp(Box<Setup>),
    /// Makes the next backup due at once, because the last one lacks a deploy. One that is due already stays so.
    Deployed,
}

impl Backups {
    /// The schedule, if the leader follows it now. A recovery that still waits for its nodes has nothing new to save,
    /// and must not prune what it came from.
    pub fn active_schedule(&self) -> Option<&Schedule> {
        let waits = self.recovery.iter().any(|it| !it.awaited.is_empty());
        self.schedule.as_ref().filter(|it| !it.paused && !waits)
    }

    /// Whether there is a schedule that [uses the destination](Schedule::uses_destination).
    pub fn use_destination(&self) -> bool {
        self.schedule
            .as_ref()
            .is_some_and(Schedule::uses_destination)
    }

    /// Records that a backup has succeeded.
    pub fn note_good(&mut self, at: Timestamp) {
        self.last_good = Some(at);
        (self.predates_root, self.predates_destination) = (false, false);
    }

    /// Since when a scheduled backup is in progress at `now`. The leader begins one as soon as it is due.
    pub fn running_since(&self, now: Timestamp) -> Option<Timestamp> {
        self.active_schedule()?;
        Some(self.next_run()).filter(|since| *since <= now)
    }

    /// Whether the next backup is more than an interval away, which only a clock that was ahead can cause.
    pub fn is_misdated(&self, now: Timestamp) -> bool {
        (self.active_schedule()).is_some_and(|it| self.next_run().is_future(now + it.every))
    }

    /// When the leader next tries to make the backup that is due.
    pub fn next_run(&self) -> Timestamp {
        match (&self.schedule, &self.last_run) {
            (Some(schedule), Some(failed)) if failed.due == self.due => {
                failed.at.max(self.due) + schedule.every.min(RETRY_DELAY)
            }
            _ => self.due,
        }
    }
}

impl Schedule {
    /// Whether the states go to the destination of volumes' backups, and are also saved after each deploy.
    pub fn uses_destination(&self) -> bool {
        !self.state_key.0.is_empty()
    }

    /// When the backup after `run` is due. Runs that were missed are not made up for. A backup stays due until its file
    /// is verified: a file for each attempt would count towards [`Schedule::keep`], and displace the good ones.
    pub fn due_after(&self, run: &Run) -> Timestamp {
        if run.file.is_empty() {
            return run.due;
        }
        let late = run.at.since(run.due).as_nanos() % self.every.as_nanos().max(1);
        let late = Duration::from_nanos(u64::try_from(late).unwrap_or_default());
        run.at.max(run.due) - late + self.every
    }
}

/// What a restored cluster still has to learn from its nodes, and what it must leave alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The log index at which the restored cluster began. It is higher than any index of the cluster that was lost, and
    /// an agent never returns to a lower epoch. Written once.
    pub epoch: u64,
    /// The nodes that have not told what they run. Written by the dispatcher.
    pub unheard: BTreeSet<NodeId>,
    /// The nodes that the loops wait for. Emptied by the leader.
    pub awaited: BTreeSet<NodeId>,
    /// When the loops stop waiting. Written once.
    pub wait_until: Timestamp,
    /// The services whose tasks are neither created nor stopped, each with a sentence that names it and says why. The
    /// store removes an entry when its service is updated or removed.
    pub frozen: BTreeMap<ServiceId, String>,
}

/// A step of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryChange {
    /// Records a task that a node runs and the backup lacks. Refused if one of its addresses is in use.
    AdoptTask(Box<Task>),
    /// Adds a service to [`Recovery::frozen`].
    Freeze(ServiceId, String),
    /// Records that a node has told what it runs.
    Heard(NodeId),
    /// Lets the loops run.
    EndWait,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_in_progress_from_its_time_unless_the_schedule_rests() {
        let mut backups = Backups {
            schedule: Some(Schedule::default()),
            due: Timestamp(100),
            ..Backups::default()
        };
        assert_eq!(backups.running_since(Timestamp(99)), None);
        assert_eq!(backups.running_since(Timestamp(150)), Some(Timestamp(100)));
        backups.recovery.get_or_insert_default().awaited = ["w1".into()].into();
        assert_eq!(backups.running_since(Timestamp(150)), None);
    }

    #[test]
    fn the_schedule_keeps_its_rhythm_and_retries_soon_under_the_same_name() {
        let at = |seconds: i64| Timestamp(seconds * 1_000_000_000);
        let hourly = Schedule {
            every: Duration::from_secs(3600),
            ..Schedule::default()
        };
        let after = |ended, file: &str, error: &str| {
            let run = Run {
                due: at(100),
                at: at(ended),
                file: file.into(),
                error: error.into(),
                ..Run::default()
            };
            let backups = Backups {
                due: hourly.due_after(&run),
                schedule: Some(hourly.clone()),
                last_run: Some(run),
                ..Backups::default()
            };
            (backups.due, backups.next_run())
        };
        let next = |ended| after(ended, "file", "").1;
        assert_eq!(next(107), at(3700));
        assert_eq!(next(7400), at(10_900), "missed runs are dropped");
        assert_eq!(next(50), at(3700), "the clock went back");
        assert_eq!(after(107, "file", "not pruned"), (at(3700), at(3700)));
        assert_eq!(after(107, "", "not read back"), (at(100), at(407)));
        assert_eq!(after(7400, "", "not read back"), (at(100), at(7700)));
    }
}
