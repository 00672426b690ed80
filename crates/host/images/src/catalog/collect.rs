//! Garbage collection: removes unused images that can be pulled again, and builds that have lost their names, when
//! they exceed a size limit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};

use super::state::CatalogEntry;
use super::{Images, Inner, Pruned};
use crate::error::StoreError;
use crate::record::{ImageId, ImageRecord};

/// How long an image is kept after its pull or build, the loss of a name, or its last container's creation. A container
/// or a deploy may be about to use it.
const GRACE: Duration = Duration::from_secs(10 * 60);

impl Inner {
    pub(super) fn uses(&self) -> MutexGuard<'_, BTreeMap<ImageId, Instant>> {
        isolation::lock(&self.uses)
    }

    pub(crate) fn note_use(&self, id: &ImageId) {
        self.uses().insert(id.clone(), Instant::now());
    }

    fn is_collectable(&self, known: &CatalogEntry) -> bool {
        let stored = &known.stored;
        let used = self.uses().get(&stored.id).copied();
        let is_replaced =
            stored.built && stored.names().next().is_none() && !self.is_pinned(&stored.id);
        (stored.pulled.is_some() || is_replaced) && used.is_none_or(|at| at.elapsed() >= GRACE)
    }

    /// The bytes on disk that only these images use.
    fn bytes_only_of(&self, images: &[Arc<ImageRecord>]) -> u64 {
        let ids: BTreeSet<&ImageId> = images.iter().map(|image| &image.id).collect();
        let state = self.state();
        let (these, others): (Vec<_>, Vec<_>) = state
            .images()
            .partition(|known| ids.contains(&known.stored.id));
        let mut parts: BTreeMap<_, _> = these.into_iter().flat_map(CatalogEntry::parts).collect();
        for (part, _) in others.into_iter().flat_map(CatalogEntry::parts) {
            parts.remove(&part);
        }
        parts.values().sum()
    }
}

impl Images {
    /// Returns the collectable images, least recently used first, or none if they use at most `limit` bytes. Excludes
    /// images that `stays` selects, that have a child, or that anything but a recorded pull or build has added or named.
    pub fn garbage(&self, limit: u64, stays: &dyn Fn(&ImageId) -> bool) -> Vec<Arc<ImageRecord>> {
        // Their layers would not be removed with them.
        if self.keeps_everything() {
            return Vec::new();
        }
        let mut images: Vec<_> = {
            let state = self.inner.state();
            let parents = state.parents();
            let mut known: Vec<&CatalogEntry> = state.images().collect();
            known.retain(|known| {
                self.inner.is_collectable(known) && !parents.contains(&known.stored.id)
            });
            let uses = self.inner.uses();
            known.sort_by_key(|known| {
                let stored = &known.stored;
                (uses.get(&stored.id), stored.pulled.or(stored.last_tagged))
            });
            known.iter().map(|known| known.record.clone()).collect()
        };
        images.retain(|image| !stays(&image.id));
        if self.inner.bytes_only_of(&images) <= limit {
            images.clear();
        }
        images
    }

    /// Deletes images from [`Images::garbage`] until the rest is within the limit. Blocks.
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
            // Delete one at a time, so that pulls are not starved. Each image may have been used in the meantime.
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
