//! `--cache-from`: steps that were built elsewhere.
//!
//! Every cache has the form of an image whose configuration lists steps. A layer is fetched only when a build needs it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use images::{Digest, ImageId, Images, Peeked};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncWriteExt, BufReader};

use super::{Made, layers};
use crate::cancel::cancelable;
use crate::progress::Vertex;
use crate::snapshot::Snapshot;
use crate::{Error, Reader, Result};

/// The configuration field that lists the steps. The number is the format version.
pub(crate) const FIELD: &str = "starling.cache.v1";
/// The maximum size in bytes of a document in a cache file, which is read into memory. Same as in the image store.
const MAX_DOCUMENT: u64 = 8 << 20;
/// The maximum number of entries scanned in a cache file: more than such a document can reference.
const MAX_ENTRIES: usize = 50_000;
/// The size of the write buffer, in bytes.
const BUFFER: usize = 1 << 20;

/// An imported cache.
pub(crate) struct Imported {
    steps: Vec<Made>,
    diff_ids: Vec<Digest>,
    layers: Layers,
}

enum Layers {
    Image(Snapshot),
    Registry(Box<Peeked>),
    File(Archive),
}

/// A step that an imported cache provides.
#[derive(Clone)]
pub(crate) struct Offer {
    pub(crate) made: Made,
    cache: Arc<Imported>,
    layer_index: usize,
}

impl Imported {
    fn new(config: &[u8], layers: Layers) -> Result<Self> {
        let config: Value = parse(config)?;
        let none = || {
            Error::not_found(
                "it has no cache that this Starling can read: build it with --cache-to",
            )
        };
        Ok(Self {
            steps: Vec::deserialize(config.get(FIELD).ok_or_else(none)?).map_err(damaged)?,
            diff_ids: Vec::deserialize(&config["rootfs"]["diff_ids"]).map_err(damaged)?,
            layers,
        })
    }

    /// Opens the cache of a local image. Blocks.
    pub(crate) fn of_image(images: &Images, id: &ImageId) -> Result<Self> {
        let top = images.chain_of(id).map_err(Error::not_found)?;
        Self::new(
            &images.document(id).map_err(Error::failed)?,
            Layers::Image(top),
        )
    }

    pub(crate) fn of_registry(mut peeked: Peeked) -> Result<Self> {
        Self::new(
            &std::mem::take(&mut peeked.config),
            Layers::Registry(Box::new(peeked)),
        )
    }

    /// Opens a cache file, which is spooled to an unnamed file in `directory`.
    pub(crate) async fn of_file(bytes: Reader, directory: &Path) -> Result<Self> {
        let nameless = rustix::fs::OFlags::TMPFILE.bits().cast_signed();
        let mut file = tokio::fs::File::options()
            .read(true)
            .write(true)
            .mode(0o600)
            .custom_flags(nameless)
            .open(directory)
            .await?;
        tokio::io::copy_buf(&mut BufReader::with_capacity(BUFFER, bytes), &mut file).await?;
        file.flush().await?;
        let file = file.into_std().await;
        cancelable(move |_| {
            // The tar reader's errors quote the file's contents.
            let archive = Archive::scan(file).map_err(|_| damaged("it is not a tar archive"))?;
            let manifest: Value = parse(&archive.document("manifest.json")?)?;
            let config =
                archive.document(manifest[0]["Config"].as_str().unwrap_or("a configuration"))?;
            Self::new(&config, Layers::File(archive))
        })
        .await
    }

    pub(crate) fn offers(mut self) -> Vec<Offer> {
        let steps = std::mem::take(&mut self.steps);
        let cache = Arc::new(self);
        let layer_indexes: BTreeMap<_, _> = cache.diff_ids.iter().zip(0..).collect();
        let offer = |made: Made| {
            Some(Offer {
                layer_index: *layer_indexes.get(&made.layer)?,
                made,
                cache: cache.clone(),
            })
        };
        steps.into_iter().filter_map(offer).collect()
    }

    /// Stacks a layer on `parent`, if that is possible without a registry. Blocks.
    fn stack(
        &self,
        images: &Images,
        layer: &Digest,
        parent: &Snapshot,
    ) -> Result<Option<Snapshot>> {
        let chain = parent.id().map_or(layer.clone(), |below| {
            Digest::of(format!("{below} {layer}").as_bytes())
        });
        if let Ok(here) = images.chain(&chain) {
            return Ok(Some(here));
        }
        let stacked = match &self.layers {
            Layers::Registry(_) => None,
            Layers::Image(top) => layers(top)
                .find(|top| top.diff_ids().last() == Some(layer))
                .map(|top| images.restack(&top, parent)),
            Layers::File(archive) => Some(images.add_packed(
                parent,
                archive.open(&format!("blobs/sha256/{}", layer.hex()))?,
            )),
        };
        stacked.transpose().map_err(Error::failed)
    }
}

impl Offer {
    /// Fetches the step's layer and stacks it on `parent`.
    pub(crate) async fn fetch(
        &self,
        images: &Images,
        parent: &Snapshot,
        vertex: &Vertex,
    ) -> Result<Snapshot> {
        let (offer, store, below) = (self.clone(), images.clone(), parent.clone());
        let mut stacked =
            cancelable(move |_| offer.cache.stack(&store, &offer.made.layer, &below)).await?;
        if let (None, Layers::Registry(peeked)) = (&stacked, &self.cache.layers) {
            stacked = Some(
                images
                    .add_peeked(parent, peeked, self.layer_index, &vertex.transfers())
                    .await?,
            );
        }
        let whole = stacked.filter(|top| top.diff_ids().last() == Some(&self.made.layer));
        whole.ok_or_else(|| {
            damaged(format!(
                "the layer {} does not match its digest",
                self.made.layer
            ))
        })
    }
}

fn damaged(why: impl std::fmt::Display) -> Error {
    Error::failed(format!("the cache is damaged: {why}"))
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(damaged)
}

/// A tar whose entries are read in place.
struct Archive {
    file: File,
    /// The offset and size of each entry.
    entries: BTreeMap<PathBuf, (u64, u64)>,
}

impl Archive {
    fn scan(mut file: File) -> io::Result<Self> {
        file.rewind()?;
        let mut entries = BTreeMap::new();
        for entry in tar::Archive::new(&file)
            .entries_with_seek()?
            .raw(true)
            .take(MAX_ENTRIES)
        {
            let entry = entry?;
            entries.insert(
                entry.path()?.into_owned(),
                (entry.raw_file_position(), entry.size()),
            );
        }
        Ok(Self { file, entries })
    }

    fn open(&self, name: &str) -> Result<io::Take<File>> {
        let (start, size) = self
            .entries
            .get(Path::new(name))
            .ok_or_else(|| damaged(format!("{name} is missing")))?;
        // Each reader needs its own file position.
        let mut file = File::open(rooted::proc_path(&self.file, b""))?;
        file.seek(SeekFrom::Start(*start))?;
        Ok(file.take(*size))
    }

    fn document(&self, name: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.open(name)?
            .take(MAX_DOCUMENT)
            .read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}
