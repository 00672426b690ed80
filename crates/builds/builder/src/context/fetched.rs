//! Caches the last download from each URL and repository, to avoid fetching it again and as a fallback when the server
//! is unreachable.
//!
//! Each has one file: the content, a JSON note, and the note's length as four little-endian bytes. The file gets its
//! name once it is synced. Its mtime is the time of last use, and a build that reads it holds a hard link to it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::mirrors::id_of;
use crate::cancel::cancelable;
use crate::error::Result;
use crate::files::spool::{Incoming, Scratch, Stored, Sum};
use crate::usage::{Record, RecordKind, RecordStore};

/// The note's format version. It is also part of the file name, so a file of another format is never replaced.
const FORMAT: u32 = 1;
/// The maximum size of a note in bytes. A note contains a URL and two headers.
const MAX_NOTE: u32 = 1 << 20;

/// The origin of a download or checkout.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The URL without secrets.
    pub(super) shown: String,
    /// The `ETag`, or the commit.
    pub(super) version: Option<String>,
    /// `Last-Modified`.
    pub(super) modified: Option<SystemTime>,
    /// When it was fetched.
    pub(super) fetched: SystemTime,
    /// A warning for each build that uses it.
    pub(super) warning: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Note {
    format: u32,
    origin: Origin,
    sum: Sum,
}

/// A download, or the tar of a checkout.
pub(super) struct Fetched {
    pub(super) origin: Origin,
    pub(super) content: Stored,
}

impl Fetched {
    /// The warning for a build that uses this copy without revalidation.
    pub(super) fn stale(&self, why: &str) -> String {
        let when = httpdate::fmt_http_date(self.origin.fetched);
        format!(
            "cannot reach {}, so the cached copy from {when} is used: {why}",
            self.origin.shown
        )
    }
}

/// The directory of cached downloads and checkouts.
#[derive(Clone)]
pub(super) struct FetchCache {
    directory: PathBuf,
    scratch: Scratch,
}

impl FetchCache {
    pub(super) fn open(directory: &Path, scratch: Scratch) -> io::Result<Self> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        Ok(Self {
            directory: directory.to_owned(),
            scratch,
        })
    }

    fn path(&self, key: &str) -> PathBuf {
        self.directory.join(id_of(&format!("{FORMAT} {key}")))
    }

    /// Also returns `None` for an unreadable file, which is then fetched again.
    pub(super) async fn get(&self, key: &str) -> Option<Fetched> {
        let (path, temp) = (self.path(key), self.scratch.temp_path());
        let read = cancelable(move |_| {
            fs::hard_link(path, &temp.0)?;
            let file = File::open(&temp.0)?;
            let (note, size) = read_note(&file)?;
            file.set_modified(SystemTime::now())?;
            Ok(Fetched {
                origin: note.origin,
                content: Stored::alone(temp, size, note.sum),
            })
        });
        read.await.ok()
    }

    pub(super) async fn put(&self, key: &str, origin: Origin, file: Incoming) -> Result<Fetched> {
        let (path, second) = (self.path(key), self.scratch.temp_path());
        cancelable(move |_| {
            let content = file.alone()?;
            let note = Note {
                format: FORMAT,
                origin,
                sum: content.sum,
            };
            let mut bytes = serde_json::to_vec(&note).map_err(io::Error::from)?;
            bytes.extend((bytes.len() as u32).to_le_bytes());
            let mut file = File::options().append(true).open(content.pack.path())?;
            file.write_all(&bytes)?;
            file.sync_data()?;
            fs::hard_link(content.pack.path(), &second.0)?;
            fs::rename(&second.0, path)?;
            Ok(Fetched {
                origin: note.origin,
                content,
            })
        })
        .await
    }

    fn record(&self, id: &str) -> io::Result<Record> {
        let file = File::open(self.directory.join(id))?;
        let (metadata, (note, _)) = (file.metadata()?, read_note(&file)?);
        Ok(Record {
            id: id.to_owned(),
            kind: RecordKind::Context,
            parent: None,
            description: note.origin.shown,
            size: metadata.len(),
            in_use: metadata.nlink() > 1,
            shared: false,
            created: note.origin.fetched,
            last_used: metadata.modified()?,
            uses: 1,
        })
    }
}

impl RecordStore for FetchCache {
    fn records(&self) -> Vec<Record> {
        let entries = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        entries
            .filter_map(|entry| self.record(entry.file_name().to_str()?).ok())
            .collect()
    }

    fn remove(&self, id: &str) -> io::Result<bool> {
        let free = !id.contains('/') && self.record(id).is_ok_and(|record| !record.in_use);
        if free {
            fs::remove_file(self.directory.join(id))?;
        }
        Ok(free)
    }
}

/// Returns the note and the number of bytes before it.
fn read_note(file: &File) -> io::Result<(Note, u64)> {
    let mut length = [0; 4];
    let end = file.metadata()?.len().saturating_sub(length.len() as u64);
    file.read_exact_at(&mut length, end)?;
    let mut bytes = vec![0; u32::from_le_bytes(length).min(MAX_NOTE) as usize];
    let size = end.saturating_sub(bytes.len() as u64);
    file.read_exact_at(&mut bytes, size)?;
    let note: Note = serde_json::from_slice(&bytes)?;
    if note.format != FORMAT {
        return Err(io::ErrorKind::InvalidData.into());
    }
    Ok((note, size))
}
