//! Removes images in bulk: `image prune`, and parents that existed only for their children.

use std::sync::MutexGuard;

use super::Images;
use super::state::CatalogEntry;
use crate::error::StoreError;
use crate::record::{ImageId, ImageRecord};
use crate::types::Removed;

/// The removal of one image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    /// The image.
    pub id: ImageId,
    /// The names, the image and the layers that were removed, in order.
    pub steps: Vec<Removed>,
}

/// What was removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Children come before their parents.
    pub images: Vec<Removal>,
    /// Bytes freed, compressed plus unpacked.
    pub bytes: u64,
}

impl Images {
    /// Deletes the images that `should_remove` selects, unless one of their children remains, and the leftovers of
    /// failed pulls and removed containers. `should_remove` must not change images. Blocks.
    pub fn prune(
        &self,
        should_remove: &dyn Fn(&ImageRecord) -> bool,
    ) -> Result<Pruned, StoreError> {
        let write = self.inner.lock_writes();
        let mut pruned = Pruned::default();
        let mut doomed = self.list();
        doomed.retain(|image| should_remove(image));
        loop {
            let before = pruned.images.len();
            // Check again: deleting takes time, and containers are created in the meantime.
            for image in doomed.iter().filter(|image| should_remove(image)) {
                self.delete_leaf(&write, &image.id, |_| true, &mut pruned)?;
            }
            if pruned.images.len() == before {
                break;
            }
        }
        pruned.bytes += self.inner.remove_all_unreferenced()?.bytes;
        Ok(pruned)
    }

    /// Deletes the ancestors of the removed `child` as long as they have no name, other child or container. Blocks.
    pub fn prune_parents(
        &self,
        child: &ImageRecord,
        is_used: &dyn Fn(&ImageId) -> bool,
    ) -> Result<Pruned, StoreError> {
        let write = self.inner.lock_writes();
        let mut pruned = Pruned::default();
        let mut next = child.parent.clone();
        while let Some(id) = next.take().filter(|id| !is_used(id)) {
            let should_remove = |known: &CatalogEntry| {
                let is_nameless = known.stored.names().next().is_none();
                next = known.record.parent.clone().filter(|_| is_nameless);
                is_nameless
            };
            self.delete_leaf(&write, &id, should_remove, &mut pruned)?;
        }
        Ok(pruned)
    }

    /// Deletes the image if it exists, has no children, and `should_remove` returns true.
    pub(super) fn delete_leaf(
        &self,
        write: &MutexGuard<'_, ()>,
        id: &ImageId,
        should_remove: impl FnOnce(&CatalogEntry) -> bool,
        pruned: &mut Pruned,
    ) -> Result<(), StoreError> {
        let state = self.inner.state();
        let known = state
            .get(id)
            .filter(|known| !state.parents().contains(id) && should_remove(known));
        let Some(stored) = known.map(|known| known.stored.clone()) else {
            return Ok(());
        };
        drop(state);
        let (steps, bytes) = self.delete(write, stored)?;
        pruned.images.push(Removal {
            id: id.clone(),
            steps,
        });
        pruned.bytes += bytes;
        Ok(())
    }
}
