//! The results of steps, for later builds. All of the index is in memory; the layers are the image store's, and held from here.

mod budget;
mod filter;
mod journal;
mod portable;
mod prune;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use images::{Digest, ImageId, Images};
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::cancel::blocking;
use crate::snapshot::Snapshot;
use crate::usage::Keeper;
use crate::{Error, Result};
pub use budget::{Amount, Budget};
use journal::{Journal, Line};
pub(crate) use portable::{FIELD, Imported, Offer};

/// After a change the disk is left alone for so long: one sync then serves many steps, and many builds.
const SETTLE: Duration = Duration::from_secs(2);
/// Without builds the budget is looked at so often: the layers of removed images begin to count.
const IDLE: Duration = Duration::from_secs(3600);
/// Letters of a record's ID, as in Docker.
const ID_LETTERS: usize = 25;
/// Letters of an instruction that are kept to describe its step.
const DESCRIPTION_LETTERS: usize = 200;

/// What a step made, and of what. It means the same on every host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Made {
    /// Of the instruction and the very files that it read. Known only when the stages that it reads are built.
    pub(crate) key: String,
    /// Of all instructions, images and files of contexts that lead to it. Known before anything is built.
    pub(crate) recipe: String,
    /// The [state](Self::state) below it: of a step, an image's ID, or empty.
    pub(crate) parent: String,
    /// The states of the other steps that it read.
    pub(crate) sources: Vec<String>,
    /// The diff ID of its layer.
    pub(crate) layer: Digest,
    /// Nanoseconds since 1970.
    pub(crate) created: i64,
}

impl Made {
    /// Names this very execution. Equal files are not enough: `RUN echo $DATE` is written to have what follows done again.
    pub(crate) fn state(&self) -> String {
        hash(&[
            &self.key,
            &self.parent,
            self.layer.hex(),
            &self.created.to_string(),
        ])
    }

    fn slot(&self) -> Slot {
        (self.key.clone(), self.parent.clone())
    }

    fn record_id(&self) -> String {
        record_id(&self.state())
    }
}

fn record_id(state: &str) -> String {
    state.chars().take(ID_LETTERS).collect()
}

/// One name for several texts.
pub(crate) fn hash(parts: &[&str]) -> String {
    Digest::of(parts.join("\0").as_bytes()).hex().to_owned()
}

/// Nanoseconds since 1970.
pub(crate) fn now() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}

fn time(nanos: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(u64::try_from(nanos).unwrap_or_default())
}

/// Each layer of a snapshot as a snapshot of its own, the topmost first.
pub(crate) fn layers(top: &Snapshot) -> impl Iterator<Item = Snapshot> + use<> {
    std::iter::successors(Some(top.clone()), |above| Some(above.parent()))
        .take_while(|layer| layer.id().is_some())
}

/// A step with its files. It is in use while anybody but the index has it.
pub(crate) struct Cached {
    pub(crate) made: Made,
    pub(crate) snapshot: Snapshot,
}

/// Key and parent: the key of `COPY --link` is the same on all parents.
type Slot = (String, String);

struct Entry {
    cached: Arc<Cached>,
    id: String,
    notes: Notes,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Notes {
    description: String,
    last_used: i64,
    uses: u64,
}

/// The last build of a Dockerfile, which the collector spares.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct LastBuild {
    began: i64,
    ended: i64,
    /// IDs of records.
    steps: Vec<String>,
}

#[derive(Default)]
struct Index {
    entries: BTreeMap<Slot, Entry>,
    /// Hints: the entry may be gone, or have another recipe by now.
    recipes: BTreeMap<String, Slot>,
    last_builds: BTreeMap<String, LastBuild>,
    /// Images of other platforms, which must not take the tags of this host's.
    foreign: BTreeMap<String, ImageId>,
    /// Entries that the journal lacks.
    unwritten: BTreeSet<Slot>,
    /// Whether the journal is behind in anything.
    changed: bool,
    /// Whether layers were let go since the image store last looked.
    released: bool,
    /// Whether a build has ended since the budget was looked at.
    collect: bool,
}

impl Index {
    fn insert(&mut self, cached: Arc<Cached>, notes: Notes) {
        let (slot, id) = (cached.made.slot(), cached.made.record_id());
        self.recipes
            .insert(cached.made.recipe.clone(), slot.clone());
        self.released |= self
            .entries
            .insert(slot, Entry { cached, id, notes })
            .is_some();
    }
}

pub(crate) struct Cache {
    images: Images,
    index: Mutex<Index>,
    /// Taken before the index, and held while the disk is waited for.
    journal: Mutex<Journal>,
    turns: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    keepers: Vec<Box<dyn Keeper>>,
    budget: Budget,
    wake: Notify,
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cache {
    /// Reads the index and holds its layers. Blocks.
    pub(crate) fn open(
        directory: &Path,
        images: Images,
        keepers: Vec<Box<dyn Keeper>>,
        budget: Budget,
    ) -> Self {
        let (journal, lines) = Journal::open(directory);
        let index = Index::restore(lines, &images);
        Self {
            images,
            index: Mutex::new(index),
            journal: Mutex::new(journal),
            turns: Mutex::default(),
            keepers,
            budget,
            wake: Notify::new(),
        }
    }

    fn change(&self) -> MutexGuard<'_, Index> {
        let mut index = lock(&self.index);
        index.changed = true;
        self.wake.notify_one();
        index
    }

    pub(crate) fn by_recipe(&self, recipe: &str) -> Option<Arc<Cached>> {
        let index = lock(&self.index);
        let entry = index.entries.get(index.recipes.get(recipe)?)?;
        (entry.cached.made.recipe == recipe).then(|| entry.cached.clone())
    }

    /// The step of this key: on `parent` if there is one, or else the latest.
    pub(crate) fn by_key(&self, key: &str, parent: &str) -> Option<Arc<Cached>> {
        let index = lock(&self.index);
        let all = index
            .entries
            .range((key.to_owned(), String::new())..)
            .take_while(|(slot, _)| slot.0 == key);
        let best = all.max_by_key(|(slot, entry)| (slot.1 == parent, entry.cached.made.created));
        best.map(|(_, entry)| entry.cached.clone())
    }

    /// Waits until no other build works on this key.
    pub(crate) async fn turn(&self, key: &str) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = lock(&self.turns);
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(key).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(key.to_owned(), Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    /// Notes that a build has made or used a step.
    pub(crate) fn put(&self, made: Made, snapshot: Snapshot, description: &str) -> Arc<Cached> {
        let (slot, mut index) = (made.slot(), self.change());
        let mut uses = 1;
        if let Some(entry) = index.entries.get_mut(&slot) {
            uses = entry.notes.uses.saturating_add(1);
            if entry.cached.made == made {
                (entry.notes.uses, entry.notes.last_used) = (uses, now());
                let cached = entry.cached.clone();
                index.recipes.insert(made.recipe, slot);
                return cached;
            }
        }
        let description = description.chars().take(DESCRIPTION_LETTERS).collect();
        let cached = Arc::new(Cached { made, snapshot });
        index.insert(
            cached.clone(),
            Notes {
                description,
                last_used: now(),
                uses,
            },
        );
        index.unwritten.insert(slot);
        cached
    }

    /// Notes the end of a build of the Dockerfile `name`. One that did not succeed is spared beside the last that did.
    pub(crate) fn built<'a>(
        &self,
        name: &str,
        began: i64,
        succeeded: bool,
        states: impl Iterator<Item = &'a str>,
    ) {
        let build = LastBuild {
            began,
            ended: now(),
            steps: states.map(record_id).collect(),
        };
        let (failed, mut index) = (format!("{name}-failed"), self.change());
        index.last_builds.remove(&failed);
        index
            .last_builds
            .insert(if succeeded { name.to_owned() } else { failed }, build);
    }

    /// Forgets the build that began then, if it is still the last of the Dockerfile `name`.
    pub(crate) fn forget_build(&self, name: &str, began: i64) {
        self.change()
            .last_builds
            .retain(|own, build| own != name || build.began != began);
    }

    /// Whether the step would be lost with the daemon.
    pub(crate) fn is_unsaved(&self, step: &Cached) -> bool {
        !step.snapshot.is_kept() || lock(&self.index).unwritten.contains(&step.made.slot())
    }

    pub(crate) fn foreign(&self, name: &str) -> Option<ImageId> {
        lock(&self.index).foreign.get(name).cloned()
    }

    pub(crate) fn put_foreign(&self, name: String, image: ImageId) {
        self.change().foreign.insert(name, image);
    }

    /// Brings the layers of new steps to the disk, with one sync for all, and then writes the steps down. Blocks.
    pub(crate) fn flush(&self) -> Result<()> {
        let journal = lock(&self.journal);
        let (snapshots, lines): (Vec<_>, Vec<_>) = {
            let mut index = lock(&self.index);
            let slots = std::mem::take(&mut index.unwritten);
            let entries = slots.iter().filter_map(|slot| index.entries.get(slot));
            entries
                .filter_map(|entry| Some((entry.cached.snapshot.clone(), Line::of(entry)?)))
                .unzip()
        };
        if lines.is_empty() {
            return Ok(());
        }
        if let Err(error) = self.images.keep(&snapshots) {
            // Nobody knows what of them has reached the disk.
            lock(&self.index)
                .entries
                .retain(|_, entry| entry.cached.snapshot.is_kept());
            return Err(Error::failed(error));
        }
        if let Err(error) = journal.append(&lines) {
            tracing::warn!(%error, "steps could not be added to the index of the build cache");
        }
        Ok(())
    }

    /// Removes the layers that were let go, and writes the index anew: in this order, for the disk may be full. Blocks.
    fn tidy(&self) {
        let journal = lock(&self.journal);
        let (released, lines) = {
            let index = &mut *lock(&self.index);
            index.recipes.retain(|recipe, slot| {
                index
                    .entries
                    .get(slot)
                    .is_some_and(|entry| entry.cached.made.recipe == *recipe)
            });
            (
                std::mem::take(&mut index.released),
                std::mem::take(&mut index.changed).then(|| index.lines()),
            )
        };
        if released && let Err(error) = self.images.gc() {
            tracing::warn!(%error, "layers of the build cache could not be removed");
        }
        if let Some(Err(error)) = lines.map(|lines| journal.replace(&lines)) {
            lock(&self.index).changed = true;
            tracing::warn!(%error, "the index of the build cache could not be written");
        }
    }

    /// Writes down all that is only in memory. Blocks.
    pub(crate) fn save(&self) {
        if let Err(error) = self.flush() {
            tracing::warn!(%error, "steps of builds could not be kept");
        }
        self.tidy();
    }

    /// Has the budget looked at soon. Not after each step: cache mounts are measured for it.
    pub(crate) fn collect_soon(&self) {
        lock(&self.index).collect = true;
        self.wake.notify_one();
    }

    /// Keeps to the budget and saves, for ever. No build waits for this.
    pub(crate) async fn maintain(self: Arc<Self>) {
        loop {
            let idle = tokio::time::timeout(IDLE, self.wake.notified())
                .await
                .is_err();
            tokio::time::sleep(SETTLE).await;
            let cache = self.clone();
            let round = blocking(move |_| {
                let due = std::mem::take(&mut lock(&cache.index).collect) || idle;
                let collected = if due { cache.collect() } else { Ok(()) };
                cache.save();
                collected
            });
            if let Err(error) = round.await {
                tracing::warn!(%error, "the build cache could not be collected");
            }
        }
    }
}
