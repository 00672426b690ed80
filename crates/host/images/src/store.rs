//! The directories on disk: blobs by digest, temporary files, and durable writes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::digest::{Digest, Hasher};
use crate::error::StoreError;

/// The read buffer size for streams, in bytes.
pub(crate) const CHUNK: usize = 64 * 1024;
/// Configurations and manifests are read into memory; real ones are a few KiB (registries refuse manifests above 4
/// MiB).
pub(crate) const MAX_DOCUMENT: u64 = 8 << 20;

/// The store's directory layout. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    root: Arc<Path>,
    next_temporary: Arc<AtomicU64>,
}

impl Store {
    /// Creates missing directories and removes what a crash left in `tmp`.
    pub(crate) fn open(root: &Path) -> Result<Self, StoreError> {
        let store = Self {
            root: root.into(),
            next_temporary: Arc::default(),
        };
        remove_dir_if_exists(&store.root.join("tmp"))?;
        for directory in ["blobs/sha256", "layers", "records", "tmp"] {
            let path = root.join(directory);
            // Containers' files must not be reachable by users of the host, so the layers are behind 0700.
            let made = fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&path);
            made.map_err(StoreError::at("create", &path))?;
        }
        // Layers contain setuid binaries and devices. A copy or a restored backup may have made them accessible.
        fs::set_permissions(root, fs::Permissions::from_mode(0o700))
            .map_err(StoreError::at("restrict access to", root))?;
        Ok(store)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn blob_path(&self, digest: &Digest) -> PathBuf {
        self.root.join("blobs/sha256").join(digest.hex())
    }

    /// Whether the blob exists and is not empty. A full disk or a power failure may have left it empty.
    pub(crate) fn has_blob(&self, digest: &Digest) -> bool {
        let is_filled = |file: fs::Metadata| file.is_file() && file.len() > 0;
        digest.is_sha256() && fs::metadata(self.blob_path(digest)).is_ok_and(is_filled)
    }

    /// Removes the blob if its content no longer matches its digest.
    pub(crate) fn drop_damaged_blob(&self, digest: &Digest) -> Result<(), StoreError> {
        let mut hasher = Hasher::default();
        let mut file = self.open_blob(digest)?;
        let mut buffer = vec![0; CHUNK];
        let is_whole = loop {
            match file.read(&mut buffer) {
                Ok(0) => break hasher.finish() == *digest,
                Ok(count) => hasher.update(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break false,
            }
        };
        if !is_whole {
            self.set_aside(&self.blob_path(digest))?;
        }
        Ok(())
    }

    pub(crate) fn open_blob(&self, digest: &Digest) -> Result<File, StoreError> {
        let path = self.blob_path(digest);
        File::open(&path).map_err(StoreError::at("open", &path))
    }

    /// Reads a small blob into memory. Its digest is verified again, because the content determines what runs.
    pub(crate) fn read_document(&self, digest: &Digest) -> Result<Vec<u8>, StoreError> {
        let path = self.blob_path(digest);
        let mut bytes = Vec::new();
        let read = self
            .open_blob(digest)?
            .take(MAX_DOCUMENT)
            .read_to_end(&mut bytes);
        read.map_err(StoreError::at("read", &path))?;
        if Digest::of(&bytes) != *digest {
            let damaged = io::Error::new(
                io::ErrorKind::InvalidData,
                "its content does not match its digest",
            );
            return Err(StoreError::at("use", &path)(damaged));
        }
        Ok(bytes)
    }

    /// Stores a small blob, unless an intact copy exists.
    pub(crate) fn write_document(&self, bytes: &[u8]) -> Result<Digest, StoreError> {
        let digest = Digest::of(bytes);
        if self.read_document(&digest).is_err() {
            let mut blob = self.new_blob()?;
            blob.write(bytes)?;
            blob.finish()?.adopt(self)?;
        }
        Ok(digest)
    }

    /// Creates a writer for a new blob.
    pub(crate) fn new_blob(&self) -> Result<BlobWriter, StoreError> {
        let temporary = Temporary {
            path: self.temporary_path("blob"),
        };
        let file = create(&temporary.path)?;
        Ok(BlobWriter {
            file,
            temporary,
            hasher: Hasher::default(),
            assumed: None,
            size: 0,
        })
    }

    /// A new directory under `tmp`, removed when it is dropped.
    pub(crate) fn temporary_dir(&self, what: &str) -> Result<Temporary, StoreError> {
        let path = self.temporary_path(what);
        fs::DirBuilder::new()
            .mode(0o700)
            .create(&path)
            .map_err(StoreError::at("create", &path))?;
        Ok(Temporary { path })
    }

    /// Moves `path` aside immediately; it is deleted when the result is dropped. Returns `None` if it does not exist.
    pub(crate) fn set_aside(&self, path: &Path) -> Result<Option<Temporary>, StoreError> {
        let doomed = Temporary {
            path: self.temporary_path("removed"),
        };
        match fs::rename(path, &doomed.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            moved => moved
                .map(|()| Some(doomed))
                .map_err(StoreError::at("remove", path)),
        }
    }

    /// Flushes all writes below the root to disk. This takes one call per image instead of one per file.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        let synced = File::open(&self.root).and_then(|root| Ok(rustix::fs::syncfs(&root)?));
        synced.map_err(StoreError::at("sync", &self.root))
    }

    /// Replaces the file `path` by `bytes`, durably.
    pub(crate) fn write_durably(&self, path: &Path, bytes: &[u8]) -> Result<(), StoreError> {
        let replacement = disk::replace(path, disk::PRIVATE).through(self.temporary_path("file"));
        replacement
            .write(bytes)
            .map_err(StoreError::at("write", path))
    }

    /// Removes the file `path`, durably.
    pub(crate) fn remove_durably(&self, path: &Path) -> Result<(), StoreError> {
        match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed.map_err(StoreError::at("remove", path))?,
        }
        sync_parent(path)
    }

    fn temporary_path(&self, what: &str) -> PathBuf {
        let number = self.next_temporary.fetch_add(1, Ordering::Relaxed);
        self.root.join("tmp").join(format!("{what}-{number}"))
    }
}

/// A file or directory that is removed on drop, unless it was moved into place.
#[derive(Debug)]
pub(crate) struct Temporary {
    path: PathBuf,
}

impl Temporary {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Cancels the removal, after the path was moved away.
    pub(crate) fn forget(mut self) {
        self.path = PathBuf::new();
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.path.as_os_str().is_empty() {
            return;
        }
        if let Err(error) = rooted::remove_tree(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            // The path is in `tmp`, which the next open empties.
            tracing::warn!(path = %self.path.display(), %error, "a temporary file could not be removed");
        }
    }
}

/// A blob that is being received.
pub(crate) struct BlobWriter {
    file: File,
    temporary: Temporary,
    hasher: Hasher,
    assumed: Option<Digest>,
    size: u64,
}

impl BlobWriter {
    /// Turns off hashing, for a caller that verifies the same bytes against `digest` before it adopts the blob.
    pub(crate) fn assume_digest(&mut self, digest: Digest) {
        self.assumed = Some(digest);
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        if self.assumed.is_none() {
            self.hasher.update(bytes);
        }
        self.size += bytes.len() as u64;
        self.file
            .write_all(bytes)
            .map_err(StoreError::at("write", &self.temporary.path))
    }

    /// Finishes the blob and syncs it.
    pub(crate) fn finish(self) -> Result<ReceivedBlob, StoreError> {
        self.file
            .sync_data()
            .map_err(StoreError::at("sync", &self.temporary.path))?;
        Ok(self.finish_unsynced())
    }

    /// Finishes a blob that will not be adopted, without a sync.
    pub(crate) fn finish_unsynced(self) -> ReceivedBlob {
        ReceivedBlob {
            digest: self.assumed.unwrap_or_else(|| self.hasher.finish()),
            size: self.size,
            temporary: self.temporary,
        }
    }
}

/// A blob that is on disk, but not yet moved into place.
pub(crate) struct ReceivedBlob {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    temporary: Temporary,
}

impl ReceivedBlob {
    pub(crate) fn path(&self) -> &Path {
        self.temporary.path()
    }

    /// Moves the blob into the store. The caller has checked the digest.
    pub(crate) fn adopt(self, store: &Store) -> Result<Digest, StoreError> {
        let path = store.blob_path(&self.digest);
        fs::rename(self.temporary.path(), &path).map_err(StoreError::at("write", &path))?;
        self.temporary.forget();
        Ok(self.digest)
    }
}

pub(crate) fn create(path: &Path) -> Result<File, StoreError> {
    let file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    file.map_err(StoreError::at("create", path))
}

fn sync_parent(path: &Path) -> Result<(), StoreError> {
    let parent = path.parent().unwrap_or(Path::new("/"));
    let synced = File::open(parent).and_then(|directory| directory.sync_all());
    synced.map_err(StoreError::at("sync", parent))
}

fn remove_dir_if_exists(path: &Path) -> Result<(), StoreError> {
    match rooted::remove_tree(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::at("empty", path)),
    }
}
