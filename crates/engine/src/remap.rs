//! Which containers have users of their own, and which of their mounts are theirs.

use crate::config::ContainerConfig;
use crate::engine::Engine;
use crate::error::StartError;
use crate::record::EXIT_NOT_STARTED;
use crate::{files, spec, volumes};
use sandbox::{ContainerSpec, Remap};
use std::path::PathBuf;

impl Engine {
    /// By the daemon's setting of now: nothing on disk depends on it.
    pub(crate) fn remap(&self, config: &ContainerConfig) -> Option<Remap> {
        let ids = self.defaults().remap.filter(|_| !config.host_userns)?;
        let own_sources = Vec::new();
        Some(Remap { ids, own_sources })
    }

    /// Gives a run its users, if it has its own, with its volumes and the files that the engine writes for it.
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
            // One with options is a place of the host or of a server, where others come, too: there the container is who it
            // is on the host, as in a bind mount.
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

/// The container can make setuid programs of the host's root below it.
fn close(directory: PathBuf) -> Result<(), StartError> {
    files::set_mode(&directory, files::PRIVATE).map_err(|error| StartError::Failed {
        message: format!(
            "cannot keep the host's users out of {}: {error}",
            directory.display()
        ),
        exit_code: EXIT_NOT_STARTED,
    })
}
