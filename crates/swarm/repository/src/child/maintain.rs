//! Prunes and checks a repository.

use super::files::{self, Files, MAX_FILE_BYTES};
use super::lock::{self, Purpose};
use super::open::{damage as unreadable, failure, open};
use super::packs::{self, Index};
use super::session::{Session, is_id, parse_id};
use super::{PARALLEL_REQUESTS, both_kinds, damage, holds, in_parallel};
use crate::{Error, ErrorKind, Result};
use backup::DestinationClient;
use model::volume::backup::Share;
use rustic_core::{CheckOptions, CheckResults, FileType, Id, PruneOptions};
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// The packs that a check has in memory at once.
const PARALLEL_PACKS: usize = 4;
/// The least bytes that the check of a share reads. A small repository has few packs, so its share would often have none.
const MIN_SHARE_BYTES: u64 = 64 << 20;

/// Deletes the backups `ids`, and the data that no other backup needs.
///
/// The prune is planned first, and planning fails if a remaining backup lacks a blob or a pack. A kill at any step leaves a
/// valid repository: the new packs and indexes are written, then the snapshots are deleted, then the old indexes, and last
/// the packs that the old indexes name. The next prune deletes what is left over.
pub(super) fn forget(session: &'static Session, ids: &[String]) -> Result<()> {
    if let Some(id) = ids.iter().find(|id| !is_id(id)) {
        let text = format!("{id} is not the full ID of a backup");
        return Err(Error::new(ErrorKind::NoBackup, text));
    }
    let (repository, files) = open(session, Purpose::Prune)?;
    holds::refuse_held(session, ids)?;
    if !damage::records(session)?.is_empty() {
        return Err(damage::recorded(session));
    }
    for folder in ["snapshots", "index", "data"] {
        let files = session.list(folder)?;
        let files = files.iter().map(|(file, _)| file);
        for unfinished in files.filter(|file| file.contains(DestinationClient::UNFINISHED)) {
            lock::remove(session, unfinished)?;
        }
    }
    let (repository, blobs) = both_kinds::find(session, repository)?;
    // Because rustic_core has no locks, by default it only marks packs, and deletes them a day later. restic does not know
    // such marks, so the packs are deleted at once.
    let mut options = PruneOptions::default().instant_delete(true);
    let expired = ids.iter().filter_map(|id| parse_id(id));
    options.ignore_snaps = expired.map(Into::into).collect();
    let plan = repository.prune_plan(&options);
    let plan = plan.map_err(unreadable(session))?;
    both_kinds::store(session, &blobs)?;
    *isolation::lock(&files.expired) = ids.to_vec();
    repository.prune(&options, plan).map_err(failure)?;
    files.remove_expired()
}

/// The packs of a share, and those that are known to be changed.
fn select(mut packs: Vec<(Id, u32)>, share: Share, changed: &[Id]) -> Vec<(Id, u32)> {
    let position = |id: &Id| {
        (u32::from_str_radix(&id.to_hex()[..6], 16).unwrap_or(0) + 100 - share.first % 100) % 100
    };
    packs.sort_by_cached_key(|(id, _)| position(id));
    let mut missing = if share.percent > 0 {
        MIN_SHARE_BYTES
    } else {
        0
    };
    packs.retain(|(id, size)| {
        let is_selected = missing > 0 || position(id) < share.percent || changed.contains(id);
        missing = missing.saturating_sub((*size).into());
        is_selected
    });
    packs
}

pub(super) fn check(session: &'static Session, share: Share) -> Result<()> {
    session.is_checking.store(true, Relaxed);
    let until = Instant::now()
        .checked_add(share.limit)
        .filter(|_| !share.limit.is_zero());
    let (repository, backend) = open(session, Purpose::Check)?;
    let records = damage::records(session)?;
    let changed = Vec::from_iter(records.iter().filter_map(|it| damage::pack_of(it)));
    let packs = select(files::list(session, FileType::Pack)?, share, &changed);
    // This comes first, so that every changed pack is recorded whatever else is damaged.
    verify_packs(session, packs, until)?;
    let verify = |file: &str| {
        session
            .runtime
            .block_on(session.fetch(file, MAX_FILE_BYTES))
    };
    let keys = session.ids("keys")?;
    if keys.is_empty() {
        return Err(
            session.damaged("it has no key file, so restic cannot open it before the next backup")
        );
    }
    for id in keys {
        verify(&format!("keys/{id}"))?;
    }
    let results = repository.check(CheckOptions::default());
    judge(session, &results.map_err(unreadable(session))?)?;
    verify_range(session, &backend)?;
    for record in records.iter().filter(|_| share.percent >= 100) {
        session.remove(record)?;
    }
    Ok(())
}

/// Reads these packs, but begins none after `until`. Verifies the hash of each pack, and the blobs that the indexes expect in it.
fn verify_packs(session: &Session, packs: Vec<(Id, u32)>, until: Option<Instant>) -> Result<()> {
    if packs.is_empty() {
        return Ok(());
    }
    let listed = Mutex::new(BTreeMap::new());
    in_parallel(
        PARALLEL_REQUESTS,
        files::list(session, FileType::Index)?,
        |(id, _)| {
            let (index, _) = Index::read(session, &id)?.unwrap_or_default();
            isolation::lock(&listed).extend(index.packs.into_iter().map(|it| (it.id, it.blobs)));
            Ok(())
        },
    )?;
    let listed = std::mem::take(&mut *isolation::lock(&listed));
    session.expect(packs.iter().map(|(_, size)| u64::from(*size)).sum());
    let in_time = packs
        .into_iter()
        .take_while(|_| until.is_none_or(|it| Instant::now() < it));
    in_parallel(PARALLEL_PACKS, in_time, |(id, size)| {
        if let Some(bytes) = packs::read(session, &id)? {
            let mut blobs = listed.get(&id).into_iter().flatten();
            if packs::id_of(&bytes) != id || blobs.any(|it| it.intact(session, &bytes).is_none()) {
                session.note(damage::changed(session, &id));
            }
        }
        session.advance(size.into());
        Ok(())
    })?;
    isolation::lock(&session.noted).take().map_or(Ok(()), Err)
}

/// Reads a part from inside the smallest pack, as a restore does. The rest of a check reads only whole files.
fn verify_range(session: &Session, backend: &Files) -> Result<()> {
    let packs = files::list(session, FileType::Pack)?.into_iter();
    let Some((id, size)) = packs.filter(|it| it.1 > 2).min_by_key(|it| it.1) else {
        return Ok(());
    };
    let whole = packs::read(session, &id)?.unwrap_or_default();
    let inner = whole.get(1..size as usize - 1);
    let inner = inner.ok_or_else(|| damage::changed(session, &id))?;
    match backend.range(&id, false, 1, inner.len() as u32)? == inner {
        true => Ok(()),
        false => Err(Error::other(format!(
            "{} answers a range of a file with other bytes, so no backup can be restored: use another server",
            session.place()
        ))),
    }
}

/// Turns the first error of rustic_core's check into ours. Warnings are ignored, because they are about packs that an
/// interrupted backup has left.
fn judge(session: &Session, results: &CheckResults) -> Result<()> {
    // The type of the level is private to rustic_core, so only its debug text tells errors from warnings.
    let errors = results
        .0
        .iter()
        .filter(|(level, _)| format!("{level:?}") == "Error");
    let first = errors.map(|(_, error)| error.to_string()).next();
    let described = |_| session.damaged(first.as_deref().unwrap_or("its check failed"));
    results.is_ok().map_err(described)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_shares_read_each_pack_once_and_a_small_repository_whole() {
        let mut all =
            Vec::from_iter((0..500_u32).map(|it| (packs::id_of(&it.to_le_bytes()), 16 << 20)));
        let share = |first, percent| Share {
            first,
            percent,
            ..Share::default()
        };
        assert_eq!(select(all[..4].to_vec(), share(0, 1), &[]).len(), 4);
        assert_eq!(select(all.clone(), share(0, 0), &[all[7].0]), [all[7]]);
        let mut read = [10, 35, 60, 85]
            .map(|first| select(all.clone(), share(first, 25), &[]))
            .concat();
        read.sort();
        all.sort();
        assert_eq!(read, all);
    }
}
