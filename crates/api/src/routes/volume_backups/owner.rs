//! Tells this swarm's or this host's backups from those of others.

use super::{backend, has_no_swarm, settings};
use crate::routes::{copies, swarm};
use crate::{Api, ApiError};
use http::StatusCode;
use model::control::Query;
use model::validate::is_volume_name;
use model::volume::backup::{Destination, Owner};

/// The most repositories that are read before a destination is set, because each takes a process. If another swarm uses the
/// destination, most repositories show that.
const MAX_SAMPLED: usize = 16;

async fn swarm_id(api: &Api) -> Result<String, ApiError> {
    match has_no_swarm(api) {
        true => Ok(String::new()),
        false => Ok(swarm::cluster(api).await?.id.to_string()),
    }
}

/// The swarm and the lineage of this volume. A restore prefers the backups that match them.
pub(super) async fn of(api: &Api, volume: &str) -> Result<Owner, ApiError> {
    let lineage = match has_no_swarm(api) {
        true => Vec::from_iter(backend(api)?.local_lineage(volume)),
        false => {
            let found = api.swarm.query(Query::Claims).await?;
            let claim = copies::claim_of(&found, volume);
            claim.map(|it| it.lineage()).unwrap_or_default()
        }
    };
    let swarm = swarm_id(api).await?;
    Ok(Owner { swarm, lineage })
}

/// Refuses a new destination that another swarm uses. Retention and restores do not rely on this, so a repository that cannot
/// be read is accepted.
pub(super) async fn refuse_foreign(api: &Api, destination: &Destination) -> Result<(), ApiError> {
    let refuse = |whose: String| {
        let text = format!(
            "{} has the backups of {whose}: choose another destination, or use --force to share it. If that swarm is lost, 'starling swarm create --restore' brings it back onto hosts that are in no swarm",
            destination.location.destination
        );
        Err(ApiError::new(StatusCode::CONFLICT, text))
    };
    let old = settings(api).await?.destination;
    match old.filter(|it| it.has_repositories_of(destination)) {
        Some(old) if old.paused => return refuse("the swarm that this one is a clone of".into()),
        Some(_) => return Ok(()),
        None => {}
    }
    let (backend, own) = (backend(api)?, swarm_id(api).await?);
    let states = backend.states(destination.location.clone()).await?;
    if let Some(newest) = states.last().filter(|it| it.swarm != own) {
        return refuse(format!("the swarm {}", newest.swarm));
    }
    let names = backend.repositories(destination.location.clone()).await?;
    for name in names
        .iter()
        .filter(|it| is_volume_name(it))
        .take(MAX_SAMPLED)
    {
        let listed = backend.list(backend.access(destination, name), true).await;
        let newest = listed.ok().and_then(|mut it| it.backups.pop());
        if let Some(backup) = newest.filter(|it| !it.swarm.is_empty() && it.swarm != own) {
            return refuse(format!("the swarm {}", backup.swarm));
        }
    }
    Ok(())
}
