//! The variant for macOS. It is too weak for the daemon: it misses bind mounts, and a directory that another local
//! process moves out of the root during a walk.

mod watcher;

pub use watcher::Watcher;

use crate::Attributes;
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags};
use rustix::io::{Errno, Result};
use std::ffi::CStr;
use std::os::fd::{AsFd, OwnedFd};

/// Whether this is the portable variant.
pub const IS_PORTABLE: bool = true;
/// The flags that open a directory for use with `*at` calls. Without `O_PATH`, it must be readable.
pub const DIRECTORY: OFlags = OFlags::DIRECTORY;

/// Opens a relative path below `root`, one component at a time. Any symlink fails with ELOOP, and `..` with EXDEV.
pub fn open_real(root: impl AsFd, path: &[u8], flags: OFlags) -> Result<OwnedFd> {
    let mut names = path.split(|byte| *byte == b'/');
    if path.starts_with(b"/") || names.clone().any(|name| name == b"..") {
        return Err(Errno::XDEV);
    }
    let last = names.next_back().unwrap_or_default();
    let root = rustix::io::fcntl_dupfd_cloexec(root, 0)?;
    let parent = names.try_fold(root, |above, name| open_entry(&above, name, DIRECTORY))?;
    open_entry(&parent, last, flags)
}

fn open_entry(directory: &OwnedFd, name: &[u8], flags: OFlags) -> Result<OwnedFd> {
    let name = if name.is_empty() { b"." } else { name };
    let flags = flags | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    match fs::openat(directory, name, flags, Mode::empty()) {
        // With O_DIRECTORY, kernels differ in their error for a symlink.
        Err(Errno::NOTDIR) if kind(directory, name) == Ok(FileType::Symlink) => Err(Errno::LOOP),
        opened => opened,
    }
}

fn kind(directory: &OwnedFd, name: &[u8]) -> Result<FileType> {
    let stat = fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
    Ok(FileType::from_raw_mode(stat.st_mode))
}

/// Fails with EXDEV at the mount point of another file system.
pub fn open_on_same_mount(directory: &OwnedFd, name: &CStr, flags: OFlags) -> Result<OwnedFd> {
    let opened = fs::openat(directory, name, flags, Mode::empty())?;
    let is_same = fs::fstat(&opened)?.st_dev == fs::fstat(directory)?.st_dev;
    is_same.then_some(opened).ok_or(Errno::XDEV)
}

/// Removes an entry. Fails with EISDIR if it is a directory, for which POSIX has the ambiguous EPERM.
pub fn remove_file(directory: &OwnedFd, name: &CStr) -> Result<()> {
    match kind(directory, name.to_bytes())? {
        FileType::Directory => Err(Errno::ISDIR),
        _ => fs::unlinkat(directory, name, AtFlags::empty()),
    }
}

/// Fails with ENOTSUP. Before version 13, macOS creates a named pipe only by its path, which could leave the root.
pub fn make_fifo(_directory: &OwnedFd, _name: &[u8]) -> Result<()> {
    Err(Errno::NOTSUP)
}

/// Reads the extended attributes of a file or a directory. Opening any other entry could have effects.
pub fn attributes(directory: &OwnedFd, name: &[u8], is_wanted: fn(&str) -> bool) -> Attributes {
    if let Ok(FileType::RegularFile | FileType::Directory) = kind(directory, name)
        && let Ok(file) = open_entry(directory, name, OFlags::NONBLOCK | OFlags::NOCTTY)
    {
        return crate::attributes::read(
            fs::flistxattr_query(&file),
            |keys| fs::flistxattr(&file, keys),
            |key, value| fs::fgetxattr(&file, key, value),
            is_wanted,
        );
    }
    Vec::new()
}
