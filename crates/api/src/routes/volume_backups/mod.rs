//! `/volume-backups`: the destination, requests for backups, and their state.
//!
//! A manager works on the swarm's state, and a host without a swarm on its own. Every other host returns the swarm's
//! refusal, which tells a worker's client to use a manager.

pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod keep;
pub(crate) mod maintain;
mod owner;
pub(crate) mod path;
mod progress;
pub(crate) mod read;
pub(crate) mod restore;
pub(crate) mod setup;

use super::backup::{s3_access, s3_shown};
use super::claims;
use crate::backend::{LocalState, VolumeBackups};
use crate::body::{self, Body, json, read_json};
use crate::convert::own_labels::{self, Labelled};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::starling::VolumeClaim;
use api_types::volume::Volume;
use api_types::volume_backup as types;
use http::{Response, StatusCode};
use model::control::{Query, Write};
use model::validate::is_volume_name;
use model::volume::backup::{
    self as volume_backup, ClaimBackups, Destination, Location, VolumeBackupChange,
};
use model::{Labels, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

fn backend(api: &Api) -> Result<Arc<dyn VolumeBackups>, ApiError> {
    let denied = || access::denied(&api.actor, "backups concern the whole swarm: ask an admin");
    api.volume_backups.clone().ok_or_else(|| denied().into())
}

fn has_no_swarm(api: &Api) -> bool {
    api.swarm.local().state == LocalState::Inactive
}

/// The destination of the swarm, or of this host if it has none.
async fn settings(api: &Api) -> Result<volume_backup::VolumeBackups, ApiError> {
    if !has_no_swarm(api) {
        return Ok(super::swarm::cluster(api).await?.volume_backups.clone());
    }
    Ok(volume_backup::VolumeBackups {
        destination: backend(api)?.local_destination()?,
        ..Default::default()
    })
}

async fn apply(api: &Api, change: VolumeBackupChange) -> Result<(), ApiError> {
    match has_no_swarm(api) {
        true => backend(api)?.change_local(change).await?,
        false => drop(api.write(Write::VolumeBackups(change)).await?),
    }
    Ok(())
}

/// The state of one volume's backups, if it has a claim or this host has no swarm.
async fn state_of(api: &Api, volume: &str) -> Result<Option<ClaimBackups>, ApiError> {
    if has_no_swarm(api) {
        return Ok(Some(
            backend(api)?
                .local_states()
                .remove(volume)
                .unwrap_or_default(),
        ));
    }
    let found = api.swarm.query(Query::Claims).await?;
    Ok(super::copies::claim_of(&found, volume)
        .map(|claim| *claim.backups.clone().unwrap_or_default()))
}

/// Checks that the files in the destination may be changed, which is refused in a clone.
fn admit_change(destination: &Destination) -> Result<(), ApiError> {
    if destination.paused {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            "the destination belongs to the swarm that this one is a clone of: run the command there",
        ));
    }
    Ok(())
}

/// Route `volume.set_backup_target`: Checks a location, and makes it the destination of backups. In a clone, this ends the pause.
/// After `POST /swarm/backup/setup`, the backups of the swarm's state follow.
/// - Query `force` (`bool`): Accepts a location that has the backups of another swarm.
/// - Body (`volume_backup::Target`)
/// - Response 204
pub(crate) async fn set_destination(call: Call) -> Result<Response<Body>, ApiError> {
    let asked: types::Target = read_json(&call.headers, call.body).await?;
    let (api, force) = (&call.api, call.query.flag("force"));
    if !has_no_swarm(api) {
        // A worker must refuse before it writes to the location.
        let cluster = super::swarm::cluster(api).await?;
        if let Some(schedule) = cluster
            .backups
            .schedule
            .as_ref()
            .filter(|it| it.uses_destination())
        {
            return setup::apply(api, asked, schedule.every, force).await;
        }
    }
    let destination = open_destination(api, asked, force).await?;
    apply(
        api,
        VolumeBackupChange::SetDestination(Box::new(destination)),
    )
    .await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

pub(super) fn location(asked: types::Target) -> Location {
    Location {
        destination: asked.destination,
        s3: asked.s3.map(s3_access),
    }
}

/// Checks the location and the passphrase. Without `force`, it also refuses a location that has the backups of another swarm.
async fn open_destination(
    api: &Api,
    asked: types::Target,
    force: bool,
) -> Result<Destination, ApiError> {
    let passphrase = asked.passphrase.0.clone();
    if passphrase.is_empty() {
        let text = "the passphrase is empty: backups are always encrypted, so give one";
        return Err(ApiError::bad_request(text));
    }
    let mut destination = backend(api)?
        .open_destination(location(asked), &passphrase)
        .await?;
    destination.paused = false;
    if !force {
        owner::refuse_foreign(api, &destination).await?;
    }
    Ok(destination)
}

/// Route `volume.remove_backup_target`: Removes the destination, and cancels all backups. The repositories stay.
/// Backups of the swarm's state to that destination end too.
/// - Query `local` (`bool`): Removes the destination that this host had before it joined a swarm, instead of the swarm's.
/// - Response 204
pub(crate) async fn remove_destination(call: Call) -> Result<Response<Body>, ApiError> {
    let remove = VolumeBackupChange::RemoveDestination;
    match call.query.flag("local") {
        true => backend(&call.api)?.change_local(remove).await?,
        false => apply(&call.api, remove).await?,
    }
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `volume.backup`: Asks for a backup. It is the first run in `GET /volume-backups` after `Requested` has gone.
/// - Response 204
///
/// Route `volume.verify_backups`: Asks for the check and the restore test that the schedule would make. `GET /volume-backups` has the result.
/// - Response 204
///
/// Route `volume.cancel_backup`: Cancels a volume's backup, and the request for one.
/// - Response 204
pub(crate) async fn change(
    call: Call,
    change: VolumeBackupChange,
) -> Result<Response<Body>, ApiError> {
    apply(&call.api, change).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `volume.check_backup_labels`: Checks the labels for backups among those of a container that is yet to be created.
/// - Body (`StringMap`)
/// - Response 204
pub(crate) async fn check_labels(call: Call) -> Result<Response<Body>, ApiError> {
    let mut labels: Labels = read_json(&call.headers, call.body).await?;
    labels.retain(|key, _| model::volume::labels::is_volume_label(key));
    own_labels::check(Labelled::Container, &labels, None)?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `volume.backups`: Returns the destination, and the state of each volume's backups.
/// - Query `repositories` (`bool`): Also lists the repositories in the destination, as this host sees it.
/// - Response 200 (`volume_backup::Overview`)
pub(crate) async fn overview(call: Call) -> Result<Response<Body>, ApiError> {
    let api = &call.api;
    let settings = settings(api).await?;
    let mut answer = types::Overview::default();
    if let Some(destination) = &settings.destination {
        answer.target = Some(types::Target {
            destination: destination.location.destination.clone(),
            s3: destination.location.s3.as_ref().map(s3_shown),
            passphrase: "".into(),
            paused: destination.paused,
        });
        if call.query.flag("repositories") {
            match backend(api)?
                .repositories(destination.location.clone())
                .await
            {
                Ok(names) => answer.repositories = names,
                Err(error) => answer.warnings.push(format!(
                    "cannot list the repositories: {}",
                    ApiError::from(error)
                )),
            }
            answer.repositories.retain(|name| is_volume_name(name));
        }
    }
    if has_no_swarm(api) {
        let mut states = local_states(api)?;
        if !answer.repositories.is_empty() {
            answer.repositories.sort();
            for name in (api.volumes.list().await?.into_iter()).map(|it| it.volume.name) {
                if answer.repositories.binary_search(&name).is_ok() {
                    states.entry(name).or_default();
                }
            }
        }
        let status = |(name, backups)| types::VolumeStatus {
            name,
            backups,
            ..Default::default()
        };
        answer.volumes = states.into_iter().map(status).collect();
    } else {
        let status = |claim: VolumeClaim| types::VolumeStatus {
            name: claim.volume,
            host: claim.host,
            status: claim.status,
            backups: claim.backups.unwrap_or_default(),
        };
        let claims = claims::list(api).await?.claims;
        answer.volumes = claims.into_iter().map(status).collect();
    }
    if settings.active_destination().is_none() {
        (answer.volumes.iter_mut()).for_each(|it| it.backups.next_run = None);
    }
    if let Some(failure) = settings.images_failure {
        answer.images_error = failure.error.to_string();
    }
    Ok(json(&answer))
}

fn local_states(api: &Api) -> Result<BTreeMap<String, types::State>, ApiError> {
    let now = Timestamp(api.host.now());
    let states = backend(api)?.local_states().into_iter();
    Ok(states.map(|(name, it)| (name, shown(&it, now))).collect())
}

/// The backups of these volumes of this host, if a destination is set. `claims` is absent if this host does not know them.
pub(super) async fn of_volumes(
    api: &Api,
    volumes: &[Volume],
    claims: Option<&[VolumeClaim]>,
) -> Result<Option<BTreeMap<String, types::State>>, ApiError> {
    let mut states = match claims {
        Some(claims) => {
            let found = claims::query_with_timeout(api, Query::Cluster).await?;
            if (found.cluster).is_none_or(|it| it.volume_backups.destination.is_none()) {
                return Ok(None);
            }
            let here = claims.iter().filter(|it| it.local);
            here.filter_map(|it| Some((it.volume.clone(), it.backups.clone()?)))
                .collect()
        }
        None if has_no_swarm(api) && backend(api)?.local_destination()?.is_some() => {
            local_states(api)?
        }
        None => return Ok(None),
    };
    let listed = volumes.iter().map(|it| &it.name);
    Ok(Some(
        listed.filter_map(|it| states.remove_entry(it)).collect(),
    ))
}

fn time(at: Timestamp) -> api_types::Timestamp {
    api_types::Timestamp::from_unix_nanos(at.0)
}

pub(super) fn shown(backups: &ClaimBackups, now: Timestamp) -> types::State {
    let nanos = |duration: Duration| i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX);
    types::State {
        every: backups.every().map_or(0, nanos),
        stretched_by: backups
            .stretch()
            .map(|it| it.by.name().into())
            .unwrap_or_default(),
        requested: backups.requested.map(time),
        waits_for: String::new(),
        run: backups.run.as_ref().map(|run| types::Run {
            id: run.id.to_string(),
            began: time(run.began),
            phase: run.phase.name().into(),
            bytes: run.progress.bytes,
            total: run.progress.total,
        }),
        last_good: backups.last_good.as_ref().map(|saved| types::Saved {
            run: saved.run.to_string(),
            id: saved.id.clone(),
            time: time(saved.at),
            size: saved.bytes,
            added: saved.added,
            pause: nanos(saved.pause),
        }),
        failure: backups.failure.as_ref().map(|failure| types::Failure {
            run: failure.run.to_string(),
            time: time(failure.at),
            count: failure.count,
            error: failure.error.to_string(),
        }),
        next_run: backups.next_run(now).map(time),
        damage: backups.damage.clone().unwrap_or_default(),
        overdue: backups.is_overdue(now),
        checks: (backups.checks != Default::default()).then(|| types::Checks {
            requested: backups.checks.is_requested,
            passed: backups.checks.passed.map(time),
            restored: backups.checks.restored.map(time),
            error: backups.checks.error.clone().unwrap_or_default(),
            next: backups.next_check(now).map(|at| time(at.max(now))),
            overdue: backups.is_check_overdue(now),
        }),
        shrunk_from: backups
            .last_good
            .as_ref()
            .and_then(|saved| saved.shrunk_from.clone())
            .unwrap_or_default(),
    }
}
