//! Room for the log on a full disk, so that the swarm still accepts the command that frees it.
//!
//! The reserve is an allocated file that itself becomes the next segment when no other can be created. Deleting it to
//! make room would give its blocks to whatever is filling the disk.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::segment::FILE_MODE;

const NAME: &str = "log-reserve";
/// The reserve's size in segments. By default that is 32 MiB: tens of thousands of ordinary entries, or the largest batch.
const SEGMENTS: u64 = 4;
/// The reserve is made only if this multiple of its size is free, so that it does not fill the disk itself.
const ROOM_FACTOR: u64 = 2;
/// The interval between attempts to make a missing reserve. The kernel has no event for free space.
const RETRY: Duration = Duration::from_secs(2);
/// The unit of `st_blocks`, in bytes.
const BLOCK: u64 = 512;

pub(super) struct Reserve {
    dir: PathBuf,
    bytes: u64,
    /// The time of the next attempt to make it. `None` while it exists.
    due: Option<Instant>,
}

impl Reserve {
    /// Finds the reserve, or makes it if there is room.
    pub(super) fn open(dir: &Path, segment_bytes: u64) -> Reserve {
        let mut reserve = Reserve {
            dir: dir.to_owned(),
            bytes: segment_bytes * SEGMENTS,
            due: Some(Instant::now()),
        };
        reserve.restore();
        reserve
    }

    /// How long until [`Reserve::restore`] has work, if the reserve is missing.
    pub(super) fn wait(&self) -> Option<Duration> {
        let due = self.due?;
        Some(due.saturating_duration_since(Instant::now()))
    }

    /// Makes a missing reserve, if an attempt is due.
    pub(super) fn restore(&mut self) {
        if self.wait() == Some(Duration::ZERO) {
            let made = self.make();
            let made = made.inspect_err(|error| tracing::debug!(%error, "the log has no reserve"));
            self.due = made.err().map(|_| Instant::now() + RETRY);
        }
    }

    /// The file for a segment of at least `bytes`, if the reserve exists and is large enough.
    pub(super) fn take(&mut self, bytes: u64) -> Option<PathBuf> {
        (self.due.is_none() && bytes <= self.bytes).then(|| {
            self.due = Some(Instant::now() + RETRY);
            self.dir.join(NAME)
        })
    }

    fn make(&self) -> io::Result<()> {
        let path = self.dir.join(NAME);
        // A copy of the directory may have left the file sparse.
        if std::fs::metadata(&path).is_ok_and(|it| it.len().min(it.blocks() * BLOCK) >= self.bytes)
        {
            return Ok(());
        }
        let disk = nix::sys::statvfs::statvfs(&self.dir)?;
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        if free < self.bytes * ROOM_FACTOR {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut options = OpenOptions::new();
        let file = options
            .write(true)
            .create(true)
            .mode(FILE_MODE)
            .open(path)?;
        let bytes = self.bytes.try_into().map_err(io::Error::other)?;
        Ok(nix::fcntl::posix_fallocate(&file, 0, bytes)?)
    }
}
