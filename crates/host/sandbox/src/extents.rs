//! The ioctls for a file's extents, which rustix lacks.

use crate::sys::check;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd as _;

/// `_IOWR('f', 11, struct fiemap)`.
const FS_IOC_FIEMAP: u32 = 0xc020_660b;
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
