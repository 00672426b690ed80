//! The files of a snapshot as restic's nodes, in the order of their names. No symlink is followed.
//! A volume that a restore could not unpack is refused.
//!
//! A backup skips a file whose size, times and inode are the same as in the previous backup. A snapshot's files are
//! copies, with new inodes and change times. So both are taken from the file in the live volume, if that has provably not
//! changed since it was copied.

use super::cold::Omitted;
use super::session::Session;
use super::{now, whole};
use crate::Error;
use base64::prelude::{BASE64_STANDARD, Engine};
use model::Timestamp;
use rustic_core::jiff;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustix::fs::OFlags;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// Where restic shows the volume's root.
pub(super) const ROOT: &str = "/volume";
/// How long before the snapshot a file must have changed for its change time to count. Writes to a mapped page set no
/// time until that page has been written back, which the kernel does after 30 s.
const SETTLED: Duration = Duration::from_secs(5 * 60);
/// The first and the last Unix time of the years 1 to 9998, which both restic and rustic_core can read.
const MIN_TIME: i64 = -62_135_596_800;
const MAX_TIME: i64 = 253_370_764_799;
/// The kernel's limit in bytes on an extended attribute's value, and on the list of their names.
const MAX_ATTRIBUTE: usize = 64 << 10;
/// The deepest level of directories. Each level keeps files open, both here and in a restore.
pub(super) const MAX_DEPTH: usize = 4096;
/// The bytes of a file's names and extended attributes. A restore reads them from a tar header of at most 1 MiB, which
/// also has a symlink's target and the time.
const MAX_HEADER_BYTES: usize = (1 << 20) - (8 << 10);
/// The bytes that an extended attribute takes in that header besides its name and its value.
const ATTRIBUTE_OVERHEAD: usize = 32;
/// The most TiB of holes in a volume. Each TiB takes 9 MB in the list of its file's blobs, which is in memory.
const MAX_HOLES_TIB: u64 = 8;
/// The bytes of a directory's path from which errors abbreviate it.
const MAX_SHOWN_BYTES: usize = 300;
/// setuid, setgid and sticky: their bits in a mode, and in Go's, which restic stores.
pub(super) const SPECIAL_BITS: [(u32, u32); 3] =
    [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
/// Go's bits for the kinds of files.
const GO_DIRECTORY: u32 = 1 << 31;
const GO_SYMLINK: u32 = 1 << 27;
const GO_DEVICE: u32 = 1 << 26;
const GO_FIFO: u32 = 1 << 25;
const GO_CHARACTER: u32 = 1 << 21;

pub(super) struct Entry {
    /// The path that errors show.
    pub(super) path: PathBuf,
    pub(super) node: Node,
}

pub(super) struct Walk {
    session: &'static Session,
    root: Option<Entry>,
    stack: Vec<Directory>,
    /// The bytes of holes so far.
    holes: u64,
    /// A file with this change time or a later one may differ from its copy. See [`SETTLED`].
    unsettled: jiff::Timestamp,
    /// The change time that is stored for a file that may differ from the one in the live volume. No earlier or later
    /// backup has this time, so the file is never skipped.
    unique: jiff::Timestamp,
    /// The files with several names, by their device and inode in the copy.
    links: BTreeMap<(u64, u64), LinkedFile>,
    scratch: Vec<u8>,
    omitted: Arc<Omitted>,
    /// The number of directories with omitted files that were entered.
    completed: usize,
}

/// How a file with several names is stored.
#[derive(Clone, Copy)]
struct LinkedFile {
    /// The inode and the device that all of its nodes get.
    inode: u64,
    device: u64,
    /// The bytes of its first path.
    path_length: usize,
}

struct Directory {
    /// The path that errors show. It is abbreviated if it is long.
    path: PathBuf,
    /// The bytes of its full path.
    length: usize,
    copy: Arc<File>,
    /// The inode of the copy.
    inode: u64,
    /// The same directory in the volume, if it is certainly the same.
    live: Option<File>,
    /// The names that remain, last first.
    names: Vec<OsString>,
}

pub(super) fn time(seconds: i64, nanos: i64) -> jiff::Timestamp {
    let nanos = i128::from(seconds.clamp(MIN_TIME, MAX_TIME)) * 1_000_000_000 + i128::from(nanos);
    jiff::Timestamp::from_nanosecond(nanos).unwrap_or_default()
}

/// What a node of any kind has. The mode lacks the kind.
pub(super) fn metadata(mode: u32, (uid, gid): (u32, u32), modified: (i64, i64)) -> Metadata {
    let special = SPECIAL_BITS.iter().filter(|(bit, _)| mode & bit != 0);
    let modified = Some(time(modified.0, modified.1));
    Metadata {
        mode: Some(special.fold(mode & 0o777, |all, (_, go)| all | go)),
        mtime: modified,
        atime: modified,
        ctime: modified,
        uid: Some(uid),
        gid: Some(gid),
        ..Metadata::default()
    }
}

fn check_header(bytes: usize) -> io::Result<()> {
    (bytes <= MAX_HEADER_BYTES).then_some(()).ok_or_else(|| {
        io::Error::other(
            "its paths and extended attributes have more than 1 MB, so it could not be restored: move or remove it",
        )
    })
}

fn changed(file: &fs::Metadata) -> jiff::Timestamp {
    time(file.ctime(), file.ctime_nsec())
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> Error {
    Error::other(format!("cannot read {}: {error}", path.display()))
}

impl Walk {
    pub(super) fn new(
        session: &'static Session,
        snapshot: &Path,
        live: Option<&Path>,
        at: Timestamp,
        omitted: Arc<Omitted>,
    ) -> Walk {
        let mut walk = Walk {
            session,
            root: None,
            stack: Vec::new(),
            holes: 0,
            unsettled: time(0, (at - SETTLED).0),
            unique: time(0, now().0),
            links: BTreeMap::new(),
            scratch: vec![0; MAX_ATTRIBUTE],
            omitted,
            completed: 0,
        };
        let live = live.and_then(|live| File::open(live).ok());
        let live = live.filter(|live| rooted::has_reliable_times(live) == Ok(true));
        let root = File::open(snapshot).and_then(|copy| {
            let (copy, path) = (Arc::new(copy), PathBuf::from(ROOT));
            let root = walk.entry(&copy, OsStr::new("."), None, path.clone())?;
            walk.enter(path, 1, copy, live).map(|()| root)
        });
        walk.root = root.unwrap_or_else(|error| session.fail(unreadable(snapshot, &error)));
        walk
    }

    /// The number of open directories. If the entry that was returned last is a directory, it counts too.
    pub(super) fn depth(&self) -> usize {
        self.stack.len()
    }

    /// The inode of the innermost open directory.
    pub(super) fn directory_inode(&self) -> io::Result<u64> {
        Ok(self.stack.last().ok_or(io::ErrorKind::NotFound)?.inode)
    }

    /// Opens the entry that was returned last, which must be a regular file.
    pub(super) fn open_file(&self, node: &Node) -> io::Result<File> {
        let parent = self.stack.last().ok_or(io::ErrorKind::NotFound)?;
        let flags = OFlags::RDONLY | OFlags::NONBLOCK;
        Ok(rooted::open_real(&parent.copy, node.name().as_bytes(), flags)?.into())
    }

    fn enter(
        &mut self,
        path: PathBuf,
        length: usize,
        copy: Arc<File>,
        live: Option<File>,
    ) -> io::Result<()> {
        let entries = fs::read_dir(rooted::proc_path(&copy, b""))?;
        let names = entries.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        let inode = copy.metadata()?.ino();
        if let Some(omitted) = self.omitted.files.get(&inode) {
            names.extend(omitted.keys().cloned());
            self.completed += 1;
        }
        names.sort_unstable_by(|a, b| b.cmp(a));
        self.stack.push(Directory {
            path,
            length,
            copy,
            inode,
            live,
            names,
        });
        Ok(())
    }

    /// The file with this name in the live volume's current directory. Returns `None` if it may differ from the file that
    /// was copied.
    fn original(&self, name: &OsStr) -> Option<(File, fs::Metadata)> {
        let parent = self.stack.last()?.live.as_ref()?;
        let file = rooted::open_real(parent, name.as_bytes(), OFlags::PATH | OFlags::NOFOLLOW);
        let file = File::from(file.ok()?);
        let (found, parent) = (file.metadata().ok()?, parent.metadata().ok()?);
        // A directory that is moved here gets a new change time, and so does its parent, but the files in it do not. So a
        // directory is trusted only if its own time or its parent's is old.
        let is_settled = changed(&found) < self.unsettled
            || (found.is_dir() && changed(&parent) < self.unsettled);
        (is_settled && found.dev() == parent.dev()).then_some((file, found))
    }

    fn visit(
        &mut self,
        parent: &Arc<File>,
        name: &OsStr,
        path: &Path,
    ) -> io::Result<Option<Entry>> {
        let omitted = self.omitted.files.get(&self.directory_inode()?);
        if let Some(file) = omitted.and_then(|it| it.get(name)) {
            check_header(self.length_of(name))?;
            let (path, node) = (path.into(), file.node(name));
            return Ok(Some(Entry { path, node }));
        }
        let (live, original) = self.original(name).unzip();
        let Some(entry) = self.entry(parent, name, original.as_ref(), path.into())? else {
            return Ok(None);
        };
        let (depth, length) = (self.stack.len(), self.length_of(name));
        let Some(above) = self.stack.last().filter(|_| entry.node.is_dir()) else {
            return Ok(Some(entry));
        };
        if depth > MAX_DEPTH {
            return Err(io::Error::other(format!(
                "directories are nested more than {MAX_DEPTH} deep: remove the deepest"
            )));
        }
        let shown = match above.path.as_os_str().len() < MAX_SHOWN_BYTES {
            true => path.into(),
            false => above.path.with_file_name("..."),
        };
        let copy = rooted::open_real(parent, name.as_bytes(), rooted::DIRECTORY)?;
        self.enter(shown, length, Arc::new(copy.into()), live)?;
        Ok(Some(entry))
    }

    /// The bytes of the full path of a name in the last directory.
    fn length_of(&self, name: &OsStr) -> usize {
        self.stack.last().map_or(0, |it| it.length + 1) + name.len()
    }

    /// Describes a file of the copy as a node. Returns `None` for a socket, which is useless without its process.
    fn entry(
        &mut self,
        parent: &Arc<File>,
        name: &OsStr,
        original: Option<&fs::Metadata>,
        path: PathBuf,
    ) -> io::Result<Option<Entry>> {
        let handle = rooted::proc_path(parent, name.as_bytes());
        let copy = handle.symlink_metadata()?;
        let device = copy.rdev();
        let (kind, kind_bits) = match copy.file_type() {
            it if it.is_file() => (NodeType::File, 0),
            it if it.is_dir() => (NodeType::Dir, GO_DIRECTORY),
            it if it.is_symlink() => (NodeType::from_link(&handle.read_link()?), GO_SYMLINK),
            it if it.is_fifo() => (NodeType::Fifo, GO_FIFO),
            it if it.is_block_device() => (NodeType::Dev { device }, GO_DEVICE),
            it if it.is_char_device() => (NodeType::Chardev { device }, GO_DEVICE | GO_CHARACTER),
            _ => return Ok(None),
        };
        let (attributes, attribute_bytes) = self.attributes(&handle)?;
        let (length, mut linked) = (self.length_of(name), 0);
        let modified = (copy.mtime(), copy.mtime_nsec());
        let mut meta = metadata(copy.mode(), (copy.uid(), copy.gid()), modified);
        meta.mode = meta.mode.map(|it| it | kind_bits);
        meta.extended_attributes = serde_json::from_value(attributes.into())?;
        if copy.is_file() {
            let facts = |it: &fs::Metadata| (it.is_file(), it.len(), it.mtime(), it.mtime_nsec());
            let original = original.filter(|original| facts(original) == facts(&copy));
            meta.ctime = Some(original.map_or(self.unique, changed));
            (meta.inode, meta.size) = (original.map_or(0, MetadataExt::ino), copy.len());
            let holes = whole::holes(&copy);
            self.holes = self.holes.saturating_add(holes.unwrap_or(0));
            if self.holes > MAX_HOLES_TIB << 40 {
                return Err(io::Error::other(format!(
                    "the volume's sparse files have more than {MAX_HOLES_TIB} TiB of holes: shorten them"
                )));
            }
        }
        if !copy.is_dir() {
            meta.links = copy.nlink();
        }
        let known = self.links.len();
        if meta.links > 1 {
            // restic links the names that have the same inode and device, so each such file gets a device of its own.
            let own = LinkedFile {
                inode: meta.inode.max(1),
                device: self.links.len() as u64 + 1,
                path_length: length,
            };
            let first = *self.links.entry((copy.dev(), copy.ino())).or_insert(own);
            (meta.inode, meta.device_id, linked) = (first.inode, first.device, first.path_length);
        }
        // In a tar, the header of a hard link has the file's first path instead of its attributes.
        let is_first = meta.links <= 1 || self.links.len() > known;
        check_header(length + if is_first { attribute_bytes } else { linked })?;
        let node = Node::new_node(path.file_name().unwrap_or_default(), kind, meta);
        Ok(Some(Entry { path, node }))
    }

    /// Returns a file's extended attributes, and the bytes that they take in a tar header. They are in restic's JSON,
    /// because rustic_core does not export their type.
    fn attributes(&mut self, handle: &Path) -> io::Result<(Vec<serde_json::Value>, usize)> {
        let names = match rustix::fs::llistxattr(handle, &mut self.scratch[..]) {
            Err(Errno::OPNOTSUPP) => Vec::new(),
            length => self.scratch[..length?].to_vec(),
        };
        let mut names = Vec::from_iter(names.split(|it| *it == 0).filter(|it| !it.is_empty()));
        names.sort_unstable();
        let (mut attributes, mut bytes) = (Vec::new(), 0);
        for name in names {
            let name = str::from_utf8(name).map_err(|_| {
                io::Error::other(
                    "restic cannot store an extended attribute whose name is not UTF-8: remove it",
                )
            })?;
            let length = rustix::fs::lgetxattr(handle, name, &mut self.scratch[..])?;
            bytes +=
                images::tarball::write::escape(name.as_bytes()).len() + length + ATTRIBUTE_OVERHEAD;
            let value = BASE64_STANDARD.encode(&self.scratch[..length]);
            attributes.push(serde_json::json!({"name": name, "value": value}));
        }
        Ok((attributes, bytes))
    }
}

impl Iterator for Walk {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        let mut next = self.root.take();
        while next.is_none() {
            let Some(directory) = self.stack.last_mut() else {
                if self.completed != self.omitted.files.len() {
                    let text = "the snapshot lacks a directory: try again";
                    self.session.fail(Error::other(text));
                }
                return None;
            };
            let Some(name) = directory.names.pop() else {
                self.stack.pop();
                continue;
            };
            let (parent, path) = (directory.copy.clone(), directory.path.join(&name));
            let visited = self.visit(&parent, &name, &path);
            next = visited.unwrap_or_else(|error| self.session.fail(unreadable(&path, &error)));
            self.session.step();
        }
        next
    }
}
