//! Mirrors a tree within one file system by reflinks, which copy no data.

use super::metadata::Metadata;
use super::receive::{advance, create, enter, inode_name, link, open};
use super::send::{Found, is_settled, stamp, walk};
use super::stack::{self, Stack};
use super::{Hash, frame::invalid, hash};
use rustix::fs::{IFlags, Mode, OFlags, ioctl_ficlone, ioctl_getflags, ioctl_setflags};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::time::SystemTime;

/// Gives an empty file, the second one, the content of the first.
pub(super) type Fill = fn(&File, &File) -> io::Result<()>;

/// After an error, it is unusable.
pub(crate) struct Cloner {
    root: File,
    /// Has a hard link to each file with several names.
    inodes: File,
    /// For each file, the stamp that it had when it was cloned, and the last pass that found it.
    files: BTreeMap<Hash, (u64, u32)>,
    pass: u32,
    pub(super) fill: Fill,
}

fn reflink(from: &File, to: &File) -> io::Result<()> {
    match ioctl_ficlone(to, from) {
        // Btrfs shares data only between files that agree in this flag, which is often set for databases.
        Err(Errno::INVAL) => {
            let others = ioctl_getflags(to)? - IFlags::NOCOW;
            ioctl_setflags(to, others | (ioctl_getflags(from)? & IFlags::NOCOW))?;
            Ok(ioctl_ficlone(to, from)?)
        }
        cloned => Ok(cloned?),
    }
}

/// Whether files in the first directory can be cloned into the second. Neither is changed.
pub(crate) fn can_clone(from: &File, to: &File) -> bool {
    let unnamed = |directory: &File| {
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
        rustix::fs::openat(directory, ".", flags, Mode::empty()).map(File::from)
    };
    let cloned = || reflink(&unnamed(from)?, &unnamed(to)?);
    rooted::has_reliable_times(from).unwrap_or(false) && cloned().is_ok()
}

impl Cloner {
    /// As [`Receiver::new`](super::Receiver::new).
    pub(crate) fn new(root: File, inodes: File) -> Cloner {
        Cloner {
            root,
            inodes,
            files: BTreeMap::new(),
            pass: 0,
            fill: reflink,
        }
    }

    /// Makes one pass, as [`Sender::pass`](super::Sender::pass) does, and calls `step` for each entry.
    ///
    /// Only the last pass clones files that are being written. An earlier clone would be outdated, and each write to its
    /// source would split an extent, which makes the next clone slower.
    pub(crate) fn pass(
        &mut self,
        source: &File,
        settled: Option<SystemTime>,
        is_last: bool,
        step: &dyn Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        self.pass += 1;
        let mut stack = Stack::<Metadata>::new();
        walk(source, is_last, |found| {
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
                        let is_due = is_last || is_settled(found.stat, settled);
                        return if is_due {
                            self.file(&found, parent, is_last)
                        } else {
                            Ok(())
                        };
                    }
                    enter(parent, found.name)?
                }
            };
            stack.push(found.name, directory, Metadata::of(found.file, found.stat)?)
        })?;
        self.files.retain(|_, (_, pass)| *pass == self.pass);
        Ok(())
    }

    fn file(&mut self, found: &Found<'_>, parent: &File, is_last: bool) -> io::Result<()> {
        let stat = found.stat;
        let is_inode = stat.nlink() > 1;
        let key = match is_inode {
            true => hash(&[&stat.dev().to_be_bytes(), &stat.ino().to_be_bytes()]),
            false => found.path,
        };
        let known = self.files.insert(key, (stamp(stat), self.pass));
        if known.is_none_or(|(known, _)| known != stamp(stat)) {
            let (directory, name) = match is_inode {
                true => (&self.inodes, inode_name(&key)),
                false => (parent, found.name.to_vec()),
            };
            let metadata = Metadata::of(found.file, stat)?;
            create(directory, &name, &metadata)?;
            let clone = open(directory, &name)?;
            if metadata.size > 0 {
                let from = stack::reopen(found.file, OFlags::RDONLY)?;
                (self.fill)(&from, &stack::reopen(&clone, OFlags::RDWR)?)?;
            }
            metadata.apply(&clone, is_last)?;
        }
        match is_inode {
            true => link(&self.inodes, &key, parent, found.name),
            false => Ok(()),
        }
    }
}
