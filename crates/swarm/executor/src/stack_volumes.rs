//! Restricts a deployer's task to the volumes that belong to its stack and have no driver options, or are shared with that stack.

use agent::ExecError;
use engine::{ContainerConfig, Engine, MountKind, VolumeError};
use model::actor::STACK_LABEL;
use model::stack::{self, SHARED_LABEL};
use model::{Labels, TaskSpec};
use std::collections::BTreeSet;

const COMPOSE_SERVICE: &str = "com.docker.compose.service";
const COMPOSE_ONE_OFF: &str = "com.docker.compose.oneoff";

/// Labels the container's volumes, so that any that it creates belong to the task's stack. Returns the names of the volumes
/// to [`check`].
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

/// Fails if one of these volumes exists, and the deployer of the task's stack may not mount it.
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

/// Makes the task wait while a Compose container of the same service writes to one of its volumes. That happens when a
/// stack is deployed to replace a Compose project that still runs.
pub(crate) fn check_no_twin(
    engine: &Engine,
    service: &str,
    config: &ContainerConfig,
) -> Result<(), ExecError> {
    let own = BTreeSet::from_iter(written(config));
    if own.is_empty() {
        return Ok(());
    }
    for view in engine.list().iter().filter(|it| it.state.is_up()) {
        let other = &view.record.config;
        // Only `COMPOSE_ONE_OFF` shows that Compose runs the container. A task inherits Compose's other labels from an
        // image that Compose has built.
        let name = other
            .labels
            .get(COMPOSE_SERVICE)
            .filter(|_| other.labels.contains_key(COMPOSE_ONE_OFF));
        if name.is_some_and(|name| service.ends_with(&format!("_{name}")))
            && let Some(volume) = written(other).find(|it| own.contains(it))
        {
            return Err(ExecError::transient(format!(
                "Compose runs this service with volume {volume} on this node: stop it with 'starling compose down' there"
            )));
        }
    }
    Ok(())
}

fn written(config: &ContainerConfig) -> impl Iterator<Item = &String> {
    config.mounts.iter().filter_map(|mount| match &mount.kind {
        MountKind::Volume(volume) if !mount.read_only => Some(&volume.name),
        _ => None,
    })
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
