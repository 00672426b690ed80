//! Gives access to the names that a tree knows, for the code that compares, stores or replaces them.

use super::Tree;
use crate::wire::{Id, Name};
use serde_bytes::Bytes;

impl Tree {
    /// All files that are known, in the order of their inodes on the primary.
    pub(crate) fn ids(&self) -> Vec<Id> {
        let mut ids = Vec::from_iter(self.nodes.keys().copied());
        ids.sort_unstable();
        ids
    }

    pub(crate) fn names(&self, id: Id) -> impl Iterator<Item = Name<'_>> {
        let names = self.nodes.get(&id).into_iter().flat_map(|it| &it.names);
        names.map(|it| Name(it.directory, Bytes::new(&it.name)))
    }

    /// Adds a name that [`Tree::names`] returned in an earlier process.
    pub(crate) fn restore_name(&mut self, id: Id, at: Name<'_>) {
        self.add_name(id, at);
    }
}
