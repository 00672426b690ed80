//! Walks a tree that another process may be changing. Each name is opened once, without following symlinks and without
//! side effects. All further operations use that descriptor, so the file that was checked is the file that is used.

use model::Timestamp;
use model::volume::copies::Usage;
use rustix::fs::{Dir, FileType, Mode, OFlags, Stat};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

/// Maximum directory depth. Each level holds a descriptor, and real trees are far shallower.
pub(super) const MAX_DEPTH: usize = 512;

/// Kernel file systems, whose files would be accessed with the daemon's privileges instead of the container's: proc,
/// sysfs, cgroup, cgroup2, devpts, mqueue, debugfs, tracefs, securityfs, bpf.
const OF_THE_KERNEL: [u32; 10] = [
    0x9fa0,
    0x6265_6572,
    0x0027_e0eb,
    0x6367_7270,
    0x1cd1,
    0x1980_0202,
    0x6462_6720,
    0x7472_6163,
    0x7363_6673,
    0xcafe_4a11,
];

/// Whether this is in `/proc`, `/sys` or the like.
pub(super) fn is_kernel_fs(fd: impl AsFd) -> io::Result<bool> {
    let kind = u32::try_from(rustix::fs::fstatfs(fd)?.f_type);
    Ok(kind.is_ok_and(|kind| OF_THE_KERNEL.contains(&kind)))
}

/// A file of any kind.
pub(super) struct Node {
    pub(super) fd: OwnedFd,
    pub(super) stat: Stat,
}

impl Node {
    /// The flags for opening a node.
    pub(super) const FLAGS: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

    pub(super) fn new(fd: OwnedFd) -> io::Result<Node> {
        let stat = rustix::fs::fstat(&fd)?;
        Ok(Node { fd, stat })
    }

    /// Opens one of the engine's own directories.
    pub(super) fn of_host(path: &Path) -> io::Result<Node> {
        let flags = rooted::DIRECTORY | OFlags::CLOEXEC;
        Node::new(rustix::fs::open(path, flags, Mode::empty())?)
    }

    /// Opens `name` in a directory, if it exists.
    pub(super) fn at(directory: impl AsFd, name: &[u8]) -> io::Result<Option<Node>> {
        match rustix::fs::openat(directory, name, Node::FLAGS, Mode::empty()) {
            Err(Errno::NOENT) => Ok(None),
            fd => Node::new(fd?).map(Some),
        }
    }

    pub(super) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.stat.st_mode)
    }

    pub(super) fn size(&self) -> u64 {
        self.stat.st_size.unsigned_abs()
    }

    /// The device and inode, which all hard links of a file share.
    pub(super) fn identity(&self) -> (u64, u64) {
        (self.stat.st_dev, self.stat.st_ino)
    }

    /// A path to this exact file, even if it has been moved.
    pub(super) fn handle(&self) -> PathBuf {
        rooted::proc_path(&self.fd, b"")
    }

    /// The directory's entry names, sorted.
    pub(super) fn names(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut names = Vec::new();
        for entry in Dir::new(File::open(self.handle())?)? {
            let name = entry?.file_name().to_bytes().to_vec();
            if name != b"." && name != b".." {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }
}

/// Iterates over everything below a directory with relative paths, parents first. Skips files that vanish during the
/// walk and the content of kernel file systems.
pub(super) struct Walk(Vec<Level>);

struct Level {
    path: Vec<u8>,
    directory: OwnedFd,
    left: std::vec::IntoIter<Vec<u8>>,
}

impl Walk {
    pub(super) fn below(top: &Node) -> io::Result<Walk> {
        let mut walk = Walk(Vec::new());
        walk.descend(b"", top)?;
        Ok(walk)
    }

    fn descend(&mut self, path: &[u8], node: &Node) -> io::Result<()> {
        if !node.kind().is_dir() || is_kernel_fs(&node.fd)? {
            return Ok(());
        }
        if self.0.len() == MAX_DEPTH {
            return Err(too_deep());
        }
        self.0.push(Level {
            path: path.to_vec(),
            directory: node.fd.try_clone()?,
            left: node.names()?.into_iter(),
        });
        Ok(())
    }

    fn step(&mut self) -> io::Result<Option<(Vec<u8>, Node)>> {
        while let Some(level) = self.0.last_mut() {
            let Some(name) = level.left.next() else {
                self.0.pop();
                continue;
            };
            if let Some(node) = Node::at(&level.directory, &name)? {
                let path = rooted::join(&level.path, &name);
                self.descend(&path, &node)?;
                return Ok(Some((path, node)));
            }
        }
        Ok(None)
    }
}

impl Iterator for Walk {
    type Item = io::Result<(Vec<u8>, Node)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.step().transpose()
    }
}

pub(super) fn too_deep() -> io::Error {
    io::Error::other(format!("directories are nested more than {MAX_DEPTH} deep"))
}

/// The total bytes of the readable files below a directory. Hard links count once.
pub fn size_below(directory: &Path) -> u64 {
    usage_below(directory).bytes
}

/// As [`size_below`], with the latest modification time of the directory and of everything in it.
pub(crate) fn usage_below(directory: &Path) -> Usage {
    let modified = |node: &Node| Timestamp(node.stat.st_mtime.saturating_mul(1_000_000_000));
    let Ok(top) = Node::of_host(directory) else {
        return Usage::default();
    };
    let (mut seen, mut bytes, mut written_at) = (BTreeSet::new(), 0_u64, modified(&top));
    for (_, node) in Walk::below(&top).into_iter().flatten().flatten() {
        written_at = written_at.max(modified(&node));
        if !node.kind().is_dir() && (node.stat.st_nlink == 1 || seen.insert(node.identity())) {
            bytes = bytes.saturating_add(node.size());
        }
    }
    Usage { bytes, written_at }
}
