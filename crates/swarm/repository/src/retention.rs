//! Which backups a policy no longer keeps.

use crate::Backup;
use model::volume::backup::Retention;
use std::collections::BTreeSet;

/// In nanoseconds.
const SECOND: i64 = 1_000_000_000;
/// In seconds.
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// The days from a Monday to the first of January 1970.
const THURSDAY: i64 = 3;

/// The IDs of the backups of `swarm` and `lineage` that `restic forget` would remove, in UTC. `backups` is oldest first.
/// The newest is never among them, nor is the one just made, `new`.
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
    // A clone continues the original's lineage, whose backups of 0.4.0 name no swarm.
    let described = backups.iter().map(|it| &it.description);
    let foreign = described.filter(|it| !it.swarm.is_empty() && it.swarm != swarm);
    let foreign = BTreeSet::from_iter(foreign.map(|it| &it.lineage));
    let ours = backups.iter().rev().filter(
        |Backup {
             description: it, ..
         }| {
            let is_own = match it.swarm.as_str() {
                "" => !foreign.contains(&it.lineage),
                named => named == swarm,
            };
            is_own && lineage.contains(&it.lineage)
        },
    );
    let Retention {
        last,
        hourly,
        daily,
        weekly,
        monthly,
        yearly,
    } = retention;
    // For each rule: how many more it keeps, and the period of the last one that it kept.
    let mut rules = [last, hourly, daily, weekly, monthly, yearly].map(|count| (count, None));
    let mut expired = Vec::new();
    for (position, backup) in (0..).zip(ours) {
        let seconds = backup.description.at.0.div_euclid(SECOND);
        let (year, month, ..) = notation::time::civil(seconds);
        let (hour, day) = (seconds.div_euclid(HOUR), seconds.div_euclid(DAY));
        let (week, month) = ((day + THURSDAY).div_euclid(7), year * 12 + i64::from(month));
        let periods = [position, hour, day, week, month, year];
        let mut is_kept = false;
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
}
