//! Which backups a policy no longer keeps.

use crate::{Backup, Hold};
use model::volume::backup::{Retention, whole_lineage};
use std::collections::BTreeSet;

/// A second in nanoseconds.
const SECOND: i64 = 1_000_000_000;
/// An hour in seconds.
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// The days from a Monday to the first of January 1970.
const THURSDAY: i64 = 3;

/// A volume that loses fewer bytes than this has shrunk only if nothing is left. The log of SQLite alone takes half of this.
const MIN_SHRINK_BYTES: u64 = 8 << 20;

/// With more backups than this, a prune reads so much that it does not run after every backup.
pub(crate) const MANY_BACKUPS: usize = 100;

/// Whether `expired` backups are enough for a prune, which reads the directories of all remaining ones. If the last day has
/// more than `MANY_BACKUPS`, the prune waits until a third of all backups have expired, or as many as that day has.
pub fn is_prune_due(backups: &[Backup], expired: usize) -> bool {
    let newest = backups.last().map_or(0, |it| it.description.at.0);
    let is_recent = |it: &&Backup| it.description.at.0 > newest.saturating_sub(DAY * SECOND);
    let daily = backups.iter().filter(is_recent).count();
    expired > 0 && (daily <= MANY_BACKUPS || expired >= daily.min(backups.len() / 3))
}

/// Whether a volume has lost more than `percent` of its bytes between two backups.
pub(crate) fn has_shrunk(before: u64, after: u64, percent: u32) -> bool {
    let lost = before.saturating_sub(after);
    u128::from(lost) * 100 > u128::from(before) * u128::from(percent)
        && (lost >= MIN_SHRINK_BYTES || after == 0)
}

/// The backups of `swarm` and `lineage`, newest first.
pub(crate) fn own<'a>(backups: &'a [Backup], swarm: &str, lineage: &[String]) -> Vec<&'a Backup> {
    // Backups of 0.4.0 name no swarm, and a clone continues the lineage of its original. So such a backup counts as another
    // swarm's if that swarm has backups of the same lineage.
    let described = backups.iter().map(|it| &it.description);
    let foreign = described.filter(|it| !it.swarm.is_empty() && it.swarm != swarm);
    let foreign = BTreeSet::from_iter(foreign.map(|it| &it.lineage));
    let mut ours =
        Vec::from_iter(
            backups
                .iter()
                .filter(|backup| match backup.description.swarm.as_str() {
                    "" => !foreign.contains(&backup.description.lineage),
                    named => named == swarm,
                }),
        );
    let described = ours.iter().map(|backup| &backup.description);
    let lineage = whole_lineage(lineage, described.map(|it| (&it.lineage, &it.follows[..])));
    ours.retain(|backup| lineage.contains(&backup.description.lineage));
    ours.reverse();
    ours
}

/// The IDs of the backups of `swarm` and `lineage` that `restic forget` would remove, in UTC. `backups` is oldest first.
/// The newest is never among them, nor is the one just made, `new`, or one that is held.
pub fn expired(
    backups: &[Backup],
    swarm: &str,
    lineage: &[String],
    retention: Retention,
    new: &str,
) -> Vec<String> {
    if retention.keeps_all() {
        return Vec::new();
    }
    let mut ours = own(backups, swarm, lineage);
    // Backups that a restore has passed over belong to another history of the volume. They must not displace the backups of
    // its present history.
    ours.retain(|backup| backup.hold != Some(Hold::PassedOver));
    let Retention {
        last,
        hourly,
        daily,
        weekly,
        monthly,
        yearly,
        within,
        max_shrink: _,
    } = retention;
    let (mut covered, mut later) = (std::time::Duration::ZERO, None);
    // For each rule: how many more it keeps, and the period of the last one that it kept.
    let mut rules = [last, hourly, daily, weekly, monthly, yearly].map(|count| (count, None));
    let mut expired = Vec::new();
    for (position, backup) in (0..).zip(ours) {
        let seconds = backup.description.at.0.div_euclid(SECOND);
        let (year, month, ..) = notation::time::civil(seconds);
        let (hour, day) = (seconds.div_euclid(HOUR), seconds.div_euclid(DAY));
        let (week, month) = ((day + THURSDAY).div_euclid(7), year * 12 + i64::from(month));
        let periods = [position, hour, day, week, month, year];
        // One gap counts as at most half of the time, so that neither a wrong clock nor a long pause expires all backups.
        let gap = later
            .replace(backup.description.at)
            .map(|later| later.since(backup.description.at));
        covered = covered.saturating_add(gap.unwrap_or_default().min(within / 2));
        let mut is_kept = backup.hold.is_some() || covered < within;
        for ((left, previous), period) in rules.iter_mut().zip(periods) {
            if *left > 0 && *previous != Some(period) {
                (*left, *previous, is_kept) = (*left - 1, Some(period), true);
            }
        }
        if !is_kept && backup.id != new {
            expired.push(backup.id.clone());
        }
    }
    expired.reverse();
    expired
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_backups_are_pruned_in_batches() {
        let first_due = |count: i64, minutes: i64| {
            let backups = Vec::from_iter((0..count).map(|number| {
                let mut backup = Backup::default();
                backup.description.at.0 = number * minutes * 60 * SECOND;
                backup
            }));
            (0..).find(|expired| is_prune_due(&backups, *expired))
        };
        assert_eq!(first_due(100, 1), Some(1));
        assert_eq!(first_due(1000, 60), Some(1));
        assert_eq!(first_due(2160, 1), Some(720));
        assert_eq!(first_due(10_000, 10), Some(144));
    }

    #[test]
    fn each_rule_keeps_the_newest_of_its_periods_within_the_lineage() {
        let backups = [
            ("a", "old", "2025-12-31T23:00:00Z"),
            ("b", "new", "2026-01-04T23:59:59Z"),
            ("c", "new", "2026-01-05T00:00:00Z"),
            ("d", "new", "2026-01-06T10:00:00Z"),
            ("e", "new", "2026-01-06T11:00:00Z"),
            ("f", "new", "2026-01-06T11:30:00Z"),
            ("x", "foreign", "2026-01-07T00:00:00Z"),
            ("y", "foreign", "2026-01-08T00:00:00Z"),
        ]
        .map(|(id, lineage, time)| {
            let mut backup = Backup::default();
            (backup.id, backup.description.lineage) = (id.into(), lineage.into());
            backup.description.at.0 = notation::time::parse_nanos(time).unwrap();
            backup
        });
        for ([last, hourly, daily, weekly, monthly, yearly], expected) in [
            ([0, 0, 0, 0, 0, 0], ""),
            ([1, 0, 0, 0, 0, 0], "abcde"),
            ([0, 2, 0, 0, 0, 0], "abce"),
            ([2, 0, 2, 0, 0, 0], "abd"),
            ([0, 0, 0, 9, 0, 0], "acde"),
            ([0, 0, 0, 0, 2, 0], "bcde"),
            ([0, 0, 0, 0, 0, 2], "bcde"),
        ] {
            let retention = Retention {
                last,
                hourly,
                daily,
                weekly,
                monthly,
                yearly,
                ..Retention::default()
            };
            let expired = expired(&backups, "", &["new".into(), "old".into()], retention, "f");
            assert_eq!(expired.concat(), expected, "{retention:?}");
        }
    }

    const LAST_TWO: Retention = Retention {
        last: 2,
        hourly: 0,
        daily: 0,
        weekly: 0,
        monthly: 0,
        yearly: 0,
        within: std::time::Duration::ZERO,
        max_shrink: 0,
    };

    #[test]
    fn a_backup_that_is_dated_in_the_future_expires_in_its_turn() {
        let backups = [("a", 999), ("b", 3), ("c", 1)].map(|(id, at)| {
            let mut backup = Backup::default();
            (backup.id, backup.description.at.0) = (id.into(), at * DAY * SECOND);
            backup
        });
        assert_eq!(
            expired(&backups, "", &[String::new()], LAST_TWO, "c"),
            ["a"]
        );
    }

    #[test]
    fn the_backup_that_was_just_made_stays_wherever_it_is_listed() {
        let backups = ["new", "a", "b", "c"].map(|id| Backup {
            id: id.into(),
            ..Backup::default()
        });
        let expired = expired(&backups, "", &[String::new()], LAST_TWO, "new");
        assert_eq!(expired, ["a"]);
    }

    #[test]
    fn backups_expire_after_their_marks_have_left_the_chain() {
        let recent = (0..=model::volume::copies::MAX_CHAIN).map(|number| format!("m{number}"));
        let lineage = Vec::from_iter(recent.chain(["first".to_owned()]));
        let backups = [
            ("a", "first", &[][..]),
            ("x", "other", &[][..]),
            ("b", "forgotten", &["first".to_owned()][..]),
            ("c", "m0", &lineage[1..]),
            ("d", "m0", &lineage[1..]),
        ]
        .map(|(id, mark, follows)| {
            let mut backup = Backup::default();
            (backup.id, backup.description.lineage) = (id.into(), mark.into());
            backup.description.follows = follows.to_vec();
            backup
        });
        assert_eq!(expired(&backups, "", &lineage, LAST_TWO, "d"), ["a", "b"]);
    }

    #[test]
    fn a_clone_and_its_original_prune_only_their_own_backups() {
        let backups = [
            ("a", "", "old"),
            ("b", "original", "old"),
            ("c", "original", "old"),
            ("d", "clone", "new"),
            ("e", "clone", "new"),
            ("f", "clone", "new"),
        ]
        .map(|(id, swarm, lineage)| {
            let mut backup = Backup::default();
            (backup.id, backup.description.swarm) = (id.into(), swarm.into());
            backup.description.lineage = lineage.into();
            backup
        });
        let marks = ["new".into(), "old".into()];
        assert_eq!(expired(&backups, "clone", &marks, LAST_TWO, "f"), ["d"]);
        assert_eq!(
            expired(&backups, "original", &marks[1..], LAST_TWO, "c"),
            ["a"]
        );
    }

    #[test]
    fn keep_within_and_holds_add_to_the_other_rules_and_outlast_a_wrong_clock() {
        let within = std::time::Duration::from_secs(4 * 3600);
        let expired = |hours: &[i64], last| {
            let backups = Vec::from_iter(hours.iter().map(|hour| {
                let mut backup = Backup {
                    id: hour.to_string(),
                    hold: (*hour == 1).then_some(Hold::Manual),
                    ..Backup::default()
                };
                backup.description.at.0 = hour * HOUR * SECOND;
                backup
            }));
            expired(
                &backups,
                "",
                &[String::new()],
                Retention {
                    within,
                    last,
                    ..Retention::default()
                },
                "",
            )
            .join(" ")
        };
        assert_eq!(expired(&[0, 1, 2, 3, 4, 5, 6, 7], 0), "0 2 3");
        assert_eq!(expired(&[0, 1, 2, 3, 4, 5, 6, 7], 5), "0 2");
        assert_eq!(expired(&[4, 5, 6, 7, 9999], 0), "4 5");
    }

    #[test]
    fn only_a_large_or_total_loss_is_a_sudden_shrink() {
        for (before, after, percent, expected) in [
            (100, 49, 50, true),
            (100, 50, 50, false),
            (9, 1, 50, true),
            (8, 1, 50, false),
            (1, 0, 50, true),
            (0, 0, 50, false),
            (100, 0, 100, false),
            (1, 100, 1, false),
        ] {
            assert_eq!(
                has_shrunk(before << 20, after << 20, percent),
                expected,
                "{before} {after} {percent}"
            );
        }
    }
}
