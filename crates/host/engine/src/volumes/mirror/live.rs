//! Indexes of a tree that programs write to. A file is read again unless its change time is reliable.

use super::in_flight::InFlight;
use super::index::{Chunks, read_chunks};
use super::listing::Limit;
use super::send::{Found, LARGE, is_settled, stamp};
use super::{Hash, Index, Step, hash, identity, stack};
use rustix::fs::OFlags;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::time::SystemTime;

/// The hashes of a file that cannot change without a new [`stamp`].
struct Trusted {
    stamp: u64,
    chunks: Chunks,
    /// The last attempt that found the file.
    attempt: u64,
}

/// What earlier indexes have read, also those that have failed.
#[derive(Default)]
pub(crate) struct LiveTree {
    files: BTreeMap<(u64, u64), Trusted>,
    attempt: u64,
    /// Whether an index was completed.
    pub(crate) is_known: bool,
}

/// The receiver finds a large file again by its inode, even if it was renamed and changed at both ends.
fn key_of(found: &Found<'_>) -> Hash {
    let (device, inode) = identity(found.stat);
    match found.stat.len() >= LARGE {
        true => hash(&[&device.to_be_bytes(), &inode.to_be_bytes()]),
        false => found.path,
    }
}

impl LiveTree {
    /// `settled` is the result of [`settle`](super::settle). If the tree should be still, a change is an error.
    pub(crate) fn index(
        &mut self,
        root: &File,
        settled: Option<SystemTime>,
        is_still: bool,
        step: Step<'_>,
    ) -> io::Result<Index> {
        self.attempt += 1;
        let (files, attempt, mut in_flight) = (&mut self.files, self.attempt, InFlight::new(root));
        let chunks_of = |found: &Found<'_>, _: &Hash| {
            let (stat, stamp) = (found.stat, stamp(found.stat));
            if let Some(known) = files
                .get_mut(&identity(stat))
                .filter(|it| it.stamp == stamp)
            {
                known.attempt = attempt;
                return Ok(Arc::clone(&known.chunks));
            }
            let is_trusted = is_settled(stat, settled)
                && in_flight
                    .wait(&stack::reopen(found.file, OFlags::RDONLY)?, stat)
                    .is_ok();
            let chunks = read_chunks(found, step)?;
            if is_trusted {
                let chunks = Arc::clone(&chunks);
                files.insert(
                    identity(stat),
                    Trusted {
                        stamp,
                        chunks,
                        attempt,
                    },
                );
            }
            Ok(chunks)
        };
        let index = Index::list(root, is_still, Limit::Move, step, key_of, chunks_of)?;
        self.files.retain(|_, file| file.attempt == attempt);
        self.is_known = true;
        Ok(index)
    }
}
