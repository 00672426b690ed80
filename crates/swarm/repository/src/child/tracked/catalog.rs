//! The blob of each block of a volume. The file is safe to lose.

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
use volume_fs::changes::{Mark, catalog_of};

#[derive(Serialize, Deserialize)]
pub(super) struct Catalog {
    /// It says nothing about the blocks that were written after this.
    pub(super) mark: Mark,
    /// By inode.
    pub(super) files: BTreeMap<u64, Content>,
    /// The other blobs of the last backup, and whether each is a directory.
    pub(super) others: BTreeSet<(Id, bool)>,
    /// Why all these blobs are taken to be in the repository, if they are.
    pub(super) evidence: Option<Evidence>,
    /// Up to when the blocks have been compared with the volume. It is the file's time.
    #[serde(skip, default = "SystemTime::now")]
    pub(super) compared_at: SystemTime,
}

/// What saves a frequent backup from reading the indexes and snapshot files of all earlier ones. Those files never change,
/// so the blobs are there for as long as the files are.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Evidence {
    /// The hour since 1970 in which the indexes were read. It counts only in that hour, because a disk can change a file.
    pub(super) hour: i64,
    /// The sizes of the indexes and the packs.
    pub(super) files: BTreeMap<Id, u32>,
    pub(super) snapshots: SnapshotFiles,
}

impl Evidence {
    /// The repository's files as they are now.
    pub(super) fn take(session: &Session) -> Result<Evidence> {
        let mut sizes = files::list(session, FileType::Index)?;
        sizes.extend(files::list(session, FileType::Pack)?);
        Ok(Evidence {
            hour: hour_of(now()),
            files: sizes.into_iter().collect(),
            snapshots: SnapshotFiles::new(),
        })
    }

    /// Whether the repository, of which `now` was taken, still has all that it had.
    pub(super) fn holds(&self, session: &Session, now: &Evidence) -> Result<bool> {
        let is_there = |(id, size)| now.files.get(id) == Some(size);
        Ok(self.hour == now.hour
            && isolation::lock(&session.noted).is_none()
            && self.files.iter().all(is_there)
            && damage::records(session)?.is_empty())
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Content {
    pub(super) size: u64,
    /// By number, without holes.
    pub(super) blocks: BTreeMap<u64, Id>,
}

impl Catalog {
    /// Returns `None` if there is none that can be read.
    pub(super) fn read(live: &Path) -> Option<Catalog> {
        let path = catalog_of(live);
        Some(Catalog {
            compared_at: path.metadata().ok()?.modified().ok()?,
            ..serde_json::from_slice(&std::fs::read(path).ok()?).ok()?
        })
    }

    pub(super) fn blobs(&self) -> impl Iterator<Item = (Id, bool)> {
        let blocks = self.files.values().flat_map(|it| it.blocks.values());
        blocks
            .map(|id| (*id, false))
            .chain(self.others.iter().copied())
    }

    pub(super) fn write(&self, live: &Path) -> Result<()> {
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
