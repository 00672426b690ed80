//! The files of a log. The supervisor writes `NAME` and rotates it to `NAME.1`, `NAME.2`; the daemon may compress those to
//! `NAME.1.gz`. Each renames only while it has the directory locked, and the supervisor never waits for that.

use flate2::read::GzDecoder;
use flate2::{Compression, GzBuilder};
use rustix::fs::{Mode, OFlags};
use std::fs::{File, OpenOptions};
use std::io::{self, Seek};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// As the supervisor's files.
const MODE: u32 = 0o640;
/// So often the files are listed again when they were rotated meanwhile, which takes a log of tiny files.
const LISTINGS: usize = 16;

/// Names one file of a log through rotations and compression: its inode and its birth, since inodes are used again.
pub(super) type PartId = String;

/// One log.
pub(super) struct Log {
    /// Open, because it is moved away when its container is removed, and readers may not be through by then.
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
        Ok(Log {
            directory: File::open(path.parent().unwrap_or(path))?,
            name: path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into(),
            max_files,
        })
    }

    fn path(&self, number: u32, ending: &str) -> PathBuf {
        let name = match number {
            0 => format!("{}{ending}", self.name),
            _ => format!("{}.{number}{ending}", self.name),
        };
        rooted::proc_path(&self.directory, name.as_bytes())
    }

    /// Opens, or makes, the file whose name is the log's with this ending.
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
        // In this order: the compressed one is there before the other goes.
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

    /// Its files back to `oldest`, or all when that one is gone; the newest first.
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

    /// A part as a plain file, in which one can go back and forth. Takes a while where it is compressed.
    pub(super) fn inflate(&self, mut part: Part) -> io::Result<Part> {
        if part.is_compressed {
            let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::CLOEXEC;
            let nameless = rustix::fs::openat(&self.directory, ".", flags, Mode::RUSR);
            // The directory of a container that is removed takes no more files.
            let nameless = nameless
                .or_else(|_| rustix::fs::memfd_create("log", rustix::fs::MemfdFlags::CLOEXEC));
            let mut plain = File::from(nameless?);
            part.file.rewind()?;
            if let Err(error) = io::copy(&mut GzDecoder::new(&part.file), &mut plain) {
                tracing::warn!(log = self.name, %error, "a compressed file of a log is read only in part");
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
                // It is left after a failure, or when the part has gone meanwhile.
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
