//! Mirrors a tree within one file system by reflinks, which copy no data.

use super::extents::{Piece, Update};
use super::in_flight::unnamed;
use super::metadata::Metadata;
use super::receive::{advance, create, enter, inode_name, link, open, remove};
use super::send::{Found, LARGE, are_writers_paused, is_settled, stamp, walk};
use super::stack::{self, LastWrite, Stack, last_write};
use super::{Hash, Step, Written, frame::invalid, hash};
use rustix::fs::{IFlags, OFlags, ioctl_ficlone, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Instant, SystemTime};

/// Gives the second file, which is empty, the content of the first.
pub(super) type Fill = fn(&File, &File) -> io::Result<()>;

/// A file that was cloned.
#[derive(Default)]
struct Cloned {
    /// The source's [`stamp`] when it was cloned, or 0 if a later write might leave that stamp unchanged.
    stamp: u64,
    /// The state of the clone after it was last written, which shows whether another program has changed it.
    last_write: Option<LastWrite>,
    /// The last pass that found the file.
    pass: u32,
    is_inode: bool,
    is_large: bool,
    pieces: Option<Vec<Piece>>,
}

/// Keeps a copy of a tree up to date by reflinks. After an error, it is unusable.
pub struct Cloner {
    root: File,
    /// Has a hard link to each file that is large or has several names.
    inodes: File,
    files: BTreeMap<Hash, Cloned>,
    pass: u32,
    pub(super) fill: Fill,
    /// From this size in bytes, only the changed ranges of a file are cloned.
    pub(super) large: u64,
    /// See [`are_writers_paused`].
    pub resumes_at: Option<Instant>,
    /// What the passes have written.
    pub written: Written,
}

/// Copies the flag `NOCOW` to the empty file `to`. Btrfs shares data only between files that agree in this flag, which is often
/// set for databases.
fn copy_nocow(from: &File, to: &File) -> io::Result<()> {
    let flags = ioctl_getflags(to)?;
    if (flags ^ ioctl_getflags(from)?).contains(IFlags::NOCOW) {
        ioctl_setflags(to, flags ^ IFlags::NOCOW)?;
    }
    Ok(())
}

fn reflink(from: &File, to: &File) -> io::Result<()> {
    match ioctl_ficlone(to, from) {
        Err(Errno::INVAL) => {
            copy_nocow(from, to)?;
            Ok(ioctl_ficlone(to, from)?)
        }
        cloned => Ok(cloned?),
    }
}

/// Whether files in the first directory can be cloned into the second. Neither is changed.
pub fn can_clone(from: &File, to: &File) -> bool {
    let cloned = || reflink(&unnamed(from)?, &unnamed(to)?);
    rooted::has_reliable_times(from).unwrap_or(false) && cloned().is_ok()
}

impl Cloner {
    /// As [`Receiver::new`](super::Receiver::new).
    pub fn new(root: File, inodes: File) -> Cloner {
        Cloner {
            root,
            inodes,
            files: BTreeMap::new(),
            pass: 0,
            fill: reflink,
            large: LARGE,
            resumes_at: None,
            written: Written::default(),
        }
    }

    /// Makes one pass, as [`Sender::pass`](super::Sender::pass) does, and calls `step` for each entry.
    ///
    /// Cloning takes time for each extent. So every pass clones what has changed in a large file, which leaves little for the
    /// last pass. A small file that is being written is left to the last pass.
    pub fn pass(
        &mut self,
        source: &File,
        settled: Option<SystemTime>,
        is_last: bool,
        step: Step<'_>,
    ) -> io::Result<()> {
        self.pass += 1;
        let mut stack = Stack::<Metadata>::new();
        let resumes_at = self.resumes_at;
        walk(
            source,
            &|| is_last && are_writers_paused(resumes_at),
            |found| {
                step()?;
                let Some(found) = found else {
                    let level = stack.top().ok_or_else(invalid)?;
                    let metadata = std::mem::take(&mut level.state);
                    metadata.apply(advance(level, None)?, is_last)?;
                    return stack.pop();
                };
                let directory = match stack.top() {
                    None => self.root.try_clone()?,
                    Some(level) => {
                        let parent = advance(level, Some(found.name))?;
                        if !found.stat.is_dir() {
                            return self.file(
                                &found,
                                parent,
                                is_settled(found.stat, settled),
                                is_last,
                                step,
                            );
                        }
                        enter(parent, found.name)?
                    }
                };
                stack.push(found.name, directory, Metadata::of(found.file, found.stat)?)
            },
        )?;
        for (key, cloned) in &self.files {
            if cloned.is_inode && cloned.pass != self.pass {
                remove(&self.inodes, &inode_name(key))?;
            }
        }
        self.files.retain(|_, cloned| cloned.pass == self.pass);
        Ok(())
    }

    fn file(
        &mut self,
        found: &Found<'_>,
        parent: &File,
        is_settled: bool,
        is_last: bool,
        step: Step<'_>,
    ) -> io::Result<()> {
        let stat = found.stat;
        let is_large = stat.is_file() && stat.len() >= self.large;
        if !(is_large || is_settled || is_last) {
            return Ok(());
        }
        let is_inode = is_large || stat.nlink() > 1;
        let key = match is_inode {
            true => hash(&[&stat.dev().to_be_bytes(), &stat.ino().to_be_bytes()]),
            false => found.path,
        };
        let cloned = self.files.entry(key).or_default();
        let (directory, name) = match is_inode {
            true => (&self.inodes, inode_name(&key)),
            false => (parent, found.name.to_vec()),
        };
        if cloned.pass != self.pass && cloned.last_write.is_some() {
            let clone = stack::open(directory, &name)?.map(|it| it.metadata());
            if clone.transpose()?.as_ref().map(last_write) != cloned.last_write {
                *cloned = Cloned::default();
            }
        }
        if cloned.pass != self.pass && cloned.stamp != stamp(stat) {
            let metadata = Metadata::of(found.file, stat)?;
            let is_new = !(is_large && cloned.is_large);
            if is_new {
                create(directory, &name, &metadata)?;
                *cloned = Cloned {
                    is_inode,
                    is_large,
                    ..Cloned::default()
                };
            }
            let clone = open(directory, &name)?;
            let (inode, size) = (clone.metadata()?.ino(), metadata.size);
            let mut changes = |range| self.written.add(inode, range);
            if is_new {
                changes(0..u64::MAX);
            }
            let is_still = || is_last && are_writers_paused(self.resumes_at);
            let mut is_complete = size == 0;
            if size > 0 {
                let from = &stack::reopen(found.file, OFlags::RDONLY)?;
                let to = &stack::reopen(&clone, OFlags::RDWR)?;
                if is_large {
                    if is_new {
                        copy_nocow(from, to)?;
                    }
                    let known = &mut cloned.pieces;
                    is_complete = Update {
                        from,
                        to,
                        size,
                        known,
                        is_last,
                        is_settled,
                    }
                    .run(step, &mut changes)?;
                }
                if !is_large || !is_complete && is_still() {
                    if is_large {
                        changes(0..u64::MAX);
                        to.set_len(0)?;
                    }
                    (self.fill)(from, to)?;
                    is_complete = true;
                }
            }
            metadata.apply(&clone, is_still())?;
            cloned.last_write = Some(last_write(&clone.metadata()?));
            cloned.stamp = if is_settled && is_complete {
                stamp(stat)
            } else {
                0
            };
        }
        cloned.pass = self.pass;
        if is_last {
            // The list of pieces is dropped, because a defragmentation may give the clone other addresses before the next
            // snapshot.
            cloned.pieces = None;
        }
        match is_inode {
            true => link(&self.inodes, &key, parent, found.name),
            false => Ok(()),
        }
    }
}
