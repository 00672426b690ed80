//! A layer that is assembled in memory on top of existing files.

use std::io;
use std::sync::Arc;

use images::tarball::EntryKind;

use super::tree::{Index, Node, Owner, Tree, parts, shown, split};

/// In a layer, a name with this prefix marks a deleted file.
const WHITEOUT: &[u8] = b".wh.";
/// The setgid bit. Subdirectories inherit it, along with the directory's group.
const SET_GROUP: u32 = 0o2000;

/// A step's changes, with their parent directories. As a [`Tree`], it shows the merged result.
pub(crate) struct Layer<'a> {
    below: &'a dyn Tree,
    pub(crate) changes: Index,
    /// With `--link`, files and directories replace each other where that is otherwise an error. These are their paths.
    pub(crate) replaced: Option<Vec<Vec<u8>>>,
}

impl<'a> Layer<'a> {
    pub(crate) fn above(below: &'a dyn Tree) -> Self {
        Self {
            below,
            changes: Index::default(),
            replaced: None,
        }
    }

    /// Creates the missing parts of the directory `path`, owned by `owner` or root, and returns the resolved path.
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
            let mut found = self.get(&here)?;
            if let Some(replaced) = &mut self.replaced
                && found.take_if(|node| !node.is_directory()).is_some()
            {
                replaced.push(here.clone());
            }
            match found {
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
                // Without an entry, some runtimes would make root the directory's owner.
                Some(node) if self.changes.find(&here).is_none() => self.changes.insert(node)?,
                Some(_) => {}
            }
        }
        Ok(here)
    }

    /// Returns a directory node as the kernel would create it. The parent must have been entered.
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

    /// Puts `node` at `path`, replacing any existing entry. If `node` is a directory, a symlink to a directory (like
    /// `/bin -> usr/bin`) is kept, and the contents go to its target.
    pub(crate) fn replace(&mut self, path: &[u8], node: Node) -> io::Result<()> {
        self.insert_node(path, node, true)
    }

    /// Like [`Layer::replace`], but directories and files do not replace each other.
    pub(crate) fn put(&mut self, path: &[u8], node: Node) -> io::Result<()> {
        self.insert_node(path, node, false)
    }

    fn insert_node(&mut self, path: &[u8], mut node: Node, forced: bool) -> io::Result<()> {
        let (directory, name) = split(path);
        if matches!(name, b"" | b"." | b"..") {
            return Err(io::Error::other(format!(
                "{} is not a valid file name",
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
            if !forced && let Some(replaced) = &mut self.replaced {
                replaced.push(path.clone());
            } else if !forced {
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

    /// Rejects entries that would act as whiteouts and remove files from the image.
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
                "cannot create {}: in an image {what} marks a removed file; leave it out with .dockerignore or --exclude",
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
