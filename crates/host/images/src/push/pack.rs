//! Compresses a layer for a registry. Only the result's digest and size are kept, which suffice to find it there again.

use std::io::{self, Read};

use flate2::Compression;
use flate2::read::GzEncoder;
use serde::{Deserialize, Serialize};

use crate::compression::{self, Unsupported};
use crate::digest::{Digest, Hasher};
use crate::error::StoreError;
use crate::layers::Layer;
use crate::progress::{Counted, INTERVAL, Progress};
use crate::store::{ReceivedBlob, Store};
use crate::tee::{Tee, TeeError};

/// The file in a layer's directory that records its compressed digest and size.
const NOTE: &str = "packed.json";
/// The gzip level. Higher levels take much more time for little gain.
const LEVEL: u32 = 3;

/// A blob as referenced by a manifest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Blob {
    pub(super) digest: Digest,
    pub(super) size: u64,
}

impl Blob {
    pub(super) fn of(blob: &ReceivedBlob) -> Self {
        Self {
            digest: blob.digest.clone(),
            size: blob.size,
        }
    }

    /// The blob that the layer was unpacked from.
    pub(super) fn stored(layer: &Layer) -> Self {
        Self {
            digest: layer.blob.clone(),
            size: layer.blob_size,
        }
    }

    /// The blob that an earlier push compressed the layer to.
    pub(super) fn noted(store: &Store, layer: &Layer) -> Option<Self> {
        let note = std::fs::read(store.layer_dir(&layer.chain_id).join(NOTE)).ok()?;
        serde_json::from_slice(&note).ok()
    }
}

/// Compresses the layer's tar with gzip into a temporary file. Blocks.
pub(super) fn pack(
    store: &Store,
    layer: &Layer,
    progress: &Progress,
) -> Result<ReceivedBlob, StoreError> {
    let unreadable = |error| StoreError::new(format!("read the blob {}", layer.blob), error);
    let tar = compression::decompress(store.open_blob(&layer.blob)?).map_err(unreadable)?;
    let tar = tar.map_err(|Unsupported(what)| unreadable(io::Error::other(what)))?;
    let what = (layer.diff_id.short(), "Compressing");
    let mut tar = Digested(
        Counted::new(tar, progress, what, Some(layer.tar_size), INTERVAL),
        Hasher::default(),
    );
    let gzip = GzEncoder::new(&mut tar, Compression::new(LEVEL));
    let packed = match Tee::new(gzip, store.new_blob()?).drain() {
        Ok(blob) => blob.finish_unsynced(),
        Err(TeeError::Source(error)) => return Err(unreadable(error)),
        Err(TeeError::Store(error)) => return Err(error),
    };
    // The registry cannot detect this, and would accept an image that cannot be pulled.
    if tar.1.finish() != layer.diff_id {
        return Err(unreadable(io::Error::other(
            "it is damaged: remove the image, and load or build it again",
        )));
    }
    let note = serde_json::to_vec(&Blob::of(&packed)).expect("a digest and a size are plain data");
    // If the note is missing or partial, the next push compresses again.
    let _ = std::fs::write(store.layer_dir(&layer.chain_id).join(NOTE), note);
    Ok(packed)
}

struct Digested<R>(R, Hasher);

impl<R: Read> Read for Digested<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.update(&buffer[..count]);
        Ok(count)
    }
}
