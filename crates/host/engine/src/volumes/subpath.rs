//! Volume subpaths. A subpath is mounted by descriptor at a temporary path while its container is starting, so that a
//! process that writes to the volume cannot swap it for a symlink.

use super::{Volume, copy};
use crate::paths::Paths;
use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, UnmountFlags};
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::{Path, PathBuf};

/// Opens `subpath` of `root`. Fails with EXDEV if it leads outside.
fn open(root: &Path, subpath: &str, flags: OFlags) -> rustix::io::Result<OwnedFd> {
    let root = rustix::fs::open(root, rooted::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let subpath = subpath.trim_start_matches('/');
    rooted::open(&root, subpath, flags, rooted::Links::Beneath)
}

/// Creates the directory `subpath` of `root` with its parents, unless something has that path.
pub(crate) fn create(root: &Path, subpath: &str) -> io::Result<()> {
    if open(root, subpath, OFlags::PATH).err() != Some(Errno::NOENT) {
        return Ok(());
    }
    let root = rustix::fs::open(root, rooted::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    rooted::enter(&root, subpath.as_bytes(), |parent, name, _| {
        let mode = Mode::from_raw_mode(0o755);
        match rustix::fs::mkdirat(parent, name, mode) {
            Err(Errno::EXIST) => return Ok(()),
            made => made?,
        }
        // The mode is set again, because the daemon's umask has cleared some bits.
        let flags = copy::LIST | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        rustix::fs::fchmod(rustix::fs::openat(parent, name, flags, mode)?, mode)
    })?;
    Ok(())
}

/// Copies the image's directory at `target` into `subpath` of the volume, if that is an empty directory. A failed copy
/// is removed, unless others may have written there: running containers, or hosts that share the volume's device.
pub(super) fn fill(
    volume: &Volume,
    subpath: &str,
    in_use: bool,
    lower: &[PathBuf],
    target: &Path,
    paths: &Paths,
) -> io::Result<()> {
    let part = match open(&volume.mountpoint, subpath, copy::LIST) {
        // The subpath is a file, or it is invalid, which the container's start reports.
        Err(Errno::NOTDIR | Errno::NOENT | Errno::XDEV | Errno::LOOP) => return Ok(()),
        opened => opened?,
    };
    let path = rooted::proc_path(&part, b"");
    if lower.is_empty() || std::fs::read_dir(&path)?.next().is_some() {
        return Ok(());
    }
    let mount_point = paths.mounts().join(crate::create::new_id()?);
    std::fs::create_dir(&mount_point)?;
    let image = copy::merged(lower, &mount_point, &paths.empty());
    std::fs::remove_dir(&mount_point)?;
    let image = image?;
    let Some(source) = source_with_files(&image, target)? else {
        return Ok(());
    };
    let is_shared =
        in_use || !volume.options.is_empty() || rooted::is_mount_point(&volume.mountpoint)?;
    let copied = copy::directory(source.as_fd(), part.as_fd());
    if copied.is_err() && !is_shared {
        super::store::clear(&path)?;
    }
    copied
}

/// The image's directory at `target`, unless it is empty: a copy would then only replace the subpath's owner and mode.
fn source_with_files(image: &OwnedFd, target: &Path) -> io::Result<Option<OwnedFd>> {
    let Some(source) = copy::source(image, target)? else {
        return Ok(None);
    };
    let path = rooted::proc_path(&source, b"");
    let has_files = std::fs::read_dir(path)?.next().is_some();
    Ok(has_files.then_some(source))
}

/// Creates `at` and mounts `subpath` of `root` on it. Symlinks cannot escape. `what` names the root in an error.
pub(crate) fn mount(what: &str, root: &Path, subpath: &str, at: &Path) -> io::Result<()> {
    let part = open(root, subpath, OFlags::PATH).map_err(|errno| {
        let through = match rooted::clean(subpath.as_bytes()) {
            Some(_) => "a symbolic link",
            None => "'..'",
        };
        match errno {
            Errno::XDEV => io::Error::other(format!(
                "the path leads out of the {what} through {through}: name a path inside it"
            )),
            errno => errno.into(),
        }
    })?;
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

/// Unmounts a temporary mount. Only the mount point itself is removed, never what is in it.
fn remove_mount(path: &Path) -> io::Result<()> {
    match rustix::mount::unmount(path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
        Ok(()) | Err(Errno::INVAL) => {}
        Err(errno) => return Err(errno.into()),
    }
    match std::fs::remove_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => std::fs::remove_file(path),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_directory_of_the_image_is_not_copied() {
        let scratch = tempfile::tempdir().unwrap();
        std::fs::create_dir(scratch.path().join("data")).unwrap();
        let image = rustix::fs::open(scratch.path(), copy::LIST, Mode::empty()).unwrap();
        let source = || source_with_files(&image, Path::new("/data")).unwrap();
        assert!(source().is_none());
        std::fs::write(scratch.path().join("data/file"), "").unwrap();
        assert!(source().is_some());
    }
}
