//! Removes trees that somebody else has filled. All recursive deletion goes through here.
//!
//! The standard library's goes into mounts, where it deletes what is not ours: a network share, a directory of the host. It also
//! calls itself for each level, and a command can nest more directories than a thread's stack has room for.

use std::ffi::{CStr, CString, OsStr};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, ResolveFlags, fstat, openat2, unlinkat};
use rustix::io::{Errno, Result};

const OPEN: OFlags = OFlags::DIRECTORY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// A directory above the one that is being emptied. It is not kept open: descriptors would run out too.
struct Above {
    identity: (u64, u64),
    /// Where the way goes down.
    entered: CString,
    /// Its other directories.
    left: Vec<CString>,
}

/// Removes `path` with all below it, however deep. No link is followed and no mount is entered, also not one on `path` itself:
/// the removal ends there with an error that names it. Blocks.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let (parent, name) = parent_and_name(path)?;
    let mut here = match open_on_same_mount(&parent, &name, OPEN) {
        Err(Errno::NOTDIR | Errno::LOOP) => return std::fs::remove_file(path),
        Err(Errno::XDEV) => return Err(mounted(path)),
        opened => opened?,
    };
    let (mut left, mut way) = (remove_files(&here)?, Vec::<Above>::new());
    loop {
        if let Some(entered) = left.pop() {
            let below = match open_on_same_mount(&here, &entered, OPEN) {
                Err(Errno::NOENT) => continue,
                Err(Errno::XDEV) => {
                    let names = way.iter().map(|above| &above.entered).chain([&entered]);
                    let mut point = path.to_owned();
                    point.extend(names.map(|name| OsStr::from_bytes(name.to_bytes())));
                    return Err(mounted(&point));
                }
                opened => opened?,
            };
            way.push(Above {
                identity: identity(&here)?,
                entered,
                left,
            });
            (left, here) = (remove_files(&below)?, below);
        } else if let Some(above) = way.pop() {
            (left, here) = (above.left, open_on_same_mount(&here, c"..", OPEN)?);
            if identity(&here)? != above.identity {
                return Err(io::Error::other("a directory was moved during its removal"));
            }
            match unlinkat(&here, &above.entered, AtFlags::REMOVEDIR) {
                Err(Errno::NOENT) => {}
                removed => removed?,
            }
        } else {
            return Ok(unlinkat(&parent, &name, AtFlags::REMOVEDIR)?);
        }
    }
}

/// Whether something is mounted on `path`. The mounted file system is not asked, so the answer is right, and comes at once, also
/// when its server fails or is silent.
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

/// EXDEV at a mount point. Device numbers would not tell: a bind mount has those of its source.
fn open_on_same_mount(directory: &OwnedFd, name: &CStr, flags: OFlags) -> Result<OwnedFd> {
    openat2(directory, name, flags, Mode::empty(), ResolveFlags::NO_XDEV)
}

fn mounted(point: &Path) -> io::Error {
    let text = format!(
        "{} is a mount point, and nothing in it is deleted: unmount it",
        point.display()
    );
    io::Error::new(io::ErrorKind::ResourceBusy, text)
}

fn identity(directory: &OwnedFd) -> Result<(u64, u64)> {
    fstat(directory).map(|stat| (stat.st_dev, stat.st_ino))
}

/// Gives the names of what stays: the directories.
fn remove_files(directory: &OwnedFd) -> Result<Vec<CString>> {
    let mut directories = Vec::new();
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        match unlinkat(directory, name, AtFlags::empty()) {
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
    fn a_tree_deeper_than_the_stack_goes_and_what_its_links_name_stays() {
        let place = tempfile::tempdir().unwrap();
        let (tree, other) = (place.path().join("tree"), place.path().join("other"));
        std::fs::create_dir_all(other.join("kept")).unwrap();
        std::fs::create_dir_all(tree.join("beside/below")).unwrap();
        std::fs::write(tree.join("beside/file"), "").unwrap();
        let mut here = rustix::fs::open(&tree, OPEN, Mode::empty()).unwrap();
        for _ in 0..3000 {
            rustix::fs::mkdirat(&here, "d", Mode::RWXU).unwrap();
            here = rustix::fs::openat(&here, "d", OPEN, Mode::empty()).unwrap();
        }
        rustix::fs::symlinkat(&other, here, "link").unwrap();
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
        assert!(other.join("kept").exists());
    }
}
