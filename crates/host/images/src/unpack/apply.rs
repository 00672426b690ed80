//! Creates one entry with its attributes.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};

use rustix::fd::OwnedFd;
use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, Uid, XattrFlags, makedev};
use rustix::io::Errno;

use super::{Unpacker, UnresolvedLink, times};
use crate::error::{LayerError, StoreError};
use crate::store::CHUNK;
use crate::tarball::{Chunk, Entry, EntryKind};
use rooted::proc_path;

/// Attributes that control how overlayfs treats a layer. A tar may not set them, and must use whiteouts instead.
const OVERLAY_XATTRS: &[u8] = b"trusted.overlay.";

/// Mode of directories that have no entry of their own and are in no layer below.
const IMPLIED_DIRECTORY_MODE: u32 = 0o755;

/// Creates errors about one entry.
pub(super) struct Failure<'a>(&'a Entry);

impl<'a> Failure<'a> {
    pub(super) fn of(entry: &'a Entry) -> Self {
        Self(entry)
    }

    pub(super) fn escapes(&self, why: &str) -> LayerError {
        LayerError::Escapes {
            entry: self.0.display_name(),
            why: why.to_owned(),
        }
    }

    pub(super) fn entry(&self, why: &str) -> LayerError {
        LayerError::Entry {
            entry: self.0.display_name(),
            why: why.to_owned(),
        }
    }

    /// Attributes a kernel error to either the entry or the host.
    pub(super) fn errno(&self, error: Errno) -> LayerError {
        match error {
            Errno::LOOP => self.entry("there are too many symbolic links in its path"),
            Errno::NOTDIR => self.entry("a component of its path is not a directory"),
            Errno::NAMETOOLONG => self.entry("its name is too long"),
            Errno::INVAL | Errno::ILSEQ => {
                self.entry("its name or an attribute is not valid on this file system")
            }
            error => StoreError::new(
                format!("create the entry {:?}", self.0.display_name()),
                error.into(),
            )
            .into(),
        }
    }

    fn io(&self, error: io::Error) -> LayerError {
        StoreError::new(
            format!("write the entry {:?}", self.0.display_name()),
            error,
        )
        .into()
    }
}

/// Creates a directory that has no entry of its own. The umask does not affect its mode.
pub(super) fn make_implied(parent: &OwnedFd, name: &[u8]) -> rustix::io::Result<()> {
    let mode = Mode::from_raw_mode(IMPLIED_DIRECTORY_MODE);
    rustix::fs::mkdirat(parent, name, mode)?;
    rustix::fs::chmodat(parent, name, mode, AtFlags::empty())
}

/// Creates the entry `name` in `parent`. The path must be free, except that a directory may already exist.
pub(super) fn create(
    unpacker: &mut Unpacker,
    parent: &OwnedFd,
    path: &[u8],
    name: &[u8],
    entry: &Entry,
    data: &mut impl Read,
    fail: &Failure<'_>,
) -> Result<(), LayerError> {
    let private = Mode::from_raw_mode(0o600);
    let device = |kind| {
        let number = makedev(entry.device.0, entry.device.1);
        rustix::fs::mknodat(parent, name, kind, private, number)
    };
    let made = match entry.kind {
        EntryKind::File => {
            unpacker.size += entry.size;
            return create_file(parent, name, entry, data, fail);
        }
        EntryKind::HardLink => return create_hard_link(unpacker, parent, path, name, entry, fail),
        EntryKind::Symlink if entry.link.is_empty() => {
            return Err(fail.entry("a symbolic link without a target"));
        }
        EntryKind::Symlink => {
            unpacker.size += entry.link.len() as u64;
            rustix::fs::symlinkat(entry.link.as_slice(), parent, name)
        }
        EntryKind::Directory => match rustix::fs::mkdirat(parent, name, Mode::from_raw_mode(0o700))
        {
            Err(Errno::EXIST) => Ok(()),
            made => made,
        },
        EntryKind::CharDevice => device(FileType::CharacterDevice),
        EntryKind::BlockDevice => device(FileType::BlockDevice),
        EntryKind::Fifo => device(FileType::Fifo),
    };
    made.map_err(|error| fail.errno(error))
}

fn create_file(
    parent: &OwnedFd,
    name: &[u8],
    entry: &Entry,
    data: &mut impl Read,
    fail: &Failure<'_>,
) -> Result<(), LayerError> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let file = rustix::fs::openat(parent, name, flags, Mode::from_raw_mode(0o600));
    let mut file = File::from(file.map_err(|error| fail.errno(error))?);
    let whole = [Chunk {
        offset: 0,
        length: entry.size,
    }];
    let chunks = entry.sparse.as_deref().unwrap_or(&whole);
    for chunk in chunks {
        file.seek(SeekFrom::Start(chunk.offset))
            .map_err(|error| fail.io(error))?;
        copy(data, &mut file, chunk.length, fail)?;
    }
    if entry.sparse.is_some() {
        file.set_len(entry.size).map_err(|error| fail.io(error))?;
    }
    Ok(())
}

/// Copies exactly `length` bytes. Read errors are attributed to the tar, and write errors to the host.
fn copy(
    data: &mut impl Read,
    file: &mut File,
    length: u64,
    fail: &Failure<'_>,
) -> Result<(), LayerError> {
    let mut buffer = vec![0; CHUNK.min(usize::try_from(length).unwrap_or(CHUNK))];
    let mut left = length;
    while left > 0 {
        let limit = buffer
            .len()
            .min(usize::try_from(left).unwrap_or(usize::MAX));
        let count = match data.read(&mut buffer[..limit]) {
            Ok(0) => return Err(super::corrupt(io::ErrorKind::UnexpectedEof.into())),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(super::corrupt(error)),
        };
        file.write_all(&buffer[..count])
            .map_err(|error| fail.io(error))?;
        left -= count as u64;
    }
    Ok(())
}

fn create_hard_link(
    unpacker: &mut Unpacker,
    parent: &OwnedFd,
    destination: &[u8],
    name: &[u8],
    entry: &Entry,
    fail: &Failure<'_>,
) -> Result<(), LayerError> {
    let target = rooted::clean(&entry.link)
        .ok_or_else(|| fail.escapes("it is a hard link to a file outside"))?;
    if target == destination {
        return Err(fail.entry("it is a hard link to itself"));
    }
    if target.is_empty() {
        return Err(fail.entry("it is a hard link to the root"));
    }
    match link(&unpacker.root, &target, parent, name) {
        // The target may be a later entry, or in a lower layer.
        Err(Errno::NOENT) => {
            unpacker.open.links.push(UnresolvedLink {
                entry: entry.display_name(),
                destination: destination.to_vec(),
                target,
            });
            Ok(())
        }
        Err(Errno::PERM) => Err(fail.entry("it is a hard link to a directory")),
        linked => linked.map_err(|error| fail.errno(error)),
    }
}

/// Creates a hard link to the file `target` of this layer.
fn link(root: &OwnedFd, target: &[u8], parent: &OwnedFd, name: &[u8]) -> rustix::io::Result<()> {
    let (directory, target) = rooted::split(target).ok_or(Errno::PERM)?;
    let directory = rooted::enter(root, directory, |_, _, _| Err(Errno::NOENT))?;
    // Without AT_SYMLINK_FOLLOW a link to a symbolic link is a second name of the link itself.
    rustix::fs::linkat(&directory.fd, target, parent, name, AtFlags::empty())
}

/// Creates the hard links whose targets came after them. Targets that are still missing must be in a lower layer.
pub(super) fn link_to_later_entries(unpacker: &mut Unpacker) -> Result<(), LayerError> {
    for open in std::mem::take(&mut unpacker.open.links) {
        let Some((parent, name)) = rooted::split(&open.destination) else {
            continue;
        };
        let linked = rooted::open_real(&unpacker.root, parent, rooted::DIRECTORY)
            .and_then(|parent| link(&unpacker.root, &open.target, &parent, name));
        match linked {
            Ok(()) => {}
            Err(Errno::NOENT) => unpacker.open.links.push(open),
            // A later entry has replaced the link or its directory.
            Err(Errno::EXIST | Errno::NOTDIR | Errno::LOOP) => {}
            Err(error) => {
                let doing = format!("create the entry {:?}", open.entry);
                return Err(StoreError::new(doing, error.into()).into());
            }
        }
    }
    Ok(())
}

fn shown(path: &[u8]) -> String {
    String::from_utf8_lossy(path).into_owned()
}

/// Sets owner, mode, extended attributes and time. A hard link already has those of its target.
pub(super) fn set_attributes(
    unpacker: &mut Unpacker,
    parent: &OwnedFd,
    path: Vec<u8>,
    name: &[u8],
    entry: &Entry,
    fail: &Failure<'_>,
) -> Result<(), LayerError> {
    if entry.kind == EntryKind::HardLink {
        return Ok(());
    }
    let id = |id: u64| {
        u32::try_from(id)
            .ok()
            .filter(|id| *id != u32::MAX)
            .ok_or_else(|| fail.entry("its user or group ID is invalid"))
    };
    let (uid, gid) = (Uid::from_raw(id(entry.uid)?), Gid::from_raw(id(entry.gid)?));
    // The order matters: a change of owner clears setuid and capabilities.
    rustix::fs::chownat(
        parent,
        name,
        Some(uid),
        Some(gid),
        AtFlags::SYMLINK_NOFOLLOW,
    )
    .map_err(|error| fail.errno(error))?;
    if entry.kind != EntryKind::Symlink {
        let mode = Mode::from_raw_mode(entry.mode);
        rustix::fs::chmodat(parent, name, mode, AtFlags::empty())
            .map_err(|error| fail.errno(error))?;
    }
    set_xattrs(parent, name, entry, fail)?;
    if entry.kind == EntryKind::Directory {
        unpacker.open.implied.remove(&path);
        unpacker.directories.push((path, times(entry)));
        return Ok(());
    }
    rustix::fs::utimensat(parent, name, &times(entry), AtFlags::SYMLINK_NOFOLLOW)
        .map_err(|error| fail.errno(error))
}

fn set_xattrs(
    parent: &OwnedFd,
    name: &[u8],
    entry: &Entry,
    fail: &Failure<'_>,
) -> Result<(), LayerError> {
    for (key, value) in &entry.xattrs {
        if key.starts_with(OVERLAY_XATTRS) {
            continue;
        }
        match rustix::fs::lsetxattr(
            proc_path(parent, name),
            key.as_slice(),
            value,
            XattrFlags::empty(),
        ) {
            // As in Docker: an image with SELinux labels, for example, is usable on a file system without them.
            Err(Errno::OPNOTSUPP) => {
                tracing::debug!(
                    entry = entry.display_name(),
                    xattr = shown(key),
                    "the file system does not support this attribute"
                );
            }
            // Links and devices cannot have these, even if the tar has them. containerd skips them too.
            Err(Errno::PERM)
                if key.starts_with(b"user.")
                    && !matches!(entry.kind, EntryKind::File | EntryKind::Directory) => {}
            set => set.map_err(|error| fail.errno(error))?,
        }
    }
    Ok(())
}
