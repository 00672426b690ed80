//! Fetches only the configuration of a remote image, and individual layers on demand.

use futures_util::future::BoxFuture;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use registry::{RegistryError, Repository};
use tokio::sync::mpsc;
use tokio_util::io::{StreamReader, SyncIoBridge};

use super::platform::Wanted;
use super::{config_of, manifest, parse, resolve, sources};
use crate::document::Descriptor;
use crate::{Auth, Chain, Images, Progress, PullError};

/// How many chunks the network may be ahead of the disk.
const PIECES_AHEAD: usize = 16;

/// The result of [`Images::peek`].
pub struct Peeked {
    /// The raw configuration.
    pub config: Vec<u8>,
    registry: Repository,
    layers: Vec<Descriptor>,
}

impl Images {
    /// Fetches the configuration of an image, and stores nothing.
    pub fn peek<'a>(
        &'a self,
        reference: &'a str,
        auth: Option<Auth>,
        platform: &'a Wanted,
    ) -> BoxFuture<'a, Result<Peeked, PullError>> {
        Box::pin(async move {
            let reference = &parse(reference)?;
            let peek = |registry| async move {
                let top = manifest(&registry, reference, None).await?;
                let resolved = resolve(&registry, top, reference, Some(platform)).await?;
                let config = config_of(&registry, reference, &resolved.config).await?;
                Ok(Peeked {
                    config,
                    registry,
                    layers: resolved.layers,
                })
            };
            sources::first(self.registries(), reference, auth, Arc::new(|_| {}), peek).await
        })
    }

    /// Fetches the layer at this index of the manifest and stacks it on `parent`. The caller checks its diff ID.
    pub fn add_peeked<'a>(
        &'a self,
        parent: &'a Chain,
        peeked: &'a Peeked,
        index: usize,
        progress: &'a Progress,
    ) -> BoxFuture<'a, io::Result<Chain>> {
        Box::pin(async move {
            let layer = peeked
                .layers
                .get(index)
                .ok_or_else(|| io::Error::other("the manifest lacks a layer"))?;
            let (sender, mut pieces) = mpsc::channel::<io::Result<Bytes>>(PIECES_AHEAD);
            let pieces = stream::poll_fn(move |context| pieces.poll_recv(context));
            let mut bytes = SyncIoBridge::new(StreamReader::new(pieces));
            let (images, parent) = (self.clone(), parent.clone());
            let consumer =
                isolation::spawn_blocking(move || images.add_packed(&parent, &mut bytes));
            let meter = progress.meter(layer.digest.short(), "Downloading", layer.size);
            let mut received = 0;
            let take = move |piece: Bytes| {
                received += piece.len() as u64;
                meter(received);
                let sender = sender.clone();
                // Not a registry error: the consumer has exited and returns its own error.
                async move {
                    sender
                        .send(Ok(piece))
                        .await
                        .map_err(|_| None::<RegistryError>)
                }
            };
            if let Err(Some(error)) = peeked.registry.blob(&layer.digest, layer.size, take).await {
                return Err(io::Error::other(error));
            }
            let chain = consumer.await?.map_err(io::Error::other)?;
            progress.status(layer.digest.short(), "Pull complete");
            Ok(chain)
        })
    }
}
