//! Tracks which blobs and layers are in use: by pulls whose image is not recorded yet, by containers, and by saves.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::digest::Digest;

/// An object in the store.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Held {
    Blob(Digest),
    /// A layer, by chain ID.
    Layer(Digest),
}

type Counts = BTreeMap<Held, usize>;

/// All holds of a store.
#[derive(Debug, Clone, Default)]
pub(crate) struct Holds(Arc<Mutex<Counts>>);

/// A set of holds, released on drop.
#[derive(Debug)]
pub(crate) struct Hold {
    holds: Holds,
    held: Vec<Held>,
}

impl Holds {
    /// Holds the objects, whether or not they exist yet. Take the hold *before* checking that they exist.
    pub(crate) fn take(&self, held: impl IntoIterator<Item = Held>) -> Hold {
        let held: Vec<Held> = held.into_iter().collect();
        let mut counts = self.counts();
        for thing in &held {
            *counts.entry(thing.clone()).or_default() += 1;
        }
        drop(counts);
        Hold {
            holds: self.clone(),
            held,
        }
    }

    /// Calls `remove` for each of `things` that is not held. No hold can be taken in the meantime.
    pub(crate) fn remove_free<E>(
        &self,
        things: impl IntoIterator<Item = Held>,
        mut remove: impl FnMut(Held) -> Result<(), E>,
    ) -> Result<(), E> {
        let counts = self.counts();
        for thing in things {
            if !counts.contains_key(&thing) {
                remove(thing)?;
            }
        }
        Ok(())
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        isolation::lock(&self.0)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut counts = self.holds.counts();
        for thing in &self.held {
            if let Some(count) = counts.get_mut(thing) {
                *count -= 1;
                if *count == 0 {
                    counts.remove(thing);
                }
            }
        }
    }
}
