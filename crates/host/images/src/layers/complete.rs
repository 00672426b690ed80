//! Completes a layer with what it inherits from the layers below it.
//!
//! A tar need not have an entry for a directory in which it only changes something; the directory then keeps its lower
//! metadata. Overlayfs shows the topmost directory, so that one needs the same owner, mode and attributes. A layer is
//! stored by its chain ID, which covers all lower layers, so images share it only if those are the same.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use rustix::fd::OwnedFd;
use rustix::fs::{
    AtFlags, CWD, FileType, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, XattrFlags, openat,
};
use rustix::io::{Errno, Result};

use super::StagedLayer;
use crate::digest::Digest;
use crate::error::{LayerError, StoreError};
use crate::store::Store;
use crate::unpack::UnresolvedLink;
use crate::unpack::whiteout::is_opaque;
use rooted::{DIRECTORY, open_real, proc_path, split};

/// The largest value of an attribute and the longest list of their names, in bytes (`XATTR_SIZE_MAX`,
/// `XATTR_LIST_MAX`).
const MAX_XATTR: usize = 64 << 10;
/// Overlayfs attributes apply only to the layer that they are in.
const OVERLAY_XATTRS: &[u8] = b"trusted.overlay.";

/// A layer that is inconsistent with the layers below it.
#[derive(Debug)]
pub(crate) struct CompletionError {
    /// Its blob.
    pub(crate) blob: Digest,
    pub(crate) source: LayerError,
}

/// Completes staged layers before they are moved into place. The layers below each one must be stored or staged.
pub(crate) fn complete(
    store: &Store,
    staged: &[StagedLayer],
) -> std::result::Result<(), CompletionError> {
    let by_id: BTreeMap<&Digest, &StagedLayer> = staged
        .iter()
        .map(|staged| (&staged.layer.chain_id, staged))
        .collect();
    // Each layer finds the layers below it already complete.
    for layer in staged {
        complete_one(store, &by_id, layer).map_err(|source| CompletionError {
            blob: layer.layer.blob.clone(),
            source,
        })?;
    }
    Ok(())
}

fn complete_one(
    store: &Store,
    staged: &BTreeMap<&Digest, &StagedLayer>,
    layer: &StagedLayer,
) -> std::result::Result<(), LayerError> {
    take_from(&open_below(store, staged, layer)?, layer)
}

/// Completes a layer on these lower directories, topmost first.
pub(crate) fn complete_above(
    layer: &StagedLayer,
    lower: &[PathBuf],
) -> std::result::Result<(), LayerError> {
    let seen = lower.iter().filter(|_| !layer.layer.opaque_root);
    let below: std::result::Result<Vec<_>, _> = seen.map(|path| open_root(path)).collect();
    take_from(&below?, layer)
}

fn take_from(below: &[OwnedFd], layer: &StagedLayer) -> std::result::Result<(), LayerError> {
    let root = open_root(&layer.directory.path().join("diff"))?;
    let mut copied: BTreeMap<&[u8], &[u8]> = BTreeMap::new();
    for link in &layer.open.links {
        let failed = |error: Errno| -> LayerError {
            StoreError::new(format!("create the entry {:?}", link.entry), error.into()).into()
        };
        if let Some(first) = copied.get(link.target.as_slice()) {
            hard_link(&root, first, &link.destination).map_err(failed)?;
            continue;
        }
        let found = below.iter().find_map(|root| lookup(root, &link.target));
        let Some(Lookup::Found(file, stat)) = found else {
            return Err(missing(link));
        };
        copy(&file, &stat, &root, &link.destination).map_err(failed)?;
        copied.insert(&link.target, &link.destination);
    }
    for path in &layer.open.implied {
        // It may have been replaced by something else since.
        let Ok(directory) = open_real(&root, path, DIRECTORY) else {
            continue;
        };
        let found = below.iter().find_map(|root| lookup(root, path));
        if let Some(Lookup::Found(same, stat)) = found
            && FileType::from_raw_mode(stat.st_mode).is_dir()
        {
            copy_attributes(&same, &stat, &directory)
                .map_err(|error| StoreError::new("complete a directory", error.into()))?;
        }
    }
    Ok(())
}

fn missing(link: &UnresolvedLink) -> LayerError {
    let target = String::from_utf8_lossy(&link.target);
    LayerError::Entry {
        entry: link.entry.clone(),
        why: format!(
            "it is a hard link to {target:?}, which exists neither in this layer nor in a lower one"
        ),
    }
}

/// Opens the roots of the visible lower layers, topmost first.
fn open_below(
    store: &Store,
    staged: &BTreeMap<&Digest, &StagedLayer>,
    layer: &StagedLayer,
) -> std::result::Result<Vec<OwnedFd>, StoreError> {
    let mut roots = Vec::new();
    let (mut next, mut hidden) = (layer.layer.parent.clone(), layer.layer.opaque_root);
    while let Some(chain_id) = next.filter(|_| !hidden) {
        let (path, below) = match staged.get(&chain_id) {
            Some(staged) => (staged.directory.path().join("diff"), staged.layer.clone()),
            None => match store.layer(&chain_id)? {
                Some(layer) => (store.diff_dir(&chain_id), layer),
                None => {
                    let gone = io::Error::new(io::ErrorKind::NotFound, "it no longer exists");
                    return Err(StoreError::new(format!("use the layer {chain_id}"), gone));
                }
            },
        };
        roots.push(open_root(&path)?);
        (next, hidden) = (below.parent, below.opaque_root);
    }
    Ok(roots)
}

fn open_root(path: &Path) -> std::result::Result<OwnedFd, StoreError> {
    let opened = openat(CWD, path, DIRECTORY | OFlags::CLOEXEC, Mode::empty());
    opened.map_err(|error| StoreError::at("open", path)(error.into()))
}

/// The result of looking up a path in one layer.
enum Lookup {
    Found(OwnedFd, Stat),
    /// The path is replaced or hidden, so the layers below do not matter.
    Hidden,
}

/// Returns `None` if the layer does not affect the path, so that the next lower layer decides.
fn lookup(root: &OwnedFd, path: &[u8]) -> Option<Lookup> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut here = root.try_clone().ok()?;
    let mut hidden = false;
    for part in path.split(|byte| *byte == b'/').filter(|p| !p.is_empty()) {
        hidden |= is_opaque(&here);
        match openat(&here, part, flags, Mode::empty()) {
            Ok(next) => here = next,
            Err(Errno::NOENT) if !hidden => return None,
            Err(_) => return Some(Lookup::Hidden),
        }
    }
    let stat = rustix::fs::fstat(&here).ok()?;
    let is_whiteout = FileType::from_raw_mode(stat.st_mode).is_char_device() && stat.st_rdev == 0;
    Some(if is_whiteout {
        Lookup::Hidden
    } else {
        Lookup::Found(here, stat)
    })
}

/// Copies a file from a lower layer to `destination`, unless that already exists.
fn copy(file: &OwnedFd, stat: &Stat, root: &OwnedFd, destination: &[u8]) -> Result<()> {
    let (parent, name) = split(destination).ok_or(Errno::ISDIR)?;
    let parent = open_real(root, parent, DIRECTORY)?;
    let times = rustix::fs::fstat(&parent)?;
    let made = match FileType::from_raw_mode(stat.st_mode) {
        FileType::RegularFile => copy_content(file, &parent, name),
        FileType::Symlink => {
            let target = rustix::fs::readlinkat(file, c"", Vec::new())?;
            rustix::fs::symlinkat(target, &parent, name)
        }
        FileType::Directory => Err(Errno::ISDIR),
        kind => rustix::fs::mknodat(
            &parent,
            name,
            kind,
            Mode::from_raw_mode(0o600),
            stat.st_rdev,
        ),
    };
    match made {
        // A later entry of the tar has this name.
        Err(Errno::EXIST) => return Ok(()),
        made => made?,
    }
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    copy_attributes(file, stat, &openat(&parent, name, flags, Mode::empty())?)?;
    set_times(&parent, &times)
}

fn copy_content(file: &OwnedFd, parent: &OwnedFd, name: &[u8]) -> Result<()> {
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    let to = openat(parent, name, flags, Mode::from_raw_mode(0o600))?;
    let from = File::open(proc_path(file, b"")).map_err(errno)?;
    io::copy(&mut &from, &mut File::from(to)).map_err(errno)?;
    Ok(())
}

fn errno(error: io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(Errno::IO)
}

fn hard_link(root: &OwnedFd, first: &[u8], destination: &[u8]) -> Result<()> {
    let both = [first, destination].map(|path| split(path).ok_or(Errno::ISDIR));
    let [(from, first), (to, name)] = [both[0]?, both[1]?];
    let (from, to) = (
        open_real(root, from, DIRECTORY)?,
        open_real(root, to, DIRECTORY)?,
    );
    let times = rustix::fs::fstat(&to)?;
    match rustix::fs::linkat(&from, first, &to, name, AtFlags::empty()) {
        Err(Errno::EXIST) => Ok(()),
        linked => linked.and_then(|()| set_times(&to, &times)),
    }
}

/// Copies owner, mode, extended attributes and times, in an order in which no step undoes another.
fn copy_attributes(from: &OwnedFd, stat: &Stat, to: &OwnedFd) -> Result<()> {
    let (uid, gid) = (Uid::from_raw(stat.st_uid), Gid::from_raw(stat.st_gid));
    rustix::fs::chownat(to, c"", Some(uid), Some(gid), AtFlags::EMPTY_PATH)?;
    if !FileType::from_raw_mode(stat.st_mode).is_symlink() {
        let target = proc_path(to, b"");
        rustix::fs::chmod(&target, Mode::from_raw_mode(stat.st_mode & 0o7777))?;
        copy_xattrs(&proc_path(from, b""), &target)?;
    }
    set_times(to, stat)
}

fn copy_xattrs(from: &Path, to: &Path) -> Result<()> {
    let mut names = vec![0; MAX_XATTR];
    let length = match rustix::fs::listxattr(from, &mut names[..]) {
        Err(Errno::OPNOTSUPP) => return Ok(()),
        listed => listed?,
    };
    let mut value = vec![0; MAX_XATTR];
    for name in names[..length].split(|byte| *byte == 0) {
        if name.is_empty() || name.starts_with(OVERLAY_XATTRS) {
            continue;
        }
        let size = rustix::fs::getxattr(from, name, &mut value[..])?;
        match rustix::fs::setxattr(to, name, &value[..size], XattrFlags::empty()) {
            Err(Errno::OPNOTSUPP) => {}
            set => set?,
        }
    }
    Ok(())
}

fn set_times(of: &OwnedFd, stat: &Stat) -> Result<()> {
    let time = |seconds, nanoseconds| Timespec {
        tv_sec: seconds,
        tv_nsec: nanoseconds,
    };
    let times = Timestamps {
        last_access: time(stat.st_atime as _, stat.st_atime_nsec as _),
        last_modification: time(stat.st_mtime as _, stat.st_mtime_nsec as _),
    };
    rustix::fs::utimensat(of, c"", &times, AtFlags::EMPTY_PATH)
}
