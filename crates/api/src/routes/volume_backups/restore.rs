//! A restore is an import whose archive comes from a repository. The node that gets the volume chooses and reads the
//! backup, so no data passes through a manager.

use super::history::{Files, History, Replacement, has_backup};
use super::progress::{self, Reporter};
use super::read::Wanted;
use super::{backend, has_no_swarm, owner, read};
use crate::backend::StoredBackups;
use crate::body::Body;
use crate::router::Call;
use crate::routes::copies;
use crate::routes::volume_archives::{Import, import_options, loss};
use crate::{Api, ApiError};
use api_types::volume_backup::Progress;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::{Response, StatusCode};
use model::Timestamp;
use model::control::Query;
use model::volume::backup::{Access, Owner, StoredBackup};
use model::volume::copies::RETIRED_LABEL;
use std::io;
use tokio::sync::watch;
use tokio_util::io::{ReaderStream, StreamReader, SyncIoBridge};

/// The bytes that are read from the repository at a time: the capacity of a pipe.
pub(super) const CHUNK_BYTES: usize = 64 << 10;

/// Which backup is restored.
pub(super) enum Choice {
    Newest,
    /// The newest at or before this time.
    At(Timestamp),
    /// The one whose ID begins with this.
    Id(String),
}

/// The latest time of a backup that the query `at` allows.
pub(in crate::routes) fn until(api: &Api, at: &str) -> Result<Timestamp, ApiError> {
    let point = notation::time::point(at, api.host.now());
    let (seconds, nanos) = point.map_err(ApiError::bad_request)?;
    // Lists show whole seconds, and a time that is copied from a list must choose that backup. So a whole second means its end.
    let nanos = if nanos == 0 { 999_999_999 } else { nanos };
    Ok(Timestamp(
        api_types::Timestamp::new(seconds, nanos).unix_nanos(),
    ))
}

impl Choice {
    pub(super) fn of(call: &Call) -> Result<Choice, ApiError> {
        match (call.query.get("at"), call.query.get("id")) {
            ("", "") => Ok(Choice::Newest),
            ("", id) => Ok(Choice::Id(id.into())),
            (at, "") => Ok(Choice::At(until(&call.api, at)?)),
            _ => Err(ApiError::bad_request("use either --at or --id")),
        }
    }

    /// Chooses one of the backups of `volume`. Returns it with the warnings about that choice.
    pub(super) fn among<'a>(
        &self,
        found: &'a StoredBackups,
        owner: &Owner,
        volume: &str,
    ) -> Result<(&'a StoredBackup, Vec<String>), ApiError> {
        let see = format!("see 'starling volume backup ls {volume}'");
        let missing = |what: String| match found.damaged.len() {
            0 => ApiError::not_found(format!("volume {volume} has no {what}")),
            count => ApiError::internal(format!(
                "volume {volume} has {count} backups that cannot be read, and no other {what}"
            )),
        };
        let (until, what) = match self {
            Choice::Newest => (None, "backup".into()),
            Choice::At(at) => (Some(*at), format!("backup that is so old: {see}")),
            Choice::Id(id) => {
                let mut fitting = found.backups.iter().filter(|it| it.id.starts_with(id));
                return match (fitting.next(), fitting.next()) {
                    (None, _) => Err(missing(format!("backup with this ID: {see}"))),
                    (Some(backup), None) => Ok((backup, Vec::new())),
                    _ => Err(ApiError::bad_request(format!(
                        "the IDs of several backups begin with {id}: {see}"
                    ))),
                };
            }
        };
        let chosen = owner.choose(&found.backups, until);
        let mut chosen = chosen.ok_or_else(|| missing(what))?;
        if let Some(doubt) = chosen.doubt {
            let text = format!("{doubt}: choose one with --id, and {see}");
            return Err(ApiError::new(StatusCode::CONFLICT, text));
        }
        if let count @ 1.. = found.damaged.len() {
            let text = format!("{count} of the backups cannot be read, and may be newer: {see}");
            chosen.warnings.push(text);
        }
        Ok((chosen.backup, chosen.warnings))
    }
}

/// Route `volume.restore`: Fills a volume from a backup, as an import does from an archive. A new volume gets the labels
/// in the backup. Without `id`, the volume's own backups come first, and a doubt about the choice is a 409. The
/// backups that a restore in place passes over are held.
/// - Query `from` (`String`): The volume that was backed up, if its name differs.
/// - Query `at` (`String`): Takes the newest backup at or before this time, instead of the newest of all.
/// - Query `id` (`String`): Takes the backup whose ID begins with this.
/// - Query `node` (`String`): The node that gets the volume. The default is the node of its claim, or else this host.
/// - Query `force` (`bool`): Replaces the volume's files, and takes the claim from a node that is lost.
/// - Query `noClaim` (`bool`): Ignores the volume's claim, and makes none.
/// - Query `noHold` (`bool`): For a retired copy: holds no backup before that copy becomes the volume.
/// - Query `label` (`Vec<String>`): More labels for a new volume, each as `KEY=VALUE`.
/// - Query `ofSwarm` (`bool`): It is part of a swarm's restore. If it passes over backups, the next restore needs `id`.
/// - Response 200 (`volume_backup::Progress`): One on each line.
pub(crate) async fn restore(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    read::check_name(name)?;
    let choice = Choice::of(&call)?;
    let source = match call.query.get("from") {
        "" => name.to_owned(),
        source => source.to_owned(),
    };
    let source = source.as_str();
    read::check_name(source)?;
    let (access, destination) = read::access_and_destination(&call.api, source).await?;
    if call.query.get("node").is_empty() && !has_no_swarm(&call.api) {
        refuse_lost_node(&call.api, name).await?;
    }
    let owner = owner::of(&call.api, source).await?;
    let import = Import::prepare(&mut call, name).await?;
    let api = call.api.clone();
    let is_the_volume = !call.query.flag("noClaim") || has_no_swarm(&api);
    let is_in_place = source == name && is_the_volume;
    // `volume use` restores a backup as a retired copy, which then becomes the volume.
    let is_staged = import_options(&call)
        .labels
        .get(RETIRED_LABEL)
        .is_some_and(|of| of == source);
    let keeps_history =
        (is_in_place || (is_staged && !call.query.flag("noHold"))) && !destination.paused;
    let is_left_to_manager = !is_in_place && is_the_volume && has_backup(&api, name).await;
    let (reporter, reported) = watch::channel(Progress::default());
    let mut remote = None;
    if let Some(node) = import.remote_node() {
        let mut sent = read::to_send(&access, false);
        (sent.swarm, sent.lineage) = (owner.swarm.clone(), owner.lineage.clone());
        sent.keeps_history = keeps_history;
        let response = read::send(&call, node, name, "restore", &sent).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        remote = Some((response.into_body(), node.hostname().to_owned()));
    }
    let name = name.to_owned();
    let work = async move {
        match remote {
            Some((lines, host)) => {
                let effect = ", so the volume has either its old files or all restored ones";
                progress::relay(lines, &host, effect, &reporter).await?;
            }
            None => {
                let wanted = Wanted {
                    owner,
                    keeps_history,
                };
                restore_here(call, &name, access, (choice, wanted), reporter.clone()).await?;
            }
        }
        let mut replacement = Replacement::default();
        if is_left_to_manager {
            replacement = Replacement::begin(&api, &name, Files::Other).await;
        }
        import.finish(replacement).await.map(Some)
    };
    progress::respond(Box::pin(work), reported).await
}

/// Fails if the volume is claimed on a node that is down or removed. [`Import::prepare`] would refuse that too, but its
/// advice is about an archive.
async fn refuse_lost_node(api: &Api, name: &str) -> Result<(), ApiError> {
    let found = api.swarm.query(Query::Claims).await?;
    let claim = copies::claim_of(&found, name);
    let Some((host, lost)) = claim.and_then(|it| Some((&it.host, loss(&found, it)?))) else {
        return Ok(());
    };
    let text = format!(
        "volume {name} is claimed on {host}, which {lost}: bring it back, or restore on another node with --force --node NODE"
    );
    Err(ApiError::new(StatusCode::CONFLICT, text))
}

/// Route `repository.restore`: Restores a volume of this host for a manager. Clients are refused.
/// - Query `at` (`String`): Takes the newest backup at or before this time, instead of the newest of all.
/// - Query `id` (`String`): Takes the backup whose ID begins with this.
/// - Query `force` (`bool`): Replaces the volume's files.
/// - Query `label` (`Vec<String>`): More labels for a new volume, each as `KEY=VALUE`.
/// - Query `ofSwarm` (`bool`): It is part of a swarm's restore. If it passes over backups, the next restore needs `id`.
/// - Body (`volume_backup::Access`)
/// - Response 200 (`volume_backup::Progress`): One on each line.
pub(crate) async fn for_manager(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let (choice, name) = (Choice::of(&call)?, name.to_owned());
    let (access, wanted) = read::received(&mut call).await?;
    let (reporter, reported) = watch::channel(Progress::default());
    let work = async move {
        restore_here(call, &name, access, (choice, wanted), reporter).await?;
        Ok(None)
    };
    progress::respond(Box::pin(work), reported).await
}

async fn restore_here(
    call: Call,
    name: &str,
    access: Access,
    (choice, wanted): (Choice, Wanted),
    reporter: Reporter,
) -> Result<(), ApiError> {
    let backups = read::stored(&call.api, access.clone(), true).await?;
    let (backup, mut warnings) = choice.among(&backups, &wanted.owner, &access.name)?;
    let files = Files::Backup {
        id: &backup.id,
        is_of_swarm: call.query.flag("ofSwarm"),
    };
    let history = History::plan(&call.api, &access, &wanted.owner, &backups.backups, files)
        .filter(|_| wanted.keeps_history);
    // A restore into a retired copy is not recorded here, because that copy is not the volume yet.
    let (to_record, recorder) = (
        history.clone().filter(|_| name == access.name),
        reporter.clone(),
    );
    let parent = access.location.destination.trim_end_matches('/');
    let source = format!("{parent}/{}", access.name);
    let mut how = import_options(&call);
    let asked = std::mem::replace(&mut how.labels, backup.labels.clone());
    how.labels.extend(asked);
    let (backend, shown, counter) = (backend(&call.api)?, read::shown(backup), reporter.clone());
    // A backup's size includes holes, so only its files tell whether one that seems too large fits.
    let room = (call.engine()?.room_for_import()).filter(|room| backup.bytes > *room);
    // This future runs at the engine's first read, so no backup is held if the engine refuses the import.
    let open = async move {
        if let Some(history) = history {
            warnings.extend(history.hold().await);
        }
        let id = shown.id.clone();
        reporter.send_modify(|progress| {
            (progress.source, progress.warnings) = (source, warnings);
            (progress.total, progress.backup) = (shown.size, Some(shown));
        });
        match backend.read(access, id, room).await {
            Ok(tar) => Ok(ReaderStream::with_capacity(tar, CHUNK_BYTES)),
            Err(error) => Err(io::Error::other(ApiError::from(error))),
        }
    };
    let chunks = stream::once(open).try_flatten().map(move |chunk| {
        let chunk = chunk?;
        // Fail once the client has gone. The engine reads on a thread of its own, which would otherwise download the rest
        // of the backup.
        if counter.is_closed() {
            return Err(io::Error::other("the client has gone"));
        }
        // The total counts only the files, while the archive also has headers, so the count is capped.
        let read = chunk.len() as u64;
        counter.send_modify(|it| it.bytes = it.total.min(it.bytes.saturating_add(read)));
        Ok(chunk)
    });
    let tar = SyncIoBridge::new(StreamReader::new(Box::pin(chunks)));
    call.engine()?.import_volume(name, how, tar).await?;
    if let Some(history) = to_record
        && let Some(warning) = history.record().await
    {
        recorder.send_modify(|it| it.warnings.push(warning));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_chosen_by_its_time_or_the_start_of_its_id() {
        let backups = [("aa1", 10), ("ab2", 20), ("c3", 30)].map(|(id, at)| StoredBackup {
            id: id.into(),
            at: Timestamp(at),
            ..StoredBackup::default()
        });
        let (backups, owner) = (backups.into(), Owner::default());
        let mut found = StoredBackups {
            backups,
            damaged: Vec::new(),
        };
        let chosen = |choice: Choice| {
            let backup = choice.among(&found, &owner, "data");
            (backup.map(|it| it.0.id.as_str())).map_err(|it| it.status.as_u16())
        };
        assert_eq!(chosen(Choice::Newest), Ok("c3"));
        assert_eq!(chosen(Choice::At(Timestamp(20))), Ok("ab2"));
        assert_eq!(chosen(Choice::At(Timestamp(19))), Ok("aa1"));
        assert_eq!(chosen(Choice::At(Timestamp(9))), Err(404));
        assert_eq!(chosen(Choice::Id("ab".into())), Ok("ab2"));
        assert_eq!(chosen(Choice::Id("a".into())), Err(400));
        assert_eq!(chosen(Choice::Id("b".into())), Err(404));
        found.damaged.push("d4".into());
        let (backup, warnings) = Choice::Newest.among(&found, &owner, "data").unwrap();
        assert!(backup.id == "c3" && warnings[0].contains("may be newer"));
        found.backups.clear();
        let unread = Choice::Newest.among(&found, &owner, "data").unwrap_err();
        assert_eq!(unread.status, 500, "damage is not absence");
    }
}
