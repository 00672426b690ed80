//! The records of restores.
//!
//! Each is an empty file in the folder `restores`, which restic ignores. Its name is `NEWEST.TIME.FROM.BY`: the ID of the
//! volume's newest backup, nanoseconds, the ID of the restored backup or `none`, and `swarm` or `user`.

use super::open::check_key;
use super::session::{Session, base_name, is_id};
use crate::{Error, Restore, Result};
use model::Timestamp;
use std::collections::BTreeMap;

const FOLDER: &str = "restores";

fn parse(file: &str) -> Option<(&str, Restore)> {
    let [newest, at, from, by] = Vec::from_iter(base_name(file).split('.')).try_into().ok()?;
    let restore = Restore {
        at: Timestamp(at.parse().ok()?),
        from: is_id(from).then(|| from.into()),
        is_of_swarm: by == "swarm",
    };
    (is_id(newest) && matches!(by, "swarm" | "user")).then_some((newest, restore))
}

/// The records of each backup that has any, oldest first.
pub(super) fn all(session: &Session) -> Result<BTreeMap<String, Vec<Restore>>> {
    let mut all = BTreeMap::<String, Vec<Restore>>::new();
    for (id, restore) in session.list(FOLDER)?.iter().filter_map(|it| parse(&it.0)) {
        all.entry(id.into()).or_default().push(restore);
    }
    all.values_mut().for_each(|it| it.sort_by_key(|it| it.at));
    Ok(all)
}

/// Writes the record of a restore, and deletes those of backups that are gone. This needs no lock, because no record
/// decides which data is deleted or kept.
pub(super) fn record(
    session: &Session,
    newest: &str,
    restore: Restore,
    resumed: &[String],
) -> Result<()> {
    if !is_id(newest) || restore.from.iter().chain(resumed).any(|id| !is_id(id)) {
        return Err(Error::other("a restore must name the full IDs of backups"));
    }
    check_key(session)?;
    let (files, existing) = (session.list(FOLDER)?, session.ids("snapshots")?);
    let records = Vec::from_iter(
        files
            .iter()
            .filter_map(|(file, _)| Some((file, parse(file)?))),
    );
    // The new record must have the latest time whatever the clocks show.
    let earlier = records.iter().filter(|(_, (id, _))| *id == newest);
    let at = earlier.fold(restore.at.0, |at, (_, (_, old))| {
        at.max(old.at.0.saturating_add(1))
    });
    let from = restore.from.as_deref().unwrap_or("none");
    let by = if restore.is_of_swarm { "swarm" } else { "user" };
    session.write(&format!("{FOLDER}/{newest}.{at}.{from}.{by}"), Vec::new())?;
    for (file, (id, _)) in records {
        if !existing.iter().any(|it| it == id) {
            session.remove(file)?;
        }
    }
    super::holds::resume(session, resumed)
}
