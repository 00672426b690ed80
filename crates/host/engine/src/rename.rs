//! Renames a container.

use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::{CreateError, FindError};
use crate::events::ContainerAction;
use crate::record::Phase;
use futures_util::future::BoxFuture;
use std::sync::Arc;

/// A container could not be renamed.
#[derive(Debug, thiserror::Error)]
pub enum RenameError {
    /// The container was not found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// Docker's text.
    #[error("Neither old nor new names may be empty")]
    Empty,
    /// Docker's text.
    #[error("Renaming a container with the same name as its current name")]
    Same,
    /// The name is invalid or in use.
    #[error("Error when allocating new name: {0}")]
    Name(CreateError),
    /// The new name could not be persisted.
    #[error("cannot save the new name: {0}")]
    Record(String),
}

impl Engine {
    /// Renames a container, running or not.
    ///
    /// # Errors
    /// When the name is invalid or in use.
    pub fn rename<'a>(
        &'a self,
        reference: &'a str,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), RenameError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            let name = name.strip_prefix('/').unwrap_or(name).to_owned();
            if name.is_empty() {
                return Err(RenameError::Empty);
            }
            check_name(&name).map_err(RenameError::Name)?;
            run_to_completion(async move { engine.give_name(&container, name).await }).await
        })
    }

    async fn give_name(&self, container: &Arc<Container>, name: String) -> Result<(), RenameError> {
        let _busy = container.busy.lock().await;
        let old_name = container.record().config.name.clone();
        if container.phase() == Phase::Removed {
            return Err(FindError::NotFound(old_name).into());
        }
        if name == old_name {
            return Err(RenameError::Same);
        }
        // Hold both names until the new one is on disk, so that a crash cannot leave two containers with one name.
        let reservation = match self.0.reserve(&name, &container.id) {
            Ok(reservation) => reservation,
            Err(id) => return Err(RenameError::Name(CreateError::NameInUse { name, id })),
        };
        let changed = container.change(|record| record.config.name = name);
        changed.await.map_err(RenameError::Record)?;
        reservation.replace(&old_name);
        self.rename_on_networks(&container.id, &old_name, &container.record().config.name)
            .await;
        self.0.emit(container, ContainerAction::Rename { old_name });
        Ok(())
    }
}

/// Docker's rule and text.
pub(crate) fn check_name(name: &str) -> Result<(), CreateError> {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.-".contains(byte);
    match name.as_bytes() {
        [first, rest @ ..] if first.is_ascii_alphanumeric() && rest.iter().all(is_allowed) => {
            Ok(())
        }
        _ => Err(CreateError::Invalid(format!(
            "Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed"
        ))),
    }
}
