//! Backups that nothing may delete.
//!
//! The folder `held` has an empty file for each: its ID, with an ending if the volume has shrunk since. restic ignores it.
//! Holds are written under a shared lock and read under a prune's exclusive one, so none is overlooked.

use super::lock::{self, Purpose};
use super::open::check_key;
use super::session::{Session, base_name, is_id};
use super::snapshots;
use crate::{Backup, Description, Error, ErrorKind, Hold, Result, retention};
use std::collections::BTreeMap;

const FOLDER: &str = "held";
const SHRUNK: &str = ".shrunk";

pub(super) fn all(session: &Session) -> Result<BTreeMap<String, Hold>> {
    let mut all = BTreeMap::new();
    for (file, _) in session.list(FOLDER)? {
        match base_name(&file).strip_suffix(SHRUNK) {
            Some(id) => drop(all.insert(id.into(), Hold::Shrunk)),
            None => drop(all.entry(base_name(&file).into()).or_insert(Hold::Manual)),
        }
    }
    Ok(all)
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
    // A hold can be released although its snapshot file is damaged.
    for id in ids.iter().filter(|id| is_held || !is_id(id)) {
        snapshots::get(session, id)?;
    }
    let held = all(session)?;
    for id in ids {
        match is_held {
            true => write(session, id, "")?,
            // A manual hold from before the shrink stays.
            false if held.get(id) == Some(&Hold::Shrunk) => {}
            false => lock::remove(session, &format!("{FOLDER}/{id}"))?,
        }
        lock::remove(session, &format!("{FOLDER}/{id}{SHRUNK}"))?;
    }
    Ok(())
}

/// Holds the volume's last backup if the `new` one, of `bytes`, is much smaller. This precedes the commit of that, after
/// which nothing would show the difference. Returns the volume's oldest backup with such a hold.
pub(super) fn guard(
    session: &Session,
    stored: &[Backup],
    new: &Description,
    bytes: u64,
    max_shrink: u32,
) -> Result<Option<String>> {
    let lineage = Vec::from_iter([&new.lineage].into_iter().chain(&new.follows).cloned());
    let own = retention::own(stored, &new.swarm, &lineage);
    if let Some(last) = own
        .first()
        .filter(|last| retention::has_shrunk(last.bytes, bytes, max_shrink))
    {
        write(session, &last.id, SHRUNK)?;
    }
    // Someone may have released one during the backup.
    let held = all(session)?;
    Ok(own
        .iter()
        .rfind(|backup| held.get(&backup.id) == Some(&Hold::Shrunk))
        .map(|backup| backup.id.clone()))
}
