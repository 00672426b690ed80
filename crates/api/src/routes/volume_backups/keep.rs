//! Holds and deletes single backups, from this host.

use super::restore::Choice;
use super::{admit_change, apply, backend, progress, read, state_of};
use crate::ApiError;
use crate::body::{self, Body};
use crate::router::Call;
use api_types::volume_backup as types;
use http::{Response, StatusCode};
use model::volume::backup::{Access, Owner, Progress, Saved, VolumeBackupChange};
use std::sync::Arc;
use tokio::sync::watch;

/// The least characters of an ID, as lists show it. With fewer, a typo could name another backup.
const MIN_ID_CHARS: usize = 8;

/// The backups that a request names.
struct NamedBackups {
    /// The access to their repository.
    access: Access,
    /// Their full IDs.
    ids: Vec<String>,
    /// The last backup that the volume's state records, or the default if there is none.
    last: Saved,
}

/// Finds the backups whose IDs begin as the query says. Fails in a clone.
async fn named(call: &Call, volume: &str) -> Result<NamedBackups, ApiError> {
    let (api, starts) = (&call.api, call.query.get("ids").split(','));
    if starts.clone().any(|start| start.len() < MIN_ID_CHARS) {
        return Err(ApiError::bad_request(format!(
            "give at least {MIN_ID_CHARS} characters of each backup's ID"
        )));
    }
    read::check_name(volume)?;
    let (access, destination) = read::access_and_destination(api, volume).await?;
    admit_change(&destination)?;
    let (stored, mut ids) = (backend(api)?.list(access.clone(), true).await?, Vec::new());
    for start in starts {
        ids.push(
            match stored.damaged.iter().find(|id| id.starts_with(start)) {
                Some(id) => id.clone(),
                None => {
                    let choice = Choice::Id(start.into());
                    let (backup, _) = choice.among(&stored, &Owner::default(), volume)?;
                    backup.id.clone()
                }
            },
        );
    }
    let last = state_of(api, volume)
        .await?
        .and_then(|state| state.last_good);
    Ok(NamedBackups {
        access,
        ids,
        last: last.unwrap_or_default(),
    })
}

/// Route `volume.hold_backups`: Keeps backups until their holds are lifted. This ends the problem of one that was held by itself.
/// - Query `ids` (`String`): The starts of their IDs, with commas between them.
/// - Response 204
///
/// Route `volume.release_backups`: Lets backups expire again.
/// - Query `ids` (`String`): The starts of their IDs, with commas between them.
/// - Response 204
pub(crate) async fn hold(
    call: Call,
    volume: &str,
    is_held: bool,
) -> Result<Response<Body>, ApiError> {
    let NamedBackups { access, ids, last } = named(&call, volume).await?;
    backend(&call.api)?
        .hold(access, ids.clone(), is_held)
        .await?;
    if let Some(backup) = last.shrunk_from.filter(|id| ids.contains(id)) {
        apply(
            &call.api,
            VolumeBackupChange::Reviewed {
                volume: volume.into(),
                backup,
            },
        )
        .await?;
    }
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `volume.remove_backups`: Deletes backups. Fails if one is held or is the volume's last, or after a check has found damage.
/// - Query `ids` (`String`): The starts of their IDs, with commas between them.
/// - Response 200 (`volume_backup::Progress`): One on each line.
pub(crate) async fn remove(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let NamedBackups { access, ids, last } = named(&call, volume).await?;
    // The repository is asked for the newest backup too, because the state has no last backup for a volume that is gone.
    let stored = backend(&call.api)?
        .list(access.clone(), true)
        .await?
        .backups;
    let newest = super::owner::of(&call.api, volume)
        .await?
        .choose(&stored, None);
    if ids.contains(&last.id) || newest.is_some_and(|it| ids.contains(&it.backup.id)) {
        let text = format!(
            "that is the last backup of volume {volume}: run 'starling volume backup create {volume}' first, or delete its whole folder"
        );
        return Err(ApiError::new(StatusCode::CONFLICT, text));
    }
    let (reporter, reported) = watch::channel(types::Progress::default());
    let (backend, counter) = (backend(&call.api)?, reporter.clone());
    let work = async move {
        let report = Arc::new(move |now: Progress| {
            counter.send_modify(|it| (it.bytes, it.total) = (now.bytes, now.total))
        });
        backend.forget(access, ids.clone(), report).await?;
        reporter.send_modify(|it| it.deleted = ids);
        Ok(None)
    };
    progress::respond(Box::pin(work), reported).await
}
