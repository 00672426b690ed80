//! What follows from the stored state of backups: when a run is due, and what its end leaves.

use super::outcome::stored_error;
use super::{
    CheckOutcome, ClaimBackups, Destination, Failure, Phase, RunError, Saved, VolumeBackupChange,
    VolumeBackups,
};
use crate::{BackupRunId, Claim, Timestamp};
use std::sync::Arc;
use std::time::Duration;

/// The delay after the first failure. It doubles with each further one, since every attempt pauses the writers.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(60);
/// The longest delay after a failure, so that a destination that was briefly away does not cost a daily backup.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3600);
/// The same with `every=auto`. Its short interval would repeat a pause that is too long each minute.
const MAX_AUTO_RETRY_DELAY: Duration = Duration::from_secs(600);
/// The least time that a backup may be late before it is overdue. It covers a restart and the first retries.
const MIN_GRACE: Duration = Duration::from_secs(300);

impl Phase {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Preparing => "preparing",
            Phase::Stopping => "stopping",
            Phase::Snapshot => "snapshot",
            Phase::Saving => "saving",
            Phase::Pruning => "pruning",
            Phase::Checking => "checking",
        }
    }
}

impl Destination {
    /// Whether both destinations open the same repositories. A change of the bucket's credentials does not matter.
    pub fn has_repositories_of(&self, other: &Destination) -> bool {
        let endpoints = [self, other].map(|it| it.location.s3.as_ref().map(|s3| &s3.endpoint));
        self.location.destination == other.location.destination
            && endpoints[0] == endpoints[1]
            && self.key == other.key
    }
}

impl VolumeBackups {
    /// The destination, if it may be written to.
    pub fn active_destination(&self) -> Option<&Destination> {
        self.destination.as_ref().filter(|it| !it.paused)
    }
}

impl VolumeBackupChange {
    /// Whether a client may send it. The others are the leader's decisions.
    pub fn is_for_clients(&self) -> bool {
        matches!(
            self,
            Self::SetDestination(_)
                | Self::RemoveDestination
                | Self::Request(_)
                | Self::Cancel(_)
                | Self::Checked { .. }
                | Self::RequestCheck(_)
                | Self::Reviewed { .. }
        )
    }
}

/// The problem of a volume with [`ClaimBackups::damage`], and its remedy.
pub fn damage_problem(volume: &str, damage: &str) -> (String, String) {
    (
        format!(
            "a check of the backups of volume {volume} has failed, so none is deleted ({damage})"
        ),
        format!("run 'starling volume backup verify --repair {volume}'"),
    )
}

/// The problem of a volume with [`Saved::shrunk_from`], and its remedy.
pub fn shrink_problem(volume: &str, backups: &ClaimBackups) -> Option<(String, String)> {
    let id = backups.last_good.as_ref()?.shrunk_from.as_ref()?.get(..8)?;
    Some((
        format!("volume {volume} has suddenly shrunk, so its last large backup {id} is held"),
        format!(
            "if data is lost, run 'starling volume use {volume} backup:{id}'; then, or if that was intended, run 'starling volume backup hold --release {volume} {id}'"
        ),
    ))
}

impl Failure {
    /// The failure that follows `last`, if there is an error.
    pub fn after(
        last: Option<&Failure>,
        run: BackupRunId,
        at: Timestamp,
        error: Option<RunError>,
    ) -> Option<Failure> {
        error.map(|error| Failure {
            run,
            at,
            count: last.map_or(0, |it| it.count).saturating_add(1),
            error: error.map_text(stored_error),
        })
    }

    /// When the next attempt begins, at most `limit` after the failure. Returns `None`, for no wait, if the failure
    /// is dated in the future.
    pub fn retry_at(&self, limit: Duration, now: Timestamp) -> Option<Timestamp> {
        (!self.at.is_future(now)).then(|| self.at + self.retry_delay().min(limit))
    }

    /// How long the next attempt waits.
    pub fn retry_delay(&self) -> Duration {
        let factor = 2_u32.saturating_pow(self.count.saturating_sub(1));
        (FIRST_RETRY_DELAY.saturating_mul(factor)).min(MAX_RETRY_DELAY)
    }
}

impl ClaimBackups {
    /// When the next run is to begin; `None` during a run, and without a request or a schedule. Only the schedule waits
    /// after a failure, and never for more than a stated interval.
    pub fn next_run(&self, now: Timestamp) -> Option<Timestamp> {
        if self.run.is_some() {
            return None;
        }
        let scheduled = self.due(now).map(|(due, every)| {
            let due = self.backup_for_test(now).map_or(due, |at| at.min(due));
            let limit = match self.policy.every.filter(|_| self.policy.adapts()) {
                Some(longest) => longest.min(MAX_AUTO_RETRY_DELAY),
                None => every,
            };
            let retry = self.failure.as_ref().and_then(|it| it.retry_at(limit, now));
            retry.map_or(due, |at| at.max(due))
        });
        let requested = self.requested.map(|at| at.min(now));
        requested.into_iter().chain(scheduled).min()
    }

    /// Whether a scheduled backup is still missing a whole interval after it was due, which is how long a backup may
    /// take. If the last backup is dated in the future, its age is unknown, and the next one counts as overdue.
    pub fn is_overdue(&self, now: Timestamp) -> bool {
        (self.due(now))
            .is_some_and(|(due, every)| self.is_misdated(now) || now > due + every.max(MIN_GRACE))
    }

    /// Until when the volume's first backup may wait for tasks that are starting. Returns `None` if the volume has a
    /// backup, a request for one, or no schedule.
    pub fn awaits_tasks_until(&self, now: Timestamp) -> Option<Timestamp> {
        let is_first = self.last_good.is_none() && self.requested.is_none();
        let since = self
            .scheduled_since
            .filter(|at| is_first && !at.is_future(now))?;
        Some(since + MIN_GRACE)
    }

    /// Whether the last backup is dated in the future.
    pub fn is_misdated(&self, now: Timestamp) -> bool {
        self.last_good.iter().any(|it| it.at.is_future(now))
    }

    /// Whether the current run was due by the schedule, and the run before it succeeded. Only such a run may be
    /// skipped, because a user who asks for a backup expects a new one.
    pub fn is_routine_run(&self) -> bool {
        let last = self.last_good.as_ref().filter(|_| self.failure.is_none());
        let due = last.zip(self.every()).map(|(last, every)| last.at + every);
        due.zip(self.run.as_ref())
            .is_some_and(|(due, run)| due <= run.began)
    }

    /// When the schedule wants the next backup, and its interval.
    fn due(&self, now: Timestamp) -> Option<(Timestamp, Duration)> {
        let every = self.every()?;
        let last = self.last_good.as_ref().filter(|it| !it.at.is_future(now));
        let since = self.scheduled_since.map(|at| at.min(now));
        Some((last.map(|it| it.at + every).max(since)?, every))
    }

    /// Records what a check has found.
    pub fn set_damage(&mut self, damage: Option<&str>) {
        self.damage = damage.map(stored_error);
    }

    /// Whether a check has failed, and neither a repair nor a later check has ended that.
    pub fn has_failed_check(&self) -> bool {
        self.damage.is_some() || self.checks.error.is_some()
    }

    /// The retention in force: after a failed check, all backups stay. The repository records the failure too, but
    /// that is not enough, because a check may lack the right to write there.
    pub fn retention(&self) -> super::Retention {
        match self.has_failed_check() {
            true => self.policy.retention.unlimited(),
            false => self.policy.retention,
        }
    }

    /// Ends the problem of a backup that was held because the volume had shrunk.
    pub fn review(&mut self, backup: &str) {
        if let Some(saved) = &mut self.last_good {
            saved.shrunk_from.take_if(|id| id == backup);
        }
    }

    /// Ends the run, if there is one. With both a backup and an error, pruning has failed.
    pub fn end_run(&mut self, saved: Option<Saved>, error: Option<RunError>, now: Timestamp) {
        if self.is_checking() {
            let outcome = CheckOutcome::NotPassed(error.unwrap_or(RunError::Canceled));
            return self.end_check(&outcome, now);
        }
        let Some(run) = self.run.take() else {
            return;
        };
        if let Some(mut saved) = saved {
            (saved.run, saved.at) = (run.id.clone(), run.began);
            self.last_good = Some(saved);
        }
        self.failure = Failure::after(self.failure.as_ref(), run.id, now, error);
    }
}

impl Claim {
    /// Fails its backup in progress, if it has one.
    pub fn fail_backup(&mut self, why: &str, now: Timestamp) {
        if let Some(backups) = &mut self.backups {
            // An interrupted check says nothing about the backups.
            let why = if backups.is_checking() {
                RunError::Canceled
            } else {
                why.into()
            };
            backups.end_run(None, Some(why), now);
        }
    }

    /// The claim as it is sent with tasks: without backups and standbys, which only managers need. So a change of
    /// those two does not change what a node gets.
    pub fn for_tasks(self: &Arc<Claim>) -> Arc<Claim> {
        let mut claim = Arc::clone(self);
        if claim.backups.is_some() || claim.standbys.is_some() {
            let own = Arc::make_mut(&mut claim);
            (own.backups, own.standbys) = (None, None);
        }
        claim
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(minutes: i64) -> Timestamp {
        Timestamp(minutes * 60_000_000_000)
    }

    fn failure(at: Timestamp, count: u32) -> Option<Failure> {
        Some(Failure {
            run: "run".into(),
            at,
            count,
            error: "full".into(),
        })
    }

    fn every(minutes: u64) -> ClaimBackups {
        let mut backups = ClaimBackups::default();
        backups.policy.every = Some(Duration::from_secs(60 * minutes));
        backups.scheduled_since = Some(minute(10));
        backups
    }

    #[test]
    fn the_schedule_counts_from_the_last_backup_and_is_overdue_an_interval_later() {
        let mut backups = every(60);
        assert_eq!(backups.next_run(minute(10)), Some(minute(10)));
        assert!(!backups.is_overdue(minute(70)) && backups.is_overdue(minute(71)));
        backups.last_good.get_or_insert_default().at = minute(20);
        assert_eq!(backups.next_run(minute(20)), Some(minute(80)));
        assert!(!backups.is_overdue(minute(140)) && backups.is_overdue(minute(141)));
        backups.policy.every = None;
        assert_eq!(backups.next_run(minute(20)), None);
        assert!(!backups.is_overdue(minute(9999)));
    }

    #[test]
    fn failures_delay_the_schedule_ever_longer_but_not_a_request() {
        for (interval, count, delay) in [(999, 1, 1), (999, 3, 4), (999, u32::MAX, 60), (5, 9, 5)] {
            let mut backups = every(interval);
            backups.failure = failure(minute(100), count);
            assert_eq!(backups.next_run(minute(100)), Some(minute(100 + delay)));
            backups.requested = Some(minute(100));
            assert_eq!(backups.next_run(minute(100)), Some(minute(100)));
        }
    }

    #[test]
    fn times_in_the_future_make_a_backup_due_now() {
        let (mut backups, now, ahead) = (every(60), minute(20), minute(500));
        backups.last_good.get_or_insert_default().at = minute(21);
        assert_eq!(backups.next_run(now), Some(minute(81)), "tolerated");
        assert!(!backups.is_overdue(now));
        backups.last_good.get_or_insert_default().at = ahead;
        backups.failure = failure(ahead, 1);
        backups.scheduled_since = Some(ahead);
        assert_eq!(backups.next_run(now), Some(now));
        assert!(backups.is_overdue(now));
        backups.failure = failure(now, 1);
        assert_eq!(backups.next_run(now), Some(minute(21)), "no tight loop");
        (backups.policy.every, backups.requested) = (None, Some(ahead));
        assert_eq!(backups.next_run(now), Some(now));
    }
}
