//! Resolves paths inside an untrusted root that may be changing: a layer, a volume or a container's filesystem.
//! Neither symlinks nor `..` can escape the root. The result is a file descriptor, never a host path, which could refer
//! to something else a moment later.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod erase;

#[cfg(target_os = "linux")]
pub use erase::is_mount_point;
pub use erase::remove_tree;
#[cfg(target_os = "linux")]
pub use platform::linux::{Links, open, proc_path};
pub use platform::{DIRECTORY, IS_PORTABLE, open_real};

use rustix::fd::{AsFd, OwnedFd};
use rustix::fs::{Mode, OFlags, openat, readlinkat};
use rustix::io::{Errno, Result};

/// The flags that open one path component.
const STEP: OFlags = OFlags::NOFOLLOW.union(OFlags::CLOEXEC);
/// The maximum number of symlinks followed in one path, as in the kernel.
pub const MAX_LINKS: usize = 40;
/// ext4, XFS and Btrfs, on which a write through a mapping to a clean page sets the file's change time.
const RELIABLE_TIMES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// Whether the change times below `root` show every change, once its pages have been written back.
pub fn has_reliable_times(root: impl AsFd) -> Result<bool> {
    Ok(RELIABLE_TIMES.contains(&(rustix::fs::fstatfs(root)?.f_type as u32)))
}

/// Removes a leading `/`, `.`, `..` and double slashes. The root is empty. Returns `None` if the path escapes the root.
pub fn clean(name: &[u8]) -> Option<Vec<u8>> {
    let mut parts: Vec<&[u8]> = Vec::new();
    for part in name.split(|byte| *byte == b'/') {
        match part {
            b"" | b"." => {}
            b".." => {
                parts.pop()?;
            }
            part => parts.push(part),
        }
    }
    Some(parts.join(&b'/'))
}

/// Splits a clean path into its directory (empty for the root) and last component. `None` for the root itself.
pub fn split(path: &[u8]) -> Option<(&[u8], &[u8])> {
    if path.is_empty() || path == b"." {
        return None;
    }
    Some(match path.iter().rposition(|byte| *byte == b'/') {
        Some(at) => (&path[..at], &path[at + 1..]),
        None => (b"", path),
    })
}

/// A directory within the root.
pub struct Directory {
    /// The path relative to the root, without symlinks.
    pub path: Vec<u8>,
    /// Opened with [`DIRECTORY`].
    pub fd: OwnedFd,
}

impl Directory {
    /// The path of an entry in it.
    pub fn join(&self, name: &[u8]) -> Vec<u8> {
        join(&self.path, name)
    }
}

/// `name` in the directory `path`, which is empty for the root.
pub fn join(path: &[u8], name: &[u8]) -> Vec<u8> {
    if path.is_empty() {
        name.to_vec()
    } else {
        [path, name].join(&b'/')
    }
}

/// Opens the directory `path` as in a chroot to `root`: absolute symlinks start there, and `..` stops there. Each step
/// only descends into an existing directory, so the walk cannot escape.
/// `absent` is called to create a missing component, with the parent directory, the name and the full path.
pub fn enter(
    root: &OwnedFd,
    path: &[u8],
    mut absent: impl FnMut(&OwnedFd, &[u8], &[u8]) -> Result<()>,
) -> Result<Directory> {
    let mut left: Vec<Vec<u8>> = Vec::new();
    let push = |left: &mut Vec<Vec<u8>>, path: &[u8]| {
        left.extend(path.split(|byte| *byte == b'/').rev().map(<[u8]>::to_vec));
    };
    push(&mut left, path);
    // Each directory has the length of its path, which is the start of `real`.
    let (mut stack, mut real): (Vec<(usize, OwnedFd)>, _) = (Vec::new(), Vec::new());
    let mut links = 0;
    while let Some(part) = left.pop() {
        match part.as_slice() {
            b"" | b"." => continue,
            b".." => {
                stack.pop();
                continue;
            }
            _ => {}
        }
        let (length, current) = stack.last().map_or((0, root), |(length, fd)| (*length, fd));
        real.truncate(length);
        real.extend((length > 0).then_some(b'/'));
        real.extend_from_slice(&part);
        let open = || openat(current, part.as_slice(), DIRECTORY | STEP, Mode::empty());
        let opened = match open() {
            Err(Errno::NOENT) => {
                absent(current, &part, &real)?;
                open()
            }
            opened => opened,
        };
        match opened {
            Ok(fd) => stack.push((real.len(), fd)),
            Err(Errno::NOTDIR | Errno::LOOP) => {
                let target = readlinkat(current, part.as_slice(), Vec::new());
                // Not a symlink.
                let target = target.map_err(|error| match error {
                    Errno::INVAL => Errno::NOTDIR,
                    error => error,
                })?;
                links += 1;
                if links > MAX_LINKS {
                    return Err(Errno::LOOP);
                }
                let target = target.as_bytes();
                if target.starts_with(b"/") {
                    stack.clear();
                }
                push(&mut left, target);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(match stack.pop() {
        Some((length, fd)) => {
            real.truncate(length);
            Directory { path: real, fd }
        }
        None => Directory {
            path: Vec::new(),
            fd: openat(root, c".", DIRECTORY | STEP, Mode::empty())?,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleans_paths() {
        for (name, want) in [
            ("a/b", Some("a/b")),
            ("/a//b/", Some("a/b")),
            ("./", Some("")),
            ("", Some("")),
            ("a/../b", Some("b")),
            ("a/b/../..", Some("")),
            ("..", None),
            ("../a", None),
            ("a/../../b", None),
            ("/../etc/passwd", None),
            ("...", Some("...")),
        ] {
            assert_eq!(
                clean(name.as_bytes()),
                want.map(|w| w.as_bytes().to_vec()),
                "{name:?}"
            );
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn links_stay_inside() {
        let temp = tempfile::tempdir().unwrap();
        let inside = temp.path().join("root");
        std::fs::create_dir_all(inside.join("data")).unwrap();
        std::fs::create_dir(temp.path().join("data")).unwrap();
        for (name, target) in [("absolute", "/data"), ("up", "../data"), ("near", "data")] {
            std::os::unix::fs::symlink(target, inside.join(name)).unwrap();
        }
        let root = rustix::fs::open(&inside, DIRECTORY, Mode::empty()).unwrap();
        let inode = |path: &str, links| {
            open(&root, path, DIRECTORY, links).map(|fd| rustix::fs::fstat(fd).unwrap().st_ino)
        };
        let data = inode("data", Links::Refused).unwrap();
        for path in ["absolute", "up", "../../data"] {
            assert_eq!(inode(path, Links::InRoot), Ok(data), "{path}");
            assert_eq!(inode(path, Links::Beneath), Err(Errno::XDEV), "{path}");
            let entered = enter(&root, path.as_bytes(), |_, _, _| Err(Errno::NOENT));
            assert_eq!(entered.unwrap().path, b"data");
        }
        assert_eq!(inode("near", Links::Beneath), Ok(data));
        assert_eq!(inode("near", Links::Refused), Err(Errno::LOOP));
        assert_eq!(inode("", Links::Refused), inode("/", Links::InRoot));
    }

    #[test]
    fn splits_paths() {
        assert_eq!(split(b"a/b/c"), Some((&b"a/b"[..], &b"c"[..])));
        assert_eq!(split(b"a"), Some((&b""[..], &b"a"[..])));
        assert_eq!(split(b""), None);
    }
}
