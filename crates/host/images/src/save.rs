//! `image save`: a docker-archive that is an OCI layout too, as Docker writes it since version 25.
//!
//! Layers are written uncompressed, so that each blob's digest is its diff ID. All docker-archive readers accept that.

use futures_util::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::Stream;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::built::Bundle;
use crate::catalog::{Images, Inner};
use crate::compression::{self, Unsupported};
use crate::digest::Digest;
use crate::document::{OCI_CONFIG, OCI_INDEX, OCI_LAYER, OCI_MANIFEST};
use crate::error::{LookupError, SaveError, StoreError};
use crate::layers::{Layer, LayerPlan};
use crate::record::{ImageId, ImageRecord};
use crate::reference::Reference;
use crate::store::CHUNK;

/// The number of chunks buffered for a slow reader: one megabyte at [`CHUNK`] bytes each.
const CHANNEL_CHUNKS: usize = 16;

/// An image, and the tag that it is saved under.
type TaggedImage = (Arc<ImageRecord>, Option<Reference>);

impl Images {
    /// Saves these images as a docker-archive that is also an OCI layout. A repository without a tag means all its
    /// tags.
    pub fn save<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<SaveStream, SaveError>> {
        Box::pin(async move {
            if names.is_empty() {
                return Err(SaveError::NoNames);
            }
            let mut images: Vec<Saved> = Vec::new();
            let mut records = Vec::new();
            let mut seen = BTreeSet::new();
            for name in names.iter().filter(|name| seen.insert(*name)) {
                for (record, tag) in self.resolve(name)? {
                    match images.iter_mut().find(|image| image.id == record.id) {
                        Some(image) => image.names.extend(tag),
                        None => {
                            let plans = LayerPlan::of(&record.layers).into_iter();
                            images.push(Saved {
                                id: record.id.clone(),
                                config: None,
                                chain: plans.map(|plan| plan.chain_id).collect(),
                                names: tag.into_iter().collect(),
                            });
                            records.push(record);
                        }
                    }
                }
            }
            let inner = self.inner.clone();
            let hold = inner
                .holds
                .take(images.iter().flat_map(|image| inner.needs_of(&image.id)));
            let (sender, receiver) = mpsc::channel(CHANNEL_CHUNKS);
            isolation::plain::spawn_blocking(move || write(&inner, &images, hold, &sender));
            Ok(SaveStream {
                chunks: receiver,
                images: records,
            })
        })
    }

    /// Like [`Images::save`], for a bundle that is not an image in this store.
    pub fn save_bundle(&self, bundle: Bundle, names: &[Reference]) -> SaveStream {
        let images = [Saved {
            id: bundle.id(),
            chain: bundle.chain_ids().cloned().collect(),
            config: Some(bundle.config),
            names: names.iter().cloned().collect(),
        }];
        let inner = self.inner.clone();
        let (sender, chunks) = mpsc::channel(CHANNEL_CHUNKS);
        isolation::plain::spawn_blocking(move || write(&inner, &images, bundle.layers, &sender));
        SaveStream {
            chunks,
            images: Vec::new(),
        }
    }

    /// Returns the images that a name refers to, each with the tag that it is saved under.
    fn resolve(&self, name: &str) -> Result<Vec<TaggedImage>, LookupError> {
        let Ok(reference) = Reference::parse_normalized(name) else {
            return Ok(vec![(self.inspect(name)?, None)]);
        };
        if reference.is_name_only() {
            let mut tagged = Vec::new();
            for image in self.inner.state().records() {
                let tags = image
                    .tags
                    .iter()
                    .filter(|tag| tag.name() == reference.name());
                tagged.extend(tags.map(|tag| (image.clone(), Some(tag.clone()))));
            }
            if !tagged.is_empty() {
                return Ok(tagged);
            }
        }
        let image = self.inspect(name)?;
        // The image may have been found by an ID prefix.
        let tag = Some(reference).filter(|reference| image.tags.contains(reference));
        Ok(vec![(image, tag)])
    }
}

/// The bytes of a saved archive, streamed as they are produced. An error item ends the stream.
#[derive(Debug)]
pub struct SaveStream {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    images: Vec<Arc<ImageRecord>>,
}

impl SaveStream {
    /// The images in the archive.
    pub fn images(&self) -> &[Arc<ImageRecord>] {
        &self.images
    }
}

impl Stream for SaveStream {
    type Item = io::Result<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.chunks.poll_recv(context)
    }
}

/// An image and the tags that it is saved under.
struct Saved {
    id: ImageId,
    /// The configuration, unless it is in the store.
    config: Option<Vec<u8>>,
    /// Chain IDs of its layers.
    chain: Vec<Digest>,
    names: BTreeSet<Reference>,
}

/// Runs in its own thread. The blobs are held until the end.
fn write(
    inner: &Inner,
    images: &[Saved],
    _hold: impl Sized,
    sender: &mpsc::Sender<io::Result<Bytes>>,
) {
    let chunks = io::BufWriter::with_capacity(CHUNK, Chunks(sender));
    let mut archive = Archive {
        inner,
        tar: tar::Builder::new(chunks),
        written: BTreeSet::new(),
    };
    let result = isolation::catch(move || {
        archive.write(images)?;
        archive.tar.into_inner()?.flush()
    });
    if let Err(error) = result.unwrap_or_else(|panicked| Err(io::Error::other(panicked))) {
        // If the reader has disconnected, there is no need to report the error.
        let _ = sender.blocking_send(Err(error));
    }
}

/// Forwards written bytes to the stream.
struct Chunks<'a>(&'a mpsc::Sender<io::Result<Bytes>>);

impl Write for Chunks<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let gone = |_| {
            io::Error::new(
                io::ErrorKind::BrokenPipe,
                "the archive's reader has disconnected",
            )
        };
        self.0
            .blocking_send(Ok(Bytes::copy_from_slice(bytes)))
            .map_err(gone)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Archive<'a, W: Write> {
    inner: &'a Inner,
    tar: tar::Builder<W>,
    /// The paths already in the archive, because images share layers.
    written: BTreeSet<String>,
}

impl<W: Write> Archive<'_, W> {
    fn write(&mut self, images: &[Saved]) -> io::Result<()> {
        for directory in ["blobs/", "blobs/sha256/"] {
            self.entry(directory, tar::EntryType::Directory, 0, io::empty())?;
        }
        let mut items = Vec::new();
        let mut index = Vec::new();
        let mut repositories: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
        for image in images {
            let layers = self.layers(image)?;
            let (item, entries) = self.image(image, &layers)?;
            items.push(item);
            index.extend(entries);
            for name in &image.names {
                let top = layers
                    .last()
                    .map_or(image.id.hex(), |layer| layer.diff_id.hex());
                let tags = repositories.entry(name.familiar_name()).or_default();
                tags.insert(name.tag().unwrap_or_default().to_owned(), top.to_owned());
            }
        }
        let index = json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": index });
        self.document("index.json", &index)?;
        self.document("manifest.json", &Value::Array(items))?;
        self.document("oci-layout", &json!({ "imageLayoutVersion": "1.0.0" }))?;
        if !repositories.is_empty() {
            self.document("repositories", &json!(repositories))?;
        }
        Ok(())
    }

    /// The layers of an image, lowest first.
    fn layers(&self, image: &Saved) -> io::Result<Vec<Layer>> {
        let read = |chain_id: &Digest| {
            let layer = self.inner.store.layer(chain_id).map_err(io::Error::other)?;
            layer.ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::NotFound,
                    format!("layer {chain_id} no longer exists"),
                )
            })
        };
        image.chain.iter().map(read).collect()
    }

    /// Writes the blobs of an image, and returns its `manifest.json` item and its `index.json` entries.
    fn image(&mut self, image: &Saved, layers: &[Layer]) -> io::Result<(Value, Vec<Value>)> {
        let stored = || self.inner.store.read_document(&image.id.0);
        let config = image
            .config
            .clone()
            .map_or_else(stored, Ok)
            .map_err(io::Error::other)?;
        self.blob(&image.id.0, &config)?;
        let mut descriptors = Vec::new();
        for layer in layers {
            self.layer(layer)?;
            descriptors.push(json!({
                "mediaType": OCI_LAYER, "digest": layer.diff_id, "size": layer.tar_size,
            }));
        }
        let manifest = serde_json::to_vec(&json!({
            "schemaVersion": 2,
            "mediaType": OCI_MANIFEST,
            "config": { "mediaType": OCI_CONFIG, "digest": image.id, "size": config.len() },
            "layers": descriptors,
        }))?;
        let digest = Digest::of(&manifest);
        self.blob(&digest, &manifest)?;
        let mut descriptor =
            json!({ "mediaType": OCI_MANIFEST, "digest": digest, "size": manifest.len() });
        let entries = if image.names.is_empty() {
            vec![descriptor]
        } else {
            let annotate = |name: &Reference| {
                descriptor["annotations"] = json!({
                    "io.containerd.image.name": name.to_string(),
                    "org.opencontainers.image.ref.name": name.tag(),
                });
                descriptor.clone()
            };
            image.names.iter().map(annotate).collect()
        };
        let names: Vec<String> = image.names.iter().map(Reference::familiar).collect();
        let item = json!({
            "Config": blob_path(&image.id.0),
            "RepoTags": if names.is_empty() { Value::Null } else { json!(names) },
            "Layers": layers.iter().map(|layer| blob_path(&layer.diff_id)).collect::<Vec<_>>(),
        });
        Ok((item, entries))
    }

    fn layer(&mut self, layer: &Layer) -> io::Result<()> {
        let path = blob_path(&layer.diff_id);
        if self.written.contains(&path) {
            return Ok(());
        }
        let blob = self
            .inner
            .store
            .open_blob(&layer.blob)
            .map_err(io::Error::other)?;
        let tar =
            compression::decompress(blob)?.map_err(|Unsupported(name)| io::Error::other(name))?;
        let mut sized = tar.take(layer.tar_size);
        self.entry(&path, tar::EntryType::Regular, layer.tar_size, &mut sized)?;
        if sized.limit() > 0 {
            let short = StoreError::new(
                format!("read the blob {}", layer.blob),
                io::ErrorKind::UnexpectedEof.into(),
            );
            return Err(io::Error::other(short));
        }
        self.written.insert(path);
        Ok(())
    }

    fn blob(&mut self, digest: &Digest, bytes: &[u8]) -> io::Result<()> {
        let path = blob_path(digest);
        if self.written.insert(path.clone()) {
            self.entry(&path, tar::EntryType::Regular, bytes.len() as u64, bytes)?;
        }
        Ok(())
    }

    fn document(&mut self, path: &str, value: &Value) -> io::Result<()> {
        let bytes = serde_json::to_vec(value)?;
        self.entry(
            path,
            tar::EntryType::Regular,
            bytes.len() as u64,
            bytes.as_slice(),
        )
    }

    /// Times are zero, so that the same images produce the same archive.
    fn entry(
        &mut self,
        path: &str,
        kind: tar::EntryType,
        size: u64,
        data: impl Read,
    ) -> io::Result<()> {
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(if kind.is_dir() { 0o755 } else { 0o644 });
        header.set_size(size);
        header.set_mtime(0);
        self.tar.append_data(&mut header, path, data)
    }
}

fn blob_path(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}
