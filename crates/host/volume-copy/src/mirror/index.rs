//! The [listing](super::listing) and the hashes of a local mirror. Only what was written since the last index is read.

use super::chunk::{self, CHUNK, PAGE, PAGES};
use super::frame::put;
use super::metadata::Metadata;
use super::receive::open;
use super::send::{Found, LARGE, seek, walk};
use super::{Frame, Hash, Step, extents, hash, identity, listing, stack};
use rustix::fs::{Advice, OFlags, SeekFrom};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use volume_fs::changes::{self, BlockSet};

/// The chunks whose changed pages are requested ahead of their turn, so that the disk reads several at once.
const READ_AHEAD: usize = 32;

/// Where a file may have changed.
#[derive(Clone, Default)]
struct Dirty {
    /// The changed pages of each chunk, as a set of bits.
    pages: BTreeMap<u64, u64>,
    /// This chunk and all later ones have changed entirely.
    from: Option<u64>,
}

/// What was written to a mirror, by inode. By default, nothing is recorded.
#[derive(Default)]
pub struct Written(Option<BTreeMap<u64, Dirty>>);

/// The chunks of a file that are not holes, in order.
pub(super) type Chunks = Arc<[HashedChunk]>;

#[derive(Clone, Default)]
pub(super) struct HashedChunk {
    number: u64,
    digest: Hash,
    /// The hashes of the chunk's pages, after [`chunk::trim`].
    hashes: Arc<[Hash]>,
}

/// The name of a directory or a regular file.
struct Name {
    /// The position of its directory in [`Index::names`].
    parent: usize,
    bytes: Vec<u8>,
}

struct Indexed {
    /// The file's position in [`Index::names`].
    name: usize,
    inode: u64,
    size: u64,
    chunks: Chunks,
}

/// The listing of one tree, with the hashes of its files.
pub struct Index {
    root: File,
    /// The directories and regular files. The first is the root.
    names: Vec<Name>,
    /// The regular files by key.
    files: BTreeMap<Hash, Indexed>,
    /// The tree's [listing](super::listing).
    pub listing: Vec<u8>,
    /// The size of the tree's files without their holes.
    pub bytes: u64,
}

/// Where the hashes of unchanged pages come from.
#[derive(Clone, Copy)]
pub enum Basis<'a> {
    /// All pages are read.
    None,
    /// The previous index of this mirror, and all that was written since.
    Earlier(&'a Index, &'a Written),
    /// The current index of another mirror. Both were made by reflinks, so they are equal where they share extents.
    Clone(&'a Index),
}

impl Dirty {
    fn add(&mut self, range: Range<u64>) {
        // The rest of a file is not listed page by page, because it may be a hole of any length.
        if range.end == u64::MAX {
            // The earlier pages of that chunk keep their hashes. Hashing them again would accept damage to them as the volume's
            // content.
            let next = range.start.div_ceil(CHUNK);
            if range.start < next * CHUNK {
                self.add(range.start..next * CHUNK);
            }
            self.from = Some(self.from.unwrap_or(u64::MAX).min(next));
        } else if self.from.is_none_or(|from| range.start / CHUNK < from) {
            for page in range.start / PAGE..range.end.div_ceil(PAGE) {
                *self.pages.entry(page / PAGES as u64).or_default() |= 1 << (page % PAGES as u64);
            }
        }
    }
}

impl Written {
    /// Records a write to a file. A range that ends at `u64::MAX` stands for the rest of the file.
    pub(super) fn add(&mut self, inode: u64, range: Range<u64>) {
        if let Some(files) = &mut self.0 {
            files.entry(inode).or_default().add(range);
        }
    }

    /// Returns what was recorded, and records from now on.
    pub fn restart(&mut self) -> Written {
        Written(self.0.replace(BTreeMap::new()))
    }
}

impl Index {
    /// Indexes a tree. Nothing may write to the tree meanwhile.
    pub fn new(volume: &str, root: &File, basis: Basis<'_>, step: Step<'_>) -> io::Result<Index> {
        let mut earlier = BTreeMap::new();
        if let Basis::Earlier(index, _) = basis {
            earlier.extend(index.files.values().map(|it| (it.inode, it)));
        }
        let key_of = |found: &Found<'_>| hash(&[&found.path, volume.as_bytes()]);
        let chunks_of = |found: &Found<'_>, key: &Hash| {
            let (inode, size) = (found.stat.ino(), found.stat.len());
            let mut dirty = Dirty::default();
            let old = match basis {
                Basis::Earlier(_, Written(Some(written))) => {
                    dirty = written.get(&inode).cloned().unwrap_or_default();
                    earlier.get(&inode).copied()
                }
                Basis::Clone(other) if size >= LARGE && other.files.contains_key(key) => {
                    let ours = stack::reopen(found.file, OFlags::RDONLY)?;
                    let ranges = extents::differences(&ours, &other.open(key)?, size)?;
                    ranges.into_iter().for_each(|range| dirty.add(range));
                    other.files.get(key)
                }
                _ => None,
            };
            refresh(found, old.map(|it| (it.size, &it.chunks)), dirty, step)
        };
        Index::list(root, true, listing::Limit::Standby, step, key_of, chunks_of)
    }

    /// Lists a tree. With `is_still`, a change during the listing is an error. `chunks_of` is called for each regular file,
    /// with its key.
    pub(super) fn list(
        root: &File,
        is_still: bool,
        limit: listing::Limit,
        step: Step<'_>,
        key_of: impl Fn(&Found<'_>) -> Hash,
        mut chunks_of: impl FnMut(&Found<'_>, &Hash) -> io::Result<Chunks>,
    ) -> io::Result<Index> {
        let (mut names, mut files, mut out) = (Vec::new(), BTreeMap::new(), Vec::new());
        let (mut parents, mut keys, mut bytes) = (Vec::new(), BTreeMap::new(), 0);
        walk(root, &|| is_still, |found| {
            step()?;
            let Some(found) = found else {
                parents.pop();
                return Frame::Leave.write(&mut out);
            };
            let (name, stat) = (found.name.to_vec(), found.stat);
            let (inode, size) = (stat.ino(), stat.len());
            let (metadata, place) = (Metadata::of(found.file, stat)?, names.len());
            if stat.is_dir() || stat.is_file() {
                names.push(Name {
                    parent: parents.last().copied().unwrap_or(0),
                    bytes: name.clone(),
                });
            }
            if stat.is_dir() {
                parents.push(place);
                return Frame::Enter { name, metadata }.write(&mut out);
            }
            if let Some(&key) = keys.get(&identity(stat)) {
                return Frame::Link { name, key }.write(&mut out);
            }
            let key = key_of(&found);
            keys.insert(identity(stat), key);
            Frame::File {
                name,
                key,
                is_inode: false,
                metadata,
            }
            .write(&mut out)?;
            if !stat.is_file() {
                return Ok(());
            }
            let chunks = chunks_of(&found, &key)?;
            put(&mut out, &[chunks.len() as u64], &[])?;
            let mut pages = 0;
            for HashedChunk {
                number,
                digest,
                hashes,
            } in &*chunks
            {
                put(&mut out, &[*number], &[digest])?;
                pages += hashes.iter().filter(|it| **it != chunk::HOLE).count() as u64;
            }
            bytes += size.min(pages * PAGE);
            files.insert(
                key,
                Indexed {
                    name: place,
                    inode,
                    size,
                    chunks,
                },
            );
            limit.check(out.len() as u64)
        })?;
        Ok(Index {
            root: root.try_clone()?,
            names,
            files,
            listing: out,
            bytes,
        })
    }

    /// The size of a file, and the hashes of one of its chunks.
    pub(crate) fn chunk(&self, key: &Hash, number: u64) -> Option<(u64, chunk::Hashes)> {
        let file = self.files.get(key)?;
        let position = file
            .chunks
            .binary_search_by_key(&number, |it| it.number)
            .ok()?;
        Some((file.size, chunk::pad(&file.chunks[position].hashes)))
    }

    /// Opens the regular file with this key, by its path. If the tree has changed since the index, that may be another file.
    pub(crate) fn open(&self, key: &Hash) -> io::Result<File> {
        let (mut place, mut path) = (self.files.get(key).map_or(0, |it| it.name), Vec::new());
        while place != 0 {
            path.push(&self.names[place].bytes);
            place = self.names[place].parent;
        }
        let file = path
            .iter()
            .try_rfold(self.root.try_clone()?, |at, name| open(&at, name))?;
        match file.metadata()?.is_file() {
            true => stack::reopen(&file, OFlags::RDONLY),
            false => Err(io::ErrorKind::NotFound.into()),
        }
    }
}

/// Reads all of a file, and returns its chunks.
pub(super) fn read_chunks(found: &Found<'_>, step: Step<'_>) -> io::Result<Chunks> {
    refresh(found, None, Dirty::default(), step)
}

/// Returns a file's chunks, and reads only the `written` blocks. `old` has the file's size and chunks from before those writes.
pub(super) fn update_chunks(
    found: &Found<'_>,
    old: (u64, &Chunks),
    written: &BlockSet,
    step: Step<'_>,
) -> io::Result<Chunks> {
    let (mut dirty, size) = (Dirty::default(), found.stat.len());
    for blocks in written.ranges() {
        let [start, end] = [blocks.start, blocks.end].map(|it| it.saturating_mul(changes::BLOCK));
        dirty.add(start.min(size)..if end < size { end } else { u64::MAX });
    }
    refresh(found, Some(old), dirty, step)
}

/// Returns a file's chunks. It hashes the `dirty` pages, and takes the others from `old`, which has the earlier size and
/// chunks.
fn refresh(
    found: &Found<'_>,
    old: Option<(u64, &Chunks)>,
    mut dirty: Dirty,
    step: Step<'_>,
) -> io::Result<Chunks> {
    let size = found.stat.len();
    match old {
        None => dirty.add(0..u64::MAX),
        Some((old, _)) if old != size => dirty.add(old.min(size)..u64::MAX),
        Some((_, chunks)) if dirty.pages.is_empty() && dirty.from.is_none() => {
            return Ok(Arc::clone(chunks));
        }
        Some(_) => {}
    }
    let file = stack::reopen(found.file, OFlags::RDONLY)?;
    let mut next = dirty.from.unwrap_or(size.div_ceil(CHUNK));
    let kept = old
        .iter()
        .flat_map(|(_, chunks)| chunks.iter())
        .filter(|it| it.number < next);
    let mut chunks = BTreeMap::from_iter(kept.map(|it| (it.number, it.clone())));
    // A live file may have grown beyond `size`.
    while let Some(data) =
        seek(&file, SeekFrom::Data(size.min(next * CHUNK)))?.filter(|it| *it < size)
    {
        dirty.pages.insert(data / CHUNK, u64::MAX);
        next = data / CHUNK + 1;
    }
    for batch in Vec::from_iter(dirty.pages).chunks(READ_AHEAD) {
        for &(number, pages) in batch.iter().filter(|(_, pages)| *pages != u64::MAX) {
            for page in (0..PAGES).filter(|page| pages >> page & 1 == 1) {
                let (offset, _) = chunk::locate(number, page, size);
                // This is only advice.
                let _ = rustix::fs::fadvise(&file, offset, NonZeroU64::new(PAGE), Advice::WillNeed);
            }
        }
        for &(number, pages) in batch {
            step()?;
            let mut hashes = chunk::pad(&chunks.remove(&number).unwrap_or_default().hashes);
            chunk::rehash(&file, size, number, pages, &mut hashes)?;
            let hashes = chunk::trim(&hashes);
            if !hashes.is_empty() {
                chunks.insert(
                    number,
                    HashedChunk {
                        number,
                        digest: chunk::digest(hashes),
                        hashes: hashes.into(),
                    },
                );
            }
        }
    }
    Ok(chunks.into_values().collect())
}
