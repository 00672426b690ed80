//! Checks a task's claimed volumes. The task starts only if they are the volumes that the claims were created for.

use agent::ExecError;
use engine::{ContainerConfig, Engine, MountKind, VolumeMark, VolumeRequest};
use model::{Claim, ClaimState};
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
        let checked = tokio::task::spawn_blocking(move || {
            // The task shows that a move of the volume has failed, even if the leader has not said so yet.
            let stays = engine.cancel_leaving(&claim.volume, claim.task.as_str());
            stays.map_err(|error| ExecError::transient(error.to_string()))?;
            check_claim(&engine, &claim)
        });
        let checked = checked.await;
        checked.map_err(|error| ExecError::transient(error.to_string()))??;
    }
    Ok(())
}

/// Checks that this host has the claim's volume. A copy that has moved here is installed, and a volume that is not
/// marked yet gets the mark. Blocks.
///
/// # Errors
/// When the volume is missing, or is another one.
pub fn check_claim(engine: &Engine, claim: &Claim) -> Result<(), ExecError> {
    let Claim { volume, host, .. } = claim;
    let failed =
        |error| ExecError::transient(format!("cannot check the claimed volume {volume}: {error}"));
    let installed = engine.install_copy(claim.task.as_str(), volume);
    installed.map_err(failed)?;
    let problem = match (engine.volume_mark(volume).map_err(failed)?, claim.state) {
        (VolumeMark::Marked(mark), _) if mark == claim.task.as_str() => return Ok(()),
        (VolumeMark::Missing, ClaimState::Adopted | ClaimState::Marked) => "is missing",
        (_, ClaimState::Marked) => "was replaced by another one of that name",
        _ if engine.is_leaving(volume).map_err(failed)? => {
            return Err(ExecError::permanent(format!(
                "the volume {volume} on host {host} may be outdated, because that host missed the end of its move: run the service on the host that has the data, or delete the file volumes/{volume}/leaving in the data root to use this copy"
            )));
        }
        (_, ClaimState::New | ClaimState::Adopted) => {
            return engine
                .mark_volume(volume, claim.task.as_str())
                .map_err(failed);
        }
    };
    Err(ExecError::permanent(format!(
        "the claimed volume {volume} on host {host} {problem}: restore it with 'starling volume import' on a manager, or release it with 'starling volume release {volume}'. If it was moved after the backup from which this swarm was restored, constrain the service to its new host before the release"
    )))
}
