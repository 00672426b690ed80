//! A persistent map, for keeping many versions at once: a network's current state, and what the kernel was last given.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

/// Bits of a key's hash that choose among the children of a branch.
const BITS: u32 = 4;
const CHILDREN: usize = 1 << BITS;
/// The maximum entries in a leaf before it is split. A change copies one leaf, and one branch per level above it.
const LEAF_ENTRIES: usize = 8;
/// The number of levels that a hash has bits for. Leaves at that depth grow instead of splitting.
const LEVELS: u32 = u64::BITS / BITS;

type Tree<K, V> = Option<Arc<Node<K, V>>>;

#[derive(Clone)]
enum Node<K, V> {
    /// Sorted by key, and never empty.
    Leaf(Vec<(K, V)>),
    Branch(Box<[Tree<K, V>; CHILDREN]>),
}

/// A hash trie whose versions share unchanged nodes. A clone is free, and the cost of a change or a comparison depends
/// on the difference, not on the size.
pub struct Shards<K, V>(Tree<K, V>);

/// An entry that differs between two versions.
pub(crate) struct Difference<'a, K, V> {
    pub(crate) key: &'a K,
    pub(crate) old: Option<&'a V>,
    pub(crate) new: Option<&'a V>,
}

impl<K: Ord + Hash + Clone, V: Clone> Shards<K, V> {
    /// The value of a key.
    pub fn get<Q: Ord + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        find(&self.0, key, 0)
    }

    /// Inserts a value, replacing any existing one.
    pub fn insert(&mut self, key: K, value: V) {
        insert(&mut self.0, hash(&key), 0, (key, value));
    }

    /// Removes a key, if it exists.
    pub fn remove<Q: Ord + Hash + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.take(key);
    }

    /// Removes a key and returns its value, which can then be changed without another copy.
    pub(crate) fn take<Q: Ord + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // Check first, so that shared nodes are copied only if something changes.
        self.get(key)?;
        take(&mut self.0, hash(key), 0, key)
    }

    /// Whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// All entries, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        entries(&self.0)
    }

    /// The entries that differ from another version.
    pub(crate) fn since<'a>(
        &'a self,
        old: &'a Shards<K, V>,
    ) -> impl Iterator<Item = Difference<'a, K, V>>
    where
        V: PartialEq,
    {
        let mut found = Vec::new();
        compare(&old.0, &self.0, 0, &mut found);
        found.into_iter()
    }
}

fn hash<Q: Hash + ?Sized>(key: &Q) -> u64 {
    // The hash is the same for every map in this process, and for a key and its borrowed form.
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

fn child(hash: u64, level: u32) -> usize {
    (hash >> (level * BITS)) as usize % CHILDREN
}

fn position<K: Borrow<Q>, V, Q: Ord + ?Sized>(leaf: &[(K, V)], key: &Q) -> Result<usize, usize> {
    leaf.binary_search_by(|(other, _)| other.borrow().cmp(key))
}

fn find<'a, K: Borrow<Q>, V, Q: Ord + Hash + ?Sized>(
    mut tree: &'a Tree<K, V>,
    key: &Q,
    mut level: u32,
) -> Option<&'a V> {
    let mut hashed = None;
    loop {
        match tree.as_deref()? {
            Node::Leaf(leaf) => return Some(&leaf[position(leaf, key).ok()?].1),
            Node::Branch(children) => {
                tree = &children[child(*hashed.get_or_insert_with(|| hash(key)), level)];
                level += 1;
            }
        }
    }
}

fn insert<K: Ord + Hash + Clone, V: Clone>(
    tree: &mut Tree<K, V>,
    hashed: u64,
    level: u32,
    entry: (K, V),
) {
    let Some(node) = tree else {
        *tree = Some(Arc::new(Node::Leaf(vec![entry])));
        return;
    };
    let node = Arc::make_mut(node);
    match node {
        Node::Branch(children) => {
            insert(
                &mut children[child(hashed, level)],
                hashed,
                level + 1,
                entry,
            );
        }
        Node::Leaf(leaf) => {
            match position(leaf, &entry.0) {
                Ok(at) => leaf[at] = entry,
                Err(at) => leaf.insert(at, entry),
            }
            if leaf.len() > LEAF_ENTRIES && level < LEVELS {
                let mut children = Box::new([const { None }; CHILDREN]);
                for entry in leaf.drain(..) {
                    let hashed = hash(&entry.0);
                    insert(
                        &mut children[child(hashed, level)],
                        hashed,
                        level + 1,
                        entry,
                    );
                }
                *node = Node::Branch(children);
            }
        }
    }
}

fn take<K: Borrow<Q> + Clone, V: Clone, Q: Ord + ?Sized>(
    tree: &mut Tree<K, V>,
    hashed: u64,
    level: u32,
    key: &Q,
) -> Option<V> {
    let (value, is_empty) = match Arc::make_mut(tree.as_mut()?) {
        Node::Leaf(leaf) => (leaf.remove(position(leaf, key).ok()?).1, leaf.is_empty()),
        Node::Branch(children) => (
            take(&mut children[child(hashed, level)], hashed, level + 1, key)?,
            children.iter().all(Option::is_none),
        ),
    };
    if is_empty {
        *tree = None;
    }
    Some(value)
}

fn entries<K, V>(tree: &Tree<K, V>) -> impl Iterator<Item = (&K, &V)> {
    let (mut next, mut later) = (tree.as_deref(), Vec::new());
    let leaves = std::iter::from_fn(move || {
        loop {
            match next.take().or_else(|| later.pop())? {
                Node::Leaf(leaf) => return Some(leaf),
                Node::Branch(children) => later.extend(children.iter().flat_map(Option::as_deref)),
            }
        }
    });
    leaves.flatten().map(|(key, value)| (key, value))
}

fn compare<'a, K: Ord + Hash, V: PartialEq>(
    old: &'a Tree<K, V>,
    new: &'a Tree<K, V>,
    level: u32,
    found: &mut Vec<Difference<'a, K, V>>,
) {
    if old.as_ref().map(Arc::as_ptr) == new.as_ref().map(Arc::as_ptr) {
        return;
    }
    if let (Some(Node::Branch(old)), Some(Node::Branch(new))) = (old.as_deref(), new.as_deref()) {
        for (old, new) in old.iter().zip(new.iter()) {
            compare(old, new, level + 1, found);
        }
        return;
    }
    // At least one side is a leaf or empty, so all but a few entries of the other side differ.
    let gone = entries(old).filter(|(key, _)| find(new, *key, level).is_none());
    found.extend(gone.map(|(key, value)| Difference {
        key,
        old: Some(value),
        new: None,
    }));
    for (key, value) in entries(new) {
        let (old, new) = (find(old, key, level), Some(value));
        if old != new {
            found.push(Difference { key, old, new });
        }
    }
}

impl<K, V> Clone for Shards<K, V> {
    fn clone(&self) -> Shards<K, V> {
        Shards(self.0.clone())
    }
}

impl<K, V> Default for Shards<K, V> {
    fn default() -> Shards<K, V> {
        Shards(None)
    }
}

impl<K: Ord + Hash + Clone, V: Clone + PartialEq> PartialEq for Shards<K, V> {
    fn eq(&self, other: &Shards<K, V>) -> bool {
        self.since(other).next().is_none()
    }
}

impl<K: Ord + Hash + Clone, V: Clone + Eq> Eq for Shards<K, V> {}

impl<K: Ord + Hash + Clone, V: Clone> FromIterator<(K, V)> for Shards<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Shards<K, V> {
        let mut map = Shards::default();
        entries
            .into_iter()
            .for_each(|(key, value)| map.insert(key, value));
        map
    }
}

impl<K: Ord + Hash + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for Shards<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Counts how often it is copied or compared.
    #[derive(Debug)]
    struct Counted<'a>(&'a std::cell::Cell<usize>);

    impl Clone for Counted<'_> {
        fn clone(&self) -> Self {
            self.0.set(self.0.get() + 1);
            Counted(self.0)
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, _: &Self) -> bool {
            self.0.set(self.0.get() + 1);
            true
        }
    }

    #[test]
    fn a_change_touches_one_leaf_however_large_the_map_is() {
        let touched = std::cell::Cell::new(0);
        let old: Shards<u32, Counted<'_>> = (0..20_000).map(|n| (n, Counted(&touched))).collect();
        for key in 20_000..20_100 {
            touched.set(0);
            let mut new = old.clone();
            new.insert(key, Counted(&touched));
            assert_eq!(new.since(&old).count(), 1);
            assert!(touched.get() <= 2 * LEAF_ENTRIES, "{}", touched.get());
        }
    }

    #[test]
    fn versions_are_maps_and_report_differences() {
        let mut map: Shards<String, u32> = Shards::default();
        let mut expected = BTreeMap::new();
        let mut old = (map.clone(), expected.clone());
        let mut seed = 1_u32;
        for step in 0..5000 {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let key = format!("k{}", seed >> 22);
            if seed & 1 << 20 == 0 {
                map.insert(key.clone(), step);
                expected.insert(key, step);
            } else {
                map.remove(key.as_str());
                expected.remove(&key);
            }
            if step % 50 == 0 {
                let differs = map.since(&old.0);
                let differs: BTreeMap<_, _> = differs.map(|d| (d.key, (d.old, d.new))).collect();
                let keys = old.1.keys().chain(expected.keys());
                let wanted = keys.map(|key| (key, (old.1.get(key), expected.get(key))));
                let wanted: BTreeMap<_, _> = wanted.filter(|(_, (old, new))| old != new).collect();
                assert_eq!(differs, wanted);
                assert_eq!(map == old.0, wanted.is_empty());
                old = (map.clone(), expected.clone());
            }
        }
        let all: BTreeMap<_, _> = map
            .iter()
            .map(|(key, value)| (key.clone(), *value))
            .collect();
        assert_eq!(all, expected);
        assert_eq!(map, expected.into_iter().collect());
    }
}
