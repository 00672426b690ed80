//! A directory on disk as a tree. The kernel never follows symlinks in it.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use images::tarball::EntryKind;
use rustix::fs::{AtFlags, Dir, FileType, OFlags};
use rustix::io::Errno;

use super::tree::{Content, Listed, Node, Tree, is_portable, split};

/// A root directory whose contents do not change. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Disk(Arc<dyn AsFd + Send + Sync>);

impl Disk {
    pub(crate) fn new(root: impl AsFd + Send + Sync + 'static) -> Self {
        Self(Arc::new(root))
    }

    /// Opens a path that is known to be a regular file.
    pub(super) fn open(&self, path: &[u8]) -> io::Result<File> {
        Ok(rooted::open_real(&self.0, path, OFlags::RDONLY)?.into())
    }

    fn node(&self, directory: &OwnedFd, path: &[u8]) -> rustix::io::Result<Option<Arc<Node>>> {
        let name = split(path).1;
        let stat = rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let kind = match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => EntryKind::File,
            FileType::Directory => EntryKind::Directory,
            FileType::Symlink => EntryKind::Symlink,
            FileType::Fifo => EntryKind::Fifo,
            FileType::CharacterDevice => EntryKind::CharDevice,
            FileType::BlockDevice => EntryKind::BlockDevice,
            // Layers cannot contain these.
            FileType::Socket | FileType::Unknown => return Ok(None),
        };
        let mut node =
            Node::new(path, kind, stat.st_mode & 0o7777).owned_by(Some((stat.st_uid, stat.st_gid)));
        node.entry.mtime = (stat.st_mtime, 0);
        match kind {
            EntryKind::File => {
                node.entry.size = stat.st_size.unsigned_abs();
                node.entry.xattrs = attributes(directory, name)?;
                node.content = Content::Disk(self.clone(), path.to_vec());
                node.inode = (stat.st_nlink > 1).then_some((stat.st_dev, stat.st_ino));
            }
            EntryKind::Directory => node.entry.xattrs = attributes(directory, name)?,
            EntryKind::Symlink => {
                node.entry.link = rustix::fs::readlinkat(directory, name, Vec::new())?.into_bytes()
            }
            _ => {
                node.entry.device = (
                    rustix::fs::major(stat.st_rdev),
                    rustix::fs::minor(stat.st_rdev),
                )
            }
        }
        Ok(Some(Arc::new(node)))
    }
}

impl Tree for Disk {
    fn get(&self, path: &[u8]) -> io::Result<Option<Arc<Node>>> {
        let directory = rooted::open_real(&self.0, split(path).0, rooted::DIRECTORY);
        match directory.and_then(|directory| self.node(&directory, path)) {
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => Ok(None),
            node => Ok(node?),
        }
    }
}

impl Listed for Disk {
    fn children(&self, path: &[u8]) -> io::Result<Vec<Arc<Node>>> {
        let directory = rooted::open_real(&self.0, path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let mut nodes = Vec::new();
        for entry in Dir::read_from(&directory)? {
            let entry = entry?;
            let name = entry.file_name().to_bytes();
            if matches!(name, b"." | b"..") {
                continue;
            }
            match self.node(&directory, &rooted::join(path, name)) {
                // Overlayfs lists the whiteouts of a directory that exists in only one layer.
                Err(Errno::NOENT) => {}
                node => nodes.extend(node?),
            }
        }
        nodes.sort_by(|a, b| a.path().cmp(b.path()));
        Ok(nodes)
    }
}

fn attributes(directory: &OwnedFd, name: &[u8]) -> rustix::io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let path = rooted::proc_path(directory, name);
    let mut names = match rustix::fs::llistxattr_query(&path) {
        Ok(0) | Err(Errno::OPNOTSUPP) => return Ok(Vec::new()),
        length => vec![0; length?],
    };
    rustix::fs::llistxattr(&path, &mut names[..])?;
    let read = |name: &[u8]| {
        let mut value = vec![0; rustix::fs::lgetxattr_query(&path, name)?];
        rustix::fs::lgetxattr(&path, name, &mut value[..])?;
        Ok((name.to_vec(), value))
    };
    let names = names.split(|byte| *byte == 0);
    names.filter(|name| is_portable(name)).map(read).collect()
}
