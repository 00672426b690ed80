//! Access to a container's root: through its own mounts while it runs, and through new mounts otherwise.

use super::FilesError;
use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::FindError;
use crate::inject::Injected;
use crate::record::Phase;
use crate::{files, spec};
use sandbox::View;
use sandbox::spec::Rootfs;
use std::io;
use std::sync::Arc;

/// The overlay work directory for these mounts. Mounting empties it, and the container's own shows whether it has run.
const WORK: &str = "view";

/// Which of a container's files are visible.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The image and the writable layer.
    Bare,
    /// Also volumes and bind mounts, and tmpfs mounts while the container runs.
    WithMounts,
}

impl Engine {
    /// Runs `work` on a blocking thread. A stopped container cannot start during that time, because a layer must not be
    /// written through two overlays. Reads may continue afterwards.
    pub(super) async fn with_view<T: Send + 'static>(
        &self,
        container: &Arc<Container>,
        scope: Scope,
        work: impl FnOnce(View) -> Result<T, FilesError> + Send + 'static,
    ) -> Result<T, FilesError> {
        let (engine, container) = (self.clone(), Arc::clone(container));
        run_to_completion(async move {
            let (mut view, mut busy) = (enter(&container, scope).await?, None);
            if view.is_none() {
                busy = Some(container.busy.lock().await);
                view = enter(&container, scope).await?;
            }
            let _busy = busy.filter(|_| view.is_none());
            let view = match view {
                Some(view) => view,
                None => engine.mount_view(&container, scope).await?,
            };
            let result = isolation::blocking::<_, FilesError>(move || work(view)).await;
            engine.gate_of(&container).confirm().await?;
            result
        })
        .await
    }

    async fn mount_view(&self, container: &Container, scope: Scope) -> Result<View, FilesError> {
        if container.phase() == Phase::Removed {
            return Err(FindError::NotFound(container.id.clone()).into());
        }
        self.check_layer(&container.id)?;
        let (mut record, paths) = (
            Arc::unwrap_or_clone(container.record()),
            self.0.paths.clone(),
        );
        let lower = self.lower(container).map_err(FilesError::host)?;
        let mut sources = spec::Sources::new();
        match scope {
            Scope::Bare => record.config.mounts.clear(),
            Scope::WithMounts => {
                sources = self
                    .mount_volumes(container)
                    .await
                    .map_err(FilesError::host)?
            }
        }
        let view = isolation::blocking::<_, FilesError>(move || {
            let mut spec = spec::build(&record, &paths, lower, &sources, Injected::default())
                .map_err(FilesError::host)?;
            // Otherwise unmounting would wait for a sync of the entire file system.
            spec.volatile = true;
            let Rootfs::Overlay { work, .. } = &mut spec.rootfs;
            *work = paths.rootfs(&record.id).join(WORK);
            match rooted::remove_tree(work) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
                _ => files::make_directory(work, files::PRIVATE)?,
            }
            Ok(View::mount(spec, scope == Scope::Bare)?)
        })
        .await;
        if container.has_volumes() {
            self.volumes_started(container, container.phase() != Phase::Running)
                .await;
        }
        view
    }
}

async fn enter(container: &Container, scope: Scope) -> Result<Option<View>, FilesError> {
    let (id, pid) = (container.id.clone(), container.state.borrow().pid);
    if pid == 0 {
        return Ok(None);
    }
    isolation::blocking::<_, FilesError>(move || Ok(View::enter(&id, pid, scope == Scope::Bare)?))
        .await
}
