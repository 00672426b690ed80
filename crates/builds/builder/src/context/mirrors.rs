//! Keeps the contexts of recent builds, so that later builds can reuse unchanged files.
//!
//! A context is added once it is complete and never changes, so builds need not wait for each other, and a cancelled
//! build corrupts nothing. No context outlives the daemon: data that was never synced is not trusted after a crash.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::SystemTime;

use images::Digest;

use super::{Context, Selection};
use crate::usage::{Record, RecordKind, RecordStore};

/// The maximum number of contexts kept. Each Dockerfile of a project may request a different part of it.
const MAX_MIRRORS: usize = 64;
/// The memory in bytes that all listings except the newest may use: about 200,000 files.
const MAX_MEMORY: usize = 64 << 20;

/// The newest first.
#[derive(Default)]
pub(super) struct Mirrors(Mutex<VecDeque<Mirror>>);

struct Mirror {
    /// The same for all mirrors with one key, which share their files.
    id: String,
    selection: Selection,
    context: Context,
    /// The sizes of its packs by memory address, computed on first use.
    packs: OnceLock<BTreeMap<usize, u64>>,
    created: SystemTime,
    last_used: SystemTime,
    uses: u64,
}

impl Mirror {
    fn in_use(&self) -> bool {
        Arc::strong_count(&self.context.0) > 1
    }
}

impl Mirrors {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Mirror>> {
        isolation::lock(&self.0)
    }

    /// Returns the contexts received under `key`, newest first.
    pub(super) fn of(&self, key: &str) -> Vec<Context> {
        let id = id_of(key);
        self.lock()
            .iter()
            .filter(|mirror| mirror.id == id)
            .map(|mirror| mirror.context.clone())
            .collect()
    }

    pub(super) fn keep(&self, key: String, selection: Selection, context: Context) {
        if key.is_empty() {
            return;
        }
        let (id, now) = (id_of(&key), SystemTime::now());
        let mut mirrors = self.lock();
        let last = mirrors.iter().find(|mirror| mirror.id == id);
        let (created, uses) = last.map_or((now, 1), |last| (last.created, last.uses + 1));
        let (mut memory, mut gone) = (0, Vec::new());
        for mirror in std::mem::take(&mut *mirrors) {
            let with_it = memory + mirror.context.0.memory();
            let replaced = mirror.id == id && mirror.selection == selection;
            if replaced || with_it > MAX_MEMORY || mirrors.len() + 1 >= MAX_MIRRORS {
                gone.push(mirror);
            } else {
                memory = with_it;
                mirrors.push_back(mirror);
            }
        }
        mirrors.push_front(Mirror {
            id,
            selection,
            context,
            packs: OnceLock::new(),
            created,
            last_used: now,
            uses,
        });
        // Freeing a long listing takes milliseconds.
        isolation::plain::spawn_blocking(move || drop(gone));
    }
}

impl RecordStore for Mirrors {
    fn records(&self) -> Vec<Record> {
        let mirrors = self.lock();
        let mut records = BTreeMap::new();
        for mirror in mirrors.iter() {
            let (record, packs) = records.entry(&mirror.id).or_insert_with(|| {
                let record = Record {
                    id: mirror.id.clone(),
                    kind: RecordKind::Context,
                    parent: None,
                    description: "local source for context".to_owned(),
                    size: 0,
                    in_use: false,
                    shared: false,
                    created: mirror.created,
                    last_used: mirror.last_used,
                    uses: mirror.uses,
                };
                (record, BTreeSet::new())
            });
            record.in_use |= mirror.in_use();
            let own = mirror.packs.get_or_init(|| {
                let stored = mirror.context.0.nodes().filter_map(|node| node.stored());
                stored
                    .map(|stored| (Arc::as_ptr(&stored.pack).addr(), stored.pack.size()))
                    .collect()
            });
            record.size += own
                .iter()
                .filter(|(pack, _)| packs.insert(**pack))
                .map(|(_, size)| size)
                .sum::<u64>();
        }
        records.into_values().map(|(record, _)| record).collect()
    }

    fn remove(&self, id: &str) -> io::Result<bool> {
        let mut mirrors = self.lock();
        if mirrors
            .iter()
            .any(|mirror| mirror.id == id && mirror.in_use())
        {
            return Ok(false);
        }
        let before = mirrors.len();
        mirrors.retain(|mirror| mirror.id != id);
        Ok(mirrors.len() < before)
    }
}

/// Returns a record ID of the same length as Docker's.
pub(super) fn id_of(key: &str) -> String {
    Digest::of(key.as_bytes()).hex().chars().take(25).collect()
}
