//! Scheduled checks of a volume's backups, and tests of their restores.
//!
//! A check is a [run](super::Run) of its own, so it never overlaps with pruning. It is canceled if a move or a
//! requested backup has to wait for it.

use super::outcome::stored_error;
use super::{CheckOutcome, ClaimBackups, Phase, Policy, RunError};
use crate::Timestamp;
use std::time::Duration;

/// The time between two checks of scheduled backups, unless the label has another.
const DEFAULT_EVERY: Duration = Duration::from_secs(7 * 86_400);
/// The percentage of the data that a check reads by default. Backups read all of it back in a month anyway.
const DEFAULT_PERCENT: u32 = 10;
/// How long a check with that default reads data, if backups are due within [`FREQUENT`]. They wait for the check.
const SHORT_READING: Duration = Duration::from_secs(45);
const FREQUENT: Duration = Duration::from_secs(15 * 60);
/// The delay after the first failed check. It doubles with each failure, up to the interval of checks, because each
/// attempt may download the whole volume.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(600);
/// How often a volume's first restore test is repeated with a new backup after a failure. The first backups may have
/// been made before the service wrote anything.
const EARLY_FAILURES: u32 = 3;
/// The delay before the first of these extra backups, so that a database can initialize itself. It doubles with each failure.
const EARLY_BACKUP_DELAY: Duration = Duration::from_secs(60);
/// A check is overdue once it is late by its own interval, but not before it is this late.
const MIN_GRACE: Duration = Duration::from_secs(3600);
/// A check that is this late is overdue, however long its interval is.
const MAX_GRACE: Duration = Duration::from_secs(86_400);

/// What the labels ask of checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckPolicy {
    /// See [`Policy::check_every`]. Absent for the default, and zero for never.
    pub every: Option<Duration>,
    /// The percentage of the data that each check reads; 0 for the default.
    pub percent: u32,
    /// A shell command that must succeed on a restored copy; empty for none.
    pub command: String,
    /// The ID of the service whose label sets `command`. Empty if the label is a standalone container's.
    pub service: String,
}

/// The checks of one volume's backups. All times are the leader's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checks {
    /// Since when the volume has had all of these: a backup, a schedule of checks, and its present test command.
    pub since: Option<Timestamp>,
    /// Whether a user has asked for a check that has not begun.
    pub is_requested: bool,
    /// When the last check that passed began.
    pub passed: Option<Timestamp>,
    /// When the last check began in which the command succeeded on a restored copy.
    pub restored: Option<Timestamp>,
    /// The number of checks that have passed, which selects the next share of the data.
    pub passes: u32,
    /// The number of checks since the last one that passed, including canceled ones.
    pub attempts: u32,
    /// When the last failed or canceled check ended; absent if one has passed since.
    pub attempted: Option<Timestamp>,
    /// The error of the last failed check; absent if one has passed since. A canceled check leaves it as it is.
    pub error: Option<String>,
}

/// A part of a repository's packs, which are divided into 100 by their IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// The first hundredth to read, from 0 to 99.
    pub first: u32,
    /// The number of hundredths to read. After 99 they continue with 0.
    pub percent: u32,
    /// No further pack is read after this time; zero for no limit.
    pub limit: Duration,
}

/// A volume in the order for a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckedVolume {
    /// Its name.
    pub name: String,
    /// The ID of its last backup, which must exist, and is the one to restore.
    pub backup: String,
    /// The data to read.
    pub share: Share,
}

impl Policy {
    /// The time between two checks, if they have a schedule.
    pub fn check_every(&self) -> Option<Duration> {
        let default =
            (self.every.is_some() || !self.check.command.is_empty()).then_some(DEFAULT_EVERY);
        self.check
            .every
            .or(default)
            .filter(|every| !every.is_zero())
    }

    /// The percentage of the data that each check reads.
    pub fn check_percent(&self) -> u32 {
        Some(self.check.percent)
            .filter(|percent| *percent > 0)
            .unwrap_or(DEFAULT_PERCENT)
    }
}

impl ClaimBackups {
    /// Whether its run is a check.
    pub fn is_checking(&self) -> bool {
        self.run
            .as_ref()
            .is_some_and(|run| run.phase == Phase::Checking)
    }

    /// Replaces the policy. If the test command changes, a running check ends and the new command counts as untested.
    /// A recorded error stays, because only a check that passes may clear it.
    pub fn set_policy(&mut self, policy: Policy) {
        if policy.check.command != self.policy.check.command {
            self.run.take_if(|run| run.phase == Phase::Checking);
            let Checks {
                passed,
                passes,
                error,
                ..
            } = std::mem::take(&mut self.checks);
            self.checks = Checks {
                error,
                passed,
                passes,
                ..Checks::default()
            };
        }
        self.policy = policy;
    }

    /// Begins or ends the schedule of checks, after a change of the policy or a backup.
    pub fn schedule_checks(&mut self, now: Timestamp) {
        let is_scheduled = self.policy.check_every().is_some() && self.last_good.is_some();
        self.checks.since = is_scheduled.then(|| self.checks.since.unwrap_or(now));
    }

    /// When the schedule wants the next check, and its interval. A new command is tried at once.
    fn check_due(&self, now: Timestamp) -> Option<(Timestamp, Duration)> {
        let (checks, every) = (&self.checks, self.policy.check_every()?);
        let since = checks.since?;
        let last = checks.passed.unwrap_or(since);
        let is_untried = !self.policy.check.command.is_empty() && checks.restored.is_none();
        let due = match is_untried || last.is_future(now) {
            true => since.min(now),
            false => (last + every).max(since.min(now)),
        };
        Some((due, every))
    }

    /// When the volume's first restore test last failed, if the cause may be a backup from before the service's first writes.
    fn early_failure(&self, now: Timestamp) -> Option<Timestamp> {
        let checks = &self.checks;
        let is_early = !self.policy.check.command.is_empty()
            && (checks.passes == 0 && checks.attempts <= EARLY_FAILURES)
            && (checks.error.is_some() && self.damage.is_none());
        checks.attempted.filter(|at| is_early && !at.is_future(now))
    }

    fn has_backup_after(&self, at: Timestamp) -> bool {
        self.last_good.as_ref().is_some_and(|saved| saved.at > at)
    }

    /// When an extra backup is due, so that the first restore test can be repeated with newer data.
    pub(super) fn backup_for_test(&self, now: Timestamp) -> Option<Timestamp> {
        let failed = self.early_failure(now)?;
        let delay = EARLY_BACKUP_DELAY * 2_u32.pow(self.checks.attempts.saturating_sub(1));
        (!self.has_backup_after(failed)).then(|| failed + delay)
    }

    /// When the next check is to begin; `None` during a run, and without a request or a schedule.
    pub fn next_check(&self, now: Timestamp) -> Option<Timestamp> {
        let checks = &self.checks;
        self.last_good.as_ref().filter(|_| self.run.is_none())?;
        if checks.is_requested {
            return Some(Timestamp::default());
        }
        let (due, every) = self.check_due(now)?;
        if let Some(failed) = self
            .early_failure(now)
            .filter(|at| self.has_backup_after(*at))
        {
            return Some(failed.min(now));
        }
        let delay = FIRST_RETRY_DELAY
            .saturating_mul(2_u32.saturating_pow(checks.attempts.saturating_sub(1)));
        Some(
            match checks
                .attempted
                .filter(|at| !at.is_future(now))
                .map(|at| at + delay.min(every))
            {
                Some(retry) if checks.error.is_none() => retry.max(due),
                None if checks.error.is_none() => due,
                retry => retry.unwrap_or_default(),
            },
        )
    }

    /// Whether no check has passed, long after one was due.
    pub fn is_check_overdue(&self, now: Timestamp) -> bool {
        self.check_due(now)
            .is_some_and(|(due, every)| now > due + every.clamp(MIN_GRACE, MAX_GRACE))
    }

    /// The entry of the volume `name` in the order for a check.
    pub fn to_check(&self, name: &str) -> CheckedVolume {
        let percent = self.policy.check_percent().min(100);
        let is_short =
            self.policy.check.percent == 0 && self.every().is_some_and(|it| it <= FREQUENT);
        CheckedVolume {
            name: name.into(),
            backup: self
                .last_good
                .as_ref()
                .map(|saved| saved.id.clone())
                .unwrap_or_default(),
            share: Share {
                first: self.checks.passes % 100 * percent % 100,
                percent,
                limit: if is_short {
                    SHORT_READING
                } else {
                    Duration::ZERO
                },
            },
        }
    }

    /// Ends the run, if it is a check.
    pub fn end_check(&mut self, outcome: &CheckOutcome, now: Timestamp) {
        let Some(run) = self.run.take_if(|run| run.phase == Phase::Checking) else {
            return;
        };
        let checks = &mut self.checks;
        match outcome {
            CheckOutcome::Passed { is_restored } => {
                (checks.passed, checks.passes) = (Some(run.began), checks.passes.wrapping_add(1));
                checks.restored = is_restored.then_some(run.began).or(checks.restored);
                (checks.attempts, checks.attempted, checks.error) = Default::default();
                if self.policy.check_percent() >= 100 {
                    self.damage = None;
                }
                return;
            }
            CheckOutcome::NotPassed(RunError::Canceled) => {}
            CheckOutcome::NotPassed(RunError::Failed(why)) => {
                checks.error = Some(stored_error(why))
            }
            CheckOutcome::Damaged(why) => {
                checks.error = Some(stored_error(why));
                self.damage.clone_from(&checks.error);
            }
        }
        (checks.attempts, checks.attempted) = (checks.attempts.saturating_add(1), Some(now));
    }

    /// The problem of a check that has failed or is overdue, and its remedy. Damage is left to [`super::damage_problem`].
    pub fn check_problem(&self, volume: &str, now: Timestamp) -> Option<(String, String)> {
        // The first backup may predate the service's data, and the schedule soon makes another, so one failure is not
        // reported.
        let awaits_retest = self.checks.attempts == 1
            && self.policy.every.is_some()
            && self.early_failure(now).is_some();
        if awaits_retest && !self.is_check_overdue(now) {
            return None;
        }
        let (what, backup) = match self.policy.check.command.is_empty() {
            true => ("check", String::new()),
            false => (
                "restore test",
                format!("'starling volume backup create {volume}' and then "),
            ),
        };
        let how = match &self.checks.error {
            None => self
                .is_check_overdue(now)
                .then(|| "is overdue".to_owned())?,
            Some(error) => self
                .damage
                .is_none()
                .then(|| format!("has failed ({error})"))?,
        };
        Some((
            format!("the {what} of the backups of volume {volume} {how}"),
            format!("remove the cause, and run {backup}'starling volume backup verify {volume}'"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::backup::Run;

    const WEEK: i64 = 7 * 1440;

    fn minute(minutes: i64) -> Timestamp {
        Timestamp(minutes * 60_000_000_000)
    }

    fn policy(command: &str) -> Policy {
        let check = CheckPolicy {
            command: command.into(),
            ..CheckPolicy::default()
        };
        Policy {
            every: Some(Duration::from_secs(3600)),
            check,
            ..Policy::default()
        }
    }

    fn backed_up(command: &str) -> ClaimBackups {
        let mut backups = ClaimBackups::default();
        backups.set_policy(policy(command));
        backups.schedule_checks(minute(1));
        backups.last_good.get_or_insert_default();
        backups.schedule_checks(minute(5));
        backups
    }

    fn begin(backups: &mut ClaimBackups, at: i64) {
        let (began, phase) = (minute(at), Phase::Checking);
        backups.run = Some(Run {
            id: "run".into(),
            node: "a".into(),
            began,
            stops: false,
            phase,
            progress: Default::default(),
            since: began,
        });
        assert_eq!(backups.next_check(began), None);
    }

    fn pass(backups: &mut ClaimBackups, at: i64, is_restored: bool) {
        begin(backups, at);
        backups.end_check(&CheckOutcome::Passed { is_restored }, minute(at + 1));
    }

    #[test]
    fn scheduled_backups_are_checked_weekly_and_each_check_reads_the_next_share() {
        let mut backups = backed_up("");
        assert_eq!(backups.next_check(minute(5)), Some(minute(5 + WEEK)));
        let late = 5 + WEEK + 1440;
        assert_eq!(backups.check_problem("data", minute(late)), None);
        assert_eq!(
            backups.check_problem("data", minute(late + 1)).unwrap().0,
            "the check of the backups of volume data is overdue"
        );
        for first in (0..100).step_by(10).chain([0]) {
            let share = backups.to_check("data").share;
            assert_eq!((share.first, share.percent), (first, 10));
            pass(&mut backups, late, false);
        }
        assert_eq!(
            (backups.next_check(minute(late)), backups.checks.restored),
            (Some(minute(late + WEEK)), None)
        );
        assert_eq!(
            backups.next_check(minute(9)),
            Some(minute(5)),
            "the last one is dated in the future"
        );
        backups.policy.check.every = Some(Duration::ZERO);
        assert_eq!(
            (
                backups.next_check(minute(late)),
                Policy::default().check_every()
            ),
            (None, None)
        );
    }

    #[test]
    fn a_new_command_is_tried_at_once_and_gets_no_credit_for_the_last_one() {
        let mut backups = backed_up("true");
        assert_eq!(backups.next_check(minute(6)), Some(minute(5)));
        pass(&mut backups, 6, true);
        backups.set_policy(policy("true"));
        assert_eq!(
            (backups.checks.restored, backups.next_check(minute(7))),
            (Some(minute(6)), Some(minute(6 + WEEK)))
        );
        begin(&mut backups, 8);
        backups.set_policy(policy("false"));
        backups.schedule_checks(minute(9));
        assert_eq!(
            (backups.checks.restored, backups.next_check(minute(9))),
            (None, Some(minute(9)))
        );
    }

    #[test]
    fn a_failure_stops_pruning_and_outlasts_a_canceled_check() {
        let mut backups = backed_up("true");
        backups.policy.retention.last = 1;
        for (error, known, retry) in [
            (RunError::Canceled, None, 20),
            ("code 1".into(), Some("code 1"), 30),
            (RunError::Canceled, Some("code 1"), 50),
        ] {
            begin(&mut backups, 9);
            backups.end_run(None, Some(error), minute(10));
            assert_eq!(
                (
                    backups.checks.error.as_deref(),
                    backups.next_check(minute(10))
                ),
                (known, Some(minute(retry)))
            );
            assert_eq!(backups.retention().keeps_all(), known.is_some());
            assert_eq!(
                backups.check_problem("data", minute(10)).is_some(),
                known.is_some()
            );
            assert!(backups.failure.is_none() && backups.damage.is_none());
        }
        backups.set_policy(Policy {
            check: CheckPolicy::default(),
            ..backups.policy.clone()
        });
        backups.schedule_checks(minute(11));
        assert!(
            backups.retention().keeps_all()
                && backups.next_check(minute(11)).unwrap() <= minute(11)
        );
        pass(&mut backups, 60, true);
        assert!(
            !backups.retention().keeps_all() && backups.check_problem("data", minute(61)).is_none()
        );
        begin(&mut backups, 70);
        backups.end_check(&CheckOutcome::Damaged("cut".into()), minute(71));
        assert_eq!(
            (backups.damage.as_deref(), backups.checks.restored),
            (Some("cut"), Some(minute(60)))
        );
        assert_eq!(
            (
                backups.next_check(minute(71)),
                backups.check_problem("data", minute(71))
            ),
            (Some(minute(81)), None)
        );
    }

    #[test]
    fn a_failure_counts_whatever_its_text_is() {
        for text in [String::new(), RunError::Canceled.to_string()] {
            let mut backups = backed_up("");
            backups.policy.retention.last = 1;
            begin(&mut backups, 9);
            backups.end_run(None, Some(text.into()), minute(10));
            assert!(backups.retention().keeps_all() && backups.checks.passed.is_none());
        }
    }

    #[test]
    fn a_first_restore_test_that_fails_gets_new_backups_and_is_a_problem_from_the_second_time() {
        let mut backups = backed_up("true");
        backups.policy.every = Some(Duration::from_secs(86_400));
        let mut at = 6;
        for (delay, is_problem) in [(1, false), (2, true), (4, true)] {
            begin(&mut backups, at);
            backups.end_run(None, Some("code 1".into()), minute(at));
            assert_eq!(
                backups.check_problem("data", minute(at)).is_some(),
                is_problem
            );
            assert!(
                backups.check_problem("data", minute(at + 1440)).is_some(),
                "overdue"
            );
            assert_eq!(backups.next_run(minute(at)), Some(minute(at + delay)));
            at += delay;
            assert!(backups.next_check(minute(at)) > Some(minute(at)));
            backups.last_good.get_or_insert_default().at = minute(at);
            assert!(backups.next_check(minute(at)).unwrap() <= minute(at));
            assert_eq!(backups.next_run(minute(at)), Some(minute(at + 1440)));
            at += 1;
        }
        begin(&mut backups, at);
        backups.end_run(None, Some("code 1".into()), minute(at));
        assert_eq!(backups.next_run(minute(at)), Some(minute(at - 1 + 1440)));
        assert_eq!(backups.next_check(minute(at)), Some(minute(at + 80)));
    }

    #[test]
    fn any_other_failure_is_a_problem_at_once() {
        let others: [fn(&mut ClaimBackups); 3] = [
            |backups| pass(backups, 6, true),
            |backups| backups.policy.every = None,
            |backups| backups.policy.check.command.clear(),
        ];
        for prepare in others {
            let mut backups = backed_up("true");
            prepare(&mut backups);
            begin(&mut backups, 8);
            backups.end_run(None, Some("code 1".into()), minute(9));
            assert!(backups.check_problem("data", minute(9)).is_some());
            assert_ne!(backups.next_run(minute(9)), Some(minute(10)));
        }
    }
}
