//! Which of a destination's backups of the state a restore takes.

use crate::{DestinationError, retention};
use model::time::FUTURE_TOLERANCE;
use std::collections::BTreeMap;

/// The most files that an error offers to choose from.
const MAX_CHOICE: usize = 20;

/// A backup of the state, as far as a list of files describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupFile {
    /// Its path below the destination.
    pub name: String,
    /// The ID of its swarm.
    pub swarm: String,
    /// Its Unix time.
    pub seconds: i64,
    /// Its size; 0 if unknown.
    pub bytes: u64,
}

/// The backup that a restore uses unless one is named.
#[derive(Debug, PartialEq, Eq)]
pub struct Chosen {
    /// The name of its file. A file that is dated in the future is chosen only if all files are.
    pub name: String,
    /// The name of the file with the latest time, if that was not chosen because the time is in the future and so says
    /// nothing about its age.
    pub future: Option<String>,
}

impl BackupFile {
    /// Picks the backups out of a list of names and sizes, and sorts them oldest first. `folder` is empty or ends with a slash.
    pub fn among(
        files: impl IntoIterator<Item = (String, u64)>,
        folder: &str,
        ending: &str,
    ) -> Vec<BackupFile> {
        let describe = |(name, bytes): (String, u64)| {
            let (swarm, seconds) = retention::parse(name.strip_prefix(folder)?, ending)?;
            Some(BackupFile {
                swarm: swarm.into(),
                name,
                seconds,
                bytes,
            })
        };
        let mut found = Vec::from_iter(files.into_iter().filter_map(describe));
        found.sort_by_key(|file| file.seconds);
        found
    }
}

/// Chooses the newest of `files`, or the newest up to the time `until`. Returns `None` if there are no files. Times are
/// Unix times, and `files` must be sorted oldest first.
///
/// # Errors
/// If the files are those of several swarms, or none is old enough.
pub fn choose(
    files: &[BackupFile],
    now: i64,
    until: Option<i64>,
) -> Result<Option<Chosen>, DestinationError> {
    let (Some(first), Some(last)) = (files.first(), files.last()) else {
        return Ok(None);
    };
    let fitting = files
        .iter()
        .filter(|file| until.is_none_or(|until| file.seconds <= until));
    let newest = BTreeMap::from_iter(fitting.clone().map(|it| (&it.swarm, it.name.as_str())));
    if newest.is_empty() {
        return Err(DestinationError(format!(
            "the destination has no backup of the swarm that is so old: its oldest is of {}",
            notation::time::format(first.seconds, 0)
        )));
    }
    if newest.len() > 1 {
        return Err(DestinationError(format!(
            "the destination has backups of {} swarms: name the file to restore, such as the newest of one: {}",
            newest.len(),
            Vec::from_iter(newest.values().copied().take(MAX_CHOICE)).join(", ")
        )));
    }
    let last = fitting.clone().next_back().unwrap_or(last);
    let is_past = |file: &&BackupFile| file.seconds <= now + FUTURE_TOLERANCE.as_secs() as i64;
    let chosen = fitting.rev().find(is_past).unwrap_or(last);
    Ok(Some(Chosen {
        name: chosen.name.clone(),
        future: (chosen != last).then(|| last.name.clone()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_name;

    #[test]
    fn the_newest_backup_is_that_of_the_only_swarm() {
        let [old, newest, future] = [1, 9, 9_000].map(|seconds| file_name("abc", seconds));
        let chosen = |names: &[&str], now, until| {
            let files = names.iter().map(|name| (name.to_string(), 0));
            let found = choose(&BackupFile::among(files, "", ".age"), now, until);
            found.map(|found| found.map(|it| (it.name, it.future)))
        };
        let others = [
            "starling-abc-by-hand.age",
            "starling-abc-19700231T000000Z.age",
            "starling-old/starling-abc-19700101T000000Z.age",
        ];
        assert_eq!(chosen(&others, 9, None).unwrap(), None);
        let all = [&*future, &old, &newest];
        for (now, until, name, passed_over) in [
            (9, None, &newest, Some(&future)),
            (-9_000, None, &future, None),
            (9_000, None, &future, None),
            (9, Some(9), &newest, None),
            (9, Some(8), &old, None),
        ] {
            let expected = (name.clone(), passed_over.cloned());
            assert_eq!(chosen(&all, now, until).unwrap(), Some(expected));
        }
        let refusal = chosen(&all, 9, Some(0)).unwrap_err().0;
        assert!(refusal.ends_with("oldest is of 1970-01-01T00:00:01Z"));
        let foreign = file_name("xyz", 0);
        let refusal = chosen(&[&old, &newest, &foreign], 9, None).unwrap_err().0;
        assert!(refusal.ends_with(&format!("{newest}, {foreign}")));
    }
}
