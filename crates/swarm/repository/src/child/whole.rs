//! Stores a whole copy of a volume, or a stream. One thread reads and cuts, several hash and encode, and one writes.
//!
//! rustic_core's archiver is not used, because it computes the tables of its rolling hash for each file, hashes a large file
//! on one thread, and reads every zero of a hole.

use super::blobs::Blobs;
use super::chunks::Chunker;
use super::packs::{self, Writer};
use super::previous::Previous;
use super::walk::{self, Walk};
use crate::{Error, Result};
use rustic_core::repofile::{BlobType, Node, SnapshotFile, SnapshotSummary, Tree};
use rustic_core::{DataId, Id, TreeId};
use rustix::fs::SeekFrom;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, Metadata};
use std::io::{self, Read};
use std::mem::take;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::mpsc::sync_channel;

/// The bytes of the blob that stands for a part of a long hole: the largest that restic makes.
pub(super) const HOLE_BYTES: usize = 8 << 20;
/// The total bytes of a file's holes from which they are skipped. Reading less takes only a moment.
const MIN_HOLES: u64 = 32 << 20;
/// The most threads that hash and encode chunks. More would only wait for the thread that cuts.
const MAX_THREADS: usize = 6;
/// The bytes of the chunks that one thread gets at a time. With that much work, starting the thread costs little.
const BATCH_BYTES: usize = 4 << 20;
/// The most items in a batch, which bounds the memory for files that are empty or unchanged.
const BATCH_ITEMS: usize = 2000;

/// The total size of the file's holes, or `None` if skipping them is not worthwhile.
pub(super) fn holes(file: &Metadata) -> Option<u64> {
    let holes = file.len().saturating_sub(file.blocks().saturating_mul(512));
    (holes >= MIN_HOLES && holes > file.len() / 2).then_some(holes)
}

/// What the reading thread passes on. `C` is a chunk: first its bytes, and then its [`Encoded`] form.
pub(super) enum Item<C, T> {
    Chunk(C),
    /// A chunk that is stored already, or by an earlier item.
    Known(Id),
    Other(T),
}

/// A step through the snapshot's tree.
pub(super) enum Step {
    /// Anything but a directory. A file's chunks come before it.
    Leaf(Box<Node>),
    Enter(Box<Node>),
    Leave,
}

/// A chunk's ID, with its entry and its encrypted bytes unless the repository has it.
type Encoded = (Id, Option<(packs::Entry, Vec<u8>)>);

/// Gives the snapshot the tree of what `read` reads, and returns what that returns.
pub(super) fn store<R: Send>(
    blobs: &Blobs,
    snapshot: &mut SnapshotFile,
    read: impl FnOnce(&mut Reader<'_, Step>) -> Result<R> + Send,
) -> R {
    run(blobs, read, |items| write(blobs, items, snapshot))
}

/// Gives `write` the items of `read`, and returns what that returns. A failure ends the process, because the reading may be
/// blocked.
pub(super) fn run<T: Send, R: Send>(
    blobs: &Blobs,
    read: impl FnOnce(&mut Reader<'_, T>) -> Result<R> + Send,
    write: impl FnOnce(&mut dyn Iterator<Item = Item<Encoded, T>>) -> Result<()>,
) -> R {
    let session = blobs.session;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let (batches, encoded) = sync_channel(threads.min(MAX_THREADS));
        let reading = std::thread::Builder::new().spawn_scoped(scope, move || {
            let send = |batch| {
                let work = move || session.or_fail(encode(blobs, batch));
                let thread = std::thread::Builder::new().spawn_scoped(scope, work);
                let _ = batches.send(session.or_fail(thread.map_err(Error::other)));
            };
            let mut reader = Reader {
                blobs,
                chunker: session.or_fail(Chunker::new(blobs.repository.config())),
                batch: Batch {
                    items: Vec::new(),
                    bytes: 0,
                    send: &send,
                },
                zeros: BTreeMap::new(),
            };
            let result = session.or_fail(read(&mut reader));
            send(reader.batch.items);
            result
        });
        let reading = session.or_fail(reading.map_err(Error::other));
        let mut items = (encoded.into_iter()).flat_map(|it| it.join().expect("a panic aborts"));
        session.or_fail(write(&mut items));
        reading.join().expect("a panic aborts")
    })
}

fn encode<T>(blobs: &Blobs, batch: Vec<Item<Vec<u8>, T>>) -> Result<Vec<Item<Encoded, T>>> {
    let items = batch.into_iter().map(|item| {
        Ok(match item {
            Item::Chunk(bytes) => {
                let (id, kind) = (packs::id_of(&bytes), BlobType::Data);
                let encoded =
                    (!blobs.has(id, kind)).then(|| packs::encode(blobs.session, kind, id, &bytes));
                blobs.session.advance(bytes.len() as u64);
                Item::Chunk((id, encoded.transpose()?))
            }
            Item::Known(id) => Item::Known(id),
            Item::Other(other) => Item::Other(other),
        })
    });
    items.collect()
}

/// Writes each new chunk once, and lists the chunks of the current file.
#[derive(Default)]
pub(super) struct Chunks {
    written: BTreeSet<Id>,
    content: Vec<DataId>,
}

impl Chunks {
    /// Returns the item if it is not a chunk.
    pub(super) fn add<T>(
        &mut self,
        writer: &mut Writer<'_>,
        item: Item<Encoded, T>,
    ) -> Result<Option<T>> {
        let (id, encoded) = match item {
            Item::Chunk(chunk) => chunk,
            Item::Known(id) => (id, None),
            Item::Other(other) => return Ok(Some(other)),
        };
        if let Some((entry, stored)) = encoded
            && self.written.insert(id)
        {
            writer.copy(entry, &stored)?;
        }
        self.content.push(id.into());
        Ok(None)
    }

    /// Ends the current file.
    pub(super) fn take(&mut self) -> Vec<DataId> {
        take(&mut self.content)
    }
}

fn write(
    blobs: &Blobs,
    items: impl Iterator<Item = Item<Encoded, Step>>,
    snapshot: &mut SnapshotFile,
) -> Result<()> {
    let (mut writer, mut summary) = (Writer::new(blobs.session), SnapshotSummary::default());
    let (mut chunks, mut new_trees) = (Chunks::default(), BTreeSet::new());
    let mut store_tree = |writer: &mut Writer<'_>, tree: Tree| {
        let json = tree.serialize().map_err(Error::other)?.0;
        let id = packs::id_of(&json);
        if !blobs.has(id, BlobType::Tree) && new_trees.insert(id) {
            writer.add(BlobType::Tree, &json)?;
        }
        Ok::<_, Error>(TreeId::from(id))
    };
    let (mut tree, mut above) = (Tree::default(), Vec::new());
    for item in items {
        match chunks.add(&mut writer, item)? {
            None => {}
            Some(Step::Leaf(mut node)) => {
                node.content = node.is_file().then(|| chunks.take());
                summary.total_files_processed += 1;
                summary.total_bytes_processed += node.meta.size;
                tree.nodes.push(*node);
            }
            Some(Step::Enter(node)) => above.push((node, take(&mut tree))),
            Some(Step::Leave) => {
                let (mut node, parent) = above.pop().expect("a directory was entered");
                let entries = std::mem::replace(&mut tree, parent);
                node.subtree = Some(store_tree(&mut writer, entries)?);
                summary.total_dirs_processed += 1;
                tree.nodes.push(*node);
            }
        }
    }
    snapshot.tree = store_tree(&mut writer, tree)?;
    summary.data_added_packed = writer.finish()?;
    snapshot.summary = Some(summary);
    Ok(())
}

struct Batch<'a, T> {
    items: Vec<Item<Vec<u8>, T>>,
    bytes: usize,
    send: &'a dyn Fn(Vec<Item<Vec<u8>, T>>),
}

impl<T> Batch<'_, T> {
    fn push(&mut self, item: Item<Vec<u8>, T>) {
        if let Item::Chunk(bytes) = &item {
            self.bytes += bytes.len();
        }
        self.items.push(item);
        if self.bytes >= BATCH_BYTES || self.items.len() >= BATCH_ITEMS {
            self.bytes = 0;
            (self.send)(take(&mut self.items));
        }
    }
}

pub(super) struct Reader<'a, T> {
    blobs: &'a Blobs,
    chunker: Chunker,
    batch: Batch<'a, T>,
    /// The blobs of zeros, by their size.
    zeros: BTreeMap<u64, Id>,
}

impl Reader<'_, Step> {
    /// Reads the only file of a snapshot.
    pub(super) fn stream(&mut self, mut node: Node, input: impl Read) -> io::Result<()> {
        node.meta.size = self.dense(input)?;
        self.push(Item::Other(Step::Leaf(Box::new(node))));
        Ok(())
    }

    /// Reads the files of a walk, except those that are the same in `previous`, the tree of the previous backup. Returns whether
    /// that tree is intact.
    pub(super) fn directory(&mut self, mut walk: Walk, previous: Option<TreeId>) -> Result<bool> {
        let mut previous = Previous::new(self.blobs, previous)?;
        while let Some(walk::Entry { path, mut node }) = walk.next() {
            self.leave_to(walk.depth() - usize::from(node.is_dir()), &mut previous);
            if node.is_dir() {
                previous.enter(&node.name())?;
                self.push(Item::Other(Step::Enter(Box::new(node))));
                continue;
            }
            if node.is_file() {
                let read = self.content(&walk, &mut node, &mut previous);
                read.map_err(|error| walk::unreadable(&path, &error))?;
            }
            self.push(Item::Other(Step::Leaf(Box::new(node))));
        }
        self.leave_to(0, &mut previous);
        Ok(previous.is_intact)
    }

    fn leave_to(&mut self, depth: usize, previous: &mut Previous<'_>) {
        while previous.depth() > depth {
            previous.leave();
            self.push(Item::Other(Step::Leave));
        }
    }

    /// Passes on the chunks of the walk's current file. The node has them already if the snapshot has left that out.
    fn content(
        &mut self,
        walk: &Walk,
        node: &mut Node,
        previous: &mut Previous<'_>,
    ) -> io::Result<()> {
        let is_stored = |id: &DataId| self.blobs.has(**id, BlobType::Data);
        if !node.content.iter().flatten().all(is_stored) {
            return Err(io::Error::other(
                "the repository has lost its data during the backup: try again",
            ));
        }
        match (node.content.take()).or_else(|| previous.content(&node.name(), &node.meta)) {
            Some(content) => self.known(&content, node.meta.size),
            None => self.file(&walk.open_file(node)?, node.meta.size)?,
        }
        Ok(())
    }
}

impl<T> Reader<'_, T> {
    pub(super) fn push(&mut self, item: Item<Vec<u8>, T>) {
        self.batch.push(item);
    }

    /// Passes on the chunks of a file of `size` bytes, which the repository has.
    pub(super) fn known(&mut self, content: &[DataId], size: u64) {
        (content.iter()).for_each(|id| self.push(Item::Known(**id)));
        self.blobs.session.advance(size);
    }

    pub(super) fn file(&mut self, file: &File, size: u64) -> io::Result<()> {
        let found = match size >= MIN_HOLES && holes(&file.metadata()?).is_some() {
            true => self
                .sparse(file, size)
                .and_then(|()| file.metadata())?
                .len(),
            false => self.dense(file.take(size + 1))?,
        };
        match found == size {
            true => Ok(()),
            false => Err(io::Error::other("its size has changed")),
        }
    }

    /// Returns the number of bytes.
    fn dense(&mut self, input: impl Read) -> io::Result<u64> {
        (self.chunker).cut(input, |chunk| self.batch.push(Item::Chunk(chunk.to_vec())))
    }

    /// Reads a file that is mostly holes. It is cut at fixed offsets, because such files are disk images and databases,
    /// whose data does not shift.
    fn sparse(&mut self, file: &File, size: u64) -> io::Result<()> {
        let block = self.blobs.repository.config().chunk_min_size() as u64;
        let mut offset = 0;
        while offset < size {
            let data = match rustix::fs::seek(file, SeekFrom::Data(offset)) {
                Err(Errno::NXIO) => size,
                found => found?.min(size),
            };
            let mut holes = [HOLE_BYTES as u64, block].into_iter();
            let hole = holes.find(|length| offset + length <= data);
            let length = hole.unwrap_or((size - offset).min(block));
            if let Some(id) = hole.and_then(|length| self.zeros.get(&length)) {
                self.batch.push(Item::Known(*id));
                self.blobs.session.advance(length);
            } else {
                let mut chunk = vec![0; length as usize];
                match hole {
                    Some(_) => drop(self.zeros.insert(length, packs::id_of(&chunk))),
                    None => file.read_exact_at(&mut chunk, offset)?,
                }
                self.batch.push(Item::Chunk(chunk));
            }
            offset += length;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::fs::{FallocateFlags, fallocate};

    /// Any other file is cut by its content, so that an insertion does not store its rest again.
    #[test]
    fn holes_are_skipped_only_if_they_are_large_and_most_of_the_file() {
        for (data, size, is_skipped) in [(1, 34, true), (1, 31, false), (40, 74, false)] {
            let file = tempfile::tempfile().unwrap();
            fallocate(&file, FallocateFlags::empty(), 0, data << 20).unwrap();
            file.set_len(size << 20).unwrap();
            let found = holes(&file.metadata().unwrap());
            assert_eq!(found.is_some(), is_skipped, "{data} of {size} MiB");
        }
    }
}
