//! Stops an import or a restore before it fills the disk under the tasks that run.

use crate::engine::Engine;
use reserve::Reserve;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The bytes that are read between two measurements of the disk.
const MEASURE_EVERY: usize = 64 << 10;

/// The magic numbers of Btrfs, ZFS and bcachefs, on which files may take much less room than their size.
const COMPRESSING: [u32; 3] = [0x9123_683e, 0x2fc1_2fc1, 0xca45_1a4e];

/// The free bytes of a disk, and those that an import must leave. If the disk is nearly full already, half of its room may
/// still be used, because smaller files may be the cure.
fn free_and_least(disk: &File) -> io::Result<(u64, u64)> {
    let space = Reserve::NewTasks.on(disk)?;
    Ok((space.free, space.reserve.min(space.free / 2)))
}

impl Engine {
    /// The bytes of files that an import can take now; `None` if only the import itself can tell.
    pub fn room_for_import(&self) -> Option<u64> {
        let disk = File::open(self.0.paths.volumes()).ok()?;
        let kind = rustix::fs::fstatfs(&disk).ok()?.f_type as u32;
        let (free, least) = free_and_least(&disk).ok()?;
        (!COMPRESSING.contains(&kind)).then_some(free - least)
    }
}

/// An archive that fails once its disk has too little room left.
pub(super) struct WithinRoom<R> {
    archive: R,
    disk: File,
    /// The bytes that must stay free.
    least: u64,
    unmeasured: usize,
}

impl<R> WithinRoom<R> {
    /// `directory` is on the disk that gets the files.
    pub(super) fn new(archive: R, directory: &Path) -> io::Result<Self> {
        let disk = File::open(directory)?;
        let (_, least) = free_and_least(&disk)?;
        Ok(WithinRoom {
            archive,
            disk,
            least,
            unmeasured: 0,
        })
    }
}

impl<R: Read> Read for WithinRoom<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unmeasured >= MEASURE_EVERY {
            if Reserve::NewTasks.on(&self.disk)?.free < self.least {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    "the files do not fit on the disk beside its reserve for running tasks: make room, or choose another host",
                ));
            }
            self.unmeasured = 0;
        }
        let read = self.archive.read(buffer)?;
        self.unmeasured += read;
        Ok(read)
    }
}
