//! A set to which several owners may add the same item.

use crate::Shards;
use std::fmt;
use std::hash::Hash;

/// A multiset: an item stays until it has been removed as often as it was added. Clones share unchanged data, as with
/// [`Shards`].
#[derive(Clone)]
pub struct Bag<T>(Shards<T, u32>);

impl<T: Ord + Hash + Clone> Bag<T> {
    /// Adds an item once more.
    pub fn add(&mut self, item: T) {
        let count = self.0.get(&item).map_or(1, |count| count + 1);
        self.0.insert(item, count);
    }

    /// Undoes one [`Bag::add`].
    pub fn remove(&mut self, item: &T) {
        match self.0.get(item) {
            Some(&count) if count > 1 => self.0.insert(item.clone(), count - 1),
            _ => self.0.remove(item),
        }
    }

    /// Whether the bag has no items.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the distinct items in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(item, _)| item)
    }

    /// The items added and the items removed since `old`.
    pub(crate) fn since<'a>(&'a self, old: &'a Bag<T>) -> (Vec<&'a T>, Vec<&'a T>) {
        let (mut added, mut removed) = (Vec::new(), Vec::new());
        for change in self.0.since(&old.0) {
            match (change.old, change.new) {
                (None, _) => added.push(change.key),
                (_, None) => removed.push(change.key),
                _ => {}
            }
        }
        (added, removed)
    }
}

impl<T> Default for Bag<T> {
    fn default() -> Bag<T> {
        Bag(Shards::default())
    }
}

impl<T: Ord + Hash + Clone> PartialEq for Bag<T> {
    fn eq(&self, other: &Bag<T>) -> bool {
        self.0 == other.0
    }
}

impl<T: Ord + Hash + Clone> Eq for Bag<T> {}

impl<T: Ord + Hash + Clone> FromIterator<T> for Bag<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Bag<T> {
        let mut bag = Bag::default();
        items.into_iter().for_each(|item| bag.add(item));
        bag
    }
}

impl<T: Ord + Hash + Clone + fmt::Debug> fmt::Debug for Bag<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
