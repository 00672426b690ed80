//! Chooses the backups of several volumes for one time, by what they record, and says how well they fit.

use crate::volume::backup;
use api_types::Timestamp;
use api_types::starling::VolumeClaim;
use api_types::volume_backup::{Backup, Files};
use client::{Error, Result};
use console::past::Past;
use console::session::Session;
use notation::runs::{self, MAX_INCOMPLETE_RUNS};
use notation::units::human_duration;
use std::time::Duration;

/// The writes that a restore may lack without a warning: a few intervals of a minute.
const USUAL_GAP: Duration = Duration::from_secs(300);

/// The backup whose run was meant to save one of the other volumes too, and has not.
fn of_incomplete_run<'a>(chosen: &[(&'a str, &'a Backup)]) -> Option<usize> {
    let saved = chosen.iter().map(|(volume, it)| runs::Saved {
        volume,
        run: &it.run,
        time: it.time,
        taken_with: &it.taken_with,
    });
    runs::of_incomplete_run(&Vec::from_iter(saved))
}

/// A backup of each volume. The daemon chooses each one, because it knows which history the volume had at that time.
pub(super) async fn choose(
    session: &Session,
    claims: &[&VolumeClaim],
    at: &Past,
) -> Result<Vec<Files>> {
    let mut newest = Vec::new();
    for VolumeClaim { volume, .. } in claims {
        let found = backup::backup_at(session, volume, &at.query()).await;
        newest.push(found.map_err(|error| match error {
            Error::Api {
                status: 404,
                message,
                ..
            } if claims.len() > 1 => Error::Failed(format!(
                "{message}; to restore only the other volumes, name them after the stack"
            )),
            error => super::together::about(volume)(error),
        })?);
    }
    let mut chosen = newest.clone();
    for _ in 0..MAX_INCOMPLETE_RUNS * claims.len() {
        let backups = Vec::from_iter(
            claims
                .iter()
                .zip(&chosen)
                .map(|(claim, it)| (&*claim.volume, &it.backup)),
        );
        let Some(at) = of_incomplete_run(&backups) else {
            return Ok(chosen);
        };
        // A whole second would mean its end.
        let before = Timestamp::from_unix_nanos((backups[at].1.time.unix_nanos() - 2) | 1);
        let before = format!("{}.{:09}", before.unix_seconds(), before.subsec_nanos());
        match backup::backup_at(session, &claims[at].volume, &before).await {
            Err(error) if error.is_not_found() => break,
            found => chosen[at] = found?,
        }
    }
    Ok(newest)
}

/// The last time at which the volume is known to have had the files of the backup.
fn current_until(claim: &VolumeClaim, found: &Files) -> Timestamp {
    let last = claim.backups.as_ref().and_then(|it| it.last_good.as_ref());
    // A run that finds no change keeps the last backup, and gives it its own time.
    let last_run = last.filter(|it| it.id == found.backup.id).map(|it| it.time);
    [found.unchanged_until, last_run]
        .into_iter()
        .flatten()
        .fold(found.backup.time, Ord::max)
}

fn spoken(duration: Duration) -> String {
    human_duration(duration).to_lowercase()
}

/// The lines that say how much older than `at` the data is, and whether it is of one moment.
pub(super) fn remarks(volumes: &[(&VolumeClaim, &Files)], at: Timestamp) -> Vec<String> {
    let mut lines = Vec::new();
    for (claim, found) in volumes {
        lines.extend(found.warnings.iter().map(|it| format!("WARNING: {it}")));
        let (age, gap) = (
            at.since(found.backup.time),
            at.since(current_until(claim, found)),
        );
        let mut line = format!(
            "the backup of {} is {} older than that",
            claim.volume,
            spoken(age)
        );
        if age.saturating_sub(gap) > USUAL_GAP / 5 {
            line += &format!(", and the volume was idle until {} before it", spoken(gap));
        }
        lines.push(match gap > USUAL_GAP {
            true => format!("WARNING: {line}; no backup has the writes in between"),
            false => format!("Note: {line}"),
        });
    }
    for (claim, own) in volumes {
        let is_older = |(claim, other): &&(&VolumeClaim, &Files)| {
            current_until(claim, other) < own.backup.time
        };
        if let Some((other, _)) = volumes.iter().find(is_older) {
            lines.push(format!(
                "WARNING: the backup of {} is older than that of {}: they were not taken together",
                other.volume, claim.volume
            ));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::volume_backup::{Saved, State};

    fn backup(minute: i64, with: &[&str]) -> Backup {
        Backup {
            id: minute.to_string(),
            run: minute.to_string(),
            time: Timestamp::new(minute * 60, 0),
            taken_with: with.iter().map(|it| (*it).into()).collect(),
            ..Backup::default()
        }
    }

    #[test]
    fn only_a_run_that_names_a_volume_and_lacks_it_is_incomplete() {
        let incomplete = |a: Backup, b: Backup| of_incomplete_run(&[("a", &a), ("b", &b)]);
        assert_eq!(incomplete(backup(2, &["b"]), backup(2, &["a"])), None);
        assert_eq!(incomplete(backup(1, &["b"]), backup(2, &["a"])), Some(1));
        // One has moved to another host, and the other has been idle since.
        assert_eq!(incomplete(backup(1, &["b"]), backup(2, &[])), None);
        assert_eq!(incomplete(backup(1, &[]), backup(2, &["c"])), None);
    }

    #[test]
    fn an_idle_volume_is_told_from_missing_backups() {
        let minute = |it: i64| Timestamp::new(it * 60, 0);
        let said = |state: Option<State>, unchanged_until| {
            let claim = VolumeClaim {
                volume: "a".into(),
                backups: state,
                ..VolumeClaim::default()
            };
            let files = Files {
                backup: backup(13, &[]),
                unchanged_until,
                ..Files::default()
            };
            let other = VolumeClaim {
                volume: "b".into(),
                ..VolumeClaim::default()
            };
            let newer = Files {
                backup: backup(58, &[]),
                ..Files::default()
            };
            remarks(&[(&claim, &files), (&other, &newer)], minute(60)).join("\n")
        };
        let missing = said(None, None);
        assert!(
            missing.starts_with(
                "WARNING: the backup of a is 47 minutes older than that; no backup has"
            ),
            "{missing}"
        );
        assert!(missing.ends_with("they were not taken together"));
        let state = State {
            last_good: Some(Saved {
                id: "13".into(),
                time: minute(58),
                ..Saved::default()
            }),
            ..State::default()
        };
        for idle in [said(None, Some(minute(58))), said(Some(state), None)] {
            assert!(
                idle.contains("idle until 2 minutes before it") && !idle.contains("WARNING"),
                "{idle}"
            );
        }
    }
}
