//! A directory tree whose files are addressed by ID. The tree remembers each file's names and can open it again by them, so few
//! files need to stay open.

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

/// The most open files in each of the two caches, `recent` and `older`. Opening a file again takes four system calls.
const OPEN_FILES: usize = 256;

/// An entry of a directory. Unlike [`Name`], it owns its bytes.
struct KnownName {
    directory: Id,
    name: Box<[u8]>,
}

#[derive(Default)]
struct Node {
    /// The names that are known. On the primary, the file may have others.
    names: Vec<KnownName>,
    /// The number of references that the kernel holds.
    lookups: u64,
    /// Keeps a file open while it has no known name, so that its inode number is not reused.
    pinned: Option<Arc<Handle>>,
}

pub(crate) struct Tree {
    nodes: HashMap<Id, Node>,
    recent: HashMap<Id, Arc<Handle>>,
    older: HashMap<Id, Arc<Handle>>,
    /// The device of the root directory.
    root_device: u64,
    root_inode: u64,
}

impl Tree {
    pub(crate) fn new(root: Handle) -> Result<Tree> {
        let stat = rustix::fs::fstat(&root.file)?;
        let mut tree = Tree {
            nodes: HashMap::new(),
            recent: HashMap::new(),
            older: HashMap::new(),
            root_device: stat.st_dev,
            root_inode: stat.st_ino,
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
            node.names.retain(|it| it.directory != UNPLACED);
            *id == ROOT || !node.names.is_empty()
        });
        self.recent.clear();
        self.older.clear();
    }

    /// Converts an inode number to an ID. They are equal, except that the root must have the ID [`ROOT`], and so swaps numbers
    /// with any file whose inode has that number.
    pub(crate) fn id_of_inode(&self, inode: u64) -> Id {
        match inode {
            _ if inode == self.root_inode => ROOT,
            ROOT => self.root_inode,
            _ => inode,
        }
    }

    /// Looks up a name on disk, and returns its file's ID. Only the primary can do that, because IDs are its inode numbers.
    pub(crate) fn find(&mut self, at: Name<'_>) -> Result<Id> {
        let stat = rustix::fs::statat(&self.parent(at)?.file, &**at.1, AtFlags::SYMLINK_NOFOLLOW)?;
        // A file on another file system or subvolume is refused, because its inode number could also be that of another file.
        if stat.st_dev != self.root_device {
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

    /// Drops references of the kernel. A file that has a name stays known, because a standby may be catching up. If the file is
    /// forgotten, its handle is returned for the caller to close.
    pub(crate) fn forget(&mut self, id: Id, lookups: u64) -> Option<Arc<Handle>> {
        let node = self.nodes.get_mut(&id).filter(|_| id != ROOT)?;
        node.lookups = node.lookups.saturating_sub(lookups);
        if node.lookups > 0 || !node.names.is_empty() {
            return None;
        }
        self.close(id);
        self.nodes.remove(&id)?.pinned
    }

    /// Whether the file is gone, or has lost its last name and is merely still open. No standby needs such a file.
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
            // The limit stops a cycle of parents, which only an invalid stream can create.
            let node = self
                .nodes
                .get(&at)
                .filter(|_| closed.len() < self.nodes.len())
                .ok_or(Errno::STALE)?;
            if let Some(handle) = &node.pinned {
                break Arc::clone(handle);
            }
            let KnownName { directory, name } = node.names.last().ok_or(Errno::STALE)?;
            closed.push((at, name.clone()));
            at = *directory;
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
            let KnownName { directory, name } = self
                .nodes
                .get(&id)?
                .names
                .last()
                .filter(|_| names.len() < nix::libc::PATH_MAX as usize)?;
            names.push(&**name);
            id = *directory;
        }
        names.reverse();
        Some(names.join(&b'/'))
    }

    /// Opens the directory of a name. Fails if the name could lead out of that directory.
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
            .retain(|it| (it.directory, &*it.name) != (at.0, &**at.1));
        node.names.reserve_exact(1);
        node.names.push(KnownName {
            directory: at.0,
            name: at.1[..].into(),
        });
        node.pinned.take_if(|_| id != ROOT);
    }

    /// Forgets one name of a file. `handle` was opened before the name was removed, and keeps the file open if it has no other
    /// name.
    fn remove_name(&mut self, id: Id, at: Name<'_>, handle: Arc<Handle>) {
        let node = self.nodes.entry(id).or_default();
        node.names
            .retain(|it| (it.directory, &*it.name) != (at.0, &**at.1));
        if node.names.is_empty() {
            node.pinned = Some(handle);
            self.forget(id, 0);
        }
    }
}
