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
        let checked = tokio::task::spawn_blocking(move || check(&engine, &claim)).await;
        checked.map_err(|error| ExecError::transient(error.to_string()))??;
    }
    Ok(())
}

fn check(engine: &Engine, claim: &Claim) -> Result<(), ExecError> {
    let Claim { volume, host, .. } = claim;
    let failed =
        |error| ExecError::transient(format!("cannot check the claimed volume {volume}: {error}"));
    let problem = match (engine.volume_mark(volume).map_err(failed)?, claim.state) {
        (VolumeMark::Marked(mark), _) if mark == claim.task.as_str() => return Ok(()),
        (VolumeMark::Missing, ClaimState::Adopted | ClaimState::Marked) => "is missing",
        (_, ClaimState::Marked) => "was replaced by another one of that name",
        (_, ClaimState::New | ClaimState::Adopted) => {
            return engine
                .mark_volume(volume, claim.task.as_str())
                .map_err(failed);
        }
    };
    Err(ExecError::permanent(format!(
        "the claimed volume {volume} on host {host} {problem}: restore it with 'starling volume import' on a manager, or release it with 'starling volume release {volume}'"
    )))
}
