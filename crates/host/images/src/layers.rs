//! Unpacked layers. They are created in a temporary directory and renamed into place once they are synced.

mod complete;
pub(crate) mod relay;

use std::fs;
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::compression::{self, Unsupported};
use crate::digest::Digest;
use crate::error::{LayerError, StoreError};
use crate::store::{Store, Temporary};
use crate::unpack;
pub(crate) use complete::{CompletionError, complete, complete_above};

/// The maximum number of layers in an image, as in Docker's overlay2 driver.
pub(crate) const MAX_LAYERS: usize = 127;
/// The version of `layer.json`.
const VERSION: u32 = 1;
/// The file that describes a layer, next to its `diff` directory.
const DESCRIPTION: &str = "layer.json";

/// A layer's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Layer {
    version: u32,
    pub(crate) chain_id: Digest,
    pub(crate) diff_id: Digest,
    /// Chain ID of the layer below.
    pub(crate) parent: Option<Digest>,
    /// The blob that it was unpacked from, compressed or not.
    pub(crate) blob: Digest,
    pub(crate) blob_size: u64,
    /// The size of the uncompressed tar in bytes.
    pub(crate) tar_size: u64,
    /// The size of its files in bytes.
    pub(crate) size: u64,
    /// Whether it hides all layers below.
    pub(crate) opaque_root: bool,
}

impl Layer {
    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a layer's description is plain data")
    }
}

/// The IDs of a layer that is to be created from a blob.
#[derive(Debug, Clone)]
pub(crate) struct LayerPlan {
    pub(crate) chain_id: Digest,
    pub(crate) diff_id: Digest,
    pub(crate) parent: Option<Digest>,
}

impl LayerPlan {
    /// The layers of an image from its diff IDs, lowest first. The chain ID of the lowest is its diff ID; that of
    /// another is the digest of `<chain ID below> <diff ID>` (OCI image specification, "Layer ChainID").
    pub(crate) fn of(diff_ids: &[Digest]) -> Vec<Self> {
        let mut plans: Vec<Self> = Vec::with_capacity(diff_ids.len());
        for diff_id in diff_ids {
            let parent = plans.last().map(|below| below.chain_id.clone());
            plans.push(Self::above(parent, diff_id.clone()));
        }
        plans
    }

    fn above(parent: Option<Digest>, diff_id: Digest) -> Self {
        let chain_id = match &parent {
            None => diff_id.clone(),
            Some(parent) => Digest::of(format!("{parent} {diff_id}").as_bytes()),
        };
        Self {
            chain_id,
            diff_id,
            parent,
        }
    }
}

/// A layer that is unpacked, but not yet moved into place.
#[derive(Debug)]
pub(crate) struct StagedLayer {
    pub(crate) layer: Layer,
    pub(crate) directory: Temporary,
    /// Resolved by [`complete`].
    open: unpack::Unresolved,
}

/// Unpacks a layer from a blob's bytes. The diff ID is checked against the plan's.
pub(crate) fn stage(
    store: &Store,
    bytes: impl Read,
    blob: (Digest, u64),
    plan: &LayerPlan,
) -> Result<StagedLayer, LayerError> {
    let (unpacked, directory) = unpack_blob(store, bytes)?;
    if unpacked.diff_id != plan.diff_id {
        return Err(LayerError::Digest {
            want: plan.diff_id.clone(),
            got: unpacked.diff_id,
        });
    }
    finish_staging(unpacked, directory, blob, plan.clone())
}

/// Stages a layer whose diff ID was not known before, on top of the chain `parent`.
pub(crate) fn stage_above(
    (unpacked, directory): (unpack::Unpacked, Temporary),
    blob: (Digest, u64),
    parent: Option<Digest>,
) -> Result<StagedLayer, LayerError> {
    let plan = LayerPlan::above(parent, unpacked.diff_id.clone());
    finish_staging(unpacked, directory, blob, plan)
}

/// Decompresses and unpacks a blob into a temporary directory.
pub(crate) fn unpack_blob(
    store: &Store,
    bytes: impl Read,
) -> Result<(unpack::Unpacked, Temporary), LayerError> {
    unpack_at_most(store, bytes, u64::MAX)
}

/// Like [`unpack_blob`], but the tar ends after `limit` bytes.
pub(crate) fn unpack_at_most(
    store: &Store,
    bytes: impl Read,
    limit: u64,
) -> Result<(unpack::Unpacked, Temporary), LayerError> {
    let corrupt = |error: io::Error| LayerError::Corrupt(error.to_string());
    let tar = match compression::decompress(bytes).map_err(corrupt)? {
        Ok(tar) => tar,
        Err(Unsupported(name)) => return Err(LayerError::Compression(name)),
    };
    let directory = store.temporary_dir("layer")?;
    let diff = directory.path().join("diff");
    make_root(&diff)?;
    let unpacked = relay::relay(tar.take(limit), |tar| unpack::unpack(tar, &diff));
    let unpacked = unpacked.map_err(|error| StoreError::new("start a thread", error))??;
    Ok((unpacked, directory))
}

/// Creates the directory for a layer's files.
pub(crate) fn make_root(diff: &Path) -> Result<(), StoreError> {
    let made = fs::DirBuilder::new().mode(0o755).create(diff);
    // The umask must not affect the mode of a container's root directory.
    let made = made.and_then(|()| fs::set_permissions(diff, fs::Permissions::from_mode(0o755)));
    made.map_err(StoreError::at("create", diff))
}

fn finish_staging(
    unpacked: unpack::Unpacked,
    directory: Temporary,
    (blob, blob_size): (Digest, u64),
    plan: LayerPlan,
) -> Result<StagedLayer, LayerError> {
    let layer = Layer {
        version: VERSION,
        chain_id: plan.chain_id,
        diff_id: plan.diff_id,
        parent: plan.parent,
        blob,
        blob_size,
        tar_size: unpacked.tar_size,
        size: unpacked.size,
        opaque_root: unpacked.opaque_root,
    };
    let path = directory.path().join(DESCRIPTION);
    // The whole image is synced before its layers are moved into place.
    fs::write(&path, layer.to_json()).map_err(StoreError::at("write", &path))?;
    Ok(StagedLayer {
        layer,
        directory,
        open: unpacked.open,
    })
}

/// Moves staged layers into place. They must be complete and synced: see [`Store::sync`].
pub(crate) fn publish(store: &Store, staged: Vec<StagedLayer>) -> Result<(), StoreError> {
    for StagedLayer {
        layer, directory, ..
    } in staged
    {
        if put_in_place(store, &layer, &directory)? {
            directory.forget();
        }
    }
    Ok(())
}

/// Like [`publish`], for one layer. Returns whether its directory was moved.
pub(crate) fn put_in_place(
    store: &Store,
    layer: &Layer,
    directory: &Temporary,
) -> Result<bool, StoreError> {
    let destination = store.layer_dir(&layer.chain_id);
    match fs::rename(directory.path(), &destination) {
        Ok(()) => Ok(true),
        Err(error) if is_taken(&error) => repair(store, layer, directory).map(|()| false),
        Err(error) => Err(StoreError::at("write", &destination)(error)),
    }
}

/// Handles a layer directory that already exists, because it was added concurrently or is damaged. Only the missing
/// parts are replaced, because containers may be using its files.
fn repair(store: &Store, layer: &Layer, staged: &Temporary) -> Result<(), StoreError> {
    if store.whole_layer(&layer.chain_id).is_ok() {
        return Ok(());
    }
    let diff = store.diff_dir(&layer.chain_id);
    match fs::rename(staged.path().join("diff"), &diff) {
        Err(error) if !is_taken(&error) => return Err(StoreError::at("write", &diff)(error)),
        _ => {}
    }
    let description = store.layer_dir(&layer.chain_id).join(DESCRIPTION);
    store.write_durably(&description, &layer.to_json())
}

fn is_taken(error: &io::Error) -> bool {
    use io::ErrorKind::{AlreadyExists, DirectoryNotEmpty};
    matches!(error.kind(), AlreadyExists | DirectoryNotEmpty)
}

impl Store {
    /// The directory of a layer, with its description.
    pub(crate) fn layer_dir(&self, chain_id: &Digest) -> PathBuf {
        self.root().join("layers").join(chain_id.hex())
    }

    /// The lower directory of a layer.
    pub(crate) fn diff_dir(&self, chain_id: &Digest) -> PathBuf {
        self.layer_dir(chain_id).join("diff")
    }

    /// Reads a layer's metadata. Returns `None` if the layer does not exist.
    pub(crate) fn layer(&self, chain_id: &Digest) -> Result<Option<Layer>, StoreError> {
        let path = self.layer_dir(chain_id).join(DESCRIPTION);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(StoreError::at("read", &path))?,
        };
        let layer: Layer = serde_json::from_slice(&bytes)
            .map_err(|error| StoreError::at("read", &path)(error.into()))?;
        if layer.version != VERSION || layer.chain_id != *chain_id {
            let error = io::Error::new(
                io::ErrorKind::InvalidData,
                "it describes another layer or has a different format version",
            );
            return Err(StoreError::at("use", &path)(error));
        }
        Ok(Some(layer))
    }

    /// Reads a layer's metadata and checks that the layer is complete. The error describes what is missing.
    pub(crate) fn whole_layer(&self, chain_id: &Digest) -> Result<Layer, String> {
        let layer = self.layer(chain_id).map_err(|error| error.to_string())?;
        let layer = layer.ok_or_else(|| format!("its layer {chain_id} is missing"))?;
        if !disk::is_dir(&self.diff_dir(chain_id))
            .map_err(|error| format!("cannot read its layer {chain_id}: {error}"))?
        {
            return Err(format!("the files of its layer {chain_id} are missing"));
        }
        if !self.has_blob(&layer.blob) {
            return Err(format!("the blob {} of its layer is missing", layer.blob));
        }
        Ok(layer)
    }

    /// Returns a layer and all layers below it, topmost first, or `None` if any of them is missing.
    pub(crate) fn chain(&self, top: &Digest) -> Result<Option<Vec<Layer>>, StoreError> {
        let mut chain = Vec::new();
        let mut next = Some(top.clone());
        while let Some(chain_id) = next {
            let Some(layer) = self.layer(&chain_id)? else {
                return Ok(None);
            };
            next = layer.parent.clone();
            chain.push(layer);
        }
        Ok(Some(chain))
    }

    /// Chain IDs of all layers.
    pub(crate) fn layer_ids(&self) -> Result<Vec<Digest>, StoreError> {
        self.digests_in("layers", "")
    }

    /// Digests of all blobs.
    pub(crate) fn blob_digests(&self) -> Result<Vec<Digest>, StoreError> {
        self.digests_in("blobs/sha256", "")
    }

    /// Lists the digests in a directory whose entries are named by hex digits plus `suffix`.
    pub(crate) fn digests_in(
        &self,
        directory: &str,
        suffix: &str,
    ) -> Result<Vec<Digest>, StoreError> {
        let path = self.root().join(directory);
        let mut found = Vec::new();
        for entry in fs::read_dir(&path).map_err(StoreError::at("list", &path))? {
            let entry = entry.map_err(StoreError::at("list", &path))?;
            let name = entry.file_name();
            let hex = name.to_str().and_then(|name| name.strip_suffix(suffix));
            found.extend(hex.and_then(|hex| Digest::from_hex(hex).ok()));
        }
        found.sort();
        Ok(found)
    }
}

/// Returns the overlay lower directories of a chain given topmost first. Layers below an opaque root are left out.
pub(crate) fn lower_dirs<'a>(
    store: &Store,
    chain: impl IntoIterator<Item = &'a Layer>,
) -> Vec<PathBuf> {
    let mut dirs = Vec::new();
    for layer in chain {
        dirs.push(store.diff_dir(&layer.chain_id));
        if layer.opaque_root {
            break;
        }
    }
    dirs
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the OCI image specification cannot be checked by hand; these were computed with sha256sum.
    #[test]
    fn chain_ids_are_digests_of_the_chain_below_and_the_diff() {
        let a = Digest::of(b"a");
        let b = Digest::of(b"b");
        let plans = LayerPlan::of(&[a.clone(), b.clone()]);
        assert_eq!(plans[0].chain_id, a);
        assert_eq!(plans[0].parent, None);
        assert_eq!(plans[1].parent, Some(a.clone()));
        assert_eq!(plans[1].chain_id, Digest::of(format!("{a} {b}").as_bytes()));
    }
}
