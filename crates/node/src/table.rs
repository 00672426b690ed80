//! A small on-disk table for expendable data: the agent's journal, which is rebuilt from the managers' complete
//! assignments. Containers, volumes and images have authoritative files of their own.
//!
//! All rows are in memory. Any doubt about the disk (corruption, a missing row, a failed write, a later version) resets
//! the stored rows: to those in memory, or to none at startup. So no row goes missing unnoticed, a full disk does not
//! prevent startup, and the first flush that finds space writes everything.

mod file;
mod released;

use file::RowFile;
use notation::error::with_causes;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// An open table. Cheap to clone.
#[derive(Clone)]
pub struct Table(Arc<Mutex<Inner>>);

struct Inner {
    directory: PathBuf,
    rows: Rows,
    /// The keys of unwritten rows.
    changed: BTreeSet<Vec<u8>>,
    /// `None` if the file has to be rewritten.
    file: Option<RowFile>,
}

impl Table {
    /// Opens the table in `directory`, or starts with an empty one.
    pub fn open(directory: &Path) -> Table {
        let rows = match released::exists(directory) {
            true => released::read(directory),
            false => file::read(directory),
        };
        let rows = rows.unwrap_or_else(|error| {
            tracing::warn!(
                error = with_causes(&*error),
                "the table {} is reset; the managers will send its contents again",
                directory.display()
            );
            Rows::new()
        });
        Table(Arc::new(Mutex::new(Inner {
            directory: directory.to_owned(),
            rows,
            changed: BTreeSet::new(),
            file: None,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a row. The change is durable after the next [`Table::flush`].
    pub(crate) fn put(&self, key: &[u8], value: &[u8]) {
        let mut inner = self.lock();
        inner.rows.insert(key.to_vec(), value.to_vec());
        inner.changed.insert(key.to_vec());
    }

    /// Deletes a row. The change is durable after the next [`Table::flush`].
    pub(crate) fn delete(&self, key: &[u8]) {
        let mut inner = self.lock();
        inner.rows.remove(key);
        inner.changed.insert(key.to_vec());
    }

    /// All rows, in the order of their keys.
    pub(crate) fn scan(&self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.lock().rows.clone().into_iter().collect()
    }

    /// Removes all rows, durably. Nothing of them stays in the file.
    pub(crate) fn clear(&self) -> io::Result<()> {
        for (key, _) in self.scan() {
            self.delete(&key);
        }
        self.lock().file = None;
        self.flush()
    }

    /// Waits until all earlier changes are on disk.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let mut inner = self.lock();
        if inner.changed.is_empty() {
            return Ok(());
        }
        let file = match inner.append() {
            Some(file) => file,
            None => inner.rewrite()?,
        };
        inner.file = Some(file);
        inner.changed.clear();
        Ok(())
    }
}

impl Inner {
    /// Appends the changes, or returns `None` if the file has to be rewritten.
    fn append(&mut self) -> Option<RowFile> {
        let file = self.file.take().filter(RowFile::has_room)?;
        let changes = self.changed.iter();
        let changes = changes.map(|key| (key.as_slice(), self.rows.get(key).map(Vec::as_slice)));
        let appended = file.append(&file::frame(changes));
        let note = |error: &io::Error| tracing::debug!(%error, "the table is rewritten");
        appended.inspect_err(note).ok()
    }

    fn rewrite(&self) -> io::Result<RowFile> {
        let directory = self.directory.as_path();
        if !directory.is_dir() {
            disk::create_private_dir(directory)?;
            disk::sync_parent(directory)?;
        }
        let rows = self.rows.iter();
        let frame = file::frame(rows.map(|(key, value)| (key.as_slice(), Some(value.as_slice()))));
        let file = match RowFile::create(directory, &frame) {
            // Tasks wait for the journal, also those whose removal would free space. So the old rows give up theirs.
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                let _ = std::fs::remove_file(directory.join(file::NAME));
                let _ = released::remove(directory);
                RowFile::create(directory, &frame)
            }
            created => created,
        }?;
        if released::exists(directory) {
            released::remove(directory)?;
        }
        Ok(file)
    }
}

#[cfg(test)]
mod tests;
