//! Stores the contents of received files. They are hashed as they arrive, and small files share a pack file, so ten
//! thousand of them need only a few inodes. Written data never changes, and is removed with the last tree that uses it.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::cancel::Cancel;

/// Files up to this many bytes share a pack, and are buffered in memory until complete.
const SMALL: usize = 256 << 10;
/// The size in bytes at which a shared pack is full. A single live file keeps the whole pack on disk.
const FULL: u64 = 8 << 20;
/// The I/O buffer size in bytes.
pub(crate) const BUFFER: usize = 128 << 10;
/// The number of bytes of a `#!` line that the kernel reads.
const SHEBANG: usize = 256;

/// Returns a number that is unique within this process.
pub(crate) fn serial() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// A private directory for data that does not outlive the daemon. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Scratch(Arc<Path>);

impl Scratch {
    /// Opens the directory and removes what an earlier daemon left in it.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        if disk::exists(path)?
            && let Err(error) = rooted::remove_tree(path)
        {
            tracing::warn!(%error, "cannot remove the build contexts of an earlier run");
        }
        // Use a new name: a git process of a killed daemon may still be writing.
        let started = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let path = std::path::absolute(path.join(started.as_nanos().to_string()))?;
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)?;
        Ok(Self(path.into()))
    }

    /// Returns an unused path.
    pub(crate) fn temp_path(&self) -> TempPath {
        TempPath(self.0.join(serial().to_string()))
    }
}

/// The path of a file or directory that is removed on drop.
pub(crate) struct TempPath(pub(crate) PathBuf);

impl Drop for TempPath {
    fn drop(&mut self) {
        let path = std::mem::take(&mut self.0);
        // Leftovers are removed at the next start.
        let remove = move || drop(rooted::remove_tree(&path));
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(remove)),
            Err(_) => remove(),
        }
    }
}

/// A file that stores the contents of one or more files.
pub(crate) struct Pack {
    temp: TempPath,
    size: AtomicU64,
}

impl Pack {
    pub(crate) fn path(&self) -> &Path {
        &self.temp.0
    }

    pub(crate) fn size(&self) -> u64 {
        self.size.load(Ordering::Relaxed)
    }
}

/// A summary of a file's contents, which avoids reading them again.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Sum {
    pub(crate) sha256: [u8; 32],
    /// Whether the file starts with a `#!` line that ends in CRLF.
    pub(crate) crlf: bool,
}

/// Computes a [`Sum`] of the bytes written to it.
#[derive(Default)]
pub(crate) struct SumWriter {
    hasher: Sha256,
    head: Vec<u8>,
}

impl SumWriter {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.head
            .extend_from_slice(&bytes[..bytes.len().min(SHEBANG - self.head.len())]);
    }

    pub(crate) fn finish(self) -> Sum {
        let line = self
            .head
            .split(|byte| *byte == b'\n')
            .next()
            .unwrap_or_default();
        let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
        // `#![` starts a Rust file.
        let script = line.starts_with(b"#!") && !line.starts_with(b"#![");
        Sum {
            sha256: self.hasher.finalize().into(),
            crlf: script && line.ends_with(b"\r"),
        }
    }
}

/// The contents of one file.
#[derive(Clone)]
pub(crate) struct Stored {
    pub(crate) pack: Arc<Pack>,
    offset: u64,
    pub(crate) size: u64,
    pub(crate) sum: Sum,
}

impl Stored {
    /// The first `size` bytes of the file at `temp`.
    pub(crate) fn alone(temp: TempPath, size: u64, sum: Sum) -> Self {
        Self {
            pack: Arc::new(Pack {
                temp,
                size: size.into(),
            }),
            offset: 0,
            size,
            sum,
        }
    }

    pub(crate) fn open(&self) -> io::Result<io::Take<File>> {
        let mut file = File::open(self.pack.path())?;
        file.seek(SeekFrom::Start(self.offset))?;
        Ok(file.take(self.size))
    }
}

/// A file that is being received.
pub(crate) struct Incoming {
    scratch: Scratch,
    summing: SumWriter,
    size: u64,
    buffer: Vec<u8>,
    own: Option<(TempPath, File)>,
}

impl Incoming {
    pub(crate) fn new(scratch: &Scratch) -> Self {
        Self {
            scratch: scratch.clone(),
            summing: SumWriter::default(),
            size: 0,
            buffer: Vec::new(),
            own: None,
        }
    }

    /// Finishes the file in its own pack.
    pub(crate) fn alone(mut self) -> io::Result<Stored> {
        let (temp, _) = self.spill()?;
        Ok(Stored::alone(temp, self.size, self.summing.finish()))
    }

    fn spill(&mut self) -> io::Result<(TempPath, File)> {
        let (temp, mut file) = self.own.take().map_or_else(|| create(&self.scratch), Ok)?;
        file.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok((temp, file))
    }
}

impl Write for Incoming {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.summing.update(bytes);
        self.size += bytes.len() as u64;
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() > SMALL {
            self.own = Some(self.spill()?);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn create(scratch: &Scratch) -> io::Result<(TempPath, File)> {
    let temp = scratch.temp_path();
    File::create_new(&temp.0).map(|file| (temp, file))
}

/// Collects files in packs. They can be read after [`Spool::close`].
#[derive(Default)]
pub(crate) struct Spool(Option<(Arc<Pack>, BufWriter<File>)>);

impl Spool {
    pub(crate) fn add(&mut self, file: Incoming) -> io::Result<Stored> {
        if file.own.is_some() {
            return file.alone();
        }
        let (pack, writer) = match &mut self.0 {
            Some(open) => open,
            none => {
                let (temp, file) = create(&file.scratch)?;
                none.insert((
                    Arc::new(Pack {
                        temp,
                        size: 0.into(),
                    }),
                    BufWriter::with_capacity(BUFFER, file),
                ))
            }
        };
        writer.write_all(&file.buffer)?;
        let offset = pack.size.fetch_add(file.size, Ordering::Relaxed);
        let stored = Stored {
            pack: pack.clone(),
            offset,
            size: file.size,
            sum: file.summing.finish(),
        };
        if offset >= FULL {
            self.close()?;
        }
        Ok(stored)
    }

    pub(crate) fn close(&mut self) -> io::Result<()> {
        self.0
            .take()
            .map_or(Ok(()), |(_pack, mut writer)| writer.flush())
    }
}

/// Copies exactly `size` bytes, unless the build is cancelled.
pub(crate) fn pass(
    mut from: impl Read,
    mut size: u64,
    cancel: &Cancel,
    mut to: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let piece = |size: u64| size.min(BUFFER as u64) as usize;
    let mut buffer = vec![0; piece(size)];
    while size > 0 {
        cancel.check()?;
        buffer.truncate(piece(size));
        from.read_exact(&mut buffer)?;
        to(&buffer)?;
        size -= buffer.len() as u64;
    }
    Ok(())
}
