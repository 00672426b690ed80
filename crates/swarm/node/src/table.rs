//! A small on-disk table for expendable data: the agent's journal, which is rebuilt from the managers' complete
//! assignments. Containers, volumes and images have authoritative files of their own.
//!
//! All rows are in memory. Any doubt about the disk (corruption, a missing row, a failed write, a later version) resets
//! the stored rows: to those in memory, or to none at startup. So no row goes missing unnoticed, a full disk does not
//! prevent startup, and the first flush that finds space writes everything.

mod disk;

use disk::Disk;
use isolation::lock;
use notation::error::with_causes;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// An open table. Cheap to clone.
#[derive(Clone)]
pub struct Table(Arc<Inner>);

struct Inner {
    directory: PathBuf,
    memory: Mutex<Memory>,
    /// Held during a sync, so that callers that arrive meanwhile share the next one. Locked before `memory`.
    stored: Mutex<Stored>,
}

#[derive(Default)]
struct Memory {
    rows: Rows,
    sum: Sum,
    /// The keys of unwritten rows, with the number of their last change.
    changed: BTreeMap<Vec<u8>, u64>,
    /// Number of the last change.
    last: u64,
}

#[derive(Default)]
struct Stored {
    /// `None` if the database has to be recreated.
    disk: Option<Disk>,
    /// Every change up to this one is on disk.
    synced: u64,
}

/// A checksum that verifies that all rows are present in their latest version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum {
    count: u64,
    digest: u64,
}

impl Sum {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        self.count += 1;
        self.digest = self.digest.wrapping_add(digest(key, value));
    }

    fn take(&mut self, key: &[u8], value: &[u8]) {
        self.count -= 1;
        self.digest = self.digest.wrapping_sub(digest(key, value));
    }
}

fn digest(key: &[u8], value: &[u8]) -> u64 {
    let key = crc32c::crc32c(key);
    u64::from(key) << 32 | u64::from(crc32c::crc32c_append(key, value))
}

impl Table {
    /// Opens the table in `directory`, or starts with an empty one.
    pub fn open(directory: &Path) -> Table {
        let mut memory = Memory::default();
        let mut stored = Stored::default();
        match Disk::open(directory) {
            Ok(Some((disk, rows, sum))) => {
                (memory.rows, memory.sum) = (rows, sum);
                stored.disk = Some(disk);
            }
            Ok(None) => {}
            Err(error) => tracing::warn!(
                error = with_causes(&*error),
                "the table {} is reset; the managers will send its contents again",
                directory.display()
            ),
        }
        Table(Arc::new(Inner {
            directory: directory.to_owned(),
            memory: Mutex::new(memory),
            stored: Mutex::new(stored),
        }))
    }

    /// Sets a row. The change is durable after the next [`Table::flush`].
    pub(crate) fn put(&self, key: &[u8], value: &[u8]) {
        self.change(key, Some(value));
    }

    /// Deletes a row. The change is durable after the next [`Table::flush`].
    pub(crate) fn delete(&self, key: &[u8]) {
        self.change(key, None);
    }

    fn change(&self, key: &[u8], value: Option<&[u8]>) {
        let mut memory = lock(&self.0.memory);
        if let Some(old) = memory.rows.remove(key) {
            memory.sum.take(key, &old);
        }
        if let Some(value) = value {
            memory.sum.add(key, value);
            memory.rows.insert(key.to_vec(), value.to_vec());
        }
        memory.last += 1;
        let number = memory.last;
        memory.changed.insert(key.to_vec(), number);
    }

    /// All rows, in the order of their keys.
    pub(crate) fn scan(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        let memory = lock(&self.0.memory);
        let rows = memory.rows.iter();
        rows.map(|(key, value)| (key.clone(), value.clone()))
            .collect()
    }

    /// Removes all rows, durably.
    pub(crate) fn clear(&self) -> io::Result<()> {
        for (key, _) in self.scan() {
            self.delete(&key);
        }
        self.flush()
    }

    /// Waits until all earlier changes are on disk.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let wanted = lock(&self.0.memory).last;
        let mut stored = lock(&self.0.stored);
        if stored.synced >= wanted {
            return Ok(());
        }
        let (changes, sum, last) = {
            let memory = lock(&self.0.memory);
            let value = |key: &Vec<u8>| (key.clone(), memory.rows.get(key).cloned());
            let changes: Vec<_> = memory.changed.keys().map(value).collect();
            (changes, memory.sum, memory.last)
        };
        let written = match stored.disk.take() {
            Some(disk) => disk.write(&changes, sum),
            None => Err(anyhow::anyhow!("it is not open")),
        };
        let disk = match written {
            Ok(disk) => disk,
            Err(error) => {
                tracing::debug!(error = with_causes(&*error), "the table is rewritten");
                let (rows, sum) = {
                    let memory = lock(&self.0.memory);
                    let rows = memory.rows.iter();
                    let rows: Vec<_> = rows
                        .map(|(key, value)| (key.clone(), Some(value.clone())))
                        .collect();
                    (rows, memory.sum)
                };
                let recreated =
                    Disk::recreate(&self.0.directory).and_then(|disk| disk.write(&rows, sum));
                recreated.map_err(|error| io::Error::other(with_causes(&*error)))?
            }
        };
        stored.disk = Some(disk);
        stored.synced = last;
        let mut memory = lock(&self.0.memory);
        memory.changed.retain(|_, number| *number > last);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
