//! A backup's description in restic's snapshot: tags for its lineage and its run, and the labels as JSON.

use super::session::{Session, is_id};
use crate::{Backup, Description, Error, ErrorKind, Result};
use futures_util::{StreamExt, stream};
use model::Timestamp;
use rustic_core::jiff::{self, tz::TimeZone};
use rustic_core::repofile::SnapshotFile;

/// The start of the tag with the lineage. A snapshot without it was not made by Starling.
const LINEAGE: &str = "lineage=";
/// The start of the tag with the run.
const RUN: &str = "run=";
/// The snapshot files that are requested at once.
const PARALLEL_READS: usize = 16;

pub(super) fn describe(description: &Description) -> Result<SnapshotFile> {
    let time = jiff::Timestamp::from_nanosecond(description.at.0.into()).map_err(Error::other)?;
    let mut snapshot = SnapshotFile {
        time: time.to_zoned(TimeZone::UTC),
        program_version: concat!("starling ", env!("CARGO_PKG_VERSION")).into(),
        hostname: description.host.clone(),
        description: Some(serde_json::to_string(&description.labels).map_err(Error::other)?),
        ..SnapshotFile::default()
    };
    snapshot
        .tags
        .add(format!("{LINEAGE}{}", description.lineage));
    snapshot.tags.add(format!("{RUN}{}", description.run));
    Ok(snapshot)
}

pub(super) fn backup_of(id: &str, snapshot: &SnapshotFile) -> Option<Backup> {
    let tag = |start| snapshot.tags.iter().find_map(|it| it.strip_prefix(start));
    // `restic tag` drops the labels and the summary.
    let labels = snapshot.description.as_deref();
    let labels = labels.and_then(|json| serde_json::from_str(json).ok());
    let summary = snapshot.summary.as_ref();
    Some(Backup {
        id: id.into(),
        description: Description {
            at: Timestamp(snapshot.time.timestamp().as_nanosecond().try_into().ok()?),
            host: snapshot.hostname.clone(),
            lineage: tag(LINEAGE)?.into(),
            run: tag(RUN).unwrap_or_default().into(),
            labels: labels.unwrap_or_default(),
        },
        bytes: summary.map_or(0, |it| it.total_bytes_processed),
        added: summary.map_or(0, |it| it.data_added_packed),
    })
}

async fn fetch(session: &Session, id: &str) -> Result<Option<SnapshotFile>> {
    let file = format!("snapshots/{id}");
    let json = session.fetch_json(&file).await?;
    let parsed = json.map(|json| serde_json::from_slice(&json)).transpose();
    parsed.map_err(|error| session.damaged(&format!("{file} is invalid: {error}")))
}

pub(super) fn get(session: &Session, id: &str) -> Result<SnapshotFile> {
    let found = match is_id(id) {
        true => session.runtime.block_on(fetch(session, id))?,
        false => None,
    };
    found.ok_or_else(|| {
        let text = format!("the repository {} has no backup {id}", session.place());
        Error::new(ErrorKind::NoBackup, text)
    })
}

/// Starling's backups, oldest first, after the errors of unreadable files. This needs no lock.
pub(super) fn all(session: &Session) -> Result<Vec<Result<Backup>>> {
    let reads = stream::iter(session.ids("snapshots")?).map(|id| async move {
        let snapshot = fetch(session, &id).await?;
        Ok(snapshot.and_then(|snapshot| backup_of(&id, &snapshot)))
    });
    let mut reads = reads.buffer_unordered(PARALLEL_READS);
    let mut backups = Vec::new();
    while let Some(read) = session.runtime.block_on(reads.next()) {
        match Result::transpose(read) {
            Some(Err(error)) if error.kind != ErrorKind::Damaged => return Err(error),
            backup => backups.extend(backup),
        }
    }
    backups.sort_by_cached_key(|it| {
        it.as_ref()
            .ok()
            .map(|it| (it.description.at, it.id.clone()))
    });
    Ok(backups)
}
