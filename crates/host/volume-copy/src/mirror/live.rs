//! Indexes of a tree that programs write to. A file is read again unless its change time is reliable, or the volume's
//! server knows what was written.

use super::in_flight::InFlight;
use super::index::{Chunks, read_chunks, update_chunks};
use super::listing::Limit;
use super::send::{Found, LARGE, is_settled, stamp};
use super::{Hash, Index, Step, Writes, hash, identity, stack};
use rustix::fs::OFlags;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::SystemTime;
use volume_fs::Server;

/// The hashes of a file.
struct Known {
    stamp: u64,
    /// Whether any change to the file is certain to change its [`stamp`].
    is_trusted: bool,
    size: u64,
    chunks: Chunks,
    /// The last attempt that found the file.
    attempt: u64,
}

/// The hashes that earlier indexes of a tree have computed, including those of attempts that failed.
#[derive(Default)]
pub struct LiveTree {
    files: BTreeMap<(u64, u64), Known>,
    attempt: u64,
    /// Whether an index was completed.
    pub is_known: bool,
    writes: Writes,
}

/// The key of a file. A large file is keyed by its inode, so that the receiver finds it again even if it was renamed and
/// changed at both ends.
fn key_of(found: &Found<'_>) -> Hash {
    let (device, inode) = identity(found.stat);
    match found.stat.len() >= LARGE {
        true => hash(&[&device.to_be_bytes(), &inode.to_be_bytes()]),
        false => found.path,
    }
}

impl LiveTree {
    /// Indexes the tree. `settled` is the result of [`settle`](super::settle). With `is_still`, a change meanwhile is an error.
    pub fn index(
        &mut self,
        root: &File,
        server: Option<Server>,
        settled: Option<SystemTime>,
        is_still: bool,
        step: Step<'_>,
    ) -> io::Result<Index> {
        self.attempt += 1;
        self.writes.begin_pass(server, is_still);
        let (files, attempt, mut in_flight) = (&mut self.files, self.attempt, InFlight::new(root));
        let chunks_of = |found: &Found<'_>, _: &Hash| {
            let (stat, stamp) = (found.stat, stamp(found.stat));
            if let Some(known) = files
                .get_mut(&identity(stat))
                .filter(|it| it.is_trusted && it.stamp == stamp)
            {
                known.attempt = attempt;
                return Ok(Arc::clone(&known.chunks));
            }
            let previous = (files.get(&identity(stat))).filter(|it| it.attempt + 1 == attempt);
            let written = previous.and_then(|it| self.writes.of(stat, it.stamp == stamp));
            let (chunks, is_trusted) = match previous.zip(written) {
                Some((old, written)) => {
                    let old = (old.size, &old.chunks);
                    (update_chunks(found, old, &written, step)?, false)
                }
                None => {
                    let is_trusted = is_settled(stat, settled)
                        && in_flight
                            .wait(&stack::reopen(found.file, OFlags::RDONLY)?, stat)
                            .is_ok();
                    (read_chunks(found, step)?, is_trusted)
                }
            };
            let known = Known {
                stamp,
                is_trusted,
                size: stat.len(),
                chunks: Arc::clone(&chunks),
                attempt,
            };
            files.insert(identity(stat), known);
            Ok(chunks)
        };
        let index = Index::list(root, is_still, Limit::Move, step, key_of, chunks_of)?;
        if is_still {
            self.writes.check_still()?;
        }
        self.files.retain(|_, file| file.attempt == attempt);
        self.is_known = true;
        Ok(index)
    }
}
