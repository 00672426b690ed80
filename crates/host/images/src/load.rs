//! `image load`: archives that `docker save`, skopeo, buildah and others write.
//!
//! The tar arrives once, as a stream, and its format (docker-archive or OCI layout) is often known only at the end.
//! So its files are first spooled to disk, where the layer blobs must go anyway. The store does not change until all
//! images in the archive have been read and checked.

mod docker_archive;
mod oci_layout;
mod spool;

use std::fs::File;
use std::io::Read;
use std::time::Duration;

use tokio::io::AsyncRead;
use tokio_util::io::SyncIoBridge;

use crate::catalog::{Images, Inner, Naming, Origin};
use crate::digest::Digest;
use crate::document::ConfigDocument;
use crate::error::{LayerError, LoadError, StoreError};
use crate::holds::Held;
use crate::layers::{self, LayerPlan, StagedLayer};
use crate::progress::{Counted, INTERVAL, Progress};
use crate::pull::platform::Wanted;
use crate::record::ImageId;
use crate::reference::Reference;
use crate::types::Loaded;
use spool::Spool;

impl Images {
    /// Loads a docker-archive or an OCI layout from a tar that may be compressed. Its layers may be plain, gzip or
    /// zstd. On error, nothing is changed.
    pub async fn load(
        &self,
        tar: impl AsyncRead + Send + Unpin + 'static,
        progress: Progress,
    ) -> Result<Vec<Loaded>, LoadError> {
        self.load_for(tar, Vec::new(), progress).await
    }

    /// Like [`Images::load`], but loads only the images for `platforms`, if there are any. A name refers to one image:
    /// that of the host's platform, or else of the first one.
    pub async fn load_for(
        &self,
        tar: impl AsyncRead + Send + Unpin + 'static,
        mut platforms: Vec<Wanted>,
        progress: Progress,
    ) -> Result<Vec<Loaded>, LoadError> {
        let _timer = metrics::RECORDED.image_actions.time("load");
        platforms.sort_by_key(|platform| *platform != Wanted::host());
        let inner = self.inner.clone();
        let mut tar = SyncIoBridge::new(tar);
        let work = isolation::spawn_blocking(move || load(&inner, &mut tar, &platforms, &progress));
        work.await
            .unwrap_or_else(|error| Err(StoreError::new("load the images", error.into()).into()))
    }
}

/// An image of an archive, before its layers are read.
struct ArchiveImage {
    /// The configuration's bytes.
    config: Vec<u8>,
    /// Manifests that describe it.
    manifests: Vec<Vec<u8>>,
    /// Paths of the layers in the archive, lowest first.
    layers: Vec<String>,
    /// Names with tags.
    names: Vec<Reference>,
}

/// An archive that is received within this time gets no progress message.
const QUIET: Duration = Duration::from_secs(2);

fn load(
    inner: &Inner,
    tar: &mut dyn Read,
    platforms: &[Wanted],
    progress: &Progress,
) -> Result<Vec<Loaded>, LoadError> {
    let tar = Counted::new(tar, progress, ("archive", "Receiving"), None, QUIET);
    let spool = Spool::read(&inner.store, tar)?;
    let mut images = images_of(&spool, platforms.first())?;
    for platform in platforms.iter().skip(1) {
        for mut image in images_of(&spool, Some(platform))? {
            if images.iter().all(|other| other.config != image.config) {
                let is_free = |name: &Reference| images.iter().all(|it| !it.names.contains(name));
                image.names.retain(is_free);
                images.push(image);
            }
        }
    }
    let mut loading = Loading {
        inner,
        spool,
        progress,
        holds: Vec::new(),
        staged: Vec::new(),
        blobs: Vec::new(),
    };
    let mut documents = Vec::new();
    for image in &images {
        documents.extend(image.manifests.iter().chain([&image.config]).cloned());
        loading.stage_layers(image)?;
    }
    let namings: Vec<Naming> = images.iter().map(ArchiveImage::naming).collect();
    loading.finish(&documents)?;
    let moved = inner.record(&namings, Origin::Local(None))?;
    for (name, old) in moved {
        let name = name.familiar();
        progress.line(format!(
            "The image {name} already exists, renaming the old one with ID {old} to empty string"
        ));
    }
    Ok(namings.into_iter().flat_map(loaded).collect())
}

fn images_of(spool: &Spool, platform: Option<&Wanted>) -> Result<Vec<ArchiveImage>, LoadError> {
    let listed = docker_archive::read(spool)?;
    let Some(wanted) = platform else {
        return match listed {
            Some(images) => Ok(images),
            None => oci_layout::read(spool, &Wanted::host())?.ok_or(LoadError::NotAnImage),
        };
    };
    // An unreadable configuration is rejected later, with its reason.
    let fits = |image: &ArchiveImage| {
        ConfigDocument::parse_any_os(&image.config)
            .ok()
            .is_none_or(|config| wanted.accepts(&config.os, &config.architecture, &config.variant))
    };
    // `manifest.json` lists one platform of an image, while the index lists all of them.
    let mut images: Vec<_> = listed.into_iter().flatten().filter(fits).collect();
    if images.is_empty() {
        images.extend(
            oci_layout::read(spool, wanted)?
                .into_iter()
                .flatten()
                .filter(fits),
        );
    }
    if images.is_empty() {
        return Err(LoadError::Platform(wanted.to_string()));
    }
    Ok(images)
}

fn loaded(naming: Naming) -> Vec<Loaded> {
    if naming.names.is_empty() {
        return vec![Loaded {
            id: naming.id,
            name: None,
        }];
    }
    naming
        .names
        .into_iter()
        .map(|name| Loaded {
            id: naming.id.clone(),
            name: Some(name),
        })
        .collect()
}

impl ArchiveImage {
    fn naming(&self) -> Naming {
        Naming {
            id: ImageId(Digest::of(&self.config)),
            manifests: self
                .manifests
                .iter()
                .map(|manifest| Digest::of(manifest))
                .collect(),
            names: self.names.clone(),
        }
    }
}

/// A load in progress.
struct Loading<'a> {
    inner: &'a Inner,
    spool: Spool,
    progress: &'a Progress,
    /// Holds on the stored objects that this load reuses.
    holds: Vec<crate::holds::Hold>,
    staged: Vec<StagedLayer>,
    /// The archive paths of the staged layers' blobs.
    blobs: Vec<String>,
}

impl Loading<'_> {
    /// Unpacks the layers of an image that the store does not have.
    fn stage_layers(&mut self, image: &ArchiveImage) -> Result<(), LoadError> {
        let document = ConfigDocument::parse(&image.config)?;
        document.check_layer_count(image.layers.len())?;
        for (plan, path) in LayerPlan::of(document.diff_ids()).iter().zip(&image.layers) {
            self.holds
                .push(self.inner.holds.take([Held::Layer(plan.chain_id.clone())]));
            let staged = self
                .staged
                .iter()
                .any(|staged| staged.layer.chain_id == plan.chain_id);
            if staged || self.has_layer(plan) {
                continue;
            }
            let file = self.spool.get(path)?;
            let blob = (file.digest.clone(), file.size);
            self.holds
                .push(self.inner.holds.take([Held::Blob(blob.0.clone())]));
            let id = plan.chain_id.short();
            self.progress.bytes(id, "Loading layer", 0, blob.1);
            let bytes = File::open(file.path()).map_err(StoreError::at("open", file.path()))?;
            let what = (id, "Loading layer");
            let bytes = Counted::new(bytes, self.progress, what, Some(blob.1), INTERVAL);
            let failed = |source: LayerError| LoadError::Layer {
                layer: path.clone(),
                source,
            };
            self.staged
                .push(layers::stage(&self.inner.store, bytes, blob.clone(), plan).map_err(failed)?);
            self.progress.bytes(id, "Loading layer", blob.1, blob.1);
            self.blobs.push(path.clone());
        }
        Ok(())
    }

    /// Returns whether the store has the layer and its blob. If so, holds the blob.
    fn has_layer(&mut self, plan: &LayerPlan) -> bool {
        let Ok(layer) = self.inner.store.whole_layer(&plan.chain_id) else {
            return false;
        };
        self.holds
            .push(self.inner.holds.take([Held::Blob(layer.blob.clone())]));
        self.inner.store.has_blob(&layer.blob)
    }

    /// Syncs everything and moves it into place. The holds live until the caller has recorded the images.
    fn finish(&mut self, documents: &[Vec<u8>]) -> Result<(), LoadError> {
        let store = &self.inner.store;
        layers::complete(store, &self.staged).map_err(|invalid| LoadError::Layer {
            layer: invalid.blob.to_string(),
            source: invalid.source,
        })?;
        for document in documents {
            self.holds
                .push(self.inner.holds.take([Held::Blob(Digest::of(document))]));
            store.write_document(document)?;
        }
        for path in std::mem::take(&mut self.blobs) {
            self.spool.adopt(&path, store)?;
        }
        store.sync()?;
        layers::publish(store, std::mem::take(&mut self.staged))?;
        Ok(())
    }
}
