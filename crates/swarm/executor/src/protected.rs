//! What a task of a protected stack gets because its file was written for another host.

use engine::{ContainerConfig, Engine, Injected, MountKind, MountPoints, NetworkMode, VolumeError};
use model::assignment::AssignedTask;
use notation::mounts::DIRECTORY_LABEL;

pub(crate) fn adapt(
    engine: &Engine,
    task: &AssignedTask,
    config: &mut ContainerConfig,
    injected: &mut Injected,
) {
    // Makers ask for generous limits, and a host that is itself a container cannot raise its own.
    if model::stack::is_protected(&task.service_labels) {
        for name in engine::lower_ulimits(&mut config.ulimits) {
            tracing::warn!(service = %task.service_name, name, "a ulimit is lowered to this host's");
        }
        injected.mount_points = MountPoints::Marked;
    }
    if let Some(name) = model::stack::host_name::labelled(&task.service_labels)
        && config.hostname.is_empty()
    {
        name.clone_into(&mut config.hostname);
        if config.network == NetworkMode::Host {
            // Programs resolve their own name, which this host's file may lack.
            config.extra_hosts.push(format!("127.0.1.1 {name}"));
        }
    }
    // Data that was brought along keeps its owners.
    for mount in &config.mounts {
        let MountKind::Volume(volume) = &mount.kind else {
            continue;
        };
        let is_inside = |path: &std::path::PathBuf| path.starts_with(&mount.target);
        if !volume.labels.contains_key(DIRECTORY_LABEL) {
            continue;
        }
        let is_own = match engine.volume(&volume.name) {
            Ok(found) => found.volume.labels.contains_key(DIRECTORY_LABEL),
            Err(error) => matches!(error, VolumeError::NotFound(_)),
        };
        (injected.user_directories).retain(|path| is_own || !is_inside(path));
    }
}
