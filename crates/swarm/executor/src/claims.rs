//! Checks a task's claimed volumes. The task starts only if they are the volumes that the claims were created for.

use crate::NODE_ID_LABEL;
use agent::ExecError;
use engine::{ContainerConfig, Engine, MountKind, VolumeMark, VolumeRequest};
use model::volume::{moves::retired_name, restore};
use model::{Claim, ClaimState};
use std::io;
use std::sync::Arc;

/// Checks and marks the volumes. A volume is created only for a new claim.
pub(crate) async fn secure(
    engine: &Engine,
    config: &ContainerConfig,
    claims: &[Arc<Claim>],
) -> Result<(), ExecError> {
    for claim in claims {
        let mount = config.mounts.iter().find_map(|mount| match &mount.kind {
            MountKind::Volume(volume) if volume.name == claim.volume => Some(volume),
            _ => None,
        });
        let Some(mount) = mount else { continue };
        if claim.state == ClaimState::New {
            let request = VolumeRequest {
                name: mount.name.clone(),
                driver: mount.driver.clone(),
                options: mount.options.clone(),
                labels: mount.labels.clone(),
            };
            let created = engine.create_volume(request).await;
            created.map_err(|error| crate::tasks::not_created(error.into()))?;
        }
        let (engine, claim) = (engine.clone(), Arc::clone(claim));
        let checked = isolation::spawn_blocking(move || {
            let failed = |error: io::Error| ExecError::transient(error.to_string());
            // A move marks the volume as leaving. If the move has failed, the task's claim may say so before the leader's
            // order arrives, so the marker is removed here. A claim that was restored from a backup lists no discarded
            // copies.
            let mark = claim.mark.as_str();
            if claim.discarded.iter().any(|copy| copy.mark == mark) {
                engine.cancel_leaving(&claim.volume, mark).map_err(failed)?;
            }
            check_claim(&engine, &claim)?;
            match engine.is_leaving(&claim.volume).map_err(failed)? {
                true => Err(outdated(&claim)),
                false => Ok(()),
            }
        });
        let checked = checked.await;
        checked.map_err(|error| ExecError::transient(error.to_string()))??;
    }
    Ok(())
}

fn outdated(claim: &Claim) -> ExecError {
    ExecError::permanent(restore::outdated(claim))
}

/// Checks that this host has the claim's volume. A copy that has moved here is installed, and a volume that is not
/// marked yet gets the mark. Blocks.
///
/// # Errors
/// When the volume is missing, or is another one.
pub fn check_claim(engine: &Engine, claim: &Claim) -> Result<(), ExecError> {
    let volume = &claim.volume;
    let failed =
        |error| ExecError::transient(format!("cannot check the claimed volume {volume}: {error}"));
    let installed = engine.install_copy(claim.mark.as_str(), volume);
    installed.map_err(failed)?;
    let mark = claim.mark.as_str();
    let record_chain = || engine.record_chain(volume, mark, &claim.follows);
    let found = engine.volume_mark(volume).map_err(failed)?;
    // An operator has chosen this copy, so it may be used again even if a move has marked it as leaving.
    if let (VolumeMark::Marked(has), ClaimState::Adopted) = (&found, claim.state)
        && claim.follows.contains(has)
    {
        engine.cancel_leaving(volume, has).map_err(failed)?;
    }
    if matches!(&found, VolumeMark::Marked(has) if has == mark) {
        return record_chain().map_err(failed);
    }
    // A late order of a move or a failover may have retired the claimed volume before the claim has learned of its mark.
    let retired = engine.volume_mark(&retired_name(volume, mark));
    let state = match retired.map_err(failed)? {
        VolumeMark::Missing => claim.state,
        _ => ClaimState::Marked,
    };
    let problem = match (found, state) {
        (VolumeMark::Missing, ClaimState::Adopted | ClaimState::Marked) => "is missing",
        (_, ClaimState::Marked) => "was replaced by another one of that name",
        _ if engine.is_leaving(volume).map_err(failed)? => return Err(outdated(claim)),
        (_, ClaimState::New | ClaimState::Adopted) => {
            let marked = engine.mark_volume(volume, mark);
            return marked.and_then(|()| record_chain()).map_err(failed);
        }
    };
    Err(ExecError::permanent(restore::unusable(claim, problem)))
}

/// Checks that no global task runs with a volume that is to move. The leader stops only the tasks that follow a claim.
///
/// # Errors
/// When a global task uses the volume, or the volume is missing.
pub fn check_no_global_task(engine: &Engine, volume: &str) -> io::Result<()> {
    let users = engine.volume(volume).map_err(io::Error::other)?.users;
    for container in users.iter().filter_map(|id| engine.inspect(id).ok()) {
        let config = &container.record.config;
        // The name of a global task has the node's ID in place of a slot.
        let slot = config.name.rsplit('.').nth(1);
        let is_global = slot == config.labels.get(NODE_ID_LABEL).map(String::as_str);
        if config.managed && is_global && container.state.is_up() {
            return Err(io::Error::other(format!(
                "the global task {} uses the volume {volume}: stop its service first",
                config.name
            )));
        }
    }
    Ok(())
}
