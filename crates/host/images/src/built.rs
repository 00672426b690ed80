//! The result of a build: a configuration with layers, which can become an image in this store.

use std::collections::BTreeSet;
use std::fs::File;

use crate::catalog::{Naming, Origin};
use crate::document::ConfigDocument;
use crate::holds::Held;
use crate::{Chain, Digest, ImageId, Images, ImportError, Reference, StoreError};

/// The configuration and layers that a manifest references.
#[derive(Clone)]
pub struct Bundle {
    /// The configuration document.
    pub config: Vec<u8>,
    /// The top layer of each chain, in the order of the configuration's diff IDs. They are [kept](Images::keep).
    pub layers: Vec<Chain>,
}

impl Bundle {
    /// The bundle's image ID.
    pub fn id(&self) -> ImageId {
        ImageId(Digest::of(&self.config))
    }

    pub(crate) fn chain_ids(&self) -> impl Iterator<Item = &Digest> {
        self.layers.iter().filter_map(Chain::id)
    }
}

impl Images {
    /// The configuration document of an image. Blocks.
    pub fn document(&self, id: &ImageId) -> Result<Vec<u8>, StoreError> {
        self.inner.store.read_document(&id.0)
    }

    /// The chain IDs of all layers that belong to images.
    pub fn layers_in_use(&self) -> BTreeSet<Digest> {
        let state = self.inner.state();
        state
            .images()
            .flat_map(|known| &known.chain)
            .cloned()
            .collect()
    }

    /// Creates an image with these tags from the bundle, for the deploy of `stack` if there is one. Blocks on disk I/O,
    /// unless the same build was recorded before.
    pub fn create(
        &self,
        bundle: &Bundle,
        names: &[Reference],
        stack: Option<&str>,
    ) -> Result<ImageId, ImportError> {
        let (inner, id) = (&self.inner, bundle.id());
        let is_recorded = inner.state().get(&id).is_some_and(|known| {
            let stored = &known.stored;
            let has = |name| {
                let owner = stored.tagged_for.get(name).map(Option::as_deref);
                stored.tags.contains(name) && owner == Some(stack)
            };
            names.iter().all(has) && !(names.is_empty() && stored.built)
        });
        if is_recorded {
            inner.note_use(&id);
            return Ok(id);
        }
        self.add_bundle(bundle, names, Origin::Build(stack))
    }

    /// Creates an image that a deployer has built for `stack`. It has no name, and stays while it is pinned. Blocks.
    pub fn create_for_deployer(
        &self,
        bundle: &Bundle,
        stack: &str,
    ) -> Result<ImageId, ImportError> {
        self.add_bundle(bundle, &[], Origin::Deployer(stack))
    }

    fn add_bundle(
        &self,
        bundle: &Bundle,
        names: &[Reference],
        origin: Origin<'_>,
    ) -> Result<ImageId, ImportError> {
        let (inner, id) = (&self.inner, bundle.id());
        ConfigDocument::parse(&bundle.config)?.check_layer_count(bundle.layers.len())?;
        let _hold = inner.holds.take([Held::Blob(id.0.clone())]);
        inner.store.write_document(&bundle.config)?;
        // The contents are synced, but their directory entries may not be.
        for directory in ["blobs/sha256", "layers"] {
            let path = inner.store.root().join(directory);
            let synced = File::open(&path).and_then(|directory| directory.sync_all());
            synced.map_err(StoreError::at("sync", &path))?;
        }
        let naming = Naming {
            id: id.clone(),
            manifests: Vec::new(),
            names: names.to_vec(),
        };
        inner.record(&[naming], origin)?;
        Ok(id)
    }
}
