//! Keeps the directories of a path open, so that a deep tree takes one system call for each directory.

use rustix::fs::OFlags;
use std::os::fd::OwnedFd;

/// The directories along the last path that was opened below a root.
pub(super) struct OpenDirectories<'a> {
    root: &'a OwnedFd,
    path: Vec<u8>,
    /// Each with the end of its name in `path`.
    open: Vec<(usize, OwnedFd)>,
}

impl OpenDirectories<'_> {
    pub(super) fn new(root: &OwnedFd) -> OpenDirectories<'_> {
        OpenDirectories {
            root,
            path: Vec::new(),
            open: Vec::new(),
        }
    }

    /// Opens a clean path of any length, unless a part of it is missing or a symlink. Only the directories along it stay
    /// open, so a change in the last one makes none of them stale.
    pub(super) fn open(&mut self, path: &[u8]) -> Option<&OwnedFd> {
        while let Some((end, _)) = self.open.last()
            && !(matches!(path.get(*end), None | Some(b'/'))
                && path.starts_with(&self.path[..*end]))
        {
            self.open.pop();
        }
        path.clone_into(&mut self.path);
        let mut start = self.open.last().map_or(0, |(end, _)| end + 1);
        while start < path.len() {
            let name = path[start..].split(|it| *it == b'/').next()?;
            let parent = self.open.last().map_or(self.root, |(_, fd)| fd);
            let Ok(fd) = rooted::open_real(parent, name, OFlags::PATH | OFlags::DIRECTORY) else {
                self.open.clear();
                return None;
            };
            self.open.push((start + name.len(), fd));
            start += name.len() + 1;
        }
        Some(self.open.last().map_or(self.root, |(_, fd)| fd))
    }
}

/// A list of paths with a value each. A path is stored as what it adds to the one before.
pub(super) struct PathList<T> {
    last: Vec<u8>,
    entries: Vec<(usize, Vec<u8>, T)>,
}

impl<T> PathList<T> {
    pub(super) fn new() -> PathList<T> {
        PathList {
            last: Vec::new(),
            entries: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, path: Vec<u8>, value: T) {
        let above = rooted::split(&path).map_or(&[][..], |(above, _)| above);
        let shared = match self.last.starts_with(above) {
            true => above.len(),
            false => (self.last.iter().zip(&path))
                .take_while(|(a, b)| a == b)
                .count(),
        };
        self.entries.push((shared, path[shared..].to_vec(), value));
        self.last = path;
    }

    pub(super) fn try_for_each<E>(
        self,
        mut visit: impl FnMut(&[u8], T) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut path = Vec::new();
        self.entries
            .into_iter()
            .try_for_each(|(shared, rest, value)| {
                path.truncate(shared);
                path.extend(rest);
                visit(&path, value)
            })
    }
}
