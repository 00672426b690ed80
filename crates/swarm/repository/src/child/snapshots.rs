//! A backup's description in restic's snapshot: tags for where it comes from, and the labels as JSON.

use super::lock;
use super::session::{Session, is_id};
use crate::{Backup, Description, Error, ErrorKind, Inventory, Result};
use futures_util::{StreamExt, stream};
use model::Timestamp;
use rustic_core::jiff::{self, tz::TimeZone};
use rustic_core::repofile::{SnapshotFile, SnapshotId};
use std::collections::BTreeMap;

/// The start of the tag with the lineage. A snapshot without it was not made by Starling.
const LINEAGE: &str = "lineage=";
/// The start of the tag with the run.
const RUN: &str = "run=";
/// The start of the tag for each other volume of the run.
const WITH: &str = "with=";
/// The start of the tag with [`Description::idle`], as `ID.NANOSECONDS`.
const IDLE: &str = "idle=";
/// The start of the tag with the swarm.
const SWARM: &str = "swarm=";
/// The start of the tag for each earlier lineage.
const FOLLOWS: &str = "follows=";
/// The start of the tag with the snapshot's position in the order of backups, in nanoseconds. A snapshot has it only if its
/// own time would not sort it after all earlier ones, as when a clock was set back.
const ORDER: &str = "order=";

/// Snapshot files by their IDs.
pub(super) type SnapshotFiles = BTreeMap<String, SnapshotFile>;

/// What the snapshot files of a repository show.
pub(super) struct Listing {
    pub(super) inventory: Inventory,
    /// The position of the newest backup in their order: its time, unless a clock was set back.
    pub(super) last: Timestamp,
}

/// A backup with what decides its position among the others.
struct Ordered {
    /// The nanoseconds by which it is sorted.
    order: i64,
    parent: Option<SnapshotId>,
    backup: Backup,
}

/// Makes the snapshot of a new backup, without its tree. `last` is [`Listing::last`], after which the new backup is sorted.
pub(super) fn describe(description: &Description, last: Timestamp) -> Result<SnapshotFile> {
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
    if !description.swarm.is_empty() {
        snapshot.tags.add(format!("{SWARM}{}", description.swarm));
    }
    for lineage in &description.follows {
        snapshot.tags.add(format!("{FOLLOWS}{lineage}"));
    }
    for volume in &description.taken_with {
        snapshot.tags.add(format!("{WITH}{volume}"));
    }
    if let Some((id, until)) = &description.idle {
        snapshot.tags.add(format!("{IDLE}{id}.{until}"));
    }
    if description.at <= last {
        let order = last.0.saturating_add(1);
        snapshot.tags.add(format!("{ORDER}{order}"));
    }
    Ok(snapshot)
}

/// Writes the snapshot file, and so completes a backup.
pub(super) fn commit(session: &Session, snapshot: &mut SnapshotFile) -> Result<Backup> {
    snapshot.id = SnapshotId::default();
    let bytes = session.encrypt(&serde_json::to_vec(snapshot).map_err(Error::other)?)?;
    let id = backup::file_id(&bytes);
    let backup = backup_of(&id, snapshot);
    let backup = backup.ok_or_else(|| Error::other("the snapshot lacks its description"))?;
    lock::confirm(session)?;
    lock::change(session, || session.write(&format!("snapshots/{id}"), bytes))?;
    Ok(backup)
}

fn tags<'a>(snapshot: &'a SnapshotFile, start: &'a str) -> impl Iterator<Item = &'a str> {
    (snapshot.tags.iter()).filter_map(move |it| it.strip_prefix(start))
}

pub(super) fn backup_of(id: &str, snapshot: &SnapshotFile) -> Option<Backup> {
    let tag = |start| tags(snapshot, start).next();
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
            follows: tags(snapshot, FOLLOWS).map(Into::into).collect(),
            swarm: tag(SWARM).unwrap_or_default().into(),
            run: tag(RUN).unwrap_or_default().into(),
            taken_with: tags(snapshot, WITH).map(Into::into).collect(),
            idle: (tag(IDLE).and_then(|it| it.split_once('.')))
                .and_then(|(id, at)| Some((id.into(), at.parse().ok()?))),
            labels: labels.unwrap_or_default(),
        },
        bytes: summary.map_or(0, |it| it.total_bytes_processed),
        added: summary.map_or(0, |it| it.data_added_packed),
        ..Backup::default()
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

/// Reads all snapshot files. This needs no lock.
pub(super) fn all(session: &Session) -> Result<Listing> {
    all_beside(session, &mut SnapshotFiles::new())
}

/// As [`all`], but the files in `known` are not read again. Afterwards, `known` has all intact snapshot files that exist.
pub(super) fn all_beside(session: &Session, known: &mut SnapshotFiles) -> Result<Listing> {
    among(session, session.ids("snapshots")?, known)
}

/// As [`all_beside`], if the repository has the snapshot files with these IDs.
pub(super) fn among(
    session: &Session,
    ids: Vec<String>,
    known: &mut SnapshotFiles,
) -> Result<Listing> {
    let mut earlier = std::mem::take(known);
    let reads = stream::iter(ids).map(|id| {
        let cached = earlier.remove(&id);
        async move {
            match cached {
                Some(_) => (Ok(cached), id),
                None => (fetch(session, &id).await, id),
            }
        }
    });
    let mut reads = reads.buffer_unordered(super::PARALLEL_REQUESTS);
    let (mut read, mut orders, mut damaged) = (Vec::new(), BTreeMap::new(), Vec::new());
    while let Some((snapshot, id)) = session.runtime.block_on(reads.next()) {
        match snapshot {
            Ok(None) => {}
            Ok(Some(snapshot)) => {
                known.insert(id.clone(), snapshot.clone());
                let Some(backup) = backup_of(&id, &snapshot) else {
                    continue;
                };
                let order = tags(&snapshot, ORDER).find_map(|it| it.parse().ok());
                let order = order.unwrap_or(backup.description.at.0);
                orders.insert(id, order);
                read.push(Ordered {
                    order,
                    parent: snapshot.parent,
                    backup,
                });
            }
            Err(error) if error.kind == ErrorKind::Damaged => {
                session.note(error);
                damaged.push(id);
            }
            Err(error) => return Err(error),
        }
    }
    // 0.4.0 wrote no order, but it made the snapshot with the latest time the parent of each new one.
    for Ordered { order, parent, .. } in &mut read {
        if let Some(earlier) = parent.and_then(|id| orders.get(id.to_hex().as_str())) {
            *order = earlier.saturating_add(1).max(*order);
        }
    }
    read.sort_by_cached_key(|it| (it.order, it.backup.description.at, it.backup.id.clone()));
    damaged.sort();
    let last = Timestamp(read.last().map_or(i64::MIN, |it| it.order));
    let holds = super::holds::all(session)?;
    let mut restores = super::restores::all(session)?;
    let backups = read
        .into_iter()
        .map(|Ordered { backup, .. }| Backup {
            hold: holds.get(&backup.id).copied(),
            restores: restores.remove(&backup.id).unwrap_or_default(),
            ..backup
        })
        .collect();
    let inventory = Inventory {
        backups,
        damaged,
        ..Inventory::default()
    };
    Ok(Listing { inventory, last })
}
