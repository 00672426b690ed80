//! The disk usage of images.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Images;
use crate::digest::Digest;
use crate::record::{ImageId, ImageRecord};

/// Bytes of unpacked layers, as [`ImageRecord::size`] counts them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Usage {
    /// The total for all images, counting each layer once.
    pub layers: u64,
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

    /// Returns the usage for `system df`. Does not read from disk.
    pub fn usage(&self) -> Usage {
        let top = self.list_top();
        let state = self.inner.state();
        let mut layers: BTreeMap<&Digest, (u64, usize)> = BTreeMap::new();
        for layer in top
            .iter()
            .filter_map(|image| state.get(&image.id))
            .flat_map(|known| &known.layers)
        {
            layers.entry(&layer.chain_id).or_insert((layer.size, 0)).1 += 1;
        }
        let shared = state.images().map(|known| {
            let own = known.chain.iter().filter_map(|id| layers.get(id));
            let sizes = own.filter(|(_, users)| *users > 1).map(|(size, _)| size);
            (known.stored.id.clone(), sizes.sum())
        });
        Usage {
            layers: layers.values().map(|(size, _)| size).sum(),
            shared: shared.collect(),
        }
    }
}
