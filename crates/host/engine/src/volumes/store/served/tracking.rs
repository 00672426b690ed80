//! The servers whose record of written blocks backups, rounds and moves may rely on.

use super::{TRACKED, lock};
use crate::config::{ContainerConfig, MountKind};
use crate::engine::Engine;
use model::VolumeLabels;
use model::doctor::Problem;
use std::collections::BTreeSet;
use volume_fs::Server;
use volume_fs::changes::catalog_of;

impl ContainerConfig {
    /// Gives a standalone container's named volumes their servers, if its labels ask for that.
    pub(crate) fn serve_tracked_volumes(&mut self) {
        if self.managed || !VolumeLabels::of(&self.labels).tracks_writes {
            return;
        }
        for mount in &mut self.mounts {
            if let MountKind::Volume(volume) = &mut mount.kind {
                volume.tracked = !volume.anonymous;
            }
        }
    }
}

impl Engine {
    /// A volume's server, if it answers and no container is known to bypass it. Blocks.
    pub fn tracking_server(&self, name: &str) -> Option<Server> {
        let store = &self.0.volumes;
        let content = store.data_of(name);
        let server = store.server_of(name).filter(|server| {
            matches!(server.exchange(None), Ok(Some(_)))
                && matches!(server.covers(&content), Ok(true))
                && !self.is_bound_by_path(name)
        });
        if server.is_none() {
            // Writes may now go untracked, so the catalog could be wrong by the time that a server is relied on again.
            self.discard_catalog(name);
        }
        server
    }

    /// As [`Engine::tracking_server`], but only a server that keeps running while the volume has no containers. A move's last
    /// round needs that.
    pub(crate) fn lasting_tracking_server(&self, name: &str) -> Option<Server> {
        let server = self.tracking_server(name)?;
        let reasons = [self.0.volumes.marker(name), server.0.join(TRACKED)];
        let stays = reasons
            .iter()
            .any(|it| matches!(disk::exists(it), Ok(true)));
        stays.then_some(server)
    }

    /// Makes the next backup read everything.
    pub(crate) fn discard_catalog(&self, name: &str) {
        let _ = std::fs::remove_file(catalog_of(&self.0.volumes.data_of(name)));
    }

    /// Records that a volume's content has changed without a write through its server.
    pub fn note_untracked_write(&self, name: &str) {
        tracing::error!(
            volume = name,
            "a volume has changed without a write through its server"
        );
        lock(&self.0.volumes.servers.untracked).insert(name.into());
    }

    pub(crate) fn tracking_problems(&self) -> Vec<Problem> {
        let mut running = self.list();
        running.retain(|it| it.state.is_up());
        let mounts = running
            .iter()
            .flat_map(|it| crate::volumes::of(&it.record.config));
        let asked = BTreeSet::from_iter(
            mounts
                .filter(|(_, volume)| volume.tracked)
                .map(|(_, volume)| &volume.name),
        );
        let lacks_server = |name: &&String| {
            self.0.volumes.server_of(name).is_none()
                && self
                    .volume(name)
                    .is_ok_and(|it| it.volume.options.is_empty())
        };
        let problem = |name| {
            Problem::warning(
                "volumes",
                format!(
                    "volume {name} has track=writes, but was in use without it, so its backups, rounds and moves read everything"
                ),
                "stop all of its containers at once, and start one with the label first",
            )
        };
        let unserved = asked.into_iter().filter(lacks_server).map(problem);
        unserved.chain(self.untracked_writes()).collect()
    }

    fn untracked_writes(&self) -> Vec<Problem> {
        let mut names = lock(&self.0.volumes.servers.untracked);
        names.retain(|name| self.volume(name).is_ok());
        let problem = |name| {
            Problem::warning(
                "volumes",
                format!(
                    "volume {name} has changed without a write through its server, so backups of the day before may lack that change"
                ),
                "check the disk, and let programs of the host write to the Mountpoint of 'volume inspect'; then restart the daemon",
            )
        };
        names.iter().map(problem).collect()
    }
}
