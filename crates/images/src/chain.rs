//! Chains of layers that are no image: the states of the file system between the steps of a build.
//!
//! A new layer is a draft. It lies in `tmp`, where nothing else of the store finds it and which the next open empties, so it
//! needs no sync. [`Images::keep`] syncs once for many drafts, and only then gives them their places.

mod add;
mod keep;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use crate::catalog::{Images, Inner};
use crate::digest::Digest;
use crate::error::{FormatError, LayerError, LookupError, StoreError};
use crate::holds::{Held, Hold};
use crate::layers::Layer;
use crate::record::ImageId;
use crate::store::Temporary;

/// The tar of a draft, beside its directory `diff`.
const DRAFT_BLOB: &str = "blob";

/// A layer cannot be added.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ChainError {
    /// Its tar is wrong.
    #[error(transparent)]
    Layer(#[from] LayerError),
    /// There are too many.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// This host could not.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Layers on top of one another, held against removal. Cheap to clone. The default has none: `scratch`.
#[derive(Debug, Clone, Default)]
pub struct Chain(Option<Arc<Link>>);

#[derive(Debug)]
struct Link {
    parent: Chain,
    layer: Layer,
    place: Mutex<Place>,
    unpinned: Condvar,
}

/// Where a layer is just now.
#[derive(Debug)]
struct Place {
    files: PathBuf,
    blob: PathBuf,
    /// How many rely on these paths.
    pins: usize,
    /// None of a draft.
    hold: Option<Hold>,
    /// Stays when an equal layer has taken its place: it may be mounted.
    draft: Option<Temporary>,
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(draft) = self.draft.take() {
            // It may have very many files. Without a thread they go here.
            let thread = std::thread::Builder::new().name("images-remove".to_owned());
            let _ = thread.spawn(move || drop(draft));
        }
    }
}

impl Link {
    fn place(&self) -> MutexGuard<'_, Place> {
        self.place.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The directories of a chain. [`Images::keep`] waits until this is dropped, since it moves them; what was opened or mounted
/// stays good as long as the chain.
#[derive(Debug)]
pub struct Lower {
    /// Overlay lower directories, topmost first.
    pub directories: Vec<PathBuf>,
    chain: Chain,
}

impl Drop for Lower {
    fn drop(&mut self) {
        for link in self.chain.links().take(self.directories.len()) {
            link.place().pins -= 1;
            link.unpinned.notify_all();
        }
    }
}

impl Chain {
    /// The chain ID, which names all its content.
    pub fn id(&self) -> Option<&Digest> {
        self.top().map(|layer| &layer.chain_id)
    }

    /// Lowest first.
    pub fn diff_ids(&self) -> Vec<Digest> {
        let mut ids: Vec<_> = self.links().map(|it| it.layer.diff_id.clone()).collect();
        ids.reverse();
        ids
    }

    /// How many layers it has.
    pub fn depth(&self) -> usize {
        self.links().count()
    }

    /// All but the top layer.
    pub fn parent(&self) -> Chain {
        let top = self.0.as_ref();
        top.map(|link| link.parent.clone()).unwrap_or_default()
    }

    /// Bytes of the top layer's files.
    pub fn size(&self) -> u64 {
        self.top().map_or(0, |layer| layer.size)
    }

    /// Bytes of the top layer's files and its blob.
    pub fn disk_size(&self) -> u64 {
        self.top().map_or(0, |layer| layer.size + layer.blob_size)
    }

    /// Whether none of its layers is a draft.
    pub fn is_kept(&self) -> bool {
        self.0.as_ref().is_none_or(|top| top.place().hold.is_some())
    }

    /// Its directories, to be opened or mounted at once.
    pub fn lower(&self) -> Lower {
        let mut directories = Vec::new();
        for link in self.links() {
            let mut place = link.place();
            place.pins += 1;
            directories.push(place.files.clone());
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
            let place = link.place();
            std::fs::File::open(&place.blob).map_err(StoreError::at("open", &place.blob))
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

    fn with(self, (layer, place): (Layer, Place)) -> Chain {
        Chain(Some(Arc::new(Link {
            parent: self,
            layer,
            place: Mutex::new(place),
            unpinned: Condvar::new(),
        })))
    }
}

impl Inner {
    fn hold_place(&self, layer: &Layer) -> Place {
        let needs = [
            Held::Layer(layer.chain_id.clone()),
            Held::Blob(layer.blob.clone()),
        ];
        Place {
            files: self.store.diff_dir(&layer.chain_id),
            blob: self.store.blob_path(&layer.blob),
            pins: 0,
            hold: Some(self.holds.take(needs)),
            draft: None,
        }
    }

    /// A layer of the store, if it is whole.
    fn stored(&self, chain_id: &Digest) -> Option<(Layer, Place)> {
        // The first reading tells what to hold; the second, that it is all there now that nobody can remove it.
        let layer = self.store.layer(chain_id).ok()??;
        let place = self.hold_place(&layer);
        (self.store.whole_layer(chain_id).ok()? == layer).then_some((layer, place))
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
        let held = |layer: &Layer| (layer.clone(), self.inner.hold_place(layer));
        Ok(known
            .layers
            .iter()
            .map(held)
            .fold(Chain::default(), Chain::with))
    }

    /// A chain that was kept, if all of it is still there. Blocks.
    pub fn chain(&self, id: &Digest) -> Result<Chain, LookupError> {
        let (mut layers, mut next) = (Vec::new(), Some(id.clone()));
        while let Some(chain_id) = next {
            let stored = self.inner.stored(&chain_id);
            let stored = stored.filter(|_| layers.len() < crate::layers::MAX_LAYERS);
            let (layer, place) = stored.ok_or_else(|| LookupError::NotFound(id.to_string()))?;
            next = layer.parent.clone();
            layers.push((layer, place));
        }
        Ok(layers.into_iter().rev().fold(Chain::default(), Chain::with))
    }

    /// A directory in which nothing ever is: the files of a chain without layers.
    pub fn empty_directory(&self) -> Result<PathBuf, StoreError> {
        let path = self.inner.store.root().join("empty");
        match crate::layers::make_root(&path) {
            Err(error) if !path.is_dir() => Err(error),
            _ => Ok(path),
        }
    }
}
