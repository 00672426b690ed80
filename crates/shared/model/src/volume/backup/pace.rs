//! When backups are made besides or instead of their stated interval: `every=auto`, and the extra ones of a new or failed-over volume.

use super::{ClaimBackups, Policy};
use crate::{Claim, Timestamp};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);
/// The shortest interval of `every=auto`.
pub const SHORTEST_INTERVAL: Duration = MINUTE;
/// Its longest one, whatever a backup costs.
pub const LONGEST_INTERVAL: Duration = Duration::from_secs(3600);
/// The intervals in between, in minutes. With few of them, a list shows the same one from backup to backup.
const STEPS: [u32; 5] = [2, 5, 10, 15, 30];
/// Backups may use a tenth of a core.
const TIME_PER_CPU_TIME: u32 = 10;
/// The longest pause that users are expected to accept each minute.
const MAX_MINUTELY_PAUSE: Duration = Duration::from_secs(1);
/// A longer pause may take a 600th of the time.
const TIME_PER_PAUSE: u32 = 600;
/// The bytes that backups may upload in a day, besides those by which the volumes grow. Keeping a day of them costs
/// cents a month, and a link of 10 Mbit/s sends them in a tenth of its time.
const MAX_DAILY_UPLOADS: u64 = 10_000_000_000;
/// The bytes that they may download in a day, most of which are lists. Providers charge the most for these.
const MAX_DAILY_DOWNLOADS: u64 = 1_000_000_000;
/// The requests that they may make in a day. That is enough for two volumes each minute.
const MAX_DAILY_REQUESTS: u64 = 60_000;
/// The times after a new volume's first backup at which it gets another, because its database may have been initializing.
const FOLLOW_UPS: [Duration; 2] = [Duration::from_secs(120), Duration::from_secs(600)];
/// A volume is new if its first backup came within this time of its claim.
const NEW: Duration = Duration::from_secs(3600);

/// A longer interval than [`SHORTEST_INTERVAL`], with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stretch {
    /// The time until the next backup.
    pub every: Duration,
    /// Why.
    pub by: StretchedBy,
}

/// What makes frequent backups too costly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StretchedBy {
    /// Their time on a processor.
    Cpu,
    /// Their pauses.
    Pause,
    /// The bytes that they upload or download, or their requests.
    Traffic,
    /// The volume's writes are not tracked, so each copies all of it.
    Untracked,
}

/// What one run has cost, for all of its volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Its time on a processor.
    pub cpu: Duration,
    /// How long the writers were paused.
    pub pause: Duration,
    /// The bytes that it has uploaded, less those by which the volumes have grown: any interval uploads those.
    pub rewritten: u64,
    /// What else a bucket charges for.
    pub traffic: Traffic,
}

/// What has been asked of a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The number of requests.
    pub requests: u64,
    /// The bytes of their answers.
    pub downloaded: u64,
}

impl std::ops::Add for Traffic {
    type Output = Traffic;

    fn add(self, other: Traffic) -> Traffic {
        Traffic {
            requests: self.requests + other.requests,
            downloaded: self.downloaded + other.downloaded,
        }
    }
}

impl StretchedBy {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cpu => "cpu",
            Self::Pause => "pause",
            Self::Traffic => "uploads",
            Self::Untracked => "untracked",
        }
    }
}

impl Stretch {
    /// That of a volume whose writes are not tracked.
    pub const UNTRACKED: Stretch = Stretch {
        every: LONGEST_INTERVAL,
        by: StretchedBy::Untracked,
    };

    /// The interval after two runs. Only what both have cost counts, so a first backup or one busy minute changes nothing.
    pub fn after(previous: Cost, last: Cost) -> Option<Stretch> {
        let pause = Some(previous.pause.min(last.pause)).filter(|it| *it > MAX_MINUTELY_PAUSE);
        let spread = |amount: fn(Cost) -> u64, daily: u64| {
            let amount = amount(previous).min(amount(last));
            let seconds = amount.saturating_mul(86_400) / daily;
            (Duration::from_secs(seconds), StretchedBy::Traffic)
        };
        let needs = [
            (
                previous.cpu.min(last.cpu) * TIME_PER_CPU_TIME,
                StretchedBy::Cpu,
            ),
            (
                pause.unwrap_or_default() * TIME_PER_PAUSE,
                StretchedBy::Pause,
            ),
            spread(|it| it.rewritten, MAX_DAILY_UPLOADS),
            spread(|it| it.traffic.downloaded, MAX_DAILY_DOWNLOADS),
            spread(|it| it.traffic.requests, MAX_DAILY_REQUESTS),
        ];
        let (needed, by) = needs.into_iter().max_by_key(|it| it.0)?;
        let step = STEPS
            .map(|it| MINUTE * it)
            .into_iter()
            .find(|it| *it >= needed);
        (needed > SHORTEST_INTERVAL).then(|| Stretch {
            every: step.unwrap_or(LONGEST_INTERVAL),
            by,
        })
    }
}

impl Policy {
    /// Whether its interval follows what its backups cost. Not if each stops a task or runs a command.
    pub fn adapts(&self) -> bool {
        self.is_auto && !self.snapshot.stop && self.snapshot.before.is_empty()
    }
}

impl ClaimBackups {
    /// Why the interval of `every=auto` is longer than a minute, if it is.
    pub fn stretch(&self) -> Option<Stretch> {
        let longest = self.policy.every.filter(|_| self.policy.adapts())?;
        let stretch = self.last_good.as_ref()?.stretch?;
        (longest > SHORTEST_INTERVAL).then(|| Stretch {
            every: stretch.every.clamp(SHORTEST_INTERVAL, longest),
            ..stretch
        })
    }

    /// The interval that is in force.
    pub fn every(&self) -> Option<Duration> {
        match self.policy.adapts() {
            true => Some(self.stretch().map_or(SHORTEST_INTERVAL, |it| it.every)),
            false => self.policy.every,
        }
    }
}

impl Claim {
    /// The first of a new volume's [`FOLLOW_UPS`] that no backup has followed yet, and its position.
    fn follow_up(&self) -> Option<(usize, Timestamp)> {
        let backups = self.backups.as_ref()?;
        let first = backups.checks.since.or(backups.scheduled_since)?;
        let last = backups.last_good.as_ref()?.at;
        let is_new = self.origin.is_none() && first.since(self.meta.created_at) < NEW;
        let mut times = FOLLOW_UPS.map(|it| first + it).into_iter().enumerate();
        times.find(|it| is_new && it.1 > last)
    }

    /// Whether its present run has to be read back, because no backup of its data is known to be restorable. The first
    /// backup may have had no data yet.
    pub fn needs_read_back(&self) -> bool {
        self.backups.as_ref().is_some_and(|backups| {
            let follow_up = self.follow_up().zip(backups.run.as_ref());
            backups.last_good.is_none()
                || follow_up.is_some_and(|((position, at), run)| position == 0 && at <= run.began)
        })
    }

    /// When a copy that lacked some writes has taken over, and the time up to which it had them. `None` once a backup
    /// has followed.
    pub fn unsaved_failover(&self) -> Option<(Timestamp, Timestamp)> {
        let failover = self.standbys.as_ref()?.failover.as_ref()?;
        let age = failover.age.filter(|it| !it.is_zero())?;
        let last = self.backups.as_ref().and_then(|it| it.last_good.as_ref());
        (last.is_none_or(|it| it.at < failover.since))
            .then(|| (failover.since, failover.since - age))
    }

    /// When its schedule wants a backup before its interval has passed. `started_at` is when its newest task began to run, jobs aside.
    pub fn extra_backup(&self, started_at: Option<Timestamp>) -> Option<Timestamp> {
        let backups = self
            .backups
            .as_ref()
            .filter(|it| it.policy.every.is_some() && !it.policy.snapshot.stop)?;
        let last = backups.last_good.as_ref()?.at;
        // Tracking begins with a task. One that keeps crashing must not cause a full copy each time.
        let is_untracked = backups
            .stretch()
            .is_some_and(|it| it.by == StretchedBy::Untracked);
        let tracked = started_at
            .filter(|it| is_untracked && *it > last)
            .map(|it| it + MINUTE / 2);
        let soon = self.unsaved_failover().map(|_| last + MINUTE).or(tracked);
        let due = soon.into_iter().chain(self.follow_up().map(|it| it.1));
        // One that has failed, as in a power cut, is still due. The schedule's next may be an hour away.
        let retry = backups.failure.as_ref().map(|it| it.at + it.retry_delay());
        due.min().map(|at| retry.map_or(at, |retry| at.max(retry)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::volume::backup::{Failure, Saved};
    use crate::volume::claim::tests::claim;

    #[test]
    fn the_interval_stretches_only_for_what_two_runs_have_cost() {
        let cost = |cpu, pause, megabytes: u64| Cost {
            cpu: Duration::from_millis(cpu),
            pause: Duration::from_millis(pause),
            rewritten: megabytes * 1_000_000,
            ..Cost::default()
        };
        let asked = |requests, downloaded| Cost {
            traffic: Traffic {
                requests,
                downloaded,
            },
            ..Cost::default()
        };
        for (cost, expected) in [
            (cost(6000, 1000, 6), None),
            (cost(6001, 0, 0), Some((2, "cpu"))),
            (cost(14_000, 0, 8), Some((5, "cpu"))),
            (cost(7000, 1001, 0), Some((15, "pause"))),
            // Ten scattered writes a second.
            (cost(0, 0, 77), Some((15, "uploads"))),
            (cost(0, 0, 900), Some((60, "uploads"))),
            (asked(42, 700_000), None),
            (asked(43, 0), Some((2, "uploads"))),
            (asked(0, 1_500_000), Some((5, "uploads"))),
        ] {
            let stretch = Stretch::after(cost, cost);
            assert_eq!(
                stretch.map(|it| (it.every.as_secs() / 60, it.by.name())),
                expected
            );
            assert_eq!(Stretch::after(Cost::default(), cost), None);
            assert_eq!(Stretch::after(cost, Cost::default()), None);
        }
    }

    fn minute(minutes: u32) -> Timestamp {
        Timestamp::default() + MINUTE * minutes
    }

    fn saved_at(at: u32, stretch: Option<Stretch>) -> Claim {
        let mut backups = ClaimBackups::default();
        (backups.policy.every, backups.policy.is_auto) = (Some(LONGEST_INTERVAL), true);
        backups.checks.since = Some(minute(1));
        backups.last_good = Some(Saved {
            at: minute(at),
            stretch,
            ..Saved::default()
        });
        Claim {
            backups: Some(Box::new(backups)),
            meta: crate::Meta::default(),
            ..claim()
        }
    }

    #[test]
    fn an_interval_that_a_user_has_chosen_is_never_stretched() {
        let mut backups = *saved_at(0, Some(Stretch::UNTRACKED)).backups.unwrap();
        assert_eq!(backups.every(), Some(LONGEST_INTERVAL));
        for is_auto in [true, false] {
            (backups.policy.every, backups.policy.is_auto) = (Some(MINUTE * 5), is_auto);
            assert_eq!(backups.every(), Some(MINUTE * 5));
        }
        let mut backups = *saved_at(0, None).backups.unwrap();
        assert_eq!(backups.every(), Some(MINUTE));
        backups.policy.snapshot.stop = true;
        assert_eq!(backups.every(), Some(LONGEST_INTERVAL));
    }

    #[test]
    fn only_a_new_volume_gets_follow_ups_and_an_untracked_one_is_tried_with_its_next_task() {
        let extra = |at| saved_at(at, None).extra_backup(Some(minute(99)));
        assert_eq!(
            [1, 3, 11].map(extra),
            [Some(minute(3)), Some(minute(11)), None]
        );
        let restored = Claim {
            origin: Some("first".into()),
            ..saved_at(1, None)
        };
        assert_eq!(restored.extra_backup(None), None);
        let untracked = saved_at(20, Some(Stretch::UNTRACKED));
        assert_eq!(untracked.extra_backup(Some(minute(19))), None);
        assert_eq!(
            untracked.extra_backup(Some(minute(30))),
            Some(minute(30) + MINUTE / 2)
        );
    }

    #[test]
    fn an_extra_backup_that_has_failed_is_tried_again_after_a_pause() {
        let mut claim = saved_at(100, Some(Stretch::UNTRACKED));
        for (count, retry) in [(1, 103), (3, 106)] {
            claim.backups.as_mut().unwrap().failure = Some(Failure {
                run: "run".into(),
                at: minute(102),
                count,
                error: "its host is down".into(),
            });
            assert_eq!(claim.extra_backup(Some(minute(101))), Some(minute(retry)));
            assert_eq!(claim.extra_backup(None), None);
        }
    }
}
