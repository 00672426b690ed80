//! The facts of one network, and its latest changes.

use super::{Batch, Changes};
use model::network::{Fact, FactKey, Facts};
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

/// A log keeps as many changes as it has facts, and this many more. An agent that is further behind gets all facts.
const SPARE_CHANGES: usize = 256;
/// A snapshot is reused, with the changes after it, until those exceed this fraction of the facts.
const SNAPSHOT_FRACTION: usize = 4;

#[derive(Default)]
pub(super) struct Log {
    facts: BTreeMap<FactKey, Fact>,
    /// The sum of the hashes of `facts`.
    digest: u64,
    /// The changes that nobody has read yet, and the digest before them.
    unread: Changes,
    read_digest: u64,
    /// The earlier changes, each with the digest before it, and their number.
    batches: VecDeque<(u64, Arc<Batch>)>,
    changes: usize,
    /// All facts at some time, with their digest.
    snapshot: Option<(u64, Arc<Batch>)>,
}

/// A version that hashes differently only sends more.
fn hash(fact: &Fact) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    match fact {
        Fact::Member(member) => hasher.hash_one(member),
        _ => hasher.hash_one(format!("{fact:?}")),
    }
}

impl Log {
    pub(super) fn new(facts: Changes) -> Log {
        let facts = facts.into_iter().filter_map(|(key, it)| Some((key, it?)));
        let facts = BTreeMap::from_iter(facts);
        let digest = facts.values().map(hash).fold(0, u64::wrapping_add);
        Log {
            facts,
            digest,
            read_digest: digest,
            ..Log::default()
        }
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    pub(super) fn apply(&mut self, changes: Changes) {
        for (key, new) in changes {
            if self.facts.get(&key) == new.as_ref() {
                continue;
            }
            let old = match &new {
                Some(new) => self.facts.insert(key.clone(), new.clone()),
                None => self.facts.remove(&key),
            };
            let [removed, added] = [&old, &new].map(|it| it.as_ref().map_or(0, hash));
            self.digest = self.digest.wrapping_sub(removed).wrapping_add(added);
            self.unread.insert(key, new);
        }
        if self.unread.len() > self.facts.len() + SPARE_CHANGES {
            self.seal();
        }
    }

    fn seal(&mut self) {
        if self.unread.is_empty() {
            return;
        }
        let mut facts = Facts::default();
        self.changes += self.unread.len();
        for (key, fact) in std::mem::take(&mut self.unread) {
            match fact {
                Some(fact) => facts.put.push(fact),
                None => facts.removed.push(key),
            }
        }
        let before = std::mem::replace(&mut self.read_digest, self.digest);
        self.batches.push_back((before, Batch::new(facts)));
        while self.changes > self.facts.len() + SPARE_CHANGES
            && let Some((_, oldest)) = self.batches.pop_front()
        {
            self.changes -= oldest.changes();
        }
    }

    /// What turns the facts with this digest into the current ones, if that is still known.
    pub(super) fn since(&mut self, digest: u64) -> Option<Vec<Arc<Batch>>> {
        // The reader's new digest must be that before the next batch.
        self.seal();
        if digest == self.digest {
            return Some(Vec::new());
        }
        let first = self.batches.iter().rposition(|it| it.0 == digest)?;
        Some(
            self.batches
                .range(first..)
                .map(|it| Arc::clone(&it.1))
                .collect(),
        )
    }

    /// What turns no facts into the current ones.
    pub(super) fn all(&mut self) -> Vec<Arc<Batch>> {
        self.seal();
        if let Some((digest, snapshot)) = self.snapshot.clone()
            && let Some(mut batches) = self.since(digest)
            && batches.iter().map(|it| it.changes()).sum::<usize>()
                <= self.facts.len() / SNAPSHOT_FRACTION
        {
            batches.insert(0, snapshot);
            return batches;
        }
        let put = self.facts.values().cloned().collect();
        let snapshot = Batch::new(Facts {
            put,
            ..Facts::default()
        });
        self.snapshot = Some((self.digest, Arc::clone(&snapshot)));
        vec![snapshot]
    }
}
