//! Finds damage, records it in the repository, and keeps backups from building on it.
//!
//! The folder `damaged` has an empty file for each pack that was found changed, and the file `check` after a failed check.
//! While the folder has any such record, nothing is pruned. restic ignores the folder.

use super::files;
use super::packs::{self, Index};
use super::session::Session;
use crate::{Error, Result};
use model::Timestamp;
use rustic_core::{FileType, Id};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const FOLDER: &str = "damaged";
/// The record of a failed check.
pub(super) const FAILED_CHECK: &str = "damaged/check";
/// The seconds in which backups read each pack back once: 30 days, so that a bucket's traffic is its size per month.
const READ_BACK_SECONDS: i64 = 30 * 24 * 3600;
/// The most bytes of the random packs that a backup reads back besides those that are due. They cover a small repository.
const SAMPLE_BYTES: u32 = 8 << 20;
/// The most packs in that sample.
const SAMPLE_PACKS: usize = 32;

/// Lists the records of damage.
pub(super) fn records(session: &Session) -> Result<Vec<String>> {
    let files = session.list(FOLDER)?.into_iter();
    Ok(files.map(|(file, _)| file).collect())
}

/// The pack that a record names.
pub(super) fn pack_of(record: &str) -> Option<Id> {
    super::session::parse_id(super::session::base_name(record))
}

/// Records that a pack was changed, and returns the error that says so.
pub(super) fn changed(session: &Session, pack: &Id) -> Error {
    if isolation::lock(&session.changed_packs).insert(*pack) {
        // A reader may lack the right to write. It still reports the damage.
        let _ = session.write(&format!("{FOLDER}/{}", pack.to_hex().as_str()), Vec::new());
    }
    let file = files::name(FileType::Pack, pack);
    session.damaged(&format!("{file} was changed or cut"))
}

/// The error for a repository that has records of damage, and so may not be pruned.
pub(super) fn recorded(session: &Session) -> Error {
    session.damaged("a check has failed")
}

/// The packs whose turn to be read back comes between `from` and `to`. The turn of each is one second within
/// [`READ_BACK_SECONDS`], which follows from its ID.
fn due(packs: &[(Id, u32)], from: Timestamp, to: Timestamp) -> BTreeSet<Id> {
    let [from, to] = [from, to].map(|it| it.0.div_euclid(1_000_000_000));
    let is_due = |id: &Id| {
        let second = i64::from_str_radix(&id.to_hex()[..15], 16).unwrap_or(0);
        (second - from).rem_euclid(READ_BACK_SECONDS) < to - from
    };
    packs.iter().map(|(id, _)| *id).filter(is_due).collect()
}

/// Verifies the packs whose turn has come between `from` and `to`, and with `takes_sample` a few random ones. Damage is
/// only noted in the session, so that it does not prevent a new backup.
pub(super) fn read_back(
    session: &Session,
    mut all: Vec<(Id, u32)>,
    from: Timestamp,
    to: Timestamp,
    takes_sample: bool,
) {
    let mut chosen = due(&all, from, to);
    let start = backoff::random() as usize % all.len().max(1);
    all.rotate_left(start);
    let mut left = if takes_sample { SAMPLE_BYTES } else { 0 };
    let mut fits = |size: u32| left.checked_sub(size).map(|rest| left = rest).is_some();
    let sample = all
        .iter()
        .filter(|(_, size)| fits(*size))
        .take(SAMPLE_PACKS);
    chosen.extend(sample.map(|(id, _)| *id));
    for id in chosen {
        match packs::read(session, &id) {
            Ok(Some(bytes)) if packs::id_of(&bytes) != id => session.note(changed(session, &id)),
            Ok(_) => {}
            Err(error) => {
                session.note(error);
                break;
            }
        }
    }
}

/// The packs that exist, and those that are known to be changed.
pub(super) struct Survey {
    sizes: BTreeMap<Id, u32>,
    changed: BTreeSet<Id>,
}

impl Survey {
    /// Lists the packs and the records of damage. Call this after the indexes are listed: a pack is written before its
    /// index, so every pack that they name is then found unless it is lost.
    pub(super) fn take(session: &Session) -> Result<Survey> {
        let records = records(session)?;
        if !records.is_empty() {
            session.note(recorded(session));
        }
        let mut changed = isolation::lock(&session.changed_packs).clone();
        changed.extend(records.iter().filter_map(|it| pack_of(it)));
        let sizes = BTreeMap::from_iter(files::list(session, FileType::Pack)?);
        Ok(Survey { sizes, changed })
    }

    /// Returns an index file without the blobs that are lost. A backup then stores those blobs again, and a restore reads
    /// the new copies. The stored index is not changed, because a missing pack may return.
    pub(super) fn usable_index(&self, session: &Session, id: &Id) -> Result<Vec<u8>> {
        let note = |kind, id: &Id, what| {
            session.note(session.damaged(&format!("{} {what}", files::name(kind, id))));
        };
        let Some((mut index, file)) = Index::read(session, id)? else {
            note(FileType::Index, id, "was changed or cut");
            return Index::default().encode(session);
        };
        let mut is_intact = true;
        for pack in &mut index.packs {
            let size = self.sizes.get(&pack.id).map(|it| u64::from(*it));
            if size == Some(pack.size()) && !self.changed.contains(&pack.id) {
                continue;
            }
            let bytes = size.map(|_| packs::read(session, &pack.id)).transpose()?;
            let bytes = bytes.flatten().unwrap_or_default();
            let what = size.map_or("is missing", |_| "was changed or cut");
            if packs::id_of(&bytes) != pack.id {
                note(FileType::Pack, &pack.id, what);
            }
            pack.blobs.retain(|it| it.intact(session, &bytes).is_some());
            is_intact = false;
        }
        match is_intact {
            true => Ok(file),
            false => index.encode(session),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn daily_backups_read_each_pack_back_once_in_a_month() {
        let all = Vec::from_iter((0..3000_u32).map(|it| (packs::id_of(&it.to_le_bytes()), 0)));
        let day = |number: i64| Timestamp((20_000 + number) * 86_400_000_000_123);
        let mut seen = BTreeSet::new();
        for number in 0..30 {
            let chosen = due(&all, day(number), day(number + 1));
            assert!((60..140).contains(&chosen.len()), "{}", chosen.len());
            seen.extend(chosen);
        }
        assert_eq!(seen.len(), all.len());
        assert!(due(&all, day(9), day(1)).is_empty());
    }
}
