//! The files of a log. The supervisor writes `NAME` and rotates it to `NAME.1`, `NAME.2`; the daemon may compress those
//! to `NAME.1.gz`. Each renames only while it has the directory locked, and the supervisor never waits for that.

use flate2::read::GzDecoder;
use flate2::{Compression, GzBuilder};
use rustix::fs::{Mode, OFlags};
use std::fs::{File, OpenOptions};
use std::io::{self, Seek};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The same mode as the supervisor's files.
const MODE: u32 = 0o640;
/// Attempts to list the files while they are being rotated. Only a log with tiny files needs many.
const LISTINGS: usize = 16;

/// Identifies a log file across rotation and compression by its inode and birth time, since inodes are reused.
pub(super) type PartId = String;

/// One log.
pub(super) struct Log {
    /// Kept open, because the directory is moved when its container is removed, possibly while it is being read.
    pub(super) directory: File,
    name: String,
    pub(super) max_files: u32,
}

/// One of its files.
pub(super) struct Part {
    pub(super) id: PartId,
    pub(super) file: File,
    pub(super) is_compressed: bool,
}

impl Log {
    pub(super) fn open(path: &Path, max_files: u32) -> io::Result<Log> {
        let directory = File::open(path.parent().unwrap_or(path))?;
        Ok(Log::within(directory, path, max_files))
    }

    /// The log that was at `path` before its directory was moved.
    pub(super) fn within(directory: File, path: &Path, max_files: u32) -> Log {
        Log {
            directory,
            name: path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into(),
            max_files,
        }
    }

    fn path(&self, number: u32, ending: &str) -> PathBuf {
        let name = match number {
            0 => format!("{}{ending}", self.name),
            _ => format!("{}.{number}{ending}", self.name),
        };
        rooted::proc_path(&self.directory, name.as_bytes())
    }

    /// Opens or creates the file named after the log with this suffix.
    pub(super) fn beside(&self, ending: &str) -> io::Result<File> {
        let mut how = OpenOptions::new();
        how.read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(MODE)
            .open(self.path(0, ending))
    }

    fn part(&self, number: u32) -> io::Result<Option<Part>> {
        // The order matters: the compressed file is created before the plain one is removed.
        for (ending, is_compressed) in [("", false), (".gz", true)] {
            let file = match File::open(self.path(number, ending)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            let id = is_compressed.then(|| original_id(&file)).flatten();
            let id = id.map_or_else(|| own_id(&file), Ok)?;
            return Ok(Some(Part {
                id,
                file,
                is_compressed,
            }));
        }
        Ok(None)
    }

    /// The log's files back to `oldest`, or all of them if that one is gone. Newest first.
    pub(super) fn back_to(&self, oldest: Option<&PartId>) -> io::Result<Vec<Part>> {
        let mut parts: Vec<Part> = Vec::new();
        for _ in 0..LISTINGS {
            parts.clear();
            for number in 0..self.max_files {
                let part = self.part(number)?;
                let part = part.filter(|part| parts.iter().all(|known| known.id != part.id));
                parts.extend(part);
                if parts.last().is_some_and(|part| Some(&part.id) == oldest) {
                    break;
                }
            }
            if parts.len() < 2 || self.part(0)?.is_none_or(|newest| newest.id == parts[0].id) {
                break;
            }
        }
        Ok(parts)
    }

    /// Returns the part as a plain, seekable file. This is slow if the part is compressed.
    pub(super) fn inflate(&self, mut part: Part) -> io::Result<Part> {
        if part.is_compressed {
            let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
            let nameless = rustix::fs::openat(&self.directory, ".", flags, Mode::RUSR);
            // No files can be created in the directory of a removed container.
            let nameless = nameless
                .or_else(|_| rustix::fs::memfd_create("log", rustix::fs::MemfdFlags::CLOEXEC));
            let mut plain = File::from(nameless?);
            part.file.rewind()?;
            if let Err(error) = io::copy(&mut GzDecoder::new(&part.file), &mut plain) {
                tracing::warn!(log = self.name, %error, "a compressed log file could only be read in part");
            }
            plain.rewind()?;
            (part.file, part.is_compressed) = (plain, false);
        }
        Ok(part)
    }

    /// Compresses the files that were rotated away.
    pub(super) fn compress(&self) -> io::Result<()> {
        for number in 1..self.max_files {
            if let Some(part) = self.part(number)?.filter(|part| !part.is_compressed) {
                let replaced = self.replace(part);
                // The temporary file remains after a failure, or if the part was removed in the meantime.
                let _ = std::fs::remove_file(self.path(0, ".new"));
                replaced?;
            }
        }
        Ok(())
    }

    fn replace(&self, mut part: Part) -> io::Result<()> {
        let new = self.beside(".new")?;
        new.set_len(0)?;
        let mut gzip = GzBuilder::new()
            .comment(part.id.as_str())
            .write(new, Compression::fast());
        io::copy(&mut part.file, &mut gzip)?;
        gzip.finish()?.sync_data()?;
        let lock = File::open(rooted::proc_path(&self.directory, b""))?;
        lock.lock()?;
        for number in 1..self.max_files {
            if self.part(number)?.is_some_and(|there| there.id == part.id) {
                std::fs::rename(self.path(0, ".new"), self.path(number, ".gz"))?;
                return std::fs::remove_file(self.path(number, ""));
            }
        }
        Ok(())
    }
}

fn own_id(file: &File) -> io::Result<PartId> {
    let metadata = file.metadata()?;
    let birth = metadata
        .created()
        .unwrap_or(UNIX_EPOCH)
        .duration_since(UNIX_EPOCH);
    Ok(format!(
        "{}-{}",
        metadata.ino(),
        birth.unwrap_or_default().as_nanos()
    ))
}

fn original_id(file: &File) -> Option<PartId> {
    String::from_utf8(GzDecoder::new(file).header()?.comment()?.to_vec()).ok()
}
