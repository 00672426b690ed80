//! Lists cache records, and removes them on request or to meet the budget.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::filter::Filter;
use super::{Cache, Slot, layers, lock, now, record_id, time};
use crate::usage::RecordStore;
use crate::{Error, Prune, Record, RecordKind, Result, Space};

/// Records unused for this long are removed even within the budget, as in Docker.
const MAX_AGE: Duration = Duration::from_secs(60 * 24 * 3600);
/// The maximum number of records, however small: each is held in memory and is read when the daemon starts.
const MAX_RECORDS: usize = 5000;
/// Keepers may round their timestamps by this much.
const ROUNDING: Duration = Duration::from_secs(1);

struct Item<'a> {
    record: Record,
    owner: Owner<'a>,
    /// Whether the last build of a Dockerfile used the record.
    spared: bool,
}

enum Owner<'a> {
    Index(Slot),
    RecordStore(&'a dyn RecordStore),
}

impl Item<'_> {
    /// Whether the collector removes the item, given `excess` bytes to free and `count` records.
    fn is_due(&self, excess: u64, count: usize) -> bool {
        !self.spared
            && ((excess > 0 && !self.record.shared)
                || count > MAX_RECORDS
                || age(&self.record) > MAX_AGE)
    }

    /// The bytes on disk that only this item uses.
    fn cost(&self) -> u64 {
        if self.record.shared {
            0
        } else {
            self.record.size
        }
    }
}

impl Cache {
    /// Returns all items in eviction order.
    fn items(&self) -> Vec<Item<'_>> {
        let mut items = self.steps();
        let builds: Vec<_> = {
            let index = lock(&self.index);
            index
                .last_builds
                .values()
                .map(|build| time(build.began) - ROUNDING..=time(build.ended))
                .collect()
        };
        for record_store in &self.record_stores {
            items.extend(record_store.records().into_iter().map(|record| Item {
                spared: builds.iter().any(|build| build.contains(&record.last_used)),
                owner: Owner::RecordStore(&**record_store),
                record,
            }));
        }
        items.sort_by_key(|item| (item.spared, item.record.last_used));
        items
    }

    /// A step holds all layers below it. Each layer is charged to the step that is evicted last, which frees it.
    fn steps(&self) -> Vec<Item<'_>> {
        let of_images = self.images.layers_in_use();
        let index = lock(&self.index);
        let spared: BTreeSet<_> = index
            .last_builds
            .values()
            .flat_map(|build| &build.steps)
            .collect();
        let mut entries: Vec<_> = index.entries.iter().collect();
        // A step counts as used whenever a step on top of it is used.
        entries.sort_by_cached_key(|(_, entry)| Reverse(entry.cached.snapshot.depth()));
        let mut used: BTreeMap<_, _> = entries
            .iter()
            .map(|(_, entry)| (&entry.id, entry.notes.last_used))
            .collect();
        for (_, entry) in &entries {
            let own = used[&entry.id];
            if let Some(below) = used.get_mut(&record_id(&entry.cached.made.parent)) {
                *below = own.max(*below);
            }
        }
        entries.sort_by_cached_key(|(_, entry)| (spared.contains(&entry.id), used[&entry.id]));
        let (mut items, mut counted) = (Vec::new(), BTreeSet::new());
        for (slot, entry) in entries.into_iter().rev() {
            let (made, top) = (&entry.cached.made, &entry.cached.snapshot);
            let shared = top.id().is_some_and(|id| of_images.contains(id));
            let own = layers(top).take_while(|layer| {
                layer
                    .id()
                    .is_some_and(|id| !of_images.contains(id) && counted.insert(id.clone()))
            });
            let record = Record {
                id: entry.id.clone(),
                kind: RecordKind::Step,
                parent: Some(record_id(&made.parent)).filter(|id| used.contains_key(id)),
                description: entry.notes.description.clone(),
                size: if shared {
                    top.size()
                } else {
                    own.map(|layer| layer.disk_size()).sum()
                },
                in_use: Arc::strong_count(&entry.cached) > 1,
                shared,
                created: time(made.created),
                last_used: time(used[&entry.id]),
                uses: entry.notes.uses,
            };
            items.push(Item {
                record,
                owner: Owner::Index(slot.clone()),
                spared: spared.contains(&entry.id),
            });
        }
        items.reverse();
        items
    }

    /// Returns whether the item was removed: a build may have used it since it was listed.
    fn remove(&self, item: &Item) -> Result<bool> {
        let Record {
            id, uses, in_use, ..
        } = &item.record;
        match &item.owner {
            _ if *in_use => Ok(false),
            Owner::RecordStore(record_store) => record_store
                .remove(id)
                .map_err(Error::because(format!("cannot remove {id}"))),
            Owner::Index(slot) => {
                let mut index = lock(&self.index);
                let same = index
                    .entries
                    .get(slot)
                    .is_some_and(|entry| entry.notes.uses == *uses);
                if same {
                    index.entries.remove(slot);
                    (index.changed, index.released) = (true, true);
                }
                Ok(same)
            }
        }
    }

    /// Returns the disk's size and its free space.
    fn disk(&self) -> Result<(u64, u64)> {
        let disk = rustix::fs::statvfs(&lock(&self.journal).directory)
            .map_err(Error::because("cannot measure the disk"))?;
        Ok((disk.f_blocks * disk.f_frsize, disk.f_bavail * disk.f_frsize))
    }

    /// Blocks.
    pub(crate) fn usage(&self, filters: &[String]) -> Result<Vec<Record>> {
        let filter = Filter::parse(filters, now())?;
        Ok(self
            .items()
            .into_iter()
            .map(|item| item.record)
            .filter(|record| filter.passes(record))
            .collect())
    }

    /// Blocks.
    pub(crate) fn prune(&self, prune: &Prune) -> Result<Vec<Record>> {
        let filter = Filter::parse(&prune.filters, now())?;
        let items = self.items();
        let limited = prune.space != Space::default();
        let mut excess = prune
            .space
            .excess(items.iter().map(Item::cost).sum(), self.disk()?.1);
        let mut removed = Vec::new();
        for item in items {
            let record = &item.record;
            let chosen = filter.passes(record)
                && (prune.all || !record.shared)
                && age(record) >= prune.unused_for;
            if chosen && (!limited || excess > 0) && self.remove(&item)? {
                excess = excess.saturating_sub(item.cost());
                removed.push(Record {
                    size: item.cost(),
                    ..item.record
                });
            }
        }
        // Builds may have held layers when their steps were replaced.
        lock(&self.index).released = true;
        self.tidy();
        Ok(removed)
    }

    /// Removes records that exceed the budget. Blocks.
    pub(super) fn collect(&self) -> Result<()> {
        self.forget_pruned_builds();
        if self.budget.off {
            return Ok(());
        }
        let (items, (size, free)) = (self.items(), self.disk()?);
        let mut excess = self
            .budget
            .on(size)
            .excess(items.iter().map(Item::cost).sum(), free);
        let mut count = items.len();
        for item in &items {
            if item.is_due(excess, count) && self.remove(item)? {
                excess = excess.saturating_sub(item.cost());
                count -= 1;
            }
        }
        let in_use = items
            .iter()
            .filter(|item| item.record.in_use && !item.spared);
        if excess > in_use.map(Item::cost).sum() {
            tracing::warn!(
                excess_bytes = excess,
                "the last builds of Dockerfiles keep the build cache above its budget: \
                 remove old ones with `starling builder prune --filter until=720h`"
            );
        }
        Ok(())
    }

    /// Drops old builds with no remaining steps: they spare nothing that is worth a line in the index.
    fn forget_pruned_builds(&self) {
        let index = &mut *lock(&self.index);
        let kept: BTreeSet<_> = index.entries.values().map(|entry| &entry.id).collect();
        index.last_builds.retain(|_, build| {
            time(build.ended).elapsed().unwrap_or_default() < MAX_AGE
                || build.steps.iter().any(|step| kept.contains(step))
        });
    }
}

fn age(record: &Record) -> Duration {
    record.last_used.elapsed().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    fn item(days: u64, spared: bool) -> Item<'static> {
        let then = SystemTime::now() - Duration::from_secs(days * 24 * 3600);
        let record = Record {
            id: String::new(),
            kind: RecordKind::Step,
            parent: None,
            description: String::new(),
            size: 1,
            in_use: false,
            shared: false,
            created: then,
            last_used: then,
            uses: 1,
        };
        Item {
            record,
            owner: Owner::Index(Slot::default()),
            spared,
        }
    }

    #[test]
    fn each_limit_evicts_all_but_the_last_builds() {
        assert!(!item(59, false).is_due(0, 5000));
        for (days, excess, count) in [(61, 0, 1), (0, 1, 1), (0, 0, 5001)] {
            assert!(item(days, false).is_due(excess, count));
            assert!(!item(days, true).is_due(excess, count));
        }
    }
}
