//! Lists and reads single files of a backup. This host reads the repository itself, since the data passes through it anyway.

use super::restore::{CHUNK_BYTES, Choice};
use super::{backend, owner, read};
use crate::ApiError;
use crate::body::{self, Body, json};
use crate::router::Call;
use api_types::volume_backup::{Backup, Files};
use http::Response;
use model::volume::backup::Access;
use tokio_util::io::ReaderStream;

/// The backup that a request is about.
pub(super) struct ChosenBackup {
    /// The access to its repository.
    pub(super) access: Access,
    pub(super) backup: Backup,
    /// Warnings about the choice.
    warnings: Vec<String>,
    /// See [`Files::unchanged_until`].
    unchanged_until: Option<api_types::Timestamp>,
}

/// Chooses the backup that a restore with the same query would take.
pub(super) async fn choose(call: &Call, volume: &str) -> Result<ChosenBackup, ApiError> {
    let (choice, access) = (Choice::of(call)?, read::access(&call.api, volume).await?);
    let stored = backend(&call.api)?.list(access.clone(), false).await?;
    let owner = owner::of(&call.api, volume).await?;
    let (mut backup, mut warnings) = choice.among(&stored, &owner, volume)?;
    if call.query.flag("search") && !matches!(choice, Choice::Id(_)) {
        let earlier = stored
            .backups
            .iter()
            .rev()
            .skip_while(|it| it.id != backup.id);
        let ids = earlier
            .filter(|it| it.id == backup.id || owner.is_own(it))
            .map(|it| it.id.clone());
        let path = call.query.get("path");
        let found = backend(&call.api)?
            .search(access.clone(), ids.collect(), path.into())
            .await?;
        let found = stored
            .backups
            .iter()
            .find(|it| Some(&it.id) == found.as_ref());
        let found = found.ok_or_else(|| {
            ApiError::not_found(format!("no backup of volume {volume} up to that time has {path}: paths begin at the volume's root, and follow no symlink"))
        })?;
        warnings
            .extend((found.id != backup.id).then(|| {
                format!("later backups lack {path}, so this is the last one that has it")
            }));
        backup = found;
    }
    let idle = stored.backups.iter().filter_map(|it| it.idle.as_ref());
    let unchanged_until = idle
        .filter(|it| it.0 == backup.id)
        .map(|it| super::time(it.1))
        .max();
    Ok(ChosenBackup {
        access,
        backup: read::shown(backup),
        unchanged_until,
        warnings,
    })
}

/// Route `volume.list_backup_files`: Lists a directory of the backup that a restore would take.
/// - Query `path` (`String`): A path from the volume's root.
/// - Query `at` (`String`): Takes the newest backup at or before this time.
/// - Query `id` (`String`): Takes the backup whose ID begins with this.
/// - Query `search` (`bool`): Without `id`, goes back to the last backup that has the path.
/// - Response 200 (`volume_backup::Files`)
pub(crate) async fn list(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let ChosenBackup {
        access,
        backup,
        warnings,
        unchanged_until,
    } = choose(&call, volume).await?;
    let found = backend(&call.api)?
        .files(access, backup.id.clone(), call.query.get("path").into())
        .await?;
    Ok(json(&Files {
        backup,
        warnings,
        unchanged_until,
        ..found
    }))
}

/// Route `volume.read_backup_file`: Returns a file of the backup that a restore would take. Damage breaks the response off.
/// - Query `path` (`String`): A path from the volume's root.
/// - Query `tar` (`bool`): The path is a directory, which is returned as a tar archive.
/// - Query `at` (`String`): Takes the newest backup at or before this time.
/// - Query `id` (`String`): Takes the backup whose ID begins with this.
/// - Response 200: The content.
pub(crate) async fn content(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let ChosenBackup { access, backup, .. } = choose(&call, volume).await?;
    let content = backend(&call.api)?
        .read_path(
            access,
            backup.id,
            call.query.get("path").into(),
            call.query.flag("tar"),
        )
        .await?;
    Ok(body::stream(
        "application/octet-stream",
        ReaderStream::with_capacity(content, CHUNK_BYTES),
    ))
}
