//! Unpacks a layer's tar into a directory that overlayfs can use as a lower directory.
//!
//! - A path is resolved as if the directory were `/` ([`rooted::enter`]). No link in the tar can lead outside of it,
//!   and `/var/run -> /run` resolves as it will in the container.
//! - Whiteouts become what overlayfs understands: `.wh.x` a character device 0/0 named `x`, `.wh..wh..opq` the
//!   attribute `trusted.overlay.opaque` of its directory (the format is in the OCI image specification, "Layer").
//! - A directory's attributes are set after all of its entries exist, because creating them changes its time.
//! - What a layer inherits from lower layers is left unresolved: see [`Unresolved`].

mod apply;
pub(crate) mod whiteout;

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;

use rustix::fd::OwnedFd;
use rustix::fs::{AtFlags, CWD, Mode, OFlags, Timespec, Timestamps};

use crate::digest::{Digest, Hasher};
use crate::error::{LayerError, StoreError};
use crate::tarball::{Entry, EntryKind, TarReader};

/// The result of unpacking a tar.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unpacked {
    /// The digest of the tar, uncompressed.
    pub(crate) diff_id: Digest,
    /// The size of the uncompressed tar in bytes.
    pub(crate) tar_size: u64,
    /// The size of the files in bytes, as `image ls` counts it.
    pub(crate) size: u64,
    /// Whether the layer hides everything below it.
    pub(crate) opaque_root: bool,
    pub(crate) open: Unresolved,
}

/// The parts of a layer that depend on lower layers, which may still be downloading while this one is unpacked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Unresolved {
    /// Directories without their own entry, which inherit their metadata from below. Parents come first.
    pub(crate) implied: BTreeSet<Vec<u8>>,
    /// Hard links to files that this layer does not have.
    pub(crate) links: Vec<UnresolvedLink>,
}

/// A hard link whose target must be in a lower layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnresolvedLink {
    /// The name in the tar.
    pub(crate) entry: String,
    /// The path at which to create the link.
    pub(crate) destination: Vec<u8>,
    /// A path without `..`, which may lead through links.
    pub(crate) target: Vec<u8>,
}

/// Unpacks `tar` into the empty directory `target`, and reads it to its end.
pub(crate) fn unpack(tar: impl Read, target: &Path) -> Result<Unpacked, LayerError> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let root = rustix::fs::openat(CWD, target, flags, Mode::empty());
    let root = root.map_err(|error| StoreError::at("open", target)(error.into()))?;
    let mut unpacker = Unpacker {
        root,
        parent: None,
        directories: Vec::new(),
        size: 0,
        opaque_root: false,
        open: Unresolved {
            // The root is implied until the tar has an entry for it.
            implied: BTreeSet::from([Vec::new()]),
            links: Vec::new(),
        },
    };
    let mut tar = Measured::tar(tar);
    while let Some(entry) = tar.next_entry().map_err(corrupt)? {
        unpacker.apply(&entry, &mut tar)?;
    }
    unpacker.finish()?;
    Ok(Unpacked {
        opaque_root: unpacker.opaque_root,
        open: unpacker.open,
        ..tar.into_inner().finish(unpacker.size)?
    })
}

/// Computes the result of [`unpack`] for the tar of an overlay's writable layer, which leaves nothing unresolved.
pub(crate) fn measure(tar: impl Read) -> Result<Unpacked, LayerError> {
    let (mut tar, mut size) = (Measured::tar(tar), 0);
    while let Some(entry) = tar.next_entry().map_err(corrupt)? {
        size += match entry.kind {
            EntryKind::File => entry.size,
            EntryKind::Symlink => entry.link.len() as u64,
            _ => 0,
        };
    }
    tar.into_inner().finish(size)
}

pub(crate) fn corrupt(error: io::Error) -> LayerError {
    LayerError::Corrupt(error.to_string())
}

/// Counts and hashes the bytes that are read through it.
struct Measured<R> {
    inner: R,
    hasher: Hasher,
    size: u64,
}

impl<R: Read> Measured<R> {
    fn tar(inner: R) -> TarReader<Self> {
        TarReader::new(Measured {
            inner,
            hasher: Hasher::default(),
            size: 0,
        })
    }

    /// `size` is the total size of the tar's files.
    fn finish(mut self, size: u64) -> Result<Unpacked, LayerError> {
        // The digest covers the whole stream, including the padding of the last record.
        io::copy(&mut self, &mut io::sink()).map_err(corrupt)?;
        Ok(Unpacked {
            diff_id: self.hasher.finish(),
            tar_size: self.size,
            size,
            opaque_root: false,
            open: Unresolved::default(),
        })
    }
}

impl<R: Read> Read for Measured<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.hasher.update(&buffer[..count]);
        self.size += count as u64;
        Ok(count)
    }
}

struct Unpacker {
    root: OwnedFd,
    /// The previous entry's directory and its name in the tar, cached because tars are grouped by directory.
    parent: Option<(Vec<u8>, rooted::Directory)>,
    /// Directories and the times that they get at the end.
    directories: Vec<(Vec<u8>, Timestamps)>,
    size: u64,
    opaque_root: bool,
    open: Unresolved,
}

impl Unpacker {
    fn apply(&mut self, entry: &Entry, data: &mut impl Read) -> Result<(), LayerError> {
        let fail = apply::Failure::of(entry);
        let path =
            rooted::clean(&entry.name).ok_or_else(|| fail.escapes("its name has too many `..`"))?;
        let Some((parent, name)) = rooted::split(&path) else {
            if entry.kind != EntryKind::Directory {
                return Err(fail.entry("the root of the file system must be a directory"));
            }
            return self.apply_root(entry, &fail);
        };
        let parent = self.open_parent(parent, &fail)?;
        if let Some(hidden) = name.strip_prefix(whiteout::PREFIX) {
            return self.whiteout(&parent, hidden, entry, &fail);
        }
        let replaced = self.remove_existing(&parent.fd, name, entry.kind, &fail)?;
        let destination = parent.join(name);
        apply::create(self, &parent.fd, &destination, name, entry, data, &fail)?;
        if replaced == whiteout::Replaced::Whiteout && entry.kind == EntryKind::Directory {
            whiteout::make_opaque(&rooted::proc_path(&parent.fd, name))
                .map_err(|e| fail.errno(e))?;
        }
        apply::set_attributes(self, &parent.fd, destination, name, entry, &fail)
    }

    /// Applies the entry `./`.
    fn apply_root(&mut self, entry: &Entry, fail: &apply::Failure<'_>) -> Result<(), LayerError> {
        let root = self
            .root
            .try_clone()
            .map_err(|error| StoreError::new("open the layer", error))?;
        apply::set_attributes(self, &root, Vec::new(), b".", entry, fail)
    }

    /// Sets the times of directories. The order does not matter, because nothing changes any more.
    fn finish(&mut self) -> Result<(), LayerError> {
        apply::link_to_later_entries(self)?;
        for (path, times) in std::mem::take(&mut self.directories) {
            match rooted::open_real(&self.root, &path, OFlags::RDONLY | OFlags::DIRECTORY) {
                Ok(directory) => {
                    rustix::fs::futimens(&directory, &times).map_err(|error| {
                        StoreError::new("set the time of a directory", error.into())
                    })?;
                }
                // A later entry replaced the directory.
                Err(
                    rustix::io::Errno::NOENT | rustix::io::Errno::NOTDIR | rustix::io::Errno::LOOP,
                ) => {}
                Err(error) => return Err(StoreError::new("open a directory", error.into()).into()),
            }
        }
        Ok(())
    }

    /// Opens an entry's parent directory, creating it if necessary.
    fn open_parent(
        &mut self,
        parent: &[u8],
        fail: &apply::Failure<'_>,
    ) -> Result<rooted::Directory, LayerError> {
        if self.parent.as_ref().is_none_or(|(path, _)| path != parent) {
            let implied = &mut self.open.implied;
            let make = |here: &OwnedFd, name: &[u8], path: &[u8]| {
                apply::make_implied(here, name)?;
                implied.insert(path.to_vec());
                Ok(())
            };
            let directory = match rooted::enter(&self.root, parent, make) {
                Err(rustix::io::Errno::NOTDIR) if self.unhide(parent, fail)? => {
                    return self.open_parent(parent, fail);
                }
                entered => entered.map_err(|error| fail.errno(error))?,
            };
            self.parent = Some((parent.to_vec(), directory));
        }
        let (_, directory) = self.parent.as_ref().expect("it was set above");
        let fd = directory
            .fd
            .try_clone()
            .map_err(|error| StoreError::new("open a directory", error))?;
        Ok(rooted::Directory {
            path: directory.path.clone(),
            fd,
        })
    }

    /// Some builders white out a directory and then add files to it, without an entry for the new directory. Turns the
    /// first whiteout in `path` into a directory, and returns false if there is none.
    fn unhide(&mut self, path: &[u8], fail: &apply::Failure<'_>) -> Result<bool, LayerError> {
        let ends = path.iter().enumerate().filter(|(_, byte)| **byte == b'/');
        let ends: Vec<usize> = ends.map(|(at, _)| at).chain([path.len()]).collect();
        for end in ends {
            let Some((above, name)) = rooted::split(&path[..end]) else {
                continue;
            };
            let nothing = |_: &OwnedFd, _: &[u8], _: &[u8]| Err(rustix::io::Errno::NOENT);
            let Ok(above) = rooted::enter(&self.root, above, nothing) else {
                return Ok(false);
            };
            if whiteout::is_whiteout(&above.fd, name) {
                let made = rustix::fs::unlinkat(&above.fd, name, AtFlags::empty())
                    .and_then(|()| apply::make_implied(&above.fd, name))
                    .and_then(|()| whiteout::make_opaque(&rooted::proc_path(&above.fd, name)));
                made.map_err(|error| fail.errno(error))?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes an earlier entry of the same layer at this path. Directories are merged.
    fn remove_existing(
        &mut self,
        parent: &OwnedFd,
        name: &[u8],
        kind: EntryKind,
        fail: &apply::Failure<'_>,
    ) -> Result<whiteout::Replaced, LayerError> {
        let stat = match rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(rustix::io::Errno::NOENT) => return Ok(whiteout::Replaced::Nothing),
            stat => stat.map_err(|error| fail.errno(error))?,
        };
        let file_type = rustix::fs::FileType::from_raw_mode(stat.st_mode);
        if file_type.is_dir() && kind == EntryKind::Directory {
            return Ok(whiteout::Replaced::Something);
        }
        let was_whiteout = whiteout::is_whiteout(parent, name);
        self.parent = None;
        let removed = if file_type.is_dir() {
            rooted::remove_tree(&rooted::proc_path(parent, name))
        } else {
            rustix::fs::unlinkat(parent, name, AtFlags::empty()).map_err(io::Error::from)
        };
        removed.map_err(|error| StoreError::new("replace an entry", error))?;
        Ok(if was_whiteout {
            whiteout::Replaced::Whiteout
        } else {
            whiteout::Replaced::Something
        })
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
