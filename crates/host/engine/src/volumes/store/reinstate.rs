//! Gives a retired copy the name of its volume again. The volume that has the name is retired, never deleted.

use super::moves::{rename, rewrite_record};
use super::replace::in_use;
use super::{COPY, Entry, META, lock};
use crate::contents::{FilesError, VolumeImport, refuse_device};
use crate::engine::Engine;
use crate::volumes::copies::{DAMAGED_LABEL, RETIRED_LABEL, write_chain};
use crate::volumes::mark::MARK;
use crate::volumes::{Volume, event};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;

/// How long to wait for the volume to be unmounted. A task's mount ends just after its exit is reported.
const RELEASE_WAIT: Duration = Duration::from_secs(3);

impl Engine {
    /// Renames the retired copy `copy` to `name`, with the mark and the chain in `how`. Returns the new name of the volume
    /// that had that name, if there was one.
    ///
    /// # Errors
    /// When `copy` is not an intact retired copy of that volume, or a container uses either of them. Both are then unchanged.
    /// After a later error, the volume is already retired, and the error says under which name.
    pub fn reinstate_volume(
        &self,
        name: &str,
        copy: &str,
        how: VolumeImport,
    ) -> BoxFuture<'static, Result<Option<String>, FilesError>> {
        let (engine, name, copy) = (self.clone(), name.to_owned(), copy.to_owned());
        Box::pin(async move {
            let mut changes = engine.volume_changes();
            let released = async {
                while engine.check_volume_idle(&name).is_err() && changes.changed().await.is_ok() {}
            };
            // If the volume is still in use after the wait, the next step says by whom.
            let _ = tokio::time::timeout(RELEASE_WAIT, released).await;
            isolation::blocking::<_, FilesError>(move || engine.reinstate(&name, &copy, &how)).await
        })
    }

    /// Checks that no running container mounts the volume.
    ///
    /// # Errors
    /// Names those that do.
    pub fn check_volume_idle(&self, name: &str) -> Result<(), FilesError> {
        match self.running_with(name).as_slice() {
            [] => Ok(()),
            running => Err(in_use(name, &running.join(", "))),
        }
    }

    fn reinstate(
        &self,
        name: &str,
        copy: &str,
        how: &VolumeImport,
    ) -> Result<Option<String>, FilesError> {
        let store = &self.0.volumes;
        let mut volume = self.unused_copy(name, copy)?;
        self.check_volume_idle(name)?;
        if how.mark.is_some() {
            store.retire_sealed(name)?;
        }
        store.check_not_arriving(name)?;
        let is_same_volume = !how.retires_existing;
        if let Some(replaced) = self.volume(name).ok().filter(|_| is_same_volume) {
            refuse_device(&replaced.volume)?;
            // The creation time is kept, because a host without a swarm recognizes a volume's backups by it.
            volume.created_at = replaced.volume.created_at;
        }
        let retired = self.vacate(name, is_same_volume);
        let retired = retired.map_err(|error| FilesError::Conflict(error.to_string()))?;
        match (self.take_name(volume, name, how), retired) {
            (Err(error), Some(retired)) => Err(FilesError::Conflict(format!(
                "{error}; the data that volume {name} had is now in {retired}: choose again from 'starling volume copies {name}'"
            ))),
            (renamed, retired) => renamed.map(|()| retired),
        }
    }

    /// Gives a retired copy the vacant `name`.
    fn take_name(
        &self,
        mut volume: Volume,
        name: &str,
        how: &VolumeImport,
    ) -> Result<(), FilesError> {
        let (store, copy) = (&self.0.volumes, &volume.name.clone());
        let (old, new) = (store.directory(copy)?, store.directory(name)?);
        (volume.name, volume.mountpoint) = (name.into(), new.join("_data"));
        volume.labels.remove(RETIRED_LABEL);
        let mut index = lock(&store.index);
        // A container may have got the copy since the first check.
        index.unused(copy)?;
        super::stamp::remove(&old)?;
        // The mark is written before the rename, so that a crash leaves no volume that the swarm does not list.
        if let Some(mark) = &how.mark {
            disk::replace(&old.join(MARK), disk::PUBLIC).write(format!("{mark}\n"))?;
            write_chain(&old, mark, &how.follows);
        }
        // A record is valid only in a directory of its name. With one record for the old name and one for the new, a crash
        // leaves a valid volume.
        rewrite_record(&old, &volume, COPY)?;
        let _uncovered = store.uncover(copy)?;
        rename(&old, &new)?;
        index.entries.remove(copy);
        let entry = Arc::new(Entry::new(volume.clone()));
        index.entries.insert(name.into(), entry);
        store.emit(event(copy, "destroy", None));
        store.emit(event(name, "create", None));
        rewrite_record(&new, &volume, META)?;
        Ok(())
    }

    /// The record of `copy`, if it can become the volume `name`.
    fn unused_copy(&self, name: &str, copy: &str) -> Result<Volume, FilesError> {
        let volume = lock(&self.0.volumes.index).unused(copy)?.volume.clone();
        // The name is checked too, because whoever may create a volume of any name may have set the label.
        let has_name = copy.starts_with(&model::volume::moves::retired_name(name, ""));
        if !has_name || volume.labels.get(RETIRED_LABEL).is_none_or(|of| of != name) {
            return Err(FilesError::Invalid(format!(
                "volume {copy} is not an old copy of {name}: see 'starling volume copies {name}'"
            )));
        }
        refuse_device(&volume)?;
        match volume.labels.get(DAMAGED_LABEL) {
            None => Ok(volume),
            Some(damage) => Err(FilesError::Conflict(format!(
                "the copy {copy} is damaged ({damage}): choose another, or save what is left with 'starling volume export'"
            ))),
        }
    }
}
