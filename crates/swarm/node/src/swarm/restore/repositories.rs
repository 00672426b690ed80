//! What a restore reads from the repositories of volumes and images.

use super::lost;
use engine::Engine;
use futures_util::future::join_all;
use model::Timestamp;
use model::snapshot::Snapshot;
use model::validate::is_volume_name;
use model::volume::backup::{Destination, IMAGES_REPOSITORY, Location, Owner, StoredBackup};
use notation::runs::{MAX_INCOMPLETE_RUNS, Saved, of_incomplete_run};
use repository::{ErrorKind, Inventory};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The repositories that are read at a time. Each takes a process.
const AT_ONCE: usize = 4;
/// The most repositories in one destination. A folder with more is not that of a swarm's volumes.
const MAX_REPOSITORIES: usize = 10_000;
/// How long a restore that only offers the volumes waits for their list. The swarm has no manager meanwhile.
const OFFER_LIMIT: Duration = Duration::from_secs(20);

/// The backup that a volume is restored from.
#[derive(Clone, Default)]
pub(super) struct Backup {
    pub(super) stored: StoredBackup,
    /// Whether it is of the data of the volume's claim.
    pub(super) is_of_claim: bool,
    pub(super) warnings: Vec<String>,
    /// Why the operator has to choose.
    pub(super) doubt: Option<String>,
    /// Whether it was made after the time that the operator has chosen, as all of the volume's were.
    pub(super) is_too_new: bool,
}

/// The newest backup of each volume that has one, or why that is unknown.
pub(super) struct Newest(pub(super) Result<BTreeMap<String, Result<Backup, String>>, String>);

impl Newest {
    /// `Ok(None)` only if the volume certainly has no backup.
    pub(super) fn of(&self, volume: &str) -> Result<Option<&Backup>, &str> {
        let found = self.0.as_ref().map_err(String::as_str)?.get(volume);
        let found = found.map(|it| it.as_ref().map_err(String::as_str));
        found.transpose()
    }
}

/// Where the swarm keeps its repositories, if it has any.
pub(super) fn destination(state: &Snapshot) -> Option<&Destination> {
    state.cluster.as_ref()?.volume_backups.destination.as_ref()
}

/// Names the destination, which may have been replaced after the swarm's backup.
pub(super) fn note_of_destination(state: &Snapshot) -> Option<String> {
    let location = &destination(state)?.location;
    let server = location.s3.iter().map(|it| format!(" at {}", it.endpoint));
    Some(format!(
        "The backups of volumes and images are read from {}{}.",
        location.destination,
        String::from_iter(server)
    ))
}

/// Makes the swarm use the place where its state was found, if that is a copy of its destination, or if the saved credentials have
/// been replaced. Returns a note if it does. Credentials that work stay, because workers get them, and the operator's
/// may allow more.
pub(super) async fn relocate(state: &mut Snapshot, found_at: Option<Location>) -> Option<String> {
    let (saved, location) = (destination(state)?.clone(), found_at?);
    let has_destination = async |location: &Location| {
        let client = backup::DestinationClient::at(location).ok()?;
        let found = async {
            match backup::has_salt(&client, &saved.salt).await? {
                true => Ok(true),
                false => backup::has_former_salt(&client, &saved.salt).await,
            }
        };
        tokio::time::timeout(OFFER_LIMIT, found).await.ok()?.ok()
    };
    let place = |location: &Location| {
        let server = location
            .s3
            .as_ref()
            .map(|s3| s3.endpoint.trim_end_matches('/').to_owned());
        (
            location.destination.trim_end_matches('/').to_owned(),
            server,
        )
    };
    let is_as_saved = place(&location) == place(&saved.location)
        && has_destination(&saved.location).await == Some(true);
    if is_as_saved || has_destination(&location).await != Some(true) {
        return None;
    }
    // A copy in another bucket need not have the versions of the original.
    let keeps_versions = saved.keeps_versions && place(&location) == place(&saved.location);
    let cluster = Arc::make_mut(state.cluster.as_mut()?);
    let destination = cluster.volume_backups.destination.as_mut()?;
    (destination.location, destination.keeps_versions) = (location, keeps_versions);
    Some("The destination and the credentials of this command replace those in the backup, and workers get them too. `starling backup set` changes them.".into())
}

/// What has become of the pinned images.
#[derive(Default)]
pub(super) struct Images {
    pub(super) note: Option<String>,
    /// A problem for each service that cannot start for want of one.
    pub(super) obstacles: Vec<String>,
    /// The services that lack one for a rollback.
    pub(super) without_rollback: Vec<String>,
}

/// Reads the swarm's repositories. Unless the result `is_needed`, a slow server does not hold up the restore.
pub(super) async fn newest(state: &Snapshot, until: Option<Timestamp>, is_needed: bool) -> Newest {
    let Some(destination) = destination(state) else {
        return Newest(Ok(BTreeMap::new()));
    };
    if is_needed {
        return Newest(read(state, destination, until).await);
    }
    let read = tokio::time::timeout(OFFER_LIMIT, read(state, destination, until)).await;
    let late = |_| format!("they were not listed within {} s", OFFER_LIMIT.as_secs());
    Newest(read.map_err(late).and_then(|it| it))
}

/// `None` if the volume certainly has no backup.
pub(super) fn choose(
    state: &Snapshot,
    volume: &str,
    found: Inventory,
    until: Option<Timestamp>,
) -> Option<Result<Backup, String>> {
    let claim = state.claims.iter().find(|it| it.volume == volume);
    let owner = Owner {
        swarm: state.cluster.iter().map(|it| it.id.as_str()).collect(),
        lineage: claim.map(|it| it.lineage()).unwrap_or_default(),
    };
    let (all, count) = (
        Vec::from_iter(found.backups.into_iter().map(volume_agent::stored_backup)),
        found.damaged.len(),
    );
    let damaged = (count > 0).then(|| format!("{count} of its snapshot files are damaged"));
    let in_time = owner.choose(&all, until);
    let is_too_new = in_time.is_none();
    let Some(mut chosen) = in_time.or_else(|| owner.choose(&all, None)) else {
        return damaged.map(Err);
    };
    if is_too_new {
        chosen.doubt = Some("all its backups were made after the time of --at".into());
    }
    (chosen.warnings).extend(damaged.map(|it| format!("{it}, and may be newer")));
    Some(Ok(Backup {
        stored: chosen.backup.clone(),
        is_of_claim: owner.continues(chosen.backup),
        warnings: chosen.warnings,
        doubt: chosen.doubt,
        is_too_new,
    }))
}

async fn read(
    state: &Snapshot,
    destination: &Destination,
    until: Option<Timestamp>,
) -> Result<BTreeMap<String, Result<Backup, String>>, String> {
    let names = backup::repositories(&destination.location).await;
    let mut names = names.map_err(|error| error.to_string())?;
    names.retain(|name| is_volume_name(name));
    if names.len() > MAX_REPOSITORIES {
        let folder = &destination.location.destination;
        return Err(format!("{folder} has over {MAX_REPOSITORIES} repositories"));
    }
    let (mut found, mut inventories) = (BTreeMap::new(), BTreeMap::new());
    for names in names.chunks(AT_ONCE) {
        let mut lists = Vec::new();
        for name in names {
            lists.push(repository::inventory(backup::repository_access(
                destination,
                name,
            )));
        }
        for (name, list) in names.iter().zip(join_all(lists).await) {
            let newest = match list {
                Ok(inventory) => {
                    inventories.insert(name.clone(), inventory.clone());
                    choose(state, name, inventory, until)
                }
                Err(error) if matches!(error.kind, ErrorKind::NoRepository) => None,
                Err(error) => Some(Err(error.text)),
            };
            found.extend(newest.map(|newest| (name.clone(), newest)));
        }
    }
    skip_incomplete_runs(&mut found, |name, before| {
        choose(state, name, inventories.get(name)?.clone(), Some(before))?.ok()
    });
    warn_of_separate_runs(&mut found);
    Ok(found)
}

/// Takes earlier backups of the volumes whose last run was interrupted, so that those of one run fit each other. `earlier`
/// chooses for a volume and a time. Volumes that have no complete run keep their newest backups.
pub(super) fn skip_incomplete_runs(
    found: &mut BTreeMap<String, Result<Backup, String>>,
    earlier: impl Fn(&str, Timestamp) -> Option<Backup>,
) {
    let read = found
        .iter()
        .filter_map(|(name, it)| Some((name.clone(), it.clone().ok()?)));
    let mut left = Vec::from_iter(read);
    while let Some(first) = left.pop() {
        let mut group = vec![first];
        let is_related = |one: &(String, Backup), other: &(String, Backup)| {
            one.1.stored.taken_with.contains(&other.0) || other.1.stored.taken_with.contains(&one.0)
        };
        while let Some(at) =
            (left.iter()).position(|it| group.iter().any(|own| is_related(own, it)))
        {
            group.push(left.swap_remove(at));
        }
        for _ in 0..MAX_INCOMPLETE_RUNS * group.len() {
            let saved = group.iter().map(|(volume, it)| Saved {
                volume,
                run: &it.stored.run,
                time: it.stored.at,
                taken_with: &it.stored.taken_with,
            });
            let Some(at) = of_incomplete_run(&Vec::from_iter(saved)) else {
                found.extend(group.into_iter().map(|(name, it)| (name, Ok(it))));
                break;
            };
            let (name, backup) = &mut group[at];
            match earlier(name, Timestamp(backup.stored.at.0 - 1)) {
                Some(older) if !older.is_too_new && older.doubt.is_none() => *backup = older,
                _ => break,
            }
        }
    }
}

/// Warns of each volume that was saved with another one, and gets an older backup than that.
fn warn_of_separate_runs(found: &mut BTreeMap<String, Result<Backup, String>>) {
    let read = (found.iter()).filter_map(|(name, it)| Some((name, &it.as_ref().ok()?.stored)));
    let chosen = BTreeMap::from_iter(read.map(|(name, it)| (name.clone(), it.clone())));
    for (name, backup) in found {
        let Ok(backup) = backup else { continue };
        let own = &backup.stored;
        let is_later = |(other, it): &(&String, &StoredBackup)| {
            it.at > own.at && (own.taken_with.contains(other) || it.taken_with.contains(name))
        };
        if let Some((other, _)) = chosen.iter().find(is_later) {
            backup.warnings.push(format!(
                "its backup is older than that of {other}: they were not taken together"
            ));
        }
    }
}

/// Loads the pinned images that this host lacks, or in a dry run looks for them.
pub(super) async fn load_images(state: &Snapshot, engine: &Engine, dry_run: bool) -> Images {
    let mut ids = Vec::from_iter(lost::pinned_images(state));
    ids.retain(|id| engine.images().inspect(id).is_err());
    let access = destination(state).map(|it| backup::repository_access(it, IMAGES_REPOSITORY));
    let missing = match access.filter(|_| !ids.is_empty()) {
        None => Ok(ids.clone()),
        Some(access) if dry_run => volume_agent::lacking_images(access, ids.clone()).await,
        Some(access) => volume_agent::restore_images(engine, access, ids.clone()).await,
    };
    let (missing, why) = match missing {
        Ok(missing) => (missing, "has no backup: build and deploy it again".into()),
        Err(error) => {
            let mut missing = ids.clone();
            missing.retain(|id| engine.images().inspect(id).is_err());
            let why = format!("cannot be loaded ({error}): repair that, and repeat this command");
            (missing, why)
        }
    };
    let mut problems = Vec::new();
    for service in &state.services {
        let mut tasks = service.specs_in_use().map(|spec| &spec.task);
        let is_missing = |id: &str| missing.iter().any(|it| it == id);
        if let Some(task) = tasks.find(|task| task.pinned_id().is_some_and(is_missing)) {
            let (image, name) = (&task.container.image, &service.spec.name);
            problems.push(format!("the image {image} of service {name} {why}"));
        }
    }
    let loaded = ids.len().saturating_sub(missing.len());
    let verb = if dry_run { "would be" } else { "were" };
    let note = format!("Pinned images that {verb} loaded from their backups: {loaded}.");
    Images {
        note: (loaded > 0).then_some(note),
        obstacles: problems,
        without_rollback: lost::without_rollback(state, &missing),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times that are chosen among those of the volumes a and b, which are saved together, and of c.
    fn chosen(a: &[i64], b: &[i64]) -> Vec<i64> {
        let newest = |name: &str, until: Timestamp| {
            let (times, with) = match name {
                "a" => (a, vec!["b".into()]),
                "b" => (b, vec!["a".into()]),
                _ => (&[9][..], Vec::new()),
            };
            let at = *times.iter().rfind(|it| **it <= until.0)?;
            let stored = StoredBackup {
                at: Timestamp(at),
                run: at.to_string(),
                taken_with: with,
                ..StoredBackup::default()
            };
            Some(Backup {
                stored,
                ..Backup::default()
            })
        };
        let all = ["a", "b", "c"].map(|it| (it.into(), Ok(newest(it, Timestamp(99)).unwrap())));
        let mut found = BTreeMap::from(all);
        skip_incomplete_runs(&mut found, newest);
        Vec::from_iter(found.into_values().map(|it| it.unwrap().stored.at.0))
    }

    #[test]
    fn the_volumes_of_an_interrupted_run_get_the_last_complete_one() {
        assert_eq!(chosen(&[1, 2, 3], &[1, 2, 3]), [3, 3, 9]);
        assert_eq!(chosen(&[1, 2, 3], &[1, 2]), [2, 2, 9]);
        assert_eq!(chosen(&[1, 3], &[1, 2]), [1, 1, 9]);
        assert_eq!(chosen(&[3], &[2]), [3, 2, 9]);
    }

    #[test]
    fn volumes_that_belong_together_and_get_different_runs_have_a_warning() {
        let warned = |all: &[(&str, i64, &[&str])]| {
            let mut found = BTreeMap::new();
            for (name, at, with) in all {
                let mut backup = Backup::default();
                backup.stored.at = Timestamp(*at);
                backup.stored.taken_with = with.iter().map(|it| (*it).into()).collect();
                found.insert((*name).into(), Ok(backup));
            }
            warn_of_separate_runs(&mut found);
            found.retain(|_, it| !it.as_ref().unwrap().warnings.is_empty());
            Vec::from_iter(found.into_keys()).join(" ")
        };
        assert_eq!(
            warned(&[("a", 1, &["b"]), ("b", 1, &["a"]), ("c", 9, &[])]),
            ""
        );
        assert_eq!(warned(&[("a", 1, &["b"]), ("b", 2, &[])]), "a");
        assert_eq!(warned(&[("a", 2, &["b"]), ("b", 1, &[])]), "b");
    }
}
