//! Follows a walk through the directories of the previous backup, whose unchanged files need not be read again.

use super::blobs::Blobs;
use crate::{ErrorKind, Result};
use rustic_core::DataId;
use rustic_core::TreeId;
use rustic_core::repofile::{BlobType, Metadata, Node};
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

pub(super) struct Previous<'a> {
    blobs: &'a Blobs,
    /// The entries of the snapshot's top, and of each open directory.
    levels: Vec<BTreeMap<OsString, Node>>,
    /// Whether each directory so far could be read. One that cannot counts as empty.
    pub(super) is_intact: bool,
}

impl<'a> Previous<'a> {
    pub(super) fn new(blobs: &'a Blobs, top: Option<TreeId>) -> Result<Previous<'a>> {
        let mut previous = Previous {
            blobs,
            levels: Vec::new(),
            is_intact: true,
        };
        previous.push(top).map(|()| previous)
    }

    fn push(&mut self, id: Option<TreeId>) -> Result<()> {
        let nodes = match id.map(|id| self.blobs.tree(Some(id))).transpose() {
            Err(error) if error.kind == ErrorKind::Damaged => {
                self.is_intact = false;
                Vec::new()
            }
            tree => tree?.unwrap_or_default().nodes,
        };
        let named = nodes.into_iter().map(|node| (node.name().into(), node));
        self.levels.push(named.collect());
        Ok(())
    }

    fn take(&mut self, name: &OsStr) -> Option<Node> {
        self.levels.last_mut()?.remove(name)
    }

    /// The number of open directories.
    pub(super) fn depth(&self) -> usize {
        self.levels.len() - 1
    }

    pub(super) fn enter(&mut self, name: &OsStr) -> Result<()> {
        let old = self.take(name);
        self.push(old.and_then(|it| it.subtree))
    }

    pub(super) fn leave(&mut self) {
        self.levels.pop();
    }

    /// The chunks of a file of the current directory, if it is the same file, unchanged, and the repository still has them all.
    pub(super) fn content(&mut self, name: &OsStr, file: &Metadata) -> Option<Vec<DataId>> {
        let facts = |it: &Metadata| (it.size, it.mtime, it.ctime, it.inode);
        let same = (self.take(name)).filter(|old| old.is_file() && facts(&old.meta) == facts(file));
        let is_stored = |id: &DataId| self.blobs.has(**id, BlobType::Data);
        same?.content.filter(|all| all.iter().all(is_stored))
    }
}
