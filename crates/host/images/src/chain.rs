//! Layer chains that are not images: the states of the file system between the steps of a build.
//!
//! A new layer is a draft. It is stored in `tmp`, which the rest of the store ignores and the next open empties, so it
//! needs no sync. [`Images::keep`] syncs once for many drafts, and only then moves them into place.

mod add;
mod keep;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use crate::catalog::{Images, Inner};
use crate::digest::Digest;
use crate::error::{FormatError, LayerError, LookupError, StoreError};
use crate::holds::{Held, Hold};
use crate::layers::Layer;
use crate::record::ImageId;
use crate::store::Temporary;

/// The file name of a draft's tar, next to its `diff` directory.
const DRAFT_BLOB: &str = "blob";

/// Why a layer cannot be added.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ChainError {
    /// The layer's tar is invalid.
    #[error(transparent)]
    Layer(#[from] LayerError),
    /// There are too many layers.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// A stack of layers, held against removal. Cheap to clone. The default is empty: `scratch`.
#[derive(Debug, Clone, Default)]
pub struct Chain(Option<Arc<Link>>);

#[derive(Debug)]
struct Link {
    parent: Chain,
    layer: Layer,
    location: Mutex<LayerLocation>,
    unpinned: Condvar,
}

/// A layer's current location on disk.
#[derive(Debug)]
struct LayerLocation {
    files: PathBuf,
    blob: PathBuf,
    /// The number of users that rely on these paths.
    pins: usize,
    /// `None` for a draft.
    hold: Option<Hold>,
    /// Kept even after an equal layer has replaced the draft, because it may be mounted.
    draft: Option<Temporary>,
}

impl Drop for LayerLocation {
    fn drop(&mut self) {
        if let Some(draft) = self.draft.take() {
            // The draft may have very many files. If no thread can be spawned, they are removed on this one.
            let thread = std::thread::Builder::new().name("images-remove".to_owned());
            let _ = thread.spawn(move || drop(draft));
        }
    }
}

impl Link {
    fn location(&self) -> MutexGuard<'_, LayerLocation> {
        isolation::lock(&self.location)
    }
}

/// The directories of a chain. [`Images::keep`] moves them, so it waits until this is dropped. Open files and mounts
/// stay valid as long as the chain lives.
#[derive(Debug)]
pub struct Lower {
    /// Overlay lower directories, topmost first.
    pub directories: Vec<PathBuf>,
    chain: Chain,
}

impl Drop for Lower {
    fn drop(&mut self) {
        for link in self.chain.links().take(self.directories.len()) {
            link.location().pins -= 1;
            link.unpinned.notify_all();
        }
    }
}

impl Chain {
    /// The chain ID, which identifies the chain's entire content.
    pub fn id(&self) -> Option<&Digest> {
        self.top().map(|layer| &layer.chain_id)
    }

    /// The diff IDs, lowest first.
    pub fn diff_ids(&self) -> Vec<Digest> {
        let mut ids: Vec<_> = self.links().map(|it| it.layer.diff_id.clone()).collect();
        ids.reverse();
        ids
    }

    /// The number of layers.
    pub fn depth(&self) -> usize {
        self.links().count()
    }

    /// All but the top layer.
    pub fn parent(&self) -> Chain {
        let top = self.0.as_ref();
        top.map(|link| link.parent.clone()).unwrap_or_default()
    }

    /// The size of the top layer's files, in bytes.
    pub fn size(&self) -> u64 {
        self.top().map_or(0, |layer| layer.size)
    }

    /// The size of the top layer's files and its blob, in bytes.
    pub fn disk_size(&self) -> u64 {
        self.top().map_or(0, |layer| layer.size + layer.blob_size)
    }

    /// Whether none of its layers is a draft.
    pub fn is_kept(&self) -> bool {
        self.0
            .as_ref()
            .is_none_or(|top| top.location().hold.is_some())
    }

    /// Returns the chain's directories, which should be opened or mounted immediately.
    pub fn lower(&self) -> Lower {
        let mut directories = Vec::new();
        for link in self.links() {
            let mut location = link.location();
            location.pins += 1;
            directories.push(location.files.clone());
            if link.layer.opaque_root {
                break;
            }
        }
        let chain = self.clone();
        Lower { directories, chain }
    }

    /// The top layer's tar, which may be compressed.
    pub fn blob(&self) -> Result<Option<std::fs::File>, StoreError> {
        let open = |link: &Link| {
            let location = link.location();
            std::fs::File::open(&location.blob).map_err(StoreError::at("open", &location.blob))
        };
        self.0.as_deref().map(open).transpose()
    }

    fn top(&self) -> Option<&Layer> {
        self.0.as_ref().map(|link| &link.layer)
    }

    /// Topmost first.
    fn links(&self) -> impl Iterator<Item = &Link> {
        std::iter::successors(self.0.as_deref(), |link| link.parent.0.as_deref())
    }

    fn with(self, (layer, location): (Layer, LayerLocation)) -> Chain {
        Chain(Some(Arc::new(Link {
            parent: self,
            layer,
            location: Mutex::new(location),
            unpinned: Condvar::new(),
        })))
    }
}

impl Inner {
    fn hold_location(&self, layer: &Layer) -> LayerLocation {
        let needs = [
            Held::Layer(layer.chain_id.clone()),
            Held::Blob(layer.blob.clone()),
        ];
        LayerLocation {
            files: self.store.diff_dir(&layer.chain_id),
            blob: self.store.blob_path(&layer.blob),
            pins: 0,
            hold: Some(self.holds.take(needs)),
            draft: None,
        }
    }

    /// Returns a stored layer, if it is complete.
    fn stored(&self, chain_id: &Digest) -> Option<(Layer, LayerLocation)> {
        // The first read finds what to hold. The second confirms that it all exists, now that it cannot be removed.
        let layer = self.store.layer(chain_id).ok()??;
        let location = self.hold_location(&layer);
        (self.store.whole_layer(chain_id).ok()? == layer).then_some((layer, location))
    }
}

impl Images {
    /// The layers of an image. Reads nothing from the disk.
    pub fn chain_of(&self, id: &ImageId) -> Result<Chain, LookupError> {
        let state = self.inner.state();
        let known = state
            .get(id)
            .ok_or_else(|| LookupError::NotFound(id.to_string()))?;
        self.inner.note_use(id);
        let held = |layer: &Layer| (layer.clone(), self.inner.hold_location(layer));
        Ok(known
            .layers
            .iter()
            .map(held)
            .fold(Chain::default(), Chain::with))
    }

    /// Returns a chain that was kept, if all its layers still exist. Blocks.
    pub fn chain(&self, id: &Digest) -> Result<Chain, LookupError> {
        let (mut layers, mut next) = (Vec::new(), Some(id.clone()));
        while let Some(chain_id) = next {
            let stored = self.inner.stored(&chain_id);
            let stored = stored.filter(|_| layers.len() < crate::layers::MAX_LAYERS);
            let (layer, location) = stored.ok_or_else(|| LookupError::NotFound(id.to_string()))?;
            next = layer.parent.clone();
            layers.push((layer, location));
        }
        Ok(layers.into_iter().rev().fold(Chain::default(), Chain::with))
    }

    /// Returns a directory that is always empty. It represents the files of a chain without layers.
    pub fn empty_directory(&self) -> Result<PathBuf, StoreError> {
        let path = self.inner.store.root().join("empty");
        match crate::layers::make_root(&path) {
            Err(error) if !matches!(disk::is_dir(&path), Ok(true)) => Err(error),
            _ => Ok(path),
        }
    }
}
