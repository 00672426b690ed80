//! The backups that a protected stack gets unless its file has labels for them, and what a deploy says about them.

use api_types::volume_backup::stretch_reason;
use notation::mounts::protected_backups;
use notation::units::{format_duration, parse_duration};

use super::{PROTECTED, Work};

pub(super) const BACKUP_LABEL: &str = "starling.backup";
pub(super) const AUTO: &str = "auto";
/// The interval for volumes whose writes are not tracked.
const HOURLY: &str = "1h";
const MINUTE: i64 = 60_000_000_000;
/// The intervals that the label accepts, in nanoseconds.
const INTERVALS: std::ops::RangeInclusive<i64> = MINUTE..=366 * 24 * 60 * MINUTE;

/// Parses the value of `--backup-every`.
///
/// # Errors
/// Fails with the possible values.
pub fn backup_interval(text: &str) -> Result<String, String> {
    match text == AUTO || parse_duration(text).is_ok_and(|it| INTERVALS.contains(&it)) {
        true => Ok(text.into()),
        false => Err("write auto, or a duration from 1m to 8784h, with the units m or h".into()),
    }
}

fn interval<'a>(work: &'a Work<'_>, is_tracked: bool) -> &'a str {
    match &work.options.backup_every {
        Some(chosen) => chosen,
        None if is_tracked => AUTO,
        None => HOURLY,
    }
}

/// The value of [`BACKUP_LABEL`].
pub(super) fn label(work: &Work<'_>, is_tracked: bool) -> String {
    protected_backups(interval(work, is_tracked))
}

/// The lines of the summary.
pub(super) fn summary(work: &Work<'_>) -> Vec<String> {
    let (swarm, mut lines) = (&work.facts.swarm, Vec::new());
    let mut intervals = vec![interval(work, true), interval(work, false)];
    intervals.dedup();
    intervals.retain(|every| {
        (work.report.decisions.iter()).any(|it| it.backup == protected_backups(every))
    });
    let was_hourly = work
        .facts
        .deployed
        .iter()
        .map(|it| &it.spec.labels)
        .any(|it| {
            it.contains_key(PROTECTED) && it.get(BACKUP_LABEL) == Some(&protected_backups(HOURLY))
        });
    match intervals[..] {
        [] => {}
        [AUTO, ..] if swarm.backups_every > 0 => lines.push(format!(
            "Backups are made every {} for now, because {}. All are kept for a day, and some for 8 weeks.",
            format_duration(swarm.backups_every),
            stretch_reason(&swarm.backups_stretched_by)
        )),
        [AUTO, ..] => lines.push("Backups are made each minute, or less often if that costs too much. All are kept for a day, and some for 8 weeks.".into()),
        [HOURLY] => lines.push("Backups are made each hour, and kept for up to 8 weeks.".into()),
        [every, ..] => lines.push(format!("Backups are made every {every}, and kept for up to 8 weeks.")),
    }
    match intervals[..] {
        [AUTO] if was_hourly => {
            lines.push("Until now, they were made each hour; --backup-every 1h keeps that.".into())
        }
        [AUTO, _] => lines.push("Volumes without synchronous standbys get one each hour.".into()),
        _ => {}
    }
    lines
}
