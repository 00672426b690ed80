//! Announces changes of the store, and remembers which images a swarm needs.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use tokio::sync::watch;

use super::Images;
use crate::record::ImageId;

impl Images {
    /// Announces that an image or a name was added or removed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.inner.changes.subscribe()
    }

    /// Replaces the set of images that services are pinned to.
    pub fn set_pinned(&self, ids: BTreeSet<ImageId>) {
        let pinned = self.inner.pinned.lock();
        *pinned.unwrap_or_else(PoisonError::into_inner) = ids;
    }

    /// Whether a service is pinned to this image. Its copies have no name, but are in use.
    pub fn is_pinned(&self, id: &ImageId) -> bool {
        let pinned = self.inner.pinned.lock();
        pinned.unwrap_or_else(PoisonError::into_inner).contains(id)
    }
}
