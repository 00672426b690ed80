//! A map that knows which of its entries is due first, so that no step of the leader has to look at all of them.

use model::Timestamp;
use std::collections::{BTreeMap, BTreeSet};

/// A value that may need attention at some time.
pub(crate) trait Timed {
    fn due(&self) -> Option<Timestamp>;
}

impl Timed for Timestamp {
    fn due(&self) -> Option<Timestamp> {
        Some(*self)
    }
}

pub(crate) struct Agenda<K, V> {
    entries: BTreeMap<K, V>,
    order: BTreeSet<(Timestamp, K)>,
}

impl<K, V> Default for Agenda<K, V> {
    fn default() -> Self {
        Agenda {
            entries: BTreeMap::new(),
            order: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Clone, V: Timed> Agenda<K, V> {
    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key)
    }

    pub(crate) fn values(&self) -> impl ExactSizeIterator<Item = &V> + Clone {
        self.entries.values()
    }

    pub(crate) fn insert(&mut self, key: K, value: V) {
        let new = value.due();
        let old = self.entries.insert(key.clone(), value);
        self.reorder(&key, old.and_then(|old| old.due()), new);
    }

    pub(crate) fn remove(&mut self, key: &K) {
        let old = self.entries.remove(key);
        self.reorder(key, old.and_then(|old| old.due()), None);
    }

    /// Changes an entry, if it exists.
    pub(crate) fn change(&mut self, key: &K, change: impl FnOnce(&mut V)) {
        if let Some(value) = self.entries.get_mut(key) {
            let old = value.due();
            change(value);
            let new = value.due();
            self.reorder(key, old, new);
        }
    }

    /// The earliest time of any entry.
    pub(crate) fn first(&self) -> Option<Timestamp> {
        self.order.first().map(|(at, _)| *at)
    }

    /// The keys of the entries that are due by `time`, earliest first.
    pub(crate) fn due_by(&self, time: Timestamp) -> impl Iterator<Item = K> {
        let due = self.order.iter().take_while(move |(at, _)| *at <= time);
        due.map(|(_, key)| key.clone())
    }

    fn reorder(&mut self, key: &K, old: Option<Timestamp>, new: Option<Timestamp>) {
        if old == new {
            return;
        }
        if let Some(at) = old {
            self.order.remove(&(at, key.clone()));
        }
        self.order.extend(new.map(|at| (at, key.clone())));
    }
}

impl<K: Ord + Clone, V: Timed> Extend<(K, V)> for Agenda<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_follows_every_change() {
        let mut agenda = Agenda::default();
        agenda.extend([('a', 3), ('b', 1), ('c', 2), ('d', 9)].map(|(k, at)| (k, Timestamp(at))));
        assert_eq!(agenda.first(), Some(Timestamp(1)));
        agenda.insert('b', Timestamp(5));
        agenda.remove(&'c');
        agenda.change(&'d', |at| *at = Timestamp(4));
        assert_eq!(agenda.first(), Some(Timestamp(3)));
        assert_eq!(String::from_iter(agenda.due_by(Timestamp(4))), "ad");
        assert_eq!(String::from_iter(agenda.due_by(Timestamp(99))), "adb");
    }
}
