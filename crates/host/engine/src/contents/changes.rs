//! What a container has changed, read from its writable layer: the cost is that of the changes, not that of the image.

use super::pack::Member;
use super::walk::{Node, Walk};
use crate::paths::MOUNT_POINTS;
use rustix::fs::FileType;
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

/// The name prefix with which a layer marks a deleted file.
const WHITEOUT: &[u8] = b".wh.";

/// The paths that the engine adds to every container, plus `more`.
pub(super) fn engine_paths(more: &[&'static str]) -> Vec<&'static str> {
    [&[crate::create::IN_CONTAINER][..], &MOUNT_POINTS, more].concat()
}

/// A path that differs from the image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The path, without the leading slash.
    pub path: Vec<u8>,
    /// The kind of change.
    pub kind: ChangeKind,
}

/// How a path differs from the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// The path, or something below it, was modified.
    Changed,
    /// The path is not in the image.
    Added,
    /// The path is only in the image.
    Deleted,
}

/// A container's file system on disk.
pub(super) struct Layers {
    pub(super) upper: PathBuf,
    /// The image's layers, topmost first.
    pub(super) lower: Vec<PathBuf>,
    /// Paths that the container did not create. They and everything below them are ignored.
    pub(super) hidden: Vec<&'static str>,
}

/// A directory of the writable layer, with the image's directories at the same path.
struct Level {
    /// The layer directories that are merged into the image's directory, topmost first.
    lower: Vec<PathBuf>,
    /// Whether the lower directories are hidden.
    is_opaque: bool,
}

impl Layers {
    /// Lists the changes, each directory before its content. If a directory was removed and recreated, each of its
    /// former entries is listed as deleted.
    pub(super) fn changes(&self) -> io::Result<Vec<Change>> {
        let mut stack = vec![Level {
            lower: self.lower.clone(),
            is_opaque: false,
        }];
        let (mut changes, mut doubtful) = (Vec::new(), Vec::new());
        for step in Walk::below(&Node::of_host(&self.upper)?)? {
            let (path, node) = step?;
            if self.own().any(|own| as_path(&path).starts_with(own)) {
                continue;
            }
            stack.truncate(as_path(&path).components().count());
            let (Some(above), Some((_, name))) = (stack.last(), rooted::split(&path)) else {
                continue;
            };
            let (before, lower) = look_up(&above.lower, name)?;
            let is_whiteout = node.kind() == FileType::CharacterDevice && node.stat.st_rdev == 0;
            let kind = match (&before, is_whiteout) {
                (None, true) => continue,
                (None, false) => ChangeKind::Added,
                (Some(_), true) => ChangeKind::Deleted,
                (Some(_), false) => ChangeKind::Changed,
            };
            changes.push(Change {
                path: path.clone(),
                kind,
            });
            if node.kind().is_dir() {
                if self.own().any(|own| own.starts_with(as_path(&path)))
                    && is_untouched(&node, before.as_ref())
                {
                    doubtful.push(changes.len() - 1);
                }
                let is_opaque = above.is_opaque || is_opaque(&node.handle());
                if is_opaque {
                    changes.extend(gone(&path, &node, &lower)?);
                }
                stack.push(Level { lower, is_opaque });
            }
        }
        // A directory that exists only for the engine's files is not a change.
        for at in doubtful.into_iter().rev() {
            let next = changes.get(at + 1);
            if !next.is_some_and(|next| as_path(&next.path).starts_with(as_path(&changes[at].path)))
            {
                changes.remove(at);
            }
        }
        Ok(changes)
    }

    fn own(&self) -> impl Iterator<Item = &Path> {
        self.hidden.iter().map(Path::new)
    }

    /// The changes as the members of a layer's tar.
    pub(super) fn members(&self) -> io::Result<impl Iterator<Item = io::Result<Member>> + use<>> {
        let upper = Node::of_host(&self.upper)?;
        let changes = self.changes()?.into_iter();
        Ok(changes.filter_map(move |change| member(&upper, change).transpose()))
    }
}

fn member(upper: &Node, Change { path, kind }: Change) -> io::Result<Option<Member>> {
    let (above, name) = rooted::split(&path).unwrap_or_default();
    let refuse = |why| {
        Err(io::Error::other(format!(
            "/{} {why}",
            as_path(&path).display()
        )))
    };
    if name.starts_with(WHITEOUT) {
        return refuse(
            "cannot be in an image, where such a name means that a file is deleted: rename it",
        );
    }
    if kind == ChangeKind::Deleted {
        return Ok(Some(Member::Mark(rooted::join(
            above,
            &[WHITEOUT, name].concat(),
        ))));
    }
    let node = match rooted::open_real(&upper.fd, &path, Node::FLAGS) {
        // A container that is not paused may have removed the file.
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(None),
        fd => Node::new(fd?)?,
    };
    // Some kernels create these unless the mount forbids it, which the mounts of version 0.1.0 do not.
    let has = |key| rustix::fs::getxattr(node.handle(), key, &mut [0_u8; 0]).is_ok();
    if has("trusted.overlay.redirect") || has("trusted.overlay.metacopy") {
        return refuse(
            "only refers to a file of the image: use export and import for this container",
        );
    }
    Ok(Some(Member::File(path, node)))
}

/// Looks up `name` in the image's layer directories. For a directory, also returns the layer directories merged into
/// it. Layers never change and only real directories are entered, so using paths is safe here.
pub(super) fn look_up(
    directories: &[PathBuf],
    name: &[u8],
) -> io::Result<(Option<Metadata>, Vec<PathBuf>)> {
    let (mut top, mut merged) = (None, Vec::new());
    for directory in directories {
        let path = directory.join(as_path(name));
        let found = match path.symlink_metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            found => found?,
        };
        if found.file_type().is_char_device() && found.rdev() == 0 {
            break;
        }
        let covers = !found.is_dir() || is_opaque(&path);
        merged.extend(found.is_dir().then_some(path));
        top.get_or_insert(found);
        if covers {
            break;
        }
    }
    Ok((top, merged))
}

/// Lists as deleted the image's entries that are missing from a directory that the container recreated.
fn gone(path: &[u8], directory: &Node, lower: &[PathBuf]) -> io::Result<Vec<Change>> {
    let mut names = BTreeSet::new();
    for layer in lower {
        names.extend(Node::of_host(layer)?.names()?);
    }
    let mut gone = Vec::new();
    for name in names {
        if Node::at(&directory.fd, &name)?.is_none() && look_up(lower, &name)?.0.is_some() {
            gone.push(Change {
                path: rooted::join(path, &name),
                kind: ChangeKind::Deleted,
            });
        }
    }
    Ok(gone)
}

pub(super) fn is_untouched(directory: &Node, before: Option<&Metadata>) -> bool {
    let now = (
        directory.stat.st_mode,
        directory.stat.st_uid,
        directory.stat.st_gid,
    );
    before.is_none_or(|before| (before.mode(), before.uid(), before.gid()) == now)
}

pub(super) fn is_opaque(directory: &Path) -> bool {
    let mut value = [0; 1];
    rustix::fs::getxattr(directory, "trusted.overlay.opaque", &mut value) == Ok(1) && value == *b"y"
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}
