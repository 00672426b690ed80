//! Refuses a client's new volume or container that would be an empty twin of a protected volume, or its second writer.
//! Tasks, imports and copies of volumes take other routes, and a container that exists may always start again.

use backend::VolumeUse;
use engine::{Engine, MountKind};
use executor::SERVICE_NAME_LABEL;
use model::actor::STACK_LABEL;
use notation::writers::{WRITES_WITH_LABEL, lists};
use std::io;
use std::path::Path;
use volume_agent::{VolumeLocation, protected_volumes};

/// Why one of the uses is refused, if one is. `writes_with` is the container's [`WRITES_WITH_LABEL`]. Blocks.
pub(super) fn refusal(
    engine: &Engine,
    data_root: &Path,
    uses: &[VolumeUse],
    writes_with: Option<&String>,
) -> io::Result<Option<String>> {
    let protected = protected_volumes(data_root)?;
    for VolumeUse { name, writes } in uses {
        let Some(VolumeLocation { elsewhere, service }) = protected.get(name) else {
            continue;
        };
        match elsewhere {
            Some(host) if !has_data(engine, name)? => {
                return Ok(Some(format!(
                    "the protected volume {name} is on {host}, and this host would have an empty one: on a manager, save its files with 'starling volume export {name}', or use them with 'starling service run {service} COMMAND'"
                )));
            }
            None if *writes => {
                if let Some(writer) = unnamed_writer(engine, name, writes_with) {
                    return Ok(Some(format!(
                        "the container would be a second writer of the protected volume {name}, beside {writer}: mount it read-only, or use 'starling service run {writer} COMMAND'. If both may write at once, give the container the label {WRITES_WITH_LABEL}={writer}"
                    )));
                }
            }
            _ => {}
        }
    }
    Ok(None)
}

/// Whether this host has files of its own under that name, such as those of a project before its migration.
fn has_data(engine: &Engine, name: &str) -> io::Result<bool> {
    let Ok(view) = engine.volume(name) else {
        return Ok(false);
    };
    Ok(!view.volume.options.is_empty() || view.volume.mountpoint.read_dir()?.next().is_some())
}

/// A service whose task writes to the volume, and that `writes_with` does not name.
fn unnamed_writer(engine: &Engine, name: &str, writes_with: Option<&String>) -> Option<String> {
    let users = engine.volume(name).ok()?.users;
    let mut containers = users.iter().filter_map(|id| engine.inspect(id).ok());
    containers.find_map(|container| {
        let config = &container.record.config;
        let writes = config.mounts.iter().any(|mount| {
            !mount.read_only && matches!(&mount.kind, MountKind::Volume(it) if it.name == name)
        });
        let service = config.labels.get(SERVICE_NAME_LABEL)?;
        let mut names = [service].into_iter().chain(config.labels.get(STACK_LABEL));
        let is_named = names.any(|it| lists(writes_with, it));
        (config.managed && container.state.is_up() && writes && !is_named).then(|| service.clone())
    })
}
