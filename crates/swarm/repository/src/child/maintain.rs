//! Prunes and checks a repository.

use super::both_kinds;
use super::files::{self, MAX_FILE_BYTES};
use super::lock::{self, Purpose};
use super::open::{damage, failure, open};
use super::session::{Session, is_id};
use crate::{Error, ErrorKind, Result};
use backup::Destination;
use rustic_core::{CheckOptions, CheckResults, FileType, PruneOptions, ReadBackend};

/// A kill at any step leaves a valid repository: snapshots go first, new packs and indexes are written before the old
/// indexes go, and the packs that those name go last. The next prune deletes what is left over.
pub(super) fn forget(session: &'static Session, ids: &[String]) -> Result<()> {
    if let Some(id) = ids.iter().find(|id| !is_id(id)) {
        let text = format!("{id} is not the full ID of a backup");
        return Err(Error::new(ErrorKind::NoBackup, text));
    }
    let (repository, _) = open(session, Purpose::Prune)?;
    let remove = |file: &str| lock::change(session, || session.remove(file));
    for id in ids {
        remove(&format!("snapshots/{id}"))?;
    }
    for folder in ["snapshots", "index", "data"] {
        let files = session.list(folder)?;
        let files = files.iter().map(|(file, _)| file);
        for unfinished in files.filter(|file| file.contains(Destination::UNFINISHED)) {
            remove(unfinished)?;
        }
    }
    let (repository, blobs) = both_kinds::find(session, repository)?;
    // Without locks, rustic_core only marks packs and deletes them a day later. restic does not know such marks.
    let options = PruneOptions::default().instant_delete(true);
    let plan = repository.prune_plan(&options).map_err(damage(session))?;
    both_kinds::store(session, &blobs)?;
    repository.prune(&options, plan).map_err(failure)
}

pub(super) fn check(session: &'static Session, read_data: bool) -> Result<()> {
    let (repository, files) = open(session, Purpose::Check)?;
    let verify = |file: &str| {
        session
            .runtime
            .block_on(session.fetch(file, MAX_FILE_BYTES))
    };
    let keys = session.ids("keys")?;
    if keys.is_empty() {
        return Err(
            session.damaged("it has no key file, so restic cannot open it before the next backup")
        );
    }
    for id in keys {
        verify(&format!("keys/{id}"))?;
    }
    let results = repository.check(CheckOptions::default().read_data(read_data));
    judge(session, &results.map_err(damage(session))?)?;
    if read_data {
        // rustic_core leaves out the packs that no directory refers to.
        let packs = files.list(FileType::Pack).map_err(failure)?;
        for pack in packs.iter().filter(|pack| !files.was_read(pack)) {
            verify(&files::name(FileType::Pack, pack))?;
        }
    }
    Ok(())
}

/// Warnings do not count: they are about packs that an interrupted backup left.
pub(super) fn judge(session: &Session, results: &CheckResults) -> Result<()> {
    // The type of the level is private, and only this tells its values apart.
    let errors = results
        .0
        .iter()
        .filter(|(level, _)| format!("{level:?}") == "Error");
    let first = errors.map(|(_, error)| error.to_string()).next();
    let described = |_| session.damaged(first.as_deref().unwrap_or("its check failed"));
    results.is_ok().map_err(described)
}
