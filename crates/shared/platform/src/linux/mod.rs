//! The variant for Linux, and the only one that the daemon uses.

mod watcher;

pub use watcher::Watcher;

use crate::Attributes;
use rustix::fs::{self, AtFlags, FileType, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::{Errno, Result};
use rustix::path::Arg;
use std::ffi::{CStr, OsStr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

/// Whether this is the portable variant.
pub const IS_PORTABLE: bool = false;
/// The flags that open a directory for use with `*at` calls.
pub const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY);
/// The retry limit for openat2, which fails with EAGAIN if a rename or mount on the host races with resolving `..`.
const ATTEMPTS: usize = 128;

/// A path for calls that take no descriptor. `name` is one component, or empty for the descriptor itself.
pub fn proc_path(parent: impl AsFd, name: &[u8]) -> PathBuf {
    let path = PathBuf::from(format!("/proc/self/fd/{}", parent.as_fd().as_raw_fd()));
    if name.is_empty() {
        return path;
    }
    path.join(OsStr::from_bytes(name))
}

/// How symlinks in a path are resolved. Magic links in `/proc` are never followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Links {
    /// As in a chroot: absolute symlinks start at the root, and `..` stops there.
    InRoot,
    /// Symlinks are followed while they stay below the root. Otherwise the call fails with EXDEV.
    Beneath,
    /// Any symlink fails with ELOOP. The path must be relative and stay below the root.
    Refused,
}

/// Opens `path` inside `root` with a single system call. The empty path is the root.
pub fn open(root: impl AsFd, path: impl Arg, flags: OFlags, links: Links) -> Result<OwnedFd> {
    let resolve = match links {
        Links::InRoot => ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS,
        Links::Beneath => ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS,
        Links::Refused => ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS,
    };
    path.into_with_c_str(|path| {
        let path = if path.is_empty() { c"." } else { path };
        let mut attempt = 0;
        loop {
            match openat2(&root, path, flags | OFlags::CLOEXEC, Mode::empty(), resolve) {
                Err(Errno::AGAIN | Errno::INTR) if attempt < ATTEMPTS => attempt += 1,
                opened => return opened,
            }
        }
    })
}

/// Opens a relative path below `root`. Any symlink fails with ELOOP.
pub fn open_real(root: impl AsFd, path: &[u8], flags: OFlags) -> Result<OwnedFd> {
    open(root, path, flags, Links::Refused)
}

/// Fails with EXDEV at a mount point. Device numbers are not enough, because a bind mount has those of its source.
pub fn open_on_same_mount(directory: &OwnedFd, name: &CStr, flags: OFlags) -> Result<OwnedFd> {
    openat2(directory, name, flags, Mode::empty(), ResolveFlags::NO_XDEV)
}

/// Removes an entry. Fails with EISDIR if it is a directory.
pub fn remove_file(directory: &OwnedFd, name: &CStr) -> Result<()> {
    fs::unlinkat(directory, name, AtFlags::empty())
}

/// Creates a named pipe that only its owner can read.
pub fn make_fifo(directory: &OwnedFd, name: &[u8]) -> Result<()> {
    fs::mknodat(directory, name, FileType::Fifo, Mode::RUSR, 0)
}

/// Reads an entry's extended attributes, without following a symlink.
pub fn attributes(directory: &OwnedFd, name: &[u8], is_wanted: fn(&str) -> bool) -> Attributes {
    let path = proc_path(directory, name);
    crate::attributes::read(
        fs::llistxattr_query(&path),
        |keys| fs::llistxattr(&path, keys),
        |key, value| fs::lgetxattr(&path, key, value),
        is_wanted,
    )
}
