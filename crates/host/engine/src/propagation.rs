//! The propagation of bind mounts.
//!
//! As in Docker, a bind whose source contains the data root or lies within it follows the host's mounts by default.
//! Otherwise a container with `-v /:/host` would miss later mounts, and keep volumes and disks in use that the host has
//! unmounted.

use crate::config::{ContainerConfig, MountConfig, MountKind, ReadOnlyRecursion};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// The targets of the binds whose source contains the data root or lies within it. Blocks.
pub(crate) fn data_root_binds(mounts: &[MountConfig], data_root: &Path) -> BTreeSet<PathBuf> {
    let data_root = resolved(data_root);
    let overlaps = |mount: &&MountConfig| match &mount.kind {
        MountKind::Bind { source, .. } => {
            let source = resolved(source);
            source.starts_with(&data_root) || data_root.starts_with(&source)
        }
        _ => false,
    };
    let found = mounts.iter().filter(overlaps);
    found.map(|mount| mount.target.clone()).collect()
}

/// See [`ContainerConfig::bound_volumes`]. This blocks.
pub(crate) fn bound_volumes(mounts: &[MountConfig], volumes: &Path) -> BTreeMap<PathBuf, String> {
    let volumes = resolved(volumes);
    BTreeMap::from_iter(mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Bind { source, .. } => Some((
            mount.target.clone(),
            name_below(&resolved(source), &volumes)?,
        )),
        _ => None,
    }))
}

fn name_below(path: &Path, directory: &Path) -> Option<String> {
    let name = path.strip_prefix(directory).ok()?.iter().next()?;
    name.to_str().map(str::to_owned)
}

/// Resolves the symlinks in the part of a path that exists.
fn resolved(path: &Path) -> PathBuf {
    let real = path.ancestors().find_map(|known| {
        let rest = path.strip_prefix(known).ok()?;
        Some(known.canonicalize().ok()?.join(rest))
    });
    real.unwrap_or_else(|| path.to_owned())
}

impl ContainerConfig {
    /// The volume in whose directory the source of a bind mount is, also by a link such as `/var/lib/docker/volumes`.
    pub(crate) fn bound_volume(&self, mount: &MountConfig, volumes: &Path) -> Option<String> {
        let MountKind::Bind { source, .. } = &mount.kind else {
            return None;
        };
        // Resolving it now could hang on a share.
        self.bound_volumes
            .get(&mount.target)
            .cloned()
            .or_else(|| name_below(source, volumes))
    }

    /// Whether this mount is `rslave` although it names no propagation.
    pub fn is_slave_by_default(&self, mount: &MountConfig) -> bool {
        let MountKind::Bind {
            propagation,
            recursion,
            ..
        } = &mount.kind
        else {
            return false;
        };
        // Mounts that arrive later are writable.
        propagation.is_empty()
            && *recursion != ReadOnlyRecursion::Force
            && self.data_root_binds.contains(&mount.target)
    }

    /// Warnings about the propagation of a created container's binds. Docker refuses these, but 0.3.0 accepted them.
    pub fn propagation_warnings(&self) -> Vec<String> {
        let warning = |mount: &MountConfig| match &mount.kind {
            MountKind::Bind {
                source,
                propagation,
                ..
            } if !["", "rslave", "rshared"].contains(&propagation.as_str())
                && self.data_root_binds.contains(&mount.target) =>
            {
                Some(format!(
                    "The bind of {} overlaps the data root. With the propagation {propagation}, it can keep file systems in use that \
                     the host has unmounted: use rslave.",
                    source.display()
                ))
            }
            _ => None,
        };
        self.mounts.iter().filter_map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_binds_that_overlap_the_data_root_follow_the_host() {
        let scratch = tempfile::tempdir().unwrap();
        let data_root = scratch.path().join("data");
        std::fs::create_dir(&data_root).unwrap();
        std::os::unix::fs::symlink("data", scratch.path().join("link")).unwrap();
        let (usual, force) = (ReadOnlyRecursion::IfPossible, ReadOnlyRecursion::Force);
        for (source, propagation, recursion, expected) in [
            ("/", "", usual, (true, 0)),
            ("data", "", usual, (true, 0)),
            ("link/new/below", "", usual, (true, 0)),
            ("database", "", usual, (false, 0)),
            ("database", "rprivate", usual, (false, 0)),
            ("/", "", force, (false, 0)),
            ("/", "rshared", usual, (false, 0)),
            ("/", "rprivate", usual, (false, 1)),
            ("data", "slave", usual, (false, 1)),
        ] {
            let mounts = vec![MountConfig {
                target: "/t".into(),
                read_only: true,
                kind: MountKind::Bind {
                    source: scratch.path().join(source),
                    propagation: propagation.into(),
                    recursive: true,
                    create_source: true,
                    recursion,
                },
                origin: Default::default(),
            }];
            let config = ContainerConfig {
                data_root_binds: data_root_binds(&mounts, &data_root),
                mounts,
                ..ContainerConfig::default()
            };
            let is_slave = config.is_slave_by_default(&config.mounts[0]);
            let found = (is_slave, config.propagation_warnings().len());
            assert_eq!(found, expected, "{source} {propagation}");
        }
    }
}
