//! The saved states that a destination has before `swarm create` changes a host. A bucket is read from here, and a directory
//! on the first host.

use crate::swarm::backup::s3;
use api_types::volume_backup::Target;
use backup::{BackupFile, DestinationClient, MAX_BYTES, STATE_ENDING, STATE_FOLDER};
use client::{Error, Result};
use console::machines::HostFiles;

pub(super) fn failed(why: impl ToString) -> Error {
    Error::Failed(why.to_string())
}

fn bucket(target: &Target) -> Result<Option<DestinationClient>> {
    let open = |it| DestinationClient::new(&target.destination, Some(s3::settings(it)));
    target.s3.as_ref().map(open).transpose().map_err(failed)
}

/// The full name of a file of the destination.
pub(super) fn path(target: &Target, name: &str) -> String {
    format!("{}/{name}", target.destination.trim_end_matches('/'))
}

/// The states of all swarms, oldest first.
pub(super) async fn states(target: &Target, first_host: &dyn HostFiles) -> Result<Vec<BackupFile>> {
    if let Some(bucket) = bucket(target)? {
        return bucket.states().await.map_err(failed);
    }
    let names = first_host.list(&target.destination, STATE_FOLDER).await?;
    let folder = format!("{STATE_FOLDER}/");
    let files = names.iter().map(|name| (format!("{folder}{name}"), 0));
    Ok(BackupFile::among(files, &folder, STATE_ENDING))
}

pub(super) async fn read(
    target: &Target,
    name: &str,
    first_host: &dyn HostFiles,
) -> Result<Vec<u8>> {
    let path = path(target, name);
    let Some(bucket) = bucket(target)? else {
        return first_host.read(&path, MAX_BYTES).await;
    };
    let read = bucket.patient().read(name, MAX_BYTES).await;
    (read.map_err(failed)?).ok_or_else(|| failed(format!("{path} does not exist")))
}

/// The refusal of a destination whose states cannot be listed.
pub(super) fn unread(target: &Target, why: &Error, restores: bool) -> Error {
    let cure = match (&target.s3, restores) {
        (None, _) => "Create that directory, or mount the share, on every host.",
        (Some(_), true) => {
            "Check the bucket, its endpoint and its keys. If only the hosts can reach it, run this command on one of them."
        }
        (Some(_), false) => {
            "Check the bucket, its endpoint and its keys. If only the hosts can reach it, add --accept destination."
        }
    };
    failed(format!(
        "cannot look for backups in {}: {why}\n{cure}",
        target.destination
    ))
}

/// Refuses a destination whose newest state is not of the swarm `own`.
pub(super) fn refuse_foreign(
    target: &Target,
    states: &[BackupFile],
    own: Option<&str>,
) -> Result<()> {
    let Some(newest) = states.last().filter(|it| Some(it.swarm.as_str()) != own) else {
        return Ok(());
    };
    Err(failed(format!(
        "{} has the backups of the swarm {}, last saved at {}.\n\
         If its servers are lost, add --restore, which brings it back onto these hosts, with its volumes.\n\
         For a new, empty swarm, choose another folder.",
        target.destination,
        newest.swarm,
        notation::time::format(newest.seconds, 0)
    )))
}
