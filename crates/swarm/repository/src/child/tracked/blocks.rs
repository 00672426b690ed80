//! Stores blocks of files as blobs, on several threads.

use super::catalog::{Catalog, Content, Evidence};
use crate::child::blobs::Blobs;
use crate::child::lock::{self, Purpose};
use crate::child::open::{damage, open, open_locked};
use crate::child::packs::{self, Entry, Writer, Written};
use crate::child::session::Session;
use crate::child::snapshots::SnapshotFiles;
use crate::{Error, Result};
use rustic_core::repofile::BlobType;
use rustic_core::{FileType, Id};
use rustix::fs::SeekFrom;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use volume_fs::changes::{BLOCK, BlockSet};

/// The number of blocks that one thread gets at a time. They make 4 MiB, so starting the thread costs little.
const BATCH: usize = 32;
/// The most threads. Their batches are in memory together.
const MAX_THREADS: usize = 6;

pub(super) struct BlockStore {
    session: &'static Session,
    writer: Writer<'static>,
    stored: Stored,
    /// The repository's files as they were found. [`BlockStore::finish`] adds the new ones.
    evidence: Evidence,
    /// Whether the repository has exactly the indexes that the catalog knows, so nobody else has stored or pruned data.
    pub(super) is_undisturbed: bool,
    threads: usize,
}

/// The blobs that the repository has already, and that need not be stored again.
struct Stored {
    /// The repository's indexes. They are not read if the catalog's [`Evidence`] still holds.
    index: Option<Blobs>,
    /// The blobs that this process has stored and, if `index` is absent, those of the catalog. The flag says whether a blob
    /// is a directory.
    known: BTreeSet<(Id, bool)>,
}

impl Stored {
    fn has_blob(&self, (id, is_tree): (Id, bool)) -> bool {
        self.has(id, [BlobType::Data, BlobType::Tree][usize::from(is_tree)])
    }

    fn has(&self, id: Id, kind: BlobType) -> bool {
        self.known.contains(&(id, kind == BlobType::Tree))
            || self.index.as_ref().is_some_and(|it| it.has(id, kind))
    }
}

/// A block that has been read and hashed.
struct Encoded {
    /// Its number in the file.
    block: u64,
    id: Id,
    /// Its entry for a pack and its encrypted bytes, if the repository lacks it.
    blob: Option<(Entry, Vec<u8>)>,
}

pub(super) fn unreadable(error: impl std::fmt::Display) -> Error {
    Error::other(format!("cannot read a file of the volume: {error}"))
}

/// The bytes of a block of a file that has `size` bytes.
pub(super) fn length_of(block: u64, size: u64) -> u64 {
    size.saturating_sub(block.saturating_mul(BLOCK)).min(BLOCK)
}

/// The first block from `block` on that has data.
fn next_data(file: &File, block: u64) -> io::Result<Option<u64>> {
    match rustix::fs::seek(file, SeekFrom::Data(block * BLOCK)) {
        Err(Errno::NXIO) => Ok(None),
        offset => Ok(Some(offset? / BLOCK)),
    }
}

/// Reads a block of a file that had `size` bytes. If the file has been truncated since, the missing bytes are zeros.
fn read(file: &File, block: u64, size: u64) -> io::Result<Vec<u8>> {
    let (mut data, mut filled) = (vec![0; length_of(block, size) as usize], 0);
    while filled < data.len() {
        match file.read_at(&mut data[filled..], block * BLOCK + filled as u64)? {
            0 => break,
            count => filled += count,
        }
    }
    Ok(data)
}

/// Whether these blocks of a file are those of `content`.
pub(super) fn has_content(file: &File, content: &Content, blocks: &BlockSet) -> io::Result<bool> {
    let (all, count) = (
        blocks.ranges().iter().cloned().flatten(),
        content.size.div_ceil(BLOCK),
    );
    let mut readable = None;
    for block in all.take_while(|it| *it < count) {
        let file = match &mut readable {
            Some(file) => file,
            none => none.insert(File::open(rooted::proc_path(file, b""))?),
        };
        let is_same = match content.blocks.get(&block) {
            Some(id) => packs::id_of(&read(file, block, content.size)?) == *id,
            None => {
                next_data(file, block)? != Some(block)
                    || read(file, block, content.size)?.iter().all(|it| *it == 0)
            }
        };
        if !is_same {
            return Ok(false);
        }
    }
    Ok(true)
}

/// What precedes a [`BlockStore`] in its backup.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum After {
    Nothing,
    Refresh,
    Shortcut,
}

impl BlockStore {
    /// Opens the repository, and takes the evidence out of the catalog. The indexes are read unless that evidence still
    /// holds. `look` runs before this is decided, so that any damage that it finds invalidates the evidence.
    ///
    /// After a refresh or a shortcut, the packs are not listed again if all indexes of the evidence still exist. That is
    /// safe because a prune deletes an index before the packs that it names.
    pub(super) fn open(
        session: &'static Session,
        mut catalog: Option<&mut Catalog>,
        after: After,
        look: impl FnOnce(&mut Evidence) -> Result<()>,
    ) -> Result<BlockStore> {
        let opened = match after {
            After::Shortcut => lock::acquire(session, Purpose::BackUp).map(|()| None)?,
            _ => Some(open(session, Purpose::BackUp)?),
        };
        let earlier = catalog.as_mut().and_then(|it| it.evidence.take());
        let mut earlier = earlier.filter(Evidence::is_recent);
        let mut evidence = Evidence::take(
            session,
            earlier.as_ref().filter(|_| after != After::Nothing),
        )?;
        if let Some(earlier) = &mut earlier {
            evidence.snapshots = std::mem::take(&mut earlier.snapshots);
        }
        look(&mut evidence)?;
        let mut stored = Stored {
            index: None,
            known: BTreeSet::new(),
        };
        let is_undisturbed = (earlier.as_ref()).is_some_and(|it| it.indexes == evidence.indexes);
        match catalog.zip(earlier) {
            Some((catalog, earlier)) if earlier.holds(session, &evidence)? => {
                (stored.known, evidence.hour) = (catalog.blobs().collect(), earlier.hour);
            }
            _ => {
                let (repository, files) = opened.map_or_else(|| open_locked(session, true), Ok)?;
                let repository = repository.to_indexed().map_err(damage(session))?;
                stored.index = Some(Blobs::new(session, repository, files));
            }
        }
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(BlockStore {
            session,
            writer: Writer::new(session),
            stored,
            evidence,
            is_undisturbed,
            threads: threads.min(MAX_THREADS),
        })
    }

    pub(super) fn snapshot_files(&mut self) -> &mut SnapshotFiles {
        &mut self.evidence.snapshots
    }

    pub(super) fn has(&self, id: Id, kind: BlobType) -> bool {
        self.stored.has(id, kind)
    }

    pub(super) fn has_all(&self, catalog: &Catalog) -> bool {
        catalog.blobs().all(|it| self.stored.has_blob(it))
    }

    pub(super) fn store(&mut self, kind: BlobType, content: &[u8]) -> Result<Id> {
        let id = packs::id_of(content);
        if !self.has(id, kind) {
            self.stored.known.insert((id, kind == BlobType::Tree));
            self.writer.add(kind, content)?;
        }
        Ok(id)
    }

    /// Stores the wanted blocks among the first `size` bytes of a file. Returns their IDs by block number, leaving out holes.
    pub(super) fn store_blocks(
        &mut self,
        file: &File,
        size: u64,
        wanted: &BlockSet,
    ) -> Result<BTreeMap<u64, Id>> {
        let (mut ids, mut pending) = (BTreeMap::new(), Vec::new());
        for range in wanted.ranges() {
            let (mut next, end) = (range.start, range.end.min(size.div_ceil(BLOCK)));
            while next < end
                && let Some(block) = next_data(file, next)
                    .map_err(unreadable)?
                    .filter(|it| *it < end)
            {
                pending.push(block);
                if pending.len() == BATCH * self.threads {
                    self.store_some(file, size, &std::mem::take(&mut pending), &mut ids)?;
                }
                next = block + 1;
            }
        }
        self.store_some(file, size, &pending, &mut ids)?;
        Ok(ids)
    }

    fn store_some(
        &mut self,
        file: &File,
        size: u64,
        blocks: &[u64],
        ids: &mut BTreeMap<u64, Id>,
    ) -> Result<()> {
        let (session, stored) = (self.session, &self.stored);
        let encode = |block: &u64| -> Result<Encoded> {
            let data = read(file, *block, size).map_err(unreadable)?;
            let id = packs::id_of(&data);
            let is_new = !stored.has(id, BlobType::Data);
            let encoded = is_new.then(|| packs::encode(session, BlobType::Data, id, &data));
            session.advance(data.len() as u64);
            Ok(Encoded {
                block: *block,
                id,
                blob: encoded.transpose()?,
            })
        };
        let encode_all = |batch: &[u64]| batch.iter().map(encode).collect::<Result<Vec<_>>>();
        let encoded = std::thread::scope(|scope| {
            let mut batches = blocks.chunks(BATCH);
            let own = batches.next().unwrap_or_default();
            let spawn =
                |batch| std::thread::Builder::new().spawn_scoped(scope, move || encode_all(batch));
            let others = Vec::from_iter(batches.map(spawn));
            let mut all = encode_all(own)?;
            for thread in others {
                let ended = thread.map_err(Error::other)?.join();
                all.extend(ended.map_err(|_| Error::other("storing a block has panicked"))??);
            }
            Ok::<_, Error>(all)
        })?;
        for Encoded { block, id, blob } in encoded {
            if let Some((entry, stored)) = blob
                && self.stored.known.insert((id, false))
            {
                self.writer.copy(entry, &stored)?;
            }
            ids.insert(block, id);
        }
        Ok(())
    }

    /// Writes the unfinished packs and the index, and notes them in the catalog. Lost blobs are dropped from [`Catalog::others`].
    pub(super) fn finish(mut self, catalog: &mut Catalog) -> Result<()> {
        let (added, written) = self.writer.finish_and_list()?;
        for Written { kind, id, size } in written {
            match kind {
                FileType::Index => self.evidence.indexes.insert(id, size),
                _ => self.evidence.packs.insert(id, size),
            };
        }
        let has = |blob| self.stored.has_blob(blob);
        catalog.others.retain(|it| has(*it));
        // The catalog gets no evidence while there is damage, so that each backup reads the indexes, finds the damage and
        // reports it.
        let is_intact = isolation::lock(&self.session.noted).is_none() && catalog.blobs().all(has);
        catalog.evidence = is_intact.then_some(self.evidence);
        catalog.added += added;
        Ok(())
    }
}
