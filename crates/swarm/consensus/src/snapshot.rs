//! Snapshots on disk: one file each, complete or absent.
//!
//! A file is a header frame followed by the data in sealed blocks. The header holds the data's length and checksum. The
//! file is written under a temporary name, synced and renamed, and then the directory is synced.
//!
//! A snapshot from the leader is stored before openraft sees it ([`SnapshotStore::receive`]). openraft purges the log
//! as soon as it has a snapshot, so a member that crashes then must find the purged state on disk.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use prost::Message;
use wire::raft as pb;

use crate::StartError;
use crate::codec;
use crate::lock::DirLock;
use crate::machine::Restored;
use crate::seal::{self, Seal, SealedBlocks};
use crate::types::{Snapshot, SnapshotMeta};
use crate::wal::{frame, io_error, segment};

const PREFIX: &str = "snapshot-";
const TEMPORARY: &str = "snapshot-new.tmp";
/// Sequence number that seeds the checksum of snapshot files; log segments count from 0 and never get here.
const SEED: u64 = u64::MAX;
/// Maximum bytes of a snapshot from another member. Anything larger is not a cluster's state. The state's own limit is
/// far lower, but a leader that exceeds that limit must not lose its followers because of it.
pub(crate) const MAX_SNAPSHOT_BYTES: u64 = 4 << 30;

/// The data of a snapshot.
#[derive(Clone, Debug)]
pub(crate) enum SnapshotData {
    /// A file of this member.
    Stored(Arc<Stored>),
    /// Received from the leader.
    Received(Bytes),
    /// Received from the leader, on disk and decoded.
    Prepared(Arc<Prepared>),
}

/// A snapshot from the leader that is ready to replace the state.
pub(crate) struct Prepared {
    /// Its file.
    pub(crate) snapshot: Snapshot,
    /// Replaces the state. Used once.
    pub(crate) restored: Mutex<Option<Restored>>,
}

impl Prepared {
    pub(crate) fn take(&self) -> Option<Restored> {
        isolation::lock(&self.restored).take()
    }
}

impl std::fmt::Debug for Prepared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Prepared({:?})", self.snapshot.meta)
    }
}

/// The data part of a snapshot file. The open file stays readable after a newer snapshot replaced it.
#[derive(Debug)]
pub(crate) struct Stored {
    file: File,
    path: PathBuf,
    offset: u64,
    /// How the data is sealed. `None` in files written before sealing was introduced.
    sealed: Option<(Arc<Seal>, SealedBlocks)>,
    pub(crate) size: u64,
    pub(crate) crc32c: u32,
}

impl Stored {
    /// Reads up to `len` bytes at `at`. Blocking.
    pub(crate) fn read_at(&self, at: u64, len: usize) -> io::Result<Bytes> {
        let left = self.size.saturating_sub(at);
        let len = len.min(usize::try_from(left).unwrap_or(usize::MAX));
        let Some((seal, blocks)) = &self.sealed else {
            let mut bytes = vec![0; len];
            self.file.read_exact_at(&mut bytes, self.offset + at)?;
            return Ok(bytes.into());
        };
        let mut bytes = Vec::with_capacity(len);
        let mut at = at;
        while bytes.len() < len {
            let number = u32::try_from(at / seal::BLOCK as u64).map_err(io::Error::other)?;
            let block = self.read_block(seal, blocks, number)?;
            let skip = usize::try_from(at % seal::BLOCK as u64).map_err(io::Error::other)?;
            let part = block.get(skip..).filter(|part| !part.is_empty());
            let part = part.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
            let take = part.len().min(len - bytes.len());
            bytes.extend_from_slice(&part[..take]);
            at += take as u64;
        }
        Ok(bytes.into())
    }

    fn read_block(&self, seal: &Seal, blocks: &SealedBlocks, number: u32) -> io::Result<Vec<u8>> {
        let (offset, len) = seal::sealed_range(self.size, number);
        let mut sealed = vec![0; len];
        self.file.read_exact_at(&mut sealed, self.offset + offset)?;
        seal.open_block(blocks, number, &sealed).map_err(|error| {
            let text = format!("{} cannot be read: {error}", self.path.display());
            io::Error::new(io::ErrorKind::InvalidData, text)
        })
    }
}

impl SnapshotData {
    /// Reads all the data and verifies its checksum. Blocking.
    pub(crate) fn bytes(&self) -> io::Result<Bytes> {
        let stored = match self {
            Self::Received(bytes) => return Ok(bytes.clone()),
            Self::Prepared(prepared) => return prepared.snapshot.snapshot.bytes(),
            Self::Stored(stored) => stored,
        };
        let bytes = stored.read_at(0, usize::MAX)?;
        if crc32c::crc32c(&bytes) != stored.crc32c {
            let text = format!(
                "the data of {} do not match their checksum",
                stored.path.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        Ok(bytes)
    }
}

/// A member's snapshot storage. At most one snapshot is current.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    dir: PathBuf,
    raft_id: u64,
    seal: Arc<Seal>,
    current: Mutex<Option<Snapshot>>,
    /// The bytes of the entries that were applied since a snapshot was last requested.
    pub(crate) applied_bytes: AtomicU64,
    /// Serializes writers: a snapshot may arrive from the leader while one is being built. `None` once closed.
    writing: Mutex<Option<Writing>>,
}

/// The right to write into the directory.
#[derive(Debug)]
struct Writing {
    _lock: Option<DirLock>,
}

impl SnapshotStore {
    /// Finds the newest snapshot and removes what an interrupted write left. Blocking.
    pub(crate) fn open(
        dir: &Path,
        raft_id: u64,
        seal: Arc<Seal>,
        lock: Option<DirLock>,
    ) -> Result<Self, StartError> {
        let mut newest: Option<(Snapshot, PathBuf)> = None;
        for path in list(dir).map_err(io_error("list", dir))? {
            if path.file_name().is_some_and(|name| name == TEMPORARY) {
                std::fs::remove_file(&path).map_err(io_error("remove", &path))?;
                continue;
            }
            let snapshot = read_header(&path, raft_id, &seal)?;
            let older = match &newest {
                Some((best, _)) if best.meta.last_log_id >= snapshot.meta.last_log_id => Some(path),
                _ => newest.replace((snapshot, path)).map(|(_, path)| path),
            };
            if let Some(older) = older {
                std::fs::remove_file(&older).map_err(io_error("remove", &older))?;
            }
        }
        let current = Mutex::new(newest.map(|(snapshot, _)| snapshot));
        Ok(Self {
            dir: dir.to_owned(),
            raft_id,
            seal,
            current,
            applied_bytes: AtomicU64::new(0),
            writing: Mutex::new(Some(Writing { _lock: lock })),
        })
    }

    pub(crate) fn current(&self) -> Option<Snapshot> {
        isolation::lock(&self.current).clone()
    }

    /// The size of the current snapshot in bytes; 0 without one.
    pub(crate) fn size(&self) -> u64 {
        let current = isolation::lock(&self.current);
        match current.as_ref().map(|it| &*it.snapshot) {
            Some(SnapshotData::Stored(stored)) => stored.size,
            _ => 0,
        }
    }

    /// Makes a snapshot durable and current, unless a newer one exists. Blocking.
    pub(crate) fn save(&self, meta: SnapshotMeta, data: &[u8]) -> io::Result<Snapshot> {
        let writing = self.writing();
        if let Some(newer) = self
            .current()
            .filter(|current| current.meta.last_log_id > meta.last_log_id)
        {
            return Ok(newer);
        }
        let snapshot = self.write(&writing, meta, data)?;
        self.replace(&snapshot);
        Ok(snapshot)
    }

    /// Makes a snapshot from the leader durable. A member that restarts uses it; one that keeps running must
    /// [`adopt`](Self::adopt) or [`discard`](Self::discard) it. Blocking.
    pub(crate) fn receive(&self, meta: SnapshotMeta, data: &[u8]) -> io::Result<Snapshot> {
        self.write(&self.writing(), meta, data)
    }

    /// Makes a received snapshot the current one. Blocking.
    pub(crate) fn adopt(&self, snapshot: &Snapshot) {
        // After closing, the directory may belong to another member.
        let writing = self.writing();
        if writing.is_some() {
            self.replace(snapshot);
        }
    }

    /// Removes a received snapshot that was not needed. Blocking.
    pub(crate) fn discard(&self, snapshot: &Snapshot) {
        let writing = self.writing();
        let path = |snapshot: &Snapshot| match &*snapshot.snapshot {
            SnapshotData::Stored(stored) => Some(stored.path.clone()),
            _ => None,
        };
        let Some(unneeded) = path(snapshot) else {
            return;
        };
        let is_current = self.current().as_ref().and_then(path).as_ref() == Some(&unneeded);
        if writing.is_some() && !is_current {
            remove(&unneeded);
        }
    }

    /// Writes the current snapshot again, unless the newest key has sealed it. Blocking.
    pub(crate) fn reseal(&self) -> io::Result<()> {
        let writing = self.writing();
        if let Some(current) = self.current()
            && let SnapshotData::Stored(stored) = &*current.snapshot
            && stored.sealed.as_ref().map(|(_, blocks)| blocks.key) != Some(self.seal.id())
        {
            let data = current.snapshot.bytes()?;
            self.replace(&self.write(&writing, current.meta.clone(), &data)?);
        }
        Ok(())
    }

    /// Waits for the write in progress and rejects further writes. Blocking.
    pub(crate) fn close(&self) {
        *self.writing() = None;
    }

    fn writing(&self) -> MutexGuard<'_, Option<Writing>> {
        self.writing
            .lock()
            .expect("no panic while a snapshot is written")
    }

    fn replace(&self, snapshot: &Snapshot) {
        let old = isolation::lock(&self.current).replace(snapshot.clone());
        if let Some(SnapshotData::Stored(old)) = old.map(|old| *old.snapshot)
            && let SnapshotData::Stored(new) = &*snapshot.snapshot
            && old.path != new.path
        {
            remove(&old.path);
        }
    }

    fn write(
        &self,
        writing: &Option<Writing>,
        meta: SnapshotMeta,
        data: &[u8],
    ) -> io::Result<Snapshot> {
        if writing.is_none() {
            return Err(io::Error::other("this member has stopped"));
        }
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let path = self.dir.join(format!("{PREFIX}{index:016x}"));
        self.write_file(&path, meta, data).map_err(|error| {
            // The partial file may be what fills the disk.
            let _ = std::fs::remove_file(self.dir.join(TEMPORARY));
            io::Error::new(
                error.kind(),
                format!("cannot write the snapshot {}: {error}", path.display()),
            )
        })
    }

    fn write_file(&self, path: &Path, meta: SnapshotMeta, data: &[u8]) -> io::Result<Snapshot> {
        let crc = crc32c::crc32c(data);
        let blocks = self.seal.blocks();
        let header = pb::SnapshotFileHeader {
            raft_id: self.raft_id,
            meta: Some(codec::snapshot_meta(&meta)),
            size: data.len() as u64,
            crc32c: crc,
            sealed: Some(pb::SealedBlocks {
                key: blocks.key,
                nonce_prefix: blocks.prefix().to_vec().into(),
            }),
        };
        let head = frame::encode(frame::seed(self.raft_id, SEED), &header.encode_to_vec());
        let replacement = disk::replace(path, segment::FILE_MODE).through(self.dir.join(TEMPORARY));
        let file = replacement.write_with(|file| {
            file.write_all(&head)?;
            for (number, block) in (0..).zip(data.chunks(seal::BLOCK)) {
                file.write_all(&self.seal.block(&blocks, number, block))?;
            }
            Ok(())
        })?;
        let stored = Stored {
            file,
            path: path.to_owned(),
            offset: head.len() as u64,
            sealed: Some((Arc::clone(&self.seal), blocks)),
            size: data.len() as u64,
            crc32c: crc,
        };
        Ok(Snapshot {
            meta,
            snapshot: Box::new(SnapshotData::Stored(Arc::new(stored))),
        })
    }
}

fn remove(path: &Path) {
    if let Err(error) = std::fs::remove_file(path) {
        tracing::warn!(%error, path = %path.display(), "cannot remove an old snapshot");
    }
}

fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for item in std::fs::read_dir(dir)? {
        let item = item?;
        if item
            .file_name()
            .to_str()
            .is_some_and(|name| name.starts_with(PREFIX))
        {
            found.push(item.path());
        }
    }
    Ok(found)
}

/// Maximum bytes of a snapshot's header, which grows only with the number of members.
const MAX_HEADER: usize = 1 << 20;

fn read_header(path: &Path, raft_id: u64, seal: &Arc<Seal>) -> Result<Snapshot, StartError> {
    let corrupt = |what: &str| StartError::Corrupt {
        path: path.to_owned(),
        offset: 0,
        what: what.to_owned(),
    };
    let file = File::open(path).map_err(io_error("open", path))?;
    let bytes = file.metadata().map_err(io_error("read", path))?.len();
    let mut head = vec![0; MAX_HEADER.min(usize::try_from(bytes).unwrap_or(MAX_HEADER))];
    file.read_exact_at(&mut head, 0)
        .map_err(io_error("read", path))?;
    let seed = frame::seed(raft_id, SEED);
    if let Some(version) = frame::other_version(seed, &head, 0) {
        return Err(StartError::Newer {
            path: path.to_owned(),
            what: format!("a snapshot file of format {version}"),
        });
    }
    let payload = frame::decode(seed, &head, 0)
        .ok_or_else(|| corrupt("the snapshot's header is damaged or another member's"))?;
    let offset = frame::size(payload.len()) as u64;
    let header = pb::SnapshotFileHeader::decode(&head[payload])
        .map_err(|error| corrupt(&error.to_string()))?;
    let sealed = header
        .sealed
        .map(|sealed| {
            SealedBlocks::from_header(sealed.key, &sealed.nonce_prefix)
                .ok_or_else(|| corrupt("the header has an invalid nonce"))
        })
        .transpose()?;
    let size = match sealed {
        Some(_) => seal::sealed_size(header.size),
        None => header.size,
    };
    if size.checked_add(offset) != Some(bytes) {
        return Err(corrupt("the snapshot length does not match its header"));
    }
    let meta = codec::to_snapshot_meta(
        header
            .meta
            .ok_or_else(|| corrupt("the header has no metadata"))?,
    )
    .map_err(|error| corrupt(&error.to_string()))?;
    let stored = Stored {
        file,
        path: path.to_owned(),
        offset,
        sealed: sealed.map(|blocks| (Arc::clone(seal), blocks)),
        size: header.size,
        crc32c: header.crc32c,
    };
    Ok(Snapshot {
        meta,
        snapshot: Box::new(SnapshotData::Stored(Arc::new(stored))),
    })
}
