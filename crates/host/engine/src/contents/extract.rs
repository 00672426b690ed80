//! Unpacks a client's tar into a container, which may be running and may swap the destinations for symlinks. So unlike
//! when unpacking a layer, files are never modified by name, only through a descriptor whose file type was checked.

use super::FilesError;
use super::attributes::{self, ACLS};
use super::open_directories::{OpenDirectories, PathList};
use super::volume::VOLUME_ATTRIBUTES;
use super::walk::{MAX_DEPTH, Node, is_kernel_fs, too_deep};
use crate::volumes::KEPT_ATTRIBUTES;
use images::tarball::{Chunk, Entry, EntryKind, TarReader};
use rooted::Directory;
use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, StatVfsMountFlags, StatxFlags, Timespec, Timestamps,
    Uid, XattrFlags,
};
use rustix::io::Errno;
use sandbox::Owners;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;

/// Bytes per write, small enough to stay in the CPU cache.
const BUFFER: usize = 256 << 10;

/// Where and how a tar is unpacked.
pub(super) struct Extraction<'a> {
    pub(super) root: &'a OwnedFd,
    pub(super) into: Directory,
    pub(super) owners: Owners,
    /// The owner of all files, overriding the tar.
    pub(super) owner: Option<(u32, u32)>,
    /// Refuse to replace a directory with a non-directory, or the reverse.
    pub(super) keep_kinds: bool,
    /// The target is a new volume. It gets the attributes of `./`, and no file inherits an ACL.
    pub(super) is_volume: bool,
}

impl Extraction<'_> {
    pub(super) fn run(&self, tar: &mut dyn Read) -> Result<(), FilesError> {
        self.check_writable(&self.into.fd)?;
        let mut tar = images::tarball::open(tar).map_err(damaged)?;
        self.members(&mut tar)?;
        match self.is_volume {
            true => tar.finish().map_err(damaged),
            false => Ok(()),
        }
    }

    fn members(&self, tar: &mut TarReader<impl Read>) -> Result<(), FilesError> {
        let (mut buffer, mut directories) = (vec![0; BUFFER], PathList::new());
        let mut open = OpenDirectories::new(self.root);
        // Tars are grouped by directory.
        let mut last: Option<(Vec<u8>, Directory)> = None;
        while let Some(entry) = tar.next_entry().map_err(damaged)? {
            let path = below(&entry.name)?;
            // `./` is the target, which stays as it is in a container.
            let Some((above, name)) = rooted::split(&path) else {
                if self.is_volume && entry.kind == EntryKind::Directory {
                    self.set_attributes(&Node::new(self.into.fd.try_clone()?)?, &entry)?;
                    directories.push(self.into.path.clone(), times(&entry));
                }
                continue;
            };
            let about = |error: FilesError| error.about(&entry.display_name());
            let parent = match last.take() {
                Some((path, parent)) if path == above => parent,
                _ => self.parent(above, &mut open).map_err(about)?,
            };
            let mut fill = |file: &File| fill(file, &entry, &mut *tar, &mut buffer);
            self.apply(&parent.fd, name, &entry, &mut fill)
                .map_err(about)?;
            if entry.kind == EntryKind::Directory {
                directories.push(parent.join(name), times(&entry));
            }
            last = Some((above.to_vec(), parent));
        }
        let mut open = OpenDirectories::new(self.root);
        directories.try_for_each(|path, times| {
            // Skip a directory that has since been removed.
            let directory = open
                .open(path)
                .map(|it| rooted::open_real(it, b"", OFlags::DIRECTORY));
            if let Some(Ok(directory)) = directory {
                rustix::fs::futimens(directory, &times)?;
            }
            Ok(())
        })
    }

    fn check_writable(&self, target_dir: &OwnedFd) -> Result<(), FilesError> {
        if is_kernel_fs(target_dir)? {
            return Err(FilesError::kernel_files());
        }
        if !rustix::fs::fstatvfs(target_dir)?
            .f_flag
            .contains(StatVfsMountFlags::RDONLY)
        {
            return Ok(());
        }
        let what = match is_same_mount(target_dir, self.root)? {
            true => "container rootfs",
            false => "mounted volume",
        };
        Err(FilesError::Invalid(format!("{what} is marked read-only")))
    }

    /// Opens the directory at `path` below the target, creating it if it is missing.
    fn parent(&self, path: &[u8], open: &mut OpenDirectories<'_>) -> Result<Directory, FilesError> {
        let path = match path {
            b"" => self.into.path.clone(),
            path => self.into.join(path),
        };
        if let Some(fd) = open.open(&path) {
            self.check_writable(fd)?;
            let fd = fd.try_clone()?;
            return Ok(Directory { path, fd });
        }
        let mut refusal = Ok(());
        let entered = rooted::enter(self.root, &path, |here, name, _| {
            refusal = self.check_writable(here);
            match refusal {
                Ok(()) => make_directory(here, name, 0o755),
                Err(_) => Err(Errno::ROFS),
            }
        });
        refusal?;
        let directory = entered?;
        self.check_writable(&directory.fd)?;
        Ok(directory)
    }

    fn apply(
        &self,
        parent: &OwnedFd,
        name: &[u8],
        entry: &Entry,
        fill: &mut impl FnMut(&File) -> Result<(), FilesError>,
    ) -> Result<(), FilesError> {
        // A file that is given to tar twice becomes a link to itself.
        if entry.kind == EntryKind::HardLink && below(&entry.link)? == below(&entry.name)? {
            return Ok(());
        }
        if let Some(old) = Node::at(parent, name)? {
            match (old.kind(), entry.kind) {
                (FileType::Directory, EntryKind::Directory) => {
                    self.check_writable(&old.fd)?;
                    return self.set_attributes(&old, entry);
                }
                // A file that is a mount point, such as `/etc/hosts`, can only be overwritten in place.
                (FileType::RegularFile, EntryKind::File) if !is_same_mount(&old.fd, parent)? => {
                    self.check_writable(&old.fd)?;
                    return fill(&File::create(old.handle())?);
                }
                (FileType::Directory, _) if self.keep_kinds => {
                    return Err(other_kind("directory", entry, "non-directory"));
                }
                (_, EntryKind::Directory) if self.keep_kinds => {
                    return Err(other_kind("non-directory", entry, "directory"));
                }
                _ => remove(parent, name, &old, 0)?,
            }
        }
        let node = match entry.kind {
            EntryKind::HardLink => return self.link(parent, name, entry),
            EntryKind::File => make_file(parent, name, fill)?,
            EntryKind::Directory => make(parent, name, FileType::Directory, entry)?,
            EntryKind::Symlink => make(parent, name, FileType::Symlink, entry)?,
            EntryKind::Fifo => make(parent, name, FileType::Fifo, entry)?,
            EntryKind::CharDevice => make(parent, name, FileType::CharacterDevice, entry)?,
            EntryKind::BlockDevice => make(parent, name, FileType::BlockDevice, entry)?,
        };
        self.set_attributes(&node, entry)
    }

    fn link(&self, parent: &OwnedFd, name: &[u8], entry: &Entry) -> Result<(), FilesError> {
        let target = self.into.join(&below(&entry.link)?);
        let (above, target) = rooted::split(&target).ok_or(Errno::ISDIR)?;
        let above = match rooted::open(self.root, above, rooted::DIRECTORY, rooted::Links::InRoot) {
            Err(Errno::NAMETOOLONG) => {
                rooted::enter(self.root, above, |_, _, _| Err(Errno::NOENT))?.fd
            }
            opened => opened?,
        };
        Ok(rustix::fs::linkat(
            above,
            target,
            parent,
            name,
            AtFlags::empty(),
        )?)
    }

    /// Sets the owner first, because changing it clears setuid and capabilities.
    fn set_attributes(&self, node: &Node, entry: &Entry) -> Result<(), FilesError> {
        let (uid, gid) = self.owner.map_or((entry.uid, entry.gid), |(uid, gid)| {
            (uid.into(), gid.into())
        });
        let (uid, gid) = self.owners.outside(uid, gid).ok_or(Errno::OVERFLOW)?;
        let (uid, gid) = (Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)));
        rustix::fs::chownat(&node.fd, "", uid, gid, AtFlags::EMPTY_PATH)?;
        let handle = node.handle();
        if !node.kind().is_symlink() {
            for inherited in ACLS.into_iter().filter(|_| self.is_volume) {
                match rustix::fs::removexattr(&handle, inherited) {
                    Err(Errno::NODATA | Errno::OPNOTSUPP) => {}
                    removed => removed?,
                }
            }
            rustix::fs::chmod(&handle, Mode::from_raw_mode(entry.mode))?;
        }
        let is_plain = node.kind().is_file() || node.kind().is_dir();
        let (prefixes, xattrs): (&[&[u8]], _) = match self.is_volume {
            true => (&VOLUME_ATTRIBUTES, &attributes::of(entry)?),
            false => (&KEPT_ATTRIBUTES, &entry.xattrs),
        };
        for (key, value) in xattrs {
            // The kernel allows no `user.` attribute on links, pipes and devices.
            let takes_attributes = is_plain || (self.is_volume && !key.starts_with(b"user."));
            if takes_attributes && prefixes.iter().any(|kept| key.starts_with(kept)) {
                match rustix::fs::setxattr(&handle, key.as_slice(), value, XattrFlags::empty()) {
                    Err(Errno::OPNOTSUPP) => {}
                    set => set?,
                }
            }
        }
        // A symlink's handle resolves to the symlink itself, not to its target.
        Ok(rustix::fs::utimensat(
            CWD,
            &handle,
            &times(entry),
            AtFlags::empty(),
        )?)
    }
}

fn make_file(
    parent: &OwnedFd,
    name: &[u8],
    fill: &mut impl FnMut(&File) -> Result<(), FilesError>,
) -> Result<Node, FilesError> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::openat(
        parent,
        name,
        flags,
        Mode::from_raw_mode(0o600),
    )?);
    if let Err(error) = fill(&file) {
        // A partial file would look complete. Report the original error, not the unlink's.
        let _ = rustix::fs::unlinkat(parent, name, AtFlags::empty());
        return Err(error);
    }
    Ok(Node::new(file.into())?)
}

/// Creates a file of a type that cannot be opened in the same call.
fn make(parent: &OwnedFd, name: &[u8], kind: FileType, entry: &Entry) -> io::Result<Node> {
    let device = rustix::fs::makedev(entry.device.0, entry.device.1);
    match kind {
        FileType::Directory => make_directory(parent, name, 0o700)?,
        FileType::Symlink => rustix::fs::symlinkat(entry.link.as_slice(), parent, name)?,
        _ => rustix::fs::mknodat(parent, name, kind, Mode::empty(), device)?,
    }
    let node = Node::at(parent, name)?.filter(|node| node.kind() == kind);
    node.ok_or_else(|| io::Error::other("the container replaced it during the copy"))
}

/// Succeeds if the directory exists: another copy may be creating it too.
fn make_directory(parent: &OwnedFd, name: &[u8], mode: u32) -> rustix::io::Result<()> {
    match rustix::fs::mkdirat(parent, name, Mode::from_raw_mode(mode)) {
        Err(Errno::EXIST) => Ok(()),
        made => made,
    }
}

fn fill(
    file: &File,
    entry: &Entry,
    data: &mut impl Read,
    buffer: &mut [u8],
) -> Result<(), FilesError> {
    let whole = [Chunk {
        offset: 0,
        length: entry.size,
    }];
    for chunk in entry.sparse.as_deref().unwrap_or(&whole) {
        let mut done = 0;
        while done < chunk.length {
            let count = buffer
                .len()
                .min(usize::try_from(chunk.length - done).unwrap_or(usize::MAX));
            data.read_exact(&mut buffer[..count]).map_err(damaged)?;
            file.write_all_at(&buffer[..count], chunk.offset + done)?;
            done += count as u64;
        }
    }
    if entry.sparse.is_some() {
        file.set_len(entry.size)?;
    }
    Ok(())
}

/// Removes a tree, but fails at mount points. The kernel would remove those of another namespace and unmount them.
pub(super) fn remove(parent: &OwnedFd, name: &[u8], node: &Node, depth: usize) -> io::Result<()> {
    if !is_same_mount(&node.fd, parent)? {
        return Err(Errno::BUSY.into());
    }
    if !node.kind().is_dir() {
        return Ok(rustix::fs::unlinkat(parent, name, AtFlags::empty())?);
    }
    if depth == MAX_DEPTH {
        return Err(too_deep());
    }
    for name in node.names()? {
        if let Some(inner) = Node::at(&node.fd, &name)? {
            remove(&node.fd, &name, &inner, depth + 1)?;
        }
    }
    Ok(rustix::fs::unlinkat(parent, name, AtFlags::REMOVEDIR)?)
}

fn is_same_mount(one: &OwnedFd, other: &OwnedFd) -> io::Result<bool> {
    let stat = |fd| rustix::fs::statx(fd, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID);
    Ok(stat(one)?.stx_mnt_id == stat(other)?.stx_mnt_id)
}

/// Converts a name in the tar to a path below the target.
fn below(name: &[u8]) -> Result<Vec<u8>, FilesError> {
    rooted::clean(name).ok_or_else(|| {
        let name = String::from_utf8_lossy(name);
        FilesError::Invalid(format!(
            "{name:?} in the archive is outside of the destination directory"
        ))
    })
}

fn other_kind(old: &str, entry: &Entry, new: &str) -> FilesError {
    let name = entry.display_name();
    FilesError::Invalid(format!("cannot overwrite {old} {name:?} with {new}"))
}

fn damaged(error: io::Error) -> FilesError {
    match error.kind() {
        // An import's reader stops at the disk's reserve, which says nothing about the archive.
        io::ErrorKind::StorageFull => error.into(),
        _ => FilesError::Invalid(format!("the archive cannot be read as a tar: {error}")),
    }
}

fn times(entry: &Entry) -> Timestamps {
    let time = Timespec {
        tv_sec: entry.mtime.0,
        tv_nsec: entry.mtime.1.into(),
    };
    Timestamps {
        last_access: time,
        last_modification: time,
    }
}
