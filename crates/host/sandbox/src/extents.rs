//! The ioctls for a file's extents, which rustix lacks.

use crate::sys::check;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;

/// `_IOWR('f', 11, struct fiemap)`.
const FS_IOC_FIEMAP: u32 = 0xc020_660b;
/// `_IOWR('f', 15, struct move_extent)`.
const EXT4_IOC_MOVE_EXT: u32 = 0xc028_660f;
const FIEMAP_FLAG_SYNC: u32 = 1;
/// The extents that one call returns. Their buffer has 14 KiB, and is cleared for each range.
const BATCH: usize = 256;

/// The kernel's `struct fiemap_extent`. All numbers are bytes.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    /// Its offset in the file.
    pub logical: u64,
    /// Its address in the file system.
    pub physical: u64,
    /// Its length.
    pub length: u64,
    reserved64: [u64; 2],
    /// `FIEMAP_EXTENT_*`.
    pub flags: u32,
    reserved: [u32; 3],
}

#[repr(C)]
struct Request {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    count: u32,
    reserved: u32,
    extents: [Extent; BATCH],
}

/// The kernel's `struct move_extent`. The ranges are in blocks.
#[repr(C)]
struct Move {
    reserved: u32,
    donor: i32,
    start: u64,
    donor_start: u64,
    length: u64,
    moved: u64,
}

/// Visits the extents that overlap `range`, in order. With `writes_back`, the file's dirty pages are written first.
///
/// # Errors
/// When the file system has no `FIEMAP`, or the writeback fails.
pub fn visit(
    file: &File,
    range: Range<u64>,
    writes_back: bool,
    each: &mut dyn FnMut(&Extent),
) -> io::Result<()> {
    let mut request = Request {
        start: range.start,
        length: 0,
        flags: if writes_back { FIEMAP_FLAG_SYNC } else { 0 },
        mapped: 0,
        count: BATCH as u32,
        reserved: 0,
        extents: [Extent::default(); BATCH],
    };
    while request.start < range.end {
        request.length = range.end - request.start;
        // SAFETY: `request` is a `struct fiemap` that is followed by room for `count` extents.
        check(unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP as _, &raw mut request) })?;
        let found = &request.extents[..request.mapped as usize];
        found.iter().for_each(&mut *each);
        let Some(last) = found.last() else { break };
        (request.start, request.flags) = (last.logical + last.length, 0);
    }
    Ok(())
}

/// Makes `to` share a range of `from`, at the same offset. Both files are locked meanwhile.
///
/// # Errors
/// `EINVAL` unless the range consists of whole blocks of `from`, or ends where both files end.
pub fn clone_range(from: &File, to: &File, range: Range<u64>) -> io::Result<()> {
    // To the kernel, a length of 0 means the rest of the file.
    if range.is_empty() {
        return Ok(());
    }
    let request = libc::file_clone_range {
        src_fd: from.as_raw_fd().into(),
        src_offset: range.start,
        src_length: range.end - range.start,
        dest_offset: range.start,
    };
    // SAFETY: the kernel only reads `request`, which has the type that this ioctl takes.
    check(unsafe { libc::ioctl(to.as_raw_fd(), libc::FICLONERANGE, &raw const request) }).map(drop)
}

/// Waits for the direct writes to a file on ext4, also asynchronous ones. `scratch` is an empty file beside it, and both
/// are open for reading and writing.
///
/// Of the calls that wait for them, only that of the defragmenter leaves the file's times alone. It gets a range that
/// no file can have, which the kernel refuses after the wait.
///
/// # Errors
/// When the file cannot be defragmented, for example because it is encrypted.
pub fn await_ext4_writes(file: &File, scratch: &File) -> io::Result<()> {
    // An empty file is refused before the wait.
    scratch.set_len(1)?;
    let mut request = Move {
        reserved: 0,
        donor: scratch.as_raw_fd(),
        start: u32::MAX.into(),
        donor_start: u32::MAX.into(),
        length: 1,
        moved: 0,
    };
    // SAFETY: `request` has the type that this ioctl reads and writes.
    match check(unsafe { libc::ioctl(file.as_raw_fd(), EXT4_IOC_MOVE_EXT as _, &raw mut request) })
    {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => Ok(()),
        other => other.map(drop),
    }
}
