//! Copies an image from the store of another host, by its ID. The caller moves the bytes.
//!
//! The sender is not trusted. The ID is the digest of the configuration, which lists the digest of each layer's tar.
//! Digests of blobs are not compared, because hosts may have compressed one layer differently.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tokio::sync::mpsc;

use super::layer::{DownloadReader, PIECES_AHEAD};
use super::transfer::Fetched;
use super::write_behind::WriteBehind;
use crate::catalog::{Images, Inner, Naming, Origin};
use crate::compression;
use crate::digest::Digest;
use crate::document::ConfigDocument;
use crate::error::{LayerError, PullError, StoreError};
use crate::holds::{Held, Hold};
use crate::layers::{self, Layer, LayerPlan, StagedLayer};
use crate::record::ImageId;
use crate::store::{MAX_DOCUMENT, Store};
use crate::tee::{Tee, TeeError};

/// A blob may exceed its tar by a tenth and this many bytes. Compression adds far less, even with an index.
const BLOB_OVERHEAD: u64 = 1 << 20;

/// The sizes of a layer on the sending host, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LayerSize {
    /// Its blob, which is what is sent.
    pub blob: u64,
    /// Its uncompressed tar.
    pub tar: u64,
}

/// An image that is being sent. Its blobs stay until this is dropped, even if the image is removed.
pub struct Outgoing {
    /// The configuration document.
    pub config: Vec<u8>,
    layers: Vec<Layer>,
    store: Store,
    _hold: Hold,
}

impl Outgoing {
    /// The sizes of the layers, lowest first.
    pub fn sizes(&self) -> impl Iterator<Item = LayerSize> {
        self.layers.iter().map(|layer| LayerSize {
            blob: layer.blob_size,
            tar: layer.tar_size,
        })
    }

    /// Opens the blob of a layer, and returns its size. Returns `None` if this image has no such layer.
    pub fn open(&self, diff_id: &str) -> Result<Option<(File, u64)>, StoreError> {
        let layer = self.layers.iter().find(|it| it.diff_id.as_str() == diff_id);
        let open = |layer: &Layer| Ok((self.store.open_blob(&layer.blob)?, layer.blob_size));
        layer.map(open).transpose()
    }
}

/// An image or one of its layers was not received.
#[derive(Debug, thiserror::Error)]
pub enum ReceiveError {
    /// The transfer ended early.
    #[error("{0}")]
    Broken(io::Error),
    /// The sender's data is not the image's.
    #[error("{0}")]
    Invalid(String),
    /// The layer does not fit, according to the sender's sizes.
    #[error(
        "a layer needs {needed} bytes, but this host can spare only {free}; make room, for example with 'starling system prune'"
    )]
    NoRoom {
        /// The bytes of the blob and the files.
        needed: u64,
        /// The free bytes, without the reserve.
        free: u64,
    },
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

fn invalid(error: impl std::fmt::Display) -> ReceiveError {
    ReceiveError::Invalid(error.to_string())
}

fn broken(kind: io::ErrorKind) -> ReceiveError {
    ReceiveError::Broken(kind.into())
}

/// An image that is being received, from one sender or several in turn. Nothing is visible before
/// [`Incoming::finish`].
pub struct Incoming {
    inner: Arc<Inner>,
    id: ImageId,
    config: Vec<u8>,
    /// The layers that neither the store nor `fetched` has, by position.
    missing: BTreeMap<usize, LayerPlan>,
    fetched: Fetched,
    behind: WriteBehind,
}

impl Images {
    /// Prepares to send an image. Returns `None` if the store does not have it. Blocks.
    pub fn send(&self, id: &ImageId) -> Result<Option<Outgoing>, StoreError> {
        let state = self.inner.state();
        let Some(known) = state.get(id) else {
            return Ok(None);
        };
        let layers = known.layers.clone();
        let blobs = layers.iter().map(|layer| &layer.blob).chain([&id.0]);
        let _hold = self.inner.holds.take(blobs.cloned().map(Held::Blob));
        drop(state);
        Ok(Some(Outgoing {
            config: self.document(id)?,
            layers,
            store: self.inner.store.clone(),
            _hold,
        }))
    }

    /// Begins to receive the image `id`, whose configuration is `config`.
    pub async fn receive(&self, id: &ImageId, config: Vec<u8>) -> Result<Incoming, ReceiveError> {
        let (inner, id) = (self.inner.clone(), id.clone());
        isolation::blocking::<_, ReceiveError>(move || Incoming::begin(inner, id, config)).await
    }
}

impl Incoming {
    /// The largest configuration, in bytes.
    pub const MAX_CONFIG: u64 = MAX_DOCUMENT;

    fn begin(inner: Arc<Inner>, id: ImageId, config: Vec<u8>) -> Result<Self, ReceiveError> {
        if Digest::of(&config) != id.0 {
            return Err(invalid("the configuration does not match the image's ID"));
        }
        let plans = LayerPlan::of(ConfigDocument::parse(&config).map_err(invalid)?.diff_ids());
        let (mut holds, mut missing) = (Vec::new(), BTreeMap::new());
        for (position, plan) in plans.into_iter().enumerate() {
            holds.push(inner.holds.take([Held::Layer(plan.chain_id.clone())]));
            if let Ok(layer) = inner.store.whole_layer(&plan.chain_id) {
                holds.push(inner.holds.take([Held::Blob(layer.blob.clone())]));
                if inner.store.has_blob(&layer.blob) {
                    continue;
                }
            }
            missing.insert(position, plan);
        }
        let staged = Vec::new();
        Ok(Self {
            inner,
            id,
            config,
            missing,
            fetched: Fetched { staged, holds },
            behind: WriteBehind::default(),
        })
    }

    /// The position and the diff ID of the lowest layer that is still missing.
    pub fn next_missing(&self) -> Option<(usize, Digest)> {
        let (position, plan) = self.missing.first_key_value()?;
        Some((*position, plan.diff_id.clone()))
    }

    /// Unpacks and verifies the [next missing](Incoming::next_missing) layer. No more than `size` is written. After an
    /// error, that layer is still missing and the earlier ones are kept.
    pub async fn add(
        &mut self,
        size: LayerSize,
        blob: impl Stream<Item = io::Result<Bytes>>,
    ) -> Result<(), ReceiveError> {
        let Some(plan) = self.missing.values().next().cloned() else {
            return Ok(());
        };
        let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
        let inner = self.inner.clone();
        let unpacking = isolation::blocking::<_, ReceiveError>(move || {
            unpack(&inner, DownloadReader::new(pieces, size.blob), size, &plan)
        });
        let (store, behind) = (&self.inner.store, &mut self.behind);
        let forwarding = async move {
            let (mut blob, mut left) = (std::pin::pin!(blob), size.blob);
            while left > 0 {
                let piece = blob
                    .next()
                    .await
                    .ok_or(broken(io::ErrorKind::UnexpectedEof))?;
                let piece = piece.map_err(ReceiveError::Broken)?;
                let rest = left.checked_sub(piece.len() as u64);
                left = rest.ok_or(broken(io::ErrorKind::InvalidData))?;
                behind.note(store, piece.len()).await?;
                if sender.send(piece).await.is_err() {
                    // The unpacking has failed, and returns the reason.
                    break;
                }
            }
            Ok::<_, ReceiveError>(())
        };
        let (forwarded, unpacked) = tokio::join!(forwarding, unpacking);
        forwarded?;
        let (layer, hold) = unpacked?;
        self.fetched.staged.push(layer);
        self.fetched.holds.push(hold);
        self.missing.pop_first();
        Ok(())
    }

    /// Records the image, once no layer is missing. It gets no name, because a sender could claim any. Like a pulled
    /// image, it may be [collected](Images::collect).
    pub async fn finish(mut self) -> Result<(), ReceiveError> {
        self.behind.wait().await?;
        let fetched = std::mem::take(&mut self.fetched);
        isolation::blocking::<_, ReceiveError>(move || {
            let published = fetched.publish(&self.inner, std::slice::from_ref(&self.config));
            let _holds = published.map_err(|error| match error {
                PullError::Store(error) => error.into(),
                error => invalid(error),
            })?;
            let naming = Naming {
                id: self.id.clone(),
                manifests: Vec::new(),
                names: Vec::new(),
            };
            self.inner.record(&[naming], Origin::Registry)?;
            Ok(())
        })
        .await
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        let staged = std::mem::take(&mut self.fetched.staged);
        if !staged.is_empty() {
            // Deleting many files must not block the caller's runtime. Without a thread, they are deleted here.
            let thread = std::thread::Builder::new().name("images-remove".to_owned());
            drop(thread.spawn(move || drop(staged)));
        }
    }
}

/// Stages a layer, and leaves its blob in the store under the returned hold.
fn unpack(
    inner: &Inner,
    mut blob: DownloadReader,
    size: LayerSize,
    plan: &LayerPlan,
) -> Result<(StagedLayer, Hold), ReceiveError> {
    let store = &inner.store;
    let room = rustix::fs::statvfs(store.root());
    let room = room.map_err(|error| StoreError::at("measure", store.root())(error.into()))?;
    let needed = size.blob.saturating_add(size.tar);
    let bytes = |blocks: u64| blocks.saturating_mul(room.f_frsize);
    let reserve = reserve::Reserve::Images.bytes(bytes(room.f_blocks));
    let free = bytes(room.f_bavail).saturating_sub(reserve);
    if needed > free {
        return Err(ReceiveError::NoRoom { needed, free });
    }
    let of_layer = |error| match error {
        LayerError::Store(error) => ReceiveError::Store(error),
        error => invalid(format!("layer {}: {error}", plan.diff_id.short())),
    };
    let of_tee = |error| match error {
        TeeError::Store(error) => ReceiveError::Store(error),
        TeeError::Source(error) => ReceiveError::Broken(error),
    };
    let mut head = Vec::new();
    let peeked = (&mut blob)
        .take(compression::HEAD as u64)
        .read_to_end(&mut head);
    peeked.map_err(ReceiveError::Broken)?;
    let is_plain = compression::is_tar(&head);
    let mut writer = store.new_blob()?;
    if is_plain {
        // The unpacking hashes the same bytes, and the blob is kept only if all of them have this digest.
        writer.assume_digest(plan.diff_id.clone());
    }
    let mut tee = Tee::new(head.as_slice().chain(blob), writer);
    // With one more byte, a tar that is longer than announced changes the digest.
    let unpacked = layers::unpack_at_most(store, &mut tee, size.tar.saturating_add(1));
    tee.check().map_err(of_tee)?;
    let unpacked = unpacked.map_err(of_layer)?;
    if unpacked.0.diff_id != plan.diff_id {
        let (want, got) = (plan.diff_id.clone(), unpacked.0.diff_id);
        return Err(of_layer(LayerError::Digest { want, got }));
    }
    // Padding does not change the diff ID, and would be stored and passed on.
    let tar = unpacked.0.tar_size;
    if size.blob > tar + tar / 10 + BLOB_OVERHEAD {
        let layer = plan.diff_id.short();
        return Err(invalid(format!(
            "layer {layer} is much larger than its content"
        )));
    }
    if is_plain && size.blob != tar {
        let layer = plan.diff_id.short();
        return Err(invalid(format!("layer {layer} is longer than its content")));
    }
    let blob = tee.drain().map_err(of_tee)?.finish()?;
    let hold = inner.holds.take([Held::Blob(blob.digest.clone())]);
    let stored = (blob.adopt(store)?, size.blob);
    let staged = layers::stage_above(unpacked, stored, plan.parent.clone());
    Ok((staged.map_err(of_layer)?, hold))
}

impl From<isolation::Unfinished> for ReceiveError {
    fn from(why: isolation::Unfinished) -> Self {
        StoreError::new("receive the image", why.into()).into()
    }
}
