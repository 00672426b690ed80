//! Keeps the blobs that are both a directory and a file's data, such as `{"nodes":[]}` and a newline.
//!
//! restic needs one blob of each kind. rustic_core 0.13 takes them for duplicates, and its prune keeps either one.

use super::files;
use super::lock;
use super::open::damage;
use super::session::Session;
use crate::{Error, Result};
use rustic_core::repofile::{BlobType, IndexFile};
use rustic_core::{BlobId, FileType, Id, OpenStatus, Repository};
use serde_json::json;
use std::collections::BTreeSet;

/// How the blob of every directory begins.
pub(super) const TREE_START: &[u8] = br#"{"nodes":["#;
/// Each kind's name in an index, and its number in a pack's header, for a blob that is not compressed.
const KINDS: [(&str, u8); 2] = [("data", 0), ("tree", 1)];

/// The content of the blobs that the indexes have as both kinds.
pub(super) fn find(
    session: &Session,
    repository: Repository<OpenStatus>,
) -> Result<(Repository<OpenStatus>, Vec<Vec<u8>>)> {
    let (mut trees, mut data) = (BTreeSet::<BlobId>::new(), Vec::<BlobId>::new());
    let indexes = repository.stream_files::<IndexFile>();
    for index in indexes.map_err(damage(session))? {
        let (_, index) = index.map_err(damage(session))?;
        for blob in index.packs.iter().flat_map(|pack| &pack.blobs) {
            match blob.tpe {
                BlobType::Tree => trees.extend([blob.id]),
                BlobType::Data => data.push(blob.id),
            }
        }
    }
    let both = BTreeSet::from_iter(data.into_iter().filter(|id| trees.contains(id)));
    let mut blobs = Vec::new();
    if both.is_empty() {
        return Ok((repository, blobs));
    }
    let repository = repository.to_indexed().map_err(damage(session))?;
    for id in both {
        let blob = repository.get_blob_cached(&id, BlobType::Tree);
        let blob = blob.map_err(damage(session))?.to_vec();
        if backup::file_id(&blob) != id.to_hex().as_str() {
            return Err(session.damaged(&format!("the blob {id} was changed")));
        }
        blobs.push(blob);
    }
    Ok((repository.drop_index(), blobs))
}

/// Stores each blob as both kinds, in new packs with a new index. A prune that was planned before does not touch them,
/// and the next one deletes the surplus.
pub(super) fn store(session: &Session, blobs: &[Vec<u8>]) -> Result<()> {
    if blobs.is_empty() {
        return Ok(());
    }
    let encrypt = |plain: &[u8]| {
        let encrypted = session.key.encrypt(plain);
        encrypted.ok_or_else(|| Error::other("cannot encrypt a blob"))
    };
    let write = |kind: FileType, bytes: Vec<u8>| -> Result<Id> {
        let id: Id = backup::file_id(&bytes).parse().map_err(Error::other)?;
        lock::change(session, || session.write(&files::name(kind, &id), bytes))?;
        Ok(id)
    };
    let mut packs = Vec::new();
    for (kind, number) in KINDS {
        let (mut pack, mut header, mut entries) = (Vec::<u8>::new(), Vec::<u8>::new(), Vec::new());
        for blob in blobs {
            let (id, stored) = (backup::file_id(blob), encrypt(blob.as_slice())?);
            let (offset, length) = (pack.len(), stored.len());
            header.push(number);
            header.extend(u32::try_from(length).map_err(Error::other)?.to_le_bytes());
            for at in (0..id.len()).step_by(2) {
                header.push(u8::from_str_radix(&id[at..at + 2], 16).map_err(Error::other)?);
            }
            entries.push(json!({"id": id, "type": kind, "offset": offset, "length": length}));
            pack.extend(stored);
        }
        let header = encrypt(header.as_slice())?;
        let length = u32::try_from(header.len()).map_err(Error::other)?;
        pack.extend(header);
        pack.extend(length.to_le_bytes());
        let id = write(FileType::Pack, pack)?;
        packs.push(json!({"id": id, "blobs": entries}));
    }
    let index = json!({"packs": packs}).to_string();
    write(FileType::Index, encrypt(index.as_bytes())?).map(drop)
}
