//! Updates the limits or the restart policy of an existing container.

use crate::config::{ContainerConfig, ResourceConfig, RestartPolicy};
use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::FindError;
use crate::events::ContainerAction;
use crate::record::Phase;
use std::sync::Arc;

/// A container could not be updated.
#[derive(Debug, thiserror::Error)]
pub enum UpdateError {
    /// The container was not found.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The limits are invalid.
    #[error("{0}")]
    Invalid(String),
    /// The update conflicts with the container's configuration.
    #[error("{0}")]
    Conflict(&'static str),
    /// The kernel rejected the update, or it could not be persisted.
    #[error("{0}")]
    Failed(String),
}

impl Engine {
    /// Updates a container's limits, immediately if it is running, and optionally its restart policy. Returns warnings.
    ///
    /// # Errors
    /// When `edit` fails or its result is invalid.
    pub async fn update(
        &self,
        reference: &str,
        restart: Option<RestartPolicy>,
        edit: impl FnOnce(&mut ResourceConfig) -> Result<(), String> + Send + 'static,
    ) -> Result<Vec<String>, UpdateError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        run_to_completion(async move {
            let _busy = container.busy.lock().await;
            if container.phase() == Phase::Removed {
                return Err(FindError::NotFound(container.id.clone()).into());
            }
            let old = &container.record().config;
            let (mut resources, restart) = (old.resources.clone(), restart.unwrap_or(old.restart));
            edit(&mut resources).map_err(UpdateError::Invalid)?;
            check(old, &resources, restart)?;
            let warnings = resources.discard_unsupported();
            let changed = engine.replace_limits(&container, resources, restart).await;
            changed.map_err(UpdateError::Failed)?;
            engine.0.emit(&container, ContainerAction::Update);
            Ok(warnings)
        })
        .await
    }

    /// Applies the limits to the kernel first, since it may reject a memory limit below the current usage.
    async fn replace_limits(
        &self,
        container: &Arc<Container>,
        resources: ResourceConfig,
        restart: RestartPolicy,
    ) -> Result<(), String> {
        let old = &container.record().config;
        let at_once = container.phase() == Phase::Running && resources != old.resources;
        let apply = |resources: &ResourceConfig| {
            let (parent, id, limits) = (
                self.cgroup_parent(old).to_owned(),
                container.id.clone(),
                resources.limits(),
            );
            isolation::plain::blocking(move || {
                sandbox::change_limits(&parent, &id, &limits).map_err(std::io::Error::other)
            })
        };
        let changed = async {
            if at_once {
                apply(&resources).await.map_err(|error| error.to_string())?;
            }
            container
                .change(|record| {
                    record.config.resources = resources;
                    record.config.restart = restart;
                })
                .await
        }
        .await;
        if changed.is_err()
            && at_once
            && let Err(error) = apply(&old.resources).await
        {
            tracing::warn!(
                container = container.id,
                %error,
                "some limits of a failed update stay in effect until the container exits"
            );
        }
        changed
    }
}

fn check(
    old: &ContainerConfig,
    resources: &ResourceConfig,
    restart: RestartPolicy,
) -> Result<(), UpdateError> {
    let swap = resources.tuning.memory_swap;
    let outgrows_swap = swap > 0
        && swap == old.resources.tuning.memory_swap
        && resources.memory_bytes > swap.unsigned_abs();
    let conflict = if restart != RestartPolicy::No && old.auto_remove {
        "Restart policy cannot be updated because AutoRemove is enabled for the container"
    } else if restart != RestartPolicy::No && old.managed {
        "the swarm manages this container's restarts: use 'service update --restart-condition'"
    } else if outgrows_swap {
        "Memory limit should be smaller than already set memoryswap limit, update the memoryswap at the same time"
    } else {
        return resources.check().map_err(UpdateError::Invalid);
    };
    Err(UpdateError::Conflict(conflict))
}
