//! Repairs a repository: builds its indexes again from the blobs that are intact, and finds the backups that lack any.
//!
//! A kill at any step loses nothing: the new indexes are written before the old ones go, and damaged packs go last.

use super::blobs::{Blobs, Kinds};
use super::files::{self, MAX_FILE_BYTES};
use super::lock::{self, Purpose};
use super::open::{self, damage as unreadable};
use super::packs::{self, Index, Pack, Writer};
use super::session::Session;
use super::{damage, snapshots};
use crate::{Error, ErrorKind, Result};
use model::volume::backup::IMAGES_REPOSITORY;
use rustic_core::{FileType, Id};
use std::collections::{BTreeMap, BTreeSet};

/// The most backups that an error names.
const MAX_NAMED: usize = 10;

/// Repairs the repository. Returns the IDs of the incomplete backups, which it deletes only with `force`.
pub(super) fn repair(session: &'static Session, force: bool) -> Result<Vec<String>> {
    open::restore_config(session)?;
    let (repository, files) = open::open(session, Purpose::Prune)?;
    repair_keys(session)?;
    let damaged = rebuild_indexes(session)?;
    let repository = repository.to_indexed().map_err(unreadable(session))?;
    let blobs = Blobs::new(session, repository, files);
    let (mut broken, mut complete) = (Vec::new(), BTreeSet::new());
    for id in session.ids("snapshots")? {
        let snapshot = snapshots::get(session, &id);
        match snapshot.and_then(|it| blobs.verify(it.tree, Kinds::Either, &mut complete)) {
            Err(error) if error.kind == ErrorKind::Damaged => broken.push(id),
            verified => verified?,
        }
    }
    if !broken.is_empty() && !force {
        session.write(damage::FAILED_CHECK, Vec::new())?;
        return Err(incomplete(session, &broken));
    }
    super::holds::refuse_held(session, &broken)?;
    let snapshots = broken.iter().map(|id| format!("snapshots/{id}"));
    let packs = damaged.iter().map(|id| files::name(FileType::Pack, id));
    for file in snapshots.chain(packs).chain(damage::records(session)?) {
        lock::remove(session, &file)?;
    }
    Ok(broken)
}

fn incomplete(session: &Session, broken: &[String]) -> Error {
    let named = Vec::from_iter(broken.iter().take(MAX_NAMED).map(|id| &id[..8]));
    let (name, count) = (&session.access.name, broken.len());
    let supply = match name.as_str() {
        IMAGES_REPOSITORY => "wait until the leader has stored the pinned images again".into(),
        _ => format!(
            "run 'starling volume backup create {name}', which stores again what the volume still has"
        ),
    };
    let text = format!(
        "{count} of the backups cannot be restored in full ({}): {supply}, and repeat the repair; with --force, it deletes those that remain incomplete",
        named.join(", ")
    );
    Error::new(ErrorKind::Damaged, text)
}

fn repair_keys(session: &Session) -> Result<()> {
    let mut has_intact = false;
    for id in session.ids("keys")? {
        let file = format!("keys/{id}");
        match session.read(&file, MAX_FILE_BYTES)? {
            Some(bytes) if backup::file_id(&bytes) == id => has_intact = true,
            _ => lock::remove(session, &file)?,
        }
    }
    match has_intact {
        true => Ok(()),
        false => open::write_key_file(session),
    }
}

/// Replaces the indexes with new ones that list only intact blobs. Returns the IDs of the damaged packs, whose intact blobs
/// it has copied to new packs.
fn rebuild_indexes(session: &Session) -> Result<Vec<Id>> {
    let (old, mut listed) = (files::list(session, FileType::Index)?, BTreeMap::new());
    for (id, _) in &old {
        let (index, _) = Index::read(session, id)?.unwrap_or_default();
        listed.extend(index.packs.into_iter().map(|it| (it.id, it.blobs)));
    }
    let all = files::list(session, FileType::Pack)?;
    session.expect(all.iter().map(|(_, size)| u64::from(*size)).sum());
    let (mut writer, mut damaged) = (Writer::new(session), Vec::new());
    for (id, size) in all {
        let bytes = packs::read(session, &id)?.unwrap_or_default();
        session.advance(size.into());
        let (header, known) = (packs::header(session, &bytes), listed.remove(&id));
        let is_whole = header.is_some() && packs::id_of(&bytes) == id;
        let blobs = header.or(known).unwrap_or_default();
        let intact = blobs
            .iter()
            .map(|it| Some((*it, it.intact(session, &bytes)?)));
        let intact = Vec::from_iter(intact.flatten());
        if is_whole && intact.len() == blobs.len() {
            writer.list(Pack { id, blobs })?;
            continue;
        }
        damaged.push(id);
        for (entry, stored) in intact {
            writer.copy(entry, stored)?;
        }
    }
    writer.finish()?;
    for (id, _) in &old {
        lock::remove(session, &files::name(FileType::Index, id))?;
    }
    Ok(damaged)
}
