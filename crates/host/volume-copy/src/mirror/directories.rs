//! Remembers the directories of a sender's previous pass. The next pass may skip a directory if the volume's server has seen no
//! change below it.

use super::Hash;
use super::send::Found;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use volume_fs::changes::CopiedDirectory;

struct Directory {
    inode: u64,
    parent: Option<Hash>,
    /// Whether a file below the directory has several names. Such a directory is never skipped, because the server may know the
    /// file only by a name elsewhere.
    has_links: bool,
    is_entered: bool,
    /// See [`CopiedDirectory::is_left_out`].
    is_left_out: bool,
}

/// The directories of a tree, each identified by the hash of its path.
#[derive(Default)]
pub(super) struct Directories {
    all: BTreeMap<Hash, Directory>,
    /// The directories from the root to the current one.
    open: Vec<Hash>,
    skipped: Vec<Hash>,
}

impl Directories {
    /// Enters a directory, or returns false if the pass can skip it. `touched` has all inodes that have changed since the
    /// previous pass.
    pub(super) fn enter(&mut self, found: &Found<'_>, touched: Option<&BTreeSet<u64>>) -> bool {
        let (inode, parent) = (found.stat.ino(), self.open.last().copied());
        let is_same =
            (self.all.get(&found.path)).is_some_and(|it| it.inode == inode && !it.has_links);
        if is_same && parent.is_some() && touched.is_some_and(|it| !it.contains(&inode)) {
            self.skipped.push(found.path);
            return false;
        }
        let directory = Directory {
            inode,
            parent,
            has_links: false,
            is_entered: true,
            is_left_out: false,
        };
        self.all.insert(found.path, directory);
        self.open.push(found.path);
        true
    }

    /// Notes an entry that is not a directory, and returns the directory that contains it.
    pub(super) fn note_file(&mut self, found: &Found<'_>) -> Hash {
        let current = self.open.last().copied().unwrap_or_default();
        if let Some(directory) = self.all.get_mut(&current) {
            directory.has_links |= found.stat.nlink() > 1;
        }
        current
    }

    /// Leaves the directory that was just entered, without its entries.
    pub(super) fn leave_out(&mut self) {
        if let Some(directory) = self.open.pop().and_then(|path| self.all.get_mut(&path)) {
            directory.is_left_out = true;
        }
    }

    /// The directory with this path, unless it has links below it.
    pub(super) fn copied(&self, path: &Hash) -> std::io::Result<Option<CopiedDirectory>> {
        let it = self.all.get(path).ok_or_else(super::changed)?;
        Ok((!it.has_links).then_some(CopiedDirectory {
            inode: it.inode,
            is_left_out: it.is_left_out,
        }))
    }

    pub(super) fn leave(&mut self) {
        let left = self.open.pop().and_then(|path| self.all.get(&path));
        let parent = left.filter(|it| it.has_links).and_then(|it| it.parent);
        if let Some(parent) = parent.and_then(|path| self.all.get_mut(&path)) {
            parent.has_links = true;
        }
    }

    /// Returns the directories that the pass has skipped, with all below them.
    pub(super) fn end_pass(&mut self) -> BTreeSet<Hash> {
        let mut children = BTreeMap::<_, Vec<Hash>>::new();
        for (path, directory) in self.all.iter().filter(|(_, it)| !it.is_entered) {
            children.entry(directory.parent).or_default().push(*path);
        }
        let mut kept = BTreeSet::new();
        while let Some(path) = self.skipped.pop() {
            kept.insert(path);
            self.skipped
                .extend(children.remove(&Some(path)).unwrap_or_default());
        }
        (self.all).retain(|path, it| std::mem::take(&mut it.is_entered) || kept.contains(path));
        kept
    }
}
