//! Which backups a policy no longer keeps.

use crate::Backup;
use model::volume_backup::Retention;
use std::cmp::Reverse;

/// In nanoseconds.
const SECOND: i64 = 1_000_000_000;
/// In seconds.
const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// The days from a Monday to the first of January 1970.
const THURSDAY: i64 = 3;

/// The IDs of the backups of `lineage` that `restic forget` would remove, in UTC. The newest is never among them, nor
/// is the one just made, `new`, which is not the newest after the clock was set back.
pub fn expired(
    backups: &[Backup],
    lineage: &[String],
    retention: Retention,
    new: &str,
) -> Vec<String> {
    if retention.keeps_all() {
        return Vec::new();
    }
    let ours = backups.iter().rev();
    let mut ours = Vec::from_iter(ours.filter(|it| lineage.contains(&it.description.lineage)));
    ours.sort_by_key(|backup| Reverse(backup.description.at));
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
            let expired = expired(&backups, &["new".into(), "old".into()], retention, "f");
            assert_eq!(expired.concat(), expected, "{retention:?}");
        }
    }

    #[test]
    fn the_new_backup_stays_after_the_clock_was_set_back() {
        let backups = [("a", 2), ("b", 3), ("new", 1)].map(|(id, at)| {
            let mut backup = Backup::default();
            (backup.id, backup.description.at.0) = (id.into(), at);
            backup
        });
        let retention = Retention {
            last: 1,
            ..Retention::default()
        };
        assert_eq!(expired(&backups, &[String::new()], retention, "new"), ["a"]);
    }
}
