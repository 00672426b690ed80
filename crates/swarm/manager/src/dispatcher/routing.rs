//! The updates of routes that wait for one agent, merged into one.

use model::routing::{RoutingItem, RoutingKey, RoutingUpdate};
use std::collections::BTreeMap;

/// Has the same effect as all added updates, with at most one change per key.
#[derive(Default)]
pub(super) struct UnsentRouting {
    index: u64,
    complete: bool,
    /// `None` removes the item.
    changes: BTreeMap<RoutingKey, Option<RoutingItem>>,
}

impl UnsentRouting {
    pub(super) fn add(&mut self, update: RoutingUpdate) {
        if update.complete {
            self.changes.clear();
        }
        self.complete |= update.complete;
        self.index = update.index;
        for key in update.removed {
            self.changes.insert(key, None);
        }
        for item in update.put {
            self.changes.insert(item.key(), Some(item));
        }
    }

    /// The number of items that are put or removed.
    pub(super) fn changes(&self) -> usize {
        self.changes.len()
    }

    /// Whether it is the full set, which may be large.
    pub(super) fn is_complete(&self) -> bool {
        self.complete
    }

    pub(super) fn into_update(self) -> RoutingUpdate {
        let mut update = RoutingUpdate {
            index: self.index,
            complete: self.complete,
            ..RoutingUpdate::default()
        };
        for (key, change) in self.changes {
            match change {
                Some(item) => update.put.push(item),
                None if self.complete => {}
                None => update.removed.push(key),
            }
        }
        update
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::routing::ServedCertificate;
    use std::sync::Arc;

    /// Each letter is a host name.
    fn update(index: u64, complete: bool, put: &str, removed: &str) -> RoutingUpdate {
        let item = |host: char| {
            RoutingItem::Certificate(Arc::new(ServedCertificate {
                host: host.into(),
                ..ServedCertificate::default()
            }))
        };
        RoutingUpdate {
            index,
            complete,
            put: put.chars().map(item).collect(),
            removed: removed.chars().map(|host| item(host).key()).collect(),
        }
    }

    #[test]
    fn the_last_change_of_each_item_counts() {
        let merged = |first, second| {
            let mut unsent = UnsentRouting::default();
            unsent.add(first);
            unsent.add(second);
            unsent.into_update()
        };
        let change = || update(2, false, "c", "a");
        let cases = [
            (update(1, false, "ab", "cd"), update(2, false, "bc", "ad")),
            (update(1, true, "ab", ""), update(2, true, "bc", "")),
        ];
        for (first, both) in cases {
            assert_eq!(merged(first, change()), both);
        }
        let empty = || update(3, true, "", "");
        assert_eq!(merged(change(), empty()), empty());
    }
}
