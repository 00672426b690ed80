//! Creates an image from a container's changes.

use super::FilesError;
use super::pack::Tar;
use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::PauseError;
use crate::events::ContainerAction;
use crate::record::Phase;
use crate::volumes::KEPT_ATTRIBUTES;
use futures_util::future::BoxFuture;
use images::{Commit, ImageId, ImportError};
use sandbox::Owners;
use std::io;
use std::sync::Arc;

/// An empty marker file in the directory of a container that is paused for a commit. If this daemon dies, the next one
/// unpauses the container. The marker needs no sync, since no pause survives a reboot.
const PAUSED: &str = "committing";

impl Engine {
    /// Creates an image from the container's image plus one layer, and fills in the parent and history. Volumes,
    /// secrets and the engine's files are excluded. Runs to completion even if the caller is cancelled.
    ///
    /// # Errors
    /// When the name is invalid, or on an I/O error. Nothing is left behind.
    pub fn commit<'a>(
        &'a self,
        reference: &'a str,
        mut commit: Commit,
        pause: bool,
    ) -> BoxFuture<'a, Result<ImageId, FilesError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.container_actions.time("commit");
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            commit.check()?;
            let record = container.record();
            let parent = self.0.images.inspect(&record.image_id).map_err(|error| {
                FilesError::Invalid(format!(
                    "the container's image is missing ({error}): pull it again, or use export and import"
                ))
            })?;
            commit.parent = Some(parent.id.clone());
            // Include the volumes that the container overrides with its own mounts.
            commit
                .config
                .volumes
                .0
                .extend(parent.config.volumes.0.clone());
            commit.container.clone_from(&record.id);
            commit.container_image.clone_from(&record.config.image);
            commit.created_by = record.process.command.join(" ");
            let (comment, image_ref) = (
                commit.comment.clone(),
                commit.reference.clone().unwrap_or_default(),
            );
            run_to_completion(async move {
                let _alone = container.committing.lock().await;
                if pause {
                    engine.pause_for_commit(&container).await?;
                }
                let made = engine.make_image(Arc::clone(&container), commit).await;
                engine.end_commit(&container).await;
                let id = made?;
                let image_id = id.to_string();
                engine.0.emit(
                    &container,
                    ContainerAction::Commit {
                        comment,
                        image_id,
                        image_ref,
                    },
                );
                Ok(id)
            })
            .await
        })
    }

    async fn make_image(
        &self,
        container: Arc<Container>,
        commit: Commit,
    ) -> Result<ImageId, FilesError> {
        let (layers, images) = (self.layers(&container)?, self.0.images.clone());
        // Otherwise files would be silently missing.
        let engine = self.clone();
        let removed = std::iter::from_fn(move || {
            let error = match container.phase() {
                Phase::Removed => io::Error::other("the container was removed during the commit"),
                _ => match engine.check_layer(&container.id) {
                    Ok(()) => engine.gate_of(&container).confirm_blocking().err()?,
                    Err(error) => io::Error::other(error),
                },
            };
            Some(Err(error))
        });
        isolation::blocking::<_, FilesError>(move || {
            let tar = Tar::new(
                layers.members()?.chain(removed),
                Owners::default(),
                &KEPT_ATTRIBUTES,
            );
            images.commit(tar, commit).map_err(|error| match error {
                // The tar is ours, not the client's.
                ImportError::Corrupt(why) => {
                    io::Error::other(format!("cannot commit: {why}")).into()
                }
                error => error.into(),
            })
        })
        .await
    }

    async fn pause_for_commit(&self, container: &Container) -> Result<(), FilesError> {
        if container.phase() != Phase::Running || container.state.borrow().paused {
            return Ok(());
        }
        let mark = self.0.paths.container(&container.id).join(PAUSED);
        std::fs::File::create(&mark)?;
        let Err(error) = self.pause(&container.id).await else {
            return Ok(());
        };
        std::fs::remove_file(mark)?;
        match error {
            PauseError::Paused(_) | PauseError::NotRunning(_) | PauseError::Restarting(_) => Ok(()),
            error => Err(FilesError::host(error)),
        }
    }

    /// Unpauses a container that this daemon or an earlier one paused for a commit.
    pub(crate) async fn end_commit(&self, container: &Container) {
        let mark = self.0.paths.container(&container.id).join(PAUSED);
        // In doubt, the container goes on: it could otherwise stay paused for ever.
        if matches!(disk::exists(&mark), Ok(false)) {
            return;
        }
        match self.unpause(&container.id).await {
            Err(error) if container.state.borrow().paused => {
                tracing::error!(container = container.id, %error, "cannot unpause the container after a commit");
            }
            // The marker may have been removed with the container.
            _ => drop(std::fs::remove_file(mark)),
        }
    }
}
