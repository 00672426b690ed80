//! Makes a directory equal to the tree that the sender lists, and verifies it.

use super::frame::invalid;
use super::metadata::{Metadata, set_nocow};
use super::send::{stamp, walk};
use super::stack::{self, LastWrite, Level, Stack, identity, last_write};
use super::{BLOCK, Blocks, Frame, Hash, Hashed, Step, Transfer, Written, digest, fast_hash};
use rustix::fs::{Advice, AtFlags, FallocateFlags, FileType, Mode, OFlags};
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Read};
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::sync::atomic::Ordering::Relaxed;

/// The smallest hole that file systems usually store.
const ZEROS: [u8; 4096] = [0; 4096];
/// The blocks of a file after which their writeback is started: 8 MiB. Gigabytes of dirty pages would delay every other
/// sync on the disk, such as those of Raft.
const BLOCKS_PER_WRITEBACK: u32 = 128;

/// A file that was received.
#[derive(Default)]
struct Held {
    blocks: Blocks,
    last_write: LastWrite,
    /// The result of [`state_of`] after the last update. `None` unless the file then had the metadata that was sent.
    state: Option<u64>,
    /// The last pass that listed the file.
    pass: u32,
    is_inode: bool,
}

/// Applies a sender's passes to a directory. After an error, it is unusable.
pub struct Receiver {
    root: File,
    /// Has a hard link to each file whose key stands for an inode, so that the file can get other names.
    inodes: File,
    files: BTreeMap<Hash, Held>,
    pass: u32,
    /// What the passes have written.
    pub written: Written,
}

/// The frames of one pass.
struct Input<'a, R> {
    stream: &'a mut R,
    transfer: &'a Transfer,
    /// Before the last pass, a file's metadata may have been read in the middle of a change.
    is_last: bool,
}

impl<R: Read> Input<'_, R> {
    fn read(&mut self) -> io::Result<Frame> {
        loop {
            self.transfer.steps.fetch_add(1, Relaxed);
            match Frame::read(self.stream)? {
                Frame::Working => {}
                frame => return Ok(frame),
            }
        }
    }
}

pub(super) fn disturbed() -> io::Error {
    io::Error::other("another program has changed or removed its copy: try again")
}

pub(super) fn inode_name(key: &Hash) -> Vec<u8> {
    format!("{:x}", u128::from_be_bytes(*key)).into_bytes()
}

pub(super) fn remove(directory: &File, name: &[u8]) -> io::Result<()> {
    if name.is_empty() {
        return Err(invalid());
    }
    rooted::remove_tree(&rooted::proc_path(directory, name))
}

/// Creates `name` with `make`, in place of whatever has that name.
fn replace(directory: &File, name: &[u8], make: impl Fn() -> Result<(), Errno>) -> io::Result<()> {
    match make() {
        Err(Errno::EXIST) => remove(directory, name)?,
        made => return Ok(made?),
    }
    Ok(make()?)
}

pub(super) fn open(directory: &File, name: &[u8]) -> io::Result<File> {
    stack::open(directory, name)?.ok_or_else(invalid)
}

/// Removes the copy's entries that sort before `name` and that the sender has not listed. Without a name, it removes all
/// entries that are left. Returns the directory.
pub(super) fn advance<'a>(
    level: &'a mut Level<Metadata>,
    name: Option<&[u8]>,
) -> io::Result<&'a File> {
    let directory = level.directory.as_ref().ok_or_else(invalid)?;
    let is_reached = |it: &mut Vec<u8>| name.is_none_or(|name| it[..] <= *name);
    while let Some(reached) = level.left.pop_if(is_reached) {
        if name != Some(&reached[..]) {
            remove(directory, &reached)?;
        }
    }
    Ok(directory)
}

impl Receiver {
    /// Both directories must be empty, on one file system, and out of reach of other users. The caller removes `inodes`
    /// afterwards.
    pub fn new(root: File, inodes: File) -> Receiver {
        Receiver {
            root,
            inodes,
            files: BTreeMap::new(),
            pass: 0,
            written: Written::default(),
        }
    }

    /// Reads and applies one pass. Nothing is synced.
    #[cfg(test)]
    pub(crate) fn pass(
        &mut self,
        stream: &mut impl Read,
        is_last: bool,
        transfer: &Transfer,
    ) -> io::Result<()> {
        self.receive(stream, is_last, transfer)?;
        self.forget_unlisted(|_| false)
    }

    /// Applies the frames of one pass. The caller then calls [`Receiver::forget_unlisted`].
    pub fn receive(
        &mut self,
        stream: &mut impl Read,
        is_last: bool,
        transfer: &Transfer,
    ) -> io::Result<()> {
        self.pass += 1;
        let mut input = Input {
            stream,
            transfer,
            is_last,
        };
        let mut stack = Stack::new();
        let Frame::Enter { metadata, .. } = input.read()? else {
            return Err(invalid());
        };
        stack.push(b"", self.root.try_clone()?, metadata)?;
        while stack.top().is_some() {
            let frame = input.read()?;
            let name = match &frame {
                Frame::Enter { name, .. } | Frame::File { name, .. } | Frame::Link { name, .. } => {
                    name.clone()
                }
                _ => Vec::new(),
            };
            let applied = self.apply(frame, &mut stack, &mut input);
            applied.map_err(|error| stack.explain(&name, error))?;
        }
        Ok(())
    }

    /// Ends a pass by forgetting the files that it has not listed, except those that the sender has skipped.
    pub fn forget_unlisted(&mut self, is_skipped: impl Fn(&Hash) -> bool) -> io::Result<()> {
        let is_gone = |key: &Hash, held: &mut Held| held.pass != self.pass && !is_skipped(key);
        for (key, held) in self.files.extract_if(.., is_gone) {
            if held.is_inode {
                remove(&self.inodes, &inode_name(&key))?;
            }
        }
        Ok(())
    }

    /// The inode of the copy of the file with this key.
    pub fn inode_of(&self, key: &Hash) -> Option<u64> {
        Some(self.files.get(key)?.last_write.inode)
    }

    /// Fails unless the files are as the last pass has left them.
    pub fn verify(&self, step: Step<'_>) -> io::Result<()> {
        let by_inode = BTreeMap::from_iter(self.files.values().map(|it| (it.last_write.inode, it)));
        let mut unseen = BTreeSet::from_iter(by_inode.keys().copied());
        walk(&self.root, &|| false, |found| {
            step()?;
            let Some(found) = found else { return Ok(()) };
            let stat = found.stat;
            if stat.is_dir() {
                return Ok(());
            }
            let held = by_inode.get(&stat.ino());
            (held.filter(|it| it.last_write == last_write(stat))).ok_or_else(disturbed)?;
            unseen.remove(&stat.ino());
            Ok(())
        })?;
        unseen.is_empty().then_some(()).ok_or_else(|| {
            io::Error::other("another program has removed a file of the copy: try again")
        })
    }

    fn apply(
        &mut self,
        frame: Frame,
        stack: &mut Stack<Metadata>,
        input: &mut Input<'_, impl Read>,
    ) -> io::Result<()> {
        let level = stack.top().ok_or_else(invalid)?;
        match frame {
            Frame::Enter { name, metadata } => {
                let directory = enter(advance(level, Some(&name))?, &name)?;
                stack.push(&name, directory, metadata)
            }
            Frame::Leave => {
                let metadata = std::mem::take(&mut level.state);
                metadata.apply(advance(level, None)?, input.is_last)?;
                stack.pop()
            }
            Frame::File {
                name,
                key,
                is_inode,
                metadata,
            } => {
                let parent = advance(level, Some(&name))?;
                let old = self.files.remove(&key);
                let written = &mut self.written;
                let updated = match is_inode {
                    true => update(
                        &self.inodes,
                        &inode_name(&key),
                        &metadata,
                        old,
                        input,
                        written,
                    )?,
                    false => update(parent, &name, &metadata, old, input, written)?,
                };
                let held = Held {
                    pass: self.pass,
                    is_inode,
                    ..updated
                };
                self.files.insert(key, held);
                match is_inode {
                    true => link(&self.inodes, &key, parent, &name),
                    false => Ok(()),
                }
            }
            Frame::Skip(name) => advance(level, Some(&name)).map(drop),
            Frame::Link { name, key } => {
                link(&self.inodes, &key, advance(level, Some(&name))?, &name)
            }
            _ => Err(invalid()),
        }
    }
}

/// Opens a subdirectory, which is created in place of anything else of its name.
pub(super) fn enter(parent: &File, name: &[u8]) -> io::Result<File> {
    match stack::open(parent, name)? {
        Some(found) if found.metadata()?.is_dir() => Ok(found),
        _ => {
            replace(parent, name, || {
                rustix::fs::mkdirat(parent, name, Mode::RWXU)
            })?;
            open(parent, name)
        }
    }
}

/// Creates an empty file of any kind but a directory, in place of whatever has its name.
pub(super) fn create(directory: &File, name: &[u8], metadata: &Metadata) -> io::Result<()> {
    replace(directory, name, || match metadata.kind() {
        FileType::Symlink => rustix::fs::symlinkat(&metadata.link[..], directory, name),
        FileType::Directory | FileType::Unknown => Err(Errno::INVAL),
        kind => rustix::fs::mknodat(directory, name, kind, Mode::empty(), metadata.device),
    })
}

/// Links the file with this key in `inodes` into `parent`, under `name`.
pub(super) fn link(inodes: &File, key: &Hash, parent: &File, name: &[u8]) -> io::Result<()> {
    let inode = inode_name(key);
    let wanted = identity(&open(inodes, &inode)?.metadata()?);
    if let Some(found) = stack::open(parent, name)?
        && identity(&found.metadata()?) == wanted
    {
        return Ok(());
    }
    let make = || rustix::fs::linkat(inodes, &inode[..], parent, name, AtFlags::empty());
    replace(parent, name, make)
}

/// A hash that changes when a file of the copy does, or when the metadata that it should have does.
fn state_of(stat: &std::fs::Metadata, metadata: &Metadata) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((stamp(stat), metadata))
}

/// Creates a file, or updates the one that an earlier pass has left.
fn update(
    directory: &File,
    name: &[u8],
    metadata: &Metadata,
    old: Option<Held>,
    input: &mut Input<'_, impl Read>,
    written: &mut Written,
) -> io::Result<Held> {
    let is_new = old.is_none();
    if is_new {
        create(directory, name, metadata)?;
    }
    let file = stack::open(directory, name)?.ok_or_else(disturbed)?;
    let stat = file.metadata()?;
    if old
        .as_ref()
        .is_some_and(|it| it.last_write != last_write(&stat))
    {
        return Err(disturbed());
    }
    let mut held = old.unwrap_or_default();
    if FileType::from_raw_mode(stat.mode()) != metadata.kind() {
        return Err(invalid());
    }
    if stat.is_file() {
        let first = input.read()?;
        if held.state == Some(state_of(&stat, metadata))
            && matches!(first, Frame::End(sent) if sent == digest(&held.blocks))
        {
            return Ok(held);
        }
        let content = stack::reopen(&file, OFlags::RDWR)?;
        if is_new {
            set_nocow(&content, metadata.is_nocow())?;
        }
        let mut changes = |range| written.add(stat.ino(), range);
        if is_new || stat.len() != metadata.size {
            changes(stat.len().min(metadata.size)..u64::MAX);
            content.set_len(metadata.size)?;
        }
        held.blocks = receive_blocks(&content, metadata.size, held.blocks, first, input, changes)?;
    }
    metadata.apply(&file, input.is_last)?;
    let stat = file.metadata()?;
    held.last_write = last_write(&stat);
    held.state = (Metadata::of(&file, &stat)? == *metadata).then(|| state_of(&stat, metadata));
    Ok(held)
}

/// Applies the changed blocks from the frame `first` on, and compares the whole content with the sender's digest.
fn receive_blocks(
    file: &File,
    size: u64,
    old: Blocks,
    first: Frame,
    input: &mut Input<'_, impl Read>,
    mut changes: impl FnMut(std::ops::Range<u64>),
) -> io::Result<Blocks> {
    let mut blocks: BTreeMap<u64, Hash> = old.into_iter().map(|it| (it.number, it.hash)).collect();
    let (mut written, mut flushed) = (0_u32, 0);
    let mut range = |number: u64| {
        let offset = number.checked_mul(BLOCK).ok_or_else(invalid)?;
        let length = size.saturating_sub(offset).min(BLOCK);
        changes(offset..offset + length);
        io::Result::Ok((offset, length))
    };
    let mut first = Some(first);
    let expected = loop {
        match first.take().map_or_else(|| input.read(), Ok)? {
            Frame::Block {
                number,
                is_sparse,
                mut data,
            } => {
                let (offset, length) = range(number)?;
                if length == 0 || length != data.len() as u64 {
                    return Err(invalid());
                }
                if is_sparse && blocks.contains_key(&number) {
                    punch(file, offset, length)?;
                }
                write(file, offset, &data, is_sparse)?;
                file.read_exact_at(&mut data, offset)?;
                blocks.insert(number, fast_hash(&data));
                input.transfer.bytes.fetch_add(length, Relaxed);
                written += 1;
                if written.is_multiple_of(BLOCKS_PER_WRITEBACK) {
                    // This advice starts the writeback. The final sync reports its errors.
                    let length = NonZeroU64::new(offset.saturating_sub(flushed));
                    let _ = rustix::fs::fadvise(file, flushed, length, Advice::DontNeed);
                    flushed = offset;
                }
            }
            Frame::Hole(number) => {
                let (offset, length) = range(number)?;
                if blocks.remove(&number).is_some() && length > 0 {
                    punch(file, offset, length)?;
                }
            }
            Frame::End(digest) => break digest,
            _ => return Err(invalid()),
        }
    };
    let blocks: Blocks = blocks
        .into_iter()
        .map(|(number, hash)| Hashed { number, hash })
        .collect();
    if digest(&blocks) != expected {
        return Err(io::Error::other("the copy differs from the source"));
    }
    Ok(blocks)
}

fn write(file: &File, offset: u64, data: &[u8], is_sparse: bool) -> io::Result<()> {
    if !is_sparse {
        return file.write_all_at(data, offset);
    }
    let pages = (offset..)
        .step_by(ZEROS.len())
        .zip(data.chunks(ZEROS.len()));
    let mut filled = pages.filter(|(_, page)| **page != ZEROS[..page.len()]);
    filled.try_for_each(|(offset, page)| file.write_all_at(page, offset))
}

/// Turns the block at `offset`, which has `length` bytes, into a hole.
fn punch(file: &File, offset: u64, length: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match rustix::fs::fallocate(file, flags, offset, BLOCK) {
        Err(Errno::NOTSUP) => file.write_all_at(&vec![0; length as usize], offset),
        punched => Ok(punched?),
    }
}
