//! Removes untrusted directory trees. All recursive deletion uses this module.
//!
//! The standard library's version descends into mounts, where it would delete a network share or a host directory.
//! It also recurses for each level, and a command can nest enough directories to overflow a thread's stack.

use std::ffi::{CString, OsStr};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use platform::open_on_same_mount;
use rustix::fs::{AtFlags, Dev, Dir, Mode, OFlags, fstat, unlinkat};
use rustix::io::{Errno, Result};

const OPEN: OFlags = OFlags::DIRECTORY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// An ancestor of the directory being emptied. It is not kept open, because file descriptors would run out.
struct Ancestor {
    identity: (Dev, u64),
    /// The subdirectory that was entered.
    entered: CString,
    /// The subdirectories that remain to be removed.
    left: Vec<CString>,
}

/// Removes `path` recursively, at any depth. Never follows symlinks or enters mounts, even one on `path` itself: it
/// stops there with an error that names the mount point. This function blocks.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let (parent, name) = parent_and_name(path)?;
    let mut current = match open_on_same_mount(&parent, &name, OPEN) {
        Err(Errno::NOTDIR | Errno::LOOP) => return std::fs::remove_file(path),
        Err(Errno::XDEV) => return Err(mounted(path)),
        opened => opened?,
    };
    let (mut left, mut stack) = (remove_files(&current)?, Vec::<Ancestor>::new());
    loop {
        if let Some(entered) = left.pop() {
            let below = match open_on_same_mount(&current, &entered, OPEN) {
                Err(Errno::NOENT) => continue,
                Err(Errno::XDEV) => {
                    let names = stack
                        .iter()
                        .map(|ancestor| &ancestor.entered)
                        .chain([&entered]);
                    let mut point = path.to_owned();
                    point.extend(names.map(|name| OsStr::from_bytes(name.to_bytes())));
                    return Err(mounted(&point));
                }
                opened => opened?,
            };
            stack.push(Ancestor {
                identity: identity(&current)?,
                entered,
                left,
            });
            (left, current) = (remove_files(&below)?, below);
        } else if let Some(ancestor) = stack.pop() {
            (left, current) = (ancestor.left, open_on_same_mount(&current, c"..", OPEN)?);
            if identity(&current)? != ancestor.identity {
                return Err(io::Error::other("a directory was moved during its removal"));
            }
            match unlinkat(&current, &ancestor.entered, AtFlags::REMOVEDIR) {
                Err(Errno::NOENT) => {}
                removed => removed?,
            }
        } else {
            return Ok(unlinkat(&parent, &name, AtFlags::REMOVEDIR)?);
        }
    }
}

/// Whether `path` is a mount point. The mounted filesystem is not accessed, so the result is correct and immediate
/// even if its server fails or hangs.
#[cfg(target_os = "linux")]
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    let (parent, name) = parent_and_name(path)?;
    match open_on_same_mount(&parent, &name, OFlags::PATH | crate::STEP) {
        Ok(_) | Err(Errno::NOENT) => Ok(false),
        Err(Errno::XDEV) => Ok(true),
        Err(errno) => Err(errno.into()),
    }
}

fn parent_and_name(path: &Path) -> io::Result<(OwnedFd, CString)> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    let flags = crate::DIRECTORY | OFlags::CLOEXEC;
    let parent = rustix::fs::open(parent.unwrap_or(Path::new(".")), flags, Mode::empty())?;
    Ok((parent, CString::new(name.as_bytes())?))
}

fn mounted(point: &Path) -> io::Error {
    let text = format!(
        "{} is a mount point, so its contents were not deleted: unmount it",
        point.display()
    );
    io::Error::new(io::ErrorKind::ResourceBusy, text)
}

fn identity(directory: &OwnedFd) -> Result<(Dev, u64)> {
    fstat(directory).map(|stat| (stat.st_dev, stat.st_ino))
}

/// Removes everything except subdirectories, and returns their names.
fn remove_files(directory: &OwnedFd) -> Result<Vec<CString>> {
    let mut directories = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        match platform::remove_file(directory, name) {
            Err(Errno::ISDIR) => directories.push(name.to_owned()),
            Err(Errno::NOENT) => {}
            removed => removed?,
        }
    }
    Ok(directories)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_deep_tree_is_removed_without_following_symlinks() {
        let temp = tempfile::tempdir().unwrap();
        let (tree, other) = (temp.path().join("tree"), temp.path().join("other"));
        std::fs::create_dir_all(other.join("kept")).unwrap();
        std::fs::create_dir_all(tree.join("beside/below")).unwrap();
        std::fs::write(tree.join("beside/file"), "").unwrap();
        let mut current = rustix::fs::open(&tree, OPEN, Mode::empty()).unwrap();
        for _ in 0..3000 {
            rustix::fs::mkdirat(&current, "d", Mode::RWXU).unwrap();
            current = rustix::fs::openat(&current, "d", OPEN, Mode::empty()).unwrap();
        }
        rustix::fs::symlinkat(&other, current, "link").unwrap();
        std::thread::scope(|scope| {
            let small = std::thread::Builder::new().stack_size(64 << 10);
            small
                .spawn_scoped(scope, || remove_tree(&tree).unwrap())
                .unwrap();
        });
        std::os::unix::fs::symlink(&other, &tree).unwrap();
        remove_tree(&tree).unwrap();
        assert_eq!(
            remove_tree(&tree).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
        assert!(other.join("kept").try_exists().unwrap());
    }
}
