//! A limit on what one client holds at a time.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Hands out a limited number of [`Share`]s for each key.
pub struct Quota<K> {
    limit: usize,
    held: BTreeMap<K, Arc<()>>,
}

/// Counts against its key until it is dropped.
pub struct Share {
    _count: Arc<()>,
}

impl<K: Ord> Quota<K> {
    /// A quota of `limit` shares for each key.
    pub fn new(limit: usize) -> Quota<K> {
        let held = BTreeMap::new();
        Quota { limit, held }
    }

    /// A share, unless `key` holds all of its own.
    pub fn take(&mut self, key: K) -> Option<Share> {
        self.held.retain(|_, count| Arc::strong_count(count) > 1);
        let count = self.held.entry(key).or_default();
        (Arc::strong_count(count) <= self.limit).then(|| Share {
            _count: Arc::clone(count),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_its_own_shares_and_gets_them_back() {
        let mut quota = Quota::new(2);
        let held = ["a", "a", "a", "b"].map(|key| quota.take(key));
        assert_eq!(
            held.each_ref().map(Option::is_some),
            [true, true, false, true]
        );
        drop(held);
        assert!(quota.take("a").is_some());
        assert_eq!(quota.held.len(), 1);
    }
}
