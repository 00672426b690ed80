//! Resolves paths with wildcards and symlinks to the entries that they need.

use std::collections::HashSet;
use std::os::fd::OwnedFd;

use dockerfile::Wildcard;
use rustix::fs::{OFlags, readlinkat};
use rustix::io::Errno;

use super::walk::names;

/// The resolved paths, free of symlinks.
#[derive(Default)]
pub(super) struct Followed {
    /// Paths that are included with everything below them.
    pub(super) whole: HashSet<Vec<u8>>,
    /// Directories and symlinks that are traversed.
    pub(super) traversed: HashSet<Vec<u8>>,
}

impl Followed {
    /// Adds a path. Missing or unreadable entries are skipped; the walk and the receiver report them.
    pub(super) fn add(&mut self, root: &OwnedFd, path: &str) {
        let mut candidates = HashSet::from([Vec::new()]);
        // `**` can match anything below.
        for part in path.split('/').take_while(|part| !part.contains("**")) {
            let wildcard = part
                .contains(['*', '?', '[', '\\'])
                .then(|| Wildcard::new(part));
            for resolved in std::mem::take(&mut candidates) {
                let mut meant = vec![part.as_bytes().to_vec()];
                if let Some(Ok(wildcard)) = &wildcard {
                    let all = rooted::open_real(root, &resolved, OFlags::DIRECTORY)
                        .and_then(|directory| names(&directory));
                    meant.extend(
                        all.into_iter()
                            .flatten()
                            .filter(|name| wildcard.matches(&String::from_utf8_lossy(name))),
                    );
                }
                candidates.extend(
                    meant
                        .into_iter()
                        .filter_map(|name| self.step(root, resolved.clone(), name)),
                );
            }
        }
        self.whole.extend(candidates);
    }

    /// Resolves a name in a directory, as a process would whose `/` is the root.
    fn step(&mut self, root: &OwnedFd, mut resolved: Vec<u8>, name: Vec<u8>) -> Option<Vec<u8>> {
        let (mut left, mut links) = (vec![name], 0);
        while let Some(name) = left.pop() {
            match &name[..] {
                b"" | b"." => {}
                b".." => {
                    resolved.truncate(rooted::split(&resolved).map_or(0, |(above, _)| above.len()))
                }
                name => {
                    let directory = rooted::open_real(root, &resolved, rooted::DIRECTORY).ok()?;
                    let path = rooted::join(&resolved, name);
                    self.traversed.insert(path.clone());
                    match readlinkat(directory, name, Vec::new()) {
                        Ok(target) if links < rooted::MAX_LINKS => {
                            links += 1;
                            let target = target.as_bytes();
                            if target.starts_with(b"/") {
                                resolved.clear();
                            }
                            left.extend(target.rsplit(|byte| *byte == b'/').map(<[u8]>::to_vec));
                        }
                        Err(Errno::INVAL) => resolved = path,
                        _ => return None,
                    }
                }
            }
        }
        Some(resolved)
    }
}
