//! The backend through which rustic_core reads and writes the repository's files, and reports its progress. A failure in
//! the backend ends the process.

use super::damage::Survey;
use super::session::{Session, base_name, parse_id};
use super::{PARALLEL_REQUESTS, in_parallel, lock};
use crate::{Error, Result};
use bytes::Bytes;
use rustic_core::{
    BytesList, FileType, Id, Progress, ProgressBars, ProgressType, ReadBackend, RusticProgress,
    RusticResult, WriteBackend,
};
use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, RwLock};

/// The bytes of the largest file that is read at once. restic's packs have up to 128 MiB, and indexes less.
pub(super) const MAX_FILE_BYTES: usize = 256 << 20;
/// The size of the cache for packs with directories. It saves a request for each directory.
const CACHE_BYTES: usize = 48 << 20;

pub(super) struct Files {
    session: &'static Session,
    /// The packs with directories, oldest first.
    cache: Mutex<VecDeque<(Id, Bytes)>>,
    /// Whether the indexes are read without the blobs that are lost.
    hides_damage: bool,
    /// The state of the packs. With `hides_damage`, it is renewed whenever the indexes are listed.
    survey: RwLock<Option<Survey>>,
    /// The IDs of the snapshots that a prune removes. Their files are deleted just before the prune deletes its first
    /// index, because by then it has copied all the data that it keeps.
    pub(super) expired: Mutex<Vec<String>>,
}

/// The name of a file in restic's layout.
pub(super) fn name(kind: FileType, id: &Id) -> String {
    let (folder, id) = (kind.dirname(), id.to_hex());
    match kind {
        FileType::Config => folder.into(),
        FileType::Pack => format!("{folder}/{}/{}", &id[..2], id.as_str()),
        _ => format!("{folder}/{}", id.as_str()),
    }
}

/// The files of a kind, with their sizes.
pub(super) fn list(session: &Session, kind: FileType) -> Result<Vec<(Id, u32)>> {
    let entry = |(file, size): (String, u64)| {
        let id = match kind {
            FileType::Config => Id::default(),
            _ => parse_id(base_name(&file))?,
        };
        (name(kind, &id) == file).then_some((id, u32::try_from(size).unwrap_or(u32::MAX)))
    };
    let files = session.list(kind.dirname())?;
    Ok(files.into_iter().filter_map(entry).collect())
}

impl Files {
    pub(super) fn new(session: &'static Session, hides_damage: bool) -> Files {
        Files {
            session,
            cache: Mutex::default(),
            hides_damage,
            survey: RwLock::default(),
            expired: Mutex::default(),
        }
    }

    /// Deletes the snapshot files in [`Files::expired`].
    pub(super) fn remove_expired(&self) -> Result<()> {
        // The mutex is held throughout, so that no other thread deletes an index before these files are gone.
        let mut expired = isolation::lock(&self.expired);
        in_parallel(PARALLEL_REQUESTS, expired.iter(), |id| {
            lock::remove(self.session, &format!("snapshots/{id}"))
        })?;
        expired.clear();
        Ok(())
    }

    /// A part of a pack, which is not verified yet.
    pub(super) fn range(
        &self,
        pack: &Id,
        has_trees: bool,
        offset: u32,
        length: u32,
    ) -> Result<Bytes> {
        let (session, file) = (self.session, name(FileType::Pack, pack));
        let (path, length) = (session.path(&file), length as usize);
        let read = |offset: u32, length| {
            let read = session.destination.read_range(&path, offset.into(), length);
            let bytes = session.runtime.block_on(read)?;
            session.step();
            bytes.map(Bytes::from).ok_or_else(|| self.missing(&file))
        };
        let bytes = if has_trees {
            let cached = isolation::lock(&self.cache)
                .iter()
                .find(|it| it.0 == *pack)
                .cloned();
            let whole = cached.map_or_else(|| read(0, MAX_FILE_BYTES), |it| Ok(it.1))?;
            let mut cache = isolation::lock(&self.cache);
            cache.retain(|it| it.0 != *pack);
            while cache.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > CACHE_BYTES {
                cache.pop_front();
            }
            cache.push_back((*pack, whole.clone()));
            whole.slice(whole.len().min(offset as usize)..)
        } else {
            read(offset, length)?
        };
        match bytes.len() >= length {
            true => Ok(bytes.slice(..length)),
            false => Err(session.damaged(&format!("{file} was cut"))),
        }
    }

    fn missing(&self, file: &str) -> Error {
        self.session.damaged(&format!("{file} is missing"))
    }
}

impl ReadBackend for Files {
    fn location(&self) -> String {
        self.session.place()
    }

    fn list_with_size(&self, kind: FileType) -> RusticResult<Vec<(Id, u32)>> {
        let session = self.session;
        let files = session.or_fail(list(session, kind));
        if kind == FileType::Index && self.hides_damage {
            *isolation::write_lock(&self.survey) = Some(session.or_fail(Survey::take(session)));
        }
        Ok(files)
    }

    fn read_full(&self, kind: FileType, id: &Id) -> RusticResult<Bytes> {
        let (session, file) = (self.session, name(kind, id));
        if kind == FileType::Index
            && let Some(survey) = &*isolation::read_lock(&self.survey)
        {
            return Ok(session.or_fail(survey.usable_index(session, id)).into());
        }
        let bytes = session
            .runtime
            .block_on(session.fetch(&file, MAX_FILE_BYTES));
        let bytes = bytes.and_then(|bytes| bytes.ok_or_else(|| self.missing(&file)));
        Ok(session.or_fail(bytes).into())
    }

    fn read_partial(
        &self,
        _: FileType,
        pack: &Id,
        has_trees: bool,
        offset: u32,
        length: u32,
    ) -> RusticResult<Bytes> {
        let bytes = self.range(pack, has_trees, offset, length);
        Ok(self.session.or_fail(bytes))
    }

    fn warmup_path(&self, kind: FileType, id: &Id) -> String {
        name(kind, id)
    }
}

impl WriteBackend for Files {
    fn write_bytes(&self, kind: FileType, id: &Id, _: bool, parts: BytesList) -> RusticResult<()> {
        let (session, file, bytes) = (self.session, name(kind, id), parts.into_vec().concat());
        match kind {
            // The `config` is written without a lock, because no repository exists before it.
            FileType::Config => session.or_fail(session.write(&file, bytes)),
            _ => session.or_fail(lock::change(session, || session.write(&file, bytes))),
        }
        Ok(())
    }

    fn remove(&self, kind: FileType, id: &Id, _: bool) -> RusticResult<()> {
        let session = self.session;
        if kind == FileType::Index {
            session.or_fail(self.remove_expired());
        }
        session.or_fail(lock::remove(session, &name(kind, id)));
        Ok(())
    }
}

/// Passes rustic_core's progress on to the daemon.
#[derive(Clone, Copy)]
pub(super) struct Meter {
    pub(super) session: &'static Session,
    pub(super) counts_bytes: bool,
}

impl fmt::Debug for Meter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Meter")
    }
}

impl ProgressBars for Meter {
    fn progress(&self, kind: ProgressType, _: &str) -> Progress {
        let counts_bytes = matches!(kind, ProgressType::Bytes);
        if counts_bytes {
            self.session.bytes.store(0, Relaxed);
        }
        Progress::new(Meter {
            counts_bytes,
            ..*self
        })
    }
}

impl RusticProgress for Meter {
    fn is_hidden(&self) -> bool {
        false
    }

    fn set_length(&self, length: u64) {
        if self.counts_bytes {
            self.session.total.store(length, Relaxed);
        }
    }

    fn set_title(&self, _: &str) {}

    fn inc(&self, count: u64) {
        match self.counts_bytes {
            true => drop(self.session.bytes.fetch_add(count, Relaxed)),
            false => self.session.step(),
        }
    }

    fn finish(&self) {}
}
