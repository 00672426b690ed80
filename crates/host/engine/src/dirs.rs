//! The host paths of a container's parts.

use crate::config::ContainerConfig;
use crate::engine::Engine;
use std::path::PathBuf;

/// The directories of one container.
#[derive(Clone, Debug, Default)]
pub struct ContainerDirs {
    /// Holds `hosts`, `hostname` and `resolv.conf`.
    pub files: PathBuf,
    /// Holds `upper`, `work` and `merged`.
    pub root: PathBuf,
    /// The layers of its image, topmost first.
    pub lower: Vec<PathBuf>,
}

impl Engine {
    /// The directories of the container with this id.
    pub fn places(&self, id: &str) -> ContainerDirs {
        let container = self.0.get(id);
        let layers = container.as_ref().and_then(|found| found.layers.as_ref());
        ContainerDirs {
            files: self.0.paths.container(id),
            root: self.0.paths.rootfs(id),
            lower: layers.map(|held| held.lower.clone()).unwrap_or_default(),
        }
    }

    /// Where programs of the host reach the named volume.
    pub fn volume_path(&self, name: &str) -> PathBuf {
        self.served_at(name)
            .unwrap_or_else(|| self.0.paths.volumes().join(name).join("_data"))
    }

    /// The parent of a container's cgroup.
    pub(crate) fn cgroup_parent<'a>(&'a self, config: &'a ContainerConfig) -> &'a str {
        match config.cgroup_parent.as_str() {
            "" => &self.0.config.cgroup_parent,
            own => own,
        }
    }
}
