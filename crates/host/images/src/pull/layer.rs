//! Pulls one layer in a single pass: its bytes are stored, hashed, decompressed and unpacked as they arrive.
//!
//! They are therefore unpacked before their digest is verified. That happens in a temporary directory that no tar can
//! escape, and nothing is used unless both the blob's digest and the diff ID match.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, Weak};

use bytes::{Buf, Bytes};
use registry::{RegistryError, Repository};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::explain::explain;
use crate::catalog::Inner;
use crate::digest::Digest;
use crate::error::{LayerError, PullError};
use crate::layers::{self, LayerPlan, StagedLayer};
use crate::progress::{Counted, INTERVAL, Progress};
use crate::reference::Reference;
use crate::tee::{Tee, TeeError};

/// How many chunks, of up to about 400 KiB each, the network may be ahead of the disk.
pub(super) const PIECES_AHEAD: usize = 16;
/// A layer whose files total this many bytes is synced while others are still unpacking, instead of at the end.
const EARLY_SYNC_BYTES: u64 = 16 << 20;
/// Docker's name for the object that is verified.
const LAYER: &str = "filesystem layer";

/// Ensures that each blob is fetched by only one pull at a time.
#[derive(Default)]
pub(super) struct BlobLocks(Mutex<BTreeMap<Digest, Weak<tokio::sync::Mutex<()>>>>);

impl BlobLocks {
    fn of(&self, digest: &Digest) -> Arc<tokio::sync::Mutex<()>> {
        let mut locks = isolation::lock(&self.0);
        locks.retain(|_, lock| lock.strong_count() > 0);
        if let Some(lock) = locks.get(digest).and_then(Weak::upgrade) {
            return lock;
        }
        let lock = Arc::default();
        locks.insert(digest.clone(), Arc::downgrade(&lock));
        lock
    }
}

/// The source of a pull's layers, and its progress listener.
#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) registry: &'a Repository,
    pub(super) reference: &'a Reference,
    pub(super) progress: &'a Progress,
}

/// A layer that the store does not have.
#[derive(Clone)]
pub(super) struct Job {
    pub(super) inner: Arc<Inner>,
    /// The digest of its blob.
    pub(super) digest: Digest,
    pub(super) size: u64,
    pub(super) plan: LayerPlan,
}

/// Why a download ended early.
enum DownloadError {
    Registry(RegistryError),
    /// The consumer of the bytes has failed and returns its own error.
    Consumer,
}

impl From<RegistryError> for DownloadError {
    fn from(error: RegistryError) -> Self {
        Self::Registry(error)
    }
}

impl Job {
    /// Stages the layer, and leaves its blob in the store.
    pub(super) async fn run(
        self,
        source: Source<'_>,
        stop: &CancellationToken,
    ) -> Result<StagedLayer, PullError> {
        let (id, progress, puller) = (self.digest.short(), source.progress, &self.inner.puller);
        if puller.downloads.available_permits() == 0 {
            progress.status(id, "Waiting");
        }
        let lock = puller.blobs.of(&self.digest);
        let turn = async { (lock.lock().await, puller.downloads.acquire().await) };
        let turn = stop.run_until_cancelled(turn).await.ok_or_else(aborted)?;
        let (job, listener) = (self.clone(), progress.clone());
        let staged = match isolation::blocking(move || job.unpack_stored(&listener)).await? {
            Some(staged) => staged,
            None => self.download(source, stop).await?,
        };
        drop(turn);
        progress.bytes(id, "Extracting", self.size, self.size);
        if staged.layer.size >= EARLY_SYNC_BYTES {
            let store = self.inner.store.clone();
            isolation::blocking::<_, PullError>(move || Ok(store.sync()?)).await?;
        }
        progress.status(id, "Pull complete");
        Ok(staged)
    }

    fn stage(&self, bytes: impl Read) -> Result<StagedLayer, PullError> {
        let staged = layers::stage(
            &self.inner.store,
            bytes,
            (self.digest.clone(), self.size),
            &self.plan,
        );
        staged.map_err(|error| failure(&self.digest, error))
    }

    /// Unpacks a blob that another pull has stored. Returns `None` if it is missing or has been damaged since.
    fn unpack_stored(&self, progress: &Progress) -> Result<Option<StagedLayer>, PullError> {
        let (id, store) = (self.digest.short(), &self.inner.store);
        let stored = std::fs::metadata(store.blob_path(&self.digest));
        if !stored.is_ok_and(|file| file.len() == self.size) {
            return Ok(None);
        }
        progress.status(id, "Download complete");
        let bytes = store.open_blob(&self.digest)?;
        let staged = self.stage(Counted::new(
            bytes,
            progress,
            (id, "Extracting"),
            Some(self.size),
            INTERVAL,
        ));
        if staged.is_err() {
            store.drop_damaged_blob(&self.digest)?;
        }
        store.has_blob(&self.digest).then_some(staged).transpose()
    }

    async fn download(
        &self,
        source: Source<'_>,
        stop: &CancellationToken,
    ) -> Result<StagedLayer, PullError> {
        let (id, progress) = (self.digest.short(), source.progress);
        let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
        let incoming = DownloadReader::new(pieces, self.size);
        let job = self.clone();
        let consumer = isolation::blocking(move || job.receive(incoming));
        let meter = progress.meter(id, "Downloading", self.size);
        let mut received = 0;
        meter(received);
        let take = move |piece: Bytes| {
            received += piece.len() as u64;
            meter(received);
            let sender = sender.clone();
            async move {
                sender
                    .send(piece)
                    .await
                    .map_err(|_| DownloadError::Consumer)
            }
        };
        let line = stop.run_until_cancelled(source.registry.blob(&self.digest, self.size, take));
        let (ended, staged) = tokio::join!(line, consumer);
        if let Some(Err(DownloadError::Registry(error))) = ended {
            return Err(explain(source.reference, LAYER)(error));
        }
        let staged = staged?;
        progress.status(id, "Verifying Checksum");
        progress.status(id, "Download complete");
        Ok(staged)
    }

    fn receive(&self, incoming: DownloadReader) -> Result<StagedLayer, PullError> {
        let mut tee = Tee::new(incoming, self.inner.store.new_blob()?);
        let staged = self.stage(&mut tee);
        if matches!(staged, Err(PullError::Store(_))) {
            return staged;
        }
        // Drain even a damaged tar: the digest shows whether the image or the registry is at fault.
        let blob = match tee.drain() {
            Ok(blob) => blob.finish()?,
            Err(TeeError::Store(error)) => return Err(error.into()),
            Err(TeeError::Source(_)) => return Err(aborted()),
        };
        if blob.digest != self.digest {
            return Err(PullError::Verification {
                what: LAYER,
                digest: self.digest.to_string(),
            });
        }
        blob.adopt(&self.inner.store)?;
        staged
    }
}

/// A blocking reader over a download.
pub(super) struct DownloadReader {
    pieces: mpsc::Receiver<Bytes>,
    piece: Bytes,
    /// The number of bytes not yet received.
    missing: u64,
}

impl DownloadReader {
    pub(super) fn new(pieces: mpsc::Receiver<Bytes>, size: u64) -> Self {
        Self {
            pieces,
            piece: Bytes::new(),
            missing: size,
        }
    }
}

impl Read for DownloadReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() && self.missing > 0 {
            self.piece = self
                .pieces
                .blocking_recv()
                .ok_or(io::ErrorKind::UnexpectedEof)?;
            self.missing -= self.piece.len() as u64;
        }
        (&mut self.piece).reader().read(buffer)
    }
}

fn aborted() -> PullError {
    PullError::Interrupted("the download was aborted".to_owned())
}

pub(super) fn failure(blob: &Digest, error: LayerError) -> PullError {
    match error {
        LayerError::Store(error) => PullError::Store(error),
        source => PullError::Layer {
            layer: blob.clone(),
            source,
        },
    }
}

impl From<isolation::Unfinished> for PullError {
    fn from(why: isolation::Unfinished) -> Self {
        PullError::Interrupted(why.to_string())
    }
}
