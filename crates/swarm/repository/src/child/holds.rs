//! Backups that nothing may delete.
//!
//! The folder `held` has an empty file for each hold. Its name is the backup's ID, with a suffix if the volume has shrunk
//! since that backup or a restore has passed it over. restic ignores the folder.
//!
//! Holds are written under a shared lock, and a prune reads them under its exclusive lock, so it overlooks none.

use super::lock::{self, Purpose};
use super::open::check_key;
use super::session::{Session, base_name, is_id};
use super::{PARALLEL_REQUESTS, in_parallel, snapshots};
use crate::{Backup, Description, Error, ErrorKind, Hold, Result, retention};
use std::collections::{BTreeMap, BTreeSet};

const FOLDER: &str = "held";
pub(super) const SHRUNK: &str = ".shrunk";
const PASSED: &str = ".passed";

/// The hold of each backup, by the backup's ID. If a backup has several holds, this returns the one that is lifted next.
pub(super) fn all(session: &Session) -> Result<BTreeMap<String, Hold>> {
    let (files, mut all) = (session.list(FOLDER)?, BTreeMap::new());
    for (ending, hold) in [
        ("", Hold::Manual),
        (PASSED, Hold::PassedOver),
        (SHRUNK, Hold::Shrunk),
    ] {
        let ids = files
            .iter()
            .filter_map(|(file, _)| base_name(file).strip_suffix(ending));
        all.extend(ids.map(|id| (id.to_owned(), hold)));
    }
    Ok(all)
}

/// The names of the empty files in the folder. A backup has a manual hold if its ID is among them. 0.6.0 and 0.7.0
/// wrote a file of that name with content beside each that ends with [`PASSED`].
fn manual(session: &Session) -> Result<BTreeSet<String>> {
    let files = session.list(FOLDER)?.into_iter();
    let empty = files.filter(|(_, bytes)| *bytes == 0);
    Ok(empty.map(|(file, _)| base_name(&file).to_owned()).collect())
}

pub(super) fn pass_over(session: &'static Session, ids: &[String]) -> Result<()> {
    if !ids.iter().all(|id| is_id(id)) {
        return Err(Error::other("a hold must name the full ID of a backup"));
    }
    check_key(session)?;
    lock::acquire(session, Purpose::Restore)?;
    in_parallel(PARALLEL_REQUESTS, ids, |id| {
        let _changing = isolation::read_lock(&session.changing);
        session.write(&format!("{FOLDER}/{id}{PASSED}"), Vec::new())
    })
}

/// Undoes [`pass_over`]. A hold needs no lock to end.
pub(super) fn resume(session: &Session, ids: &[String]) -> Result<()> {
    let manual = manual(session)?;
    in_parallel(PARALLEL_REQUESTS, ids, |id| {
        if !manual.contains(id) {
            session.remove(&format!("{FOLDER}/{id}"))?;
        }
        session.remove(&format!("{FOLDER}/{id}{PASSED}"))
    })
}

pub(super) fn refuse_held(session: &Session, ids: &[String]) -> Result<()> {
    let (held, name) = (all(session)?, &session.access.name);
    ids.iter().find(|id| held.contains_key(*id)).map_or(Ok(()), |id| {
        let id = id.get(..8).unwrap_or(id);
        Err(Error::new(ErrorKind::Locked, format!("backup {id} is held: run 'starling volume backup hold --release {name} {id}' first")))
    })
}

fn write(session: &Session, id: &str, ending: &str) -> Result<()> {
    lock::change(session, || {
        session.write(&format!("{FOLDER}/{id}{ending}"), Vec::new())
    })
}

pub(super) fn set(session: &'static Session, ids: &[String], is_held: bool) -> Result<()> {
    check_key(session)?;
    lock::acquire(session, Purpose::BackUp)?;
    // A hold can be lifted although its snapshot file is damaged.
    for id in ids.iter().filter(|id| is_held || !is_id(id)) {
        snapshots::get(session, id)?;
    }
    let (held, manual) = (all(session)?, manual(session)?);
    in_parallel(PARALLEL_REQUESTS, ids, |id| {
        if is_held {
            write(session, id, "")?;
        }
        // A request lifts only one hold, so a manual hold that preceded a shrink or a restore stays.
        let ended: &[&str] = match held.get(id) {
            _ if is_held => &[SHRUNK, PASSED],
            Some(Hold::Shrunk) => &[SHRUNK],
            Some(Hold::PassedOver) if manual.contains(id) => &[PASSED],
            Some(Hold::PassedOver) => &["", PASSED],
            Some(Hold::Manual) | None => &[""],
        };
        for ending in ended {
            lock::remove(session, &format!("{FOLDER}/{id}{ending}"))?;
        }
        Ok(())
    })
}

/// Holds the volume's last backup if the `new` one, which has `bytes`, is much smaller. Call this before the new backup is
/// committed: afterwards that would be the last one, and the shrink would go unnoticed.
///
/// Returns the ID of the volume's oldest backup that is held because of a shrink.
pub(super) fn guard(
    session: &Session,
    stored: &[Backup],
    new: &Description,
    bytes: u64,
    max_shrink: u32,
) -> Result<Option<String>> {
    let lineage = Vec::from_iter([&new.lineage].into_iter().chain(&new.follows).cloned());
    let own = retention::own(stored, &new.swarm, &lineage);
    let last = own.first().map(|&newest| {
        // After a restore, the volume has continued from the restored backup.
        let from = newest
            .restores
            .last()
            .and_then(|restore| restore.from.as_ref());
        stored
            .iter()
            .find(|backup| Some(&backup.id) == from)
            .unwrap_or(newest)
    });
    if let Some(last) = last.filter(|last| retention::has_shrunk(last.bytes, bytes, max_shrink)) {
        write(session, &last.id, SHRUNK)?;
    }
    // The holds are read again, because someone may have lifted one during the backup.
    let held = all(session)?;
    Ok(own
        .iter()
        .rfind(|backup| held.get(&backup.id) == Some(&Hold::Shrunk))
        .map(|backup| backup.id.clone()))
}
