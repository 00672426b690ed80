//! Caches step results for later builds. The whole index is in memory; the layers belong to the image store, and the
//! cache holds them.

mod budget;
mod filter;
mod journal;
mod portable;
mod prune;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use images::{Digest, ImageId, Images};
use isolation::lock;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, OwnedMutexGuard};

use crate::cancel::cancelable;
use crate::snapshot::Snapshot;
use crate::usage::RecordStore;
use crate::{Error, Result};
pub use budget::{Amount, Budget};
use journal::{Journal, Line};
pub(crate) use portable::{FIELD, Imported, Offer};

/// The delay between a change and the write to disk, so that one sync covers many steps and builds.
const SETTLE: Duration = Duration::from_secs(2);
/// How often the budget is checked when no builds run: the layers of removed images start to count against it.
const IDLE: Duration = Duration::from_secs(3600);
/// The length of a record's ID, as in Docker.
const ID_LENGTH: usize = 25;
/// The number of characters of an instruction that are kept as its step's description.
const DESCRIPTION_LENGTH: usize = 200;

/// The result of a step and the inputs that produced it. It has the same meaning on every host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Made {
    /// A hash of the instruction and the exact files that it read. Known only once the stages that it reads are built.
    pub(crate) key: String,
    /// A hash of all instructions, images and context files that lead to the step. Known before anything is built.
    pub(crate) recipe: String,
    /// The parent's [state](Self::state): a step's state, an image ID, or empty.
    pub(crate) parent: String,
    /// The states of the other steps that it read.
    pub(crate) sources: Vec<String>,
    /// The diff ID of its layer.
    pub(crate) layer: Digest,
    /// Nanoseconds since 1970.
    pub(crate) created: i64,
}

impl Made {
    /// Identifies this execution. Equal files are not enough: users write `RUN echo $DATE` to rerun the later steps.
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
    state.chars().take(ID_LENGTH).collect()
}

/// Hashes several strings together.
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

/// Returns each layer of a snapshot as its own snapshot, topmost first.
pub(crate) fn layers(top: &Snapshot) -> impl Iterator<Item = Snapshot> + use<> {
    std::iter::successors(Some(top.clone()), |above| Some(above.parent()))
        .take_while(|layer| layer.id().is_some())
}

/// A step with its files. It is in use while anything other than the index references it.
pub(crate) struct Cached {
    pub(crate) made: Made,
    pub(crate) snapshot: Snapshot,
}

/// Key and parent: the key of `COPY --link` can be the same on several parents.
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
    /// Hints only: the entry may have been removed, or have a different recipe by now.
    recipes: BTreeMap<String, Slot>,
    last_builds: BTreeMap<String, LastBuild>,
    /// Images for other platforms, which must not take over the tags of images for the host's platform.
    foreign: BTreeMap<String, ImageId>,
    /// Entries that are not in the journal yet.
    unwritten: BTreeSet<Slot>,
    /// Whether the journal is out of date.
    changed: bool,
    /// Whether layers were released since the image store's last garbage collection.
    released: bool,
    /// Whether a build has finished since the last budget check.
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
    /// Locked before the index, and held during disk I/O.
    journal: Mutex<Journal>,
    turns: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    record_stores: Vec<Box<dyn RecordStore>>,
    budget: Budget,
    wake: Notify,
}

impl Cache {
    /// Reads the index and holds its layers. Blocks.
    pub(crate) fn open(
        directory: &Path,
        images: Images,
        record_stores: Vec<Box<dyn RecordStore>>,
        budget: Budget,
    ) -> Self {
        let (journal, lines) = Journal::open(directory);
        let index = Index::restore(lines, &images);
        Self {
            images,
            index: Mutex::new(index),
            journal: Mutex::new(journal),
            turns: Mutex::default(),
            record_stores,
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

    /// Finds the step with this key, preferring one built on `parent`, and otherwise the latest.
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

    /// Records that a build has executed or reused a step.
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
        let description = description.chars().take(DESCRIPTION_LENGTH).collect();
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

    /// Records the end of a build of the Dockerfile `name`. A failed build is spared along with the last success.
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

    /// Forgets the build that started at `began`, if it is still the last build of the Dockerfile `name`.
    pub(crate) fn forget_build(&self, name: &str, began: i64) {
        self.change()
            .last_builds
            .retain(|own, build| own != name || build.began != began);
    }

    /// Whether the step would be lost if the daemon died.
    pub(crate) fn is_unsaved(&self, step: &Cached) -> bool {
        !step.snapshot.is_kept() || lock(&self.index).unwritten.contains(&step.made.slot())
    }

    pub(crate) fn foreign(&self, name: &str) -> Option<ImageId> {
        lock(&self.index).foreign.get(name).cloned()
    }

    pub(crate) fn put_foreign(&self, name: String, image: ImageId) {
        self.change().foreign.insert(name, image);
    }

    /// Flushes the layers of new steps with a single sync, then appends the steps to the journal. Blocks.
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
            // It is unknown which of the layers reached the disk.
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

    /// Removes released layers, then rewrites the index. The order matters because the disk may be full. Blocks.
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

    /// Saves everything that is only in memory. Blocks.
    pub(crate) fn save(&self) {
        if let Err(error) = self.flush() {
            tracing::warn!(%error, "build steps could not be saved");
        }
        self.tidy();
    }

    /// Schedules a budget check. Do not call this after each step: the check measures the cache mounts.
    pub(crate) fn collect_soon(&self) {
        lock(&self.index).collect = true;
        self.wake.notify_one();
    }

    /// Enforces the budget and saves the index in an endless loop. No build waits for this.
    pub(crate) async fn maintain(self: Arc<Self>) {
        loop {
            let idle = tokio::time::timeout(IDLE, self.wake.notified())
                .await
                .is_err();
            tokio::time::sleep(SETTLE).await;
            let cache = self.clone();
            let pass = cancelable(move |_| {
                let due = std::mem::take(&mut lock(&cache.index).collect) || idle;
                let collected = if due { cache.collect() } else { Ok(()) };
                cache.save();
                collected
            });
            if let Err(error) = pass.await {
                tracing::warn!(%error, "the build cache could not be collected");
            }
        }
    }
}
