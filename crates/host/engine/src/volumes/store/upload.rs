//! Lets the daemon itself write to a volume, without a container.

use super::{Store, last_round, lock};
use crate::VolumeError;
use crate::contents::FilesError;
use crate::engine::Engine;
use std::path::PathBuf;
use std::sync::Arc;

impl Engine {
    /// Registers the daemon as a writer of a volume, after waiting for any snapshot's last pass. Until the result is dropped,
    /// no last pass begins, and the volume neither moves nor is replaced.
    pub(crate) async fn count_as_writer(&self, name: &str) -> Result<Arc<()>, VolumeError> {
        let store = &self.0.volumes;
        let _gate = store.gate(name)?.read_owned().await;
        store
            .begin_upload(name)
            .ok_or_else(|| VolumeError::NotFound(name.into()))
    }
}

impl Store {
    /// The directory to write to, which is that of the volume's server if it has one.
    pub(crate) fn content_for_upload(
        &self,
        name: &str,
        upload: &Arc<()>,
    ) -> Result<PathBuf, FilesError> {
        let entry = lock(&self.index).entries.get(name).cloned();
        let entry = entry.filter(|it| Arc::ptr_eq(&it.uploads, upload));
        let entry = entry.ok_or_else(|| VolumeError::NotFound(name.into()))?;
        let _busy = lock(&entry.busy);
        self.check_not_leaving(name)?;
        self.check_filled(name)?;
        last_round::forget(&self.directory(name)?);
        Ok(self.content(&entry, super::served::Need::Any)?)
    }
}
