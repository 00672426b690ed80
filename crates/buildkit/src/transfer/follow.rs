//! From paths with wildcards and links to the entries that they need.

use std::collections::HashSet;
use std::os::fd::OwnedFd;

use dockerfile::Wildcard;
use rustix::fs::{OFlags, readlinkat};
use rustix::io::Errno;

use super::walk::names;

/// Paths without links.
#[derive(Default)]
pub(super) struct Followed {
    /// With all that is below them.
    pub(super) whole: HashSet<Vec<u8>>,
    /// Directories and links that are passed.
    pub(super) ways: HashSet<Vec<u8>>,
}

impl Followed {
    /// What is not there, or cannot be read, is for the walk and the receiver to speak of.
    pub(super) fn add(&mut self, root: &OwnedFd, path: &str) {
        let mut places = HashSet::from([Vec::new()]);
        // `**` can be anything below.
        for part in path.split('/').take_while(|part| !part.contains("**")) {
            let wildcard = part
                .contains(['*', '?', '[', '\\'])
                .then(|| Wildcard::new(part));
            for place in std::mem::take(&mut places) {
                let mut meant = vec![part.as_bytes().to_vec()];
                if let Some(Ok(wildcard)) = &wildcard {
                    let all = rooted::open_real(root, &place, OFlags::DIRECTORY)
                        .and_then(|directory| names(&directory));
                    meant.extend(
                        all.into_iter()
                            .flatten()
                            .filter(|name| wildcard.matches(&String::from_utf8_lossy(name))),
                    );
                }
                places.extend(
                    meant
                        .into_iter()
                        .filter_map(|name| self.step(root, place.clone(), name)),
                );
            }
        }
        self.whole.extend(places);
    }

    /// Where a name in a directory leads, for a process whose `/` the root is.
    fn step(&mut self, root: &OwnedFd, mut place: Vec<u8>, name: Vec<u8>) -> Option<Vec<u8>> {
        let (mut left, mut links) = (vec![name], 0);
        while let Some(name) = left.pop() {
            match &name[..] {
                b"" | b"." => {}
                b".." => place.truncate(rooted::split(&place).map_or(0, |(above, _)| above.len())),
                name => {
                    let directory = rooted::open_real(root, &place, rooted::DIRECTORY).ok()?;
                    let path = rooted::join(&place, name);
                    self.ways.insert(path.clone());
                    match readlinkat(directory, name, Vec::new()) {
                        Ok(target) if links < rooted::MAX_LINKS => {
                            links += 1;
                            let target = target.as_bytes();
                            if target.starts_with(b"/") {
                                place.clear();
                            }
                            left.extend(target.rsplit(|byte| *byte == b'/').map(<[u8]>::to_vec));
                        }
                        Err(Errno::INVAL) => place = path,
                        _ => return None,
                    }
                }
            }
        }
        Some(place)
    }
}
