//! Keeps the task of a deployer to the plain volumes of its own stack.

use agent::ExecError;
use engine::{ContainerConfig, Engine, MountKind, VolumeError};
use model::actor::STACK_LABEL;
use model::stack::{self, SHARED_LABEL};
use model::{Labels, TaskSpec};

/// Makes the volumes that the container creates belong to the task's stack. Returns the names of those to [`check`].
pub(crate) fn label(spec: &TaskSpec, config: &mut ContainerConfig) -> Vec<String> {
    let mut names = Vec::new();
    for mount in &mut config.mounts {
        if let (Some(stack), MountKind::Volume(volume)) = (&spec.volumes_of, &mut mount.kind) {
            volume.labels.insert(STACK_LABEL.into(), stack.clone());
            names.extend(Some(volume.name.clone()).filter(|name| !name.is_empty()));
        }
    }
    names
}

/// Checks those of the volumes that exist.
pub(crate) fn check(engine: &Engine, spec: &TaskSpec, names: &[String]) -> Result<(), ExecError> {
    let Some(stack) = &spec.volumes_of else {
        return Ok(());
    };
    for name in names {
        let volume = match engine.volume(name) {
            Ok(view) => view.volume,
            Err(VolumeError::NotFound(_)) => continue,
            Err(error) => {
                return Err(ExecError::transient(format!(
                    "cannot check volume {name}: {error}"
                )));
            }
        };
        if let Some(fault) = fault(stack, &volume.labels, &volume.options) {
            return Err(ExecError::permanent(format!(
                "volume {name} on this node {fault}, so a deployer of stack {stack} may not mount it: use another name, or ask an admin to create it with the label {SHARED_LABEL}={stack}"
            )));
        }
    }
    Ok(())
}

fn fault(stack: &str, labels: &Labels, options: &Labels) -> Option<&'static str> {
    if stack::is_shared_with(labels, stack) {
        None
    } else if stack::of(labels) != Some(stack) {
        Some("was not created for the stack")
    } else {
        (!options.is_empty()).then_some("has driver options")
    }
}
