//! A finished build step's writable layer becomes an image layer itself, so it must match its tar. Files that were
//! created only as mount points are therefore removed, not just omitted.

use super::changes::{Layers, is_opaque, is_untouched, look_up};
use super::pack::{Member, Tar};
use super::walk::Node;
use crate::paths::MOUNT_POINTS;
use crate::volumes::KEPT_ATTRIBUTES;
use rustix::fs::{AtFlags, FileType};
use rustix::io::Errno;
use sandbox::Owners;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::Metadata;
use std::io::{self, Read};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// A path without symlinks, and its metadata in the layers.
pub(crate) type ResolvedPath = (Vec<u8>, Option<Metadata>);

/// Removes the engine's mount points and those for `targets` from `upper`, and returns a tar of the rest. Reads fail
/// once `is_wanted` returns false. The tar does not borrow the paths.
pub(crate) fn of_step<F: Fn() -> bool>(
    upper: &Path,
    lower: &[PathBuf],
    targets: &[&Path],
    is_wanted: F,
) -> io::Result<impl Read + use<F>> {
    let root = Node::of_host(upper)?;
    let mut suspects = BTreeMap::new();
    for target in MOUNT_POINTS
        .iter()
        .map(Path::new)
        .chain(targets.iter().copied())
    {
        suspects.extend(resolve(lower, target.as_os_str().as_bytes())?);
    }
    // Visit a directory's content before the directory.
    for (path, before) in suspects.iter().rev() {
        remove_stub(&root, path, before.as_ref())?;
    }
    let layers = Layers {
        upper: upper.to_owned(),
        lower: lower.to_vec(),
        hidden: Vec::new(),
    };
    let members = layers.members()?.map(move |member| {
        if let Ok(Member::File(path, node)) = &member
            && node.kind() == FileType::Socket
        {
            unlink(&root, path, AtFlags::empty())?;
        }
        member
    });
    let tar = Tar::new(members, Owners::default(), &KEPT_ATTRIBUTES);
    Ok(CancellableReader { tar, is_wanted })
}

struct CancellableReader<F> {
    tar: Tar,
    is_wanted: F,
}

impl<F: Fn() -> bool> Read for CancellableReader<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match (self.is_wanted)() {
            true => self.tar.read(buffer),
            false => Err(io::Error::other("the step was cancelled")),
        }
    }
}

/// Removes the file at `path` unless the step modified it.
fn remove_stub(root: &Node, path: &[u8], before: Option<&Metadata>) -> io::Result<()> {
    let node = match rooted::open_real(&root.fd, path, Node::FLAGS) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Ok(()),
        fd => Node::new(fd?)?,
    };
    let is_stub = match (node.kind(), before) {
        (FileType::RegularFile, None) => node.size() == 0,
        (FileType::Directory, None) => node.stat.st_uid == 0 && node.stat.st_mode & 0o777 == 0o755,
        (FileType::Directory, Some(_)) => is_untouched(&node, before) && !hides(root, path)?,
        _ => false,
    };
    let flags = match node.kind() {
        _ if !is_stub => return Ok(()),
        FileType::Directory => AtFlags::REMOVEDIR,
        _ => AtFlags::empty(),
    };
    match unlink(root, path, flags) {
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(()),
        removed => Ok(removed?),
    }
}

/// Whether this directory, or one above it, was recreated.
fn hides(root: &Node, mut path: &[u8]) -> io::Result<bool> {
    while let Some((above, _)) = rooted::split(path) {
        let directory = rooted::open_real(&root.fd, path, Node::FLAGS)?;
        if is_opaque(&rooted::proc_path(&directory, b"")) {
            return Ok(true);
        }
        path = above;
    }
    Ok(false)
}

fn unlink(root: &Node, path: &[u8], flags: AtFlags) -> rustix::io::Result<()> {
    let (above, name) = rooted::split(path).ok_or(Errno::BUSY)?;
    rustix::fs::unlinkat(
        rooted::open_real(&root.fd, above, rooted::DIRECTORY)?,
        name,
        flags,
    )
}

/// Resolves `path` in unmounted layers. Returns each component from the root, including missing ones.
pub(crate) fn resolve(lower: &[PathBuf], path: &[u8]) -> io::Result<Vec<ResolvedPath>> {
    let parts = |path: &[u8]| -> Vec<Vec<u8>> {
        path.rsplit(|byte| *byte == b'/')
            .map(<[u8]>::to_vec)
            .collect()
    };
    let (mut left, mut links) = (parts(path), 0);
    let mut stack: Vec<(ResolvedPath, Vec<PathBuf>)> = Vec::new();
    while let Some(name) = left.pop() {
        if name == b".." {
            stack.pop();
        }
        if matches!(name.as_slice(), b"" | b"." | b"..") {
            continue;
        }
        let (here, directories) = match stack.last() {
            Some(((path, _), directories)) => (path.as_slice(), directories.as_slice()),
            None => (&b""[..], lower),
        };
        let (found, below) = look_up(directories, &name)?;
        if !found.as_ref().is_some_and(Metadata::is_symlink) {
            stack.push(((rooted::join(here, &name), found), below));
            continue;
        }
        links += 1;
        let read = |directory: &PathBuf| directory.join(OsStr::from_bytes(&name)).read_link().ok();
        let target = directories.iter().find_map(read);
        let target = target
            .filter(|_| links <= rooted::MAX_LINKS)
            .ok_or(Errno::LOOP)?;
        if target.is_absolute() {
            stack.clear();
        }
        left.extend(parts(&target.into_os_string().into_vec()));
    }
    Ok(stack.into_iter().map(|(stop, _)| stop).collect())
}
