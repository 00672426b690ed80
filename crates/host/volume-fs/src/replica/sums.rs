//! Hashes of a copy's content, which show what its disk has changed when no primary is left to compare with.
//!
//! Hashing at each write would delay commits. So a chunk that has changed has no hash until the standby hashes it in the
//! background.

use super::damage::{expect, read_from_disk};
use crate::tree::Tree;
use crate::wire::{self, CHUNK, Change, Hash, Id, Range};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Instant;

/// A file, and the number of a [`CHUNK`] of it.
type Chunk = (Id, u64);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Sums {
    known: BTreeMap<Chunk, Hash>,
    changed: BTreeSet<Chunk>,
    /// The chunk at which hashing continues, so that a busy file cannot keep the others from being hashed.
    next: Chunk,
}

/// Hashes a chunk without its trailing zeros, so that the hash stays the same when the file is extended.
fn hash(data: &[u8]) -> Hash {
    const ZEROS: &[u8] = &[0; 4096];
    let pages = data
        .chunks(ZEROS.len())
        .rposition(|it| it != &ZEROS[..it.len()]);
    let data = &data[..data.len().min(pages.map_or(0, |it| (it + 1) * ZEROS.len()))];
    let last = data.iter().rposition(|byte| *byte != 0);
    wire::hash(&data[..last.map_or(0, |it| it + 1)])
}

impl Sums {
    /// Notes a part of a file that has new data.
    pub(super) fn add(&mut self, id: Id, offset: u64, length: u64) {
        for number in offset / CHUNK..offset.saturating_add(length).div_ceil(CHUNK) {
            self.known.remove(&(id, number));
            self.changed.insert((id, number));
        }
    }

    /// Takes over the hashes of a range that has not changed since the `earlier` session, in which the file had `size` bytes. A
    /// chunk that lies only partly in the range is hashed again.
    pub(super) fn keep(&mut self, earlier: &Sums, Range { id, offset, length }: Range, size: u64) {
        let end = offset + length;
        let chunks = (id, offset / CHUNK)..(id, end.div_ceil(CHUNK));
        self.changed.extend(earlier.changed.range(chunks.clone()));
        for (&chunk, &hash) in earlier.known.range(chunks) {
            let start = chunk.1 * CHUNK;
            let is_within = offset <= start && size.min(start.saturating_add(CHUNK)) <= end;
            match is_within && !self.changed.contains(&chunk) {
                true => drop(self.known.insert(chunk, hash)),
                false => self.add(id, start, CHUNK),
            }
        }
    }

    pub(super) fn note(&mut self, id: Id, change: Change<'_>) {
        let (start, length) = match change {
            Change::Write { offset, data } => return self.add(id, offset, data.len() as u64),
            Change::Create(_) => return self.forget(id),
            Change::Resize(size) => (size, u64::MAX),
            Change::Allocate { offset, length, .. } => (offset, length),
            _ => return,
        };
        let chunks = (id, start / CHUNK)..=(id, start.saturating_add(length) / CHUNK);
        let outdated = self.known.extract_if(chunks, |_, _| true);
        self.changed.extend(outdated.map(|it| it.0));
    }

    pub(super) fn forget(&mut self, id: Id) {
        let chunks = (id, 0)..=(id, u64::MAX);
        (self.known.extract_if(chunks.clone(), |_, _| true)).for_each(drop);
        self.changed.extract_if(chunks, |_| true).for_each(drop);
    }

    /// Hashes changed chunks until the time is up, and always at least one.
    pub(super) fn hash_some(&mut self, tree: &mut Tree, until: Instant) -> io::Result<()> {
        while let Some(&(id, number)) =
            (self.changed.range(self.next..).next()).or(self.changed.first())
        {
            self.changed.remove(&(id, number));
            self.next = (id, number + 1);
            if !tree.is_deleted(id) {
                let read = tree
                    .open(id)
                    .and_then(|it| it.read(number * CHUNK, CHUNK as usize));
                let found = read.map(|data| self.known.insert((id, number), hash(&data)));
                expect(found.map(|_| true), || tree.path(id).unwrap_or_default())?;
            }
            if Instant::now() >= until {
                break;
            }
        }
        Ok(())
    }

    /// Reads chunks from the disk and compares them with their hashes, until the time is up.
    pub(super) fn check(&self, tree: &mut Tree, until: Instant) -> io::Result<()> {
        for (&(id, number), known) in self.known.iter().take_while(|_| Instant::now() < until) {
            let read = tree
                .open(id)
                .and_then(|it| read_from_disk(&it, number * CHUNK, CHUNK));
            expect(read.map(|it| hash(&it) == *known), || {
                tree.path(id).unwrap_or_default()
            })?;
        }
        Ok(())
    }
}
