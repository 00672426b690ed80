//! Turns drafts into stored layers.

use std::fs;

use super::{Chain, Link};
use crate::catalog::Images;
use crate::error::StoreError;
use crate::layers;
use crate::store::Temporary;

impl Images {
    /// Turns the drafts in these chains into ordinary layers, with a single sync. A power failure may still lose some
    /// of them, but never leaves one incomplete. The caller must not hold a [`super::Lower`] of them. Blocks.
    pub fn keep(&self, chains: &[Chain]) -> Result<(), StoreError> {
        if chains.iter().all(Chain::is_kept) {
            return Ok(());
        }
        self.inner.store.sync()?;
        for chain in chains {
            let drafts = chain
                .links()
                .take_while(|link| link.location().hold.is_none());
            for link in drafts.collect::<Vec<_>>().into_iter().rev() {
                self.keep_one(link)?;
            }
        }
        Ok(())
    }

    fn keep_one(&self, link: &Link) -> Result<(), StoreError> {
        let location = link.unpinned.wait_while(link.location(), |location| {
            location.pins > 0 && location.hold.is_none()
        });
        let mut location = location.unwrap_or_else(isolation::poisoned);
        let (None, Some(draft)) = (&location.hold, &location.draft) else {
            return Ok(());
        };
        let (mut kept, is_moved) = match self.inner.stored(&link.layer.chain_id) {
            Some((_, equal)) => (equal, false),
            None => {
                let kept = self.inner.hold_location(&link.layer);
                fs::rename(&location.blob, &kept.blob)
                    .map_err(StoreError::at("write", &kept.blob))?;
                let moved = layers::put_in_place(&self.inner.store, &link.layer, draft);
                // On failure, keep the draft complete for another attempt.
                let moved =
                    moved.inspect_err(|_| drop(fs::hard_link(&kept.blob, &location.blob)))?;
                (kept, moved)
            }
        };
        match is_moved {
            true => location
                .draft
                .take()
                .into_iter()
                .for_each(Temporary::forget),
            false => kept.draft = location.draft.take(),
        }
        *location = kept;
        Ok(())
    }
}
