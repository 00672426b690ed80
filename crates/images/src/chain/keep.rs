//! Drafts become layers of the store.

use std::fs;
use std::sync::PoisonError;

use super::{Chain, Link};
use crate::catalog::Images;
use crate::error::StoreError;
use crate::layers;
use crate::store::Temporary;

impl Images {
    /// Makes ordinary layers of the drafts in these chains, with one sync for all. A power loss may still take some of them,
    /// but none by half. The caller has no [`super::Lower`] of them. Blocks.
    pub fn keep(&self, chains: &[Chain]) -> Result<(), StoreError> {
        if chains.iter().all(Chain::is_kept) {
            return Ok(());
        }
        self.inner.store.sync()?;
        for chain in chains {
            let drafts = chain.links().take_while(|link| link.place().hold.is_none());
            for link in drafts.collect::<Vec<_>>().into_iter().rev() {
                self.keep_one(link)?;
            }
        }
        Ok(())
    }

    fn keep_one(&self, link: &Link) -> Result<(), StoreError> {
        let place = link
            .unpinned
            .wait_while(link.place(), |place| place.pins > 0 && place.hold.is_none());
        let mut place = place.unwrap_or_else(PoisonError::into_inner);
        let (None, Some(draft)) = (&place.hold, &place.draft) else {
            return Ok(());
        };
        let (mut kept, is_moved) = match self.inner.stored(&link.layer.chain_id) {
            Some((_, equal)) => (equal, false),
            None => {
                let kept = self.inner.hold_place(&link.layer);
                fs::rename(&place.blob, &kept.blob).map_err(StoreError::at("write", &kept.blob))?;
                let moved = layers::put_in_place(&self.inner.store, &link.layer, draft);
                // It stays a whole draft, for another attempt.
                let moved = moved.inspect_err(|_| drop(fs::hard_link(&kept.blob, &place.blob)))?;
                (kept, moved)
            }
        };
        match is_moved {
            true => place.draft.take().into_iter().for_each(Temporary::forget),
            false => kept.draft = place.draft.take(),
        }
        *place = kept;
        Ok(())
    }
}
