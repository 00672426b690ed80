//! Garbage collection: unused images that a registry can give again go when they take more than a limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::state::Known;
use super::{Images, Inner, Pruned};
use crate::error::StoreError;
use crate::record::{ImageId, ImageRecord};

/// An image stays so long after its pull and after a container was made of it: its next container may be on the way.
const GRACE: Duration = Duration::from_secs(10 * 60);

impl Inner {
    pub(super) fn uses(&self) -> MutexGuard<'_, BTreeMap<ImageId, Instant>> {
        self.uses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note_use(&self, id: &ImageId) {
        self.uses().insert(id.clone(), Instant::now());
    }

    fn is_collectable(&self, known: &Known) -> bool {
        let used = self.uses().get(&known.stored.id).copied();
        known.stored.pulled.is_some() && used.is_none_or(|at| at.elapsed() >= GRACE)
    }

    /// Bytes, packed and unpacked, of the layers that no others than these images have.
    fn bytes_only_of(&self, images: &[Arc<ImageRecord>]) -> u64 {
        let ids: BTreeSet<&ImageId> = images.iter().map(|image| &image.id).collect();
        let state = self.state();
        let (these, others): (Vec<_>, Vec<_>) = state
            .images()
            .partition(|known| ids.contains(&known.stored.id));
        let mut seen: BTreeSet<_> = others.iter().flat_map(|known| &known.chain).collect();
        let layers = these.iter().flat_map(|known| &known.layers);
        layers
            .filter(|layer| seen.insert(&layer.chain_id))
            .map(|layer| layer.size + layer.blob_size)
            .sum()
    }
}

impl Images {
    /// All images that may be collected, the longest unused first; none while they take no more than `limit` bytes. Never
    /// one that `stays`, has a child, or was brought or named by anything but a pull that this store has recorded.
    pub fn garbage(&self, limit: u64, stays: &dyn Fn(&ImageId) -> bool) -> Vec<Arc<ImageRecord>> {
        // Their layers would not go with them.
        if self.keeps_everything() {
            return Vec::new();
        }
        let mut images: Vec<_> = {
            let state = self.inner.state();
            let parents = state.parents();
            let mut known: Vec<&Known> = state.images().collect();
            known.retain(|known| {
                self.inner.is_collectable(known) && !parents.contains(&known.stored.id)
            });
            let uses = self.inner.uses();
            known.sort_by_key(|known| (uses.get(&known.stored.id), known.stored.pulled));
            known.iter().map(|known| known.record.clone()).collect()
        };
        images.retain(|image| !stays(&image.id));
        if self.inner.bytes_only_of(&images) <= limit {
            images.clear();
        }
        images
    }

    /// Deletes of [`Images::garbage`] until the rest is within the limit. Blocks.
    pub fn collect(
        &self,
        limit: u64,
        stays: &dyn Fn(&ImageId) -> bool,
    ) -> Result<Pruned, StoreError> {
        let garbage = self.garbage(limit, stays);
        let mut pruned = Pruned::default();
        for (at, image) in garbage.iter().enumerate() {
            if self.inner.bytes_only_of(&garbage[at..]) <= limit {
                break;
            }
            // One at a time, so that pulls get their turns; each may have been used meanwhile.
            let write = self.inner.lock_writes();
            self.delete_leaf(
                &write,
                &image.id,
                |known| self.inner.is_collectable(known),
                &mut pruned,
            )?;
        }
        Ok(pruned)
    }
}
