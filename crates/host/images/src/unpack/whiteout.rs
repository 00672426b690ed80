//! Whiteouts: how a layer marks files of lower layers as deleted.

use std::path::Path;

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{AtFlags, FileType, Gid, Mode, Uid, XattrFlags};
use rustix::io::{Errno, Result};

use super::{Unpacker, apply};
use crate::error::LayerError;
use crate::tarball::Entry;
use rooted::Directory;

/// The prefix of a whiteout's name.
pub(super) const PREFIX: &[u8] = b".wh.";
/// What follows the prefix in an opaque whiteout, which hides the whole directory's lower contents.
const OPAQUE: &[u8] = b".wh..opq";
/// What follows the prefix in the names of other aufs metadata files.
const META: &[u8] = b".wh.";

/// The attribute that marks a directory as opaque for overlayfs.
const OPAQUE_XATTR: &str = "trusted.overlay.opaque";

/// What an entry replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Replaced {
    Nothing,
    Whiteout,
    Something,
}

impl Unpacker {
    /// Applies the entry `.wh.<hidden>` in `parent`.
    pub(super) fn whiteout(
        &mut self,
        parent: &Directory,
        hidden: &[u8],
        entry: &Entry,
        fail: &apply::Failure<'_>,
    ) -> std::result::Result<(), LayerError> {
        if hidden == OPAQUE {
            self.opaque_root |= parent.path.is_empty();
            return make_opaque(&rooted::proc_path(&parent.fd, b"."))
                .map_err(|error| fail.errno(error));
        }
        if hidden.starts_with(META) {
            return Ok(());
        }
        if matches!(hidden, b"" | b"." | b"..") {
            return Err(fail.escapes("a whiteout must name an entry of its own directory"));
        }
        hide(&parent.fd, hidden, entry).map_err(|error| fail.errno(error))
    }
}

/// Whiteouts apply only to lower layers, so this layer's own entry of that name stays (OCI image specification).
fn hide(parent: &OwnedFd, name: &[u8], entry: &Entry) -> Result<()> {
    match rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Ok(stat) if FileType::from_raw_mode(stat.st_mode).is_dir() => {
            make_opaque(&rooted::proc_path(parent, name))
        }
        Ok(_) => Ok(()),
        Err(Errno::NOENT) => {
            rustix::fs::mknodat(
                parent.as_fd(),
                name,
                FileType::CharacterDevice,
                Mode::empty(),
                0,
            )?;
            let owner = |id: u64| u32::try_from(id).unwrap_or(0);
            let (uid, gid) = (
                Uid::from_raw(owner(entry.uid)),
                Gid::from_raw(owner(entry.gid)),
            );
            rustix::fs::chownat(
                parent,
                name,
                Some(uid),
                Some(gid),
                AtFlags::SYMLINK_NOFOLLOW,
            )
        }
        Err(error) => Err(error),
    }
}

/// Whether the entry is a whiteout, which hides a file of the lower layers.
pub(crate) fn is_whiteout(parent: &OwnedFd, name: &[u8]) -> bool {
    rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|stat| {
        FileType::from_raw_mode(stat.st_mode).is_char_device() && stat.st_rdev == 0
    })
}

/// Whether the directory hides its contents in lower layers.
pub(crate) fn is_opaque(directory: &OwnedFd) -> bool {
    let mut value = [0; 1];
    let read = rustix::fs::getxattr(rooted::proc_path(directory, b""), OPAQUE_XATTR, &mut value);
    read == Ok(1) && value == *b"y"
}

/// Hides the directory's contents in lower layers.
pub(super) fn make_opaque(directory: &Path) -> Result<()> {
    rustix::fs::setxattr(directory, OPAQUE_XATTR, b"y", XattrFlags::empty())
}
