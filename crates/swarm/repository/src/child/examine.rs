//! Looks for damage as a backup does. It serves repositories that seldom get a new backup.

use super::blobs::{Blobs, Kinds};
use super::lock::Purpose;
use super::open::{check_key, damage as unreadable, open};
use super::session::Session;
use super::{damage, now, snapshots};
use crate::{ErrorKind, Inventory, Result};
use model::Timestamp;
use std::collections::BTreeSet;

/// Lists the backups whose data is complete, together with the first damage that was found.
pub(super) fn examine(session: &'static Session, since: Timestamp) -> Result<Inventory> {
    // Opening would create a repository that is absent.
    check_key(session)?;
    let (repository, files) = open(session, Purpose::BackUp)?;
    // The snapshots are listed before the indexes are read. A backup writes its indexes first, so none of theirs is missed.
    let mut found = snapshots::all(session)?.inventory;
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
