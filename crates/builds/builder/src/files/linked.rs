//! What a `COPY --link` depends on in its parent. Its layer is reused on every parent that agrees in these files.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use images::Digest;

use super::tree::{Node, Tree};

/// A tree that records the files that were found in it.
pub(super) struct Consulted<'a> {
    tree: &'a dyn Tree,
    found: RefCell<BTreeMap<Vec<u8>, Arc<Node>>>,
}

impl<'a> Consulted<'a> {
    pub(super) fn new(tree: &'a dyn Tree) -> Self {
        Self {
            tree,
            found: RefCell::default(),
        }
    }

    /// Leaves out the times of directories, which most steps change.
    pub(super) fn hash(&self) -> String {
        let found = self.found.borrow();
        let described = found.iter().map(|(path, node)| {
            let entry = &node.entry;
            let rights = (entry.mode, entry.uid, entry.gid, &entry.xattrs);
            let version = (!node.is_directory()).then_some((entry.size, entry.mtime));
            format!("{:?}", (path, &entry.kind, &entry.link, rights, version))
        });
        let text: String = described.collect();
        Digest::of(text.as_bytes()).hex().to_owned()
    }
}

impl Tree for Consulted<'_> {
    fn get(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>> {
        let node = self.tree.get(path)?;
        if let Some(node) = &node {
            self.found.borrow_mut().insert(path.to_vec(), node.clone());
        }
        Ok(node)
    }
}
