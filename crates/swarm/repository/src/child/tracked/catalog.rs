//! The catalog: a file beside a volume that records which blob has the content of each block. Losing it is safe, because
//! the next backup then reads the whole volume.

use crate::child::session::Session;
use crate::child::snapshots::SnapshotFiles;
use crate::child::{damage, files, hour_of, now};
use crate::{Error, Result};
use rustic_core::{FileType, Id};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, Write};
use std::path::Path;
use std::time::SystemTime;
use volume_fs::changes::{BLOCK, Baseline, Mark, catalog_of};

/// The hours for which [`Evidence`] spares backups the indexes. It ends because a failing disk can change a file.
const EVIDENCE_HOURS: i64 = 24;

#[derive(Serialize, Deserialize)]
pub(in crate::child) struct Catalog {
    /// The moment up to which the catalog is right. Its entries for blocks that were written later may be outdated.
    pub(super) mark: Mark,
    /// The content of each file, by inode.
    pub(super) files: BTreeMap<u64, Content>,
    /// The directories that have no file with several names below them, by inode.
    #[serde(default)]
    pub(super) directories: BTreeMap<u64, Directory>,
    /// The other blobs of the backups since the last refresh, and whether each is a directory.
    pub(super) others: BTreeSet<(Id, bool)>,
    /// Shows that the repository has all blobs of the catalog. Absent if that is not known.
    pub(in crate::child) evidence: Option<Evidence>,
    /// The bytes by which the repository has grown since the refresh began. They count for the backup that follows it.
    #[serde(default)]
    pub(super) added: u64,
    /// The time up to which the blocks that were due for a comparison have been compared with the volume. It is stored as
    /// the modification time of the catalog's file.
    #[serde(skip, default = "SystemTime::now")]
    pub(super) compared_at: SystemTime,
}

/// The files that the repository had when it was last known to have all blobs of the catalog. Such files never change, so
/// the blobs are there for as long as the files are. This saves a frequent backup from reading the indexes and snapshot
/// files of all earlier backups.
#[derive(Default, Serialize, Deserialize)]
pub(in crate::child) struct Evidence {
    /// The hour since 1970 in which the indexes were read.
    pub(super) hour: i64,
    /// The size of each index file.
    pub(super) indexes: BTreeMap<Id, u32>,
    pub(super) packs: BTreeMap<Id, u32>,
    pub(in crate::child) snapshots: SnapshotFiles,
}

fn is_subset(some: &BTreeMap<Id, u32>, all: &BTreeMap<Id, u32>) -> bool {
    some.iter().all(|(id, size)| all.get(id) == Some(size))
}

impl Evidence {
    /// Lists the repository's indexes and packs. If all indexes of `recent` still exist, its list of packs is reused.
    pub(super) fn take(session: &Session, recent: Option<&Evidence>) -> Result<Evidence> {
        let list = |kind| files::list(session, kind).map(BTreeMap::from_iter);
        let indexes = list(FileType::Index)?;
        Ok(Evidence {
            hour: hour_of(now()),
            packs: match recent.filter(|it| is_subset(&it.indexes, &indexes)) {
                Some(recent) => recent.packs.clone(),
                None => list(FileType::Pack)?,
            },
            indexes,
            snapshots: SnapshotFiles::new(),
        })
    }

    pub(super) fn is_recent(&self) -> bool {
        (0..EVIDENCE_HOURS).contains(&(hour_of(now()) - self.hour))
    }

    /// Whether all of its files are in `now`, and no damage is known.
    pub(super) fn holds(&self, session: &Session, now: &Evidence) -> Result<bool> {
        Ok(isolation::lock(&session.noted).is_none()
            && is_subset(&self.indexes, &now.indexes)
            && is_subset(&self.packs, &now.packs)
            && damage::records(session)?.is_empty())
    }
}

/// A directory as a backup has it.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Directory {
    pub(super) tree: Id,
    /// The number of regular files below it.
    pub(super) files: u64,
    /// Their sizes.
    pub(super) bytes: u64,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Content {
    pub(super) size: u64,
    /// The inode of the nearest one of [`Catalog::directories`] above it; 0 for none.
    #[serde(default)]
    pub(super) directory: u64,
    /// The blob of each block, by the block's number. Holes have no entry.
    pub(super) blocks: BTreeMap<u64, Id>,
}

impl Catalog {
    /// Reads the catalog of the volume at `live`. Returns `None` if the file is missing or cannot be read.
    pub(super) fn read(live: &Path) -> Option<Catalog> {
        let path = catalog_of(live);
        Some(Catalog {
            compared_at: path.metadata().ok()?.modified().ok()?,
            ..serde_json::from_slice(&std::fs::read(path).ok()?).ok()?
        })
    }

    pub(super) fn baseline(&self) -> Baseline {
        let stored = |it: &Content| it.size.min(it.blocks.len() as u64 * BLOCK);
        Baseline {
            mark: self.mark,
            files: self.files.keys().copied().collect(),
            directories: self.directories.keys().copied().collect(),
            bytes: self.files.values().map(stored).sum(),
        }
    }

    /// Whether a file has changed, but not its directory. The server may not know a name of a file that had several.
    pub(super) fn hides_change(&self, touched: &BTreeSet<u64>) -> bool {
        let mut changed = touched.iter().filter_map(|it| self.files.get(it));
        changed.any(|it| {
            self.directories.contains_key(&it.directory) && !touched.contains(&it.directory)
        })
    }

    pub(super) fn blobs(&self) -> impl Iterator<Item = (Id, bool)> {
        let blocks = self.files.values().flat_map(|it| it.blocks.values());
        blocks
            .map(|id| (*id, false))
            .chain(self.others.iter().copied())
    }

    pub(in crate::child) fn write(&self, live: &Path) -> Result<()> {
        let path = catalog_of(live);
        let written = disk::replace(&path, disk::PRIVATE).write_with(|file| {
            let mut out = BufWriter::new(file);
            serde_json::to_writer(&mut out, self)?;
            out.flush()?;
            out.get_ref().set_modified(self.compared_at)
        });
        let failed = |error| Error::other(format!("cannot write {}: {error}", path.display()));
        written.map(drop).map_err(failed)
    }
}
