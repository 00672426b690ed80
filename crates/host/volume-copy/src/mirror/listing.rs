//! A listing describes trees without their content. It has the frames of one pass for each tree, but a regular file
//! continues with the number of its chunks, and the number and digest of each. A key names a file with all its hard links.

use super::chunk::CHUNK;
use super::frame::{Fields, invalid};
use super::metadata::Metadata;
use super::receive::{advance, create, enter, inode_name, link, open};
use super::stack::Stack;
use super::{Frame, Hash, Hashed, Step, hash};
use rustix::fs::FileType;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;

/// The most bytes of a listing: about 3 million files, or 16 TiB. It bounds the memory of both sides.
const MAX_BYTES: u64 = 512 << 20;
/// The most bytes of a move's listing: over 20 million files. It is higher, because a move needs that memory only once.
const MAX_MOVE_BYTES: u64 = 4 << 30;
/// The bytes of a chunk's entry in a listing: its number, the length of its digest, and the digest.
const CHUNK_ENTRY: usize = 2 * size_of::<u64>() + size_of::<Hash>();
/// The most names of one file. ext4 allows 65,000, and a standby needs one for itself.
const MAX_NAMES: u32 = 64_999;
/// Times that differ only in these bits of their seconds, which span half a year, count as equal in [`try_metadata`].
const SIMILAR_SECONDS: i64 = (1 << 24) - 1;

/// The most bytes of a path that a message shows.
const SHOWN_BYTES: usize = 200;

/// A regular file.
pub struct Listed {
    pub(crate) key: Hash,
    pub(crate) size: u64,
    /// The modification time, in seconds and nanoseconds.
    pub(crate) modified: (i64, i64),
    pub(crate) is_nocow: bool,
    /// The numbers and digests of the chunks that are not holes, in order.
    pub(crate) chunks: Vec<Hashed>,
}

impl Listed {
    pub(crate) fn digest(&self, number: u64) -> Option<Hash> {
        let position = self
            .chunks
            .binary_search_by_key(&number, |it| it.number)
            .ok()?;
        Some(self.chunks[position].hash)
    }
}

/// Selects the limit for the size of a listing.
#[derive(Clone, Copy)]
pub enum Limit {
    /// That of a standby copy.
    Standby,
    /// That of a move.
    Move,
}

impl Limit {
    /// Refuses a listing of this many bytes if it is too large.
    pub fn check(self, bytes: u64) -> io::Result<()> {
        match self {
            Limit::Standby if bytes > MAX_BYTES => Err(io::Error::other(
                "the volumes have too many files for a standby copy: use backups instead",
            )),
            Limit::Move if bytes > MAX_MOVE_BYTES => Err(io::Error::other(
                "the volume has too many files for a move: export it, and import it on the other node",
            )),
            _ => Ok(()),
        }
    }
}

/// One entry of a listing.
struct Item {
    frame: Frame,
    /// Present if the frame is that of a regular file.
    file: Option<Listed>,
}

fn next(listing: &mut &[u8]) -> io::Result<Item> {
    let frame = Frame::read(listing)?;
    let (key, size, modified, is_nocow) = match &frame {
        Frame::File { key, metadata, .. } if metadata.kind() == FileType::RegularFile => {
            (*key, metadata.size, metadata.modified, metadata.is_nocow())
        }
        _ => return Ok(Item { frame, file: None }),
    };
    i64::try_from(size).map_err(|_| invalid())?;
    let (mut fields, mut chunks, mut lowest) = (Fields(listing), Vec::new(), 0);
    for _ in 0..fields.number()? {
        let number = fields.number()?;
        if !(lowest..size.div_ceil(CHUNK)).contains(&number) {
            return Err(invalid());
        }
        chunks.push(Hashed {
            number,
            hash: fields.hash()?,
        });
        lowest = number + 1;
    }
    Ok(Item {
        frame,
        file: Some(Listed {
            key,
            size,
            modified,
            is_nocow,
            chunks,
        }),
    })
}

/// The regular files of all trees.
pub(crate) fn files(mut listing: &[u8]) -> io::Result<Vec<Listed>> {
    let mut files = Vec::new();
    while !listing.is_empty() {
        files.extend(next(&mut listing)?.file);
    }
    Ok(files)
}

/// Replaces the digests of these chunks, which are given by key and number.
pub(crate) fn amend(listing: &mut [u8], digests: &BTreeMap<(Hash, u64), Hash>) -> io::Result<()> {
    let mut end = 0;
    while end < listing.len() {
        let mut rest = &listing[end..];
        let file = next(&mut rest)?.file;
        end = listing.len() - rest.len();
        let Some(file) = file else { continue };
        let entries = listing[..end].rchunks_exact_mut(CHUNK_ENTRY);
        for (Hashed { number, .. }, entry) in file.chunks.iter().rev().zip(entries) {
            if let Some(digest) = digests.get(&(file.key, *number)) {
                entry[CHUNK_ENTRY - size_of::<Hash>()..].copy_from_slice(digest);
            }
        }
    }
    Ok(())
}

/// The end of a file's first path in its tree, for a message.
pub(crate) fn path_of(mut listing: &[u8], wanted: &Hash) -> io::Result<String> {
    let mut names = Vec::new();
    loop {
        match next(&mut listing)?.frame {
            Frame::Enter { name, .. } => names.push(name),
            Frame::Leave => drop(names.pop()),
            Frame::File { name, key, .. } if key == *wanted => {
                names.push(name);
                let path = names.join(&b'/');
                let hidden = path.len().saturating_sub(SHOWN_BYTES);
                let dots = if hidden > 0 { "..." } else { "" };
                let shown = String::from_utf8_lossy(&path[hidden..]);
                return Ok(format!("{dots}{}", shown.escape_debug()));
            }
            _ => {}
        }
    }
}

/// Fails unless [`build`] can make `trees` trees from the listing on the file system of `scratch`. Without `is_still`, metadata
/// may have been read in the middle of a change, so the file system need not store it exactly.
pub(crate) fn check(
    mut listing: &[u8],
    trees: usize,
    is_still: bool,
    scratch: &File,
    step: Step<'_>,
) -> io::Result<()> {
    // For each key, its tree and the number of its names.
    let (mut keys, mut tried) = (BTreeMap::new(), BTreeSet::new());
    for tree in 0..trees {
        let Frame::Enter { metadata, .. } = next(&mut listing)?.frame else {
            return Err(invalid());
        };
        try_metadata(metadata, true, is_still, scratch, &mut tried)?;
        // The latest name in each open directory.
        let mut levels = vec![Vec::new()];
        while let Some(previous) = levels.pop() {
            step()?;
            let (name, metadata, is_directory) = match next(&mut listing)?.frame {
                Frame::Leave => continue,
                Frame::Enter { name, metadata } => (name, Some(metadata), true),
                Frame::File {
                    name,
                    key,
                    metadata,
                    ..
                } if keys.insert(key, (tree, 1)).is_none() => (name, Some(metadata), false),
                Frame::Link { name, key } => {
                    let (_, names) = keys
                        .get_mut(&key)
                        .filter(|(own_tree, _)| *own_tree == tree)
                        .ok_or_else(invalid)?;
                    *names += 1;
                    if *names > MAX_NAMES {
                        return Err(explain(&name, io::ErrorKind::TooManyLinks.into()));
                    }
                    (name, None, false)
                }
                _ => return Err(invalid()),
            };
            if name <= previous || name.contains(&0) {
                return Err(invalid());
            }
            if let Some(metadata) = metadata {
                let kept = try_metadata(metadata, is_directory, is_still, scratch, &mut tried);
                kept.map_err(|error| explain(&name, error))?;
            }
            levels.push(name);
            levels.extend(is_directory.then(Vec::new));
        }
    }
    listing.is_empty().then_some(()).ok_or_else(invalid)
}

fn explain(name: &[u8], error: io::Error) -> io::Error {
    io::Error::other(format!(
        "the copy's host cannot store the file {}: {error}",
        name.escape_ascii()
    ))
}

/// Tests whether the file system can store this metadata, by giving it to an empty file. Metadata that is similar to some in
/// `tried` is skipped.
fn try_metadata(
    mut metadata: Metadata,
    is_directory: bool,
    verifies: bool,
    scratch: &File,
    tried: &mut BTreeSet<Hash>,
) -> io::Result<()> {
    const NAME: &[u8] = b"trial";
    if metadata.kind() == FileType::RegularFile {
        metadata.size = 0;
    }
    let mut similar = metadata.clone();
    for (seconds, nanoseconds) in [&mut similar.modified, &mut similar.accessed] {
        // Times at the edge of a span are tried exactly, because a file system drops the nanoseconds at the limits of its
        // range.
        if (1..SIMILAR_SECONDS).contains(&(*seconds & SIMILAR_SECONDS))
            && (1..1_000_000_000).contains(nanoseconds)
        {
            (*seconds, *nanoseconds) = (*seconds & !SIMILAR_SECONDS | 1, 1);
        }
    }
    let mut bytes = vec![u8::from(is_directory)];
    super::frame::put_metadata(&mut bytes, &similar)?;
    if !tried.insert(hash(&[&bytes])) {
        return Ok(());
    }
    let file = match is_directory {
        true => enter(scratch, NAME)?,
        false => create(scratch, NAME, &metadata).and_then(|()| open(scratch, NAME))?,
    };
    let kept = metadata.apply(&file, verifies);
    kept.and(super::receive::remove(scratch, NAME))
}

/// Makes the next tree of a listing in the empty directory `root`, of hard links to files in `store`. `stored` has the
/// names there of the regular files, by key. Files of other kinds are created in `scratch`. With `salvages`,
/// a regular file that is not in `stored` is left out, and the others may have any size.
pub(crate) fn build(
    listing: &mut &[u8],
    root: File,
    store: &File,
    stored: &BTreeMap<Hash, Hash>,
    scratch: &File,
    salvages: bool,
    step: Step<'_>,
) -> io::Result<()> {
    let Frame::Enter { metadata, .. } = next(listing)?.frame else {
        return Err(invalid());
    };
    let place = |key| {
        stored
            .get(&key)
            .map_or((scratch, key), |name| (store, *name))
    };
    let (mut stack, mut lost) = (Stack::new(), BTreeSet::new());
    stack.push(b"", root, metadata)?;
    while let Some(level) = stack.top() {
        step()?;
        let (name, key, metadata) = match next(listing)?.frame {
            Frame::Enter { name, metadata } => {
                let directory = enter(advance(level, None)?, &name)?;
                stack.push(&name, directory, metadata)?;
                continue;
            }
            Frame::Leave => {
                std::mem::take(&mut level.state).apply(advance(level, None)?, true)?;
                stack.pop()?;
                continue;
            }
            Frame::File {
                name,
                key,
                metadata,
                ..
            } => (name, key, Some(metadata)),
            Frame::Link { name, key } => (name, key, None),
            _ => return Err(invalid()),
        };
        let is_regular = metadata
            .as_ref()
            .is_some_and(|it| it.kind() == FileType::RegularFile);
        if salvages && is_regular && !stored.contains_key(&key) {
            lost.insert(key);
        }
        if lost.contains(&key) {
            continue;
        }
        let (directory, key) = place(key);
        let prepared = metadata.map_or(Ok(()), |mut metadata| {
            if !is_regular {
                create(directory, &inode_name(&key), &metadata)?;
            }
            let file = open(directory, &inode_name(&key))?;
            if salvages && is_regular {
                metadata.size = file.metadata()?.len();
            }
            metadata.apply(&file, true)
        });
        let linked = prepared.and_then(|()| link(directory, &key, advance(level, None)?, &name));
        linked.map_err(|error| stack.explain(&name, error))?;
    }
    Ok(())
}
