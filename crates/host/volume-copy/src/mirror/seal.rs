//! Shows whether a complete copy has changed while it waited to become the volume.
//!
//! The file `seal` beside the copy's `_data` has a hash of the names, modes, owners, sizes and times, so it reveals any write
//! by a program. For a small copy it also has a hash of the bytes, since a disk can change those by itself.

use super::chunk::CHUNK;
use super::send::{Found, read, walk};
use super::{Hash, Step, fast_hash, hash, stack};
use rustix::fs::{Advice, OFlags};
use rustix::io::Errno;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The name of the seal, beside a copy's `_data`.
pub const SEAL: &str = "seal";
/// Describes the damage that a seal shows.
pub const BROKEN: &str = "files were changed or removed after the copy was complete";
/// The most bytes of a copy whose seal covers its content. Such a copy is read while its service is down, and a cloud's disk
/// delivers this much in about 2 s.
const SMALL_BYTES: u64 = 256 << 20;
/// The fewest bytes that a file counts as, for the cost of opening it.
const FILE_BYTES: u64 = 64 << 10;
/// The bytes that are read of a seal, which is more than a valid one has.
const MAX_SEAL: u64 = 64;

/// A hash of a tree's names and metadata, and the cost of reading its content. Inodes and change times are left out, because
/// they differ after a restore of the disk, or when a standby's own links are removed.
#[derive(Default)]
pub(crate) struct Outline {
    sum: Hash,
    cost: u64,
}

/// Opens a regular file so that its bytes come from the disk, as far as they are synced.
pub(super) fn open_uncached(file: &File) -> io::Result<File> {
    let file = stack::reopen(file, OFlags::RDONLY)?;
    // This is only advice.
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
    Ok(file)
}

/// Gives the error of an unreadable block the kind `InvalidData`. Unlike the error's number, the kind survives when the file's
/// path is added.
fn mark_damage(error: io::Error) -> io::Error {
    match Errno::from_io_error(&error) {
        Some(Errno::IO | Errno::UCLEAN | Errno::BADMSG) => {
            io::Error::new(ErrorKind::InvalidData, error)
        }
        _ => error,
    }
}

impl Outline {
    pub(crate) fn of(directory: &Path, step: Step<'_>) -> io::Result<Outline> {
        let mut outline = Outline::default();
        walk(&File::open(directory.join("_data"))?, &|| false, |found| {
            found.iter().for_each(|it| outline.add(it));
            step()
        })?;
        Ok(outline)
    }

    fn add(&mut self, Found { path, stat, .. }: &Found<'_>) {
        let access = [stat.mode(), stat.uid(), stat.gid()].map(u32::to_be_bytes);
        let written = match stat.is_dir() {
            true => [0; 3],
            false => [stat.len().cast_signed(), stat.mtime(), stat.mtime_nsec()],
        };
        let written = written.map(i64::to_be_bytes);
        self.sum = hash(&[
            &self.sum,
            path,
            access.as_flattened(),
            written.as_flattened(),
        ]);
        if stat.is_file() {
            self.cost = self.cost.saturating_add(stat.len().max(FILE_BYTES));
        }
    }

    /// Whether the seal covers the bytes.
    pub(crate) fn is_small(&self) -> bool {
        self.cost <= SMALL_BYTES
    }

    fn seal(&self, directory: &Path) -> io::Result<Vec<u8>> {
        let mut sum = Hash::default();
        if self.is_small() {
            walk(&File::open(directory.join("_data"))?, &|| false, |found| {
                let Some(Found { file, stat, .. }) = found.filter(|it| it.stat.is_file()) else {
                    return Ok(());
                };
                let file = open_uncached(file)?;
                for offset in (0..stat.len()).step_by(CHUNK as usize) {
                    let data = read(&file, offset, CHUNK.min(stat.len() - offset));
                    let data = data.map_err(mark_damage)?;
                    sum = hash(&[&sum, &fast_hash(&data)]);
                }
                Ok(())
            })?;
        }
        Ok([self.sum, sum].concat())
    }

    /// Durably seals the copy in `directory`, whose `_data` has this outline.
    pub(crate) fn write_seal(&self, directory: &Path) -> io::Result<()> {
        disk::replace(&directory.join(SEAL), disk::PRIVATE).write(self.seal(directory)?)
    }
}

/// The error for a copy with a broken seal, once it has become the volume `retired`.
pub fn refusal(retired: &str) -> io::Error {
    let text = format!(
        "its copy on this host is damaged ({BROKEN}), and was retired as {retired}: use another copy from 'starling volume ls', or a backup"
    );
    tracing::warn!("a volume cannot be installed: {text}");
    io::Error::other(text)
}

/// Whether the copy in `directory` differs from its seal. A copy that 0.4.0 has made has no seal, and counts as intact.
pub fn is_broken(directory: &Path) -> io::Result<bool> {
    let mut seal = Vec::new();
    match File::open(directory.join(SEAL)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        file => file?.take(MAX_SEAL).read_to_end(&mut seal)?,
    };
    if !directory.join("_data").try_exists()? {
        return Ok(true);
    }
    match Outline::of(directory, &|| Ok(()))?.seal(directory) {
        Err(error) if error.kind() == ErrorKind::InvalidData => Ok(true),
        found => Ok(found? != seal),
    }
}
