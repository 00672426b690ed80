//! One destination and one passphrase for the backups of volumes and of the swarm's state.

use super::{admit_change, backend, has_no_swarm, open_destination, settings};
use crate::body::{self, Body, json, read_json};
use crate::router::Call;
use crate::routes::backup::interval;
use crate::routes::swarm::cluster;
use crate::{Api, ApiError};
use api_types::backup as types;
use api_types::volume_backup::{NewPassphrase, Target};
use http::{Response, StatusCode};
use model::backup::{BackupChange, Setup};
use model::control::Write;
use model::volume::backup::VolumeBackupChange;
use std::time::Duration;

/// The shortest passphrase. Workers can read the destination, and so can guess passphrases at their own speed. The right
/// one opens the swarm's state, which makes them root on every host.
const MIN_PASSPHRASE_CHARS: usize = 16;

/// Route `swarm.set_up_backups`: Sets the destination of volumes' backups, and saves the swarm's state there: now, regularly, and
/// after each deploy. `GET /swarm/backup/schedule` has the result.
/// - Query `force` (`bool`): Accepts a location that has the backups of another swarm.
/// - Body (`backup::Setup`)
/// - Response 204
pub(crate) async fn set(call: Call) -> Result<Response<Body>, ApiError> {
    let asked: types::Setup = read_json(&call.headers, call.body).await?;
    let every = interval(asked.every)?;
    // A host that is not a manager must refuse before it writes to the location.
    cluster(&call.api).await?;
    apply(&call.api, asked.target, every, call.query.flag("force")).await
}

pub(super) async fn apply(
    api: &Api,
    asked: Target,
    every: Duration,
    force: bool,
) -> Result<Response<Body>, ApiError> {
    let passphrase = asked.passphrase.0.clone();
    check_length(&passphrase)?;
    let destination = open_destination(api, asked, force).await?;
    let setup = Setup {
        state_key: backend(api)?.state_key(&destination, &passphrase).await?,
        destination,
        every,
    };
    api.write(Write::Backup(BackupChange::SetUp(Box::new(setup))))
        .await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

fn check_length(passphrase: &str) -> Result<(), ApiError> {
    if passphrase.chars().count() < MIN_PASSPHRASE_CHARS {
        return Err(ApiError::bad_request(format!(
            "the passphrase protects all secrets of the swarm, so it needs at least {MIN_PASSPHRASE_CHARS} characters: make one with 'openssl rand -base64 24'"
        )));
    }
    Ok(())
}

/// Route `volume.change_backup_passphrase`: Replaces the passphrase of all backups in the destination. After a failure, repeat it.
/// - Body (`volume_backup::NewPassphrase`)
/// - Response 204
pub(crate) async fn change_passphrase(call: Call) -> Result<Response<Body>, ApiError> {
    /// Lets one change run at a time. Of two at once, each would remove the key files of the other.
    static TURN: tokio::sync::Semaphore = tokio::sync::Semaphore::const_new(1);
    let NewPassphrase { passphrase } = read_json(&call.headers, call.body).await?;
    check_length(&passphrase.0)?;
    let (api, _turn) = (&call.api, TURN.acquire().await);
    let destination = settings(api)
        .await?
        .destination
        .ok_or_else(no_destination)?;
    admit_change(&destination)?;
    let schedule = match has_no_swarm(api) {
        true => None,
        false => cluster(api)
            .await?
            .backups
            .schedule
            .clone()
            .filter(|it| it.uses_destination()),
    };
    let change = async {
        let state_key = schedule
            .as_ref()
            .map(|it| it.state_key.clone())
            .unwrap_or_default();
        let new = backend(api)?
            .add_passphrase(destination, state_key, &passphrase.0)
            .await?;
        match &schedule {
            Some(schedule) => {
                let setup = Setup {
                    destination: new.destination,
                    state_key: new.state_key,
                    every: schedule.every,
                };
                api.write(Write::Backup(BackupChange::SetUp(Box::new(setup))))
                    .await?;
            }
            None => {
                super::apply(
                    api,
                    VolumeBackupChange::SetDestination(Box::new(new.destination)),
                )
                .await?
            }
        }
        Ok::<_, ApiError>(new.remove_old.await?)
    };
    let left = change.await.map_err(|error| ApiError {
        message: format!(
            "{}; keep both passphrases, and repeat this command",
            error.message
        ),
        ..error
    })?;
    match left.first() {
        None => Ok(body::empty(StatusCode::NO_CONTENT)),
        Some(first) => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!(
                "the new passphrase is in use, but {} of the repositories and states have other keys or are damaged, such as {first}: move them out of the destination, because with them the old passphrase may open all volumes",
                left.len()
            ),
        )),
    }
}

fn no_destination() -> ApiError {
    ApiError::new(
        StatusCode::CONFLICT,
        "no destination for backups is set: run 'starling backup set'",
    )
}

/// Route `swarm.saved_states`: Lists the states of swarms in the destination of volumes' backups, oldest first.
/// - Response 200 (`Vec<backup::SavedState>`)
pub(crate) async fn states(call: Call) -> Result<Response<Body>, ApiError> {
    let destination = cluster(&call.api).await?.volume_backups.destination.clone();
    let destination = destination.ok_or_else(no_destination)?;
    Ok(json(
        &backend(&call.api)?.states(destination.location).await?,
    ))
}
