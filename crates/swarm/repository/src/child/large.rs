//! Stores large files: with several threads, and without reading the holes of one that is mostly holes.
//!
//! rustic_core cuts and hashes a file on one thread, reads every zero, and lists a blob for each 128 KiB of zeros. So it is
//! given no content for a large file. This module adds the content afterwards, to the directories that rustic_core has
//! written.

use super::blobs::Blobs;
use super::chunks::Chunker;
use super::packs::{self, Writer};
use super::session::Session;
use crate::{Error, Result};
use rustic_core::repofile::{BlobType, Node, SnapshotFile};
use rustic_core::{DataId, Id, TreeId};
use rustix::fs::{OFlags, SeekFrom};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{File, Metadata};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// The bytes of the blob that stands for a part of a long hole: the largest that restic makes.
pub(super) const HOLE_BYTES: usize = 8 << 20;
/// The size from which this module stores a file, and the total size of a file's holes from which they are skipped. Reading
/// less takes only a moment.
pub(super) const MIN_BYTES: u64 = 32 << 20;
/// The most threads that hash and encode chunks. More would only wait for the thread that cuts the file.
const MAX_THREADS: usize = 6;
/// The bytes of stack for the deepest tree that a walk accepts, with room for a build without optimization.
const STACK_BYTES: usize = 64 << 20;

/// The total size of the file's holes, or `None` if skipping them is not worthwhile.
pub(super) fn holes(file: &Metadata) -> Option<u64> {
    let holes = file.len().saturating_sub(file.blocks().saturating_mul(512));
    (holes >= MIN_BYTES && holes > file.len() / 2).then_some(holes)
}

/// Gives the snapshot of the directory `root` a tree in which every file has its content.
pub(super) fn complete(
    session: &Session,
    blobs: &Blobs,
    root: &Path,
    snapshot: &mut SnapshotFile,
) -> Result<()> {
    let mut filler = Filler {
        session,
        blobs,
        writer: Writer::new(session),
        written: BTreeSet::new(),
        zeros: BTreeMap::new(),
        bytes: 0,
    };
    let root = File::open(root).map_err(unreadable)?;
    let mut top = blobs.tree(Some(snapshot.tree))?;
    std::thread::scope(|scope| {
        let fill =
            || (top.nodes.iter_mut()).try_for_each(|it| filler.directory(&root, it).map(drop));
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
        let ended = thread
            .spawn_scoped(scope, fill)
            .map_err(Error::other)?
            .join();
        ended.map_err(|_| Error::other("storing a large file has panicked"))?
    })?;
    let json = top.serialize().map_err(Error::other)?.0;
    snapshot.tree = filler.store(BlobType::Tree, &json)?.into();
    let added = filler.writer.finish()?;
    if let Some(summary) = &mut snapshot.summary {
        summary.total_bytes_processed += filler.bytes;
        summary.data_added_packed += added;
    }
    Ok(())
}

fn unreadable(error: impl std::fmt::Display) -> Error {
    Error::other(format!("cannot read a large file: {error}"))
}

struct Filler<'a> {
    session: &'a Session,
    blobs: &'a Blobs,
    writer: Writer<'a>,
    /// The new blobs, and whether each is a directory.
    written: BTreeSet<(Id, bool)>,
    /// The blobs of zeros, by their size.
    zeros: BTreeMap<u64, Id>,
    /// The sizes of the files that got their content.
    bytes: u64,
}

impl Filler<'_> {
    /// Stores the large files below a directory, and points its node to the new tree. Returns whether there were any.
    fn directory(&mut self, directory: &File, node: &mut Node) -> Result<bool> {
        let (mut tree, mut has_changed) = (self.blobs.tree(node.subtree)?, false);
        for child in &mut tree.nodes {
            let name = child.name().as_bytes().to_vec();
            let open = |flags| rooted::open_real(directory, &name, flags).map_err(unreadable);
            let lacks_content = child.meta.size > 0 && child.content.iter().all(Vec::is_empty);
            if child.is_dir() {
                has_changed |= self.directory(&open(rooted::DIRECTORY)?.into(), child)?;
            } else if child.is_file() && lacks_content {
                let file = open(OFlags::RDONLY | OFlags::NONBLOCK)?;
                let (file, size) = (File::from(file), child.meta.size);
                child.content = Some(match holes(&file.metadata().map_err(unreadable)?) {
                    Some(_) => self.sparse(&file, size)?,
                    None => self.dense(&file, size)?,
                });
                if file.metadata().map_err(unreadable)?.len() != size {
                    return Err(unreadable("its size has changed"));
                }
                self.bytes += size;
                has_changed = true;
            }
        }
        if has_changed {
            let json = tree.serialize().map_err(Error::other)?.0;
            node.subtree = Some(TreeId::from(self.store(BlobType::Tree, &json)?));
        }
        Ok(has_changed)
    }

    /// Stores a file with few holes. The calling thread reads, cuts and writes, while other threads hash and encode.
    fn dense(&mut self, file: &File, size: u64) -> Result<Vec<DataId>> {
        let (session, blobs) = (self.session, self.blobs);
        let mut batches = Chunker::new(blobs.repository.config(), file, size)?;
        let threads = std::thread::available_parallelism()
            .map_or(1, usize::from)
            .min(MAX_THREADS);
        let encode = move |chunk: Vec<u8>| {
            let id = packs::id_of(&chunk);
            let encoded = (!blobs.has(id, BlobType::Data))
                .then(|| packs::encode(session, BlobType::Data, id, &chunk));
            session.advance(chunk.len() as u64);
            Ok((id, encoded.transpose()?))
        };
        std::thread::scope(|scope| {
            let (mut content, mut working) = (Vec::new(), VecDeque::new());
            loop {
                while working.len() <= threads
                    && let Some(batch) = batches.next().map_err(unreadable)?
                {
                    let work = move || batch.into_iter().map(encode).collect::<Result<Vec<_>>>();
                    working.push_back(
                        std::thread::Builder::new()
                            .spawn_scoped(scope, work)
                            .map_err(Error::other)?,
                    );
                }
                let Some(oldest) = working.pop_front() else {
                    return Ok(content);
                };
                for (id, encoded) in oldest
                    .join()
                    .map_err(|_| Error::other("storing a large file has panicked"))??
                {
                    if let Some((entry, stored)) = encoded
                        && self.written.insert((id, false))
                    {
                        self.writer.copy(entry, &stored)?;
                    }
                    content.push(id.into());
                }
            }
        })
    }

    /// Stores a file that is mostly holes. It is cut at fixed offsets, because such files are disk images and databases,
    /// whose data does not shift.
    fn sparse(&mut self, file: &File, size: u64) -> Result<Vec<DataId>> {
        let block = self.blobs.repository.config().chunk_min_size();
        let (mut buffer, mut content, mut offset) = (vec![0; block], Vec::new(), 0);
        while offset < size {
            let data = match rustix::fs::seek(file, SeekFrom::Data(offset)) {
                Err(Errno::NXIO) => size,
                found => found.map_err(unreadable)?.min(size),
            };
            let mut holes = [HOLE_BYTES as u64, block as u64].into_iter();
            let (id, length) = match holes.find(|length| offset + length <= data) {
                Some(length) => (self.zeros(length)?, length),
                None => {
                    let length = (size - offset).min(block as u64);
                    let part = &mut buffer[..length as usize];
                    file.read_exact_at(part, offset).map_err(unreadable)?;
                    (self.store(BlobType::Data, part)?, length)
                }
            };
            content.push(id.into());
            offset += length;
            self.session.advance(length);
        }
        Ok(content)
    }

    fn zeros(&mut self, length: u64) -> Result<Id> {
        if let Some(id) = self.zeros.get(&length) {
            return Ok(*id);
        }
        let id = self.store(BlobType::Data, &vec![0; length as usize])?;
        self.zeros.insert(length, id);
        Ok(id)
    }

    fn store(&mut self, kind: BlobType, content: &[u8]) -> Result<Id> {
        let id = packs::id_of(content);
        if !self.blobs.has(id, kind) && self.written.insert((id, kind == BlobType::Tree)) {
            self.writer.add(kind, content)?;
        }
        Ok(id)
    }
}
