//! Reads and verifies blobs, and sends them to the daemon in order. Neighbours in a pack share a request, and several
//! requests are under way at once, so that a server's latency matters little.

use super::files::Files;
use super::session::Session;
use super::{damage, packs, spawn_thread};
use crate::protocol::{DATA, DATA_BYTES};
use crate::{Error, Result};
use rustic_core::repofile::{BlobType, Tree};
use rustic_core::{DataId, Id, IndexedFullStatus, Repository, TreeId};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::thread::JoinHandle;

/// The most requests that are under way at once. Each has a thread, which also decrypts, decompresses and hashes.
const PARALLEL_READS: usize = 16;
/// The bytes of one request, and of its output, unless a single blob is larger.
const BATCH_BYTES: u32 = 2 << 20;
/// The largest gap between two blobs that share a request. Reading that many unneeded bytes costs less than another request.
const MAX_GAP: u32 = 256 << 10;

/// Whether a blob must be stored as the kind for which it is used, data or directory. restic needs the right kind, while a
/// restore by Starling accepts either.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kinds {
    Exact,
    Either,
}

/// Where a blob is.
#[derive(Clone, Copy)]
pub(super) struct Blob {
    pub(super) id: Id,
    /// Its size once it is decrypted and decompressed.
    pub(super) size: u32,
    is_compressed: bool,
    span: Span,
}

#[derive(Clone, Copy)]
struct Span {
    pack: Id,
    start: u32,
    end: u32,
}

enum Part {
    Bytes(Vec<u8>),
    Blob(Blob),
}

/// A piece of the output whose blobs can be read with one request.
#[derive(Default)]
struct Batch {
    parts: Vec<Part>,
    span: Option<Span>,
    size: usize,
}

pub(super) struct Blobs {
    pub(super) session: &'static Session,
    pub(super) repository: Repository<IndexedFullStatus>,
    files: Arc<Files>,
    batch: Batch,
    reads: VecDeque<JoinHandle<Result<Vec<u8>>>>,
}

impl Span {
    fn join(self, other: Span) -> Option<Span> {
        let (start, end) = (self.start.min(other.start), self.end.max(other.end));
        let gap = self
            .start
            .max(other.start)
            .saturating_sub(self.end.min(other.end));
        let fits = self.pack == other.pack && gap <= MAX_GAP && end - start <= BATCH_BYTES;
        fits.then_some(Span { start, end, ..self })
    }
}

impl Blob {
    fn decode(&self, session: &Session, stored: &[u8]) -> Result<Vec<u8>> {
        let size = self.is_compressed.then_some(self.size);
        let data = packs::decode(session, self.id, size, stored);
        data.filter(|data| data.len() == self.size as usize)
            .ok_or_else(|| damage::changed(session, &self.span.pack))
    }
}

impl Batch {
    fn read(self, session: &Session, files: &Files) -> Result<Vec<u8>> {
        let range = |it: Span| files.range(&it.pack, false, it.start, it.end - it.start);
        let stored = self.span.map(range).transpose()?.unwrap_or_default();
        let first = self.span.map_or(0, |span| span.start);
        let mut output = Vec::with_capacity(self.size);
        for part in self.parts {
            output.extend(match part {
                Part::Bytes(bytes) => bytes,
                Part::Blob(blob) => {
                    let (start, end) = (blob.span.start - first, blob.span.end - first);
                    blob.decode(session, &stored[start as usize..end as usize])?
                }
            });
        }
        Ok(output)
    }
}

impl Blobs {
    pub(super) fn new(
        session: &'static Session,
        repository: Repository<IndexedFullStatus>,
        files: Arc<Files>,
    ) -> Blobs {
        Blobs {
            session,
            repository,
            files,
            batch: Batch::default(),
            reads: VecDeque::new(),
        }
    }

    pub(super) fn has(&self, id: Id, kind: BlobType) -> bool {
        match kind {
            BlobType::Data => self.repository.get_index_entry(&DataId::from(id)).is_ok(),
            BlobType::Tree => self.repository.get_index_entry(&TreeId::from(id)).is_ok(),
        }
    }

    /// Fails unless the directories below `root` are intact, and the indexes list the data of their files. `complete` has
    /// the directories that have passed this check before. They are skipped, and those that pass now are added.
    pub(super) fn verify(
        &self,
        root: TreeId,
        kinds: Kinds,
        complete: &mut BTreeSet<TreeId>,
    ) -> Result<()> {
        let need = |id: Id, kind| match kinds == Kinds::Either || self.has(id, kind) {
            true => self.find(id).map(drop),
            false => Err(self.lacks(id)),
        };
        let (mut pending, mut seen) = (vec![root], BTreeSet::new());
        while let Some(id) = pending.pop() {
            if complete.contains(&id) || !seen.insert(id) {
                continue;
            }
            need(*id, BlobType::Tree)?;
            for node in self.tree(Some(id))?.nodes {
                pending.extend(node.subtree);
                for id in node.content.iter().flatten() {
                    need(**id, BlobType::Data)?;
                }
            }
            self.session.step();
        }
        complete.extend(seen);
        Ok(())
    }

    fn lacks(&self, id: Id) -> Error {
        let cause = isolation::lock(&self.session.noted).clone();
        let cause = cause.filter(|it| it.kind == crate::ErrorKind::Damaged);
        cause.unwrap_or_else(|| self.session.damaged(&format!("no index has the blob {id}")))
    }

    /// Looks a blob up in the indexes, as data or as a directory. Either kind is accepted, because a prune by rustic may
    /// keep only one blob for a file and a directory with the same bytes.
    pub(super) fn find(&self, id: Id) -> Result<Blob> {
        let entry = self.repository.get_index_entry(&DataId::from(id));
        let entry = entry.or_else(|_| self.repository.get_index_entry(&TreeId::from(id)));
        let entry = entry.map_err(|_| self.lacks(id))?;
        let place = entry.location;
        Ok(Blob {
            id,
            size: place.data_length(),
            is_compressed: place.uncompressed_length.is_some(),
            span: Span {
                pack: *entry.pack,
                start: place.offset,
                end: place.offset.saturating_add(place.length),
            },
        })
    }

    pub(super) fn tree(&self, id: Option<TreeId>) -> Result<Tree> {
        let id = id.ok_or_else(|| self.session.damaged("a directory lacks its content"))?;
        let blob = self.find(*id)?;
        let Span { pack, start, end } = blob.span;
        let stored = self.files.range(&pack, true, start, end - start)?;
        let tree = serde_json::from_slice(&blob.decode(self.session, &stored)?);
        tree.map_err(|error| {
            self.session
                .damaged(&format!("a directory is invalid: {error}"))
        })
    }

    pub(super) fn push_bytes(&mut self, bytes: Vec<u8>) -> Result<()> {
        self.push(bytes.len(), Part::Bytes(bytes))
    }

    pub(super) fn push_blob(&mut self, blob: Blob) -> Result<()> {
        let joined = self
            .batch
            .span
            .map_or(Some(blob.span), |it| it.join(blob.span));
        if joined.is_none() {
            self.begin_read(PARALLEL_READS)?;
        }
        self.batch.span = joined.or(Some(blob.span));
        self.push(blob.size as usize, Part::Blob(blob))
    }

    fn push(&mut self, size: usize, part: Part) -> Result<()> {
        self.batch.parts.push(part);
        self.batch.size += size;
        match self.batch.size >= BATCH_BYTES as usize {
            true => self.begin_read(PARALLEL_READS),
            false => Ok(()),
        }
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.begin_read(0)
    }

    /// Begins to read the current batch. Then sends the oldest batches to the daemon, until only `remaining` reads are under way.
    fn begin_read(&mut self, remaining: usize) -> Result<()> {
        let (batch, session) = (std::mem::take(&mut self.batch), self.session);
        let files = self.files.clone();
        self.reads
            .push_back(spawn_thread(move || batch.read(session, &files))?);
        while self.reads.len() > remaining
            && let Some(read) = self.reads.pop_front()
        {
            let output = read
                .join()
                .map_err(|_| Error::other("a read has panicked"))??;
            for part in output.chunks(DATA_BYTES) {
                session.send(DATA, part).map_err(Error::other)?;
            }
        }
        Ok(())
    }
}
