//! Removing containers, with the slow part in the background.

use crate::container::{Container, run_to_completion};
use crate::engine::{Engine, Inner};
use crate::error::{RemoveError, StopError};
use crate::events::ContainerAction;
use crate::paths::Paths;
use crate::record::{ContainerRecord, ContainerView, Phase};
use crate::removed::Removed;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use std::fs::File;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The trash is also emptied at this interval without a notification, to retry failed deletions.
const TRASH_PERIOD: Duration = Duration::from_secs(60);
/// Containers that a prune removes at a time: they share a sync, and each takes a thread.
const PRUNE_CONCURRENCY: usize = 16;

/// How a container is removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoveOptions {
    /// Kill the container first if it is up.
    pub force: bool,
    /// Also remove its anonymous volumes.
    pub volumes: bool,
}

impl Engine {
    /// Removes a container with its root file system, logs and anonymous volumes. Its files are deleted in the
    /// background.
    ///
    /// # Errors
    /// When there is no such container, or it is running and `force` is not set.
    pub async fn remove(&self, reference: &str, force: bool) -> Result<(), RemoveError> {
        let volumes = true;
        self.remove_with(reference, RemoveOptions { force, volumes })
            .await
    }

    /// Like [`Engine::remove`], but can keep the volumes.
    ///
    /// # Errors
    /// As [`Engine::remove`].
    pub fn remove_with<'a>(
        &'a self,
        reference: &'a str,
        options: RemoveOptions,
    ) -> BoxFuture<'a, Result<(), RemoveError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.container_actions.time("delete");
            let (engine, container) = match self.0.find(reference) {
                Err(_) if self.hide_removed(reference) => return Ok(()),
                found => (self.clone(), found?),
            };
            if std::mem::replace(&mut container.pending().removal, true) {
                return Err(RemoveError::InProgress(reference.into()));
            }
            run_to_completion(async move {
                let result = engine.end_and_forget(&container, options).await;
                container.pending().removal = false;
                engine.hide_removed(&container.id);
                result
            })
            .await
        })
    }

    /// Removes the matching containers that are not up, keeping their volumes. Returns their IDs with the sizes of
    /// their writable layers. A managed container that has not run yet is about to, so it is kept.
    pub async fn prune(&self, wanted: impl Fn(&ContainerRecord) -> bool) -> Vec<(String, u64)> {
        let mut idle = self.list();
        idle.retain(|ContainerView { record, state }| {
            let waits = record.config.managed && state.phase == Phase::Created;
            !waits && !state.is_up() && wanted(record)
        });
        let removals = stream::iter(idle).map(|view| async move {
            let id = view.record.id.clone();
            let bytes = self
                .container_size(&id)
                .await
                .map_or(0, |size| size.writable);
            let removed = self.remove_with(&id, RemoveOptions::default()).await;
            // Other errors mean that it was started or removed in the meantime.
            if let Err(error @ RemoveError::Record(_)) = &removed {
                tracing::warn!(container = id, %error, "cannot prune the container");
            }
            removed.ok().map(|()| (id, bytes))
        });
        removals
            .buffered(PRUNE_CONCURRENCY)
            .filter_map(std::future::ready)
            .collect()
            .await
    }

    async fn end_and_forget(
        &self,
        container: &Arc<Container>,
        options: RemoveOptions,
    ) -> Result<(), RemoveError> {
        if options.force {
            match self.kill_hard(container).await {
                Ok(()) | Err(StopError::NotRunning(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let _busy = container.busy.lock().await;
        let (name, state) = (
            container.record().config.name.clone(),
            container.view().state,
        );
        match state.phase {
            Phase::Removed => Ok(()),
            _ if state.paused => Err(RemoveError::Paused(name)),
            _ if state.is_up() => Err(RemoveError::Up {
                name,
                state: state.name(),
            }),
            _ => self.forget(container, options.volumes).await,
        }
    }

    /// Removes an auto-remove container, unless it is running or about to. The caller holds `busy`.
    pub(crate) async fn remove_if_automatic(&self, container: &Arc<Container>) {
        let is_due = container.record().config.auto_remove
            && matches!(container.phase(), Phase::Created | Phase::Exited)
            && container.pending().restarts == 0;
        if !is_due {
            return;
        }
        if !crate::step::is_step(&container.id) {
            // Whoever failed to start it has the error, and Docker removes it before it answers.
            let has_run = container.phase() == Phase::Exited;
            let directory = has_run.then(|| File::open(self.0.paths.container(&container.id)));
            let directory = directory.and_then(Result::ok);
            self.0.removed.add(container.view(), directory);
        }
        if let Err(error) = self.forget(container, true).await {
            tracing::error!(container = container.id, %error, "cannot auto-remove the container");
            container.state.send_modify(|state| {
                state.dead = true;
                state.error = error.to_string();
            });
            container.wake_waiters();
        }
    }

    /// Removes a container that does not run. The caller holds `busy`.
    async fn forget(&self, container: &Arc<Container>, volumes: bool) -> Result<(), RemoveError> {
        let (engine, removed) = (self.clone(), Arc::clone(container));
        let work = isolation::plain::blocking(move || engine.remove_files(&removed, volumes));
        work.await
            .map_err(|error| RemoveError::Record(error.to_string()))?;
        self.0.forget(&container.record());
        container.state.send_modify(|state| {
            state.phase = Phase::Removed;
            state.dead = false;
        });
        self.0.emit(container, ContainerAction::Destroy);
        container.wake_waiters();
        self.acknowledge_end(container).await;
        Ok(())
    }

    fn remove_files(&self, container: &Container, volumes: bool) -> std::io::Result<()> {
        let (id, inner) = (&container.id, &*self.0);
        inner.paths.remove(id, volumes)?;
        // Auto-removal needs no sync: it is repeated after a power loss.
        if !container.record().config.auto_remove && !crate::step::is_step(id) {
            inner.paths.sync()?;
        }
        inner.volumes.release(container.volume_names(), id, volumes);
        self.discard(id);
        Ok(())
    }

    /// Moves a container's files into the trash.
    pub(crate) fn discard(&self, id: &str) {
        if let Err(error) = self.0.paths.discard(id) {
            tracing::warn!(container = id, %error, "the files of a removed container stay until the next start");
        }
        self.0.trash.notify_one();
    }
}

/// Empties the trash until the engine is dropped.
pub(crate) async fn empty_trash(
    engine: Weak<Inner>,
    paths: Paths,
    removed: Removed,
    full: Arc<Notify>,
) {
    while engine.strong_count() > 0 {
        let (paths, removed) = (paths.clone(), removed.clone());
        let delete = move || paths.empty_trash(|inode| removed.needs(inode));
        let deleted = isolation::plain::spawn_blocking(delete).await;
        let next = deleted.unwrap_or_else(|error| {
            tracing::warn!(%error, "the trash could not be emptied");
            None
        });
        // A delay is harmless: nothing waits for the deletion.
        let next = next.unwrap_or_else(|| Instant::now() + TRASH_PERIOD);
        let _ = timeout_at(next, full.notified()).await;
    }
}
