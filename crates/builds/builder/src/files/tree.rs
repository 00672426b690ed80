//! File trees in memory or on disk, and path resolution in them. Paths are clean and relative; the root's is empty.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::Arc;
use std::time::SystemTime;

use images::tarball::{Entry, EntryKind};
use rustix::io::Errno;

use super::disk::Disk;
use super::spool::Stored;

/// The kernel's limit on the length of a path, in bytes.
const MAX_PATH: usize = 4096;
/// The memory in bytes that one tree's index may use: about three million files. A small archive can list many more.
const MAX_INDEX: usize = 1 << 30;
/// The default mode of a directory.
const DIRECTORY_MODE: u32 = 0o755;

/// A user and a group.
pub(crate) type Owner = (u32, u32);

/// A file, a directory, a symlink or a device. Hard links are separate nodes with the same `inode`.
#[derive(Clone)]
pub(crate) struct Node {
    /// The entry's name is its path in the tree, with no symlinks among the parents.
    pub(crate) entry: Entry,
    pub(crate) content: Content,
    /// The same for all names of a file; may be `None` if it has only one.
    pub(crate) inode: Option<(u64, u64)>,
    /// The stamp of a client's file: see [`crate::Offered::stamp`].
    pub(crate) stamp: u64,
}

/// Where a file's contents are stored.
#[derive(Clone)]
pub(crate) enum Content {
    Text(bytes::Bytes),
    Stored(Stored),
    Disk(Disk, Vec<u8>),
}

impl Node {
    /// Creates a node without content.
    pub(crate) fn of(entry: Entry) -> Self {
        Self {
            entry,
            content: Content::Text(bytes::Bytes::new()),
            inode: None,
            stamp: 0,
        }
    }

    /// Creates an empty node that is owned by root and has the current time.
    pub(crate) fn new(path: &[u8], kind: EntryKind, mode: u32) -> Self {
        Self::of(Entry {
            name: path.to_vec(),
            kind,
            link: Vec::new(),
            mode,
            uid: 0,
            gid: 0,
            mtime: (seconds(SystemTime::now()), 0),
            size: 0,
            device: (0, 0),
            xattrs: Vec::new(),
            acls: [None, None],
            sparse: None,
        })
    }

    pub(crate) fn directory(path: &[u8]) -> Self {
        Self::new(path, EntryKind::Directory, DIRECTORY_MODE)
    }

    pub(crate) fn with_content(mut self, stored: Stored) -> Self {
        self.entry.size = stored.size;
        self.content = Content::Stored(stored);
        self
    }

    /// `None` leaves the owner unchanged.
    pub(crate) fn owned_by(mut self, owner: Option<Owner>) -> Self {
        if let Some((uid, gid)) = owner {
            (self.entry.uid, self.entry.gid) = (uid.into(), gid.into());
        }
        self
    }

    pub(crate) fn path(&self) -> &[u8] {
        &self.entry.name
    }

    pub(crate) fn name(&self) -> &[u8] {
        split(self.path()).1
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.entry.kind == EntryKind::Directory
    }

    pub(crate) fn is_file(&self) -> bool {
        self.entry.kind == EntryKind::File
    }

    pub(crate) fn stored(&self) -> Option<&Stored> {
        match &self.content {
            Content::Stored(stored) => Some(stored),
            _ => None,
        }
    }

    pub(crate) fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(match &self.content {
            Content::Text(text) => Box::new(&text[..]),
            Content::Stored(stored) => Box::new(stored.open()?),
            Content::Disk(disk, path) => Box::new(disk.open(path)?.take(self.entry.size)),
        })
    }
}

/// Files that do not change while they are read.
pub(crate) trait Tree {
    /// Returns the node at `path`, which must not be the root. Does not follow symlinks.
    fn get(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>>;

    /// Resolves `path` as if the tree's root were `/`. The last components need not exist.
    fn resolve(&self, path: &[u8]) -> io::Result<Vec<u8>> {
        self.trace(path, &mut |_| ())
    }

    /// Like [`Tree::resolve`], and calls `passed` for each node that it traverses.
    fn trace(&self, path: &[u8], passed: &mut dyn FnMut(&Arc<Node>)) -> io::Result<Vec<u8>> {
        let mut left: Vec<_> = parts(path).rev().map(<[u8]>::to_vec).collect();
        let (mut here, mut links) = (Vec::new(), 0);
        while let Some(part) = left.pop() {
            if part == b".." {
                here.truncate(split(&here).0.len());
                continue;
            }
            let next = rooted::join(&here, &part);
            check_path(&next)?;
            let node = self.get(&next)?.inspect(|node| passed(node));
            let Some(link) = node.filter(|node| node.entry.kind == EntryKind::Symlink) else {
                here = next;
                continue;
            };
            links += 1;
            if links > rooted::MAX_LINKS {
                return Err(io::Error::other(format!("{}: too many links", shown(path))));
            }
            if link.entry.link.starts_with(b"/") {
                here.clear();
            }
            left.extend(parts(&link.entry.link).rev().map(<[u8]>::to_vec));
        }
        Ok(here)
    }

    /// Returns the node that `path` resolves to.
    fn follow(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>> {
        match self.resolve(path)?.as_slice() {
            b"" => Ok(Some(Arc::new(Node::directory(b"")))),
            path => self.get(path),
        }
    }
}

/// A tree whose directories can be read.
pub(crate) trait Listed: Tree {
    /// Returns a directory's entries, sorted by name.
    fn children(&self, directory: &[u8]) -> io::Result<Vec<Arc<Node>>>;

    /// Visits everything below `directory` in pre-order. `visit` returns whether to enter a directory.
    fn walk(
        &self,
        directory: &[u8],
        visit: &mut dyn FnMut(&Arc<Node>) -> io::Result<bool>,
    ) -> io::Result<()> {
        let mut left = self.children(directory)?;
        left.reverse();
        while let Some(node) = left.pop() {
            if visit(&node)? && node.is_directory() {
                left.extend(self.children(node.path())?.into_iter().rev());
            }
        }
        Ok(())
    }
}

/// A tree in memory.
#[derive(Clone, Default)]
pub(crate) struct Index {
    directories: BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Arc<Node>>>,
    memory: usize,
}

impl Index {
    pub(crate) fn find(&self, path: &[u8]) -> Option<&Arc<Node>> {
        let (directory, name) = split(path);
        self.directories.get(directory)?.get(name)
    }

    /// Inserts `node`, replacing any existing one. A directory that replaces a directory keeps its contents. The parent
    /// directory must exist.
    pub(crate) fn insert(&mut self, node: Arc<Node>) -> io::Result<()> {
        check_path(node.path())?;
        check_path(&node.entry.link)?;
        let attributes = node
            .entry
            .xattrs
            .iter()
            .map(|pair| size_of_val(pair) + pair.0.len() + pair.1.len());
        self.memory += size_of::<Node>()
            + 2 * node.path().len()
            + node.entry.link.len()
            + attributes.sum::<usize>();
        if self.memory > MAX_INDEX {
            return Err(io::Error::other(
                "there are too many files: exclude some, for example with .dockerignore",
            ));
        }
        if !node.is_directory() {
            self.empty(node.path());
        }
        let (directory, name) = split(node.path());
        self.directories
            .entry(directory.to_vec())
            .or_default()
            .insert(name.to_vec(), node);
        Ok(())
    }

    pub(crate) fn remove(&mut self, path: &[u8]) {
        self.empty(path);
        let (directory, name) = split(path);
        if let Some(directory) = self.directories.get_mut(directory) {
            directory.remove(name);
        }
    }

    fn empty(&mut self, path: &[u8]) {
        let mut left = Vec::from_iter(self.directories.remove(path));
        while let Some(directory) = left.pop() {
            left.extend(
                directory
                    .values()
                    .filter_map(|node| self.directories.remove(node.path())),
            );
        }
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.directories.values().flat_map(BTreeMap::values)
    }

    /// The approximate memory use in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.memory
    }
}

impl Tree for Index {
    fn get(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>> {
        Ok(self.find(path).cloned())
    }
}

impl Listed for Index {
    fn children(&self, directory: &[u8]) -> io::Result<Vec<Arc<Node>>> {
        let directory = self.directories.get(directory).into_iter();
        Ok(directory.flat_map(BTreeMap::values).cloned().collect())
    }
}

fn check_path(path: &[u8]) -> io::Result<()> {
    if path.len() >= MAX_PATH {
        return Err(Errno::NAMETOOLONG.into());
    }
    if path.contains(&0) {
        return Err(io::Error::other(format!(
            "{:?} is not a valid name",
            shown(path)
        )));
    }
    Ok(())
}

/// The components of a path.
pub(crate) fn parts(path: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/')
        .filter(|part| !matches!(*part, b"" | b"."))
}

/// The directory and the name; both empty for the root.
pub(crate) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    rooted::split(path).unwrap_or_default()
}

/// Formats a path for messages.
pub(crate) fn shown(path: &[u8]) -> String {
    format!("/{}", String::from_utf8_lossy(path).trim_start_matches('/'))
}

/// Seconds since 1970.
pub(crate) fn seconds(time: SystemTime) -> i64 {
    time.duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_secs().cast_signed())
}

/// Whether an extended attribute is copied with its file. Labels and overlayfs metadata are specific to one host.
pub(crate) fn is_portable(attribute: &[u8]) -> bool {
    let kinds: [&[u8]; 3] = [b"user.", b"security.capability", b"system.posix_acl_"];
    // In a tar, the name is a string that ends at the first `=`.
    kinds.iter().any(|kind| attribute.starts_with(kind))
        && str::from_utf8(attribute).is_ok_and(|name| !name.contains('='))
}
