//! Keeps the blobs that are both a directory and a file's data, such as `{"nodes":[]}` and a newline.
//!
//! restic needs one blob of each kind. rustic_core 0.13 takes them for duplicates, and its prune keeps either one.

use super::open::damage;
use super::packs::Writer;
use super::session::Session;
use crate::Result;
use rustic_core::repofile::{BlobType, IndexFile};
use rustic_core::{BlobId, OpenStatus, Repository};
use std::collections::BTreeSet;

/// Returns the content of each blob that the indexes list both as a directory and as data.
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

/// Stores each blob as both kinds, in new packs with a new index. A prune that is already planned does not touch these
/// packs, and the next prune deletes the duplicates.
pub(super) fn store(session: &Session, blobs: &[Vec<u8>]) -> Result<()> {
    let mut writer = Writer::new(session);
    for blob in blobs {
        writer.add(BlobType::Data, blob)?;
        writer.add(BlobType::Tree, blob)?;
    }
    writer.finish().map(drop)
}
