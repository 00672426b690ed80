//! User namespace remapping: which containers are remapped, and which of their mounts.

use crate::config::ContainerConfig;
use crate::engine::Engine;
use crate::error::StartError;
use crate::record::EXIT_NOT_STARTED;
use crate::{files, spec, volumes};
use sandbox::{ContainerSpec, Remap};
use std::path::PathBuf;

impl Engine {
    /// The remapping under the daemon's current setting. Nothing on disk depends on it.
    pub(crate) fn remap(&self, config: &ContainerConfig) -> Option<Remap> {
        let ids = self.defaults().remap.filter(|_| !config.host_userns)?;
        let own_sources = Vec::new();
        Some(Remap { ids, own_sources })
    }

    /// Applies the remapping, if any, to a run, including its volumes and the files that the engine writes for it.
    pub(crate) fn remap_run(
        &self,
        config: &ContainerConfig,
        sources: &spec::Sources,
        spec: &mut ContainerSpec,
    ) -> Result<(), StartError> {
        let Some(mut remap) = self.remap(config) else {
            return Ok(());
        };
        let written = [&spec.hosts_file, &spec.hostname_file, &spec.resolv_file];
        remap
            .own_sources
            .extend(written.into_iter().flatten().cloned());
        for (target, mount) in volumes::of(config) {
            // A volume with options is a host directory or a share that others use too. There the container keeps its
            // host IDs, as in a bind mount.
            if self.volume(&mount.name)?.volume.options.is_empty() {
                close(self.0.paths.volumes().join(&mount.name))?;
                close(self.0.paths.mounts())?;
                remap.own_sources.extend(sources.get(target).cloned());
            }
        }
        spec.remap = Some(remap);
        Ok(())
    }
}

/// Restricts access to a directory, because the container can create setuid-root executables below it.
fn close(directory: PathBuf) -> Result<(), StartError> {
    files::set_mode(&directory, files::PRIVATE).map_err(|error| StartError::Failed {
        message: format!(
            "cannot keep the host's users out of {}: {error}",
            directory.display()
        ),
        exit_code: EXIT_NOT_STARTED,
    })
}
