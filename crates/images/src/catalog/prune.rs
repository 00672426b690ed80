//! Removing many images at once: `image prune`, and parents that were only there for their children.

use std::sync::MutexGuard;

use super::Images;
use super::state::Known;
use crate::error::StoreError;
use crate::record::{ImageId, ImageRecord};
use crate::types::Removed;

/// What became of one image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    /// The image.
    pub id: ImageId,
    /// Its names, itself and its layers, as they went.
    pub steps: Vec<Removed>,
}

/// What was removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Children come before their parents.
    pub images: Vec<Removal>,
    /// Bytes freed, packed and unpacked.
    pub bytes: u64,
}

impl Images {
    /// Deletes the images for which `goes` is true, unless a child of theirs stays, and whatever failed pulls and removed
    /// containers have left. `goes` must not change images. Blocks.
    pub fn prune(&self, goes: &dyn Fn(&ImageRecord) -> bool) -> Result<Pruned, StoreError> {
        let write = self.inner.lock_writes();
        let mut pruned = Pruned::default();
        let mut doomed = self.list();
        doomed.retain(|image| goes(image));
        loop {
            let before = pruned.images.len();
            // Asked again: deleting takes its time, and containers are made meanwhile.
            for image in doomed.iter().filter(|image| goes(image)) {
                self.delete_leaf(&write, &image.id, |_| true, &mut pruned)?;
            }
            if pruned.images.len() == before {
                break;
            }
        }
        pruned.bytes += self.inner.remove_all_unreferenced()?.bytes;
        Ok(pruned)
    }

    /// After the removal of `child`: deletes its ancestors as far as they have no name, no other child and no container. Blocks.
    pub fn prune_parents(
        &self,
        child: &ImageRecord,
        is_used: &dyn Fn(&ImageId) -> bool,
    ) -> Result<Pruned, StoreError> {
        let write = self.inner.lock_writes();
        let mut pruned = Pruned::default();
        let mut next = child.parent.clone();
        while let Some(id) = next.take().filter(|id| !is_used(id)) {
            let goes = |known: &Known| {
                let is_nameless = known.stored.names().next().is_none();
                next = known.record.parent.clone().filter(|_| is_nameless);
                is_nameless
            };
            self.delete_leaf(&write, &id, goes, &mut pruned)?;
        }
        Ok(pruned)
    }

    /// Deletes the image if it is there, has no children, and `goes` agrees.
    pub(super) fn delete_leaf(
        &self,
        write: &MutexGuard<'_, ()>,
        id: &ImageId,
        goes: impl FnOnce(&Known) -> bool,
        pruned: &mut Pruned,
    ) -> Result<(), StoreError> {
        let state = self.inner.state();
        let known = state
            .get(id)
            .filter(|known| !state.parents().contains(id) && goes(known));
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
