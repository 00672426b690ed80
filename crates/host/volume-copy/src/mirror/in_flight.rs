//! Waits for the writes to a file that have begun, but not ended.
//!
//! Linux sets the change time when a write begins, and `syncfs` waits only for dirty pages. So a pass could read a file
//! in the middle of a slow write, and never look at it again. A synchronous write holds the inode's lock until it ends.
//! An asynchronous direct write does not, and each file system has another call that waits for it.

use super::stack::{self, identity};
use rustix::fs::{AtFlags, CWD, Mode, OFlags, StatxFlags};
use rustix::io::Errno;
use sandbox::extents::{await_ext4_writes, clone_range};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::Path;

const EXT4_MAGIC: u32 = 0xef53;
pub(super) const XFS_MAGIC: u32 = 0x5846_5342;
/// No file system has this namespace of extended attributes.
const NO_ATTRIBUTE: &str = "starling.none";

/// Waits for the writes in flight during one pass over a tree.
pub(super) struct InFlight<'a> {
    root: &'a File,
    /// The result of [`direct_files`], from its first use on.
    direct: Option<BTreeSet<(u64, u64)>>,
}

/// Creates a temporary file without a name.
pub(super) fn unnamed(directory: &File) -> io::Result<File> {
    let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
    Ok(rustix::fs::openat(directory, ".", flags, Mode::empty())?.into())
}

/// The identities of the files that any process has open for direct writes.
fn direct_files() -> io::Result<BTreeSet<(u64, u64)>> {
    let mut files = BTreeSet::new();
    for process in fs::read_dir("/proc")? {
        let process = process?;
        if !process.file_name().as_encoded_bytes()[0].is_ascii_digit() {
            continue;
        }
        // Errors are ignored: processes and descriptors vanish during the scan, and their writes end with them.
        let descriptors = fs::read_dir(process.path().join("fd"));
        for descriptor in descriptors.into_iter().flatten().flatten() {
            let info = process.path().join("fdinfo").join(descriptor.file_name());
            files.extend(direct_file(&descriptor.path(), &info));
        }
    }
    Ok(files)
}

fn direct_file(link: &Path, info: &Path) -> Option<(u64, u64)> {
    // Most descriptors are sockets and pipes, whose links are not absolute paths.
    fs::read_link(link).ok().filter(|it| it.is_absolute())?;
    let info = fs::read_to_string(info).ok()?;
    let flags = info.lines().find_map(|it| it.strip_prefix("flags:"))?;
    let flags = OFlags::from_bits_retain(u32::from_str_radix(flags.trim(), 8).ok()?);
    if !flags.contains(OFlags::DIRECT) || !flags.intersects(OFlags::WRONLY | OFlags::RDWR) {
        return None;
    }
    // Only cached attributes are asked for, because the file may be on a share that hangs.
    let stat = rustix::fs::statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::INO).ok()?;
    let device = rustix::fs::makedev(stat.stx_dev_major, stat.stx_dev_minor);
    Some((device, stat.stx_ino))
}

impl<'a> InFlight<'a> {
    pub(super) fn new(root: &'a File) -> InFlight<'a> {
        InFlight { root, direct: None }
    }

    /// Succeeds once all writes that began before this pass have ended. It changes nothing in the file.
    pub(super) fn wait(&mut self, file: &File, stat: &fs::Metadata) -> io::Result<()> {
        // Removing an attribute that does not exist changes nothing, but waits for the inode's lock before it fails.
        match rustix::fs::fremovexattr(file, NO_ATTRIBUTE) {
            Ok(()) | Err(Errno::NOTSUP | Errno::NODATA | Errno::PERM) => {}
            Err(errno) => return Err(errno.into()),
        }
        let direct = match &self.direct {
            Some(direct) => direct,
            None => self.direct.insert(direct_files()?),
        };
        if !direct.contains(&identity(stat)) {
            return Ok(());
        }
        let disk = rustix::fs::fstatfs(file)?;
        match disk.f_type as u32 {
            // A file is opened for writing only here, because inotify reports that, and it keeps the file from being executed.
            EXT4_MAGIC => {
                await_ext4_writes(&stack::reopen(file, OFlags::RDWR)?, &unnamed(self.root)?)
            }
            XFS_MAGIC => {
                let block = stat.len().min(disk.f_bsize as u64);
                clone_range(file, &unnamed(self.root)?, 0..block)
            }
            // On Btrfs, a sync waits for the direct writes.
            _ => file.sync_data(),
        }
    }
}
