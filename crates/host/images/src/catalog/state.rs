//! The in-memory image state, and how changes to it become durable.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, RwLockReadGuard};

use serde::{Deserialize, Serialize};

use super::Inner;
use crate::digest::Digest;
use crate::document::ConfigDocument;
use crate::error::StoreError;
use crate::holds::Held;
use crate::layers::{self, Layer, LayerPlan};
use crate::record::{HistoryEntry, ImageId, ImageRecord};
use crate::reference::Reference;
use crate::store::Store;
use crate::types::Collected;

/// The version of record files.
pub(super) const VERSION: u32 = 1;

/// An image's metadata besides its blobs, stored as a JSON record file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Stored {
    pub(super) version: u32,
    pub(crate) id: ImageId,
    /// Blobs of its manifests and manifest lists.
    pub(crate) manifests: BTreeSet<Digest>,
    pub(crate) tags: BTreeSet<Reference>,
    pub(crate) digests: BTreeSet<Reference>,
    /// Nanoseconds since 1970 UTC.
    pub(crate) last_tagged: Option<i64>,
    /// When the image was last pulled, if only pulls have added and named it. Such an image may be collected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pulled: Option<i64>,
    /// Whether only builds have added it, and each with a name or by a deployer. It may be collected once it has none.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) built: bool,
    /// See [`ImageRecord::tagged_for`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) tagged_for: BTreeMap<Reference, Option<String>>,
    /// See [`ImageRecord::built_for`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) built_for: BTreeSet<String>,
    /// The image that it was committed on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent: Option<ImageId>,
}

impl Stored {
    pub(crate) fn new(id: ImageId) -> Self {
        Self {
            version: VERSION,
            id,
            manifests: BTreeSet::new(),
            tags: BTreeSet::new(),
            digests: BTreeSet::new(),
            last_tagged: None,
            pulled: None,
            built: false,
            tagged_for: BTreeMap::new(),
            built_for: BTreeSet::new(),
            parent: None,
        }
    }

    pub(super) fn record_path(store: &Store, id: &ImageId) -> PathBuf {
        store
            .root()
            .join("records")
            .join(format!("{}.json", id.hex()))
    }

    pub(super) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a record is plain data")
    }

    /// Tags and digests.
    pub(super) fn names(&self) -> impl Iterator<Item = &Reference> {
        self.tags.iter().chain(&self.digests)
    }

    /// Removes a name, and returns whether the image had it.
    pub(super) fn forget(&mut self, name: &Reference) -> bool {
        self.tagged_for.remove(name);
        self.tags.remove(name) | self.digests.remove(name)
    }
}

/// An image in memory.
pub(crate) struct CatalogEntry {
    pub(crate) stored: Stored,
    pub(crate) record: Arc<ImageRecord>,
    /// Chain IDs, lowest first.
    pub(crate) chain: Vec<Digest>,
    /// Overlay lower directories, topmost first.
    pub(crate) lower: Vec<PathBuf>,
    /// Lowest first.
    pub(crate) layers: Vec<Layer>,
    /// Its configuration and manifests, with their sizes in bytes.
    documents: Vec<(Digest, u64)>,
}

impl CatalogEntry {
    /// Loads the data that a record refers to. The error describes what is missing or damaged.
    pub(super) fn read(store: &Store, stored: Stored) -> Result<Self, String> {
        let bytes = store
            .read_document(&stored.id.0)
            .map_err(|error| error.to_string())?;
        let document = ConfigDocument::parse(&bytes).map_err(|error| error.to_string())?;
        let mut layers = Vec::new();
        for plan in LayerPlan::of(document.diff_ids()) {
            layers.push(store.whole_layer(&plan.chain_id)?);
        }
        let sizes: Vec<u64> = layers.iter().map(|layer| layer.size).collect();
        let documents = std::iter::once(&stored.id.0).chain(&stored.manifests);
        let documents = documents.map(|digest| {
            let found = std::fs::metadata(store.blob_path(digest));
            (digest.clone(), found.map_or(0, |found| found.len()))
        });
        Ok(Self {
            documents: documents.collect(),
            record: Arc::new(describe(&stored, document, &sizes)),
            stored,
            chain: layers.iter().map(|layer| layer.chain_id.clone()).collect(),
            lower: layers::lower_dirs(store, layers.iter().rev()),
            layers,
        })
    }

    /// Everything on disk that this image needs, with its size in bytes. A layer is kept both as a blob and unpacked.
    pub(super) fn parts(&self) -> impl Iterator<Item = (Held, u64)> {
        let (documents, layers) = (self.documents.iter().cloned(), self.layers.iter());
        let blobs = documents.chain(layers.clone().map(|it| (it.blob.clone(), it.blob_size)));
        let blobs = blobs.map(|(digest, size)| (Held::Blob(digest), size));
        blobs.chain(layers.map(|it| (Held::Layer(it.chain_id.clone()), it.size)))
    }

    fn needs(&self) -> impl Iterator<Item = Held> {
        self.parts().map(|(part, _)| part)
    }
}

fn describe(stored: &Stored, document: ConfigDocument, sizes: &[u64]) -> ImageRecord {
    let layers = document.diff_ids().to_vec();
    let mut left = sizes.iter();
    let sized = |mut step: HistoryEntry| {
        if !step.empty_layer {
            step.size = left.next().copied().unwrap_or_default();
        }
        step
    };
    let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
    ImageRecord {
        id: stored.id.clone(),
        tags: stored.tags.iter().cloned().collect(),
        digests: stored.digests.iter().cloned().collect(),
        parent: stored
            .parent
            .clone()
            .or_else(|| document.parent.parse().ok()),
        container: text(&document.container),
        container_image: text(&document.container_config["Image"]),
        comment: document.comment,
        created: document.created.unwrap_or_default(),
        author: document.author,
        docker_version: document.docker_version,
        architecture: document.architecture,
        variant: document.variant,
        os: if document.os.is_empty() {
            "linux".to_owned()
        } else {
            document.os
        },
        os_version: document.os_version,
        size: sizes.iter().sum(),
        layers,
        config: document.config.unwrap_or_default(),
        history: document
            .history
            .unwrap_or_default()
            .into_iter()
            .map(sized)
            .collect(),
        last_tagged: stored.last_tagged,
        tagged_for: stored.tagged_for.clone(),
        built_for: stored.built_for.iter().cloned().collect(),
    }
}

/// All images, and the image that each name refers to.
#[derive(Default)]
pub(crate) struct State {
    images: BTreeMap<ImageId, CatalogEntry>,
    names: BTreeMap<Reference, ImageId>,
    /// Images that cannot be used, because some of their data is missing or unreadable.
    damaged: BTreeMap<ImageId, Stored>,
}

impl State {
    pub(crate) fn get(&self, id: &ImageId) -> Option<&CatalogEntry> {
        self.images.get(id)
    }

    pub(crate) fn named(&self, name: &Reference) -> Option<&CatalogEntry> {
        self.names.get(name).and_then(|id| self.images.get(id))
    }

    pub(crate) fn images(&self) -> impl Iterator<Item = &CatalogEntry> {
        self.images.values()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<ImageRecord>> {
        self.images.values().map(|known| &known.record)
    }

    /// The images that are parents of other images.
    pub(super) fn parents(&self) -> BTreeSet<&ImageId> {
        self.records()
            .filter_map(|image| image.parent.as_ref())
            .collect()
    }

    pub(super) fn insert(&mut self, known: CatalogEntry) {
        let id = known.stored.id.clone();
        self.names.retain(|_, owner| *owner != id);
        self.names
            .extend(known.stored.names().map(|name| (name.clone(), id.clone())));
        self.damaged.remove(&id);
        self.images.insert(id, known);
    }

    pub(super) fn insert_damaged(&mut self, stored: Stored) {
        self.damaged.insert(stored.id.clone(), stored);
    }

    pub(super) fn damaged(&self) -> impl Iterator<Item = &Stored> {
        self.damaged.values()
    }

    /// Returns an image's record. A damaged image gets its names back, except those that other images have taken since.
    pub(super) fn stored(&self, id: &ImageId) -> Option<Stored> {
        if let Some(known) = self.images.get(id) {
            return Some(known.stored.clone());
        }
        let mut stored = self.damaged.get(id)?.clone();
        stored.tags.retain(|name| !self.names.contains_key(name));
        stored.digests.retain(|name| !self.names.contains_key(name));
        Some(stored)
    }

    fn remove(&mut self, id: &ImageId) {
        self.names.retain(|_, owner| owner != id);
        self.images.remove(id);
        self.damaged.remove(id);
    }
}

impl Inner {
    pub(crate) fn state(&self) -> RwLockReadGuard<'_, State> {
        isolation::read_lock(&self.state)
    }

    pub(super) fn lock_writes(&self) -> MutexGuard<'_, ()> {
        isolation::lock(&self.write)
    }

    /// Makes a change durable and visible. An image that gains a name is written before the one that loses it, so a
    /// crash in between leaves the name on both, and the later tag time wins.
    pub(super) fn commit(
        &self,
        _write: &MutexGuard<'_, ()>,
        puts: Vec<Stored>,
        removals: &[ImageId],
    ) -> Result<(), StoreError> {
        let mut known = Vec::new();
        for stored in puts {
            let id = stored.id.clone();
            let read = CatalogEntry::read(&self.store, stored);
            let damaged =
                |why| StoreError::new(format!("use the image {id}"), std::io::Error::other(why));
            known.push(read.map_err(damaged)?);
        }
        for image in &known {
            let path = Stored::record_path(&self.store, &image.stored.id);
            self.store.write_durably(&path, &image.stored.to_json())?;
        }
        for id in removals {
            self.store
                .remove_durably(&Stored::record_path(&self.store, id))?;
        }
        let mut state = isolation::write_lock(&self.state);
        for id in removals {
            state.remove(id);
            self.uses().remove(id);
        }
        // The image that gains a name is first in the list, and must be inserted last to own the name.
        known
            .into_iter()
            .rev()
            .for_each(|image| state.insert(image));
        self.changes.send_replace(());
        Ok(())
    }

    /// Removes the `candidates` that no image needs and that are not held, unless some user's layers are unknown.
    /// The caller holds the write lock.
    pub(super) fn remove_unreferenced(
        &self,
        candidates: impl Iterator<Item = Held>,
    ) -> Result<Collected, StoreError> {
        if self.keeps_everything() {
            tracing::warn!(
                "no layers are deleted: a damaged image or container may need them (see the warnings from the daemon's startup)"
            );
            return Ok(Collected::default());
        }
        let needed: BTreeSet<Held> = self
            .state()
            .images()
            .flat_map(CatalogEntry::needs)
            .collect();
        let mut collected = Collected::default();
        let mut doomed = Vec::new();
        self.holds.remove_free(
            candidates.filter(|thing| !needed.contains(thing)),
            |thing| {
                match thing {
                    Held::Layer(chain_id) => {
                        let layer = self.store.layer(&chain_id).ok().flatten();
                        doomed.extend(self.store.set_aside(&self.store.layer_dir(&chain_id))?);
                        collected.layers += 1;
                        collected.bytes += layer.map_or(0, |layer| layer.size);
                    }
                    Held::Blob(digest) => {
                        let path = self.store.blob_path(&digest);
                        collected.bytes +=
                            std::fs::metadata(&path).map_or(0, |metadata| metadata.len());
                        doomed.extend(self.store.set_aside(&path)?);
                        collected.blobs += 1;
                    }
                }
                Ok(())
            },
        )?;
        // A layer may have very many files, so delete them in the background. They are in `tmp`, which the next open
        // empties if no thread can be spawned.
        let spawned = std::thread::Builder::new()
            .name("images-remove".to_owned())
            .spawn(move || drop(doomed));
        if let Err(error) = spawned {
            tracing::warn!(%error, "removed layers and blobs will be deleted from disk later");
        }
        Ok(collected)
    }

    /// Whether some user's layers are unknown: an image is damaged, or [`Images::keep_everything`] was called.
    ///
    /// [`Images::keep_everything`]: super::Images::keep_everything
    pub(super) fn keeps_everything(&self) -> bool {
        self.has_unknown_users.load(Ordering::Relaxed) || self.state().damaged().next().is_some()
    }

    /// Everything on disk that the image needs, including data shared with other images.
    pub(crate) fn needs_of(&self, id: &ImageId) -> Vec<Held> {
        self.state()
            .get(id)
            .map(|known| known.needs().collect())
            .unwrap_or_default()
    }
}
