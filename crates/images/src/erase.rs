//! Removes trees that somebody else has filled.
//!
//! The standard library calls itself for each level, and a command can nest more directories than a thread's stack has room
//! for. That would end the daemon, and again at each start.

use std::ffi::CString;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, fstat, openat, unlinkat};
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

/// Removes `path` with all below it, however deep. No link is followed. Blocks.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    let mut here = match rustix::fs::open(path, OPEN, Mode::empty()) {
        Err(Errno::NOTDIR | Errno::LOOP) => return std::fs::remove_file(path),
        opened => opened?,
    };
    let (mut left, mut way) = (remove_files(&here)?, Vec::new());
    loop {
        if let Some(entered) = left.pop() {
            let below = match openat(&here, &entered, OPEN, Mode::empty()) {
                Err(Errno::NOENT) => continue,
                opened => opened?,
            };
            way.push(Above {
                identity: identity(&here)?,
                entered,
                left,
            });
            (left, here) = (remove_files(&below)?, below);
        } else if let Some(above) = way.pop() {
            (left, here) = (above.left, openat(&here, c"..", OPEN, Mode::empty())?);
            if identity(&here)? != above.identity {
                return Err(io::Error::other("a directory was moved during its removal"));
            }
            match unlinkat(&here, &above.entered, AtFlags::REMOVEDIR) {
                Err(Errno::NOENT) => {}
                removed => removed?,
            }
        } else {
            return std::fs::remove_dir(path);
        }
    }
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
            here = openat(&here, "d", OPEN, Mode::empty()).unwrap();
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
