//! Finds the damage that a backup would, for a repository that seldom gets one.

use super::blobs::{Blobs, Kinds};
use super::lock::Purpose;
use super::open::{check_key, damage as unreadable, open};
use super::session::Session;
use super::{damage, now, snapshots};
use crate::{ErrorKind, Inventory, Result};
use model::Timestamp;
use std::collections::BTreeSet;

/// Leaves out the backups that lack data.
pub(super) fn examine(session: &'static Session, since: Timestamp) -> Result<Inventory> {
    // Opening would create a repository that is absent.
    check_key(session)?;
    let (repository, files) = open(session, Purpose::BackUp)?;
    // Before the indexes, which are written first.
    let mut found = snapshots::all(session)?.0;
    let packs = super::files::list(session, rustic_core::FileType::Pack)?;
    damage::read_back(session, packs, since, now(), true);
    let repository = repository.to_indexed().map_err(unreadable(session))?;
    let (blobs, mut complete) = (Blobs::new(session, repository, files), BTreeSet::new());
    for backup in std::mem::take(&mut found.backups) {
        let snapshot = snapshots::get(session, &backup.id);
        match snapshot.and_then(|it| blobs.verify(it.tree, Kinds::Either, &mut complete)) {
            Ok(()) => found.backups.push(backup),
            Err(error) if error.kind == ErrorKind::Damaged => session.note(error),
            Err(error) => return Err(error),
        }
    }
    found.damage = isolation::lock(&session.noted).take().map(|it| it.text);
    Ok(found)
}
