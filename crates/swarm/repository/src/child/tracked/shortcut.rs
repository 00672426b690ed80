//! Fast paths: skip the catalog's [`refresh`](super::refresh), or an idle volume's whole backup. Both only list the repository.
//!
//! A backup must not succeed if a pack or an index that it refers to is lost, so each one lists them all. In a bucket, those
//! lists are most of what it downloads. So if a list has several pages, each folder is listed only once: the packs here, and
//! the indexes under the backup's lock. The names of the snapshot files come from the catalog.

use super::blocks::{has_content, unreadable};
use super::catalog::{Catalog, Evidence};
use super::refresh::{FEW_BLOCKS, each_file, seconds, timestamp};
use crate::child::session::Session;
use crate::child::{damage, files, hour_of, open, snapshots};
use crate::{Error, Refreshed, Result, Shortcut};
use backup::FileList;
use rustic_core::FileType;
use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::time::SystemTime;
use volume_fs::Server;
use volume_fs::changes::{BLOCK, WHOLE, catalog_of, due_blocks};

/// The folders whose lists the backup reuses after a shortcut. Only backups and prunes change the files that it needs
/// there, and a prune also changes the indexes, which it compares.
pub(super) const KNOWN_FOLDERS: [&str; 4] = ["snapshots", "held", "restores", damage::FOLDER];
/// Those of the [`KNOWN_FOLDERS`] that are complete even in a truncated list, because they sort first.
pub(super) const FOLDERS_BEFORE_CUT: [&str; 2] = ["held", damage::FOLDER];

fn is_compared_in_this_hour(catalog: &Catalog) -> bool {
    hour_of(timestamp(catalog.compared_at)) == hour_of(timestamp(SystemTime::now()))
}

/// Whether the next backup has to refresh the catalog, however little has changed.
pub(super) fn is_refresh_due(catalog: &Catalog) -> bool {
    !is_compared_in_this_hour(catalog)
        || !catalog.evidence.as_ref().is_some_and(Evidence::is_recent)
}

/// Lists the repository. Returns its files if none that the catalog needs is missing. A truncated list lacks the
/// indexes, so only a caller whose backup compares them later may set `may_cut`.
fn list_if_whole(session: &Session, catalog: &Catalog, may_cut: bool) -> Result<Option<FileList>> {
    let Some(evidence) = catalog.evidence.as_ref().filter(|it| it.is_recent()) else {
        return Ok(None);
    };
    let list = session.list_at_once(may_cut)?;
    let found = match list.is_cut {
        true => Evidence {
            indexes: evidence.indexes.clone(),
            packs: BTreeMap::from_iter(files::list(session, FileType::Pack)?),
            ..Evidence::default()
        },
        false => Evidence::take(session, None)?,
    };
    let is_whole = !session.list("config")?.is_empty()
        && !session.ids("keys")?.is_empty()
        && evidence.holds(session, &found)?;
    if !is_whole {
        session.assume(&[], Vec::new());
    }
    Ok(is_whole.then_some(list))
}

/// Skips the refresh: returns the catalog as the backup's baseline, if few blocks have changed since it was made, and the
/// repository still has all data that it refers to.
pub(super) fn take(
    session: &Session,
    server: &Server,
    live: &Path,
    catalog: &Catalog,
) -> Result<Option<Refreshed>> {
    let changes = server.changes(Some(catalog.mark)).ok();
    let Some(changes) = changes.filter(|it| !catalog.hides_change(&it.touched)) else {
        return Ok(None);
    };
    let (Some(written), baseline) = (&changes.files, catalog.baseline()) else {
        return Ok(None);
    };
    let enters = |inode| changes.touched.contains(&inode) || !baseline.directories.contains(&inode);
    let (mut bytes, mut resized) = (0_u64, Vec::new());
    let counted = each_file(session, live, &enters, |_, size, inode| {
        for blocks in baseline.lacks(inode, written).ranges() {
            let [start, end] =
                [blocks.start, blocks.end].map(|it| it.saturating_mul(BLOCK).min(size));
            bytes = bytes.saturating_add(end - start);
        }
        resized.extend(
            catalog
                .files
                .get(&inode)
                .filter(|it| it.size != size)
                .map(|it| (inode, it.size.min(size) / BLOCK)),
        );
        Ok(())
    });
    counted.map_err(unreadable)??;
    // Only a refresh recovers from a write that has bypassed the server.
    let written = server
        .changes(Some(catalog.mark))
        .ok()
        .and_then(|it| it.files);
    let is_tracked = written.is_some_and(|written| {
        // If the server has changed a size, all blocks from the shorter end on count as written.
        resized.iter().all(|(inode, first)| {
            let last = written.get(inode).and_then(|it| it.ranges().last());
            last.is_some_and(|it| it.start <= *first && it.end == WHOLE.end)
        })
    });
    if bytes > FEW_BLOCKS * BLOCK || !is_tracked {
        return Ok(None);
    }
    let Some(FileList { mut files, is_cut }) = list_if_whole(session, catalog, true)? else {
        return Ok(None);
    };
    files.retain(|(file, _)| KNOWN_FOLDERS.iter().any(|it| file.starts_with(it)));
    Ok(Some(Refreshed {
        baseline: Some(baseline),
        shortcut: Some(Shortcut {
            mark: changes.mark,
            files,
            is_cut,
        }),
        ..Refreshed::default()
    }))
}

/// See [`crate::confirm`].
pub(in crate::child) fn confirm(session: &Session, live: &Path, id: &str) -> Result<()> {
    let differs = || Error::other("the repository or the volume differs from the last backup");
    let catalog = Catalog::read(live).ok_or_else(differs)?;
    if list_if_whole(session, &catalog, false)?.is_none()
        || !session.ids("snapshots")?.iter().any(|it| it == id)
    {
        return Err(differs());
    }
    if is_compared_in_this_hour(&catalog) {
        return Ok(());
    }
    let (from, to) = (catalog.compared_at, SystemTime::now());
    open::check_key(session)?;
    snapshots::get(session, id)?;
    let packs = Evidence::take(session, None)?.packs.into_iter().collect();
    damage::read_back(session, packs, timestamp(from), timestamp(to), false);
    isolation::lock(&session.noted).take().map_or(Ok(()), Err)?;
    let compared = each_file(session, live, &|_| true, |file, size, inode| {
        let content = catalog.files.get(&inode).filter(|it| it.size == size);
        let due = due_blocks(inode, size, &(seconds(from)..seconds(to)));
        let is_same = has_content(file, content.ok_or_else(differs)?, &due).map_err(unreadable)?;
        is_same.then_some(()).ok_or_else(differs)
    });
    compared.map_err(unreadable)??;
    (File::open(catalog_of(live)).and_then(|it| it.set_modified(to))).map_err(Error::other)
}
