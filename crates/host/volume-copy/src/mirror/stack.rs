//! The directories from the root of a tree down to the current one, at any depth.

use rustix::fs::{Mode, OFlags, RawDir, ResolveFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::fs::MetadataExt as _;

/// The levels that stay open while their subdirectories are visited. Deeper ones would use up the descriptors.
const OPEN_LEVELS: usize = 32;
/// The bytes of a directory's entries that are read at once.
const LISTING_BYTES: usize = 32 << 10;
/// The levels of a path that an error shows.
const SHOWN_LEVELS: usize = 8;

pub(super) struct Level<T> {
    name: Vec<u8>,
    identity: (u64, u64),
    /// `None` for a deep level while its subdirectories are visited. It stays `None` if a rename has made the directory
    /// unreachable.
    pub(super) directory: Option<File>,
    /// The names that were not visited yet, in reverse order.
    pub(super) left: Vec<Vec<u8>>,
    pub(super) state: T,
}

pub(super) struct Stack<T>(Vec<Level<T>>);

/// The device and inode of a file.
pub fn identity(stat: &std::fs::Metadata) -> (u64, u64) {
    (stat.dev(), stat.ino())
}

/// Shows whether a file of a copy was written to or replaced. It leaves out the change time, which a new link changes too.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LastWrite {
    pub(super) inode: u64,
    size: u64,
    mtime: i64,
    mtime_nsec: i64,
}

pub(super) fn last_write(stat: &std::fs::Metadata) -> LastWrite {
    LastWrite {
        inode: stat.ino(),
        size: stat.len(),
        mtime: stat.mtime(),
        mtime_nsec: stat.mtime_nsec(),
    }
}

/// Opens one name with `O_PATH`, if it exists. A symlink is not followed.
pub(super) fn open(directory: &File, name: &[u8]) -> io::Result<Option<File>> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    match rustix::fs::openat2(directory, name, flags, Mode::empty(), ResolveFlags::NO_XDEV) {
        Ok(file) => Ok(Some(file.into())),
        Err(Errno::NOENT) => Ok(None),
        Err(Errno::XDEV) => Err(io::Error::other("it is a mount point: unmount it")),
        Err(errno) => Err(errno.into()),
    }
}

/// Opens a regular file or a directory that [`open`] returned. Reading it does not change its access time.
pub(super) fn reopen(file: &File, flags: OFlags) -> io::Result<File> {
    let flags = flags | OFlags::NOATIME | OFlags::CLOEXEC;
    Ok(rustix::fs::open(rooted::proc_path(file, b""), flags, Mode::empty())?.into())
}

fn names(directory: &File) -> io::Result<Vec<Vec<u8>>> {
    let mut names = Vec::new();
    let flags = OFlags::DIRECTORY | OFlags::NOATIME | OFlags::CLOEXEC;
    let opened = rustix::fs::openat(directory, c".", flags, Mode::empty())?;
    let mut buffer = [MaybeUninit::uninit(); LISTING_BYTES];
    let mut entries = RawDir::new(opened, &mut buffer);
    while let Some(entry) = entries.next() {
        let entry = match entry {
            Err(Errno::NOENT) => break,
            entry => entry?,
        };
        let name = entry.file_name().to_bytes();
        if name != b"." && name != b".." {
            names.push(name.to_vec());
        }
    }
    names.sort_unstable_by(|a, b| b.cmp(a));
    // A name that is removed and created during the listing may appear twice.
    names.dedup();
    Ok(names)
}

impl<T> Stack<T> {
    pub(super) fn new() -> Stack<T> {
        Stack(Vec::new())
    }

    pub(super) fn top(&mut self) -> Option<&mut Level<T>> {
        self.0.last_mut()
    }

    /// Enters and lists a subdirectory of the current one, or the root.
    pub(super) fn push(&mut self, name: &[u8], directory: File, state: T) -> io::Result<()> {
        let level = Level {
            name: name.to_vec(),
            identity: identity(&directory.metadata()?),
            left: names(&directory)?,
            directory: Some(directory),
            state,
        };
        if let Some(parent) = self.0.iter_mut().skip(OPEN_LEVELS).next_back() {
            parent.directory = None;
        }
        self.0.push(level);
        Ok(())
    }

    /// Leaves the current directory.
    pub(super) fn pop(&mut self) -> io::Result<()> {
        let left = self.0.pop().and_then(|level| level.directory);
        if let (Some(left), Some(parent)) = (left, self.0.last_mut())
            && parent.directory.is_none()
            && let Some(above) = open(&left, b"..")?
            && identity(&above.metadata()?) == parent.identity
        {
            parent.directory = Some(above);
        }
        Ok(())
    }

    /// Adds the path of `name` in the current directory to an error.
    pub(super) fn explain(&self, name: &[u8], error: io::Error) -> io::Error {
        let hidden = self.0.len().saturating_sub(SHOWN_LEVELS);
        let mut path = String::from(if hidden > 0 { "..." } else { "" });
        let levels = self.0.iter().skip(hidden).map(|level| &level.name[..]);
        for name in levels.chain([name]).filter(|name| !name.is_empty()) {
            path.push('/');
            path.extend(String::from_utf8_lossy(name).escape_debug());
        }
        let path = if path.is_empty() { "/" } else { &path };
        io::Error::new(error.kind(), format!("{path}: {error}"))
    }
}
