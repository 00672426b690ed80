//! The names that a tree knows, for those who compare, store or replace them.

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
        names.map(|(directory, name)| Name(*directory, Bytes::new(name)))
    }

    /// Learns a name that [`Tree::names`] of an earlier tree had.
    pub(crate) fn restore_name(&mut self, id: Id, at: Name<'_>) {
        self.add_name(id, at);
    }
}
