//! Atomic replacement of files: a reader, or the next process after a crash, finds the old content or the new one.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The mode of a file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// The mode of a file that everybody may read.
pub const PUBLIC: u32 = 0o644;

/// What a replacement survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// A crash of the process. Nothing is synced; use this for files that a reboot discards.
    Process,
    /// A power loss, once the caller has synced the directory. Several files can share that sync.
    Content,
    /// A power loss: the file and its directory are synced.
    Full,
}

/// How a file is replaced.
#[derive(Debug)]
#[must_use]
pub struct Replacement<'a> {
    path: &'a Path,
    temporary: PathBuf,
    mode: u32,
    durability: Durability,
}

/// Prepares a fully durable replacement of `path`, through the temporary file `PATH.new`. The umask applies to `mode`.
pub fn replace(path: &Path, mode: u32) -> Replacement<'_> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    Replacement {
        path,
        temporary: temporary.into(),
        mode,
        durability: Durability::Full,
    }
}

impl Replacement<'_> {
    /// Sets what the replacement has to survive.
    pub fn durability(self, durability: Durability) -> Self {
        Replacement { durability, ..self }
    }

    /// Uses another temporary file on the same file system. Concurrent writers of one path each need their own.
    pub fn through(self, temporary: PathBuf) -> Self {
        Replacement { temporary, ..self }
    }

    /// Replaces the file with `content`.
    ///
    /// # Errors
    /// As [`Replacement::write_with`].
    pub fn write(self, content: impl AsRef<[u8]>) -> io::Result<()> {
        let written = self.write_with(|file| file.write_all(content.as_ref()));
        written.map(drop)
    }

    /// Replaces the file with what `fill` writes, and returns it open for reading and writing.
    ///
    /// # Errors
    /// If a write or a sync fails. The temporary file is removed then, and the old content remains unless only the
    /// directory's sync failed.
    pub fn write_with(self, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<File> {
        let mut file = self.create_temporary()?;
        let renamed = fill(&mut file).and_then(|()| {
            if self.durability != Durability::Process {
                file.sync_all()?;
            }
            fs::rename(&self.temporary, self.path)
        });
        renamed.inspect_err(|_| drop(fs::remove_file(&self.temporary)))?;
        if self.durability == Durability::Full {
            sync_parent(self.path)?;
        }
        Ok(file)
    }

    /// A leftover is removed, not reused: it may have a wider mode, or be a symbolic link.
    fn create_temporary(&self) -> io::Result<File> {
        let mut options = File::options();
        options
            .read(true)
            .write(true)
            .create_new(true)
            .mode(self.mode);
        match options.open(&self.temporary) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                fs::remove_file(&self.temporary)?;
                options.open(&self.temporary)
            }
            opened => opened,
        }
    }
}

/// Replaces a private file that holds a key, and then overwrites the previous content. File systems that write in place
/// would otherwise leave it in free blocks.
///
/// # Errors
/// As [`Replacement::write_with`]. A failure to overwrite is not an error, because the file has been replaced.
pub fn replace_key(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let previous = File::options().write(true).open(path);
    replace(path, PRIVATE).write(content)?;
    // A file that still has a name is a copy that somebody made with a link.
    if let Ok(mut previous) = previous
        && let Ok(found) = previous.metadata()
        && found.nlink() == 0
    {
        let mut zeros = io::Read::take(io::repeat(0), found.len());
        let _ = io::copy(&mut zeros, &mut previous).and_then(|_| previous.sync_data());
    }
    Ok(())
}

/// Syncs the directory that contains `path`, which makes the creation, renaming or removal of `path` durable.
///
/// # Errors
/// If the directory cannot be opened or synced.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| *parent != Path::new(""));
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Creates a directory and its missing parents, accessible only to their owner.
///
/// # Errors
/// If one of them cannot be created.
pub fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Reads a text file, or returns `None` if it does not exist.
///
/// # Errors
/// If it exists and cannot be read.
pub fn read_if_exists(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// What is at `path`, after following links. Only the kernel's word that nothing is there counts as absence.
fn find(path: &Path) -> io::Result<Option<fs::Metadata>> {
    match fs::metadata(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// As [`Path::try_exists`], but nothing exists below a file.
///
/// # Errors
/// If that cannot be determined.
pub fn exists(path: &Path) -> io::Result<bool> {
    Ok(find(path)?.is_some())
}

/// Whether `path` is a directory.
///
/// # Errors
/// If that cannot be determined.
pub fn is_dir(path: &Path) -> io::Result<bool> {
    Ok(find(path)?.is_some_and(|it| it.is_dir()))
}

/// Whether `path` is a regular file.
///
/// # Errors
/// If that cannot be determined.
pub fn is_file(path: &Path) -> io::Result<bool> {
    Ok(find(path)?.is_some_and(|it| it.is_file()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{PermissionsExt, symlink};

    #[test]
    fn a_leftover_temporary_file_is_not_written_through() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join("key"), dir.path().join("other"));
        replace(&path, PUBLIC).write("a longer first one").unwrap();
        fs::write(&other, "unrelated").unwrap();
        symlink(&other, dir.path().join("key.new")).unwrap();
        replace(&path, PRIVATE).write("second").unwrap();
        assert_eq!(read_if_exists(&path).unwrap().as_deref(), Some("second"));
        assert_eq!(fs::read_to_string(&other).unwrap(), "unrelated");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, PRIVATE);
    }

    #[test]
    fn an_error_is_not_absence() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        symlink("loop", dir.path().join("loop")).unwrap();
        for (name, expected) in [
            (".", [true, true, false].map(Some)),
            ("file", [true, false, true].map(Some)),
            ("missing", [Some(false); 3]),
            ("file/below", [Some(false); 3]),
            ("loop", [None; 3]),
        ] {
            let found = [exists, is_dir, is_file].map(|it| it(&dir.path().join(name)).ok());
            assert_eq!(found, expected, "{name}");
        }
    }

    #[test]
    fn a_replaced_key_is_overwritten_unless_it_has_another_name() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("key"), dir.path().join("copy"));
        replace_key(&path, "first").unwrap();
        let first = File::open(&path).unwrap();
        replace_key(&path, "second").unwrap();
        assert_eq!(io::read_to_string(first).unwrap(), "\0".repeat(5));
        fs::hard_link(&path, &link).unwrap();
        replace_key(&path, "third").unwrap();
        assert_eq!(fs::read_to_string(&link).unwrap(), "second");
        assert_eq!(fs::read_to_string(&path).unwrap(), "third");
    }

    #[test]
    fn a_failed_write_keeps_the_old_content_and_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        assert_eq!(read_if_exists(&path).unwrap(), None);
        replace(&path, PRIVATE).write("old").unwrap();
        let failed = replace(&path, PRIVATE).write_with(|file| {
            file.write_all(b"half")?;
            Err(ErrorKind::StorageFull.into())
        });
        assert_eq!(failed.unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
