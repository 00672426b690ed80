//! Backups of pinned images, which no registry has.
//!
//! Each image is one backup in the repository of images: the archive of `image save`, with the image's ID as its lineage.
//! A swarm also stores the list of its pins whenever that changes. The lists say when an image was last needed, and
//! they keep swarms that share a destination from deleting each other's images.

use super::Backups;
use engine::Engine;
use futures_util::future::BoxFuture;
use leader::volumes::backups::images::CHECK_PERIOD;
use model::Timestamp;
use model::volume::backup::{Access, News};
use repository::{Backup, Description, ErrorKind, Inventory, OnProgress, Source};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio_util::io::StreamReader;

/// How long an image stays in the repository after it was last pinned. By default, backups of the swarm's state still refer
/// to the image for a week.
const KEEP_UNPINNED: Duration = Duration::from_secs(90 * 24 * 3600);
/// The prefix of the lineage of a list of pins, which the swarm's ID follows. A list is stored as a backup that has the
/// images' IDs as the keys of its labels.
const LIST: &str = "pins-";
/// The most errors that a report spells out. Further ones are only counted.
const MAX_ERRORS: usize = 3;

/// The repository's backups, oldest first; none if it certainly does not exist.
async fn list(access: &Access) -> Result<Vec<Backup>, String> {
    match repository::list(access.clone()).await {
        Err(error) if matches!(error.kind, ErrorKind::NoRepository) => Ok(Vec::new()),
        listed => listed.map_err(|error| error.text),
    }
}

/// Lists the backups that are complete, and finds damage by reading back a share of the repository's data.
async fn examine(
    backups: &Backups,
    access: &Access,
    progress: OnProgress,
) -> Result<Inventory, String> {
    let now = super::now();
    let last = isolation::lock(&backups.images_examined).replace(now);
    // The share that is read grows with the time since this host last examined the repository. That time is limited to two
    // periods, because another node has had the order before then.
    let since = last.unwrap_or_default().max(now - CHECK_PERIOD * 2);
    match repository::examine(access.clone(), since, progress).await {
        Err(error) if error.kind == ErrorKind::NoRepository => Ok(Inventory::default()),
        found => found.map_err(|error| error.text),
    }
}

fn newest<'a>(backups: &'a [Backup], lineage: &str) -> Option<&'a Backup> {
    backups.iter().rfind(|it| it.description.lineage == lineage)
}

/// Stores each pinned image of the swarm with the ID `swarm`, unless the repository has a complete backup of it. Damage in
/// the repository is reported as an error until it is repaired. Expired backups are deleted only after `may_prune` has
/// completed.
pub(super) async fn save(
    here: &Backups,
    access: Access,
    images: BTreeSet<String>,
    swarm: &str,
    host: String,
    progress: OnProgress,
    may_prune: BoxFuture<'_, ()>,
) -> News {
    let engine = &here.engine;
    let (mut backups, damage) = match examine(here, &access, progress.clone()).await {
        Ok(found) => (found.backups, found.damage),
        Err(error) => {
            let (images, error) = (BTreeSet::new(), Some(error));
            return News::Images { images, error };
        }
    };
    let store = |name: &str, data, lineage: String, labels| {
        let description = Description {
            at: super::now(),
            host: host.clone(),
            lineage,
            swarm: swarm.into(),
            labels,
            ..Description::default()
        };
        let name = name.to_owned();
        let source = Source::Stream { name, data };
        repository::back_up(access.clone(), source, description, progress.clone())
    };
    let lineage = format!("{LIST}{swarm}");
    let is_listed = |it: &Backup| it.description.labels.keys().eq(&images);
    // The list of pins is stored before the images, so that no other swarm deletes an image that this swarm needs.
    if !images.is_empty() && !newest(&backups, &lineage).is_some_and(is_listed) {
        let text = String::from_iter(images.iter().map(|id| format!("{id}\n")));
        let labels = images
            .iter()
            .map(|id| (id.clone(), String::new()))
            .collect();
        let data = Box::new(std::io::Cursor::new(text.into_bytes()));
        match store("pins.txt", data, lineage, labels).await {
            Ok(list) => backups.push(list),
            Err(error) => {
                let (images, error) = (BTreeSet::new(), Some(error.text));
                return News::Images { images, error };
            }
        }
    }
    let (mut saved, mut errors) = (BTreeSet::new(), Vec::from_iter(damage));
    for id in &images {
        if newest(&backups, id).is_none() {
            // This host lacks the image, so the leader will ask a node that has it.
            if engine.images().inspect(id).is_err() {
                continue;
            }
            let stored = match engine.images().save(std::slice::from_ref(id)).await {
                Ok(archive) => {
                    let data = Box::new(StreamReader::new(archive));
                    let stored = store("image.tar", data, id.clone(), Default::default()).await;
                    stored.map_err(|error| error.text)
                }
                Err(error) => Err(error.to_string()),
            };
            if let Err(error) = stored {
                errors.push(format!("cannot save {id} on {host}: {error}"));
                continue;
            }
        }
        saved.insert(id.clone());
    }
    let old = expired(&backups, swarm, super::now());
    if errors.is_empty() && !images.is_empty() && !old.is_empty() {
        may_prune.await;
        if let Err(error) = repository::forget(access.clone(), old, progress.clone()).await {
            tracing::warn!(%error, "old backups of images stay until the pins change again");
        }
    }
    News::Images {
        images: saved,
        error: (!errors.is_empty()).then(|| summary(errors)),
    }
}

fn summary(mut errors: Vec<String>) -> String {
    if errors.len() > MAX_ERRORS {
        let more = errors.split_off(MAX_ERRORS).len();
        errors.push(format!("{more} more"));
    }
    errors.join("; ")
}

/// Returns the IDs of the backups that may be deleted: the lists of pins that `swarm` replaced more than [`KEEP_UNPINNED`]
/// ago, and the images that only those lists name. A swarm's last list never expires, and neither does an image that no
/// list names. `backups` must have the oldest first.
fn expired(backups: &[Backup], swarm: &str, now: Timestamp) -> Vec<String> {
    let mut replaced_at = BTreeMap::new();
    let (mut ids, mut once, mut needed) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for list in backups.iter().rev() {
        let Description {
            lineage,
            at,
            labels,
            ..
        } = &list.description;
        if !lineage.starts_with(LIST) {
            continue;
        }
        // No list is written empty, but `restic tag` drops the labels. Such a list may have named any image.
        if labels.is_empty() {
            return Vec::new();
        }
        match replaced_at.insert(lineage, *at) {
            Some(at) if at + KEEP_UNPINNED < now && lineage[LIST.len()..] == *swarm => {
                ids.push(list.id.clone());
                once.extend(labels.keys());
            }
            _ => needed.extend(labels.keys()),
        }
    }
    for image in backups {
        let id = &image.description.lineage;
        if once.contains(id) && !needed.contains(id) {
            ids.push(image.id.clone());
        }
    }
    ids
}

/// Returns the images among `ids` that the repository lacks.
pub async fn lacking(access: Access, mut ids: Vec<String>) -> Result<Vec<String>, String> {
    let backups = list(&access).await?;
    ids.retain(|id| newest(&backups, id).is_none());
    Ok(ids)
}

/// Loads these images from the repository, and returns the IDs that it lacks. If one image fails, the others are still
/// loaded. Like all loaded images, they are never garbage-collected, and a prune keeps them while they are pinned.
pub async fn restore(
    engine: &Engine,
    access: Access,
    ids: Vec<String>,
) -> Result<Vec<String>, String> {
    let backups = list(&access).await?;
    let (mut lacking, mut errors) = (Vec::new(), Vec::new());
    for id in ids {
        match newest(&backups, &id) {
            None => lacking.push(id),
            Some(backup) => {
                let loaded = load(engine, &access, backup).await;
                errors.extend(loaded.err().map(|error| format!("{id}: {error}")));
            }
        }
    }
    match errors.is_empty() {
        true => Ok(lacking),
        false => Err(summary(errors)),
    }
}

async fn load(engine: &Engine, access: &Access, backup: &Backup) -> Result<(), String> {
    let archive = repository::read(access.clone(), backup.id.clone()).await;
    let archive = archive.map_err(|error| error.text)?;
    let loaded = engine.images().load(archive, images::Progress::none());
    let loaded = loaded.await.map_err(|error| error.to_string())?;
    // The image store computes each ID from the bytes that it has read, so a matching ID proves that the image is the right one.
    let id = &backup.description.lineage;
    match loaded.iter().any(|it| it.id.as_str() == id) {
        true => Ok(()),
        false => Err(format!("the backup {} has another image", backup.id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn day(number: i64) -> Timestamp {
        Timestamp(number * 24 * 3600 * 1_000_000_000)
    }

    fn backup(at: i64, lineage: &str, pins: &[&str]) -> Backup {
        let labels = pins.iter().map(|id| ((*id).to_owned(), String::new()));
        Backup {
            id: format!("{lineage}@{at}"),
            description: Description {
                at: day(at),
                host: String::new(),
                lineage: lineage.into(),
                labels: labels.collect(),
                ..Description::default()
            },
            ..Backup::default()
        }
    }

    #[test]
    fn an_image_expires_only_long_after_the_last_swarm_has_unpinned_it() {
        let backups = [
            backup(0, "pins-other", &["shared"]),
            backup(0, "pins-ours", &["old", "shared", "kept"]),
            backup(0, "old", &[]),
            backup(0, "shared", &[]),
            backup(0, "kept", &[]),
            backup(0, "unlisted", &[]),
            backup(500, "pins-ours", &["kept", "new"]),
            backup(500, "new", &[]),
        ];
        assert_eq!(expired(&backups, "ours", day(590)), [""; 0]);
        assert_eq!(expired(&backups, "other", day(591)), [""; 0]);
        for now in [591, 50_000] {
            assert_eq!(
                expired(&backups, "ours", day(now)),
                ["pins-ours@0", "old@0"]
            );
        }
        let mut backups = backups;
        backups[0].description.labels.clear();
        assert_eq!(expired(&backups, "ours", day(591)), [""; 0]);
    }
}
