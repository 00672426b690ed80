//! Volume subpaths. A subpath is mounted by descriptor at a temporary path while its container is starting, so that a
//! process that writes to the volume cannot swap it for a symlink.

use rustix::fs::{CWD, Mode, OFlags};
use rustix::mount::{MoveMountFlags, OpenTreeFlags, UnmountFlags};
use std::io;
use std::path::Path;

/// Creates `at` and mounts `subpath` of the volume on it. Symlinks cannot escape the volume.
pub(crate) fn mount(volume: &Path, subpath: &str, at: &Path) -> io::Result<()> {
    let flags = OFlags::PATH | OFlags::CLOEXEC;
    let root = rustix::fs::open(volume, flags | OFlags::DIRECTORY, Mode::empty())?;
    let subpath = subpath.trim_start_matches('/');
    let part = rooted::open(&root, subpath, flags, rooted::Links::Beneath)?;
    let stat = rustix::fs::fstat(&part)?;
    let directory = rustix::fs::FileType::from_raw_mode(stat.st_mode).is_dir();
    if directory {
        std::fs::create_dir(at)?;
    } else {
        std::fs::File::create_new(at)?;
    }
    let clone = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_EMPTY_PATH
        | OpenTreeFlags::AT_RECURSIVE;
    let tree = rustix::mount::open_tree(&part, "", clone)?;
    let empty_path = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
    rustix::mount::move_mount(&tree, "", CWD, at, empty_path)?;
    Ok(())
}

/// Removes a container's temporary mounts.
pub(super) fn unmount(mounts: &Path, container: &str) -> io::Result<()> {
    for entry in std::fs::read_dir(mounts)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(container) {
            remove_mount(&entry.path())?;
        }
    }
    Ok(())
}

/// Removes the temporary mounts that earlier daemons left.
pub(super) fn clear(mounts: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(mounts)? {
        remove_mount(&entry?.path())?;
    }
    Ok(())
}

/// Only the mount point itself is removed, never what is in it.
fn remove_mount(path: &Path) -> io::Result<()> {
    match rustix::mount::unmount(path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
        Ok(()) | Err(rustix::io::Errno::INVAL) => {}
        Err(errno) => return Err(errno.into()),
    }
    match std::fs::remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => std::fs::remove_file(path),
        other => other,
    }
}
