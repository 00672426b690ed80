//! Files in the sub-folders of a destination, which several hosts may use at once.

use super::{DestinationClient, DestinationError, Kind, Result, on_disk};
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// The most entries in the list of a directory. A repository with that many files holds tens of terabytes.
const MAX_ENTRIES: usize = 1 << 20;
/// The levels of directories that are listed. A repository has its data in two.
const MAX_DEPTH: usize = 2;

/// The result of [`DestinationClient::repository_files`].
pub struct FileList {
    /// The full names and the sizes.
    pub files: Vec<(String, u64)>,
    /// Whether it has ended early, as it was allowed to.
    pub is_cut: bool,
}

impl DestinationClient {
    /// The text that is appended to a file's name in a directory, together with a random number, until the file is
    /// completely written.
    pub const UNFINISHED: &str = "-tmp-";

    /// Reads a file. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// If it cannot be read, or has more than `limit` bytes.
    pub async fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>> {
        match self.read_from(name, None, limit.saturating_add(1)).await? {
            Some(bytes) if bytes.len() > limit => Err(DestinationError(format!(
                "cannot read {name}: it has more than {limit} bytes"
            ))),
            bytes => Ok(bytes),
        }
    }

    /// Reads a part of a file, or less if it ends earlier. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// If it cannot be read.
    pub async fn read_range(
        &self,
        name: &str,
        offset: u64,
        length: usize,
    ) -> Result<Option<Vec<u8>>> {
        self.read_from(name, Some(offset), length).await
    }

    async fn read_from(
        &self,
        name: &str,
        offset: Option<u64>,
        limit: usize,
    ) -> Result<Option<Vec<u8>>> {
        let root = match &self.0 {
            Kind::S3(folder) => return folder.read(name, offset, limit).await,
            Kind::Directory(root) => root.clone(),
        };
        on_disk("read", root.join(name), move |path| {
            let Some(mut file) = if_exists(&root, File::open(path))? else {
                return Ok(None);
            };
            let size = file.metadata()?.len().min(limit as u64);
            let mut bytes = Vec::with_capacity(size as usize);
            file.seek(SeekFrom::Start(offset.unwrap_or(0)))?;
            file.take(limit as u64).read_to_end(&mut bytes)?;
            Ok(Some(bytes))
        })
        .await
    }

    /// Creates a sub-folder unless it exists. Its parent must exist: that may be a file system that is not mounted.
    ///
    /// # Errors
    /// If it cannot be created.
    pub async fn create_folder(&self, name: &str) -> Result<()> {
        match &self.0 {
            Kind::S3(_) => Ok(()),
            Kind::Directory(root) => on_disk("create", root.join(name), create_directory).await,
        }
    }

    /// Writes a file atomically and durably. It creates the file's folder, but none above that.
    ///
    /// # Errors
    /// If it cannot be written.
    pub async fn write(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let root = match &self.0 {
            Kind::S3(folder) => return folder.put(name, bytes).await.map(drop),
            Kind::Directory(root) => root.clone(),
        };
        let random = backoff::random();
        let temporary = root.join(format!("{name}{}{random:x}", Self::UNFINISHED));
        on_disk("write", root.join(name), move |path| {
            if let Some(folder) = path.parent().filter(|folder| *folder != root) {
                create_directory(folder)?;
            }
            let file = disk::replace(path, disk::PRIVATE);
            file.through(temporary).write(bytes)
        })
        .await
    }

    /// Deletes a file durably, if it exists.
    ///
    /// # Errors
    /// If it cannot be deleted.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let root = match &self.0 {
            Kind::S3(folder) => return folder.delete(name).await.map(drop),
            Kind::Directory(root) => root.clone(),
        };
        on_disk("delete", root.join(name), move |path| {
            let removed = if_exists(&root, fs::remove_file(path))?;
            removed.map_or(Ok(()), |()| disk::sync_parent(path))
        })
        .await
    }

    /// The file `name`, or the files below the sub-folder `name`: their full names and their sizes.
    ///
    /// # Errors
    /// If they cannot be listed, or the destination itself is missing.
    pub async fn files(&self, name: &str) -> Result<Vec<(String, u64)>> {
        match &self.0 {
            Kind::S3(folder) => {
                let (mut files, below) =
                    (folder.sizes(name, None).await?.files, format!("{name}/"));
                files.retain(|(file, _)| file == name || file.starts_with(&below));
                Ok(files)
            }
            Kind::Directory(root) => list_directory(root, name, MAX_DEPTH).await,
        }
    }

    /// All files of the repository in the sub-folder `name`, as [`DestinationClient::files`] returns them. With `until`,
    /// a long list may lack the files that do not sort before this name in the repository.
    ///
    /// # Errors
    /// As there.
    pub async fn repository_files(&self, name: &str, until: Option<&str>) -> Result<FileList> {
        let until = until.map(|it| format!("{name}/{it}"));
        match &self.0 {
            Kind::S3(folder) => folder.sizes(&format!("{name}/"), until.as_deref()).await,
            Kind::Directory(root) => Ok(FileList {
                files: list_directory(root, name, MAX_DEPTH + 1).await?,
                is_cut: false,
            }),
        }
    }

    /// The names of the sub-folders.
    pub(crate) async fn folders(&self) -> Result<Vec<String>> {
        match &self.0 {
            Kind::S3(folder) => folder.folders().await,
            Kind::Directory(root) => {
                on_disk("list", root.clone(), |root| {
                    let mut names = entries(root)?;
                    // An entry that cannot be examined counts as a folder, so that the error appears when it is opened.
                    names.retain(|name| !matches!(disk::is_file(&root.join(name)), Ok(true)));
                    Ok(names)
                })
                .await
            }
        }
    }
}

async fn list_directory(root: &Path, name: &str, levels: usize) -> Result<Vec<(String, u64)>> {
    let (root, name) = (root.to_owned(), name.to_owned());
    on_disk("list", root.join(&name), move |_| {
        let mut files = Vec::new();
        collect(&root, name, levels, &mut files).map(|()| files)
    })
    .await
}

/// Turns "not found" into `None`, but only if the destination's directory exists. Otherwise it may just not be mounted.
fn if_exists<T>(root: &Path, result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => match disk::is_dir(root)? {
            true => Ok(None),
            false => Err(io::Error::other(format!(
                "the directory {} is missing on this host: create or mount it",
                root.display()
            ))),
        },
        result => result.map(Some),
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        created => created.and_then(|()| disk::sync_parent(path)),
    }
}

fn too_many() -> io::Error {
    io::Error::other(format!("it has more than {MAX_ENTRIES} files"))
}

/// The names in a directory. One that is not UTF-8 belongs to no repository.
fn entries(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().into_string());
        if names.len() > MAX_ENTRIES {
            return Err(too_many());
        }
    }
    Ok(names)
}

fn collect(
    root: &Path,
    name: String,
    levels: usize,
    files: &mut Vec<(String, u64)>,
) -> io::Result<()> {
    let path = root.join(&name);
    match if_exists(root, path.metadata())? {
        Some(found) if found.is_file() && files.len() == MAX_ENTRIES => return Err(too_many()),
        Some(found) if found.is_file() => files.push((name, found.len())),
        Some(found) if found.is_dir() && levels > 0 => {
            for entry in entries(&path)? {
                collect(root, format!("{name}/{entry}"), levels - 1, files)?;
            }
        }
        _ => {}
    }
    Ok(())
}
