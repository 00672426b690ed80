//! A directory whose files have IDs. It remembers their names, so that few of them need to stay open.

mod apply;
mod handle;
mod metadata;
mod names;

pub(crate) use apply::prepare_thread;
pub(crate) use handle::{Handle, is_kept};
pub(crate) use metadata::Metadata;

use crate::wire::{Id, Name, ROOT, UNPLACED};
use rustix::fs::AtFlags;
use rustix::io::{Errno, Result};
use std::collections::HashMap;
use std::sync::Arc;

/// The files that stay open in each of two generations. Opening one again takes four system calls.
const OPEN_FILES: usize = 256;

#[derive(Default)]
struct Node {
    /// The names that are known. On the primary, the file may have others.
    names: Vec<(Id, Box<[u8]>)>,
    /// The kernel's references.
    lookups: u64,
    /// Keeps a file without a known name open, and so its inode number from being reused.
    pinned: Option<Arc<Handle>>,
}

pub(crate) struct Tree {
    nodes: HashMap<Id, Node>,
    recent: HashMap<Id, Arc<Handle>>,
    older: HashMap<Id, Arc<Handle>>,
    /// The device and the inode of the root.
    root: (u64, u64),
}

impl Tree {
    pub(crate) fn new(root: Handle) -> Result<Tree> {
        let stat = rustix::fs::fstat(&root.file)?;
        let mut tree = Tree {
            nodes: HashMap::new(),
            recent: HashMap::new(),
            older: HashMap::new(),
            root: (stat.st_dev, stat.st_ino),
        };
        tree.add_top(ROOT, root);
        Ok(tree)
    }

    /// Adds a directory that has no parent.
    pub(crate) fn add_top(&mut self, id: Id, directory: Handle) {
        self.nodes.entry(id).or_default().pinned = Some(Arc::new(directory));
    }

    /// Forgets [`UNPLACED`], and the files that are only there.
    pub(crate) fn drop_unplaced(&mut self) {
        self.nodes.retain(|id, node| {
            node.names.retain(|name| name.0 != UNPLACED);
            *id == ROOT || !node.names.is_empty()
        });
        self.recent.clear();
        self.older.clear();
    }

    /// The root exchanges its number with that of any other file.
    pub(crate) fn id_of_inode(&self, inode: u64) -> Id {
        match inode {
            _ if inode == self.root.1 => ROOT,
            ROOT => self.root.1,
            _ => inode,
        }
    }

    /// Finds the file of a name on the primary.
    pub(crate) fn find(&mut self, at: Name<'_>) -> Result<Id> {
        let stat = rustix::fs::statat(&self.parent(at)?.file, &**at.1, AtFlags::SYMLINK_NOFOLLOW)?;
        // The inode numbers of another file system, or of a subvolume, could be those of other files.
        if stat.st_dev != self.root.0 {
            return Err(Errno::XDEV);
        }
        let id = self.id_of_inode(stat.st_ino);
        self.add_name(id, at);
        Ok(id)
    }

    /// Counts a reference of the kernel.
    pub(crate) fn refer(&mut self, id: Id) {
        self.nodes.entry(id).or_default().lookups += 1;
    }

    /// Ends references of the kernel. A file with a name stays known, because a standby may be catching up. Returns
    /// one that is forgotten.
    pub(crate) fn forget(&mut self, id: Id, lookups: u64) -> Option<Arc<Handle>> {
        let node = self.nodes.get_mut(&id).filter(|_| id != ROOT)?;
        node.lookups = node.lookups.saturating_sub(lookups);
        if node.lookups > 0 || !node.names.is_empty() {
            return None;
        }
        self.close(id);
        self.nodes.remove(&id)?.pinned
    }

    /// Whether the file is gone, or is only still open. No standby needs it.
    pub(crate) fn is_deleted(&self, id: Id) -> bool {
        let has_no_link =
            |handle: &Arc<Handle>| rustix::fs::fstat(&handle.file).is_ok_and(|it| it.st_nlink == 0);
        self.nodes
            .get(&id)
            .is_none_or(|node| node.pinned.as_ref().is_some_and(has_no_link))
    }

    pub(crate) fn open(&mut self, id: Id) -> Result<Arc<Handle>> {
        let (mut closed, mut at) = (Vec::new(), id);
        let mut handle = loop {
            if let Some(handle) = self.recent.get(&at) {
                break Arc::clone(handle);
            }
            if let Some(handle) = self.older.remove(&at) {
                break self.keep_open(at, handle);
            }
            // Only a false stream can make a cycle.
            let node = self
                .nodes
                .get(&at)
                .filter(|_| closed.len() < self.nodes.len())
                .ok_or(Errno::STALE)?;
            if let Some(handle) = &node.pinned {
                break Arc::clone(handle);
            }
            let (parent, name) = node.names.last().ok_or(Errno::STALE)?;
            closed.push((at, name.clone()));
            at = *parent;
        };
        for (id, name) in closed.into_iter().rev() {
            handle = self.keep_open(id, Arc::new(handle.below(&name)?));
        }
        Ok(handle)
    }

    /// A path from the root, unless it is too long to open.
    pub(crate) fn path(&self, mut id: Id) -> Option<Vec<u8>> {
        let mut names = Vec::new();
        while id != ROOT {
            let (parent, name) = self
                .nodes
                .get(&id)?
                .names
                .last()
                .filter(|_| names.len() < nix::libc::PATH_MAX as usize)?;
            names.push(&**name);
            id = *parent;
        }
        names.reverse();
        Some(names.join(&b'/'))
    }

    /// The directory of a name that leads nowhere else.
    fn parent(&mut self, Name(directory, name): Name<'_>) -> Result<Arc<Handle>> {
        if matches!(&**name, b"" | b"." | b"..") || name.contains(&b'/') {
            return Err(Errno::INVAL);
        }
        self.open(directory)
    }

    fn keep_open(&mut self, id: Id, handle: Arc<Handle>) -> Arc<Handle> {
        if self.recent.len() >= OPEN_FILES {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(id, Arc::clone(&handle));
        handle
    }

    fn close(&mut self, id: Id) {
        self.recent.remove(&id);
        self.older.remove(&id);
    }

    fn add_name(&mut self, id: Id, at: Name<'_>) {
        let node = self.nodes.entry(id).or_default();
        node.names
            .retain(|name| (name.0, &*name.1) != (at.0, &**at.1));
        node.names.reserve_exact(1);
        node.names.push((at.0, at.1[..].into()));
        node.pinned.take_if(|_| id != ROOT);
    }

    /// `handle` was opened while the file had the name.
    fn remove_name(&mut self, id: Id, at: Name<'_>, handle: Arc<Handle>) {
        let node = self.nodes.entry(id).or_default();
        node.names
            .retain(|name| (name.0, &*name.1) != (at.0, &**at.1));
        if node.names.is_empty() {
            node.pinned = Some(handle);
            self.forget(id, 0);
        }
    }
}
