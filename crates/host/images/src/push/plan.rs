//! What a push sends: which blob for each layer, where the registry may have it already, and which manifest.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::ser::PrettyFormatter;
use serde_json::{Serializer, Value, json};

use super::PushError;
use super::pack::Blob;
use crate::built::Bundle;
use crate::catalog::{Inner, State};
use crate::compression::{self, Decompressed};
use crate::digest::Digest;
use crate::document::{
    DOCKER_CONFIG, DOCKER_LAYER, DOCKER_MANIFEST, Manifest, OCI_CONFIG, OCI_LAYER, OCI_MANIFEST,
};
use crate::error::{LookupError, StoreError};
use crate::holds::{Held, Hold};
use crate::layers::Layer;
use crate::record::ImageId;
use crate::reference::Reference;
use crate::store::Store;

/// The maximum number of repositories to try mounting a layer from, as in Docker. Each costs a request.
const MAX_SOURCES: usize = 3;

/// How a layer's blob is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Gzip,
    Zstd,
    /// Uncompressed, or in a compression that registry clients do not support.
    ToPack,
}

/// A layer to be pushed.
pub(super) struct Part {
    pub(super) layer: Layer,
    pub(super) form: Form,
    /// Its blob in registries, if that is known without compressing it.
    pub(super) known: Option<Blob>,
    /// Other repositories of the registry that it was pulled from or pushed to.
    pub(super) sources: BTreeSet<String>,
}

impl Part {
    fn of(inner: &Inner, layer: Layer, target: &Reference) -> Result<Self, StoreError> {
        let (form, known) = match compression::decompress(inner.store.open_blob(&layer.blob)?) {
            Ok(Ok(Decompressed::Gzip(_))) => (Form::Gzip, Some(Blob::stored(&layer))),
            Ok(Ok(Decompressed::Zstd(_))) => (Form::Zstd, Some(Blob::stored(&layer))),
            _ => (Form::ToPack, Blob::noted(&inner.store, &layer)),
        };
        let sources = sources(&inner.state(), &layer.diff_id, target);
        Ok(Self {
            layer,
            form,
            known,
            sources,
        })
    }

    /// Its name in progress output, as in Docker.
    pub(super) fn id(&self) -> &str {
        self.layer.diff_id.short()
    }
}

fn sources(state: &State, diff_id: &Digest, target: &Reference) -> BTreeSet<String> {
    let names = state
        .records()
        .filter(|image| image.layers.contains(diff_id))
        .flat_map(|image| &image.digests);
    let others =
        names.filter(|name| name.domain() == target.domain() && name.path() != target.path());
    let paths: BTreeSet<&str> = others.map(Reference::path).collect();
    paths
        .into_iter()
        .take(MAX_SOURCES)
        .map(str::to_owned)
        .collect()
}

/// A manifest that the image came with, or was pushed with.
struct Original {
    media_type: String,
    bytes: Vec<u8>,
    layers: Vec<Blob>,
}

impl Original {
    fn read(store: &Store, digest: &Digest) -> Option<Self> {
        let bytes = store.read_document(digest).ok()?;
        let (Manifest::Image { layers, .. }, media_type) = Manifest::parse(&bytes).ok()? else {
            return None;
        };
        let layers = layers.into_iter().map(|layer| Blob {
            digest: layer.digest,
            size: layer.size,
        });
        Some(Self {
            media_type,
            bytes,
            layers: layers.collect(),
        })
    }
}

/// An image to be pushed. The plan holds it on disk until dropped.
pub(super) struct PushPlan {
    pub(super) config: Blob,
    /// Lowest first.
    pub(super) parts: Vec<Part>,
    originals: Vec<Original>,
    _hold: Hold,
}

impl PushPlan {
    /// Blocks.
    pub(super) fn of(inner: &Inner, id: ImageId, target: &Reference) -> Result<Self, PushError> {
        let hold = inner.holds.take(inner.needs_of(&id));
        let (layers, manifests) = match inner.state().get(&id) {
            Some(known) => (known.layers.clone(), known.stored.manifests.clone()),
            None => {
                return Err(PushError::NotFound(
                    LookupError::NotFound(target.familiar()).to_string(),
                ));
            }
        };
        let parts = layers
            .into_iter()
            .map(|layer| Part::of(inner, layer, target));
        Ok(Self {
            config: Blob {
                size: inner.store.read_document(&id.0)?.len() as u64,
                digest: id.0,
            },
            parts: parts.collect::<Result<_, _>>()?,
            originals: manifests
                .iter()
                .filter_map(|digest| Original::read(&inner.store, digest))
                .collect(),
            _hold: hold,
        })
    }

    /// The bundle holds the layers. Blocks.
    pub(super) fn of_bundle(
        inner: &Inner,
        bundle: &Bundle,
        target: &Reference,
    ) -> Result<Self, PushError> {
        let hold = inner.holds.take([Held::Blob(bundle.id().0)]);
        let mut parts = Vec::new();
        for chain_id in bundle.chain_ids() {
            let layer = inner
                .store
                .whole_layer(chain_id)
                .map_err(PushError::NotFound)?;
            parts.push(Part::of(inner, layer, target)?);
        }
        let config = Blob {
            digest: inner.store.write_document(&bundle.config)?,
            size: bundle.config.len() as u64,
        };
        Ok(Self {
            config,
            parts,
            originals: Vec::new(),
            _hold: hold,
        })
    }

    /// Returns the manifest's media type and bytes. `sent` maps each stored blob to the registry's. An image keeps its
    /// digest where possible. A new manifest is in Docker's format, which all registries accept, unless a layer needs
    /// OCI's.
    pub(super) fn manifest(&self, sent: &BTreeMap<Digest, Blob>) -> (String, Vec<u8>) {
        let blobs = || self.parts.iter().map(|part| &sent[&part.layer.blob]);
        if let Some(original) = self
            .originals
            .iter()
            .find(|original| original.layers.iter().eq(blobs()))
        {
            return (original.media_type.clone(), original.bytes.clone());
        }
        let is_oci = self.parts.iter().any(|part| part.form == Form::Zstd);
        let (media_type, config) = if is_oci {
            (OCI_MANIFEST, OCI_CONFIG)
        } else {
            (DOCKER_MANIFEST, DOCKER_CONFIG)
        };
        let layers = self
            .parts
            .iter()
            .zip(blobs())
            .map(|(part, blob)| match part.form {
                Form::Zstd => descriptor(&format!("{OCI_LAYER}+zstd"), blob),
                _ if is_oci => descriptor(&format!("{OCI_LAYER}+gzip"), blob),
                _ => descriptor(DOCKER_LAYER, blob),
            });
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": media_type,
            "config": descriptor(config, &self.config),
            "layers": layers.collect::<Value>(),
        });
        (media_type.to_owned(), indented(&manifest))
    }
}

/// Indents by three spaces: older `docker manifest push` reserializes a manifest this way, and needs the same digest.
fn indented(manifest: &Value) -> Vec<u8> {
    let mut writer = Serializer::with_formatter(Vec::new(), PrettyFormatter::with_indent(b"   "));
    manifest
        .serialize(&mut writer)
        .expect("a manifest is plain data");
    writer.into_inner()
}

fn descriptor(media_type: &str, blob: &Blob) -> Value {
    json!({ "mediaType": media_type, "digest": blob.digest, "size": blob.size })
}
