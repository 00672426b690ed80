//! A layer that is put together in memory above the files that are there.

use std::io;
use std::sync::Arc;

use images::tarball::EntryKind;

use super::tree::{Index, Node, Owner, Tree, parts, shown, split};

/// In a layer, a name that begins so says that a file is gone.
const WHITEOUT: &[u8] = b".wh.";
/// A directory with this bit hands it down, and its group.
const SET_GROUP: u32 = 0o2000;

/// What a step changes, with the directories that lead there. As a [`Tree`] it is the result.
pub(crate) struct Layer<'a> {
    below: &'a dyn Tree,
    pub(crate) changes: Index,
}

impl<'a> Layer<'a> {
    pub(crate) fn above(below: &'a dyn Tree) -> Self {
        Self {
            below,
            changes: Index::default(),
        }
    }

    /// Makes what is missing of the directory `path`, for `owner` or root, and says where it really is.
    pub(crate) fn enter(&mut self, path: &[u8], owner: Option<Owner>) -> io::Result<Vec<u8>> {
        if self
            .changes
            .find(path)
            .is_some_and(|node| node.is_directory() && node.path() == path)
        {
            return Ok(path.to_vec());
        }
        let mut here = Vec::new();
        for part in parts(&self.resolve(path)?) {
            here = rooted::join(&here, part);
            match self.get(&here)? {
                None => {
                    let made = self.new_directory(&here).owned_by(owner);
                    self.changes.insert(Arc::new(made))?;
                }
                Some(node) if !node.is_directory() => {
                    return Err(io::Error::other(format!(
                        "mkdir {}: not a directory",
                        shown(&here)
                    )));
                }
                // Without an entry, some runtimes would give it to root.
                Some(node) if self.changes.find(&here).is_none() => self.changes.insert(node)?,
                Some(_) => {}
            }
        }
        Ok(here)
    }

    /// As the kernel would make it in a directory that was entered.
    pub(crate) fn new_directory(&self, path: &[u8]) -> Node {
        let mut node = Node::directory(path);
        if let Some(parent) = self.changes.find(split(path).0)
            && parent.entry.mode & SET_GROUP != 0
        {
            node.entry.mode |= SET_GROUP;
            node.entry.gid = parent.entry.gid;
        }
        node
    }

    /// Puts `node` at `path`, in the place of whatever is there. But a link to a directory, like `/bin -> usr/bin`, stays
    /// for a directory and leads to where its contents go.
    pub(crate) fn replace(&mut self, path: &[u8], node: Node) -> io::Result<()> {
        self.place(path, node, true)
    }

    /// As [`Layer::replace`], but directories and files do not replace each other.
    pub(crate) fn put(&mut self, path: &[u8], node: Node) -> io::Result<()> {
        self.place(path, node, false)
    }

    fn place(&mut self, path: &[u8], mut node: Node, forced: bool) -> io::Result<()> {
        let (directory, name) = split(path);
        if matches!(name, b"" | b"." | b"..") {
            return Err(io::Error::other(format!(
                "{} is no name for a file",
                shown(path)
            )));
        }
        let path = rooted::join(&self.enter(directory, None)?, name);
        if self
            .get(&path)?
            .is_some_and(|old| old.is_directory() != node.is_directory())
        {
            if node.is_directory() && self.leads_to_directory(&path)? {
                return Ok(());
            }
            if !forced {
                return Err(io::Error::other(match node.is_directory() {
                    true => format!("cannot copy to non-directory: {}", shown(&path)),
                    false => format!("cannot replace to directory {} with file", shown(&path)),
                }));
            }
        }
        node.entry.name = path;
        self.changes.insert(Arc::new(node))
    }

    pub(crate) fn leads_to_directory(&self, path: &[u8]) -> io::Result<bool> {
        Ok(self.follow(path)?.is_some_and(|node| node.is_directory()))
    }

    /// Refuses what would remove files from the image instead of adding some.
    pub(crate) fn check(&self) -> io::Result<()> {
        for node in self.changes.nodes() {
            let what = if node.name().starts_with(WHITEOUT) {
                "a name that begins with .wh."
            } else if node.entry.kind == EntryKind::CharDevice && node.entry.device == (0, 0) {
                "the device 0:0"
            } else {
                continue;
            };
            return Err(io::Error::other(format!(
                "cannot make {}: in an image {what} marks a removed file; leave it out with .dockerignore or --exclude",
                shown(node.path())
            )));
        }
        Ok(())
    }
}

impl Tree for Layer<'_> {
    fn get(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>> {
        match self.changes.find(path) {
            Some(node) => Ok(Some(node.clone())),
            None => self.below.get(path),
        }
    }
}
