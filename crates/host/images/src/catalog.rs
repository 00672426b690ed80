//! [`Images`]: the stored images, their names, and the operations on them.

mod collect;
mod lookup;
mod names;
mod needed;
mod prune;
mod recover;
mod remove;
mod state;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Instant;

use crate::digest::Digest;
use crate::error::{LookupError, OpenError, StoreError};
use crate::holds::{Held, Holds};
use crate::layers;
use crate::pull::Puller;
use crate::record::{HistoryEntry, ImageId, ImageRecord};
use crate::store::Store;
use crate::types::{Collected, Config, LayerHold, RootfsLayers};
pub(crate) use names::{Naming, Origin};
pub use prune::{Pruned, Removal};
pub(crate) use state::State;
pub use usage::Usage;

/// The image store. Cheap to clone; all clones are one store.
#[derive(Clone)]
pub struct Images {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) store: Store,
    /// Held while images or names are changed; readers do not wait for the disk.
    write: Mutex<()>,
    state: RwLock<State>,
    pub(crate) holds: Holds,
    /// When each image was last named or used for a container, since the store was opened.
    uses: Mutex<BTreeMap<ImageId, Instant>>,
    /// Set when something needs layers that cannot be identified.
    has_unknown_users: AtomicBool,
    changes: tokio::sync::watch::Sender<()>,
    /// `None` if its file could not be read.
    pinned: Mutex<Option<BTreeSet<ImageId>>>,
    pub(crate) puller: Puller,
}

impl Images {
    /// Opens or creates the store in `dir`, and removes work that a crash left incomplete. A partly unreadable image is
    /// skipped with a logged warning; its remains stay until it is repaired or removed.
    /// Only one store may be open on a directory at a time. Blocks for some file operations.
    pub fn open(dir: &Path, config: Config) -> Result<Self, OpenError> {
        let puller = Puller::new(&config)?;
        let store = Store::open(dir)?;
        let state = recover::recover(&store)?;
        let inner = Inner {
            store,
            write: Mutex::default(),
            state: RwLock::new(state),
            holds: Holds::default(),
            uses: Mutex::default(),
            has_unknown_users: AtomicBool::new(false),
            changes: Default::default(),
            pinned: Mutex::new(needed::read_pinned(dir)),
            puller,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Lists all images, newest first.
    pub fn list(&self) -> Vec<Arc<ImageRecord>> {
        let mut images: Vec<_> = self.inner.state().records().cloned().collect();
        images.sort_by_key(|image| {
            (
                std::cmp::Reverse(image.created_unix_nanos()),
                image.id.clone(),
            )
        });
        images
    }

    /// Returns the image with this name, ID or ID prefix.
    pub fn inspect(&self, name_or_id: &str) -> Result<Arc<ImageRecord>, LookupError> {
        lookup::find(&self.inner.state(), name_or_id)
    }

    /// Returns the image's history, newest first.
    pub fn history(&self, name_or_id: &str) -> Result<Vec<HistoryEntry>, LookupError> {
        let image = self.inspect(name_or_id)?;
        let mut steps = image.history.clone();
        steps.reverse();
        let state = self.inner.state();
        let line = std::iter::successors(Some(&image), |child| {
            Some(&state.get(child.parent.as_ref()?)?.record)
        });
        for (step, image) in steps.iter_mut().zip(line) {
            step.id = Some(image.id.clone());
            step.tags = image.repo_tags();
        }
        Ok(steps)
    }

    /// The directories of an image's layers, topmost first. Nothing keeps them from being deleted.
    pub fn layer_directories(&self, id: &ImageId) -> Vec<std::path::PathBuf> {
        let state = self.inner.state();
        state.get(id).map(|it| it.lower.clone()).unwrap_or_default()
    }

    /// The layers of an image for a container's root.
    pub fn rootfs(&self, id: &ImageId) -> Result<RootfsLayers, LookupError> {
        // Take the hold while the image is known to exist: a removal checks for holds after it has deleted the image.
        let state = self.inner.state();
        let known = state
            .get(id)
            .ok_or_else(|| LookupError::NotFound(id.to_string()))?;
        let taken = self
            .inner
            .holds
            .take(known.chain.iter().cloned().map(Held::Layer));
        self.inner.note_use(id);
        let lower = known.lower.clone();
        let hold = LayerHold {
            chain_id: known.chain.last().cloned(),
            lower: lower.clone(),
            _hold: taken,
        };
        Ok(RootfsLayers {
            id: id.clone(),
            lower,
            config: known.record.config.clone(),
            hold,
        })
    }

    /// Holds the layers of a container that was created before the daemon restarted, by the chain ID of [`LayerHold`].
    /// They still exist even if the image has been force-removed since.
    pub fn hold_layers(&self, chain_id: &Digest) -> Result<LayerHold, LookupError> {
        let missing = || LookupError::NotFound(chain_id.to_string());
        let store = &self.inner.store;
        let read = || store.chain(chain_id).ok().flatten().ok_or_else(missing);
        // The first read finds what to hold. The second confirms that it all exists, now that it cannot be removed.
        let hold = self
            .inner
            .holds
            .take(read()?.into_iter().map(|layer| Held::Layer(layer.chain_id)));
        let lower = layers::lower_dirs(store, &read()?);
        Ok(LayerHold {
            chain_id: Some(chain_id.clone()),
            lower,
            _hold: hold,
        })
    }

    /// Disables the removal of layers, because there is a container whose layers are unknown.
    pub fn keep_everything(&self) {
        self.inner.has_unknown_users.store(true, Ordering::Relaxed);
    }

    /// Whether apparently unused layers are kept, because something is damaged.
    pub fn keeps_everything(&self) -> bool {
        self.inner.keeps_everything()
    }

    /// Removes blobs and layers that no image needs and that are not held. Call it when the daemon starts, after
    /// containers have taken their holds again ([`Images::hold_layers`]), and periodically: failed pulls leave blobs
    /// for the next attempt, and removed images leave the layers of their containers. Blocks.
    pub fn gc(&self) -> Result<Collected, StoreError> {
        let _write = self.inner.lock_writes();
        self.inner.remove_all_unreferenced()
    }
}

impl Inner {
    /// Removes the given blobs unless an image needs them or they are held. Blocks.
    pub(crate) fn discard(&self, blobs: Vec<Digest>) -> Result<Collected, StoreError> {
        let _write = self.lock_writes();
        self.remove_unreferenced(blobs.into_iter().map(Held::Blob))
    }

    /// The caller holds the write lock.
    fn remove_all_unreferenced(&self) -> Result<Collected, StoreError> {
        let layers = self.store.layer_ids()?.into_iter().map(Held::Layer);
        let blobs = self.store.blob_digests()?.into_iter().map(Held::Blob);
        self.remove_unreferenced(layers.chain(blobs))
    }
}

impl std::fmt::Debug for Images {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Images")
            .field("root", &self.inner.store.root())
            .finish_non_exhaustive()
    }
}
