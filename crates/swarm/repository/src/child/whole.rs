//! Stores a whole copy of a volume, or a stream. One thread reads and cuts, several hash and encode, and one writes.
//!
//! rustic_core's archiver is not used, because it computes the tables of its rolling hash for each file, hashes a large file
//! on one thread, and reads every zero of a hole.

use super::blobs::Blobs;
use super::chunks::Chunker;
use super::packs::{self, Writer};
use super::walk::{self, Walk};
use crate::{Error, ErrorKind, Result};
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

/// A part of the snapshot's tree. `C` is a chunk: first its bytes, and then its [`Encoded`] form.
enum Item<C> {
    Chunk(C),
    /// A chunk that is stored already, or by an earlier item.
    Known(Id),
    /// Anything but a directory. A file's chunks come before it.
    Leaf(Box<Node>),
    Enter(Box<Node>),
    Leave,
}

/// A chunk's ID, with its entry and its encrypted bytes unless the repository has it.
type Encoded = (Id, Option<(packs::Entry, Vec<u8>)>);

/// Gives the snapshot the tree of what `read` reads, and returns what that returns. A failure ends the process, because the
/// reading may be blocked.
pub(super) fn store<T: Send>(
    blobs: &Blobs,
    snapshot: &mut SnapshotFile,
    read: impl FnOnce(&mut Reader<'_>) -> Result<T> + Send,
) -> T {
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
        let items = (encoded.into_iter()).flat_map(|it| it.join().expect("a panic aborts"));
        session.or_fail(write(blobs, items, snapshot));
        reading.join().expect("a panic aborts")
    })
}

fn encode(blobs: &Blobs, batch: Vec<Item<Vec<u8>>>) -> Result<Vec<Item<Encoded>>> {
    let mut encoder = packs::Encoder::new()?;
    let items = batch.into_iter().map(|item| {
        Ok(match item {
            Item::Chunk(bytes) => {
                let (id, kind) = (packs::id_of(&bytes), BlobType::Data);
                let encoded =
                    (!blobs.has(id, kind)).then(|| encoder.encode(blobs.session, kind, id, &bytes));
                blobs.session.advance(bytes.len() as u64);
                Item::Chunk((id, encoded.transpose()?))
            }
            Item::Known(id) => Item::Known(id),
            Item::Leaf(node) => Item::Leaf(node),
            Item::Enter(node) => Item::Enter(node),
            Item::Leave => Item::Leave,
        })
    });
    items.collect()
}

fn write(
    blobs: &Blobs,
    items: impl Iterator<Item = Item<Encoded>>,
    snapshot: &mut SnapshotFile,
) -> Result<()> {
    let (mut writer, mut summary) = (Writer::new(blobs.session), SnapshotSummary::default());
    let (mut new_data, mut new_trees) = (BTreeSet::new(), BTreeSet::new());
    let mut store_tree = |writer: &mut Writer<'_>, tree: Tree| {
        let json = tree.serialize().map_err(Error::other)?.0;
        let id = packs::id_of(&json);
        if !blobs.has(id, BlobType::Tree) && new_trees.insert(id) {
            writer.add(BlobType::Tree, &json)?;
        }
        Ok::<_, Error>(TreeId::from(id))
    };
    let (mut content, mut tree, mut above) = (Vec::new(), Tree::default(), Vec::new());
    for item in items {
        match item {
            Item::Chunk((id, encoded)) => {
                if let Some((entry, stored)) = encoded
                    && new_data.insert(id)
                {
                    writer.copy(entry, &stored)?;
                }
                content.push(DataId::from(id));
            }
            Item::Known(id) => content.push(id.into()),
            Item::Leaf(mut node) => {
                node.content = node.is_file().then(|| take(&mut content));
                summary.total_files_processed += 1;
                summary.total_bytes_processed += node.meta.size;
                tree.nodes.push(*node);
            }
            Item::Enter(node) => above.push((node, take(&mut tree))),
            Item::Leave => {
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

struct Batch<'a> {
    items: Vec<Item<Vec<u8>>>,
    bytes: usize,
    send: &'a dyn Fn(Vec<Item<Vec<u8>>>),
}

impl Batch<'_> {
    fn push(&mut self, item: Item<Vec<u8>>) {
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

pub(super) struct Reader<'a> {
    blobs: &'a Blobs,
    chunker: Chunker,
    batch: Batch<'a>,
    /// The blobs of zeros, by their size.
    zeros: BTreeMap<u64, Id>,
}

impl Reader<'_> {
    /// Reads the only file of a snapshot.
    pub(super) fn stream(&mut self, mut node: Node, input: impl Read) -> io::Result<()> {
        node.meta.size = self.dense(input)?;
        self.batch.push(Item::Leaf(Box::new(node)));
        Ok(())
    }

    /// Reads the files of a walk, except those that are the same in `previous`, the tree of the previous backup. Returns whether
    /// that tree is intact.
    pub(super) fn directory(&mut self, mut walk: Walk, previous: Option<TreeId>) -> Result<bool> {
        let (blobs, mut is_intact) = (self.blobs, true);
        let mut entries = |id: Option<TreeId>| {
            let nodes = match id.map(|id| blobs.tree(Some(id))).transpose() {
                Err(error) if error.kind == ErrorKind::Damaged => {
                    is_intact = false;
                    Vec::new()
                }
                tree => tree?.unwrap_or_default().nodes,
            };
            let named = nodes.into_iter().map(|node| (node.name.clone(), node));
            Ok::<_, Error>(BTreeMap::from_iter(named))
        };
        // The previous entries of the snapshot's top, and of each open directory.
        let mut earlier = vec![entries(previous)?];
        while let Some(walk::Entry { path, node }) = walk.next() {
            let depth = walk.depth() - usize::from(node.is_dir());
            (earlier.drain(depth + 1..)).for_each(|_| self.batch.push(Item::Leave));
            let old = earlier[depth].remove(&node.name);
            if node.is_dir() {
                earlier.push(entries(old.and_then(|old| old.subtree))?);
                self.batch.push(Item::Enter(Box::new(node)));
                continue;
            }
            if node.is_file() && !self.reuse(&node, old) {
                let read = (walk.open_file(&node)).and_then(|it| self.file(&it, node.meta.size));
                read.map_err(|error| walk::unreadable(&path, &error))?;
            }
            self.batch.push(Item::Leaf(Box::new(node)));
        }
        (earlier.drain(1..)).for_each(|_| self.batch.push(Item::Leave));
        Ok(is_intact)
    }

    /// Takes the chunks of `old`, if it is the same file, unchanged, and the repository still has all of them.
    fn reuse(&mut self, node: &Node, old: Option<Node>) -> bool {
        let facts = |it: &Node| (it.meta.size, it.meta.mtime, it.meta.ctime, it.meta.inode);
        let same = old.filter(|old| old.is_file() && facts(old) == facts(node));
        let Some(content) = same.and_then(|old| old.content) else {
            return false;
        };
        if !(content.iter()).all(|id| self.blobs.has(**id, BlobType::Data)) {
            return false;
        }
        (content.iter()).for_each(|id| self.batch.push(Item::Known(**id)));
        self.blobs.session.advance(node.meta.size);
        true
    }

    fn file(&mut self, file: &File, size: u64) -> io::Result<()> {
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
