//! Checks and repairs of a repository. They run where [`read`] runs, and their result becomes the volume's state.

use super::progress::{self, Reporter};
use super::{apply, backend, has_no_swarm, read, settings};
use crate::body::Body;
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::volume_backup as types;
use http::{Response, StatusCode};
use model::volume::backup::{Access, IMAGES_REPOSITORY, Progress, VolumeBackupChange};
use std::sync::Arc;
use tokio::sync::watch;

/// What is done to a repository.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Check,
    Repair,
}

/// Route `volume.check_backups`: Checks a volume's repository. Damage is a problem until a check with `readData` passes.
/// - Query `node` (`String`): The node that reads. The default is the node of the claim if it is ready, or else this host.
/// - Query `readData` (`bool`): Also downloads and verifies all data.
/// - Response 200 (`volume_backup::Progress`): One on each line.
///
/// Route `volume.repair_backups`: Reads all data of a volume's repository, and removes what is damaged.
/// - Query `node` (`String`): The node that repairs. The default is the node of the claim if it is ready, or else this host.
/// - Query `force` (`bool`): Deletes the backups that cannot be restored in full.
/// - Query `readData` (`bool`): Has no effect, because a repair reads all data.
/// - Response 200 (`volume_backup::Progress`): One on each line.
pub(crate) async fn run(
    call: Call,
    volume: &str,
    action: Action,
) -> Result<Response<Body>, ApiError> {
    let (access, destination) = read::access_and_destination(&call.api, volume).await?;
    let route = match action {
        Action::Check => "check",
        Action::Repair if destination.paused => {
            let text = "the destination belongs to the swarm that this one is a clone of: run the repair there";
            return Err(ApiError::new(StatusCode::CONFLICT, text));
        }
        Action::Repair => "repair",
    };
    let mut remote = None;
    if let Some(node) = read::reader(&call, volume).await? {
        let sent = read::to_send(&access, action == Action::Repair);
        let response = read::send(&call, &node, &access.name, route, &sent).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        remote = Some((response.into_body(), node.hostname().to_owned()));
    }
    let (reporter, reported) = watch::channel(types::Progress::default());
    let volume = volume.to_owned();
    let work = async move {
        let has_read_all = action == Action::Repair || call.query.flag("readData");
        let api = call.api.clone();
        let mut ended = match remote {
            Some((lines, host)) => progress::relay(lines, &host, "", &reporter).await,
            None => run_here(call, access, action, reporter.clone()).await,
        };
        let is_damaged = reporter.borrow().damaged;
        match &mut ended {
            Ok(()) if has_read_all => record(&api, volume, None).await?,
            Err(error) if is_damaged => {
                if let Err(why) = record(&api, volume, Some(error.message.clone())).await {
                    error.message += &format!(" (this is not in the list of problems: {why})");
                }
            }
            _ => {}
        }
        ended.map(|()| None)
    };
    progress::respond(Box::pin(work), reported).await
}

/// Records in the volume's state that its repository is damaged, or is intact again. Does nothing if the volume has no
/// state, or the state says so already.
async fn record(api: &Api, volume: String, damage: Option<String>) -> Result<(), ApiError> {
    let known = if volume == IMAGES_REPOSITORY && !has_no_swarm(api) {
        let settings = settings(api).await?;
        let failure = settings.images_failure.as_ref();
        settings
            .active_destination()
            .map(|_| failure.map(|it| it.error.to_string()))
    } else {
        super::state_of(api, &volume)
            .await?
            .map(|state| state.damage)
    };
    match known.is_some_and(|it| it != damage) {
        true => apply(api, VolumeBackupChange::Checked { volume, damage }).await,
        false => Ok(()),
    }
}

/// Route `repository.check`: Checks a repository for a manager. Clients are refused.
/// - Query `readData` (`bool`): Also downloads and verifies all data.
/// - Body (`volume_backup::Access`)
/// - Response 200 (`volume_backup::Progress`): One on each line.
///
/// Route `repository.repair`: Repairs a repository for a manager. Clients are refused.
/// - Query `force` (`bool`): Deletes the backups that cannot be restored in full.
/// - Query `readData` (`bool`): Has no effect, because a repair reads all data.
/// - Body (`volume_backup::Access`)
/// - Response 200 (`volume_backup::Progress`): One on each line.
pub(crate) async fn for_manager(
    mut call: Call,
    action: Action,
) -> Result<Response<Body>, ApiError> {
    let (access, _) = read::received(&mut call).await?;
    let (reporter, reported) = watch::channel(types::Progress::default());
    let work = async move {
        run_here(call, access, action, reporter)
            .await
            .map(|()| None)
    };
    progress::respond(Box::pin(work), reported).await
}

async fn run_here(
    call: Call,
    access: Access,
    action: Action,
    reporter: Reporter,
) -> Result<(), ApiError> {
    let (backend, counter) = (backend(&call.api)?, reporter.clone());
    let report = Arc::new(move |now: Progress| {
        counter.send_modify(|it| (it.bytes, it.total) = (now.bytes, now.total));
    });
    let found = match action {
        Action::Check => backend.check(access, call.query.flag("readData"), report),
        Action::Repair => backend.repair(access, call.query.flag("force"), report),
    };
    let found = found.await?;
    reporter.send_modify(|it| (it.damaged, it.deleted) = (found.damage.is_some(), found.deleted));
    let failed = |text| Err(ApiError::internal(text));
    found.damage.map_or(Ok(()), failed)
}
