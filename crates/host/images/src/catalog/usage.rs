//! The disk usage of images.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Images;
use super::state::CatalogEntry;
use crate::holds::Held;
use crate::record::{ImageId, ImageRecord};

/// The bytes that images use.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    /// The total for all images, counting each layer once.
    pub total: u64,
    /// The bytes of each image, including shared layers.
    pub sizes: BTreeMap<ImageId, u64>,
    /// For each image, the bytes in layers shared with another image. Intermediate images do not count as sharing.
    pub shared: BTreeMap<ImageId, u64>,
}

impl Images {
    /// [`Images::list`] without intermediate images: those that have a child and no name.
    pub fn list_top(&self) -> Vec<Arc<ImageRecord>> {
        let mut images = self.list();
        let state = self.inner.state();
        let parents = state.parents();
        images.retain(|image| {
            !(image.tags.is_empty() && image.digests.is_empty() && parents.contains(&image.id))
        });
        images
    }

    /// The usage by unpacked layers, as [`ImageRecord::size`] counts it. Does not read from disk.
    pub fn usage(&self) -> Usage {
        self.usage_of(|part| matches!(part, Held::Layer(_)))
    }

    /// The usage by all that is stored, as [`Images::prune`] counts it. Does not read from disk.
    pub fn disk_usage(&self) -> Usage {
        self.usage_of(|_| true)
    }

    fn usage_of(&self, counts: fn(&Held) -> bool) -> Usage {
        let top: BTreeSet<ImageId> = self.list_top().iter().map(|it| it.id.clone()).collect();
        let state = self.inner.state();
        let parts = |known: &CatalogEntry| -> BTreeMap<Held, u64> {
            known.parts().filter(|(part, _)| counts(part)).collect()
        };
        let mut all: BTreeMap<Held, (u64, usize)> = BTreeMap::new();
        for known in state.images() {
            for (part, size) in parts(known) {
                all.entry(part).or_insert((size, 0)).1 +=
                    usize::from(top.contains(&known.stored.id));
            }
        }
        let mut usage = Usage {
            total: all.values().map(|(size, _)| size).sum(),
            ..Usage::default()
        };
        for known in state.images() {
            let (id, mut own) = (&known.stored.id, parts(known));
            usage.sizes.insert(id.clone(), own.values().sum());
            own.retain(|part, _| all[part].1 > 1);
            usage.shared.insert(id.clone(), own.values().sum());
        }
        usage
    }
}
