//! Deletes the writable layer of a task that has ended.
//!
//! The container stays, with its log and its volumes. Its record may be the only proof of the task's end: an agent that
//! could not write its journal would otherwise run a completed job again.

use super::FilesError;
use crate::container::run_to_completion;
use crate::engine::Engine;
use crate::record::Phase;
use futures_util::future::BoxFuture;
use std::io;

/// The name of `upper` while it is being deleted, so that nobody reads a part of the layer as the whole.
const DELETED: &str = "deleted";

/// Whether the file was there.
fn was_found(result: io::Result<()>) -> io::Result<bool> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        other => other.map(|()| true),
    }
}

impl Engine {
    /// Deletes a container's writable layer if it is a task's and has exited, so that it can never start again. Returns
    /// whether anything was deleted.
    ///
    /// # Errors
    /// On an I/O error. The next call continues.
    pub fn delete_ended_layer<'a>(&'a self, id: &'a str) -> BoxFuture<'a, io::Result<bool>> {
        Box::pin(async move {
            let Some(container) = self.0.get(id) else {
                return Ok(false);
            };
            if !container.record().config.managed || container.phase() != Phase::Exited {
                return Ok(false);
            }
            let root = self.0.paths.rootfs(id);
            run_to_completion(async move {
                // A copy into the container holds this, and must not delay the deletion of other layers.
                let Ok(_busy) = container.busy.try_lock() else {
                    return Ok(false);
                };
                isolation::plain::blocking(move || {
                    was_found(std::fs::rename(root.join("upper"), root.join(DELETED)))?;
                    was_found(rooted::remove_tree(&root.join(DELETED)))
                })
                .await
            })
            .await
        })
    }

    /// Fails if the writable layer was deleted, because the container would seem to have only its image's files.
    pub(super) fn check_layer(&self, id: &str) -> Result<(), FilesError> {
        if disk::exists(&self.0.paths.rootfs(id).join("upper"))? {
            return Ok(());
        }
        Err(FilesError::Conflict(format!(
            "the files of container {id} were deleted, as those of ended tasks are when the disk is low on space: \
             its log and its volumes remain, so write files that you need to a volume"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_does_not_count_as_absence() {
        assert!(!was_found(Err(io::ErrorKind::NotFound.into())).unwrap());
        was_found(Err(io::ErrorKind::PermissionDenied.into())).unwrap_err();
    }
}
