//! Stops an import or a restore before it fills the disk under the tasks that run.

use reserve::Reserve;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The bytes that are read between two measurements of the disk.
const MEASURE_EVERY: usize = 64 << 10;

/// An archive that fails once its disk has too little room left.
pub(super) struct WithinRoom<R> {
    archive: R,
    disk: File,
    /// The bytes that must stay free.
    least: u64,
    unmeasured: usize,
}

impl<R> WithinRoom<R> {
    /// `directory` is on the disk that gets the files. If that is nearly full already, half of its room may still be used,
    /// because smaller files may be the cure.
    pub(super) fn new(archive: R, directory: &Path) -> io::Result<Self> {
        let disk = File::open(directory)?;
        let space = Reserve::NewTasks.on(&disk)?;
        Ok(WithinRoom {
            archive,
            disk,
            least: space.reserve.min(space.free / 2),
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
