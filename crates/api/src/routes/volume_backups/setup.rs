//! One destination and one passphrase for the backups of volumes and of the swarm's state.

use super::{backend, open_target};
use crate::body::{self, Body, json, read_json};
use crate::router::Call;
use crate::routes::backup::interval;
use crate::routes::swarm::cluster;
use crate::{Api, ApiError};
use api_types::backup as types;
use api_types::volume_backup::Target;
use http::{Response, StatusCode};
use model::backup::{BackupChange, Setup};
use model::control::Write;
use std::time::Duration;

/// Workers can read the destination, and so try passphrases at their own speed. The right one makes them root everywhere.
const MIN_PASSPHRASE_CHARS: usize = 16;

/// Route `swarm.set_up_backups`: Sets the target of volumes' backups, and saves the swarm's state there: now, regularly, and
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
    if passphrase.chars().count() < MIN_PASSPHRASE_CHARS {
        return Err(ApiError::bad_request(format!(
            "the passphrase protects all secrets of the swarm, so it needs at least {MIN_PASSPHRASE_CHARS} characters: make one with 'openssl rand -base64 24'"
        )));
    }
    let target = open_target(api, asked, force).await?;
    let setup = Setup {
        state_key: backend(api)?.state_key(&target, &passphrase).await?,
        target,
        every,
    };
    api.write(Write::Backup(BackupChange::SetUp(Box::new(setup))))
        .await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `swarm.saved_states`: Lists the states of swarms in the target of volumes' backups, oldest first.
/// - Response 200 (`Vec<backup::SavedState>`)
pub(crate) async fn states(call: Call) -> Result<Response<Body>, ApiError> {
    let target = cluster(&call.api).await?.volume_backups.target.clone();
    let target = target.ok_or_else(|| {
        let text = "no destination for backups is set: run 'starling backup set'";
        ApiError::new(StatusCode::CONFLICT, text)
    })?;
    Ok(json(&backend(&call.api)?.states(target.location).await?))
}
