//! restic's packs and indexes, for the work that rustic_core does not offer.

use super::files::{self, MAX_FILE_BYTES};
use super::lock;
use super::session::Session;
use crate::{Error, Result};
use rustic_core::repofile::BlobType;
use rustic_core::{FileType, Id};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::time::{Duration, Instant};
use zstd::bulk::{Compressor, Decompressor};

/// The size at which a pack is full, and is written.
const PACK_BYTES: usize = 16 << 20;
/// The same for a pack with directories, which is read whole.
const TREE_PACK_BYTES: usize = 4 << 20;
/// The number of blobs at which a pack or an index is full. It keeps an index below restic's limit of 8 MiB.
const MAX_BLOBS: usize = 20_000;
/// How long written packs may wait for an index. After an interruption, the next backup uploads only those again.
const INDEX_PERIOD: Duration = Duration::from_secs(5 * 60);
/// The bytes of a pack besides its blobs and their entries: the header's nonce, its MAC and its length.
const PACK_OVERHEAD: u64 = 16 + 16 + 4;
/// The bytes of an entry in a pack's header. That of a compressed blob has four more.
const ENTRY_BYTES: u64 = 1 + 4 + 32;
/// What a compressed blob adds to the number of its kind in a header.
const COMPRESSED: u8 = 2;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Index {
    pub(super) packs: Vec<Pack>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Pack {
    pub(super) id: Id,
    pub(super) blobs: Vec<Entry>,
}

/// A blob in a pack.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) id: Id,
    #[serde(rename = "type")]
    kind: BlobType,
    offset: u32,
    length: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    uncompressed_length: Option<u32>,
}

pub(super) fn id_of(bytes: &[u8]) -> Id {
    Id::new(backup::file_digest(bytes))
}

// Making a context costs more than a small blob.
thread_local! {
    static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// Compresses and encrypts a blob. Like rustic_core, it checks the result, because later backups will rely on it.
pub(super) fn encode(
    session: &Session,
    kind: BlobType,
    id: Id,
    content: &[u8],
) -> Result<(Entry, Vec<u8>)> {
    let packed = COMPRESSOR.with_borrow_mut(|it| it.compress(content));
    let stored = session.encrypt(&packed.map_err(Error::other)?)?;
    let back = session.key.decrypt(&stored);
    if back
        .and_then(|it| decompress(&it, content.len()))
        .as_deref()
        != Some(content)
    {
        return Err(Error::other(
            "data has changed while it was encrypted: check this host's memory",
        ));
    }
    let entry = Entry {
        id,
        kind,
        offset: 0,
        length: 0,
        uncompressed_length: Some(content.len().try_into().map_err(Error::other)?),
    };
    Ok((entry, stored))
}

fn decompress(packed: &[u8], size: usize) -> Option<Vec<u8>> {
    DECOMPRESSOR.with_borrow_mut(|it| it.decompress(packed, size).ok())
}

/// The content of a blob, unless it was changed. `size` is present if it is compressed.
pub(super) fn decode(
    session: &Session,
    id: Id,
    size: Option<u32>,
    stored: &[u8],
) -> Option<Vec<u8>> {
    let mut data = session.key.decrypt(stored)?;
    if let Some(size) = size {
        data = decompress(&data, size as usize)?;
    }
    (id_of(&data) == id).then_some(data)
}

/// The bytes of a pack, which are not verified.
pub(super) fn read(session: &Session, id: &Id) -> Result<Option<Vec<u8>>> {
    session.read(&files::name(FileType::Pack, id), MAX_FILE_BYTES)
}

impl Index {
    /// Returns the index and the encrypted bytes of its file, or `None` if the file is damaged.
    pub(super) fn read(session: &Session, id: &Id) -> Result<Option<(Index, Vec<u8>)>> {
        let file = files::name(FileType::Index, id);
        let bytes = session.read(&file, MAX_FILE_BYTES)?;
        let bytes = bytes.ok_or_else(|| session.damaged(&format!("{file} is missing")))?;
        let json = (id_of(&bytes) == *id).then(|| session.decrypt_json(&bytes, MAX_FILE_BYTES));
        let index = json
            .flatten()
            .and_then(|it| serde_json::from_slice(&it).ok());
        Ok(index.map(|index| (index, bytes)))
    }

    pub(super) fn encode(&self, session: &Session) -> Result<Vec<u8>> {
        let json = serde_json::to_vec(self).map_err(Error::other)?;
        let packed = zstd::bulk::compress(&json, 0).map_err(Error::other)?;
        session.encrypt(&[&[super::session::COMPRESSED][..], &packed].concat())
    }
}

impl Pack {
    /// The size that its file must have.
    pub(super) fn size(&self) -> u64 {
        let size = |blob: &Entry| {
            u64::from(blob.length) + ENTRY_BYTES + blob.uncompressed_length.map_or(0, |_| 4)
        };
        self.blobs.iter().map(size).sum::<u64>() + PACK_OVERHEAD
    }
}

impl Entry {
    /// The encrypted bytes of this blob in `pack`, if they are intact.
    pub(super) fn intact<'a>(&self, session: &Session, pack: &'a [u8]) -> Option<&'a [u8]> {
        let stored = pack.get(self.offset as usize..)?;
        let stored = stored.get(..self.length as usize)?;
        decode(session, self.id, self.uncompressed_length, stored).map(|_| stored)
    }
}

/// The blobs that a pack's own header lists, unless that is damaged.
pub(super) fn header(session: &Session, pack: &[u8]) -> Option<Vec<Entry>> {
    fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        let (first, rest) = bytes.split_first_chunk()?;
        *bytes = rest;
        Some(*first)
    }
    let (before, length) = pack.split_last_chunk()?;
    let start = (before.len()).checked_sub(u32::from_le_bytes(*length) as usize)?;
    let header = session.key.decrypt(&before[start..])?;
    let (mut rest, mut entries, mut offset) = (&header[..], Vec::new(), 0_u32);
    while let Some([number]) = take(&mut rest) {
        let length = u32::from_le_bytes(take(&mut rest)?);
        let uncompressed_length = match number & COMPRESSED {
            0 => None,
            _ => Some(u32::from_le_bytes(take(&mut rest)?)),
        };
        entries.push(Entry {
            id: notation::text::hex(&take::<32>(&mut rest)?).parse().ok()?,
            kind: [BlobType::Data, BlobType::Tree][usize::from(number & 1)],
            offset,
            length,
            uncompressed_length,
        });
        offset = offset.checked_add(length)?;
    }
    Some(entries)
}

/// A pack or an index that a [`Writer`] has written.
pub(super) struct Written {
    pub(super) kind: FileType,
    pub(super) id: Id,
    pub(super) size: u32,
}

/// Stores blobs in new packs, and lists packs in new indexes.
pub(super) struct Writer<'a> {
    session: &'a Session,
    /// The unfinished packs of data and of directories.
    open: [(Vec<u8>, Vec<Entry>); 2],
    index: Index,
    /// The number of blobs that `index` lists.
    listed: usize,
    index_began: Instant,
    /// The bytes of the packs that were written.
    added: u64,
    /// The packs and indexes that were written, with their sizes.
    written: Vec<Written>,
}

impl Writer<'_> {
    pub(super) fn new(session: &Session) -> Writer<'_> {
        Writer {
            session,
            open: Default::default(),
            index: Index::default(),
            listed: 0,
            index_began: Instant::now(),
            added: 0,
            written: Vec::new(),
        }
    }

    /// Encodes a blob, and adds it to a pack. `content` must not be empty.
    pub(super) fn add(&mut self, kind: BlobType, content: &[u8]) -> Result<Id> {
        let (entry, stored) = encode(self.session, kind, id_of(content), content)?;
        self.copy(entry, &stored)?;
        Ok(entry.id)
    }

    /// Adds a blob that is encrypted already.
    pub(super) fn copy(&mut self, mut entry: Entry, stored: &[u8]) -> Result<()> {
        let number = u8::from(entry.kind == BlobType::Tree);
        let (bytes, entries) = &mut self.open[usize::from(number)];
        entry.offset = bytes.len().try_into().map_err(Error::other)?;
        entry.length = stored.len().try_into().map_err(Error::other)?;
        bytes.extend_from_slice(stored);
        entries.push(entry);
        let full = [PACK_BYTES, TREE_PACK_BYTES][usize::from(number)];
        match bytes.len() >= full || entries.len() >= MAX_BLOBS {
            true => self.write_pack(number),
            false => Ok(()),
        }
    }

    /// Lists an already stored pack in the next index.
    pub(super) fn list(&mut self, pack: Pack) -> Result<()> {
        self.listed += pack.blobs.len();
        self.index.packs.push(pack);
        match self.listed >= MAX_BLOBS || self.index_began.elapsed() >= INDEX_PERIOD {
            true => self.write_index(),
            false => Ok(()),
        }
    }

    /// Writes the unfinished packs and the last index. Returns the total size of the new packs.
    pub(super) fn finish(self) -> Result<u64> {
        self.finish_and_list().map(|(added, _)| added)
    }

    /// As [`Writer::finish`], but also returns the files that were written.
    pub(super) fn finish_and_list(mut self) -> Result<(u64, Vec<Written>)> {
        self.write_pack(0)?;
        self.write_pack(1)?;
        self.write_index().map(|()| (self.added, self.written))
    }

    fn write_pack(&mut self, number: u8) -> Result<()> {
        let (mut bytes, blobs) = std::mem::take(&mut self.open[usize::from(number)]);
        if blobs.is_empty() {
            return Ok(());
        }
        let mut header = Vec::new();
        for blob in &blobs {
            header.push(number + blob.uncompressed_length.map_or(0, |_| COMPRESSED));
            let lengths = [blob.length].into_iter().chain(blob.uncompressed_length);
            header.extend(lengths.flat_map(u32::to_le_bytes));
            let id = blob.id.to_hex();
            for at in (0..id.len()).step_by(2) {
                header.push(u8::from_str_radix(&id[at..at + 2], 16).map_err(Error::other)?);
            }
        }
        let header = self.session.encrypt(&header)?;
        let length = u32::try_from(header.len()).map_err(Error::other)?;
        bytes.extend(header);
        bytes.extend(length.to_le_bytes());
        self.added += bytes.len() as u64;
        let id = self.write(FileType::Pack, bytes)?;
        self.list(Pack { id, blobs })
    }

    fn write_index(&mut self) -> Result<()> {
        let index = std::mem::take(&mut self.index);
        (self.listed, self.index_began) = (0, Instant::now());
        if !index.packs.is_empty() {
            self.write(FileType::Index, index.encode(self.session)?)?;
        }
        Ok(())
    }

    fn write(&mut self, kind: FileType, bytes: Vec<u8>) -> Result<Id> {
        let (session, id) = (self.session, id_of(&bytes));
        let size = bytes.len().try_into().map_err(Error::other)?;
        self.written.push(Written { kind, id, size });
        lock::change(session, || session.write(&files::name(kind, &id), bytes))?;
        Ok(id)
    }
}
