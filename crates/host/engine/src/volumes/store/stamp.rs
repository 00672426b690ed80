//! `<data root>/volumes/<name>/stamp` says that the volume was created empty for a disposable stack, and has had no other
//! use since; see [`model::stack::disposable`].
//!
//! The stamp is a file instead of a label, because labels are chosen by clients and travel with copies. The file has the
//! volume's name too, so it is not valid for a retired copy. It is written and removed with the index locked, as the index is
//! during a deletion.

use super::{Store, io_error, lock};
use crate::engine::Engine;
use crate::error::VolumeError;
use crate::volumes::VolumeRequest;
use model::stack::disposable::Disposal;
use std::io;
use std::path::Path;

const STAMP: &str = "stamp";

/// Durably removes the stamp in a volume's directory. Returns whether there was one.
pub(super) fn remove(directory: &Path) -> io::Result<bool> {
    let path = directory.join(STAMP);
    // The file is looked for first, because a read-only file system refuses even the removal of a file that does not exist.
    if !disk::exists(&path)? {
        return Ok(false);
    }
    std::fs::remove_file(&path)?;
    disk::sync_parent(&path).map(|()| true)
}

impl Store {
    /// The stamp of a volume; empty if it has none.
    pub(crate) fn stamp(&self, name: &str) -> io::Result<String> {
        let text = disk::read_if_exists(&self.directory(name)?.join(STAMP))?.unwrap_or_default();
        let own = text.trim().split_once(' ').filter(|(_, of)| *of == name);
        Ok(own.map(|(stamp, _)| stamp.to_owned()).unwrap_or_default())
    }

    /// Removes a volume's stamp, unless it equals `user`, the stamp of whoever uses the volume. Only the tasks of disposable
    /// stacks have a stamp; for others, `user` is empty.
    pub(crate) fn note_use(&self, name: &str, user: &str) -> Result<(), VolumeError> {
        let index = lock(&self.index);
        let directory = self.paths.volumes().join(name);
        let is_known = index.entries.contains_key(name);
        if !is_known || (!user.is_empty() && self.stamp(name).is_ok_and(|it| it == user)) {
            return Ok(());
        }
        if remove(&directory).map_err(io_error(&directory))? {
            self.note_change();
        }
        Ok(())
    }
}

/// All of these block.
impl Engine {
    /// Creates a volume with a stamp. Whatever already has its name, even a directory without a record, gets none.
    ///
    /// # Errors
    /// When the request is invalid, or on an I/O error.
    pub fn create_stamped(&self, request: VolumeRequest, stamp: &str) -> Result<(), VolumeError> {
        let (store, name) = (&self.0.volumes, request.name.clone());
        super::check_name(&name)?;
        let directory = store.paths.volumes().join(&name);
        let mut index = lock(&store.index);
        if index.entries.contains_key(&name)
            || disk::exists(&directory).map_err(io_error(&directory))?
        {
            return Ok(());
        }
        store.ensure(&mut index, request, None)?;
        let written =
            disk::replace(&directory.join(STAMP), disk::PUBLIC).write(format!("{stamp} {name}\n"));
        store.note_change();
        written.map_err(io_error(&directory))
    }

    /// Notes that a task uses a volume. The volume loses its stamp unless that equals the task's `stamp`, which is empty if the
    /// task has none.
    ///
    /// # Errors
    /// When the stamp cannot be removed.
    pub fn note_volume_use(&self, name: &str, stamp: &str) -> Result<(), VolumeError> {
        self.0.volumes.note_use(name, stamp)
    }

    /// Deletes a disposable volume or removes its stamp, as the leader has ordered, if the volume still has the order's stamp.
    ///
    /// # Errors
    /// While a container has the volume, or on an I/O error.
    pub fn dispose_of_volume(&self, order: &Disposal) -> Result<(), VolumeError> {
        let (store, name) = (&self.0.volumes, &order.volume);
        let directory = store.directory(name).map_err(io_error(name))?;
        let mut index = lock(&store.index);
        let stamp = store.stamp(name).map_err(io_error(&directory))?;
        if stamp.is_empty() || stamp != order.stamp {
            return Ok(());
        }
        if !order.deletes || store.check_not_leaving(name).is_err() {
            remove(&directory).map_err(io_error(&directory))?;
            store.note_change();
            return Ok(());
        }
        let entry = index.unused(name)?;
        store.discard(&entry).map_err(io_error(&directory))?;
        index.entries.remove(name);
        self.0.trash.notify_one();
        Ok(())
    }
}
